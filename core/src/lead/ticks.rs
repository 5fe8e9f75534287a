//! The ticks that participants have sent in heartbeats. They change all the time, so only the leader keeps them.
//!
//! A new leader begins with the ticks that the state has, which every participant has reached. So what it says may be less than what
//! the last one said, but is never too much.

use crate::{
    limits::STUCK_TICK_MS,
    state::State,
    types::{CollectionId, Index, ParticipantId, Timestamp},
};
use pb::{Feed, ParticipantRole as Role};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a writer has said in its last heartbeat.
#[derive(Clone, Debug)]
struct Heard {
    /// The applied index at that time.
    as_of: Index,
    /// The epoch and the tick of each channel that it owned then.
    channels: BTreeMap<(CollectionId, u32), (u64, u64)>,
    /// The lowest of those ticks.
    least: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Ticks {
    proxies: BTreeMap<ParticipantId, u64>,
    by_tick: BTreeSet<(u64, ParticipantId)>,
    /// The proxies that write to all collections, by their ticks.
    unlimited: BTreeSet<(u64, ParticipantId)>,
    /// The registrations that are proposed and not applied yet, each with the tick that a proxy begins with.
    registering: VecDeque<(Index, Timestamp)>,
    writers: BTreeMap<ParticipantId, Heard>,
    /// The timestamp at which this node began to lead.
    since: Timestamp,
}

impl Ticks {
    /// Begins with what the state says, once it has all that earlier leaders committed.
    pub(crate) fn activate(&mut self, state: &State, now: Timestamp) {
        self.since = now;
        for participant in state.participants() {
            self.follow(state, ParticipantId(participant.id));
        }
    }

    /// Follows a participant whose record was put or deleted.
    pub(crate) fn follow(&mut self, state: &State, id: ParticipantId) {
        match state.participant(id) {
            Some(participant) if participant.role() == Role::Proxy => {
                self.hear_proxy(state, id, participant.tick);
            }
            Some(_) => {}
            None => {
                self.writers.remove(&id);
                if let Some(tick) = self.proxies.remove(&id) {
                    self.by_tick.remove(&(tick, id));
                    self.unlimited.remove(&(tick, id));
                }
            }
        }
    }

    /// Holds the proxies' tick for a registration that was just proposed, so that no proxy begins behind it.
    pub(crate) fn proposed_registration(&mut self, index: Index, at: Timestamp) {
        self.registering.push_back((index, at));
    }

    pub(crate) fn applied(&mut self, applied: Index) {
        while self.registering.pop_front_if(|(index, _)| *index <= applied).is_some() {}
    }

    /// Takes the tick of a registered proxy. One that comes late changes nothing.
    pub(crate) fn hear_proxy(&mut self, state: &State, id: ParticipantId, tick: u64) {
        let known = self.proxies.entry(id).or_default();
        self.by_tick.remove(&(*known, id));
        self.unlimited.remove(&(*known, id));

        *known = tick.max(*known);
        self.by_tick.insert((*known, id));
        if state.catalog().profiles.get(id).is_none() {
            self.unlimited.insert((*known, id));
        }
    }

    /// Takes the epoch and the tick of each channel that a writer owns.
    pub(crate) fn hear_writer(
        &mut self,
        id: ParticipantId,
        as_of: Index,
        channels: BTreeMap<(CollectionId, u32), (u64, u64)>,
    ) {
        let least = channels.values().map(|(_, tick)| *tick).min().unwrap_or(u64::MAX);
        self.writers.insert(id, Heard { as_of, channels, least });
    }

    /// The tick below which no row comes any more. No timestamp below `now` may be given from now on.
    pub(crate) fn of_proxies(&self, state: &State, now: Timestamp) -> u64 {
        let slowest = self.by_tick.first().map_or(now.0, |(tick, _)| *tick);
        let registering = self.registering.front().map_or(u64::MAX, |(_, at)| at.0);
        slowest.min(registering).max(state.catalog().published(Feed::ProxyTicks))
    }

    /// Like [`of_proxies`](Self::of_proxies), for the rows of one collection. `None`: it is the same tick.
    pub(crate) fn of_collection(
        &self,
        state: &State,
        collection: CollectionId,
        now: Timestamp,
    ) -> Option<u64> {
        if self.unlimited.len() == self.by_tick.len() {
            return None;
        }

        let catalog = state.catalog();
        let name = &catalog.catalog.collection(collection.0).ok()?.name;
        let own = catalog.profiles.proxies_of(name).map(|id| self.proxies.get(&id).copied().unwrap_or(0));
        let slowest = own.chain(self.unlimited.first().map(|(tick, _)| *tick)).min().unwrap_or(now.0);
        let registering = self.registering.front().map_or(u64::MAX, |(_, at)| at.0);
        Some(slowest.min(registering)).filter(|tick| *tick > self.of_proxies(state, now))
    }

    /// The tick up to which a channel's owner has read it in this epoch.
    pub(crate) fn of_channel(&self, writer: ParticipantId, ownership: v2::Ownership) -> u64 {
        let key = (CollectionId(ownership.collection), ownership.channel);
        let heard = self.writers.get(&writer).and_then(|heard| heard.channels.get(&key));
        heard.filter(|(epoch, _)| *epoch == ownership.epoch).map_or(0, |(_, tick)| *tick)
    }

    /// The tick up to which a writer that takes channels has read all that it owns.
    fn of_writer(&self, writer: &v2::Writer) -> u64 {
        if writer.channels == 0 {
            return u64::MAX;
        }

        let heard = self.writers.get(&ParticipantId(writer.participant));
        heard.filter(|heard| heard.as_of.0 >= writer.assigned).map_or(0, |heard| heard.least)
    }

    /// The tick up to which all channels are read by their owners; 0 if one has none.
    pub(crate) fn of_channels(&self, state: &State) -> u64 {
        let channels = &state.catalog().channels;
        let slowest = channels.writers().map(|writer| self.of_writer(writer)).min();
        if channels.unowned().is_some() { 0 } else { slowest.unwrap_or(0) }
    }

    /// The newest tick of a participant. `proxies`: the proxies' tick.
    pub(crate) fn of_participant(&self, state: &State, participant: &pb::Participant, proxies: u64) -> u64 {
        let id = ParticipantId(participant.id);
        match state.catalog().channels.writer(id) {
            Some(writer) => self.of_writer(writer).min(proxies),
            None => self.proxies.get(&id).copied().unwrap_or(participant.tick),
        }
    }

    /// Both barriers, and whom they wait for.
    pub(crate) fn status(&self, state: &State, now: Timestamp) -> v2::TickStatus {
        let catalog = state.catalog();
        let tick = self.of_proxies(state, Timestamp(0));

        let mut proxies = message!(v2::Barrier { tick: tick });
        self.name_slowest(state, Role::Proxy, tick, &mut proxies);
        if proxies.registered > 0 {
            set_lag(&mut proxies, tick, now.0);
        }

        let read = self.of_channels(state).min(catalog.slowest_unjoined_writer().map_or(tick, |it| it.tick));
        let mut writers = message!(v2::Barrier { tick: read.max(catalog.published(Feed::WriterTicks)) });
        self.name_slowest(state, Role::Writer, tick, &mut writers);

        if writers.registered > 0 {
            let has_owners = catalog.channels.working() > 0;
            let unread = if has_owners { catalog.channels.unowned() } else { catalog.abandoned_channel() };
            writers.unread = unread.map(|key| catalog.ownership(key));
            let since = if writers.tick == 0 { self.since.0 } else { writers.tick };
            set_lag(&mut writers, since, tick);
        }

        // Writers need not register, and one that reads may have its reports refused. Either way room stays long after it has expired.
        if !writers.stuck
            && let Some((expired, key)) = catalog.longest_unreported()
            && lag_ms(expired, tick) >= STUCK_TICK_MS
        {
            writers.unread = Some(catalog.ownership(key));
            set_lag(&mut writers, expired, tick);
        }

        message!(v2::TickStatus {
            proxies: Some(proxies),
            writers: Some(writers),
            settings: Some(catalog.tick_settings())
        })
    }

    fn name_slowest(&self, state: &State, role: Role, proxies: u64, barrier: &mut v2::Barrier) {
        let of_role = || state.catalog().participants.of_role(role);
        barrier.registered = of_role().count() as u32;

        // Unlike a removed proxy, a removed writer does not hold back its barrier.
        let rank = |it: &&pb::Participant| {
            (role == Role::Writer && it.removing, self.of_participant(state, it, proxies))
        };
        if let Some(slowest) = of_role().min_by_key(rank) {
            barrier.slowest = slowest.id;
            barrier.slowest_name.clone_from(&slowest.name);
            let profile = state.catalog().profiles.get(ParticipantId(slowest.id));
            barrier.slowest_collections = profile.map(|it| it.collections.clone()).unwrap_or_default();
        }
    }
}

/// Notes that a barrier is behind by the time between two timestamps.
fn set_lag(barrier: &mut v2::Barrier, reached: u64, followed: u64) {
    barrier.lag_ms = lag_ms(reached, followed);
    barrier.stuck = barrier.lag_ms >= STUCK_TICK_MS;
}

const fn lag_ms(reached: u64, followed: u64) -> u64 {
    Timestamp(followed).unix_ms().saturating_sub(Timestamp(reached).unix_ms())
}
