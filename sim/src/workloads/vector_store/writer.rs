//! A writer: it reads the row logs of its channels, at times slowly, and stores the segments that it is told to.

use super::{
    process::{Context, Member, Next, Reply, v2_body},
    world::Batch,
};
use crate::{common::wire::Request, oracle::Invariant};
use pb::{ParticipantRole, RefusalCode};
use quorate_core::random::Rng;
use quorate_proto::{
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};
use std::collections::BTreeMap;

/// What a writer has of one channel.
#[derive(Debug, Default)]
pub(super) struct Owned {
    ownership: v2::Ownership,
    pub(super) position: usize,
    pub(super) tick: u64,
    pub(super) segments: BTreeMap<u64, Vec<Batch>>,
    /// The segments that it was told to store, each with the time at which its file is written.
    storing: BTreeMap<u64, u64>,
    /// The version of its assignment, or of the last report after which it has forgotten rows.
    pub(super) forgot_at: u64,
    is_asked_to_report: bool,
}

#[derive(Debug)]
pub(super) struct Writer {
    member: Member,
    /// How many batches of a channel it reads after each heartbeat.
    pace: usize,
    /// It hears late of the channels that it gets when it joins.
    is_drowsy: bool,
    proxies_tick: u64,
    /// By collection and number. The channels of imported collections have no rows.
    channels: BTreeMap<(u64, u32), Owned>,
}

impl Writer {
    pub(super) fn new(draws: &mut Rng) -> Self {
        let pace = [2, 4, usize::MAX][draws.range(0, 2) as usize];
        Self { member: Member::default(), pace, is_drowsy: false, proxies_tick: 0, channels: BTreeMap::new() }
    }

    pub(super) fn drowsy(draws: &mut Rng) -> Self {
        Self { is_drowsy: true, ..Self::new(draws) }
    }

    /// What it has of a channel, if it believes that it owns that in this epoch.
    pub(super) fn owned(&self, status: &v2::ChannelStatus) -> Option<&Owned> {
        let ownership = status.ownership?;
        let owned = self.channels.get(&(ownership.collection, ownership.channel))?;
        (self.member.id() == Some(status.writer) && owned.ownership == ownership).then_some(owned)
    }

    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Next {
        let Some(participant) = self.member.id() else {
            self.channels.clear();
            if self.is_drowsy {
                self.member.beat_at = context.later(500, 800);
            }
            return Next::v2(Member::request(context, ParticipantRole::Writer));
        };

        let now = context.now();
        let has_news =
            |it: &&mut Owned| it.is_asked_to_report || it.storing.values().any(|done| *done <= now);
        if let Some(owned) = self.channels.values_mut().find(has_news) {
            return Next::v2(owned.report(context, participant));
        }
        if now < self.member.beat_at {
            return Next::Wait(self.member.beat_at);
        }

        let channels = self.channels.values().map(Owned::progress).collect();
        Next::v2(message!(v2::ParticipantHeartbeatRequest { participant: participant, channels: channels }))
    }

    pub(super) fn answered(&mut self, context: &mut Context<'_>, asked: &Request, reply: &Reply) {
        if let Some(answer) = self.member.answered(context, asked, reply) {
            self.follow(context, answer);
        }

        let Some(AskV2::ReportChannel(report)) = v2_body(asked) else { return };
        let v2::Ownership { collection, channel, .. } = report.ownership.unwrap_or_default();
        let is_believed = !reply.is_refused(RefusalCode::Precondition);
        context.ledger.check(Invariant::RowStored, is_believed, || {
            format!("{report:?} is refused: {:?}", reply.refusal())
        });

        // After a refusal the channel has moved, and the next heartbeat says so. After a lost answer the masters ask again.
        let Some(owned) = self.channels.get_mut(&(collection, channel)) else { return };
        owned.storing.retain(|segment, _| report.stored.iter().all(|it| it.segment != *segment));
        let Some(answer) = reply.to::<v2::ReportChannelRequest>() else { return };

        for segment in answer.store {
            let done = context.later(0, 300);
            owned.storing.entry(segment).or_insert(done);
        }
        for segment in answer.forget {
            owned.segments.remove(&segment);
            owned.storing.remove(&segment);
            owned.forgot_at = answer.version;
        }
    }

    fn follow(&mut self, context: &Context<'_>, answer: v2::ParticipantHeartbeatReply) {
        self.proxies_tick = self.proxies_tick.max(answer.tick_of(context.world.collection.unwrap_or(0)));
        self.channels.retain(|_, owned| !answer.give_up.contains(&owned.ownership));

        for assignment in answer.take {
            let ownership = assignment.ownership.unwrap_or_default();
            let position = String::from_utf8_lossy(&assignment.checkpoint).parse().unwrap_or(0);
            self.channels.insert(
                (ownership.collection, ownership.channel),
                Owned { ownership, position, forgot_at: assignment.version, ..Owned::default() },
            );
        }

        for (&(collection, channel), owned) in &mut self.channels {
            // The keeper may not have heard the id of its collection yet, but then there are no rows either.
            if context.world.collection == Some(collection) {
                owned.read(&context.world.logs[channel as usize], self.pace, self.proxies_tick);
            } else {
                owned.tick = answer.proxies_tick.max(owned.tick);
            }
            owned.is_asked_to_report = answer.report.contains(&owned.ownership);
        }
    }
}

impl Owned {
    /// Reads some more of the row log. At its end, all rows below a tick that was known before are read.
    fn read(&mut self, log: &[Batch], pace: usize, proxies_tick: u64) {
        for batch in log[self.position..].iter().take(pace) {
            self.position += 1;
            if batch.timestamp >= self.tick {
                self.segments.entry(batch.segment).or_default().push(*batch);
            }
        }

        if self.position == log.len() {
            self.tick = proxies_tick;
        }
    }

    fn progress(&self) -> v2::ChannelProgress {
        message!(v2::ChannelProgress {
            ownership: Some(self.ownership),
            tick: self.tick,
            segments: self.segments.len() as u32,
            storing: self.storing.len() as u32,
        })
    }

    /// Writes the files that are done by now, and makes the report.
    fn report(&mut self, context: &mut Context<'_>, participant: u64) -> v2::ReportChannelRequest {
        self.is_asked_to_report = false;

        let mut stored = Vec::new();
        for (&segment, _) in self.storing.iter().filter(|(_, done)| **done <= context.ledger.time) {
            let location = format!("{segment}-{}", self.ownership.epoch);
            context
                .world
                .storage
                .insert(location.clone(), self.segments.get(&segment).cloned().unwrap_or_default());
            stored.push(message!(v2::StoredSegment { segment: segment, location: location }));
            context.world.exposed = Some(participant);
        }

        let count = |(&segment, batches): (&u64, &Vec<Batch>)| pb::SegmentRows {
            segment,
            rows: batches.iter().map(|it| it.rows).sum(),
        };
        message!(v2::ReportChannelRequest {
            participant: participant,
            ownership: Some(self.ownership),
            tick: self.tick,
            position: self.position.to_string().into(),
            segments: self.segments.iter().map(count).collect(),
            stored: stored,
        })
    }
}
