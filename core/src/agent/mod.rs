//! The executor's side: it registers, sends heartbeats, runs what the cluster wants, and fences itself. Driven like a
//! [`Node`](crate::Node).
//!
//! An agent opens a session, registers with a new incarnation, and then sends heartbeats. Its right to run tasks ends `ttl`
//! after it *sent* the newest heartbeat that was acknowledged. Then it kills everything, and it registers again only when every
//! process has ended. But if the job of an attempt has a `disconnect` policy, that runs on, and the agent keeps its registration until
//! a master refuses it. The desired set in the answers to heartbeats is the truth; calls only speed it up.
//!
//! Why no attempt starts twice: a desired set that is older than one seen before is ignored; an attempt is forgotten only when
//! a set of its own log index or later no longer names it; and a call that is not newer than the last set starts only what that
//! set names.

mod attempts;
mod calls;
mod desired;
mod handover;
mod health;
mod heartbeat;
mod identity;
mod images;
mod io;
mod keys;
mod readiness;
mod session;
mod shutdown;
#[cfg(test)]
mod tests;
pub mod worker;

pub use identity::{Inventory, Survivor};
pub use io::{ExecutorInput, ExecutorOutput};

// Former names.
#[doc(no_inline)]
pub use self::{ExecutorInput as FullAgentInput, ExecutorOutput as FullAgentOutput};

use crate::{
    config::LeaseTimes,
    limits,
    mark::{self, CodePath},
    random::Rng,
    types::{AttemptId, CallKey, ClusterId, ExecutorId, Incarnation, Index, Now, RequestKey, Term, Time},
};
use attempts::Attempts;
use core::time::Duration;
use heartbeat::Serving;
use identity::Identity;
use quorate_proto::{
    v1::{self as pb, client_request},
    v2,
};
use session::{Joining, Leaving};
use shutdown::Shutdown;
use std::collections::VecDeque;

const PURPOSE_INCARNATION: u64 = 0x61_67_65_6e_74_01;
const PURPOSE_JITTER: u64 = 0x61_67_65_6e_74_02;

/// The settings of an agent.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// The cluster that the executor works for; calls of another are refused. 0 = learn it from the first call.
    pub cluster: ClusterId,
    /// The executor's name.
    pub name: String,
    /// `host:port` where the executor answers `ExecutorService`.
    pub address: String,
    /// The executor's slots: each task takes one or more.
    pub slots: u32,
    /// Labels, sorted by name.
    pub labels: Vec<pb::Pair>,
    /// Names the executor's data directory, so that an operator's drain still holds after a restart; 0 = it has none.
    pub directory: u64,
    /// The time between two heartbeats.
    pub heartbeat: Duration,
    /// Check period, kill time and drift. The ttl and the grace come from the master at registration.
    pub lease: LeaseTimes,
    /// How long the cluster keeps the session in which the agent registers or leaves, in milliseconds; 0 = its default.
    pub session_ms: u64,
}

impl Default for AgentConfig {
    fn default() -> Self {
        Self {
            cluster: ClusterId(0),
            name: String::new(),
            address: String::new(),
            slots: 1,
            labels: Vec::new(),
            directory: 0,
            heartbeat: Duration::from_millis(500),
            lease: LeaseTimes::default(),
            session_ms: 0,
        }
    }
}

/// What happened to the processes of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessEvent {
    /// The attempt's command runs.
    Started,
    /// The command could not be started, and no process is left.
    NotStarted {
        /// The reason.
        message: String,
    },
    /// This executor could not start the attempt, whatever the command is; another executor may. No process is left.
    Unable {
        /// What failed here.
        message: String,
    },
    /// A health check has ended.
    Checked {
        /// Why the check has failed; `None` if it has passed.
        failure: Option<String>,
    },
    /// Every process of the attempt has ended. The fields say how the first one did.
    Ended {
        /// Exited by itself, ended by a signal, or stopped.
        end: pb::AttemptEnd,
        /// Exit code or signal.
        code: i32,
        /// Details for users.
        message: String,
    },
}

/// What a driver hands to [`Agent::step`].
#[derive(Clone, Debug)]
pub enum AgentInput {
    /// The time of `next_deadline` has come.
    Deadline,
    /// A master's answer. `None`: no answer, or no master could be reached.
    Reply {
        /// The key of the [`AgentOutput::Request`].
        key: RequestKey,
        /// The answer.
        reply: Option<Box<pb::ClientReply>>,
    },
    /// A master calls.
    Call {
        /// Comes back with the answer.
        key: CallKey,
        /// What the master asks.
        call: Box<pb::ExecutorCall>,
    },
    /// Something happened to an attempt's processes.
    Process {
        /// The attempt.
        attempt: AttemptId,
        /// What happened.
        event: ProcessEvent,
    },
    /// Shut down: stop all work, deregister the executor, then stop.
    Shutdown,
}

/// What a driver takes from [`Agent::poll_output`].
#[derive(Clone, Debug)]
pub enum AgentOutput {
    /// Send this to any master; report its answer with `Reply`, or `None` after `timeout`.
    Request {
        /// Comes back with the reply.
        key: RequestKey,
        /// What to ask.
        request: Box<pb::ClientRequest>,
        /// How long to wait.
        timeout: Duration,
    },
    /// Answer a master's call.
    CallReply {
        /// The call.
        key: CallKey,
        /// Its answer.
        reply: Box<pb::ExecutorCallReply>,
    },
    /// Start an attempt under a guard that kills it at `deadline` if it is not extended before.
    Start {
        /// The attempt.
        attempt: AttemptId,
        /// What to run.
        specification: Box<pb::JobSpecification>,
        /// By the agent's clock.
        deadline: Time,
    },
    /// Run the health check of an attempt once, and report `Checked` within its timeout.
    Check {
        /// The attempt.
        attempt: AttemptId,
    },
    /// Ask an attempt's processes to end.
    Terminate {
        /// The attempt.
        attempt: AttemptId,
    },
    /// Kill all processes of an attempt.
    Kill {
        /// The attempt.
        attempt: AttemptId,
    },
    /// The master no longer names this attempt, and no process of it runs: its output and other remains may be deleted.
    Forget {
        /// The attempt.
        attempt: AttemptId,
    },
    /// Tell every guard its new deadline.
    Extend {
        /// By the agent's clock.
        deadline: Time,
    },
    /// An event for the log that operators read.
    Trace(AgentTrace),
    /// All work has stopped, and the executor has left the cluster: the process may end.
    Stop,
}

/// What happened to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentTrace {
    /// The agent is registered.
    Registered {
        /// The id that the cluster has given it.
        executor: ExecutorId,
    },
    /// The agent lost its lease, or could not renew it: all work is being killed.
    Fenced {
        /// How the lease was lost.
        reason: String,
    },
    /// The cluster refused to register or to deregister the agent, which tries again.
    Refused {
        /// The refusal's code.
        code: pb::RefusalCode,
        /// The refusal's text.
        message: String,
    },
    /// A desired set that no correct master sends was ignored.
    BadSet {
        /// What is wrong with the set.
        message: String,
    },
}

/// An executor's state machine. Reports every attempt until the master's desired set no longer names it.
///
/// ```
/// use quorate_core::agent::{Agent, AgentConfig, AgentInput, AgentOutput};
/// use quorate_core::types::Now;
///
/// let config = AgentConfig { name: "a".into(), address: "127.0.0.1:9".into(), ..AgentConfig::default() };
/// let mut agent = Agent::new(config, 7, Now::default());
/// agent.step(Now::default(), AgentInput::Deadline);
/// while let Some(output) = agent.poll_output() {
///     assert!(matches!(output, AgentOutput::Request { .. })); // It asks for a session.
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Agent {
    config: AgentConfig,
    incarnations: Rng,
    jitter: Rng,
    outputs: VecDeque<ExecutorOutput>,
    /// The driver starts attempts with the tails of their jobs. See [`start`](Self::start).
    takes_tails: bool,
    last_key: RequestKey,
    stage: Stage,
    attempts: Attempts,
    /// The measurement that no heartbeat has carried yet.
    measured: Option<v2::Measurement>,
    shutdown: Option<Shutdown>,
    identity: Option<Identity>,
    /// The cluster that the agent works for, from the configuration or from the first call to this incarnation.
    cluster: ClusterId,
    /// The highest term that a call has named.
    term: Term,
    /// Earlier registrations of this process whose work has ended, the newest last.
    past: VecDeque<(ExecutorId, Incarnation)>,
}

/// The stages of an agent's life.
#[derive(Clone, Debug)]
enum Stage {
    Joining(Joining),
    Serving(Serving),
    /// The lease is lost: waits until every process has ended.
    Fenced {
        executor: ExecutorId,
        incarnation: Incarnation,
    },
    Leaving(Leaving),
    Stopped,
}

impl Agent {
    /// Like [`start`](Self::start), for a driver that knows only [`AgentOutput`]. Such an agent reports no
    /// feature level, and so gets no tasks of jobs with extension fields.
    #[must_use]
    pub fn new(config: AgentConfig, seed: u64, now: Now) -> Self {
        let mut incarnations = Rng::new(seed, PURPOSE_INCARNATION);
        let joining = Joining::new(&mut incarnations, now.time);
        let mut agent = Self {
            cluster: config.cluster,
            config,
            incarnations,
            jitter: Rng::new(seed, PURPOSE_JITTER),
            outputs: VecDeque::new(),
            takes_tails: false,
            last_key: RequestKey(0),
            stage: Stage::Joining(joining),
            attempts: Attempts::default(),
            measured: None,
            shutdown: None,
            identity: None,
            term: Term(0),
            past: VecDeque::new(),
        };

        agent.settle(now.time);
        agent
    }

    /// Starts without an id; the first output asks for one. Two runs of one executor need two seeds, because
    /// the incarnation is drawn from the seed.
    #[must_use]
    pub fn start(config: AgentConfig, seed: u64, now: Now) -> Self {
        Self { takes_tails: true, ..Self::new(config, seed, now) }
    }

    /// Handles one input. Drain [`next_output`](Self::next_output) before the next.
    pub fn process(&mut self, now: Now, input: ExecutorInput) {
        let now = now.time;
        // The lease is checked first: an input that arrives after the deadline must not start or renew anything.
        self.check_lease(now);

        match input {
            ExecutorInput::Released(input) => self.on_basic_input(now, input),
            ExecutorInput::Reply { key, reply } => {
                let (reply, tail) = reply.map(|reply| reply.into_parts()).unzip();
                self.on_reply(now, key, reply, &tail.unwrap_or_default());
            }
            ExecutorInput::Measured(measured) => self.measured = Some(*measured),
            ExecutorInput::Fetched { attempt, order, digest } => self.on_fetched(attempt, order, digest),
            ExecutorInput::PreDispatch { key, request } => self.on_pre_dispatch(now, key, *request),
            ExecutorInput::ReadinessChecked { attempt, failure } => {
                let is_news = self.attempts.readiness_checked(now, &attempt, failure.as_deref());
                self.note_news(is_news);
            }
            ExecutorInput::VolumeDeleted { volume, outcome } => self.on_volume_deleted(&volume, outcome),
            ExecutorInput::ShutdownForRestart => self.on_shutdown(now, true),
        }

        self.check_lease(now);
        self.settle(now);
    }

    /// The next output, until there is none.
    pub fn next_output(&mut self) -> Option<ExecutorOutput> {
        self.outputs.pop_front()
    }

    /// When to step with `Deadline`. A driver whose timers stop while its machine is suspended steps every
    /// `lease.check` besides.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let stage = match &self.stage {
            Stage::Joining(joining) => joining.request.due().filter(|_| self.may_join()),
            Stage::Serving(serving) => {
                [Some(serving.due(&self.config)), self.report_until(), self.drain_deadline()]
                    .into_iter()
                    .flatten()
                    .min()
            }
            Stage::Leaving(leaving) => Some(leaving.until.min(leaving.request.due().unwrap_or(Time::FAR))),
            Stage::Fenced { .. } | Stage::Stopped => None,
        };
        let restart = self.restarts_locally().then(|| self.attempts.restart_due(self.config.slots)).flatten();
        stage.into_iter().chain(self.attempts.due()).chain(restart).min()
    }

    /// The executor's id, once it is registered.
    #[must_use]
    pub fn executor(&self) -> Option<ExecutorId> {
        match &self.stage {
            Stage::Serving(serving) => Some(serving.executor),
            Stage::Leaving(leaving) => Some(leaving.executor),
            Stage::Joining(_) | Stage::Fenced { .. } | Stage::Stopped => None,
        }
    }

    /// The incarnation that the executor is registered as, or registers as.
    #[must_use]
    pub fn incarnation(&self) -> Option<Incarnation> {
        match &self.stage {
            Stage::Joining(joining) => Some(joining.incarnation),
            Stage::Serving(serving) => Some(serving.incarnation),
            Stage::Fenced { incarnation, .. } => Some(*incarnation),
            Stage::Leaving(leaving) => Some(leaving.incarnation),
            Stage::Stopped => None,
        }
    }

    /// When the right to run tasks ends, by the agent's clock. `None` while the agent has no such right.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        match &self.stage {
            Stage::Serving(serving) => Some(serving.deadline.end()),
            Stage::Joining(_) | Stage::Fenced { .. } | Stage::Leaving(_) | Stage::Stopped => None,
        }
    }

    /// Whether the agent lost its lease and has not registered again.
    #[must_use]
    pub const fn fenced(&self) -> bool {
        matches!(self.stage, Stage::Fenced { .. })
    }

    /// Whether its lease has ended, and it runs on with the attempts whose jobs have chosen that.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        matches!(&self.stage, Stage::Serving(serving) if serving.is_cut_off())
    }

    fn restarts_locally(&self) -> bool {
        (self.is_cut_off() || matches!(self.stage, Stage::Joining(_))) && !self.is_leaving()
    }

    const fn is_leaving(&self) -> bool {
        self.shutdown.is_some()
    }

    fn may_join(&self) -> bool {
        !self.is_leaving() && self.attempts.has_only_survivors()
    }

    /// Every attempt that the agent holds, in order, with the phase that it would report.
    pub fn attempts(&self) -> impl Iterator<Item = (AttemptId, pb::AttemptPhase)> + '_ {
        self.attempts.iter().map(|(id, attempt)| (id.clone(), attempt.phase()))
    }

    fn on_basic_input(&mut self, now: Time, input: AgentInput) {
        match input {
            AgentInput::Deadline => {}
            AgentInput::Reply { key, reply } => {
                self.on_reply(now, key, reply.map(|reply| *reply), &v2::ReplyTail::default());
            }
            AgentInput::Call { key, call } => self.on_call(now, key, *call),
            AgentInput::Process { attempt, event } => self.on_process(now, &attempt, event),
            AgentInput::Shutdown => self.on_shutdown(now, false),
        }
    }

    fn on_reply(&mut self, now: Time, key: RequestKey, reply: Option<pb::ClientReply>, tail: &v2::ReplyTail) {
        match self.stage {
            Stage::Joining(_) => self.on_join_reply(now, key, reply),
            Stage::Serving(_) => self.on_heartbeat_reply(now, key, reply, tail),
            Stage::Leaving(_) => self.on_leave_reply(now, key, reply),
            Stage::Fenced { .. } | Stage::Stopped => {}
        }
    }

    fn on_process(&mut self, now: Time, attempt: &AttemptId, event: ProcessEvent) {
        if event.shows_start() {
            self.note_volumes(attempt);
        }
        let is_news = self.attempts.happened(now, attempt, event, &mut self.outputs);
        self.note_news(is_news);
    }

    /// Has the next heartbeat sent early if there is something new to report.
    const fn note_news(&mut self, is_news: bool) {
        if let Stage::Serving(serving) = &mut self.stage {
            serving.changed |= is_news;
        }
    }

    /// Does what is due, and moves to the next stage when this one is over.
    fn settle(&mut self, now: Time) {
        self.attempts.expire(now, &mut self.outputs);
        if self.restarts_locally() {
            self.attempts.restart_failed(now, self.config.slots, &mut self.outputs);
        }
        self.stop_for_shutdown(now);
        self.attempts.save_results(&mut self.outputs);

        let idle = self.attempts.is_idle(self.spared());
        let is_leaving = self.is_leaving();
        match &mut self.stage {
            Stage::Joining(_) if is_leaving && idle => {
                mark::reach(CodePath::AgentEndsUnregistered);
                self.stop();
            }
            Stage::Joining(_) => self.join(now),
            Stage::Serving(_) if is_leaving && idle => self.report_then_leave(now),
            Stage::Serving(serving) => {
                // Until the first desired set, surviving attempts may use what the masters have given to others.
                if serving.seen != Index(0) || !self.attempts.has_adopted() {
                    self.attempts.start_ready(now, serving.deadline.end(), &mut self.outputs);
                }
                self.heartbeat(now);
            }
            Stage::Fenced { executor, incarnation } if idle => {
                let former = (*executor, *incarnation);
                self.rejoin(now, former);
            }
            Stage::Leaving(_) => self.leave(now),
            Stage::Fenced { .. } | Stage::Stopped => {}
        }
    }

    /// Every process of a lost registration has ended: registers again.
    fn rejoin(&mut self, now: Time, former: (ExecutorId, Incarnation)) {
        self.attempts.clear(&mut self.outputs);
        if self.past.len() >= limits::PAST_INCARNATIONS {
            self.past.pop_front();
        }
        self.past.push_back(former);

        if self.is_leaving() {
            mark::reach(CodePath::AgentEndsFenced);
            return self.stop();
        }

        self.stage = Stage::Joining(Joining::new(&mut self.incarnations, now));
        self.join(now);
    }

    fn stop(&mut self) {
        self.attempts.save_results(&mut self.outputs);
        self.attempts.clear(&mut self.outputs);
        self.stage = Stage::Stopped;
        self.outputs.push_back(AgentOutput::Stop.into());
    }

    /// Queues a request to a master, and returns the key that its reply will carry.
    fn ask(&mut self, body: client_request::Body, timeout: Duration) -> RequestKey {
        self.last_key = self.last_key.next();
        let request = Box::new(pb::ClientRequest { body: Some(body) });
        self.outputs.push_back(AgentOutput::Request { key: self.last_key, request, timeout }.into());
        self.last_key
    }

    /// Like [`ask`](Self::ask), for a request of `quorate.v2`.
    fn ask_v2(&mut self, request: v2::Request, timeout: Duration) -> RequestKey {
        self.last_key = self.last_key.next();
        let request = Box::new(request);
        self.outputs.push_back(ExecutorOutput::Request { key: self.last_key, request, timeout });
        self.last_key
    }

    fn trace(&mut self, event: AgentTrace) {
        self.outputs.push_back(AgentOutput::Trace(event).into());
    }
}
