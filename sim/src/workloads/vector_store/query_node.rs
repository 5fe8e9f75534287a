//! A query node: it loads the segments that it is told to, which takes a while, and releases others.

use super::{
    process::{Context, Member, Next, Reply},
    world::Batch,
};
use crate::{
    common::{
        fixtures::{SEGMENT_BYTES, TEXT_BYTES},
        wire::Request,
    },
    oracle::Invariant,
};
use quorate_proto::{message, v1::ParticipantRole, v2};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct QueryNode {
    member: Member,
    memory_bytes: u64,
    segments: BTreeMap<u64, Vec<Batch>>,
    /// The segments that it is loading, each with the time at which it reads the file.
    loading: BTreeMap<u64, (v2::CopyAssignment, u64)>,
    /// What it has yet to report.
    done: v2::ReportCopiesRequest,
}

/// What rows take in memory: a little less than they could.
fn bytes_of(batches: &[Batch]) -> u64 {
    batches.iter().map(|batch| batch.rows).sum::<u64>() * u64::from(TEXT_BYTES)
}

impl QueryNode {
    pub(super) fn new(is_small: bool) -> Self {
        Self {
            member: Member::default(),
            memory_bytes: SEGMENT_BYTES * if is_small { 2 } else { 10_000 },
            segments: BTreeMap::new(),
            loading: BTreeMap::new(),
            done: v2::ReportCopiesRequest::default(),
        }
    }

    /// The rows of a segment, if this is that node and it has them.
    pub(super) fn search(&self, node: u64, segment: u64) -> Option<&[Batch]> {
        self.segments.get(&segment).filter(|_| self.member.id() == Some(node)).map(Vec::as_slice)
    }

    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Next {
        let Some(participant) = self.member.id() else {
            self.segments.clear();
            self.loading.clear();
            self.done = v2::ReportCopiesRequest::default();
            return Member::join(context, ParticipantRole::QueryNode, self.memory_bytes);
        };

        self.load_due(context, participant);
        if !self.done.loaded.is_empty() || !self.done.released.is_empty() {
            self.done.participant = participant;
            return Next::v2(core::mem::take(&mut self.done));
        }

        if context.now() < self.member.beat_at {
            return Next::Wait(self.member.beat_at);
        }
        Next::v2(message!(v2::ParticipantHeartbeatRequest { participant: participant }))
    }

    fn load_due(&mut self, context: &mut Context<'_>, node: u64) {
        let now = context.now();
        let is_member = self.member.is_leased(now);

        for (segment, (assignment, _)) in self.loading.extract_if(.., |_, (_, due)| *due <= now) {
            let Some(batches) =
                context.world.load(context.ledger, (node, is_member), segment, &assignment.location)
            else {
                continue;
            };
            self.done
                .loaded
                .push(message!(v2::LoadedCopy { copy: assignment.copy, memory_bytes: bytes_of(&batches) }));
            self.segments.insert(segment, batches);

            let used: u64 = self.segments.values().map(|batches| bytes_of(batches)).sum();
            context.ledger.check(Invariant::MemoryKept, used <= self.memory_bytes, || {
                format!(
                    "query node {node} has {} bytes, and holds {used} with segment {segment}",
                    self.memory_bytes
                )
            });
        }
    }

    pub(super) fn answered(&mut self, context: &mut Context<'_>, asked: &Request, reply: &Reply) {
        let Some(answer) = self.member.answered(context, asked, reply) else { return };
        let node = self.member.id().unwrap_or(0);

        for copy in answer.release {
            self.loading.remove(&copy.segment);
            if self.segments.remove(&copy.segment).is_some() {
                context.world.release(context.ledger, node, copy.segment);
            }
            self.done.released.push(copy);
        }

        for assignment in answer.load {
            let slowest_ms = *context.any_of(&[50, 50, 50, 50, 900, 900, 2_500]).unwrap_or(&0);
            let due = context.later(0, slowest_ms);
            self.loading.entry(assignment.copy.unwrap_or_default().segment).or_insert((assignment, due));
        }
    }
}
