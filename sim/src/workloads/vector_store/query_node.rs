//! A query node: it loads the segments that it is told to, and releases others. Its loads take a while, fail or hang at
//! times, and may turn out larger than the masters expect.

use super::{
    process::{Context, Member, Next, Reply},
    world::{Batch, ZONE},
};
use crate::{
    common::{
        fixtures::{SEGMENT_BYTES, TEXT_BYTES},
        wire::Request,
    },
    oracle::Invariant,
};
use quorate_proto::{
    message,
    v1::{Pair, ParticipantRole},
    v2,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct QueryNode {
    member: Member,
    /// Its number among the query nodes of its process.
    number: u8,
    memory_bytes: u64,
    /// The id with which it has last joined.
    previous: u64,
    /// Its segments, each with its rows and the least size that the masters can know of.
    segments: BTreeMap<u64, (Vec<Batch>, u64)>,
    /// The segments that it is loading, each with the time at which it reads the file.
    loading: BTreeMap<u64, (v2::CopyAssignment, u64)>,
    /// The segments and epochs that it has failed to load.
    failed: BTreeSet<(u64, u64)>,
    /// Until when its storage is away, and whether loads then hang instead of failing.
    outage: (u64, bool),
    /// What it has yet to report.
    done: v2::ReportCopiesRequest,
}

impl QueryNode {
    pub(super) fn new(number: u8, segments: u64) -> Self {
        Self {
            member: Member::default(),
            number,
            memory_bytes: SEGMENT_BYTES * segments,
            previous: 0,
            segments: BTreeMap::new(),
            loading: BTreeMap::new(),
            failed: BTreeSet::new(),
            outage: (0, false),
            done: v2::ReportCopiesRequest::default(),
        }
    }

    /// The rows of a segment, if this is that node and it has them.
    pub(super) fn search(&self, node: u64, segment: u64) -> Option<&[Batch]> {
        self.segments.get(&segment).filter(|_| self.member.id() == Some(node)).map(|(rows, _)| &rows[..])
    }

    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Next {
        let Some(participant) = self.member.id() else { return self.join(context) };
        self.previous = participant;

        self.load_due(context, participant);
        if context.world.is_plain {
            self.failed.clear();
            self.done.failed.clear();
            self.done.cached.clear();
        }
        if self.done != v2::ReportCopiesRequest::default() {
            self.done.participant = participant;
            return Next::v2(core::mem::take(&mut self.done));
        }

        if context.now() < self.member.beat_at {
            return Next::Wait(self.member.beat_at);
        }
        Next::v2(message!(v2::ParticipantHeartbeatRequest { participant: participant }))
    }

    fn join(&mut self, context: &mut Context<'_>) -> Next {
        if context.now() < self.member.beat_at {
            return Next::Wait(self.member.beat_at);
        }
        self.member.beat_at = context.later(20, 100);
        self.segments.clear();
        self.loading.clear();

        // It claims to have a cache, which is only a hint.
        let known = Vec::from_iter(context.world.holders.keys().copied());
        let cached = known.into_iter().filter(|_| context.one_in(3)).take(20).collect();
        self.done = message!(v2::ReportCopiesRequest { cached: cached });

        let mut request = Member::request(context, ParticipantRole::QueryNode);
        request.memory_bytes = self.memory_bytes;
        if !context.world.is_plain {
            let zone = (context.client + self.number * 2) % 3;
            let pool = if self.memory_bytes < 100 * SEGMENT_BYTES { "small" } else { "large" };
            request.labels = vec![
                Pair { name: "pool".into(), value: pool.into() },
                Pair { name: ZONE.into(), value: zone.to_string() },
            ];
            if let Some(grace_ms) = context.world.temper.restart_grace_ms {
                request.identity = format!("{}-{}", request.name, self.number);
                (request.restart_grace_ms, request.previous) = (grace_ms, self.previous);
            }
        }
        Next::v2(request)
    }

    fn load_due(&mut self, context: &mut Context<'_>, node: u64) {
        let now = context.now();
        let is_member = self.member.is_leased(now);
        let has_outage = now < self.outage.0 && !context.world.is_closing;
        if has_outage && self.outage.1 {
            return;
        }

        for (segment, (assignment, _)) in self.loading.extract_if(.., |_, (_, due)| *due <= now) {
            let v2::CopyAssignment { copy, location, rows, memory_bytes: expected, .. } = assignment;
            let read = || context.world.load(context.ledger, (node, is_member), segment, &location);
            let Some(batches) = (!has_outage).then(read).flatten() else {
                self.failed.extend(copy.map(|it| (it.segment, it.epoch)));
                self.done.failed.push(message!(v2::FailedCopy { copy: copy, reason: "no access".into() }));
                continue;
            };

            // Rows take a little less than they could, but an imported file may bring a large index.
            let bytes = rows * u64::from(TEXT_BYTES) * if batches.is_empty() { 1 + rows % 3 } else { 1 };
            self.done.loaded.push(message!(v2::LoadedCopy { copy: copy, memory_bytes: bytes }));
            self.segments.insert(segment, (batches, bytes.min(expected)));

            let used: u64 = self.segments.values().map(|(_, bytes)| bytes).sum();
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
        if context.world.temper.has_outages && context.one_in(60) {
            self.outage = (context.later(300, 4_000), context.one_in(2));
        }

        for copy in answer.release {
            self.loading.remove(&copy.segment);
            if self.segments.remove(&copy.segment).is_some() {
                context.world.release(context.ledger, node, copy.segment);
            }
            self.done.released.push(copy);
        }

        for assignment in answer.load {
            let copy = assignment.copy.unwrap_or_default();
            if self.failed.contains(&(copy.segment, copy.epoch)) {
                self.done
                    .failed
                    .push(message!(v2::FailedCopy { copy: Some(copy), reason: "as before".into() }));
                continue;
            }

            let slowest_ms = *context.any_of(&[50, 50, 50, 50, 900, 900, 2_500]).unwrap_or(&0);
            let due = context.later(0, slowest_ms);
            self.loading.entry(copy.segment).or_insert((assignment, due));
        }
    }
}
