//! A state without Raft around it: requests and the commands of masters are applied at once, and checked after each.

use crate::{
    choices::Choices,
    requests::{self, AnyRequest, Variant, application},
};
use pb::{client_reply::Body as Reply, client_request::Body as Request};
use quorate_core::{
    codec,
    command::{LogCommand, LogProposal, RequestId},
    contract::LeaseTimes,
    level::{SHIPPED_LEVEL, USERS_LEVEL},
    state::{ApplyContext, State},
    types::{
        AttemptId, ClusterTime, Epoch, ExecutorId, Incarnation, LeaseId, NodeId, Revision, SessionId,
        StorageId, TaskKey, Timestamp,
    },
};
use quorate_proto::{
    v1 as pb,
    v2::{self, request::Body as BodyV2},
};
use std::sync::{Arc, LazyLock};

/// How far the time goes in one step, in milliseconds.
const WAITS: [u64; 6] = [100_000, 10, 1_000, 11_000, 3_600_000, 700_000_000];

/// Makes a command that masters propose by themselves. `None`: the state gives no reason for it.
type Propose = fn(&State, ClusterTime, &mut Variant) -> Option<LogCommand>;

/// The commands of masters, by the names that seeds use.
#[rustfmt::skip]
pub(crate) const OF_MASTERS: [(&str, Propose); 20] = [
    ("place", |_, _, _| Some(LogCommand::Place)),
    ("report", |state, _, it| report(state, it)),
    ("refuse-attempt", |state, _, it| {
        let (key, task) = it.of(state.jobs().flat_map(|(id, _)| state.tasks(id)))?;
        let attempt = AttemptId { task: TaskKey::clone(key), epoch: Epoch(task.epoch) };
        Some(LogCommand::AttemptRefused { executor: ExecutorId(task.executor), attempt })
    }),
    ("expire", |state, _, it| Some(LogCommand::ExpireLeases { leases: vec![LeaseId(it.of(state.leases())?.id)] })),
    ("force-cancel", |state, time, _| Some(LogCommand::ForceCancel { jobs: state.overdue_cancels(time) })),
    ("forget", |state, time, _| Some(LogCommand::ForgetJobs { jobs: state.forgettable_jobs(time) })),
    ("start-runs", |state, time, _| Some(LogCommand::StartRuns { runs: state.due_runs(time.0) })),
    ("know-member", |_, _, it| Some(LogCommand::KnowMember { node: NodeId(it.node()), storage: StorageId(it.number(4) + 1) })),
    ("leave-joint", |_, _, _| Some(LogCommand::LeaveJoint)),
    ("refuse-change", |_, _, _| Some(LogCommand::RefuseChange { reason: "not now".to_owned() })),
    ("set-level", |_, _, it| Some(LogCommand::SetLevel { level: SHIPPED_LEVEL - it.number(SHIPPED_LEVEL.into()) as u32 })),
    ("raise-bound", |_, time, _| Some(LogCommand::RaiseTimestampBound { until_ms: time.0 + 3_000 })),
    ("clean-catalog", |_, _, _| Some(LogCommand::CleanCatalog)),
    ("expire-keys", |_, _, _| Some(LogCommand::ExpireKeyLeases)),
    ("compact-keys", |_, _, it| Some(LogCommand::CompactKeys { revision: Revision(it.number(16) + 1) })),
    ("tend-catalog", |_, _, _| Some(LogCommand::TendCatalog)),
    ("place-segments", |_, _, _| Some(LogCommand::PlaceSegments)),
    ("renew-early", |state, _, it| Some(LogCommand::RenewKeyLeases { ids: state.key_leases().map(|lease| lease.id).collect(), early: it.among([true, false]) })),
    ("start-application", |_, _, _| Some(LogCommand::SetApplication { name: application::hosted().name().to_owned(), version: 1 })),
    ("fire-timers", |state, time, _| state.due_application_timers(time, time.0, ClusterTime(0))),
];

/// What the first byte of a step chooses. All other values ask for a request.
pub(crate) mod step {
    pub(crate) const KINDS: u8 = 8;
    pub(crate) const WAIT: u8 = 0;
    pub(crate) const PROPOSE: u8 = 1;
    pub(crate) const PROPOSE_TOO: u8 = 2;
    pub(crate) const ASK: u8 = 3;
}

/// What an executor says of one of its attempts.
fn report(state: &State, variant: &mut Variant) -> Option<LogCommand> {
    use pb::{AttemptEnd as End, AttemptPhase as Phase};
    let (phase, end, code) = variant.among([
        (Phase::Running, End::Unspecified, 0),
        (Phase::Ended, End::Exited, 0),
        (Phase::Ended, End::Exited, 1),
        (Phase::Ended, End::Stopped, 0),
        (Phase::Ended, End::NotStarted, 0),
        (Phase::Ended, End::Lost, 0),
        (Phase::Starting, End::Unspecified, 0),
        (Phase::Stopping, End::Unspecified, 0),
    ]);
    let executor = variant.of(state.executors())?;
    let attempt = variant.of(state.desired(ExecutorId(executor.id), &[]).into_iter())?.attempt;

    Some(LogCommand::ReportAttempts {
        executor: ExecutorId(executor.id),
        incarnation: Incarnation(executor.incarnation),
        reports: vec![pb::AttemptReport {
            attempt,
            phase: phase.into(),
            end: end.into(),
            code,
            message: String::new(),
        }],
    })
}

/// A state, with a client and a clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Machine {
    state: State,
    /// Both the cluster time and the wall clock.
    time: ClusterTime,
    session: SessionId,
    sequence: u64,
    /// The last heartbeat of a worker that takes orders.
    heard: v2::WorkerHeartbeatRequest,
    /// The proposals that were not refused.
    pub(crate) applied: Vec<LogProposal>,
}

impl Machine {
    /// A cluster of three masters at the newest feature level, with one session.
    pub(crate) fn founded() -> Self {
        static FOUNDED: LazyLock<Machine> = LazyLock::new(|| {
            let member = |id: u64| pb::MemberRecord {
                id,
                peer_address: format!("p{id}:1"),
                client_address: format!("c{id}:1"),
                storage: 11 * id,
                part: pb::MemberPart::Voter.into(),
                ..Default::default()
            };

            let mut machine = Machine {
                state: application::hosting_state(),
                time: ClusterTime(1_000),
                ..Machine::default()
            };
            machine.propose(LogCommand::FoundMembers { members: (1..=3).map(member).collect() }, None);
            machine.propose(LogCommand::SetLevel { level: SHIPPED_LEVEL }, None);
            machine.ask(pb::OpenSessionRequest::default().into(), None);
            machine
        });
        FOUNDED.clone()
    }

    /// The same with the source `a`.
    pub(crate) fn with_a_source() -> Self {
        static WITH_SOURCE: LazyLock<Machine> = LazyLock::new(|| {
            let mut machine = Machine::founded();
            machine.ask(requests::named("create-source", &machine.state), None);
            machine
        });
        WITH_SOURCE.clone()
    }

    /// Does the one thing that the next bytes choose.
    pub(crate) fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % step::KINDS {
            step::WAIT => self.time = self.time.plus_ms(WAITS[choices.pick(WAITS.len())]),
            step::PROPOSE | step::PROPOSE_TOO => {
                let (_, propose) = OF_MASTERS[choices.pick(OF_MASTERS.len())];
                if let Some(command) = propose(&self.state, self.time, &mut Variant::next(choices)) {
                    self.propose(command, None);
                }
            }
            _ => {
                let (request, caller) = requests::next(choices, &self.state, self.time.0);
                match request {
                    AnyRequest::V1(request) => {
                        self.ask(request.body.expect("a chosen request has a body"), caller);
                    }
                    AnyRequest::V2(request) => self.ask_v2(*request, caller),
                }
            }
        }
    }

    /// Answers a request as a leader does. It gets the session's next id.
    pub(crate) fn ask(&mut self, mut body: Request, caller: Option<Arc<pb::Caller>>) -> Option<Reply> {
        if let Some(id) = body.id_field_mut() {
            *id = Some(pb::RequestId { session: self.session.0, sequence: 1, lowest_open: 1 });
        }
        let is_heartbeat = matches!(body, Request::WorkerHeartbeat(_));
        let request = Box::new(pb::ClientRequest { body: Some(body) });

        let reply = match LogCommand::from_v1(&request, &LeaseTimes::default()) {
            Err(refusal) => Some(Reply::Refusal(refusal)),
            Ok(Some((_, command))) => self.propose(command, caller),
            Ok(None) if is_heartbeat => self.propose(LogCommand::Sources { request }, None),
            Ok(None) => self.state.query_at(&request, self.time).body,
        };

        if let Some(Reply::OpenSession(opened)) = &reply {
            self.session = SessionId(opened.session);
        }
        reply
    }

    /// Like [`ask`](Self::ask), for a request of `quorate.v2`.
    fn ask_v2(&mut self, mut request: v2::Request, caller: Option<Arc<pb::Caller>>) {
        if let Some(id) = request.id_field_mut() {
            *id = Some(pb::RequestId { session: self.session.0, sequence: 1, lowest_open: 1 });
        }
        let Ok(command) = LogCommand::from_v2(&request) else { return };

        if let Some((_, mut command)) = command {
            self.add_report(&mut command);
            if let LogCommand::CallApplication { request, .. } = &command
                && let Err(refusal) = self.state.try_application_call(request, "", self.time, self.time.0)
            {
                command = LogCommand::RefuseApplicationCall { refusal };
            }
            self.propose(command, caller);
            return;
        }

        match &request.body {
            Some(BodyV2::Heartbeat(beat)) => {
                let pb::HeartbeatRequest { executor, incarnation, .. } =
                    beat.released.clone().unwrap_or_default();
                let executor = ExecutorId(executor);
                let incarnation = Incarnation(incarnation);

                self.propose(LogCommand::KnowExecutor { executor, incarnation, level: beat.level }, None);
                if !beat.images.is_empty() {
                    self.propose(LogCommand::ReportImages { executor, reports: beat.images.clone() }, None);
                }
                if let Some(report) = beat.report.clone() {
                    self.propose(LogCommand::ReportExecutor { executor, incarnation, report }, None);
                }
            }
            Some(BodyV2::WorkerHeartbeat(beat)) => {
                self.heard = beat.clone();
                self.ask(beat.released.clone().unwrap_or_default().into(), None);
            }
            Some(BodyV2::ParticipantHeartbeat(beat)) => {
                let proxies = Timestamp::at_ms(self.time.0).0;
                self.propose(LogCommand::PublishTicks { proxies, writers: beat.tick }, None);
            }
            _ => drop(self.state.query_v2(&request)),
        }
    }

    /// Adds to a skip what the worker has last said of its subtask.
    fn add_report(&self, command: &mut LogCommand) {
        let LogCommand::Skip { request, report, progress } = command else { return };
        let subtask = (&request.source, &request.task);

        let mut reports = self.heard.released.iter().flat_map(|beat| &beat.reports);
        *report = reports.find(|it| (&it.source, &it.task) == subtask).cloned().map(Box::new);
        *progress =
            self.heard.progress.iter().find(|it| (&it.source, &it.task) == subtask).cloned().map(Box::new);
    }

    /// Applies a command by way of its bytes, if the feature level allows it.
    fn propose(&mut self, mut command: LogCommand, caller: Option<Arc<pb::Caller>>) -> Option<Reply> {
        let level = self.state.write_level();
        if command.level() > level {
            return None;
        }

        if let LogCommand::Catalog { at, .. } | LogCommand::CatalogV2 { at, .. } = &mut command {
            *at = Timestamp::at_ms(self.time.0);
        }

        self.sequence += 1;
        self.time = self.time.plus_ms(1);
        let id = RequestId { session: self.session, sequence: self.sequence, lowest_open: self.sequence };

        let mut proposal = LogProposal::new(self.time, self.time.0, command);
        proposal.request = proposal.command.needs_request().then_some(id);
        proposal.caller = caller.filter(|_| level >= USERS_LEVEL);
        self.apply(proposal)
    }

    /// Applies an entry, and checks the state after it.
    pub(crate) fn apply(&mut self, proposal: LogProposal) -> Option<Reply> {
        let again = codec::decode_proposal(&codec::encode_proposal(&proposal, SHIPPED_LEVEL), SHIPPED_LEVEL);
        assert!(again.as_ref() == Ok(&proposal), "{proposal:?} is {again:?} when it is read again");

        let mut twin = self.state.clone();
        let context = ApplyContext { index: self.state.index().next() };
        let applied = self.state.apply_proposal(&context, proposal.clone());
        twin.apply_proposal(&context, proposal.clone());
        assert!(self.state.hash() == twin.hash(), "{proposal:?} did two things to one state");

        let checked = self.state.check_records(&applied.touched).and_then(|()| self.state.check());
        assert!(checked.is_ok(), "after {proposal:?}: {checked:?}");

        if is_applied(&proposal.command, &applied.reply) {
            self.applied.push(proposal);
        }
        applied.reply.body
    }

    /// Checks that a snapshot of the state is read as the same state.
    pub(crate) fn check_snapshot(&self) {
        let read = State::decode(self.state.encode()).map(|state| state.hash());
        assert_eq!(read, Ok(self.state.hash()), "its snapshot is another state");
    }
}

/// Whether a command has done what it is for. Two of them are for refusing.
pub(crate) fn is_applied(command: &LogCommand, reply: &pb::ClientReply) -> bool {
    let is_for_refusing =
        matches!(command, LogCommand::RefuseChange { .. } | LogCommand::RefuseApplicationCall { .. });
    is_for_refusing || !matches!(reply.body, Some(Reply::Refusal(_)))
}
