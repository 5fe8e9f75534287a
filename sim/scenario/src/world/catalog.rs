//! Creates the collections and the sources that a file of the fleet describes.

use super::Cluster;
use crate::setup::Collection;
use quorate_core::limits::{DEMANDED_SEGMENTS, DEMANDS, ROOM_MS};
use quorate_proto::{
    message,
    v1::{self as pb, change_sources_request::Change, source_config::Upstream},
    v2,
};
use std::time::Duration;

impl Cluster {
    /// No writer may have joined yet: it would own the channels.
    pub(super) fn create_collection(&mut self, wanted: &Collection) -> Result<(), pb::Refusal> {
        let key = pb::Field {
            name: "id".to_owned(),
            r#type: pb::FieldType::Int64.into(),
            primary_key: true,
            ..Default::default()
        };
        let collection = self.call(pb::CreateCollectionRequest {
            name: wanted.name.clone(),
            fields: vec![key],
            channels: wanted.channels,
            segment_bytes: wanted.segment_bytes,
            ..Default::default()
        })?;

        for segments in parts(wanted.segments.into(), DEMANDS as u64 * DEMANDED_SEGMENTS) {
            self.flush_segments(&collection, segments)?;
        }
        self.call_v2(message!(v2::LoadRequest { collection: collection.name, replicas: wanted.replicas }))?;
        Ok(())
    }

    fn flush_segments(&mut self, collection: &pb::Collection, segments: u64) -> Result<(), pb::Refusal> {
        let rows = collection.segment_rows;
        let demands = parts(segments, DEMANDED_SEGMENTS).map(|count| pb::SegmentDemand {
            collection: collection.id,
            rows: rows * count,
            ..Default::default()
        });
        let assigned = self.call(pb::AssignSegmentsRequest { demands: demands.collect() })?;

        let mut flushed = Vec::new();
        for assignment in assigned.assignments {
            assignment.refusal.map_or(Ok(()), Err)?;
            flushed.extend(assignment.rooms.iter().map(|room| room.segment));
        }

        self.pass(Duration::from_millis(2 * ROOM_MS));
        let segments = flushed.iter().map(|&segment| pb::SegmentRows { segment, rows }).collect();
        self.call(pb::ReportRowsRequest {
            collection: collection.id,
            channel: 0,
            read_below: assigned.expires,
            segments,
            flushed,
        })?;
        Ok(())
    }

    pub(super) fn create_source(&mut self, number: u32) -> Result<(), pb::Refusal> {
        let name = format!("simulated-{number}");
        let upstream = Some(Upstream::File(pb::FileUpstream { path: name.clone() }));
        let source =
            pb::PutSource { config: Some(pb::SourceConfig { name, upstream }), ..Default::default() };

        let change = Some(Change::Create(pb::PutSources { sources: vec![source] }));
        self.call(pb::ChangeSourcesRequest { request_id: None, change })?;
        Ok(())
    }
}

/// Divides a number into parts of at most `most`.
fn parts(total: u64, most: u64) -> impl Iterator<Item = u64> {
    (0..total.div_ceil(most)).map(move |part| most.min(total - part * most))
}
