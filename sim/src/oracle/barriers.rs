//! A model of the two barriers: it follows registrations and ticks in the committed log, and says which ticks each entry must put out.

use super::{Ledger, Rule};
use quorate_core::{
    limits::TICK_INTERVAL_MS,
    types::{LeaseId, Timestamp},
};
use quorate_proto::v1::{
    self as pb, ParticipantRole as Role, RefusalCode, client_reply::Body, client_request::Body as Ask,
};
use std::collections::{BTreeMap, BTreeSet};

struct Peer {
    record: pb::Participant,
    /// All its ticks.
    sent: BTreeSet<u64>,
}

/// The state of these rules.
#[derive(Default)]
pub(super) struct Barriers {
    peers: BTreeMap<u64, Peer>,
    /// The last outputs.
    pub(super) soft: u64,
    hard: u64,
}

impl Barriers {
    /// A new cluster takes over the outputs, and hears no peer any more.
    pub(super) fn inherit(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.record.removing = true);
    }

    /// These leases have ended. Returns the ticks that must follow: of the proxies, and of the writers.
    pub(super) fn expired(&mut self, leases: &[LeaseId]) -> [Vec<u64>; 2] {
        self.peers.retain(|_, peer| !leases.contains(&LeaseId(peer.record.lease)));
        self.outputs(None)
    }

    /// The same for a request that is applied for the first time.
    pub(super) fn asked(&mut self, ledger: &mut Ledger, ask: &Ask, answer: &Body, now: u64) -> [Vec<u64>; 2] {
        let moves = match (ask, answer) {
            (_, Body::Participant(record)) => {
                let least = match record.role() {
                    Role::Proxy => self.soft,
                    Role::Writer => self.hard,
                    _ => 0,
                };
                ledger.hold(Rule::TickTaken, record.tick >= least, || {
                    format!("{record:?} is admitted behind {least}")
                });
                self.peers.insert(record.id, Peer { record: record.clone(), sent: BTreeSet::new() });
                true
            }
            (Ask::RemoveParticipant(ask), Body::RemoveParticipant(_)) => {
                self.peers.entry(ask.id).and_modify(|peer| peer.record.removing = true);
                ask.stopped && self.peers.remove(&ask.id).is_some()
            }
            (Ask::Tick(ask), _) => self.tick(ledger, ask, answer, now),
            _ => false,
        };
        if moves { self.outputs(Some(now)) } else { Default::default() }
    }

    fn tick(&mut self, ledger: &mut Ledger, ask: &pb::TickRequest, answer: &Body, now: u64) -> bool {
        let right = match self.peers.get_mut(&ask.participant).filter(|peer| !peer.record.removing) {
            None => Some(RefusalCode::NotFound),
            Some(peer) if ask.tick < peer.record.tick => Some(RefusalCode::Stale),
            Some(_) if ask.tick > now => Some(RefusalCode::Invalid),
            Some(peer) => {
                peer.record.tick = ask.tick;
                peer.sent.insert(ask.tick);
                None
            }
        };
        let code = if let Body::Refusal(refusal) = answer { Some(refusal.code()) } else { None };
        ledger.hold(Rule::TickTaken, code == right, || {
            format!("{ask:?} is answered {answer:?}, not {right:?}")
        });
        right.is_none()
    }

    fn outputs(&mut self, now: Option<u64>) -> [Vec<u64>; 2] {
        let of = |role| self.peers.values().filter(move |peer| peer.record.role() == role);
        let lowest = |role| of(role).map(|peer| peer.record.tick).min();
        let soft = lowest(Role::Proxy)
            .or(now)
            .filter(|tick| *tick >= self.soft + Timestamp::at_ms(TICK_INTERVAL_MS).0);
        let sent = of(Role::Writer).flat_map(|peer| peer.sent.range(self.hard..)).copied();
        let common = sent.filter(|tick| of(Role::Writer).all(|peer| peer.sent.contains(tick)));
        let hard: BTreeSet<u64> =
            common.chain(lowest(Role::Writer)).filter(|tick| *tick > self.hard).collect();
        (self.soft, self.hard) = (soft.unwrap_or(self.soft), hard.last().copied().unwrap_or(self.hard));
        [soft.into_iter().collect(), hard.into_iter().collect()]
    }
}
