//! Collections, partitions and segments, as text and as JSON.
//!
//! In JSON, each timestamp is also in a field `NAME_text`: parsers that read numbers as doubles, such as jq, round it.

use super::time;
use quorate_core::types::Timestamp;
use quorate_proto::{v1 as pb, v2};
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

/// A segment with all that is known of it, as JSON.
pub(crate) fn whole_segment(found: &v2::Segment) -> Value {
    let mut json = found.segment.as_ref().map_or_else(|| json!({}), segment);
    json["closed"] = found.closed.into();
    json["closed_text"] = found.closed.to_string().into();
    json["location"] = found.location.as_str().into();
    json["copies"] =
        found.copies.iter().map(|it| json!({ "node": it.node, "state": copy_state(it) })).collect();

    if let Some(reported) = &found.statistics {
        json["statistics"] = statistics(reported);
        json["statistics"]["at"] = found.statistics_at.into();
        json["statistics"]["at_text"] = found.statistics_at.to_string().into();
    }
    json
}

/// The name of a copy's state.
pub(crate) fn copy_state(copy: &v2::Copy) -> &'static str {
    match copy.state() {
        v2::CopyState::Queued => "queued",
        v2::CopyState::Overdue => "overdue",
        v2::CopyState::Failed => "failed",
        v2::CopyState::Away => "away",
        v2::CopyState::Loading => "loading",
        v2::CopyState::Loaded => "loaded",
        v2::CopyState::Leaving => "leaving",
        v2::CopyState::Releasing => "releasing",
        _ => "unknown",
    }
}

/// The sums over the segments of a collection or partition, as JSON.
pub(crate) fn description(of: &v2::Description) -> Value {
    let sums = of.statistics.unwrap_or_default();
    json!({
        "rows": sums.rows,
        "stored_rows": sums.stored_rows,
        "growing": sums.growing,
        "sealed": sums.sealed,
        "flushing": sums.flushing,
        "flushed": sums.flushed,
        "served": sums.served,
        "memory_bytes": sums.memory_bytes,
        "replicas": of.replicas,
        "tenant": of.tenant,
        "loaded_replicas": sums.loaded_replicas,
        "under_replicated": sums.under_replicated,
        "lacking": sums.lacking,
        "moving": sums.moving,
        "colocated": sums.colocated,
        "required": Vec::from_iter(of.required.iter().map(ToString::to_string)),
        "spread": of.spread,
        "load_timeout_ms": of.load_timeout_ms,
    })
}

/// A channel as JSON.
pub(crate) fn channel(status: &v2::ChannelStatus) -> Value {
    let ownership = status.ownership.unwrap_or_default();
    json!({
        "collection": ownership.collection,
        "collection_name": status.collection_name,
        "channel": ownership.channel,
        "epoch": ownership.epoch,
        "writer": (status.writer != 0).then_some(status.writer),
        "writer_name": status.writer_name,
        "writer_address": status.writer_address,
        "tick": status.tick,
        "tick_text": status.tick.to_string(),
        "checkpoint": super::word(&status.checkpoint),
    })
}

/// The owner of a channel, for people.
pub(crate) fn owner(status: &v2::ChannelStatus) -> String {
    if status.writer == 0 { "-".to_owned() } else { format!("{} ({})", status.writer_name, status.writer) }
}

/// The time of a timestamp; 0 stands for none.
pub(crate) fn time_of(timestamp: u64) -> String {
    if timestamp == 0 { "-".to_owned() } else { time::utc(Timestamp(timestamp).unix_ms()) }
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
