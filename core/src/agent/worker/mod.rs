//! The side of a migration worker: it registers, sends heartbeats, runs what the last answer names, and fences itself. Driven
//! like a [`Node`](crate::Node).
//!
//! One request is open at a time, and only its answer counts, so assignments never go back. The right to run them ends `ttl`
//! after the heartbeat was *sent*. A unit that does not stop soon after that ends with the process: see [`WorkerOutput::Abort`].

mod event;
mod io;
#[cfg(test)]
mod tests;
mod units;
mod work;

pub use io::{MigrationWorkerInput, MigrationWorkerOutput};

// Former names.
#[doc(no_inline)]
pub use self::{MigrationWorkerInput as FullWorkerInput, MigrationWorkerOutput as FullWorkerOutput};

pub use work::{UnitEnd, UnitId, Work};

use crate::{
    command::sources,
    limits::{UNIT_STOP_MS, WORKER_HEARTBEAT_MS, WORKER_STOP_MS, WORKER_TTL_MS},
    types::Time,
};
use core::time::Duration;
use event::Event;
use pb::{RefusalCode, client_reply::Body as Reply, client_request::Body as Request};
use quorate_base::lease::LeaseDeadline;
use quorate_proto::{v1 as pb, v2};
use std::collections::VecDeque;
use units::Units;

const HEARTBEAT: Duration = Duration::from_millis(WORKER_HEARTBEAT_MS);
/// How long units have to stop once the lease is lost. The other half of `WORKER_STOP_MS` is for the process to end.
const FENCE: Duration = Duration::from_millis(WORKER_STOP_MS / 2);
/// The longest wait for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(WORKER_TTL_MS.2 / 2);

/// What happens to a worker.
#[derive(Clone, Debug)]
pub enum WorkerInput {
    /// The time of [`Worker::next_deadline`] has come.
    Deadline,
    /// The answer to the request of this number; `None` if there will be none.
    Answer(u64, Option<Box<Reply>>),
    /// A unit has claimed its target, and reports its position.
    Progress {
        /// The unit.
        unit: UnitId,
        /// How far the unit has come, as a text for people.
        position: String,
        /// The unit's load is done, and no longer needs this worker's disk.
        loaded: bool,
    },
    /// A unit has ended.
    Ended(UnitId, UnitEnd),
    /// Stop everything, and leave the cluster.
    Leave,
}

/// What the driver has to do.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkerOutput {
    /// Send this request to a master; the one before it is given up.
    Ask(u64, Box<Request>),
    /// Start a relay or a subtask. It must end with [`WorkerInput::Ended`].
    Start(UnitId, Box<Work>),
    /// Ask a unit to stop.
    Stop(UnitId),
    /// A unit has not stopped in time, and another worker may get its source: end the process at once.
    Abort(String),
    /// Nothing runs, and nothing more will happen. With a refusal if asking again would not help.
    Done(Option<pb::Refusal>),
}

/// One process of a migration worker.
#[derive(Clone, Debug)]
pub struct Worker {
    registration: pb::RegisterWorkerRequest,
    is_registered: bool,
    /// The number of the last request.
    asked: u64,
    /// When the last request was sent, while it is open.
    sent: Option<Time>,
    next_request: Time,
    assignment: pb::WorkerAssignment,
    /// The orders that came with the assignment.
    orders: Vec<v2::Order>,
    /// The driver's units obey orders. See [`start`](Self::start).
    takes_orders: bool,
    /// `None`: the worker has no right to run anything.
    leased_until: Option<LeaseDeadline>,
    units: Units,
    phase: Phase,
    /// A refusal that asking again would not change: the worker ends with it.
    refusal: Option<pb::Refusal>,
    outputs: VecDeque<MigrationWorkerOutput>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    /// The worker waits until its units have stopped.
    Stopping,
    /// The worker has told the cluster that it leaves.
    Leaving,
    Done,
}

impl Worker {
    /// Like [`start`](Self::start), for a driver that knows only [`WorkerOutput`]. Such a worker takes no
    /// orders, and reports its progress only as text.
    #[must_use]
    pub fn new(registration: pb::RegisterWorkerRequest, now: Time) -> Self {
        Self {
            registration,
            is_registered: false,
            asked: 0,
            sent: None,
            next_request: now,
            assignment: pb::WorkerAssignment::default(),
            orders: Vec::new(),
            takes_orders: false,
            leased_until: None,
            units: Units::default(),
            phase: Phase::Serving,
            refusal: None,
            outputs: VecDeque::new(),
        }
    }

    /// A worker that is about to register. Its subtasks must obey the orders that they are started with.
    #[must_use]
    pub fn start(registration: pb::RegisterWorkerRequest, now: Time) -> Self {
        Self { takes_orders: true, ..Self::new(registration, now) }
    }

    /// Handles one input. Drain [`next_output`](Self::next_output) before the next.
    pub fn process(&mut self, now: Time, input: MigrationWorkerInput) {
        match Event::from(input) {
            _ if self.phase == Phase::Done => return,
            Event::Answer { number, reply, orders } if number == self.asked => {
                if let Some(sent) = self.sent.take() {
                    self.answered(sent, reply.map(|reply| *reply), orders);
                }
            }
            Event::Progress { unit, reached, loaded } => self.units.progressed(unit, reached, loaded),
            Event::Ended { unit, end, can_be_skipped } => {
                self.units.ended(now, unit, end, can_be_skipped);
                self.next_request = now;
            }
            Event::Leave if self.phase == Phase::Serving => self.phase = Phase::Stopping,
            Event::Deadline | Event::Answer { .. } | Event::Leave => {}
        }

        self.leased_until.take_if(|deadline| !deadline.holds(now));
        if self.sent.take_if(|sent| *sent + ANSWER_TIMEOUT <= now).is_some() && self.phase == Phase::Leaving {
            return self.end(WorkerOutput::Done(None));
        }

        self.reconcile(now);
        if self.phase == Phase::Stopping && self.units.is_idle() {
            self.leave(now);
        } else if self.phase != Phase::Done && self.sent.is_none() && self.next_request <= now {
            if self.is_registered {
                self.send_heartbeat(now);
            } else {
                self.ask(now, self.registration.clone().into());
            }
        }
    }

    /// The next output, until there is none.
    pub fn next_output(&mut self) -> Option<MigrationWorkerOutput> {
        self.outputs.pop_front()
    }

    /// When the worker needs a [`WorkerInput::Deadline`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let request = self.sent.map_or(self.next_request, |sent| sent + ANSWER_TIMEOUT);
        let others = self.leased_until().into_iter().chain(self.units.next_deadline());
        (self.phase != Phase::Done).then(|| others.fold(request, Time::min))
    }

    /// Until when the worker's units may write.
    #[must_use]
    pub const fn leased_until(&self) -> Option<Time> {
        match self.leased_until {
            Some(deadline) => Some(deadline.end()),
            None => None,
        }
    }

    fn answered(&mut self, sent: Time, reply: Option<Reply>, orders: Vec<v2::Order>) {
        match reply {
            _ if self.phase == Phase::Leaving => self.end(WorkerOutput::Done(None)),
            Some(Reply::Worker(_)) => {
                self.is_registered = true;
                self.next_request = sent;
            }
            Some(Reply::WorkerAssignment(assignment)) => {
                self.leased_until = Some(LeaseDeadline::new(sent, Duration::from_millis(assignment.ttl_ms)));
                self.assignment = assignment;
                if self.takes_orders {
                    self.orders = orders;
                }
            }
            Some(Reply::Refusal(refusal)) => match refusal.code() {
                RefusalCode::NotFound => {
                    self.is_registered = false;
                    self.leased_until = None;
                }
                // A denial is final only before the first assignment: a worker that has served may get its rights back.
                RefusalCode::Denied | RefusalCode::Unauthenticated if self.assignment.ttl_ms == 0 => {
                    self.phase = Phase::Stopping;
                    self.refusal = Some(refusal);
                }
                // A valid registration is refused only until the cluster has reached the feature level of sources.
                RefusalCode::Invalid if sources::register(&self.registration).is_err() => {
                    self.phase = Phase::Stopping;
                    self.refusal = Some(refusal);
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Starts and stops units to match the assignment, and aborts if one has not stopped in time.
    fn reconcile(&mut self, now: Time) {
        let is_leased = self.leased_until.is_some();
        let within = if is_leased { Duration::from_millis(UNIT_STOP_MS) } else { FENCE };
        let may_run = is_leased && self.phase == Phase::Serving;
        self.units.follow(now, &self.assignment, &self.orders, may_run, within, &mut self.outputs);

        if let Some(unit) = self.units.overdue(now) {
            self.end(WorkerOutput::Abort(format!("{unit} has not stopped in time")));
        }
    }

    fn send_heartbeat(&mut self, now: Time) {
        if !self.takes_orders {
            return self.ask(now, self.heartbeat().into());
        }

        let mut request = v2::WorkerHeartbeatRequest::default();
        request.released = Some(self.heartbeat());
        request.progress = self.units.progress();

        let number = self.open_request(now);
        self.outputs.push_back(MigrationWorkerOutput::Ask(number, Box::new(request.into())));
    }

    fn heartbeat(&self) -> pb::WorkerHeartbeatRequest {
        let released =
            self.assignment.bound.as_ref().filter(|bound| bound.releasing && !self.units.has_subtasks());
        pb::WorkerHeartbeatRequest {
            name: self.registration.name.clone(),
            incarnation: self.registration.incarnation,
            reports: self.units.reports(),
            released: released.map_or(0, |bound| bound.epoch),
        }
    }

    fn leave(&mut self, now: Time) {
        if self.refusal.is_some() {
            let refusal = self.refusal.take();
            return self.end(WorkerOutput::Done(refusal));
        }

        self.phase = Phase::Leaving;
        let name = self.registration.name.clone();
        let incarnation = self.registration.incarnation;
        self.ask(now, pb::LeaveWorkerRequest { name, incarnation }.into());
    }

    fn ask(&mut self, now: Time, request: Request) {
        let number = self.open_request(now);
        self.outputs.push_back(WorkerOutput::Ask(number, Box::new(request)).into());
    }

    /// Gives up the request that is open, and returns the number of the next.
    fn open_request(&mut self, now: Time) -> u64 {
        self.asked += 1;
        self.sent = Some(now);
        self.next_request = now + HEARTBEAT;
        self.asked
    }

    fn end(&mut self, last: WorkerOutput) {
        self.phase = Phase::Done;
        self.leased_until = None;
        self.outputs.push_back(last.into());
    }
}
