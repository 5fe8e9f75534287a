//! An application's commands and replies are JSON. In protobuf they are text, but on the JSON routes they are embedded as
//! values, so that a client need not encode them twice.

use crate::{
    master::services::etcd::Answer,
    shared::serving::pages::{JSON, page},
};
use bytes::Bytes;
use hyper::{Response, StatusCode};
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use quorate_proto::{
    v2::{self, application_reply::Outcome},
    wire::Wire as _,
};
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;
use tonic::{Status, body::Body};

const FIELDS: [&str; 4] = [
    "quorate.v2.CallApplicationRequest.command",
    "quorate.v2.QueryApplicationRequest.query",
    "quorate.v2.ApplicationReply.reply",
    "quorate.v2.ApplicationReply.rejection",
];

pub(super) fn is_embedded(field: &FieldDescriptor) -> bool {
    FIELDS.contains(&field.full_name())
}

pub(super) fn is_reply(kind: &MessageDescriptor) -> bool {
    kind.full_name() == "quorate.v2.ApplicationReply"
}

/// The request in protobuf's JSON mapping. `None`: it has no embedded field, so it is in that form already.
pub(super) fn quoted(kind: &MessageDescriptor, text: &[u8]) -> serde_json::Result<Option<Vec<u8>>> {
    let Some(field) = kind.fields().find(is_embedded) else { return Ok(None) };

    // The value is not parsed, which could round its numbers.
    let mut request: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(text)?;
    if let Some(value) = request.get_mut(field.name()) {
        *value = to_raw_value(value.get())?;
    }
    serde_json::to_vec(&request).map(Some)
}

/// The response for an encoded `ApplicationReply`.
pub(super) fn response(message: Bytes) -> Answer<Response<Body>> {
    let reply = v2::ApplicationReply::decode(message).map_err(|error| Status::internal(error.to_string()))?;

    match reply.outcome {
        Some(Outcome::Reply(json)) => Ok(page(StatusCode::OK, JSON, format!("{{\"reply\":{json}}}"))),
        Some(Outcome::Rejection(json)) => {
            Ok(page(StatusCode::UNPROCESSABLE_ENTITY, JSON, format!("{{\"rejection\":{json}}}")))
        }
        _ => Err(Status::internal("the node's reply has no outcome")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master::services::route::POOL;

    #[test]
    fn an_embedded_value_becomes_its_exact_text() {
        let kind = POOL.get_message_by_name("quorate.v2.CallApplicationRequest").unwrap();

        for value in
            [r#""Reset""#, r#"{"a": [1.10, "\"é"]}"#, "340282366920938463463374607431768211455", "null"]
        {
            let request = format!(r#"{{"application": "bank", "command": {value}}}"#);
            let quoted = quoted(&kind, request.as_bytes()).unwrap().unwrap();

            let fields: BTreeMap<String, String> = serde_json::from_slice(&quoted).unwrap();
            assert_eq!((fields["application"].as_str(), fields["command"].as_str()), ("bank", value));
        }
    }
}
