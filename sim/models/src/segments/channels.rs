//! Every channel has a live writer, the channels are spread evenly, and none moves without need.

use super::Catalog;
use crate::{
    judge::{Judge, Promise},
    status::CatalogChange,
};
use quorate_core::types::{CollectionId, ParticipantId};
use std::collections::BTreeMap;

impl Catalog {
    fn is_live_writer(&self, id: ParticipantId) -> bool {
        self.writers.contains(&id) && self.participants.contains_key(&id)
    }

    fn channels(&self) -> impl Iterator<Item = (CollectionId, u32)> {
        self.collections.iter().flat_map(|(id, it)| (0..it.channels).map(|channel| (*id, channel)))
    }

    /// The number of channels of each live writer.
    fn shares(&self) -> BTreeMap<ParticipantId, usize> {
        let live = self.writers.iter().filter(|id| self.is_live_writer(**id));
        live.map(|id| (*id, self.owners.values().filter(|owner| *owner == id).count())).collect()
    }

    /// A live writer gives up a channel only to a writer that has at least two channels fewer.
    pub(super) fn check_channel_moves(&self, judge: &mut Judge<'_>, changes: &[CatalogChange]) {
        for change in changes {
            let CatalogChange::Channel(key, Some(channel)) = change else { continue };
            let to = ParticipantId(channel.writer);
            let Some(&from) = self.owners.get(key).filter(|from| **from != to) else { continue };
            if !self.collections.contains_key(&key.0) {
                continue;
            }

            let is_fenced = to == ParticipantId(0) || Some(&channel.epoch) > self.epochs.get(key);
            judge.check(Promise::ChannelKept, is_fenced, || {
                format!("channel {} of collection {} goes to writer {to} without a new epoch", key.1, key.0)
            });

            let shares = self.shares();
            let is_needed = match (shares.get(&from), shares.get(&to)) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(from), Some(to)) => *from >= to + 2,
            };
            judge.check(Promise::ChannelKept, is_needed, || {
                let (collection, channel) = key;
                format!("channel {channel} of collection {collection} moves from writer {from} to {to}; the shares were {shares:?}")
            });
        }
    }

    pub(super) fn misassigned_channel(&self) -> Option<String> {
        let shares = self.shares();
        let (fewest, most) = shares.values().min().zip(shares.values().max())?;

        let is_unowned =
            |key: &(CollectionId, u32)| self.owners.get(key).is_none_or(|it| !shares.contains_key(it));
        match self.channels().find(is_unowned) {
            Some((collection, channel)) => {
                Some(format!("channel {channel} of collection {collection} has no live writer"))
            }
            None => {
                (most - fewest > 1).then(|| format!("the writers' shares of channels are uneven: {shares:?}"))
            }
        }
    }
}
