//! Compares histories with masters that may have another one, and carries out the ruling of
//! `identity::histories`. Within one cluster id the node sends the messages itself. Between clusters no stream
//! stays open, so the driver carries them.

use super::Node;
use crate::{
    contract::{Lane, NodeOutput, Recovered},
    identity::{
        DirectoryStatus,
        histories::{self, Ruling, Uptime},
    },
    level::HISTORIES_LEVEL,
    limits::{HISTORY_ALARM, HISTORY_ELECTIONS, HISTORY_PEERS, HISTORY_UNUSED},
    raft::Role,
    types::{NodeId, Revision, StorageId, Time},
};
use quorate_proto::{
    message,
    v1::{self as pb, envelope::Body},
    v2,
};
use std::collections::BTreeMap;

/// What a node knows about its own history, and about others that it has met.
#[derive(Clone, Debug, Default)]
pub(super) struct Histories {
    provenance: v2::Provenance,
    /// The driver has not taken the provenance since it changed.
    is_unsaved: bool,
    /// The revision at the start, if the directory has never taken part in its cluster before.
    first_revision: Option<Revision>,
    service: Option<Service>,
    overruled: Vec<u64>,
    conflicts: BTreeMap<NodeId, Conflict>,
    /// When each peer was last sent this history without having asked for it.
    told: BTreeMap<NodeId, Time>,
}

/// A period in which the cluster has had a leader, apart from elections.
#[derive(Clone, Copy, Debug)]
struct Service {
    since: Time,
    awake_since: Time,
    led_at: Time,
}

/// A master with another history.
#[derive(Clone, Debug)]
struct Conflict {
    storage: StorageId,
    alarm: String,
    until: Time,
}

impl Histories {
    pub(super) fn new(recovered: &Recovered) -> Self {
        let state = recovered.snapshot.as_ref().map(|it| &it.state);
        // A recovery writes its only member at the index of its snapshot.
        let is_recovered = state.is_some_and(|state| {
            state.members().is_some_and(|it| it.index() == state.index().0 && it.iter().count() == 1)
        });
        let is_first_run = recovered.entries.is_empty()
            && recovered.hard_state.vote.is_none()
            && (is_recovered || recovered.voters.is_empty());

        let revision = || state.map_or_else(|| crate::state::State::default().revision(), |it| it.revision());
        Self {
            provenance: message!(v2::Provenance { recovered: is_first_run && is_recovered }),
            first_revision: is_first_run.then(revision),
            ..Self::default()
        }
    }
}

/// Adds a cluster id to a bounded list, which forgets its oldest. Returns whether the id is new.
fn remember(clusters: &mut Vec<u64>, cluster: u64) -> bool {
    let is_new = !clusters.contains(&cluster);
    if is_new {
        clusters.push(cluster);
        clusters.drain(..clusters.len().saturating_sub(HISTORY_PEERS));
    }
    is_new
}

impl Node {
    /// This node's history. When a peer of another cluster refuses this node, a driver gives each of the two the
    /// other's history as [`NodeInput::History`](crate::NodeInput::History).
    #[must_use]
    pub fn history(&self) -> v2::History {
        let Histories { provenance, first_revision, overruled, .. } = &self.histories;
        let age_ms = match provenance.began_wall_ms {
            0 if first_revision.is_some() => 0,
            0 => u64::MAX,
            began_ms => self.now.wall_ms.saturating_sub(began_ms),
        };

        let has_applied_changes = match self.raft.role() {
            Role::Leader => !self.raft.is_changing(),
            Role::Follower | Role::PreCandidate | Role::Candidate => {
                self.state.index() == self.raft.last_index()
            }
        };
        let decides_alone = self.is_sole_voter() && has_applied_changes;
        // Members that a peer has named would hide that this directory is an old copy.
        let applied = self.state.members().filter(|_| decides_alone).map(|it| it.record());

        message!(v2::History {
            cluster: self.config.cluster.0,
            node: self.config.node.0,
            storage: self.config.storage.0,
            members: applied.or_else(|| self.identity.newest_members().cloned()),
            joined: self.config.joins,
            ancestors: provenance.ancestors.clone(),
            recovered: provenance.recovered,
            age_ms: age_ms,
            unused: *first_revision == Some(self.state.revision())
                && u128::from(age_ms) < HISTORY_UNUSED.as_millis(),
            has_leader: self.raft.leader().is_some() && self.is_serving(),
            decides_alone: decides_alone,
            fenced: self.is_fenced(),
            overrules: overruled.clone(),
        })
    }

    /// The provenance, if it has changed since the last call. A driver stores it durably, and makes it the first
    /// input after each start: [`NodeInput::Provenance`](crate::NodeInput::Provenance).
    pub fn poll_provenance(&mut self) -> Option<v2::Provenance> {
        core::mem::take(&mut self.histories.is_unsaved).then(|| self.histories.provenance.clone())
    }

    pub(super) fn provenance_loaded(&mut self, stored: v2::Provenance) {
        let Histories { provenance, first_revision, .. } = &mut self.histories;
        // After a recovery, the stored facts other than the ancestors are those of the previous cluster.
        if first_revision.is_none() {
            provenance.recovered = stored.recovered;
            provenance.began_wall_ms = stored.began_wall_ms;
        }
        for ancestor in stored.ancestors {
            remember(&mut provenance.ancestors, ancestor);
        }

        if !stored.fenced.is_empty() {
            self.fence(stored.fenced);
        }
    }

    fn is_fenced(&self) -> bool {
        !self.histories.provenance.fenced.is_empty()
    }

    fn fence(&mut self, reason: String) {
        self.histories.provenance.fenced.clone_from(&reason);
        self.histories.conflicts.clear();

        let verdict = self.identity.fence(reason);
        self.apply_verdict(verdict);
    }

    /// Whether this directory is the only voter. One that replays its predecessor's membership is not.
    fn is_sole_voter(&self) -> bool {
        let node = self.config.node;
        let is_own = self.state.members().map_or(!self.config.joins, |members| {
            members.get(node).is_some_and(|it| it.storage == self.config.storage.0)
        });
        is_own && self.raft.membership().all_voters().all(|voter| voter == node)
    }

    /// Accounts for the time between the previous step and this one.
    pub(super) fn track_service(&mut self, previous: Time) {
        let now = self.now.time;
        let election = self.config.timing.election_max;
        let Histories { provenance, is_unsaved, first_revision, service, .. } = &mut self.histories;
        if self.raft.leader().is_none() {
            // On slow disks an election also waits for four writes.
            let patience = election * HISTORY_ELECTIONS + self.raft.allowance() * 2;
            service.take_if(|it| now.since(it.led_at) > patience);
            return;
        }

        let service = service.get_or_insert(Service { since: now, awake_since: now, led_at: now });
        service.led_at = now;
        if now.since(previous) > election * 2 {
            service.awake_since = now;
        }

        if provenance.began_wall_ms == 0 && first_revision.is_some() {
            provenance.began_wall_ms = self.now.wall_ms;
            *is_unsaved |= !provenance.ancestors.is_empty();
        }
    }

    fn uptime(&self) -> Uptime {
        let ms = |since| u64::try_from(self.now.time.since(since).as_millis()).unwrap_or(u64::MAX);
        let uptime = |it: Service| Uptime { serving_ms: ms(it.since), awake_ms: ms(it.awake_since) };
        self.histories.service.map(uptime).unwrap_or_default()
    }

    /// Starts a comparison if a message may come from another history. Returns whether to drop the message:
    /// entries of two histories can have the same term and index, so Raft would merge their logs.
    /// A message of `quorate.v2` has no `body`.
    pub(super) fn screens_out(
        &mut self,
        (from, storage): (NodeId, StorageId),
        level: u32,
        body: Option<&Body>,
    ) -> bool {
        if self.config.level < HISTORIES_LEVEL
            || matches!(body, Some(Body::Hello(pb::Hello { empty: true, .. })))
        {
            return self.is_fenced();
        }

        let is_alone = self.is_sole_voter() && *self.identity.standing() == DirectoryStatus::Member;
        // A sole voter needs no peer to learn who the members are. A leader that has left may still hand over.
        let is_stranger = is_alone
            && self.raft.membership().members().all(|member| member != from)
            && !self.identity.has_given_up(from, storage);
        let conflict = self.histories.conflicts.get(&from).filter(|it| it.until > self.now.time);
        let is_dropped = is_stranger || self.is_fenced() || conflict.is_some_and(|it| it.storage == storage);

        let is_rival =
            is_alone && matches!(body, Some(Body::Heartbeat(_) | Body::PreVote(_) | Body::Hello(_)));
        let is_unknown = self.identity.known().get(&from) != Some(&storage);
        if (is_dropped || is_rival || is_unknown) && level >= HISTORIES_LEVEL {
            self.ask_for_history(from);
        } else if !self.histories.conflicts.is_empty() && !is_unknown {
            // The member is back with its proper directory.
            self.histories.conflicts.remove(&from);
        }
        is_dropped
    }

    fn ask_for_history(&mut self, peer: NodeId) {
        let now = self.now.time;
        let told = &mut self.histories.told;
        told.retain(|_, at| now.since(*at) < self.config.timing.election_min);

        if self.identity.newest_members().is_some() && told.len() < HISTORY_PEERS && !told.contains_key(&peer)
        {
            told.insert(peer, now);
            self.send_history(peer, true);
        }
    }

    /// Tells a member where the cluster comes from, because a master that has joined has no other source.
    pub(super) fn share_ancestors(&mut self, peer: NodeId) {
        if !self.histories.provenance.ancestors.is_empty() && !self.is_fenced() {
            self.send_history(peer, false);
        }
    }

    /// Older versions ignore this message.
    fn send_history(&mut self, to: NodeId, ask: bool) {
        let mut history = Box::new(self.history());
        history.ask = ask;

        let body = v2::envelope::Body::History(history);
        let envelope =
            Box::new(message!(v2::Envelope { head: Some(self.envelope_for(to)), body: Some(body) }));
        self.outputs.push_back(NodeOutput::Send { to, lane: Lane::Control, envelope });
    }

    /// Handles a history that has arrived on a stream. Its sender need not be admitted.
    pub(super) fn history_received(&mut self, head: &pb::Envelope, other: &v2::History) {
        let is_of_sender =
            (other.cluster, other.node, other.storage) == (head.cluster, head.from, head.storage);
        if self.config.level < HISTORIES_LEVEL || !self.is_addressed(head) || !is_of_sender {
            return;
        }

        let Histories { provenance, is_unsaved, .. } = &mut self.histories;
        for ancestor in other.ancestors.iter().take(HISTORY_PEERS) {
            *is_unsaved |= remember(&mut provenance.ancestors, *ancestor);
        }
        provenance.recovered |= other.recovered;

        self.meet(other);
        if other.ask {
            self.send_history(NodeId(head.from), false);
        }
    }

    /// Judges this node against another master.
    pub(super) fn meet(&mut self, other: &v2::History) {
        if self.is_fenced() {
            return;
        }

        let own = self.history();
        match histories::judge(&own, self.uptime(), other) {
            Ruling::NoConflict => return,
            Ruling::Continues => {}
            Ruling::Overrules => _ = remember(&mut self.histories.overruled, other.cluster),
            Ruling::Fenced(cause) => {
                self.histories.is_unsaved = true;
                return self.fence(histories::fence_reason(cause, &own, other));
            }
        }

        let now = self.now.time;
        let peer = NodeId(other.node);
        let conflicts = &mut self.histories.conflicts;
        conflicts.retain(|node, it| it.until > now && *node != peer);
        if conflicts.len() < HISTORY_PEERS {
            let alarm = histories::alarm(&own, other);
            conflicts.insert(
                peer,
                Conflict { storage: StorageId(other.storage), alarm, until: now + HISTORY_ALARM },
            );
        }
    }

    /// The alarms about masters with another history.
    pub(super) fn history_alarms(&self) -> impl Iterator<Item = String> {
        let current = self.histories.conflicts.values().filter(|it| it.until > self.now.time);
        current.map(|it| it.alarm.clone())
    }

    /// Whether an alarm about histories explains why a peer rejects this node. The peer's own advice may be wrong.
    pub(super) fn history_explains(&self, peer: NodeId) -> bool {
        self.is_fenced() || self.histories.conflicts.get(&peer).is_some_and(|it| it.until > self.now.time)
    }
}
