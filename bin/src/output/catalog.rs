//! Collections, partitions and segments, as text and as JSON.
//!
//! In JSON, each timestamp is also in a field `NAME_text`: parsers that read numbers as doubles, such as jq, round it.

use super::time;
use quorate_core::types::Timestamp;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

/// The length of a bar that shows how full a segment is.
const BAR: u64 = 20;

/// The types of fields, by the names that users write.
pub(crate) const FIELD_TYPES: [(&str, pb::FieldType); 10] = [
    ("bool", pb::FieldType::Bool),
    ("int8", pb::FieldType::Int8),
    ("int16", pb::FieldType::Int16),
    ("int32", pb::FieldType::Int32),
    ("int64", pb::FieldType::Int64),
    ("float", pb::FieldType::Float),
    ("double", pb::FieldType::Double),
    ("string", pb::FieldType::String),
    ("binary_vector", pb::FieldType::BinaryVector),
    ("float_vector", pb::FieldType::FloatVector),
];

/// A field in the form in which it is written: `vector:float_vector:128`.
pub(crate) fn field(field: &pb::Field) -> String {
    let kind =
        FIELD_TYPES.iter().find(|(_, kind)| *kind == field.r#type()).map_or("unknown", |(name, _)| name);
    let size = match field.dimension.max(field.max_bytes) {
        0 => String::new(),
        size => format!(":{size}"),
    };
    format!("{}:{kind}{size}{}", field.name, if field.primary_key { ":key" } else { "" })
}

/// The name of a segment's state.
pub(crate) fn segment_state(segment: &pb::Segment) -> &'static str {
    match segment.state() {
        pb::SegmentState::Unspecified => "unknown",
        pb::SegmentState::Growing => "growing",
        pb::SegmentState::Sealed => "sealed",
        pb::SegmentState::Flushing => "flushing",
        pb::SegmentState::Flushed => "flushed",
        pb::SegmentState::Dropped => "dropped",
    }
}

/// Rows that may still come to a segment.
pub(crate) fn assigned(segment: &pb::Segment) -> u64 {
    segment.rooms.iter().map(|room| room.rows).sum()
}

/// Draws how full a segment is: `#` for rows, `+` for rows that may still come, `.` for free room.
pub(crate) fn bar(segment: &pb::Segment, segment_rows: u64) -> String {
    let share = |rows: u64| (rows.min(segment_rows) * BAR).div_ceil(segment_rows.max(1));
    let there = share(segment.rows);
    let coming = share(segment.rows + assigned(segment)) - there;

    let cells = [("#", there), ("+", coming), (".", BAR - there - coming)];
    cells.iter().map(|(cell, count)| cell.repeat(*count as usize)).collect()
}

/// A collection as JSON.
pub(crate) fn collection(collection: &pb::Collection) -> Value {
    let created = Timestamp(collection.created);
    json!({
        "id": collection.id,
        "name": collection.name,
        "description": collection.description,
        "fields": collection.fields.iter().map(field).collect::<Vec<_>>(),
        "channels": collection.channels,
        "segment_rows": collection.segment_rows,
        "created": collection.created,
        "created_text": collection.created.to_string(),
        "created_at": time::utc(created.unix_ms()),
    })
}

/// A partition as JSON.
pub(crate) fn partition(partition: &pb::Partition) -> Value {
    let created_at = time::utc(Timestamp(partition.created).unix_ms());
    json!({
        "id": partition.id,
        "collection": partition.collection,
        "name": partition.name,
        "created": partition.created,
        "created_text": partition.created.to_string(),
        "created_at": created_at,
    })
}

/// A segment as JSON.
pub(crate) fn segment(segment: &pb::Segment) -> Value {
    json!({
        "id": segment.id,
        "collection": segment.collection,
        "partition": segment.partition,
        "channel": segment.channel,
        "state": segment_state(segment),
        "rows": segment.rows,
        "assigned": assigned(segment),
        "opened": segment.opened,
        "opened_text": segment.opened.to_string(),
        "opened_at": time::utc(Timestamp(segment.opened).unix_ms()),
    })
}

/// A query node's statistics of a segment, as JSON.
pub(crate) fn statistics(of: &pb::SegmentStatistics) -> Value {
    json!({ "segment": of.segment, "rows": of.rows, "memory_bytes": of.memory_bytes, "participant": of.participant })
}

/// The query nodes' statistics of an index, as JSON.
pub(crate) fn index(index: &pb::IndexStatistics) -> Value {
    json!({ "field": index.field, "parameters": index.parameters, "segments": index.segments })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_shows_rows_and_what_may_still_come() {
        let room = |rows| pb::Room { rows, expires: 1 };
        let segment = |rows, rooms| pb::Segment { rows, rooms, ..Default::default() };
        assert_eq!(bar(&segment(0, vec![]), 100), "....................");
        assert_eq!(bar(&segment(50, vec![room(20), room(5)]), 100), "##########+++++.....");
        assert_eq!(bar(&segment(100, vec![room(9)]), 100), "####################");
    }

    #[test]
    fn a_segment_has_its_timestamp_as_text_too() {
        let shown = segment(&pb::Segment { opened: 471_491_354_469_072_897, ..Default::default() });

        assert_eq!(shown["opened"], 471_491_354_469_072_897_u64);
        assert_eq!(shown["opened_text"], "471491354469072897");
    }
}
