//! Elections: a leader is replaced only for a cause, a healthy quorum soon has a leader, and priorities count.

use crate::{
    judge::{Judge, Promise},
    observation::Scope,
};
use quorate_core::types::{Term, Time};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// For this many election timeouts after a fault, its consequences may still cause an election.
const AFTERMATH_TIMEOUTS: u32 = 4;
/// Votes can split, and failed elections back off, so an election may take this many election timeouts.
const ELECTION_TIMEOUTS: u32 = 12;
/// A master with a negative priority waits for this many election timeouts before it campaigns.
const LAST_RESORT_TIMEOUTS: u32 = 11;
/// Leadership moves to a preferred voter after three election timeouts. Earlier moves make that up to four times longer.
const PREFERENCE_TIMEOUTS: u32 = 14;
/// Moves that have failed for this many election timeouts delay the next one by as long again.
const FAILED_MOVES_TIMEOUTS: u32 = 21;

#[derive(Clone, Copy, PartialEq)]
struct Leader {
    master: u8,
    term: Term,
    since: Time,
    /// When the first leader after the latest fault was elected. Its rivals may have campaigned a little longer.
    first_elected_at: Time,
}

#[derive(Clone, Default)]
pub(crate) struct Election {
    /// The term of each master that considers itself the leader.
    claims: BTreeMap<u8, Term>,
    highest_term: Term,
    /// The master that leads in the highest term.
    leader: Option<Leader>,
    /// `None` until the first leader is lost: the first election waits for all masters to start.
    lost_at: Option<Time>,
    /// Passed on from one leader to the next, unless a fault lies between them.
    first_elected_at: Option<Time>,
    members: Vec<pb::MemberRecord>,
    members_changed_at: Time,
    /// The last time at which a voter had a higher priority than the leader.
    outranked_at: Option<Time>,
    /// Since when every leader has been outranked.
    outranked_since: Option<Time>,
}

impl Election {
    /// Returns whether nothing but priorities has changed.
    pub(crate) fn set_members(&mut self, now: Time, members: &[pb::MemberRecord]) -> bool {
        let without_priority = |member: &pb::MemberRecord| pb::MemberRecord { priority: 0, ..member.clone() };
        let is_same = self.members.iter().map(without_priority).eq(members.iter().map(without_priority));

        self.note_rank(now);
        self.members = members.to_vec();
        self.members_changed_at = now;
        self.note_rank_since(now);
        is_same
    }

    /// A voter that should lead instead of the leader.
    fn preferred_voter(&self) -> Option<u64> {
        let leader = u64::from(self.leader?.master) + 1;
        let own = self.members.iter().find(|it| it.id == leader)?.priority;
        let mut voters = self.members.iter().filter(|it| it.part() == pb::MemberPart::Voter);
        voters.find(|it| it.priority > own && it.priority >= 0).map(|it| it.id)
    }

    fn note_rank(&mut self, now: Time) {
        if self.preferred_voter().is_some() {
            self.outranked_at = Some(now);
        }
    }

    fn note_rank_since(&mut self, now: Time) {
        if self.leader.is_some() {
            self.outranked_since = self.preferred_voter().map(|_| self.outranked_since.unwrap_or(now));
        }
    }

    /// Whether the leader may have had a preferred successor since this time. It takes no writes while it hands over.
    pub(crate) fn may_hand_over(&self, since: Time) -> bool {
        self.preferred_voter().is_some() || self.outranked_at.is_some_and(|at| at >= since)
    }

    pub(crate) fn leader_since(&self) -> Option<Time> {
        self.leader.map(|leader| leader.since)
    }

    pub(crate) fn status(&mut self, judge: &mut Judge<'_>, master: u8, term: Term, is_leader: bool) {
        if term <= self.highest_term && self.claims.get(&master) == is_leader.then_some(&term) {
            return;
        }
        self.note_rank(judge.now);
        if is_leader {
            self.claims.insert(master, term);
        } else {
            self.claims.remove(&master);
        }
        self.highest_term = self.highest_term.max(term);

        let claim = self.claims.iter().find(|(_, term)| **term == self.highest_term);
        let claim = claim.map(|(&master, &term)| (master, term));
        match self.leader {
            Some(leader) if claim.is_some_and(|(_, term)| term == leader.term) => return,
            Some(leader) => {
                self.lost_at = Some(judge.now);
                let fault_ended_at =
                    last_fault(judge, leader.master).max(self.outranked_at.unwrap_or_default());
                self.first_elected_at = Some(leader.first_elected_at).filter(|at| *at > fault_ended_at);

                let aftermath = judge.settings.election_timeout * AFTERMATH_TIMEOUTS;
                let has_cause = judge.now <= fault_ended_at.max(leader.first_elected_at) + aftermath;
                judge.check(Promise::LeaderKept, has_cause, || {
                    format!(
                        "node {} no longer leads term {}, although it and a quorum are healthy",
                        leader.master + 1,
                        leader.term
                    )
                });
            }
            None => {}
        }
        self.leader = claim.map(|(master, term)| {
            let first = self.first_elected_at.filter(|at| *at > last_fault(judge, master));
            Leader { master, term, since: judge.now, first_elected_at: first.unwrap_or(judge.now) }
        });
        self.note_rank_since(judge.now);
    }

    pub(crate) fn check_deadlines(&self, judge: &mut Judge<'_>) {
        if let Some(voter) = self.preferred_voter() {
            let timeout = judge.settings.election_timeout;
            let failed_for = self.outranked_since.map(|since| judge.calm.of_masters().since(since));
            let backoff = failed_for.filter(|it| *it >= timeout * FAILED_MOVES_TIMEOUTS).unwrap_or_default();

            let due = (self.members_changed_at, timeout * PREFERENCE_TIMEOUTS + backoff);
            judge.check_masters_deadline(Promise::LeaderElected, due, || {
                format!(
                    "node {voter} is healthy and has a higher priority than the leader, but does not lead"
                )
            });
        }

        // A leader of an older term keeps serving if the master with the highest term is cut off.
        let Some(lost_at) = self.lost_at.filter(|_| self.claims.is_empty()) else { return };

        let last_resort =
            if self.members.iter().any(|it| it.priority < 0) { LAST_RESORT_TIMEOUTS } else { 0 };
        let allowed = judge.settings.election_timeout * (ELECTION_TIMEOUTS + last_resort);
        judge.check_deadline(Promise::LeaderElected, quorum_undisturbed(judge), (lost_at, allowed), || {
            "a healthy quorum of masters has no leader".to_owned()
        });
    }
}

/// The end of the last fault that could cost this master its leadership.
fn last_fault(judge: &Judge<'_>, leader: u8) -> Time {
    let own = judge.calm.undisturbed(Scope::Master(leader));
    own.max(judge.calm.undisturbed(Scope::Leadership)).max(quorum_undisturbed(judge))
}

/// Since when no fault has disturbed the network and some quorum of masters.
fn quorum_undisturbed(judge: &Judge<'_>) -> Time {
    let masters = (0..judge.settings.masters).map(|master| judge.calm.undisturbed(Scope::Master(master)));
    let mut times = Vec::from_iter(masters);
    times.sort_unstable();

    times.get(times.len() / 2).copied().unwrap_or(Time::FAR).max(judge.calm.undisturbed(Scope::Cluster))
}
