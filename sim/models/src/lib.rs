//! Black-box models of what Quorate promises about elections, jobs, failover, segments and its API.
//!
//! A model knows what an operator with a perfect clock could know: the settings, the injected faults, the
//! accepted requests, the status that the API reports, and the processes that really run. It never sees the
//! product's own timers, deadlines or clocks.
//!
//! Each model is two-sided:
//!
//! * **Every harm needs a cause.** A stop, failure, rollback, rerun, expiry, election or move must follow from
//!   a request, a fault or a time limit.
//! * **Every promise has a deadline**, which counts only during a calm period. `calm.rs` defines that term.
//!
//! A driver passes each [`Observation`] and each committed log entry to [`Models`].

mod api;
mod calm;
mod election;
mod failover;
mod files;
mod job_file;
mod jobs;
mod judge;
mod observation;
mod promise;
mod requests;
mod segments;
mod status;
#[cfg(test)]
mod tests;

pub use judge::Verdicts;
pub use observation::{Exit, Observation, ProcessEvent, Scope, Settings};
pub use promise::Promise;

use api::Api;
use calm::Calm;
use core::time::Duration;
use election::Election;
use failover::Failover;
use files::Files;
use jobs::Jobs;
use judge::Judge;
use quorate_core::{
    command::LogCommand,
    state::{ApplyOutcome, State},
    types::{Index, Time},
};
use segments::Segments;
use status::{Accepted, Commit};
use std::collections::{BTreeMap, BTreeSet};

/// The time between two checks of the deadlines.
const DEADLINE_PERIOD: Duration = Duration::from_millis(100);

/// All models of one cluster.
#[derive(Clone)]
pub struct Models {
    settings: Settings,
    calm: Calm,
    election: Election,
    failover: Failover,
    files: Files,
    jobs: Jobs,
    segments: Segments,
    api: Api,
    /// When a leader's log first reached each of these indexes, for the entries that are not committed yet.
    proposed: BTreeMap<Index, Time>,
    next_deadline_check: Time,
    level: u32,
    /// A downgrade discards state, so the models do not judge anything after it.
    is_downgraded: bool,
}

impl Models {
    /// The models of a cluster that has not started yet.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            calm: Calm::default(),
            election: Election::default(),
            failover: Failover::default(),
            files: Files::default(),
            jobs: Jobs::default(),
            segments: Segments::default(),
            api: Api::default(),
            proposed: BTreeMap::new(),
            next_deadline_check: Time(0),
            level: 0,
            is_downgraded: false,
        }
    }

    /// Judges something that has happened at the true time `now`.
    pub fn observe(&mut self, now: Time, verdicts: &mut dyn Verdicts, observation: Observation) {
        if self.is_downgraded {
            return;
        }
        self.calm.advance(now);
        let judge =
            &mut Judge { now, settings: &self.settings, calm: &self.calm, proposed_at: None, verdicts };

        match observation {
            Observation::Fault { scope, from, until } => self.calm.expect_fault(scope, from, until),
            Observation::Master { master, term, is_leader } => {
                self.election.status(judge, master, term, is_leader);
                self.calm.set_leader_since(self.election.leader_since());
            }
            Observation::Proposed { up_to } => {
                if self.proposed.last_key_value().is_none_or(|(last, _)| *last < up_to) {
                    self.proposed.insert(up_to, now);
                }
            }
            Observation::Heartbeat { machine, executor, sent, is_acknowledged } => {
                self.failover.heartbeat(judge, machine, executor, sent, is_acknowledged);
            }
            Observation::Answered => judge.check(Promise::RequestAnswered, true, String::new),
            Observation::RequestFailed { client, sent, refusal } => {
                requests::check_failure(judge, &self.election, (client, sent), refusal.as_deref());
            }
            Observation::ParticipantHeard(id) => self.segments.leases.heard(now, id),
            Observation::Process { machine, attempt, event } => {
                self.jobs.process(judge, &self.failover, machine, &attempt, event);
            }
            Observation::FilesKept { machine, serials } => {
                self.files.kept(judge, &self.failover, machine, &serials);
            }
            Observation::VolumeDeletion { machine, volume, is_deleted } => {
                self.jobs.volume_deletion(judge, &self.failover, machine, &volume, is_deleted);
            }
        }
    }

    /// Judges a committed log entry, which has just been applied to `state` for the first time.
    pub fn committed(
        &mut self,
        now: Time,
        verdicts: &mut dyn Verdicts,
        state: &State,
        command: &LogCommand,
        outcome: &ApplyOutcome,
    ) {
        self.is_downgraded |= state.feature_level() < self.level;
        self.level = state.feature_level();
        if self.is_downgraded {
            return;
        }

        let commit = Commit::read(state, command, outcome);
        let only_priorities =
            commit.members.as_ref().is_none_or(|members| self.election.set_members(now, members));
        match commit.request {
            Some(Accepted::ChangeMembers) if only_priorities => {}
            Some(Accepted::ChangeMembers | Accepted::HoldLevel) => {
                self.calm.expect_fault(Scope::Cluster, now, Time::FAR);
            }
            Some(Accepted::RaiseAlarm) => self.calm.expect_fault(Scope::Leadership, now, Time::FAR),
            _ => {}
        }
        self.calm.advance(now);

        while self.proposed.first_key_value().is_some_and(|(up_to, _)| *up_to < commit.index) {
            self.proposed.pop_first();
        }
        let proposed_at = self.proposed.values().next().copied();

        let judge = &mut Judge { now, settings: &self.settings, calm: &self.calm, proposed_at, verdicts };
        if matches!(commit.request, Some(Accepted::Drain { .. })) {
            // The signals for a drain's deadline may still be on their way when the drain is lifted.
            self.jobs.note_stop_causes(judge, &self.failover);
        }
        self.api.committed(judge, state, command, outcome);
        self.files.committed(judge, &self.failover, &commit);
        self.failover.committed(judge, &commit);
        self.segments.committed(judge, &commit);
        self.jobs.committed(judge, &self.failover, commit);
    }

    /// Checks the deadlines. A driver may call this as often as it likes.
    #[inline]
    pub fn advance(&mut self, now: Time, verdicts: &mut dyn Verdicts) {
        if now >= self.next_deadline_check && !self.is_downgraded {
            self.check_deadlines(now, verdicts);
        }
    }

    fn check_deadlines(&mut self, now: Time, verdicts: &mut dyn Verdicts) {
        self.next_deadline_check = now + DEADLINE_PERIOD;
        self.calm.advance(now);

        let judge =
            &mut Judge { now, settings: &self.settings, calm: &self.calm, proposed_at: None, verdicts };
        self.election.check_deadlines(judge);
        if self.calm.of_masters() <= now {
            self.failover.check_deadlines(judge);
            self.files.check_deadlines(judge, &self.failover);
            self.jobs.check_deadlines(judge, &self.failover);
            self.segments.check_deadlines(judge);
        }
    }
}

fn set_member<K: Ord>(members: &mut BTreeSet<K>, key: K, is_member: bool) {
    if is_member {
        members.insert(key);
    } else {
        members.remove(&key);
    }
}
