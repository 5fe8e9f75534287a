//! What only a leader does, and forgets when it is deposed. It reads the state and proposes commands; it changes nothing.
//!
//! * [`clock`]: cluster time.
//! * [`lease`]: when leases were renewed, and when they expire.
//! * [`dispatch`]: calls to executors, which only speed up what heartbeats bring anyway.
//! * [`timestamps`]: timestamps for clients.
//! * `ticks`: the ticks in the heartbeats of proxies and writers.
//! * `keys`: the leases of keys, and the compaction of their history.
//! * `early_renewals`: keep-alives that are acknowledged before they are committed.

pub mod clock;
pub mod dispatch;
mod early_renewals;
mod keys;
pub mod lease;
pub(crate) mod ticks;
pub mod timestamps;

pub use crate::released::lead::{ProposalKind, ProposalKind as Errand};

use crate::{
    command::{LogCommand, Purpose},
    config::Config,
    fingerprint::Fingerprint,
    level::{EARLY_RENEWALS_LEVEL, IDENTITY_LEVEL, KEYS_LEVEL, TIMESTAMPS_LEVEL, V2_LEVEL},
    limits,
    mark::{self, CodePath},
    state::{RecordId, State, Timers},
    trace::ClusterEvent,
    types::{AttemptId, CallKey, ClusterTime, ExecutorId, Incarnation, Index, LeaseId, Term, Time},
};
use clock::ClusterClock;
use core::time::Duration;
use dispatch::{Dispatch, OutgoingCall};
use early_renewals::EarlyRenewals;
use keys::Keys;
use lease::Leases;
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;
use ticks::Ticks;
use timestamps::Timestamps;

/// What a leader keeps in memory.
#[derive(Clone, Debug)]
pub struct LeaderState {
    term: Term,
    elected_at: Time,
    clock: ClusterClock,
    /// Set when the first entry of the term is applied: from then on, the state includes everything that earlier leaders
    /// committed.
    active: bool,
    leases: Leases,
    keys: Keys,
    pub(crate) early_renewals: EarlyRenewals,
    dispatch: Dispatch,
    /// Proposals of this leader that are not applied yet, by their purpose. One for each purpose at a time.
    proposed: BTreeMap<Purpose, Index>,
    /// Nothing is proposed before this time, because too much was uncommitted.
    resume_at: Time,
    /// A fault point holds the application's timers back until this time.
    pub(crate) timers_held_until: Option<Time>,
    heartbeat: Duration,
    /// The founding voters, as long as the log does not name them.
    pub founders: Vec<pb::MemberRecord>,
    /// The newest feature level that the programs of all members support; `None` while one has not said.
    pub known_level: Option<u32>,
    /// What this leader knows of the timestamps that were given to clients.
    pub timestamps: Timestamps,
    pub(crate) ticks: Ticks,
    /// The wall clock, Unix milliseconds: timestamps and schedules follow it.
    pub wall_ms: u64,
    /// The reports in the last heartbeat of each migration worker, by its lease.
    pub(crate) worker_reports: BTreeMap<LeaseId, Vec<pb::UnitReport>>,
    /// How far the units in those reports are. Workers before feature level 10 do not say.
    pub(crate) worker_progress: BTreeMap<LeaseId, Vec<v2::Progress>>,
    /// What each executor has last measured, by its lease.
    pub(crate) measurements: BTreeMap<LeaseId, v2::Measurement>,
    /// For the lease of an executor that is cut off: the applied index when this leader first heard from it again.
    heard_again: BTreeMap<LeaseId, Index>,
    /// For the lease of an executor that seems to be cut off: since when this leader has answered it in vain, and the
    /// order that shows this, if the executor does not say so itself.
    deaf_since: BTreeMap<LeaseId, (Time, Option<AttemptId>)>,
}

/// The former name of [`LeaderState`].
pub use LeaderState as Lead;

impl LeaderState {
    /// The memory of a new leader. `call_base` must be above every call key that this node has used since it started.
    #[must_use]
    pub fn new(config: &Config, term: Term, now: Time, time: ClusterTime, call_base: CallKey) -> Self {
        Self {
            term,
            elected_at: now,
            clock: ClusterClock::new(now, time),
            active: false,
            leases: Leases::default(),
            keys: Keys::new(config.log_bytes.trailing),
            early_renewals: EarlyRenewals::default(),
            dispatch: Dispatch::new(config.cluster, term, call_base),
            proposed: BTreeMap::new(),
            resume_at: now,
            timers_held_until: None,
            heartbeat: config.timing.heartbeat,
            founders: Vec::new(),
            known_level: None,
            timestamps: Timestamps::default(),
            ticks: Ticks::default(),
            wall_ms: 0,
            worker_reports: BTreeMap::new(),
            worker_progress: BTreeMap::new(),
            measurements: BTreeMap::new(),
            heard_again: BTreeMap::new(),
            deaf_since: BTreeMap::new(),
        }
    }

    /// The first entry of the term is applied: every lease starts with its full time.
    pub fn activate(&mut self, now: Time, state: &State) {
        mark::reach_if(state.time() > self.time(now), CodePath::ClockCatchesUp);
        self.clock.rebase(now, state.time());
        self.active = true;
        self.spare_keys(now, Duration::MAX);
        self.early_renewals.inherit(state);
        self.early_renewals.measure_commit(now, now.since(self.elected_at));
        self.timestamps = Timestamps::after(state.timestamp_bound());
        if let Some(reached) = state.catalog().timestamps_of_old_cluster(self.wall_ms) {
            self.timestamps.skip_to(reached);
        }
        self.ticks.activate(state, self.timestamps.present(self.wall_ms));

        mark::reach_when(|| state.leases().next().is_some(), CodePath::LeasesInherited);
        for lease in state.leases() {
            self.leases.grant(now, lease);
        }
    }

    /// Whether the state includes everything that earlier leaders committed.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.active
    }

    /// The time since this leader was elected.
    pub(crate) fn tenure(&self, now: Time) -> Duration {
        now.since(self.elected_at)
    }

    /// The calls to executors whose outcome it waits for.
    pub(crate) fn open_calls(&self) -> impl Iterator<Item = CallKey> {
        self.dispatch.open_calls()
    }

    /// Checks that nothing is remembered of leases that have ended.
    pub(crate) fn check_books(&self, state: &State) -> Result<(), String> {
        if self.active && !self.leases.are(state.leases().map(|lease| LeaseId(lease.id))) {
            return Err(format!("{:?} are not the leases of the state", self.leases));
        }
        match self
            .worker_reports
            .keys()
            .chain(self.worker_progress.keys())
            .chain(self.measurements.keys())
            .chain(self.heard_again.keys())
            .chain(self.deaf_since.keys())
            .find(|id| state.lease(**id).is_none())
        {
            Some(id) => Err(format!("reports are kept for lease {id}, which has ended")),
            None => Ok(()),
        }
    }

    /// The cluster's time by this leader's clock.
    #[must_use]
    pub fn time(&self, now: Time) -> ClusterTime {
        self.clock.at(now)
    }

    /// This node did not run for `late`: all leases are extended by that time.
    pub fn extend_leases(&mut self, late: Duration) {
        self.leases.extend_all(late);
    }

    /// The former name of [`extend_leases`](Self::extend_leases).
    pub fn forgive(&mut self, late: Duration) {
        self.extend_leases(late);
    }

    /// Holds back the expiry of keys' leases, because nobody could renew them for the time `unreachable`.
    pub(crate) fn spare_keys(&mut self, now: Time, unreachable: Duration) {
        self.keys.spare(self.time(now), u64::try_from(unreachable.as_millis()).unwrap_or(u64::MAX));
    }

    /// Whether this leader can still write renewals that it acknowledges now: no downgrade is pending.
    pub(crate) fn allows_early_renewals(&self, state: &State) -> bool {
        self.active && state.write_level() >= EARLY_RENEWALS_LEVEL && self.can_propose(Purpose::Level)
    }

    /// Follows an applied entry: tracks the leases, and queues the calls for the tasks and jobs, that it has touched.
    pub(crate) fn follow_entry(&mut self, now: Time, state: &State, touched: &[RecordId]) {
        self.proposed.retain(|_, index| *index > state.index());
        // The log may accept proposals again: what was put off comes before the next requests of clients.
        self.resume_at = self.resume_at.min(now);
        if !self.active {
            return;
        }

        self.ticks.applied(state.index());
        for key in touched {
            match key {
                RecordId::Participant(id) => self.ticks.follow(state, *id),
                RecordId::Lease(id) => match state.lease(*id) {
                    Some(lease) => {
                        // The lease of an executor that is cut off is written again when it has ended.
                        if let Some(pb::lease::Holder::Executor(executor)) = lease.holder
                            && state.is_cut_off(ExecutorId(executor))
                        {
                            self.leases.forget(*id);
                            self.heard_again.remove(id);
                            self.deaf_since.remove(id);
                        }
                        self.leases.grant(now, lease);
                    }
                    None => {
                        self.leases.forget(*id);
                        self.worker_reports.remove(id);
                        self.worker_progress.remove(id);
                        self.measurements.remove(id);
                        self.heard_again.remove(id);
                        self.deaf_since.remove(id);
                    }
                },
                RecordId::KeyLease(id) => self.early_renewals.lease_changed(state, *id),
                RecordId::Task(key) => self.dispatch.task_changed(state, key),
                RecordId::Job(id) => self.dispatch.job_changed(state, id),
                _ => {}
            }
        }
    }

    /// A lease's holder was heard from at `heard`, and since then a majority has confirmed that this node leads. Returns
    /// whether the lease is still valid; it is not once its end is proposed.
    pub fn renew(&mut self, id: LeaseId, heard: Time) -> bool {
        self.leases.renew(id, heard)
    }

    /// For how long the holder of a lease has not been heard from.
    pub(crate) fn silence(&self, id: LeaseId, now: Time) -> Duration {
        self.leases.silence(id, now)
    }

    /// The lease of the session to close so that another can be opened, while up to `coming` others may be opening: only if the
    /// limit is reached, and only if its client was silent for half of its time to live.
    #[must_use]
    pub fn idle_session(&self, now: Time, coming: usize) -> Option<LeaseId> {
        let is_full = self.leases.sessions() + coming >= limits::SESSIONS;
        if is_full { self.leases.quietest_session(now) } else { None }
    }

    /// Notes that the end of an idle session's lease was proposed.
    pub fn let_go(&mut self, lease: LeaseId) {
        self.leases.end_proposed(&[lease]);
    }

    /// The commands that are due. The caller reports the accepted ones with `note_proposed`.
    pub(crate) fn due_commands(&mut self, now: Time, state: &State) -> Vec<(Purpose, LogCommand)> {
        let mut due = Vec::new();
        if !self.is_ready(now) {
            return due;
        }

        let time = self.time(now);
        self.timers_held_until.take_if(|until| *until <= now);
        let is_free = |kind| !self.proposed.contains_key(&kind);
        let mut timers = Timers { time, wall_ms: self.wall_ms, is_free: &is_free, due: &mut due };

        mark::reach_when(
            || !self.can_propose(Purpose::Expire) && self.leases.next_end().is_some_and(|end| end <= now),
            CodePath::ExpiryWaits,
        );
        timers.poll(Purpose::Expire, || {
            let leases = self.expired_leases(now, state);
            mark::reach_if(leases.len() > 1, CodePath::ExpirySeveral);
            (!leases.is_empty()).then_some(LogCommand::ExpireLeases { leases })
        });
        state.poll_timers(&mut timers);
        if state.application().is_some() && self.timers_held_until.is_none() {
            timers.poll(Purpose::ApplicationTimers, || {
                state.due_application_timers(time, self.wall_ms, self.keys.spared_until())
            });
        }

        // The proposals below need no deadline of their own: a heartbeat later is soon enough.
        if state.write_level() >= KEYS_LEVEL {
            timers.poll(Purpose::ExpireKeys, || {
                let is_due = self.early_renewals.are_proposed()
                    && self.keys.is_expiry_due(time, state)
                    && !self.early_renewals.awaits_grant(time, state);
                if is_due {
                    self.early_renewals.last_expiry = time;
                }
                is_due.then_some(LogCommand::ExpireKeyLeases)
            });
            timers.poll(Purpose::CompactKeys, || {
                self.keys.compaction_due(time, state).map(|revision| LogCommand::CompactKeys { revision })
            });
        }
        let others = [self.timestamp_bound_due(state), self.members_due(state), self.level_due(state)];
        due.extend(others.into_iter().flatten());

        due.sort_by_key(|(kind, _)| kind.rank());
        due
    }

    /// The leases that have expired; of executors, only as many as one turn can end.
    fn expired_leases(&self, now: Time, state: &State) -> Vec<LeaseId> {
        let mut leases = self.leases.expired(now);

        // Tapes of lower levels must replay as they were recorded.
        if state.feature_level() >= V2_LEVEL {
            let mut effort = 0;
            leases.retain(|lease| {
                let own = state.effort_of_expiry(*lease);
                let has_room = own == 0 || effort < limits::TURN_RECORDS;
                effort += own;
                has_room
            });
        }
        leases
    }

    /// A higher bound for timestamps, if one is due.
    #[must_use]
    pub(crate) fn timestamp_bound_due(&self, state: &State) -> Option<(Purpose, LogCommand)> {
        if state.write_level() < TIMESTAMPS_LEVEL || !self.can_propose(Purpose::Timestamps) {
            return None;
        }

        // A restore needs to know how far the timestamps are ahead of the clock, which each raise records.
        let bound_ms = state.timestamp_bound().unix_ms();
        let known_ms = state.catalog().timestamps_ahead_ms().saturating_add(limits::TIMESTAMP_WINDOW_MS);
        let has_gone_back =
            state.write_level() >= V2_LEVEL && bound_ms.saturating_sub(self.wall_ms) > known_ms;

        let wanted = self.timestamps.due(self.wall_ms, state.timestamp_bound());
        let until_ms = wanted.or(has_gone_back.then_some(bound_ms + 1))?;
        Some((Purpose::Timestamps, LogCommand::RaiseTimestampBound { until_ms }))
    }

    /// The change of the members that is due, if there is one.
    fn members_due(&self, state: &State) -> Option<(Purpose, LogCommand)> {
        let due = match state.members() {
            None if !self.founders.is_empty() => {
                (Purpose::Found, LogCommand::FoundMembers { members: self.founders.clone() })
            }
            Some(members) if members.membership().leaves_itself() => {
                (Purpose::LeaveJoint, LogCommand::LeaveJoint)
            }
            None | Some(_) => return None,
        };
        self.can_propose(due.0).then_some(due)
    }

    /// The level rises as far as all members' programs and the operator allow, and is lowered only by the operator.
    fn level_due(&self, state: &State) -> Option<(Purpose, LogCommand)> {
        let level = state.feature_level();
        let most = state.level_record().most;
        let most = if most == 0 { u32::MAX } else { most };

        // A lower level has no command for the renewals that this leader has acknowledged.
        if most < level && !self.early_renewals.are_proposed() {
            return None;
        }

        let target = match self.known_level {
            _ if most < level => most,
            Some(known) => known.min(most).max(level),
            None => level,
        };
        mark::reach_if(
            self.known_level.is_some_and(|known| known == level) && most > level,
            CodePath::LevelWaits,
        );

        (target != level && self.can_propose(Purpose::Level))
            .then_some((Purpose::Level, LogCommand::SetLevel { level: target }))
    }

    /// Whether this leader proposes what is due: it has applied all entries before its own, and its last proposal was accepted.
    #[must_use]
    pub fn is_ready(&self, now: Time) -> bool {
        self.active && now >= self.resume_at
    }

    /// Whether no proposal of this kind is in flight.
    #[must_use]
    pub(crate) fn can_propose(&self, kind: Purpose) -> bool {
        !self.proposed.contains_key(&kind)
    }

    /// Whether a change of the membership that no client asked for is in flight.
    #[must_use]
    pub(crate) fn is_changing_members(&self) -> bool {
        self.proposed
            .keys()
            .any(|kind| matches!(kind, Purpose::Found | Purpose::LeaveJoint | Purpose::Know(_)))
    }

    /// Notes that Raft has accepted a proposal. Returns an event for each missed lease that it ends.
    pub(crate) fn note_proposed(
        &mut self,
        kind: Purpose,
        command: &LogCommand,
        index: Index,
    ) -> Vec<ClusterEvent> {
        self.proposed.insert(kind, index);
        if kind == Purpose::Timestamps {
            self.timestamps.proposed();
        }

        let LogCommand::ExpireLeases { leases } = command else { return Vec::new() };
        self.leases.end_proposed(leases);
        // A client that vanished is not worth an event.
        let missed = leases.iter().filter(|&&lease| !self.leases.is_session(lease));
        missed.map(|&lease| ClusterEvent::LeaseMissed { lease }).collect()
    }

    /// A proposal was refused, because too much is uncommitted. The next try is when another entry is applied, or a heartbeat
    /// later.
    pub fn not_taken(&mut self, now: Time) {
        self.resume_at = now + self.heartbeat;
    }

    /// The command for an executor's reports that are worth an entry, unless an earlier such command is in flight.
    #[must_use]
    pub(crate) fn attempt_reports(
        &self,
        state: &State,
        request: &pb::HeartbeatRequest,
    ) -> Option<(Purpose, LogCommand)> {
        let executor = ExecutorId(request.executor);
        let kind = Purpose::Report(executor);
        if !self.can_propose(kind) {
            mark::reach(CodePath::ReportWaits);
            return None;
        }

        let reports = state.news(executor, &request.reports);
        let incarnation = Incarnation(request.incarnation);
        (!reports.is_empty()).then_some((kind, LogCommand::ReportAttempts { executor, incarnation, reports }))
    }

    /// Whether the lease of an executor is left to end, because no answer has reached it for as long as a lease lasts. It
    /// keeps sending heartbeats for its tasks with `disconnect`, and would otherwise hold tasks that it never hears of.
    pub(crate) fn lets_lease_end(
        &mut self,
        state: &State,
        executor: &pb::Executor,
        (report, attempts): (Option<&v2::ExecutorReport>, &[pb::AttemptReport]),
        now: Time,
    ) -> bool {
        let id = LeaseId(executor.lease);
        // An executor without a durable identity does not say that it is cut off.
        let order = report.map_or_else(|| state.unheard_order(ExecutorId(executor.id), attempts), |_| None);
        let is_deaf = order.is_some() || report.is_some_and(|report| report.is_cut_off);
        let Some(lease) = state.lease(id).filter(|_| is_deaf && state.write_level() >= IDENTITY_LEVEL) else {
            self.deaf_since.remove(&id);
            return false;
        };

        let since = self.deaf_since.get(&id).filter(|(_, known)| *known == order).map_or(now, |it| it.0);
        self.deaf_since.insert(id, (since, order));
        now.since(since) > Duration::from_millis(lease.ttl_ms)
    }

    /// Whether a heartbeat must not end the absence of its executor, because the log may still lack some of the executor's
    /// results. Their tasks would be placed again at once.
    pub(crate) fn defers_return(
        &mut self,
        state: &State,
        executor: &pb::Executor,
        (report, attempts): (&v2::ExecutorReport, &[pb::AttemptReport]),
    ) -> bool {
        let id = ExecutorId(executor.id);
        if !state.is_cut_off(id) || state.write_level() < IDENTITY_LEVEL {
            return false;
        }

        // A delayed heartbeat may have been sent before the last attempts ended, and its sender may hear no answers.
        let heard_again = self.heard_again.entry(LeaseId(executor.lease)).or_insert(state.index());
        let may_be_delayed = report.seen_index < heard_again.0;
        may_be_delayed || (!self.can_propose(Purpose::Report(id)) && !state.news(id, attempts).is_empty())
    }

    /// The command that records the level which an executor has named, unless the state has it or such a command is in flight.
    pub(crate) fn executor_level(
        &self,
        state: &State,
        (executor, incarnation): (ExecutorId, Incarnation),
        level: u32,
    ) -> Option<(Purpose, LogCommand)> {
        let kind = Purpose::ExecutorLevel(executor);
        let is_news = state.write_level() >= V2_LEVEL
            && (state.executor_level(executor) != Some(level) || state.is_cut_off(executor));

        (is_news && self.can_propose(kind))
            .then_some((kind, LogCommand::KnowExecutor { executor, incarnation, level }))
    }

    /// The command for an executor's news about images, unless such a command is in flight.
    pub(crate) fn images(
        &self,
        state: &State,
        executor: ExecutorId,
        reports: &[v2::ImageReport],
    ) -> Option<(Purpose, LogCommand)> {
        let kind = Purpose::Images(executor);
        let reports = state.image_news(executor, reports);

        let is_due = !reports.is_empty() && state.write_level() >= V2_LEVEL && self.can_propose(kind);
        is_due.then_some((kind, LogCommand::ReportImages { executor, reports }))
    }

    /// The command for the news in an executor's report, unless such a command is in flight.
    pub(crate) fn executor_report(
        &self,
        state: &State,
        (executor, incarnation): (ExecutorId, Incarnation),
        report: &v2::ExecutorReport,
    ) -> Option<(Purpose, LogCommand)> {
        let kind = Purpose::ExecutorReport(executor);
        if state.write_level() < IDENTITY_LEVEL || !self.can_propose(kind) {
            return None;
        }

        let report = Box::new(state.executor_news(executor, report)?);
        Some((kind, LogCommand::ReportExecutor { executor, incarnation, report }))
    }

    /// The command that puts the ticks of heartbeats into their feeds, if they have grown enough and none is in flight.
    pub(crate) fn ticks_due(&self, state: &State, proxies: u64) -> Option<(Purpose, LogCommand)> {
        let kind = Purpose::PublishTicks;
        let is_due = state.catalog().is_tick_due(proxies) && self.can_propose(kind);
        is_due.then(|| (kind, LogCommand::PublishTicks { proxies, writers: self.ticks.of_channels(state) }))
    }

    /// When the leader must act even if no input arrives.
    #[must_use]
    pub fn next_deadline(&self, state: &State) -> Time {
        if !self.active {
            return Time::FAR;
        }

        let lease = if self.can_propose(Purpose::Expire) { self.leases.next_end() } else { None };
        let is_held = |kind| kind == Purpose::ApplicationTimers && self.timers_held_until.is_some();
        let by_time = state
            .next_deadline(&|kind| !self.proposed.contains_key(&kind) && !is_held(kind))
            .map(|time| self.clock.when(time));
        [lease, by_time, self.timers_held_until]
            .into_iter()
            .flatten()
            .min()
            .map_or(Time::FAR, |at| at.max(self.resume_at))
    }

    /// The next call to make, if there is one.
    pub fn next_call(&mut self, state: &State) -> Option<OutgoingCall> {
        if self.active { self.dispatch.next_call(state) } else { None }
    }

    /// A call has ended. Returns a command if the executor refused for good.
    pub(crate) fn finish_call(
        &mut self,
        key: CallKey,
        reply: Option<&pb::ExecutorCallReply>,
    ) -> Option<LogCommand> {
        self.dispatch.done(key, reply)
    }

    /// See [`Fingerprint`].
    pub fn fingerprint(&self, now: Time, print: &mut Fingerprint) {
        print.add((self.term, self.active, &self.dispatch, &self.proposed, self.time(now)));
        print.add_time(self.resume_at);
        self.leases.fingerprint(print);
        self.timestamps.fingerprint(print);
    }

    /// A key above every call key that this leader has used.
    #[must_use]
    pub const fn call_base(&self) -> CallKey {
        self.dispatch.next_key()
    }

    /// The term in which this node leads.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }
}
