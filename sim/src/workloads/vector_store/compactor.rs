//! The part of the keeper that replaces and deletes flushed segments. At times it writes a faulty file, or names a location that is taken.

use super::{
    process::{Context, Next, Reply, v2_body},
    world::World,
};
use crate::common::wire::Request;
use pb::{RefusalCode, SegmentState, client_request::Body as Ask};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};

const SEGMENT_ROWS: u64 = 65;

#[derive(Debug, Default)]
pub(super) struct Compactor {
    /// The flushed segments, as they were last listed.
    flushed: Vec<pb::Segment>,
    /// The segment whose file is faulty.
    faulty: Option<pb::Segment>,
}

fn replace(segments: &[pb::Segment], location: String, verified: bool) -> Next {
    Next::v2(message!(v2::ReplaceSegmentsRequest {
        segments: segments.iter().map(|segment| segment.id).collect(),
        rows: segments.iter().map(|segment| segment.rows).sum(),
        location: location,
        verified: verified
    }))
}

impl Compactor {
    pub(super) fn faulty_segment(&self) -> Option<u64> {
        self.faulty.as_ref().map(|segment| segment.id)
    }

    /// The segments to compact next: the faulty one alone, or one or two of a channel.
    fn choose(&mut self, context: &mut Context<'_>) -> Option<Vec<pb::Segment>> {
        context.world.mend();
        if let Some(faulty) = self.faulty.take() {
            return Some(vec![faulty]);
        }

        let first = context.any_of(&self.flushed).filter(|first| first.rows <= SEGMENT_ROWS)?;
        let fits = |it: &&pb::Segment| {
            it.id != first.id && it.channel == first.channel && it.rows + first.rows <= SEGMENT_ROWS
        };
        Some([first].into_iter().chain(self.flushed.iter().find(fits)).cloned().collect())
    }

    /// Writes the rows of some segments into a new file, and has them replaced by that.
    pub(super) fn compact(&mut self, context: &mut Context<'_>) -> Option<Next> {
        let chosen = self.choose(context)?;

        let mut batches = Vec::new();
        for segment in &chosen {
            let Some(location) = context.world.locations.get(&segment.id) else {
                return Some(Next::v2(message!(v2::GetSegmentRequest { id: segment.id })));
            };
            batches.extend(context.world.storage.get(location)?);
        }

        if context.one_in(8) {
            return Some(replace(&chosen, context.world.locations[&chosen[0].id].clone(), false));
        }

        let location = format!("merged-{}", context.now());
        let is_faulty = context.one_in(4);
        let is_read_back = batches.len().is_multiple_of(2);
        if is_faulty {
            context.world.faulty = Some(location.clone());
        }

        context.world.storage.insert(location.clone(), batches);
        context.world.ended.extend(chosen.iter().map(|segment| segment.id));
        self.flushed.retain(|segment| !chosen.contains(segment));
        Some(replace(&chosen, location, is_read_back && !is_faulty))
    }

    pub(super) fn delete(&self, context: &mut Context<'_>) -> Option<Next> {
        let id = context.any_of(&self.flushed)?.id;
        let location = context.world.locations.get(&id)?.clone();

        context.world.give_up(&location);
        Some(Next::v2(message!(v2::DeleteSegmentRequest { id: id })))
    }

    /// Takes what concerns it from an answer to the keeper.
    pub(super) fn answered(&mut self, world: &mut World, asked: &Request, reply: &Reply) {
        match (asked, v2_body(asked)) {
            (Request::V1(Ask::ListSegments(_)), _) => {
                self.flushed = reply.to_released::<pb::ListSegmentsRequest>().unwrap_or_default().segments;
                self.flushed.retain(|segment| segment.state() == SegmentState::Flushed);
            }
            (_, Some(AskV2::GetSegment(ask))) => {
                world.locations.extend(reply.to::<v2::GetSegmentRequest>().map(|it| (ask.id, it.location)));
            }
            (_, Some(AskV2::ReplaceSegments(ask))) if world.is_faulty(&ask.location) => {
                self.faulty = reply.to::<v2::ReplaceSegmentsRequest>();
                match &self.faulty {
                    Some(segment) => _ = world.locations.insert(segment.id, ask.location.clone()),
                    // The request may still take effect, and nobody would correct its segment.
                    None => world.mend(),
                }
            }
            (_, Some(AskV2::DeleteSegment(ask))) if self.faulty_segment() == Some(ask.id) => {
                let is_answered = reply.to::<v2::DeleteSegmentRequest>().is_some()
                    || reply.is_refused(RefusalCode::Precondition);
                world.is_deleting_faulty &= !is_answered;
            }
            _ => {}
        }
    }
}
