//! What a writer is told in the answer to its heartbeat, and what readers are told about channels.

use super::{
    super::{Tables, report::is_done},
    ChannelKey,
};
use crate::{
    limits::{MOVED_CHANNELS, PAGE_ITEMS, REPORTED_SEGMENTS, piece},
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId},
};
use bytes::Bytes;
use pb::{Feed, SegmentState};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeMap;

impl Tables {
    /// Compares the channels that a writer reads with those that it owns, and puts what it has to do into the answer. Returns each
    /// channel that it owns with its epoch and its tick.
    pub(crate) fn writer_duties(
        &self,
        writer: ParticipantId,
        named: &[v2::ChannelProgress],
        answer: &mut v2::ParticipantHeartbeatReply,
    ) -> BTreeMap<ChannelKey, (u64, u64)> {
        let mut ticks = BTreeMap::new();

        for progress in named {
            let ownership = progress.ownership.unwrap_or_default();
            if !self.is_owned_by(writer, ownership) {
                mark::reach(CodePath::ChannelRevoked);
                answer.give_up.push(ownership);
                continue;
            }

            let key = (CollectionId(ownership.collection), ownership.channel);
            ticks.insert(key, (ownership.epoch, progress.tick.min(answer.tick_of(ownership.collection))));
            let own_tick =
                Some(answer.tick_of(ownership.collection)).filter(|tick| *tick > answer.proxies_tick);
            if self.is_report_due(key, progress, own_tick.unwrap_or(0)) {
                answer.report.push(ownership);
            }
        }

        for key in self.channels.owned_by(writer) {
            if ticks.contains_key(&key) || !self.channels.wanted.contains_key(&key.0) {
                continue;
            }

            let ownership = self.ownership(key);
            ticks.insert(key, (ownership.epoch, 0));
            if answer.take.len() < piece(MOVED_CHANNELS) {
                let checkpoint = self.checkpoint(key);
                mark::reach_if(!checkpoint.is_empty(), CodePath::ChannelResumed);
                answer.take.push(message!(v2::ChannelAssignment {
                    ownership: Some(ownership),
                    checkpoint: checkpoint
                }));
            }
        }
        ticks
    }

    /// Whether a writer owns a channel of a collection that is not dropped, in this epoch.
    pub(super) fn is_owned_by(&self, writer: ParticipantId, ownership: v2::Ownership) -> bool {
        let key = (CollectionId(ownership.collection), ownership.channel);
        let is_own = |it: &v2::Channel| it.writer == writer.0 && it.epoch == ownership.epoch;
        self.channels.wanted.contains_key(&key.0) && self.channels.all.get(&key).is_some_and(is_own)
    }

    /// The present ownership of a channel. Its epoch is 0 if it has no owner.
    pub(crate) fn ownership(&self, key: ChannelKey) -> v2::Ownership {
        let owned = self.channels.all.get(&key).filter(|channel| channel.writer != 0);
        message!(v2::Ownership { collection: key.0.0, channel: key.1, epoch: owned.map_or(0, |it| it.epoch) })
    }

    /// A position in the row log before every row that the channel's owner has to hold.
    fn checkpoint(&self, key: ChannelKey) -> Bytes {
        let held = self.catalog.open_in(key).take(1).chain(self.catalog.handing_over_in(key).take(1));
        match held.min_by_key(|segment| segment.id) {
            Some(oldest) => oldest.facts.start.clone(),
            None => self.channels.position(key),
        }
    }

    /// Whether a report would change something, or tell the writer something. So a writer whose channel is idle sends none.
    fn is_report_due(&self, key: ChannelKey, progress: &v2::ChannelProgress, collection_tick: u64) -> bool {
        let Ok(collection) = self.catalog.collection(key.0.0) else { return false };
        let read_below = progress.tick.min(self.published(Feed::ProxyTicks).max(collection_tick));
        let mut with_rows = self.catalog.handing_over_in(key).count() as u32;
        let mut to_store = 0;

        for segment in self.catalog.open_in(key).take(REPORTED_SEGMENTS) {
            let is_read = segment.assigned_until <= read_below;
            let moves_on = match segment.state() {
                SegmentState::Growing => is_done(segment, collection.segment_rows, read_below),
                SegmentState::Sealed => is_read,
                SegmentState::Flushing
                | SegmentState::Flushed
                | SegmentState::Dropped
                | SegmentState::Unspecified => false,
            };
            if moves_on || segment.rooms.first().is_some_and(|room| room.expires <= read_below) {
                return true;
            }

            with_rows += u32::from(segment.rows > 0 && !self.catalog.is_dropped(segment));
            to_store += u32::from(segment.state() == SegmentState::Flushing && is_read);
        }

        // It has rows of a segment that is new, dropped or handed over; or it has not heard that one is to be stored.
        progress.segments.min(REPORTED_SEGMENTS as u32) > with_rows || progress.storing < to_store
    }

    /// One page of channels, without their ticks.
    pub(crate) fn list_channels(
        &self,
        request: &v2::ListChannelsRequest,
    ) -> Result<v2::ListChannelsReply, pb::Refusal> {
        let first = CollectionId(request.after).next();
        let range = match request.collection.as_str() {
            "" => first..=CollectionId(u64::MAX),
            name => {
                let id = CollectionId(self.catalog.named(name)?.id);
                id..=id
            }
        };

        let mut reply = v2::ListChannelsReply::default();
        for (&id, &channels) in self.channels.wanted.range(range).filter(|(id, _)| **id >= first) {
            if reply.channels.len() + channels as usize > PAGE_ITEMS {
                reply.more = true;
                break;
            }

            let name = &self.catalog.collection(id.0)?.name;
            reply.channels.extend((0..channels).map(|channel| self.channel_status((id, channel), name)));
        }
        Ok(reply)
    }

    pub(crate) fn channel_status(&self, key: ChannelKey, collection: &str) -> v2::ChannelStatus {
        let mut status = message!(v2::ChannelStatus {
            ownership: Some(self.ownership(key)),
            checkpoint: self.checkpoint(key),
            collection_name: collection.to_owned(),
        });

        if let Some(owner) = self.channels.owner(key) {
            status.writer = owner.0;
            if let Some(participant) = self.participant(owner) {
                status.writer_name.clone_from(&participant.name);
                status.writer_address.clone_from(&participant.address);
            }
        }
        status
    }
}
