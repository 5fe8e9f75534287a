//! Spreads the channels evenly over the writers, with as few moves as that takes.

use super::{super::Txn, ChannelKey, NOBODY, Table};
use crate::{
    limits::{CHANNELS_OF_WRITER, MOVED_CHANNELS, piece},
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId},
};
use quorate_proto::v2;

/// So many of a writer's channels are looked at, to choose the one that it hands over.
const CANDIDATES: usize = 64;

/// One step towards an even spread.
enum Step {
    /// Give this channel to this writer, or to nobody.
    Give(ChannelKey, ParticipantId),
    /// Delete the record of a writer that is gone and has no channel left.
    Forget(ParticipantId),
}

/// Whether [`balance`] has anything to do.
pub(crate) fn is_due(table: &Table) -> bool {
    next_step(table).is_some()
}

/// Takes the next steps, up to the limit of one entry.
pub(crate) fn balance(txn: &mut Txn<'_>) {
    for _ in 0..piece(MOVED_CHANNELS) {
        match next_step(&txn.tables().channels) {
            Some(Step::Give(key, writer)) => give(txn, key, writer),
            Some(Step::Forget(writer)) => txn.delete::<v2::Writer>(&writer),
            None => return,
        }
    }
}

/// Channels that nobody reads come first. Only then does a writer hand one over, which costs its successor the reading.
fn next_step(table: &Table) -> Option<Step> {
    let idlest = table.by_load.get_min().filter(|(channels, _)| *channels < CHANNELS_OF_WRITER);

    if let Some(&gone) = table.gone.get_min() {
        return Some(match table.owned_by(gone).next() {
            Some(key) => Step::Give(key, idlest.map_or(NOBODY, |(_, id)| *id)),
            None => Step::Forget(gone),
        });
    }

    let &(fewest, idlest) = idlest?;
    if let Some(key) = table.unowned() {
        return Some(Step::Give(key, idlest));
    }

    let &(most, busiest) = table.by_load.get_max()?;
    if most <= fewest + 1 {
        return None;
    }

    // The channels of one collection are busy at the same times, so they are spread too.
    let candidates = table.owned_by(busiest).take(CANDIDATES);
    let key = candidates.min_by_key(|(collection, _)| share_of(table, idlest, *collection))?;
    Some(Step::Give(key, idlest))
}

/// How many channels of a collection a writer owns.
fn share_of(table: &Table, writer: ParticipantId, collection: CollectionId) -> usize {
    table.by_owner.range((writer, (collection, 0))..=(writer, (collection, u32::MAX))).count()
}

fn give(txn: &mut Txn<'_>, key: ChannelKey, to: ParticipantId) {
    let entry = txn.index.0;
    let mut channel = txn.tables().channels.record(key);
    debug_assert_ne!(channel.writer, to.0, "channel {key:?} gets another owner");

    let former_is_gone = || txn.tables().channels.writer(ParticipantId(channel.writer)).map(|it| it.gone);
    mark::reach_when(|| to != NOBODY && former_is_gone() == Some(true), CodePath::ChannelFailsOver);
    mark::reach_when(|| former_is_gone() == Some(false), CodePath::ChannelRebalanced);
    mark::reach_if(to == NOBODY, CodePath::ChannelOrphaned);

    txn.edit(&ParticipantId(channel.writer), |writer: &mut v2::Writer| writer.channels -= 1);
    txn.edit(&to, |writer: &mut v2::Writer| {
        writer.channels += 1;
        writer.assigned = entry;
    });

    channel.writer = to.0;
    channel.epoch = entry;
    txn.put(&key, channel);
}
