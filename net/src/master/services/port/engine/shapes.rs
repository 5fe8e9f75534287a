//! The engine's JSON: the names of its protobuf fields, all of them present, bytes in base64, and enums by name or number.

use super::Answer;
use crate::shared::serving::pages::{JSON, page};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::{Response, StatusCode};
use pb::{Comparison, JobState};
use quorate_core::offer;
use quorate_proto::{v1 as pb, v2};
use serde_json::{Value, json};
use tonic::{Code, Status, body::Body};

/// The engine's job types, which exist here once they are registered under these names. In this table and the next two, the index
/// is the engine's number for the value.
const TYPES: [&str; 5] = ["", "CVSDemo", "DM", "CDC", "FakeJob"];
const OPERATORS: [(&str, Comparison); 4] = [
    ("", Comparison::Unspecified),
    ("Eq", Comparison::In),
    ("Neq", Comparison::NotIn),
    ("Regex", Comparison::Matches),
];
const STATES: [(&str, JobState); 7] = [
    ("", JobState::Unspecified),
    ("Created", JobState::Created),
    ("Running", JobState::Running),
    ("Failed", JobState::Failed),
    ("Finished", JobState::Finished),
    ("Canceling", JobState::Canceling),
    ("Canceled", JobState::Canceled),
];

/// A failure as the engine reports it.
pub(crate) struct Error {
    status: StatusCode,
    /// The name of the error, without `DFLOW:Err`.
    name: &'static str,
    pub(crate) message: String,
}

impl Error {
    pub(super) const fn new(status: StatusCode, name: &'static str, message: String) -> Self {
        Self { status, name, message }
    }

    pub(super) const fn invalid(message: String) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "InvalidArgument", message)
    }

    /// Converts a status as usual, except that a status with `code` becomes a bad request of this name.
    pub(super) fn renamed(status: Status, code: Code, name: &'static str) -> Self {
        if status.code() == code {
            Self::new(StatusCode::BAD_REQUEST, name, status.message().to_owned())
        } else {
            status.into()
        }
    }

    pub(crate) fn page(self) -> Response<Body> {
        let shown = json!({ "code": format!("DFLOW:Err{}", self.name), "message": self.message });
        page(self.status, JSON, shown.to_string())
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let (code, name) = match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition => (StatusCode::BAD_REQUEST, "InvalidArgument"),
            Code::NotFound => (StatusCode::NOT_FOUND, "JobNotFound"),
            Code::AlreadyExists => (StatusCode::CONFLICT, "JobAlreadyExists"),
            Code::Unavailable | Code::Aborted => (StatusCode::SERVICE_UNAVAILABLE, "MasterNotReady"),
            Code::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, "MasterConcurrencyExceeded"),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "Unauthenticated"),
            Code::PermissionDenied => (StatusCode::FORBIDDEN, "PermissionDenied"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "Unknown"),
        };
        Self::new(code, name, status.message().to_owned())
    }
}

/// Looks up an enum's value by its name or its number.
fn named<T: Copy>(field: &str, text: &str, all: &[(&str, T)]) -> Answer<T> {
    let found = text
        .parse::<usize>()
        .map_or_else(|_| all.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)), |at| all.get(at));
    let names = || all[1..].iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    found
        .map(|(_, value)| *value)
        .ok_or_else(|| Error::invalid(format!("{field} is {text:?}: it must be one of {}", names())))
}

fn name_of<T: PartialEq>(value: &T, all: &[(&'static str, T)]) -> &'static str {
    all.iter().find(|(_, other)| other == value).map_or("", |(name, _)| name)
}

fn text(object: &Value, field: &str) -> Answer<String> {
    match &object[field] {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) => Ok(number.to_string()),
        other => Err(Error::invalid(format!("{field} is {:.80}: it must be a string", other.to_string()))),
    }
}

pub(super) fn state_of(text: &str) -> Answer<JobState> {
    named("state", text, &STATES)
}

pub(super) fn type_name(text: &str) -> &str {
    text.parse::<usize>().ok().and_then(|at| TYPES.get(at)).map_or(text, |name| name)
}

pub(super) fn type_of(job: &pb::Job) -> &str {
    let own = if job.specification().r#type() == pb::JobType::Service { "service" } else { "batch" };
    job.options().engine.as_ref().map_or(own, |engine| &engine.r#type)
}

/// Formats random bits as a UUID of version 4 (RFC 9562).
pub(super) fn uuid([high, low]: [u64; 2]) -> String {
    // The variant takes the two highest bits, so the next 14 come from the top of `low`, as in every release.
    let low = ((low >> 50) << 48) | (low & 0xffff_ffff_ffff);
    let bits = (u128::from(high) << 64) | u128::from(low);
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string()
}

pub(super) fn master(member: &pb::Member) -> Value {
    json!({ "id": member.id.to_string(), "name": format!("master-{}", member.id), "address": member.client_address, "is_leader": member.is_leader })
}

pub(super) fn executor(executor: &pb::Executor) -> Value {
    let own = executor.labels.iter().filter(|label| !label.name.starts_with(offer::PREFIX));
    let labels: Value = own.map(|label| (label.name.as_str(), label.value.as_str())).collect();
    json!({ "id": executor.id.to_string(), "name": executor.name, "address": executor.address, "labels": labels })
}

fn selector(selector: &v2::Selector) -> Value {
    let (operator, values) = match selector.to_released() {
        Some(released) => (name_of(&released.comparison(), &OPERATORS), released.values),
        // The engine has no such operator. A tool that sends this name back is refused, and so cannot lose the selector.
        None => (selector.comparison().as_str_name(), selector.values.clone()),
    };
    json!({ "label": selector.label, "target": values.join(","), "op": operator })
}

/// `tail`: that of the reply in which the job has come.
pub(super) fn job(job: &pb::Job, tail: &v2::ReplyTail, with_config: bool) -> Value {
    let released = job.options().placement().required.iter().cloned().map(Into::into).collect();
    let placement = tail.of_job(&job.id).and_then(|tail| tail.placement.as_ref());
    let required = v2::Selector::joined(released, placement.map_or(&[], |it| &it.required));

    let config =
        job.options().engine.as_ref().filter(|_| with_config).map(|engine| STANDARD.encode(&engine.config));

    // tiflow has no state for a job that runs and does not serve.
    let down = tail
        .health_of(&job.id)
        .filter(|it| it.health() == v2::Health::Down && job.state() == JobState::Running);
    let message = down.map_or_else(
        || job.message.clone(),
        |it| format!("it is down: 0 of {} tasks are healthy", it.wanted),
    );
    json!({
        "id": job.id,
        "type": type_of(job),
        "state": name_of(&job.state(), &STATES),
        "config": config.unwrap_or_default(),
        "detail": STANDARD.encode(&job.progress().detail),
        "error": (!message.is_empty()).then(|| json!({ "code": "DFLOW:ErrWorkerFailed", "message": message })),
        "selectors": required.iter().map(selector).collect::<Value>(),
    })
}

pub(crate) fn registration(body: &Value) -> Answer<pb::RegisterExecutorRequest> {
    let label = |name: &String| Ok(pb::Pair { name: name.clone(), value: text(&body["labels"], name)? });
    let labels = match &body["labels"] {
        Value::Null => Vec::new(),
        Value::Object(labels) => labels.keys().map(label).collect::<Answer<_>>()?,
        _ => return Err(Error::invalid("labels must be an object of strings".to_owned())),
    };
    Ok(pb::RegisterExecutorRequest {
        name: text(body, "name")?,
        address: text(body, "address")?,
        slots: 1,
        labels,
        ..Default::default()
    })
}

/// Parses a new job: its id, which may be empty, and its specification with the engine's rules for retries.
pub(crate) fn new_job(body: &Value, project: &str) -> Answer<(String, pb::JobSpecification)> {
    let selector = |it: &Value| {
        Ok(pb::Selector {
            label: text(it, "label")?,
            comparison: named("op", &text(it, "op")?, &OPERATORS)?.into(),
            values: vec![text(it, "target")?],
        })
    };
    let required = match &body["selectors"] {
        Value::Null => Vec::new(),
        Value::Array(selectors) => selectors.iter().map(selector).collect::<Answer<_>>()?,
        _ => return Err(Error::invalid("selectors must be a list".to_owned())),
    };

    let config = STANDARD
        .decode(text(body, "config")?)
        .map_err(|error| Error::invalid(format!("config must be base64: {error}")))?;

    let options = pb::JobOptions {
        placement: Some(pb::PlacementRules { required, project: project.to_owned(), ..Default::default() }),
        engine: Some(pb::EngineJob {
            r#type: type_name(&text(body, "type")?).to_owned(),
            config: config.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let retry = Some(pb::RetryPolicy {
        max_failures: 600,
        backoff_initial_ms: 5_000,
        backoff_max_ms: 300_000,
        backoff_growth_percent: 120,
        reset_after_ms: 600_000,
    });

    Ok((
        text(body, "id")?,
        pb::JobSpecification {
            r#type: pb::JobType::Batch.into(),
            retry,
            options: Some(Box::new(options)),
            ..Default::default()
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_of_the_tail_is_shown_and_is_refused_when_it_comes_back() {
        let mut absent = v2::Selector::default();
        absent.label = "gpu".into();
        absent.set_comparison(v2::Comparison::Absent);
        let mut definition = v2::JobDefinition::default();
        definition.set_type(v2::JobType::Batch);
        definition.placement.get_or_insert_default().required.push(absent);

        let (specification, own_tail) = definition.split().unwrap();
        let mut entry = v2::JobTail::default();
        entry.job = "j".into();
        entry.tail = own_tail;
        let mut tail = v2::ReplyTail::default();
        tail.jobs.push(entry);

        let shown = job(
            &pb::Job { id: "j".into(), specification: Some(specification), ..Default::default() },
            &tail,
            true,
        );
        assert_eq!(shown["selectors"], json!([{ "label": "gpu", "target": "", "op": "COMPARISON_ABSENT" }]));
        assert!(new_job(&shown, "").is_err_and(|error| error.message.starts_with("op is")));
    }

    #[test]
    fn the_same_bits_give_the_uuid_that_they_always_gave() {
        assert_eq!(uuid([0, 0]), "00000000-0000-4000-8000-000000000000");
        assert_eq!(uuid([u64::MAX, u64::MAX]), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(
            uuid([0x0123_4567_89ab_cdef, 0xfedc_ba98_7654_3210]),
            "01234567-89ab-4def-bfb7-ba9876543210"
        );
    }
}
