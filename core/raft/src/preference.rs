//! Leadership by priority: an operator sets the priority of each voter, for example so that one zone leads.
//!
//! * A voter with a priority below 0 stands for election only after a long time without a leader: a badly placed leader is
//!   better than none. Others are preferred as successors, if one of them responds.
//! * A leader hands over to a voter of higher priority that has responded for a while and was sent the whole log. Proposals
//!   wait until that voter holds all of it.
//! * A leader does so less and less often while hand-overs do not last; and a node that was elected several times within a short
//!   while waits longer before it stands again. So an unstable machine does not take the leadership each time it comes back.

use super::{Raft, progress::Progress};
use crate::{
    limits::{
        FAILED_HAND_OVER_BACKOFF, FLAPPING_REIGNS, FLAPPING_WITHIN, HAND_OVER_BACKOFF, LAST_RESORT,
        PREFERRED_AFTER,
    },
    mark::{self, CodePath},
    types::{NodeId, Time},
};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

/// The voters' priorities, and how often leadership has changed.
#[derive(Clone, Debug)]
pub(crate) struct Preference {
    /// The priorities that are not 0.
    priorities: BTreeMap<NodeId, i32>,
    /// Election timeouts since a leader was heard.
    missed: u32,
    /// When this node was elected, the newest last.
    elected_at: VecDeque<Time>,
    /// When an automatic hand-over last began or any hand-over was last given up, and how many followed each other quickly.
    handed: Option<(Time, u32)>,
    /// The target of the last automatic hand-over, and how many more it was offered before, if it has not led since.
    unproven: Option<(NodeId, u32)>,
}

impl Preference {
    pub(crate) const fn new() -> Self {
        Self {
            priorities: BTreeMap::new(),
            missed: 0,
            elected_at: VecDeque::new(),
            handed: None,
            unproven: None,
        }
    }

    fn of(&self, node: NodeId) -> i32 {
        self.priorities.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn fingerprint(&self, print: &mut crate::fingerprint::Fingerprint) {
        print.add((&self.priorities, self.missed, self.handed.map(|(_, times)| times), self.unproven));
        for at in self.elected_at.iter().chain(self.handed.iter().map(|(at, _)| at)) {
            print.add_time(*at);
        }
    }
}

impl Raft {
    /// Sets the members' priorities. A member that is not named has 0.
    #[inline]
    pub fn set_priorities(&mut self, priorities: BTreeMap<NodeId, i32>) {
        self.preference.unproven.take_if(|_| priorities != self.preference.priorities);
        self.preference.priorities = priorities;
    }

    /// Whether a voter may lead under normal conditions: its priority is not below 0.
    pub(crate) fn is_eligible(&self, node: NodeId) -> bool {
        self.preference.of(node) >= 0
    }

    /// A voter's priority.
    pub(crate) fn priority_of(&self, node: NodeId) -> i32 {
        self.preference.of(node)
    }

    /// Called after each election timeout: whether this node stands for election. With a priority below 0, it waits for others
    /// first.
    pub(crate) fn should_campaign(&mut self) -> bool {
        self.preference.missed += 1;
        let last_resort = self.preference.missed > LAST_RESORT;
        let stands = self.is_eligible(self.id) || last_resort;
        mark::reach_if(!stands, CodePath::CampaignAvoided);
        mark::reach_if(!self.is_eligible(self.id) && last_resort, CodePath::CampaignLastResort);
        stands
    }

    /// Notes that a leader was heard.
    pub(crate) fn leader_is_there(&mut self) {
        self.preference.missed = 0;
        self.preference.unproven.take_if(|(target, _)| self.leader == Some(*target));
    }

    /// Notes that this node was elected.
    pub(crate) fn note_election(&mut self) {
        let elected_at = &mut self.preference.elected_at;
        elected_at.push_back(self.now);
        if elected_at.len() > FLAPPING_REIGNS {
            elected_at.pop_front();
        }
    }

    /// What this node waits in addition to an election timeout, because it was elected too often lately.
    pub(crate) fn flapping_wait(&self) -> Duration {
        let elected_at = &self.preference.elected_at;
        let since = |at: &Time| self.now.since(*at) < self.timing.election_max * FLAPPING_WITHIN;
        let flaps = elected_at.len() == FLAPPING_REIGNS && elected_at.front().is_some_and(since);
        mark::reach_if(flaps, CodePath::Flapping);
        if flaps { self.timing.election_max } else { Duration::ZERO }
    }

    /// A hand-over was given up, whether automatic or requested: clients are served for a while before the next automatic one.
    pub(crate) fn hand_over_failed(&mut self) {
        let times = self.preference.handed.map_or(0, |(_, times)| times);
        self.preference.handed = Some((self.now, times));
    }

    /// Called with each heartbeat: hands over to a voter of higher priority that has responded for long enough.
    pub(crate) fn prefer_another(&mut self) {
        let Some(leading) = &self.leading else { return };
        let settle = self.timing.election_max * PREFERRED_AFTER;
        if leading.transfer.is_some() || self.now.since(leading.since) < settle {
            return;
        }

        let own = self.preference.of(self.id);
        let last = self.log.last().index;
        let steady = |peer: &Progress| {
            self.answers(Some(peer)) && self.now.since(peer.answers_since) >= settle && peer.is_close(last)
        };
        let preferred = leading.progress.iter().filter(|(node, peer)| {
            let rather = self.preference.of(**node) > own && self.is_eligible(**node);
            rather && self.membership.is_voter(**node) && !self.is_diverged(**node) && steady(peer)
        });
        let best = preferred.rev().max_by_key(|(node, peer)| (self.preference.of(**node), peer.matched));
        let Some(to) = best.map(|(node, _)| *node) else { return };

        // A voter whose disk is too slow to win an election only deposes the leader. Each new leader renews all leases, so
        // none would ever expire if that kept happening at short intervals.
        let failures = self.preference.unproven.filter(|(target, _)| *target == to).map(|(_, count)| count);
        let after_failures = settle * (1 << failures.unwrap_or(0).min(FAILED_HAND_OVER_BACKOFF));

        // The wait doubles with each hand-over that has followed the previous one quickly.
        let again = match self.preference.handed {
            None => 0,
            Some((at, times)) => {
                let wait = settle * (1 << times.min(HAND_OVER_BACKOFF));
                if self.now.since(at) < wait.max(after_failures) {
                    mark::reach(CodePath::PreferredWaits);
                    return;
                }
                if self.now.since(at) < wait * 4 { times.saturating_add(1) } else { 0 }
            }
        };

        if self.transfer(Some(to)).is_ok() {
            mark::reach(CodePath::PreferredLeads);
            self.preference.handed = Some((self.now, again));
            self.preference.unproven = Some((to, failures.map_or(0, |count| count.saturating_add(1))));
        }
    }
}
