//! The routes that take JSON: the gateway, `/v1/data`, and those of the engine and of DM. What they accept goes on to a state.

use super::{first_line, pieces};
use crate::machine::Machine;
use prost::Message as _;
use prost_reflect::{DynamicMessage, ReflectMessage as _};
use quorate_net::fuzzing::{Parsed, http_request, shown_by_dm};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request};
use serde_json::{Value, json};
use tonic::Code;

/// A shorter password may be in an answer by chance.
const TELLING_PASSWORD_BYTES: usize = 16;

/// Parses a request: its method and path on the first line, and then its body.
///
/// # Panics
/// When the pieces of the body matter, when a refusal blames the server, when a message or a source is not read as it is shown,
/// when a password is shown, or when the state is not sound afterwards.
pub fn run(bytes: &[u8]) {
    let Some((line, body)) = first_line(bytes) else { return };
    let Some((method, path)) = line.split_once(' ') else { return };
    let parse = |pieces: &[&[u8]]| {
        http_request(method, path, pieces).map_err(|status| (status.code(), status.message().to_owned()))
    };

    let whole = parse(&[body]);
    assert_eq!(whole, parse(&pieces(body, body.len() as u8)), "the pieces matter");

    let mut machine = Machine::with_a_source();
    match whole {
        Err((code, why)) => assert_eq!(code, Code::InvalidArgument, "{why}"),
        Ok(Parsed::Nothing) => {}
        Ok(Parsed::Request(request)) => {
            machine.ask(*request, None);
            check_shown(&mut machine, body);
        }
        Ok(Parsed::Messages(messages)) => {
            let text = messages.iter().map(|message| json!(message).to_string()).collect::<String>();
            for request in messages.iter().filter_map(request_of) {
                machine.ask(request, None);
            }
            assert_eq!(parse(&[text.as_bytes()]), Ok(Parsed::Messages(messages)), "written as {text}");
        }
    }
}

/// The request to the core that has this message as its body, or as its call on keys.
fn request_of(message: &DynamicMessage) -> Option<Request> {
    let kind = message.descriptor();
    let within = |outer: &str| {
        let outer = kind.parent_pool().get_message_by_name(outer)?;
        let field = outer.fields().find(|field| field.kind().as_message() == Some(&kind))?;

        let mut bytes = Vec::new();
        prost::encoding::message::encode(field.number(), message, &mut bytes);
        Some(bytes)
    };

    match within("quorate.v1.ClientRequest") {
        Some(bytes) => pb::ClientRequest::decode(&bytes[..]).ok()?.body,
        None => pb::KeysRequest::decode(&within("quorate.v1.KeysRequest")?[..]).ok().map(Request::Keys),
    }
}

/// Checks what DM's routes show after a request with this body.
fn check_shown(machine: &mut Machine, body: &[u8]) {
    let Some(Reply::ListSources(listed)) = machine.ask(pb::ListSourcesRequest::default().into(), None) else {
        unreachable!("anybody may list the sources");
    };
    let (sources, tasks) = shown_by_dm(&listed.sources);

    for (status, shown) in listed.sources.iter().zip(&sources) {
        let again = json!({ "source": shown }).to_string();
        let config = status.source.as_ref().and_then(|source| source.config.as_ref());
        assert_eq!(config_in(&again).as_ref(), config, "it is shown as {shown}");
    }

    let sent: Value = serde_json::from_slice(body).unwrap_or_default();
    let shown = json!([sources, tasks]).to_string();
    for password in [&sent["source"]["password"], &sent["task"]["target_config"]["password"]] {
        let password = password.to_string();
        let is_telling =
            password.len() >= TELLING_PASSWORD_BYTES && sent.to_string().matches(&password).count() == 1;
        assert!(!is_telling || !shown.contains(&password), "{password} is in {shown}");
    }
}

/// The source that a body for DM's route creates.
fn config_in(body: &str) -> Option<pb::SourceConfig> {
    let Ok(Parsed::Request(request)) = http_request("POST", "/api/v1/sources", &[body.as_bytes()]) else {
        return None;
    };
    let Request::ChangeSources(pb::ChangeSourcesRequest { change: Some(change), .. }) = *request else {
        return None;
    };
    let pb::change_sources_request::Change::Create(mut created) = change else { return None };
    created.sources.pop()?.config
}
