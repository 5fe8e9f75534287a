//! Time ticks, and the two barriers that combine them.
//!
//! The ticks of `quorate.v1` go through the log. Heartbeats do not: the leader gathers them, and proposes only the lowest. Either
//! way a new leader knows every participant, and a tick that each has reached: it cannot put out a tick that overtakes one.

use super::{Tables, Txn, feeds};
use crate::{
    limits::{HEARTBEAT_INTERVAL_MS, HEARTBEATS_OF_TICK, ROOM_MS, TICK_INTERVAL_MS, TICKS_AHEAD},
    mark::{self, CodePath},
    refuse::{invalid, precondition, stale},
    state::{feature::Outcome, records::Record},
    types::{ParticipantId, Timestamp},
};
use pb::{Feed, ParticipantRole as Role, client_reply::Body};
use quorate_proto::{message, v1 as pb, v2};

const _: () = assert!(
    HEARTBEAT_INTERVAL_MS.2 * HEARTBEATS_OF_TICK == TICK_INTERVAL_MS,
    "without settings, the feed steps as it does below feature level 10"
);

impl Record for v2::TickSettings {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.set_ticks = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.set_ticks)
    }
}

impl Tables {
    /// The settings in force.
    pub(crate) fn tick_settings(&self) -> v2::TickSettings {
        filled(self.set_ticks, default_settings())
    }

    /// Whether the proxies' tick has grown enough for another message in its feed.
    pub(crate) fn is_tick_due(&self, tick: u64) -> bool {
        let grown = tick.saturating_sub(self.feeds.timestamp(Feed::ProxyTicks));
        grown >= Timestamp::at_ms(self.tick_settings().interval_ms.saturating_mul(HEARTBEATS_OF_TICK)).0
    }

    /// The last tick in a feed of ticks.
    pub(crate) const fn published(&self, feed: Feed) -> u64 {
        self.feeds.timestamp(feed)
    }
}

fn default_settings() -> v2::TickSettings {
    message!(v2::TickSettings { interval_ms: HEARTBEAT_INTERVAL_MS.2, reservation_ms: ROOM_MS })
}

/// These settings, with the fields that are 0 taken from others.
fn filled(settings: v2::TickSettings, others: v2::TickSettings) -> v2::TickSettings {
    let either = |own, other| if own == 0 { other } else { own };
    message!(v2::TickSettings {
        interval_ms: either(settings.interval_ms, others.interval_ms),
        reservation_ms: either(settings.reservation_ms, others.reservation_ms),
    })
}

/// Changes the settings. The defaults have no record, so that they do not stand in the way of a downgrade.
pub(crate) fn configure(txn: &mut Txn<'_>, request: &v2::ConfigureTicksRequest) {
    let settings = filled(request.settings.unwrap_or_default(), txn.tables().tick_settings());

    if settings == default_settings() {
        txn.delete::<v2::TickSettings>(&());
    } else {
        txn.put(&(), settings);
    }
}

/// Publishes the lowest ticks that the leader has gathered from heartbeats.
pub(crate) fn publish(txn: &mut Txn<'_>, proxies: u64, writers: u64) {
    if txn.tables().is_tick_due(proxies) {
        feeds::publish(txn, Feed::ProxyTicks, proxies, None);
    }

    // A writer of `quorate.v1` may have registered since, and begins with the last tick.
    let tables = txn.tables();
    let unjoined = tables.slowest_unjoined_writer().map_or(u64::MAX, |writer| writer.tick);
    let tick = writers.min(unjoined).min(tables.published(Feed::ProxyTicks));
    if tick > tables.published(Feed::WriterTicks) {
        feeds::publish(txn, Feed::WriterTicks, tick, None);
    }
}

/// Takes a participant's tick: the promise that it has finished everything below that timestamp.
pub(crate) fn tick(txn: &mut Txn<'_>, request: &pb::TickRequest, at: Timestamp) -> Outcome {
    let tables = txn.tables();
    let participant = tables.participants.heard(request.participant)?;
    let id = participant.id;
    let last = participant.tick;
    let tick = request.tick;

    if tables.channels.writer(ParticipantId(id)).is_some() || tables.places.node(ParticipantId(id)).is_some()
    {
        return Err(precondition(format!(
            "participant {id} has joined in quorate.v2: it must send heartbeats there"
        )));
    }
    if tick < last {
        mark::reach(CodePath::TickGoesBack);
        return Err(stale(format!("tick is {tick}: participant {id} is at {last}, and cannot go back")));
    }

    // A tick that nobody can have reached would stay in the barrier for ever.
    let (most, why) = match participant.role() {
        Role::Proxy => (at.0, "no higher timestamp was given yet"),
        Role::Writer => (tables.feeds.timestamp(Feed::ProxyTicks), "that is the proxies' tick"),
        Role::QueryNode | Role::Unspecified => (0, "a query node has no tick"),
    };
    if tick > most {
        return Err(invalid(format!("tick is {tick}: it must be at most {most}, because {why}")));
    }

    if tick > last {
        let mut participant = pb::Participant { tick, ..participant.clone() };
        if participant.role() == Role::Writer {
            // The hard barrier needs the ticks that this writer has sent beyond it.
            let ahead = &mut participant.ahead;
            ahead.retain(|tick| *tick > tables.feeds.timestamp(Feed::WriterTicks));
            ahead.push(tick);
            ahead.drain(..ahead.len().saturating_sub(TICKS_AHEAD));
        }
        txn.put(&ParticipantId(id), participant);
    }
    advance(txn, Some(at));

    let feeds = &txn.tables().feeds;
    Ok(Body::Tick(pb::TickReply {
        proxies_tick: feeds.timestamp(Feed::ProxyTicks),
        writers_tick: feeds.timestamp(Feed::WriterTicks),
        now: at.0,
    }))
}

/// Publishes the ticks that have passed the barriers. `now`: the entry's timestamp, if it has one.
pub(crate) fn advance(txn: &mut Txn<'_>, now: Option<Timestamp>) {
    soft_barrier(txn, now);
    hard_barrier(txn);
}

/// Publishes the lowest tick of the proxies, once it has grown by the interval. Without proxies nothing can be written below the
/// present, so time goes on with the entries that bring writers' ticks, and what the last proxy has written is flushed.
fn soft_barrier(txn: &mut Txn<'_>, now: Option<Timestamp>) {
    let tables = txn.tables();
    let slowest = tables.participants.of_role(Role::Proxy).next();
    let Some(tick) = slowest.map(|proxy| proxy.tick).or(now.map(|now| now.0)) else { return };

    if tables.is_tick_due(tick) {
        feeds::publish(txn, Feed::ProxyTicks, tick, None);
    }
}

/// Publishes the lowest tick of the writers. If that jumps, because the slowest writer is gone, the ticks in between that all
/// writers have sent are published first.
fn hard_barrier(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let writers = || tables.participants.of_role(Role::Writer);
    let Some(slowest) = writers().next() else { return };

    let last = tables.feeds.timestamp(Feed::WriterTicks);
    let sent_by_all = |tick: &u64| writers().all(|writer| writer.ahead.binary_search(tick).is_ok());
    let new = slowest.ahead.iter().copied().filter(|tick| *tick > last);
    let passed: Vec<u64> = new.filter(|tick| *tick == slowest.tick || sent_by_all(tick)).collect();
    if passed.is_empty() || tables.abandoned_channel().is_some() {
        return;
    }

    mark::reach_if(passed.len() > 1, CodePath::BarrierJumps);
    for tick in passed {
        feeds::publish(txn, Feed::WriterTicks, tick, None);
    }
}
