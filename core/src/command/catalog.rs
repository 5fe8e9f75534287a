//! Checks requests about collections and segments.

use super::{
    LogCommand,
    field::{Checked, above_zero, at_most, number},
};
use crate::{
    limits::{
        CATALOG_NAME_CHARACTERS, CHANNELS, DEMANDS, DESCRIPTION_BYTES, DIMENSION, FIELDS, IDS,
        REPORTED_SEGMENTS, SEGMENT_BYTES, STRING_BYTES,
    },
    refuse::invalid,
    types::Timestamp,
};
use pb::{FieldType, client_request::Body, define_request::Definition};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// A request as it goes into the log. Its id is in the entry's header, and the leader sets the timestamp.
pub(super) fn command(request: impl Into<Body>) -> LogCommand {
    let mut body = request.into();
    body.id_field_mut().map(Option::take);
    LogCommand::Catalog { request: Box::new(pb::ClientRequest { body: Some(body) }), at: Timestamp(0) }
}

pub(super) fn create(request: &pb::CreateCollectionRequest) -> Checked<pb::CreateCollectionRequest> {
    name("name", &request.name)?;
    let size = request.description.len();
    if size > DESCRIPTION_BYTES {
        return Err(invalid(format!("description has {size} bytes: {DESCRIPTION_BYTES} is the limit")));
    }
    fields(&request.fields)?;

    let (most, default) = CHANNELS;
    let channels = number("channels", request.channels, 1, most, default)?;
    let (least, most, default) = SEGMENT_BYTES;
    let segment_bytes = number("segment_bytes", request.segment_bytes, least, most, default)?;

    let row = row_bytes(&request.fields);
    if row > segment_bytes {
        return Err(invalid(format!(
            "segment_bytes is {segment_bytes}: a row of these fields can take {row}, and must fit into a segment"
        )));
    }

    Ok(pb::CreateCollectionRequest { channels, segment_bytes, ..request.clone() })
}

pub(super) fn drop_collection(request: &pb::DropCollectionRequest) -> Checked<pb::DropCollectionRequest> {
    name("name", &request.name)?;
    Ok(request.clone())
}

pub(super) fn create_partition(request: &pb::CreatePartitionRequest) -> Checked<pb::CreatePartitionRequest> {
    name("collection", &request.collection)?;
    partition_name("name", &request.name)?;
    Ok(request.clone())
}

pub(super) fn drop_partition(request: &pb::DropPartitionRequest) -> Checked<pb::DropPartitionRequest> {
    name("collection", &request.collection)?;
    partition_name("name", &request.name)?;
    Ok(request.clone())
}

pub(super) fn define(request: &pb::DefineRequest) -> Checked<LogCommand> {
    let timestamp = above_zero("timestamp", request.timestamp)?;
    let definition = match &request.definition {
        Some(Definition::CreateCollection(it)) => Definition::CreateCollection(create(it)?),
        Some(Definition::DropCollection(it)) => Definition::DropCollection(drop_collection(it)?),
        Some(Definition::CreatePartition(it)) => Definition::CreatePartition(create_partition(it)?),
        Some(Definition::DropPartition(it)) => Definition::DropPartition(drop_partition(it)?),
        None => {
            let message = "definition is missing: it must create or drop a collection or a partition";
            return Err(invalid(message.to_owned()));
        }
    };

    Ok(command(pb::DefineRequest { request_id: None, timestamp, definition: Some(definition) }))
}

pub(super) fn seal(request: &pb::SealSegmentsRequest) -> Checked<LogCommand> {
    name("collection", &request.collection)?;
    if !request.partition.is_empty() {
        partition_name("partition", &request.partition)?;
    }
    Ok(command(request.clone()))
}

pub(super) fn ids(request: &pb::AllocateIdsRequest) -> Checked<LogCommand> {
    if !(1..=IDS).contains(&request.count) {
        return Err(invalid(format!("count is {}: it must be 1 to {IDS}", request.count)));
    }
    Ok(command(*request))
}

pub(super) fn assign(request: &pb::AssignSegmentsRequest) -> Checked<LogCommand> {
    let count = request.demands.len();
    if !(1..=DEMANDS).contains(&count) {
        return Err(invalid(format!("demands has {count} items: it must have 1 to {DEMANDS}")));
    }
    Ok(command(request.clone()))
}

pub(super) fn report(request: &pb::ReportRowsRequest) -> Checked<LogCommand> {
    above_zero("collection", request.collection)?;
    at_most("segments", &request.segments, REPORTED_SEGMENTS)?;
    at_most("flushed", &request.flushed, REPORTED_SEGMENTS)?;
    Ok(command(request.clone()))
}

/// Checks that a name needs no quotes anywhere, and is not a number.
pub(super) fn name(field: &str, name: &str) -> Checked<()> {
    let characters = name.chars().count();
    let word = name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    let good = word && (1..=CATALOG_NAME_CHARACTERS).contains(&characters);
    if good && !name.starts_with(|letter: char| letter.is_ascii_digit()) {
        return Ok(());
    }

    let shown: String = name.chars().take(80).collect();
    Err(invalid(format!(
        "{field} is {shown:?}: it must have 1 to {CATALOG_NAME_CHARACTERS} letters, digits or \"_\", and not begin with a digit"
    )))
}

/// As in Milvus, the name of a partition may begin with a digit: many are years or days.
fn partition_name(field: &str, partition: &str) -> Checked<()> {
    let is_word = partition.bytes().all(|letter| letter.is_ascii_alphanumeric() || letter == b'_');
    if is_word && (1..=CATALOG_NAME_CHARACTERS).contains(&partition.len()) {
        return Ok(());
    }

    Err(invalid(format!(
        "{field} is \"{partition:.80}\": it must have 1 to {CATALOG_NAME_CHARACTERS} letters, digits or \"_\""
    )))
}

/// Checks the fields of a collection: valid and distinct names, valid types, and exactly one primary key.
fn fields(fields: &[pb::Field]) -> Checked<()> {
    if !(1..=FIELDS).contains(&fields.len()) {
        return Err(invalid(format!("fields has {} items: it must have 1 to {FIELDS}", fields.len())));
    }

    let mut names = BTreeSet::new();
    for field in fields {
        name("fields: a name", &field.name)?;
        if !names.insert(&field.name) {
            let name = &field.name;
            return Err(invalid(format!("fields: {name} is there twice: each name may be there once")));
        }
        typed(field)?;
    }

    match fields.iter().filter(|field| field.primary_key).count() {
        1 => Ok(()),
        keys => {
            Err(invalid(format!("fields: {keys} are primary keys: it must be one, of type INT64 or STRING")))
        }
    }
}

/// The largest size of a row with these fields, in bytes.
pub(crate) fn row_bytes(fields: &[pb::Field]) -> u64 {
    let bytes = |field: &pb::Field| match field.r#type() {
        FieldType::Unspecified => 0,
        FieldType::Bool | FieldType::Int8 => 1,
        FieldType::Int16 => 2,
        FieldType::Int32 | FieldType::Float => 4,
        FieldType::Int64 | FieldType::Double => 8,
        FieldType::String => u64::from(field.max_bytes),
        FieldType::BinaryVector => u64::from(field.dimension / 8),
        FieldType::FloatVector => 4 * u64::from(field.dimension),
    };
    fields.iter().map(bytes).sum::<u64>().max(1)
}

/// Checks that a field's type is known, and fits its dimension, its length and its being the primary key.
fn typed(field: &pb::Field) -> Checked<()> {
    let name = &field.name;
    let kind = field.r#type();
    if kind == FieldType::Unspecified {
        return Err(invalid(format!(
            "fields: {name} has type {}: it must be a type of fields, such as 5 (INT64) or 101 (FLOAT_VECTOR)",
            field.r#type
        )));
    }

    let binary = kind == FieldType::BinaryVector;
    if binary || kind == FieldType::FloatVector {
        let dimension = field.dimension;
        if !(1..=DIMENSION).contains(&dimension) || (binary && !dimension.is_multiple_of(8)) {
            let more = if binary { ", and a multiple of 8" } else { "" };
            return Err(invalid(format!(
                "fields: {name} has dimension {dimension}: it must be 1 to {DIMENSION}{more}"
            )));
        }
    } else if field.dimension != 0 {
        return Err(invalid(format!(
            "fields: {name} has dimension {}: only vectors have one",
            field.dimension
        )));
    }

    if kind == FieldType::String {
        let bytes = field.max_bytes;
        if !(1..=STRING_BYTES).contains(&bytes) {
            return Err(invalid(format!(
                "fields: {name} has max_bytes {bytes}: it must be 1 to {STRING_BYTES}"
            )));
        }
    } else if field.max_bytes != 0 {
        return Err(invalid(format!(
            "fields: {name} has max_bytes {}: only strings have it",
            field.max_bytes
        )));
    }

    if field.primary_key && !matches!(kind, FieldType::Int64 | FieldType::String) {
        return Err(invalid(format!(
            "fields: {name} is the primary key, and {}: it must be of type INT64 or STRING",
            kind.as_str_name()
        )));
    }
    Ok(())
}
