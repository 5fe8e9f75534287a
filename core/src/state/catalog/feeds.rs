//! Feeds: messages that are committed with the change that they tell of, and are read from a position.

use super::{Tables, Txn};
use crate::{
    level::TICKS_LEVEL,
    limits::{FEED_BYTES, FEED_MESSAGES, TICKS_AHEAD, several_pieces},
    refuse::{invalid, stale},
    state::{
        boxed::BoxedMap,
        feature::Outcome,
        page::Page,
        records::{Record, require_own_id},
        shared::View,
    },
    types::{Index, Position},
};
use core::ops::Bound::{Excluded, Unbounded};
use pb::{Feed, client_reply::Body, feed_message};
use quorate_proto::{v1 as pb, wire::Wire as _};
use std::sync::Arc;

/// A position is its entry's index times this, plus a smaller number. So a restored cluster, which skips indexes, repeats none.
const POSITIONS_OF_ENTRY: u64 = 1_000;

const _: () = assert!(TICKS_AHEAD as u64 + 2 < POSITIONS_OF_ENTRY, "each message of an entry has a position");

const FEEDS: [Feed; 4] = [Feed::Definitions, Feed::ProxyTicks, Feed::WriterTicks, Feed::Configuration];

/// What is kept of one feed.
#[derive(Clone, Debug, Default, PartialEq)]
struct Kept {
    head: pb::FeedHead,
    messages: BoxedMap<Position, Arc<pb::FeedMessage>>,
    /// The encoded size of `messages`.
    bytes: usize,
}

/// The feeds by their numbers, which begin with 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table([Kept; FEEDS.len() + 1]);

impl Table {
    const fn of(&self, feed: Feed) -> &Kept {
        &self.0[feed as usize]
    }

    /// The timestamp of a feed's newest message, even if the message is no longer kept. For a feed of ticks, this is the output
    /// of its barrier.
    pub(crate) const fn timestamp(&self, feed: Feed) -> u64 {
        self.of(feed).head.timestamp
    }

    /// A feed's newest message.
    pub(crate) fn newest(&self, feed: Feed) -> Option<&pb::FeedMessage> {
        self.of(feed).messages.get_max().map(|(_, message)| message.as_ref())
    }
}

impl Record for pb::FeedHead {
    type Tables = Tables;

    fn changed(tables: &mut Tables, feed: &Feed, new: Option<Self>) {
        tables.feeds.0[*feed as usize].head = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, feed: &Feed) -> Option<Self> {
        Some(tables.feeds.of(*feed).head)
    }
}

impl Record for pb::FeedMessage {
    type Tables = Tables;

    fn changed(tables: &mut Tables, position: &Position, new: Option<Self>) {
        // A position does not say which feed its message is in.
        for kept in &mut tables.feeds.0 {
            kept.bytes -= kept.messages.remove(position).map_or(0, |old| old.encoded_len());
        }

        let Some(new) = new else { return };
        let kept = &mut tables.feeds.0[new.feed() as usize];
        kept.bytes += new.encoded_len();
        kept.messages.insert(*position, Arc::new(new));
    }

    fn stored(tables: &Tables, position: &Position) -> Option<Self> {
        tables.feeds.0.iter().find_map(|kept| kept.messages.get(position)).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, position: &Position) -> Result<(), String> {
        require_own_id(self.position == position.0)
    }
}

/// The position after all messages up to this entry, and before those of later ones.
pub(crate) const fn end_of(index: Index) -> u64 {
    index.next().0.saturating_mul(POSITIONS_OF_ENTRY) - 1
}

/// Adds a message to a feed, and deletes its oldest ones if it keeps too much.
pub(crate) fn publish(txn: &mut Txn<'_>, feed: Feed, timestamp: u64, body: Option<feed_message::Body>) {
    if txn.level() < TICKS_LEVEL {
        return;
    }

    let feeds = &txn.tables().feeds;
    let mut head = pb::FeedHead { timestamp, ..feeds.of(feed).head };
    // All feeds share one sequence of positions.
    let taken = FEEDS.iter().filter_map(|feed| feeds.newest(*feed)).map(|message| message.position);
    let position = Position(taken.fold(txn.index.0.saturating_mul(POSITIONS_OF_ENTRY), u64::max)).next();
    debug_assert!(position.0 <= end_of(txn.index), "a position lies within its entry");
    txn.put(&position, pb::FeedMessage { feed: feed.into(), position: position.0, timestamp, body });

    while let kept = txn.tables().feeds.of(feed)
        && (kept.messages.len() > several_pieces(FEED_MESSAGES) || kept.bytes > FEED_BYTES)
        && let Some((&oldest, _)) = kept.messages.get_min()
    {
        head.kept_after = oldest.0;
        txn.delete::<pb::FeedMessage>(&oldest);
    }
    txn.put(&feed, head);
}

/// Starts all feeds empty, after a restore or when the cluster reaches their level. A reader with an older position may have
/// missed changes, or seen some that are lost, and is refused as stale.
pub(crate) fn begin(txn: &mut Txn<'_>) {
    for feed in FEEDS {
        delete_messages(txn, feed);
        let timestamp = txn.tables().feeds.timestamp(feed);
        txn.put(&feed, pb::FeedHead { kept_after: end_of(txn.index), timestamp });
    }
}

/// Deletes all records of feeds, before a downgrade to a level whose programs do not know them.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    for feed in FEEDS {
        delete_messages(txn, feed);
        txn.delete::<pb::FeedHead>(&feed);
    }
}

fn delete_messages(txn: &mut Txn<'_>, feed: Feed) {
    let messages = txn.tables().feeds.of(feed).messages.clone();
    messages.keys().for_each(|position| txn.delete::<pb::FeedMessage>(position));
}

impl Tables {
    /// Answers with one page of a feed's messages, and the position from which to go on.
    pub(super) fn read_feed(&self, view: &View<'_>, request: &pb::ReadFeedRequest) -> Outcome {
        let mut page = Page::new(request.limit)?;
        let after = self.start_of(view, request)?;
        let feeds = &self.feeds;

        let mut reply = pb::ReadFeedReply::default();
        for (_, message) in feeds.of(request.feed()).messages.range((Excluded(after), Unbounded)) {
            if !page.takes(message.as_ref()) {
                reply.more = true;
                return Ok(Body::ReadFeed(reply));
            }
            reply.position = message.position;
            reply.messages.push(message.as_ref().clone());
        }

        reply.position = end_of(view.index);
        if request.feed() == Feed::Definitions {
            reply.tick = feeds.timestamp(Feed::ProxyTicks);
        }
        Ok(Body::ReadFeed(reply))
    }

    /// The position after which a request reads. Refuses if later messages are no longer kept.
    fn start_of(&self, view: &View<'_>, request: &pb::ReadFeedRequest) -> Result<Position, pb::Refusal> {
        view.require_reached(TICKS_LEVEL)?;
        if request.feed() == Feed::Unspecified {
            return Err(invalid(format!(
                "feed is {}: it must be 1 (definitions), 2 (proxy ticks), 3 (writer ticks) or 4 (configuration)",
                request.feed
            )));
        }

        let first = self.feeds.of(request.feed()).head.kept_after;
        let end = end_of(view.index);
        match request.after {
            0 => Ok(Position(if request.from_now { end } else { first })),
            after if request.from_now => {
                Err(invalid(format!("after is {after}: with from_now it must be 0")))
            }
            after if after > end => Err(invalid(format!(
                "after is {after}: it must be a position of this cluster, at most {end}"
            ))),
            after if after < first => Err(stale(format!(
                "after is {after}: only messages after {first} are kept; take the present position, list what there is, and go on from it"
            ))),
            after => Ok(Position(after)),
        }
    }
}
