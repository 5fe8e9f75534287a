//! Requests about the jobs that a cluster has at the moment, with values for any field of the API's schema. A new option
//! of jobs is therefore combined with all others without any change here.

use crate::{
    common::{
        fixtures::{SYSTEM_JOBS, YEARLY},
        schema::{self, EncodedField, V1_REQUEST},
    },
    machines::process_options::FLAKY,
    workloads::jobs::{one_in, pick},
};
use bytes::Bytes;
use pb::client_request::Body as Ask;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::{
    FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use quorate_core::{command::LogCommand, contract::LeaseTimes, random::Rng};
use quorate_proto::{v1 as pb, v2, wire::Wire};

const ANY_ID: pb::RequestId = pb::RequestId { session: 1, sequence: 1, lowest_open: 1 };
const DEFINITION: &str = ".quorate.v2.JobDefinition";
/// The lists of strings that name other jobs.
const JOB_LISTS: [(&str, &str); 2] = [(DEFINITION, "after"), (".quorate.v2.Placement", "apart")];

/// The values of numbers, by the end of the field's name. They suit a run of some seconds on a few small executors.
const NUMBERS: [(&str, &[u64]); 7] = [
    ("_ms", &[0, 1, 30, 100, 250, 500, 1_000, 2_000, 4_000]),
    ("_percent", &[0, 100, 150, 1_000]),
    ("_bytes", &[0, 1 << 10, 1 << 20]),
    ("amount", &[0, 1, 250, 1_000]),
    ("port", &[0, 8_000, 8_001]),
    ("number", &[0, 8_000, 8_001]),
    ("", &[0, 1, 1, 2, 3, 4]),
];

/// How many random requests are drawn in search of a valid one.
const TRIES: usize = 20;

/// Any valid request that names a job and has no specification. Many of them suit neither the job nor its state.
pub(crate) fn request_about(draws: &mut Rng, id: &str) -> Option<Ask> {
    (0..TRIES).map(|_| any_request_about(draws, id)).find(|ask| {
        let mut ask = ask.clone();
        ask.id_field_mut().into_iter().for_each(|id| *id = Some(ANY_ID));
        LogCommand::from_v1(&pb::ClientRequest { body: Some(ask) }, &LeaseTimes::default()).is_ok()
    })
}

/// Applies a valid definition in which a few fields have other values. It may name these jobs.
pub(crate) fn apply_varied(
    draws: &mut Rng,
    id: &str,
    definition: &v2::JobDefinition,
    jobs: &[String],
) -> Option<v2::Request> {
    (0..TRIES).find_map(|_| valid_request(id, varied(draws, definition, jobs)))
}

/// Changes many fields of a definition, and the behaviour of its processes. The definition stays valid.
pub(crate) fn invented(draws: &mut Rng, id: &str, mut definition: v2::JobDefinition) -> v2::JobDefinition {
    if let Some(stubborn_ppm) = definition.argv.get_mut(4).filter(|_| one_in(draws, 2)) {
        *stubborn_ppm = "1000000".to_owned();
        definition.stop_timeout_ms = pick(draws, &[300, 1_500, 3_000]);
    }
    if let Some(health) = definition.health.as_mut().filter(|_| one_in(draws, 2)) {
        health.http = format!("/{FLAKY}");
    }
    if let Some(schedule) = definition.schedule.as_mut().filter(|_| one_in(draws, 3)) {
        YEARLY.clone_into(&mut schedule.cron);
    }

    for _ in 0..pick(draws, &[2, 5, 10]) {
        let other = varied(draws, &definition, &[id.to_owned()]);
        if other.r#type() == definition.r#type() && valid_request(id, other.clone()).is_some() {
            definition = other;
        }
    }
    definition
}

fn valid_request(id: &str, definition: v2::JobDefinition) -> Option<v2::Request> {
    // Oracles tell system jobs by their names.
    if (definition.r#type() == v2::JobType::System) != SYSTEM_JOBS.contains(&id) {
        return None;
    }

    let mut apply = v2::ApplyJobRequest::default();
    apply.id = id.to_owned();
    apply.definition = Some(definition);

    let mut complete = apply.clone();
    complete.request_id = Some(ANY_ID);
    LogCommand::from_v2(&complete.into()).is_ok().then(|| apply.into())
}

fn any_request_about(draws: &mut Rng, id: &str) -> Ask {
    let names_job = |request: &&FieldDescriptorProto| {
        request.type_name().ends_with("JobRequest")
            && schema::fields_of(request.type_name()).iter().all(|field| field.name() != "specification")
    };
    let request = pick(draws, &Vec::from_iter(schema::fields_of(V1_REQUEST).iter().filter(names_job)));

    let mut fields = Vec::new();
    for field in schema::fields_of(request.type_name()) {
        fields.extend(match field.name() {
            "id" => Some(delimited(field, id.to_owned().into())),
            _ => scalar(draws, field),
        });
    }
    let request = pb::ClientRequest::decode(join(&[delimited(request, join(&fields))]));
    request.ok().and_then(|request| request.body).expect("it follows the schema")
}

fn varied(draws: &mut Rng, definition: &v2::JobDefinition, jobs: &[String]) -> v2::JobDefinition {
    let mut bytes = Bytes::from(definition.encode_to_vec());
    for _ in 0..pick(draws, &[1, 1, 2, 3]) {
        bytes = vary(draws, DEFINITION, bytes, jobs);
    }
    v2::JobDefinition::decode(bytes).expect("it follows the schema")
}

/// Changes one field of a message, or of a message in it. Other strings stay, because they have no range of values.
fn vary(draws: &mut Rng, message: &str, bytes: Bytes, jobs: &[String]) -> Bytes {
    let mut fields = schema::split(bytes);
    let is_set = |field: &FieldDescriptorProto| fields.iter().any(|it| it.number == number(field));

    // A message that is set has many fields, and they are the ones that suit this kind of job.
    let weight = |field: &FieldDescriptorProto| match (field.r#type(), field.label()) {
        (Type::Message, _) if is_set(field) => 5,
        (Type::Message, label) => usize::from(label != Label::Repeated),
        (Type::String | Type::Bytes, _) => usize::from(JOB_LISTS.contains(&(message, field.name()))),
        _ => 1 + usize::from(is_set(field)),
    };
    let choices =
        Vec::from_iter(schema::fields_of(message).iter().flat_map(|field| vec![field; weight(field)]));
    if choices.is_empty() {
        return join(&fields);
    }
    let field = pick(draws, &choices);

    let places = Vec::from_iter((0..fields.len()).filter(|place| fields[*place].number == number(field)));
    let place = if places.is_empty() { fields.len() } else { pick(draws, &places) };
    let old = (place < fields.len()).then(|| fields.remove(place).value);

    let new = match field.r#type() {
        Type::Message | Type::String if old.is_some() && one_in(draws, 6) => None,
        Type::Message => {
            Some(delimited(field, vary(draws, field.type_name(), old.unwrap_or_default(), jobs)))
        }
        Type::String => Some(delimited(field, pick(draws, &Vec::from_iter(jobs)).clone().into())),
        _ => scalar(draws, field),
    };
    fields.splice(place..place, new);
    join(&fields)
}

fn scalar(draws: &mut Rng, field: &FieldDescriptorProto) -> Option<EncodedField> {
    let value = match field.r#type() {
        Type::Bool => draws.range(0, 1),
        Type::Enum => draws.range(0, schema::values_of(field.type_name()) as u64 - 1),
        // In zigzag encoding, these are -5 to 5.
        Type::Sint32 => draws.range(0, 10),
        Type::Uint32 | Type::Uint64 => {
            pick(draws, NUMBERS.iter().find(|row| field.name().ends_with(row.0))?.1)
        }
        _ => return None,
    };

    let mut bytes = Vec::new();
    encode_varint(value, &mut bytes);
    Some(EncodedField { number: number(field), wire_type: WireType::Varint, value: bytes.into() })
}

fn number(field: &FieldDescriptorProto) -> u32 {
    field.number().cast_unsigned()
}

fn delimited(field: &FieldDescriptorProto, value: Bytes) -> EncodedField {
    EncodedField { number: number(field), wire_type: WireType::LengthDelimited, value }
}

fn join(fields: &[EncodedField]) -> Bytes {
    let mut bytes = Vec::new();
    for field in fields {
        encode_key(field.number, field.wire_type, &mut bytes);
        if field.wire_type == WireType::LengthDelimited {
            encode_varint(field.value.len() as u64, &mut bytes);
        }
        bytes.extend(&field.value);
    }
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn variations_reach_every_field_that_has_a_range_of_values() {
        let draws = &mut Rng::new(1, 0);
        let mut definition = v2::JobDefinition::default();
        let mut seen = BTreeSet::new();

        for _ in 0..2_000 {
            definition = varied(draws, &definition, &["other".to_owned()]);
            seen.extend(schema::split(definition.encode_to_vec().into()).iter().map(|field| field.number));
        }
        for field in schema::fields_of(DEFINITION) {
            let is_text = field.r#type() == Type::String || field.label() == Label::Repeated;
            assert_eq!(
                seen.contains(&number(field)),
                !is_text || field.name() == "after",
                "{}",
                field.name()
            );
        }
    }

    #[test]
    fn requests_are_of_several_kinds_and_name_the_job() {
        let draws = &mut Rng::new(1, 0);
        let requests =
            Vec::from_iter((0..200).map(|_| format!("{:?}", request_about(draws, "web").unwrap())));

        assert!(requests.iter().all(|request| request.contains("id: \"web\"")));
        let kinds = BTreeSet::from_iter(requests.iter().filter_map(|request| request.split('(').next()));
        assert!(kinds.is_superset(&["CancelJob", "ControlJob", "DeleteJob", "RunJob"].into()), "{kinds:?}");
    }
}
