//! Which writer owns which channel.
//!
//! Safety rests on the epoch alone: the report of a former owner is refused, and only a report can have a segment stored. So a channel
//! moves at once, whether its last owner is dead, frozen or merely has too many. The new owner reads the row log again from the
//! checkpoint, which the masters work out themselves: the position that was known when the oldest segment that it holds was opened.

mod balance;
mod duties;
mod report;

pub(crate) use balance::{balance, is_due};
pub(crate) use report::report;

use super::{Tables, Txn};
use crate::{
    level::V2_LEVEL,
    mark::{self, CodePath},
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::{CollectionId, Index, ParticipantId, SegmentId},
};
use bytes::Bytes;
use pb::ParticipantRole as Role;
use quorate_proto::{message, v1 as pb, v2};

/// A collection, and the number of one of its channels.
pub(crate) type ChannelKey = (CollectionId, u32);

/// In the place of the owner of a channel that has none.
const NOBODY: ParticipantId = ParticipantId(0);

/// The records of channels and writers, and indexes over them. A channel has no record until it first needs one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    all: BoxedMap<ChannelKey, v2::Channel>,
    by_owner: BoxedSet<(ParticipantId, ChannelKey)>,
    /// How many channels each collection has that is not dropped.
    wanted: BoxedMap<CollectionId, u32>,
    /// The collections with a channel that has no record.
    unrecorded: BoxedSet<CollectionId>,
    writers: BoxedMap<ParticipantId, v2::Writer>,
    /// The writers that are not gone, by how many channels they own.
    by_load: BoxedSet<(u32, ParticipantId)>,
    gone: BoxedSet<ParticipantId>,
    loss: v2::WriterLoss,
}

impl Table {
    /// The record of a participant that takes channels.
    pub(crate) fn writer(&self, id: ParticipantId) -> Option<&v2::Writer> {
        self.writers.get(&id)
    }

    /// All of them, in order of their ids.
    pub(crate) fn writers(&self) -> impl Iterator<Item = &v2::Writer> {
        self.writers.values()
    }

    /// How many writers take channels.
    pub(crate) fn working(&self) -> usize {
        self.by_load.len()
    }

    pub(crate) fn owner(&self, key: ChannelKey) -> Option<ParticipantId> {
        self.all.get(&key).map(|channel| ParticipantId(channel.writer)).filter(|id| *id != NOBODY)
    }

    /// Where the channel's owner has last said that it goes on reading.
    pub(crate) fn position(&self, key: ChannelKey) -> Bytes {
        self.all.get(&key).map(|channel| channel.position.clone()).unwrap_or_default()
    }

    /// The channel's record after a report in `quorate.v1`, if that is the first one since a writer was lost.
    pub(crate) fn heard_again(&self, key: ChannelKey, entry: Index) -> Option<v2::Channel> {
        let mut channel = self.is_in_doubt(key).then(|| self.record(key))?;
        channel.reported = entry.0;
        Some(channel)
    }

    /// Follows a collection that has so many channels now; 0 if it is dropped.
    pub(crate) fn collection_changed(&mut self, id: CollectionId, channels: u32) {
        set(&mut self.wanted, &id, (channels > 0).then_some(channels));
        self.follow_records(id);
    }

    /// A channel without an owner, if there is one.
    pub(crate) fn unowned(&self) -> Option<ChannelKey> {
        self.owned_by(NOBODY).next().or_else(|| self.first_unrecorded(*self.unrecorded.get_min()?))
    }

    fn owned_by(&self, writer: ParticipantId) -> impl Iterator<Item = ChannelKey> {
        let all = (writer, (CollectionId(0), 0))..=(writer, (CollectionId(u64::MAX), u32::MAX));
        self.by_owner.range(all).map(|(_, key)| *key)
    }

    fn of(&self, collection: CollectionId) -> impl Iterator<Item = &v2::Channel> {
        self.all.range((collection, 0)..=(collection, u32::MAX)).map(|(_, channel)| channel)
    }

    /// The channel's record, or the one that it begins with.
    fn record(&self, key: ChannelKey) -> v2::Channel {
        let new = || message!(v2::Channel { collection: key.0.0, channel: key.1 });
        self.all.get(&key).cloned().unwrap_or_else(new)
    }

    /// Whether the channel may have been that of a lost writer, which had chosen its channels by itself.
    fn is_in_doubt(&self, key: ChannelKey) -> bool {
        self.all.get(&key).map_or(0, |channel| channel.reported) < self.loss.index
    }

    fn first_unrecorded(&self, collection: CollectionId) -> Option<ChannelKey> {
        let wanted = *self.wanted.get(&collection)?;
        let recorded = self.of(collection).zip(0..).take_while(|(it, number)| it.channel == *number).count();
        let first = u32::try_from(recorded).ok()?;
        (first < wanted).then_some((collection, first))
    }

    fn follow_records(&mut self, collection: CollectionId) {
        let lacks_one = self.first_unrecorded(collection).is_some();
        index(&mut self.unrecorded, collection, Delta::add_if(lacks_one));
    }
}

impl Record for v2::Channel {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &ChannelKey, new: Option<Self>) {
        let table = &mut tables.channels;
        let old = table.all.get(key).map(|channel| channel.writer);
        let owner = new.as_ref().map(|channel| channel.writer);
        set(&mut table.all, key, new);

        for (writer, delta) in replacement(old, owner) {
            index(&mut table.by_owner, (ParticipantId(writer), *key), delta);
        }
        if old.is_some() != owner.is_some() {
            table.follow_records(key.0);
        }
    }

    fn stored(tables: &Tables, key: &ChannelKey) -> Option<Self> {
        tables.channels.all.get(key).cloned()
    }

    fn validate(&self, _: &Tables, key: &ChannelKey) -> Result<(), String> {
        require_own_id((CollectionId(self.collection), self.channel) == *key)
    }
}

impl Record for v2::Writer {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ParticipantId, new: Option<Self>) {
        let table = &mut tables.channels;
        for (writer, delta) in replacement(table.writers.get(id).copied(), new) {
            match writer.gone {
                true => index(&mut table.gone, *id, delta),
                false => index(&mut table.by_load, (writer.channels, *id), delta),
            }
        }
        set(&mut table.writers, id, new);
    }

    fn stored(tables: &Tables, id: &ParticipantId) -> Option<Self> {
        tables.channels.writers.get(id).copied()
    }

    fn validate(&self, tables: &Tables, id: &ParticipantId) -> Result<(), String> {
        require_own_id(self.participant == id.0 && *id != NOBODY)?;
        match tables.channels.owned_by(*id).count() {
            owned if owned == self.channels as usize => Ok(()),
            owned => Err(format!("it counts {} channels, and owns {owned}", self.channels)),
        }
    }
}

impl Record for v2::WriterLoss {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.channels.loss = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.channels.loss)
    }
}

/// Lets a writer that was just registered take channels.
pub(crate) fn enlist(txn: &mut Txn<'_>, id: ParticipantId) {
    txn.put(&id, message!(v2::Writer { participant: id.0 }));
}

/// Has the channels of a participant moved to others, if it is a writer that takes any.
pub(crate) fn discharge(txn: &mut Txn<'_>, id: ParticipantId) {
    txn.edit(&id, |writer: &mut v2::Writer| writer.gone = true);
}

/// Like [`discharge`], for a participant that is about to be deleted, and so leaves its barrier.
pub(crate) fn lose(txn: &mut Txn<'_>, id: ParticipantId) {
    discharge(txn, id);

    let is_writer = txn.tables().participant(id).is_some_and(|it| it.role() == Role::Writer);
    if is_writer && txn.level() >= V2_LEVEL {
        txn.put(&(), message!(v2::WriterLoss { index: txn.index.0 }));
    }
}

/// Deletes the channels of a dropped collection. Returns how many records that were.
pub(crate) fn delete_all(txn: &mut Txn<'_>, collection: CollectionId) -> usize {
    let channels: Vec<v2::Channel> = txn.tables().channels.of(collection).cloned().collect();

    for channel in &channels {
        txn.edit(&ParticipantId(channel.writer), |writer: &mut v2::Writer| writer.channels -= 1);
        txn.delete::<v2::Channel>(&(collection, channel.channel));
    }
    channels.len()
}

/// Deletes all records, before a downgrade to a level whose programs do not know them. A later owner reads its row log from the
/// beginning.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    let table = txn.tables().channels.clone();

    table.all.keys().for_each(|key| txn.delete::<v2::Channel>(key));
    table.writers.keys().for_each(|id| txn.delete::<v2::Writer>(id));
    if table.loss.index > 0 {
        txn.delete::<v2::WriterLoss>(&());
    }
}

impl Tables {
    /// A channel with rows that nobody may be reading: room was given out in it, and no report has come since a writer was lost.
    /// The masters do not know the channels of a writer of `quorate.v1`, so the writers' tick waits for such a report.
    pub(crate) fn abandoned_channel(&self) -> Option<ChannelKey> {
        if self.channels.loss.index == 0 {
            return None;
        }

        let reserving = &self.catalog.reserving;
        let mut next = reserving.get_min();
        while let Some(&(collection, channel, _)) = next {
            if self.channels.is_in_doubt((collection, channel)) {
                mark::reach(CodePath::ChannelAbandoned);
                return Some((collection, channel));
            }
            next = reserving.get_next(&(collection, channel, SegmentId(u64::MAX)));
        }
        None
    }

    /// The channel whose room has expired first without a report on it, and when that was.
    pub(crate) fn longest_unreported(&self) -> Option<(u64, ChannelKey)> {
        let segments = self.catalog.reserving.iter().filter_map(|(.., id)| self.catalog.segments.get(id));
        segments
            .filter_map(|it| Some((it.rooms.first()?.expires, (CollectionId(it.collection), it.channel))))
            .min()
    }

    /// Of the writers that choose their channels by themselves and are still heard, the one with the lowest tick.
    pub(crate) fn slowest_unjoined_writer(&self) -> Option<&pb::Participant> {
        let is_unjoined =
            |it: &&pb::Participant| !it.removing && self.channels.writer(ParticipantId(it.id)).is_none();
        self.participants.of_role(Role::Writer).find(is_unjoined)
    }

    /// Checks that every owner is a writer, and that a writer is gone exactly if it is no longer heard.
    pub(super) fn check_channels(&self) -> Result<(), String> {
        let table = &self.channels;

        for (key, channel) in &table.all {
            let owner = ParticipantId(channel.writer);
            if !self.catalog.collections.contains_key(&key.0)
                || (owner != NOBODY && table.writer(owner).is_none())
            {
                return Err(format!("{channel:?}: its collection or its writer is not there"));
            }
        }
        match table.writers().find(|it| it.gone == self.participants.heard(it.participant).is_ok()) {
            Some(writer) => Err(format!("{writer:?} does not agree with its participant")),
            None => Ok(()),
        }
    }
}
