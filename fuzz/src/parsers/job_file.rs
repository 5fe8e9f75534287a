//! The files of jobs, of sources, of migration tasks and of shared settings, in YAML, TOML and JSON.

use super::{assert_located, first_line};
use quorate::fuzzing::{self, Parsed};
use quorate_core::{
    command::{LogCommand, configuration},
    contract::LeaseTimes,
};
use quorate_proto::{
    v1::{self as pb, change_sources_request::Change, client_request::Body},
    v2,
};
use std::{fmt::Debug, path::Path};

/// The only error that is about a whole file.
const NO_JOB: &str = "there is no job";

/// Reads a file. The first line has its kind (`job`, `source`, `task` or `config`), and the extension of its name, if any.
///
/// # Panics
/// When an error names no line or has control characters, when the same file in JSON or with CRLF is read differently, or when a
/// master would refuse what was accepted.
pub fn run(bytes: &[u8]) {
    let Some((name, bytes)) = first_line(bytes) else { return };
    let Ok(text) = fuzzing::text(bytes) else { return };
    let (kind, extension) = name.split_once('.').unwrap_or((name, ""));
    if !extension.bytes().all(|letter| letter.is_ascii_alphanumeric()) {
        return;
    }

    match kind {
        "job" => {
            for (id, definition, _) in read(fuzzing::jobs, name, &text) {
                assert_applied(id, definition);
            }
        }
        "source" => {
            for source in read(fuzzing::sources, name, &text) {
                assert_accepted(change(Change::Create(pb::PutSources { sources: vec![source] })));
            }
        }
        "task" => {
            for task in read(fuzzing::tasks, name, &text) {
                assert_accepted(change(Change::StartTask(task)));
            }
        }
        "config" => {
            for key in fuzzing::shared_settings(&text).unwrap_or_default().keys() {
                assert_eq!(configuration::path("key", key).as_ref(), Ok(key), "a master keeps it elsewhere");
            }
        }
        _ => {}
    }
}

/// Parses a file, and checks what holds for each kind. Returns nothing if the file is refused.
fn read<T: Debug + PartialEq>(parse: fn(&Path, &str) -> Parsed<Vec<T>>, name: &str, text: &str) -> Vec<T> {
    let path = Path::new(name);
    let found = match parse(path, text) {
        Ok(found) => found,
        Err(errors) => {
            for error in errors.split("\nerror: ").filter(|error| !error.starts_with(NO_JOB)) {
                assert_located(error, name, text);
                assert!(!error.contains(char::is_control), "{error:?} would reach a terminal");
            }
            return Vec::new();
        }
    };

    if !text.contains('\r') {
        assert_eq!(parse(path, &text.replace('\n', "\r\n")).as_ref(), Ok(&found), "with CRLF");
    }
    if let Ok([document]) = fuzzing::documents(path, text).as_deref() {
        let json = document.to_string();
        assert_eq!(parse(Path::new("same.json"), &json).as_ref(), Ok(&found), "as {json}");
    }
    found
}

fn change(change: Change) -> Body {
    pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into()
}

fn assert_applied(id: String, definition: v2::JobDefinition) {
    let mut request = v2::ApplyJobRequest::default();
    request.request_id = Some(pb::RequestId { session: 1, sequence: 1, lowest_open: 1 });
    request.id = id;
    request.definition = Some(definition);

    let request = request.into();
    let checked = LogCommand::from_v2(&request);
    assert!(checked.is_ok(), "a master refuses {request:?}: {checked:?}");
}

fn assert_accepted(mut body: Body) {
    if let Some(id) = body.id_field_mut() {
        *id = Some(pb::RequestId { session: 1, sequence: 1, lowest_open: 1 });
    }

    let request = pb::ClientRequest { body: Some(body) };
    let checked = LogCommand::from_v1(&request, &LeaseTimes::default());
    assert!(checked.is_ok(), "a master refuses {request:?}: {checked:?}");
}
