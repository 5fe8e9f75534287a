//! A model of the two barriers: it follows registrations and ticks in the committed log, and says which ticks each entry must put out.

use super::{Invariant, Ledger};
use quorate_core::{
    limits::{HEARTBEATS_OF_TICK, TICK_INTERVAL_MS},
    types::{LeaseId, Timestamp},
};
use quorate_proto::v1::{
    self as pb, ParticipantRole as Role, RefusalCode, client_reply::Body, client_request::Body as Ask,
};
use quorate_proto::v2::request::Body as AskV2;
use std::collections::{BTreeMap, BTreeSet};

struct Peer {
    record: pb::Participant,
    /// All its ticks.
    sent: BTreeSet<u64>,
    /// It has joined in `quorate.v2`, so the leader knows its tick.
    has_joined: bool,
}

/// The state of these rules.
#[derive(Default)]
pub(super) struct Barriers {
    peers: BTreeMap<u64, Peer>,
    /// The last outputs.
    pub(super) soft: u64,
    hard: u64,
    /// The least step of the proxies' tick, if an operator has set one, in milliseconds.
    step_ms: Option<u64>,
    /// Whether the cluster is at a feature level at which the writers' tick waits for the channels of a lost writer.
    minds_losses: bool,
    /// Since a writer was last lost: the channels on which a report of `quorate.v1` has come.
    reported: Option<BTreeSet<(u64, u32)>>,
    /// The channels with room that no writer has read yet.
    with_room: Vec<(u64, u32)>,
}

impl Barriers {
    /// A new cluster takes over the outputs, and hears no peer any more.
    pub(super) fn inherit(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.record.removing = true);
    }

    /// Takes what the state is like after the entry that is checked next.
    pub(super) fn follow(&mut self, minds_losses: bool, with_room: Vec<(u64, u32)>) {
        self.minds_losses = minds_losses;
        self.with_room = with_room;
        if !minds_losses {
            self.reported = None;
        }
    }

    /// Forgets a peer. Returns whether it was there.
    fn remove(&mut self, id: u64) -> bool {
        let Some(peer) = self.peers.remove(&id) else { return false };
        if peer.record.role() == Role::Writer && self.minds_losses {
            self.reported = Some(BTreeSet::new());
        }
        true
    }

    fn is_step(&self, tick: u64) -> bool {
        tick >= self.soft + Timestamp::at_ms(self.step_ms.unwrap_or(TICK_INTERVAL_MS)).0
    }

    /// The leader has proposed the lowest ticks of heartbeats. Whether those are true is for the readers of rows to notice.
    pub(super) fn published(&mut self, proxies: u64, writers: u64) -> [Vec<u64>; 2] {
        let soft = self.is_step(proxies).then_some(proxies);
        self.soft = soft.unwrap_or(self.soft);

        let unjoined = self
            .peers
            .values()
            .filter(|peer| peer.record.role() == Role::Writer && !peer.has_joined)
            .filter(|peer| !peer.record.removing);
        let lowest = unjoined.map(|peer| peer.record.tick).fold(writers.min(self.soft), u64::min);
        let hard = (lowest > self.hard).then_some(lowest);
        self.hard = hard.unwrap_or(self.hard);
        [soft.into_iter().collect(), hard.into_iter().collect()]
    }

    /// These leases have ended. Returns the ticks that must follow: of the proxies, and of the writers.
    pub(super) fn expired(&mut self, leases: &[LeaseId]) -> [Vec<u64>; 2] {
        let ended = self.peers.values().filter(|peer| leases.contains(&LeaseId(peer.record.lease)));
        for id in Vec::from_iter(ended.map(|peer| peer.record.id)) {
            self.remove(id);
        }
        self.outputs(None)
    }

    /// The same for a request of `quorate.v1` that is applied for the first time.
    pub(super) fn asked(&mut self, ledger: &mut Ledger, ask: &Ask, answer: &Body, now: u64) -> [Vec<u64>; 2] {
        let moves = match (ask, answer) {
            (_, Body::Participant(record)) => {
                self.admit(ledger, record, false);
                true
            }
            (Ask::RemoveParticipant(ask), Body::RemoveParticipant(_)) => {
                self.peers.entry(ask.id).and_modify(|peer| peer.record.removing = true);
                ask.stopped && self.remove(ask.id)
            }
            (Ask::ReportRows(ask), Body::ReportRows(_)) => {
                if let Some(reported) = &mut self.reported {
                    reported.insert((ask.collection, ask.channel));
                }
                false
            }
            (Ask::Tick(ask), _) => self.tick(ledger, ask, answer, now),
            _ => false,
        };
        if moves { self.outputs(Some(now)) } else { Default::default() }
    }

    /// The same for a request of `quorate.v2`.
    pub(super) fn asked_in_v2(
        &mut self,
        ledger: &mut Ledger,
        ask: &AskV2,
        answer: &Body,
        now: u64,
    ) -> [Vec<u64>; 2] {
        match (ask, answer) {
            (AskV2::ConfigureTicks(ask), Body::Configure(_))
                if let interval_ms @ 1.. = ask.settings.unwrap_or_default().interval_ms =>
            {
                self.step_ms = Some(interval_ms * HEARTBEATS_OF_TICK);
            }
            (_, Body::Participant(record)) => {
                self.admit(ledger, record, true);
                return self.outputs(Some(now));
            }
            (AskV2::ParticipantHeartbeat(beat), _) => {
                let tick = pb::TickRequest { participant: beat.participant, tick: beat.tick };
                return self.asked(ledger, &tick.into(), answer, now);
            }
            _ => {}
        }
        Default::default()
    }

    fn admit(&mut self, ledger: &mut Ledger, record: &pb::Participant, has_joined: bool) {
        let least = match record.role() {
            Role::Proxy => self.soft,
            Role::Writer => self.hard,
            _ => 0,
        };
        ledger.check(Invariant::TickTaken, record.tick >= least, || {
            format!("{record:?} is admitted behind {least}")
        });
        self.peers.insert(record.id, Peer { record: record.clone(), sent: BTreeSet::new(), has_joined });
    }

    fn tick(&mut self, ledger: &mut Ledger, ask: &pb::TickRequest, answer: &Body, now: u64) -> bool {
        let right = match self.peers.get_mut(&ask.participant).filter(|peer| !peer.record.removing) {
            None => Some(RefusalCode::NotFound),
            Some(peer) if peer.has_joined && peer.record.role() != Role::Proxy => {
                Some(RefusalCode::Precondition)
            }
            Some(peer) if ask.tick < peer.record.tick => Some(RefusalCode::Stale),
            Some(_) if ask.tick > now => Some(RefusalCode::Invalid),
            Some(peer) => {
                peer.record.tick = ask.tick;
                peer.sent.insert(ask.tick);
                None
            }
        };
        let code = if let Body::Refusal(refusal) = answer { Some(refusal.code()) } else { None };
        ledger.check(Invariant::TickTaken, code == right, || {
            format!("{ask:?} is answered {answer:?}, not {right:?}")
        });
        right.is_none()
    }

    fn outputs(&mut self, now: Option<u64>) -> [Vec<u64>; 2] {
        let of = |role| self.peers.values().filter(move |peer| peer.record.role() == role);
        let lowest = |role| of(role).map(|peer| peer.record.tick).min();
        let soft = lowest(Role::Proxy).or(now).filter(|tick| self.is_step(*tick));

        let is_abandoned = |reported: &BTreeSet<_>| self.with_room.iter().any(|it| !reported.contains(it));
        let waits = self.reported.as_ref().is_some_and(is_abandoned);
        let sent = of(Role::Writer).flat_map(|peer| peer.sent.range(self.hard..)).copied();
        let common = sent.filter(|tick| of(Role::Writer).all(|peer| peer.sent.contains(tick)));
        let hard: BTreeSet<u64> =
            common.chain(lowest(Role::Writer)).filter(|tick| *tick > self.hard && !waits).collect();
        (self.soft, self.hard) = (soft.unwrap_or(self.soft), hard.last().copied().unwrap_or(self.hard));
        [soft.into_iter().collect(), hard.into_iter().collect()]
    }
}
