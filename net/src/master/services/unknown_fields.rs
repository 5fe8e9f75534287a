//! Refuses requests of `quorate.v2` with fields that this program does not know.
//!
//! Protobuf's decoders skip such fields. That package grows, and a newer client must not believe that an option has its effect.

use super::route::{COMPILED, POOL};
use crate::errors::refusal;
use bytes::Bytes;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage as _, Value};
use quorate_proto::v1::{Refusal, RefusalCode};

/// Checks a request of this kind. One that does not decode passes, because its service refuses it.
pub(super) fn refuse(kind: MessageDescriptor, request: &Bytes) -> Result<(), Refusal> {
    let Some(field) = DynamicMessage::decode(kind, request.clone()).ok().as_ref().and_then(first_unknown)
    else {
        return Ok(());
    };

    let version = env!("CARGO_PKG_VERSION");
    let why = format!(
        "{field} is set, which Quorate {version} does not know: leave it out, or upgrade the masters"
    );
    Err(refusal(RefusalCode::Invalid, why))
}

/// Like [`refuse`], for an `AddedRequest`.
pub(super) fn refuse_v2(request: &Bytes) -> Result<(), Refusal> {
    refuse(POOL.get_message_by_name("quorate.v2.AddedRequest").expect(COMPILED), request)
}

/// Names the first unknown field in a message or below it.
fn first_unknown(message: &DynamicMessage) -> Option<String> {
    if let Some(field) = message.unknown_fields().next() {
        return Some(format!("field {} of {}", field.number(), message.descriptor().full_name()));
    }

    message.fields().find_map(|(_, value)| match value {
        Value::List(items) => items.iter().filter_map(Value::as_message).find_map(first_unknown),
        other => first_unknown(other.as_message()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master::services::route::ROUTES;
    use prost::{Message as _, encoding};
    use quorate_proto::v2;

    #[test]
    fn an_option_of_a_newer_program_is_named_however_deep_it_lies() {
        let apply = ROUTES.iter().find(|route| route.method.full_name() == "quorate.v2.Jobs.Apply").unwrap();
        let within = |field, message: Vec<u8>| {
            let mut outer = Vec::new();
            encoding::bytes::encode(field, &message, &mut outer);
            outer
        };
        let request = |port| Bytes::from(within(3, within(15, port)));

        let mut port = v2::Port::default();
        port.number = 80;
        let mut port = port.encode_to_vec();
        refuse(apply.method.input(), &request(port.clone())).unwrap();

        encoding::bool::encode(99, &true, &mut port);
        let refused = refuse(apply.method.input(), &request(port)).unwrap_err();
        assert!(refused.message.starts_with("field 99 of quorate.v2.Port is set"), "{refused:?}");
    }
}
