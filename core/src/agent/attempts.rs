//! The attempts that an agent holds, and the state of each.

mod cut_off;
mod durable;
mod events;
mod handover;

pub(super) use handover::HandedAttempt;

use super::{AgentOutput, ExecutorOutput, health::Health, keys::attempt_key, readiness::Readiness};
use crate::{
    limits,
    mark::{self, CodePath},
    offer::NEVER_STARTED,
    types::{AttemptId, Epoch, Index, TaskKey, Time},
};
use core::time::Duration;
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, VecDeque};

use cut_off::Restarts;
use durable::Results;

/// What an attempt is started with.
#[derive(Clone, Debug)]
pub(super) struct Launch {
    specification: Box<pb::JobSpecification>,
    /// The options of its job that the specification has no field for.
    tail: Option<Box<v2::JobDefinition>>,
}

impl Launch {
    pub(super) fn new(specification: pb::JobSpecification, tail: Option<v2::JobDefinition>) -> Self {
        Self { specification: Box::new(specification), tail: tail.map(Box::new) }
    }

    /// Whether the attempt needs no lease once it has started.
    fn outlives_lease(&self) -> bool {
        self.tail.as_ref().is_some_and(|tail| tail.disconnect.is_some())
    }

    fn start(self, attempt: AttemptId, deadline: Time) -> ExecutorOutput {
        let deadline = if self.outlives_lease() { Time::FAR } else { deadline };
        let Self { specification, tail } = self;
        match tail {
            Some(tail) => ExecutorOutput::Start { attempt, specification, tail, deadline },
            None => AgentOutput::Start { attempt, specification, deadline }.into(),
        }
    }
}

/// One attempt to run a task on this executor.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    state: AttemptState,
    slots: u32,
    stop_timeout: Duration,
    /// How long a healthy attempt goes on after it was asked to end.
    stop_delay: Duration,
    is_system: bool,
    /// `None`: it was stopped before it was known.
    launch: Option<Launch>,
    /// The newest log index at which the attempt is known to be desired. An older set that does not name it is ignored.
    pub(super) index: Index,
    /// Whether the newest set of that index or later names the attempt. If not, it is forgotten once its processes have ended.
    named: bool,
    /// Whether `Start` was issued.
    started: bool,
    /// Whether the attempt was asked to end before it ended by itself.
    stopped: bool,
    /// It was killed because the lease has ended, and had not been asked to end before.
    is_fenced: bool,
    health: Option<Health>,
    readiness: Option<Readiness>,
    /// Set once the health checks have failed: the reason with which the attempt ends as a failure.
    health_failure: Option<String>,
    restarts: Restarts,
}

#[derive(Clone, Debug)]
enum AttemptState {
    /// No process runs yet. The attempt is forgotten at `until`, unless it is confirmed: then it starts as soon as possible.
    Parked {
        until: Time,
        confirmed: bool,
    },
    Starting,
    Running,
    /// It is reported as stopping, and serves those who have not heard so yet.
    Lingering {
        until: Time,
    },
    Terminating {
        kill_at: Time,
    },
    Killed,
    Ended {
        end: pb::AttemptEnd,
        code: i32,
        message: String,
    },
}

impl Attempt {
    fn parked(launch: Launch, index: Index, until: Time) -> Self {
        let specification = &launch.specification;
        let extension = extension_of(specification);
        let stop_ms = match specification.stop_timeout_ms {
            0 => limits::STOP_TIMEOUT_MS.1,
            stated => stated.min(limits::STOP_TIMEOUT_MS.0),
        };
        Self {
            state: AttemptState::Parked { until, confirmed: false },
            slots: slots_of(specification),
            stop_timeout: Duration::from_millis(stop_ms),
            stop_delay: Duration::from_millis(limits::STOP_TIMEOUT_MS.0.min(extension.stop_delay_ms)),
            is_system: extension.system,
            health: specification.options().health.as_ref().map(Health::new),
            readiness: launch.tail.as_ref().and_then(|tail| tail.readiness.as_deref()).map(Readiness::new),
            health_failure: None,
            is_fenced: false,
            restarts: Restarts::default(),
            launch: Some(launch),
            index,
            named: true,
            started: false,
            stopped: false,
        }
    }

    /// Whether processes of the attempt may exist.
    fn is_live(&self) -> bool {
        match self.state {
            AttemptState::Starting
            | AttemptState::Running
            | AttemptState::Lingering { .. }
            | AttemptState::Terminating { .. }
            | AttemptState::Killed => true,
            AttemptState::Parked { .. } | AttemptState::Ended { .. } => false,
        }
    }

    fn is_ended(&self) -> bool {
        matches!(self.state, AttemptState::Ended { .. })
    }

    fn is_batch(&self) -> bool {
        self.launch.as_ref().is_some_and(|launch| launch.specification.r#type() == pb::JobType::Batch)
    }

    /// Whether a shutdown leaves the attempt running for now.
    fn is_spared(&self, spared: Spared) -> bool {
        // Its command may have begun, and it will survive as soon as its guard has reported that.
        let is_starting =
            matches!(self.state, AttemptState::Starting) && self.runs_on() && spared.start_first;
        (spared.survivors && (self.survives_restart() || is_starting)) || self.awaits_replacement(spared)
    }

    fn survives_restart(&self) -> bool {
        matches!(self.state, AttemptState::Running) && self.runs_on()
    }

    fn awaits_replacement(&self, spared: Spared) -> bool {
        let starts_first =
            || self.launch.as_ref().and_then(|it| it.tail.as_ref()).is_some_and(|it| it.starts_first());
        spared.start_first && self.is_healthy() && starts_first()
    }

    pub(super) fn phase(&self) -> pb::AttemptPhase {
        match self.state {
            // A starting attempt counts as running only when its guard says so.
            AttemptState::Parked { .. } | AttemptState::Starting => pb::AttemptPhase::Parked,
            AttemptState::Running if self.health.as_ref().is_some_and(|it| !it.has_passed) => {
                pb::AttemptPhase::Starting
            }
            AttemptState::Running if self.readiness.as_ref().is_some_and(|it| !it.was_ready) => {
                pb::AttemptPhase::Starting
            }
            AttemptState::Running => pb::AttemptPhase::Running,
            AttemptState::Lingering { .. } | AttemptState::Terminating { .. } | AttemptState::Killed => {
                pb::AttemptPhase::Stopping
            }
            AttemptState::Ended { .. } => pb::AttemptPhase::Ended,
        }
    }

    fn report(&self, id: &AttemptId) -> pb::AttemptReport {
        let mut report = pb::AttemptReport {
            attempt: Some(attempt_key(id)),
            phase: self.phase().into(),
            ..Default::default()
        };
        if let AttemptState::Ended { end, code, message } = &self.state {
            report.end = (*end).into();
            report.code = *code;
            report.message.clone_from(message);
        }
        report
    }

    /// Whether the attempt has passed its health checks so far, if it has any.
    fn is_healthy(&self) -> bool {
        self.phase() == pb::AttemptPhase::Running && self.health_failure.is_none()
    }

    /// Sends SIGTERM, and begins the stop timeout.
    fn terminate(&mut self, id: &AttemptId, now: Time, outputs: &mut Outputs) {
        self.state = AttemptState::Terminating { kill_at: now + self.stop_timeout };
        outputs.push_back(AgentOutput::Terminate { attempt: id.clone() }.into());
    }

    /// Records the end of the attempt, with the message cut to its limit.
    fn end(&mut self, end: pb::AttemptEnd, code: i32, message: &str) {
        let mut cut = message.len().min(limits::MESSAGE_BYTES);
        mark::reach_if(cut < message.len(), CodePath::MessageCut);
        while !message.is_char_boundary(cut) {
            cut -= 1;
        }

        self.state = AttemptState::Ended { end, code, message: message[..cut].to_owned() };
    }
}

/// The slots that an attempt of this specification takes.
pub(super) fn slots_of(specification: &pb::JobSpecification) -> u32 {
    specification.slots_per_task.max(1)
}

#[allow(clippy::disallowed_methods, reason = "an attempt arrives in the released encoding")]
fn extension_of(specification: &pb::JobSpecification) -> pb::JobExtension {
    specification.options().extension()
}

type Outputs = VecDeque<ExecutorOutput>;

/// All attempts that an agent holds: at most [`limits::HEARTBEAT_REPORTS`].
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    all: BTreeMap<AttemptId, Attempt>,
    /// `None`: the agent has no durable identity.
    results: Option<Results>,
}

/// The attempts that a shutdown does not stop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spared {
    /// Those with `disconnect`, which the executor's next process adopts.
    pub(super) survivors: bool,
    /// The healthy ones of start-first services, which the masters stop when they are replaced. For as long, the shutdown
    /// also waits for survivors that are still starting.
    pub(super) start_first: bool,
}

impl Attempts {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.all.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.all.len() >= limits::HEARTBEAT_REPORTS
    }

    pub(super) fn knows(&self, id: &AttemptId) -> bool {
        self.all.contains_key(id)
    }

    pub(super) fn any_live(&self) -> bool {
        self.all.values().any(Attempt::is_live)
    }

    /// Whether the agent can end: only attempts that survive it have processes.
    pub(super) fn is_idle(&self, spared: Spared) -> bool {
        self.all.values().all(|it| !it.is_live() || (spared.survivors && it.survives_restart()))
    }

    pub(super) fn any_ended(&self) -> bool {
        self.all.values().any(Attempt::is_ended)
    }

    /// The slots of all attempts that have not ended.
    pub(super) fn slots_used(&self) -> u64 {
        self.all.values().filter(|attempt| !attempt.is_ended()).map(|attempt| u64::from(attempt.slots)).sum()
    }

    /// The newest attempt of a task that is known here.
    pub(super) fn newest(&self, task: &TaskKey) -> Option<Epoch> {
        let first = AttemptId { task: task.clone(), epoch: Epoch(0) };
        let last = Epoch(u64::MAX);
        let last = AttemptId { task: task.clone(), epoch: last };
        self.all.range(first..=last).next_back().map(|(id, _)| id.epoch)
    }

    /// One report for each attempt.
    pub(super) fn reports(&self) -> Vec<pb::AttemptReport> {
        self.all.iter().map(|(id, attempt)| attempt.report(id)).collect()
    }

    /// Parks a new attempt. Older attempts of its task are killed, or forgotten if they were only parked.
    pub(super) fn park(
        &mut self,
        id: AttemptId,
        launch: Launch,
        index: Index,
        until: Time,
        outputs: &mut Outputs,
    ) {
        let first = AttemptId { task: id.task.clone(), epoch: Epoch(0) };
        let older: Vec<AttemptId> = self.all.range(first..id.clone()).map(|(id, _)| id.clone()).collect();
        for older in older {
            if self.all.get(&older).is_some_and(Attempt::is_live) {
                mark::reach(CodePath::OlderKilled);
                self.kill(&older, outputs);
            } else if self.all.get(&older).is_some_and(|attempt| !attempt.is_ended()) {
                mark::reach(CodePath::OlderUnparked);
                self.all.remove(&older);
            }
        }

        let attempt = Attempt::parked(launch, index, until);
        self.all.insert(id, attempt);
    }

    /// Records an attempt that was stopped before it was known here, so that it never starts.
    pub(super) fn record_never_started(&mut self, id: AttemptId, index: Index) {
        let mut attempt = Attempt {
            state: AttemptState::Killed,
            slots: 0,
            stop_timeout: Duration::ZERO,
            stop_delay: Duration::ZERO,
            is_system: false,
            health: None,
            readiness: None,
            is_fenced: false,
            health_failure: None,
            restarts: Restarts::default(),
            launch: None,
            index,
            named: true,
            started: false,
            stopped: true,
        };
        attempt.end(pb::AttemptEnd::Stopped, 0, NEVER_STARTED);
        self.all.insert(id, attempt);
    }

    /// Notes that a desired set or a call of this log index names the attempt.
    pub(super) fn desired_at(&mut self, id: &AttemptId, index: Index) {
        if let Some(attempt) = self.all.get_mut(id) {
            attempt.index = attempt.index.max(index);
            attempt.named = true;
        }
    }

    /// Allows a parked attempt to start, which it does as soon as no process of an older attempt is left.
    pub(super) fn confirm(&mut self, id: &AttemptId) {
        if let Some(Attempt { state: AttemptState::Parked { confirmed, .. }, .. }) = self.all.get_mut(id) {
            *confirmed = true;
        }
    }

    /// Starts confirmed attempts, unless an older attempt of the same task, or another user of its volumes, still runs.
    pub(super) fn start_ready(&mut self, now: Time, deadline: Time, outputs: &mut Outputs) {
        if now >= deadline {
            mark::reach(CodePath::StartWithoutLease);
            return;
        }

        let ready: Vec<AttemptId> = self
            .all
            .iter()
            .filter(|(_, attempt)| matches!(attempt.state, AttemptState::Parked { confirmed: true, .. }))
            .map(|(id, _)| id.clone())
            .collect();

        for id in ready {
            let first = AttemptId { task: id.task.clone(), epoch: Epoch(0) };
            let older_lives = self.all.range(first..id.clone()).any(|(_, older)| older.is_live());
            if older_lives || self.are_volumes_taken(&id) {
                mark::reach(CodePath::StartWaits);
                continue;
            }

            let Some(attempt) = self.all.get_mut(&id) else { continue };
            let Some(launch) = attempt.launch.clone() else { continue };
            attempt.state = AttemptState::Starting;
            attempt.started = true;
            outputs.push_back(launch.start(id, deadline));
        }
    }

    /// Asks an attempt to end; it is killed after its stop delay and timeout. Returns whether there is something new to report.
    pub(super) fn stop(&mut self, id: &AttemptId, now: Time, outputs: &mut Outputs) -> bool {
        let Some(attempt) = self.all.get_mut(id) else { return false };
        match attempt.state {
            AttemptState::Parked { .. } => {
                mark::reach(CodePath::StoppedParked);
                attempt.stopped = true;
                attempt.end(pb::AttemptEnd::Stopped, 0, NEVER_STARTED);
                true
            }
            AttemptState::Running if attempt.is_healthy() && !attempt.stop_delay.is_zero() => {
                attempt.stopped = true;
                attempt.state = AttemptState::Lingering { until: now + attempt.stop_delay };
                true
            }
            AttemptState::Starting | AttemptState::Running => {
                mark::reach_if(matches!(attempt.state, AttemptState::Starting), CodePath::StoppedStarting);
                attempt.stopped = true;
                attempt.terminate(id, now, outputs);
                true
            }
            AttemptState::Lingering { .. }
            | AttemptState::Terminating { .. }
            | AttemptState::Killed
            | AttemptState::Ended { .. } => false,
        }
    }

    /// Asks all attempts to end. Those of system jobs serve the others, and so wait for them. Returns whether there is something new
    /// to report.
    pub(super) fn stop_all(&mut self, now: Time, spared: Spared, outputs: &mut Outputs) -> bool {
        let mut ending = self.all.values().filter(|it| !(spared.survivors && it.survives_restart()));
        let has_others = ending.any(|attempt| attempt.is_live() && !attempt.is_system);
        let waits = |it: &Attempt| it.is_spared(spared) || (has_others && it.is_system && it.is_live());
        let due = self.all.iter().filter(|(_, attempt)| !waits(attempt));

        let mut has_news = false;
        for id in Vec::from_iter(due.map(|(id, _)| id.clone())) {
            has_news |= self.stop(&id, now, outputs);
        }
        has_news
    }

    /// Records an attempt that this executor will not start, so that the masters send it no more for a while.
    pub(super) fn give_back(&mut self, id: &AttemptId, index: Index, why: &str) {
        self.record_never_started(id.clone(), index);
        if let Some(attempt) = self.all.get_mut(id) {
            attempt.end(pb::AttemptEnd::NotStarted, limits::EXECUTOR_UNABLE, why);
        }
    }

    fn kill(&mut self, id: &AttemptId, outputs: &mut Outputs) {
        if let Some(attempt) = self.all.get_mut(id)
            && attempt.is_live()
            && !matches!(attempt.state, AttemptState::Killed)
        {
            attempt.stopped = true;
            attempt.state = AttemptState::Killed;
            outputs.push_back(AgentOutput::Kill { attempt: id.clone() }.into());
        }
    }

    /// Kills an attempt because its executor has lost its lease.
    fn fence(&mut self, id: &AttemptId, outputs: &mut Outputs) {
        if let Some(attempt) = self.all.get_mut(id) {
            attempt.is_fenced |= attempt.is_live() && !attempt.stopped;
        }
        self.kill(id, outputs);
    }

    /// The registration is lost: ends all attempts, and forgets those that have no processes. Their results stay.
    pub(super) fn abandon_all(&mut self, now: Time, outputs: &mut Outputs) {
        for id in Vec::from_iter(self.all.keys().cloned()) {
            let attempt = self.all.get_mut(&id).expect("the attempt was just listed");
            // An attempt with `disconnect` may run beside its replacement, so it has time to stop gracefully.
            if self.results.is_some() && attempt.survives_restart() {
                attempt.stopped = true;
                attempt.named = false;
                attempt.terminate(&id, now, outputs);
            } else {
                self.fence(&id, outputs);
                self.discard(&id, outputs);
            }
        }
    }

    /// The masters no longer desire an attempt, and have no use for its result.
    pub(super) fn drop(&mut self, id: &AttemptId, outputs: &mut Outputs) {
        self.results.iter_mut().for_each(|results| results.acknowledge(id));
        self.discard(id, outputs);
    }

    /// Kills an attempt, and forgets it when its processes have ended.
    fn discard(&mut self, id: &AttemptId, outputs: &mut Outputs) {
        if self.all.get(id).is_some_and(Attempt::is_live) {
            self.kill(id, outputs);
            if let Some(attempt) = self.all.get_mut(id) {
                attempt.named = false;
            }
        } else {
            self.forget(id, outputs);
        }
    }

    fn forget(&mut self, id: &AttemptId, outputs: &mut Outputs) {
        if self.all.remove(id).is_some_and(|attempt| attempt.started) {
            outputs.push_back(AgentOutput::Forget { attempt: id.clone() }.into());
        }
    }

    /// Forgets all attempts. Only those that survive the executor may have processes left, and their remains stay.
    pub(super) fn clear(&mut self, outputs: &mut Outputs) {
        for (id, attempt) in core::mem::take(&mut self.all) {
            if attempt.started && !attempt.is_live() {
                outputs.push_back(AgentOutput::Forget { attempt: id }.into());
            }
        }
    }
}
