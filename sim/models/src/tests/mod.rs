//! Plays short histories against the real state machine. Each test tells one history twice: as a correct
//! cluster would produce it, and with a deviation that the models must notice.

mod segments;

use crate::{Exit, Models, Observation, ProcessEvent, Promise, Scope, Settings, Verdicts};
use core::time::Duration;
use quorate_core::{
    command::{LogCommand, LogProposal, RequestId},
    level::SHIPPED_LEVEL,
    state::{ApplyContext, State},
    types::{
        AttemptId, ClusterTime, Epoch, ExecutorId, Incarnation, JobId, LeaseId, SessionId, TaskKey, Term,
        Time,
    },
};
use quorate_proto::v1::{self as pb, AttemptEnd, AttemptPhase, client_reply::Body as Reply};

const LEASE_MS: u64 = 5_000;
const GRACE_MS: u64 = 2_000;
const BACKOFF_MS: u64 = 1_000;
const STOP_TIMEOUT_MS: u64 = 3_000;
const HEARTBEAT_MS: u64 = 100;
const EXECUTOR: ExecutorId = ExecutorId(1);

#[derive(Default)]
struct FirstBroken(Option<Promise>);

impl Verdicts for FirstBroken {
    fn record(&mut self, promise: Promise, is_kept: bool, message: &dyn Fn() -> String) {
        if !is_kept && self.0.is_none() {
            println!("{promise:?}: {}", message());
            self.0 = Some(promise);
        }
    }
}

/// Three masters and one executor, which runs the only task of a batch job.
struct Cluster {
    models: Models,
    verdicts: FirstBroken,
    state: State,
    now_ms: u64,
    /// How far the cluster's own clock is ahead of true time.
    clock_error_ms: u64,
    session: Option<SessionId>,
    /// Whether the executor sends heartbeats, and whether they are acknowledged.
    heartbeats: Option<bool>,
}

fn job() -> JobId {
    JobId::parse("report").unwrap()
}

impl Cluster {
    fn new() -> Self {
        let settings = Settings {
            masters: 3,
            master_heartbeat: Duration::from_millis(10),
            election_timeout: Duration::from_millis(100),
            machines: vec!["machine".to_owned()],
            executor_heartbeat: Duration::from_millis(HEARTBEAT_MS),
            lease: Duration::from_millis(LEASE_MS),
            grace: Duration::from_millis(GRACE_MS),
            concurrent_starts: 64,
            kept_jobs: 10,
            ..Settings::default()
        };
        let mut cluster = Self {
            models: Models::new(settings),
            verdicts: FirstBroken::default(),
            state: State::default(),
            now_ms: 1,
            clock_error_ms: 0,
            session: None,
            heartbeats: Some(true),
        };

        cluster.master(0, 1, true);
        cluster.commit(LogCommand::SetLevel { level: SHIPPED_LEVEL });
        let Reply::OpenSession(opened) = cluster.commit(LogCommand::OpenSession { ttl_ms: 600_000 }) else {
            panic!("no session was opened");
        };
        cluster.session = Some(SessionId(opened.session));
        cluster.start_task();
        cluster
    }

    fn start_task(&mut self) {
        let request = pb::RegisterExecutorRequest {
            name: "machine".to_owned(),
            address: "machine:1".to_owned(),
            slots: 1,
            incarnation: 1,
            ..Default::default()
        };
        self.commit(LogCommand::RegisterExecutor { request, ttl_ms: LEASE_MS, grace_ms: GRACE_MS });
        self.wait(1_000);

        let retry = pb::RetryPolicy {
            max_failures: 3,
            backoff_initial_ms: BACKOFF_MS,
            backoff_max_ms: 60_000,
            backoff_growth_percent: 200,
            reset_after_ms: 600_000,
        };
        let specification = pb::JobSpecification {
            r#type: pb::JobType::Batch.into(),
            argv: vec!["true".to_owned()],
            tasks: 1,
            slots_per_task: 1,
            retry: Some(retry),
            stop_timeout_ms: STOP_TIMEOUT_MS,
            output_limit_bytes: 1 << 20,
            ..Default::default()
        };
        self.commit(LogCommand::SubmitJob { id: Some(job()), specification });
        self.process(ProcessEvent::Launched);
        self.process(ProcessEvent::Started);
        self.report(AttemptPhase::Running, AttemptEnd::Unspecified, 0);
        self.wait(1_000);
    }

    const fn now(&self) -> Time {
        Time(self.now_ms * 1_000_000)
    }

    fn observe(&mut self, observation: Observation) {
        self.models.observe(self.now(), &mut self.verdicts, observation);
    }

    fn master(&mut self, master: u8, term: u64, is_leader: bool) {
        self.observe(Observation::Master { master, term: Term(term), is_leader });
    }

    fn fault(&mut self, scope: Scope) {
        self.observe(Observation::Fault { scope, from: self.now(), until: Time::FAR });
    }

    fn commit(&mut self, command: LogCommand) -> Reply {
        let reply = self.commit_instead(&command, command.clone());
        assert!(!matches!(reply, Reply::Refusal(_)), "{command:?} gets {reply:?}");
        reply
    }

    /// The client has sent `command`, and the state machine acts as if it were `applied`.
    fn commit_instead(&mut self, command: &LogCommand, applied: LogCommand) -> Reply {
        let index = self.state.index().next();
        let mut proposal = LogProposal::new(ClusterTime(self.now_ms + self.clock_error_ms), 0, applied);
        proposal.request =
            self.session.map(|session| RequestId { session, sequence: index.0, lowest_open: 1 });

        let outcome = self.state.apply_proposal(&ApplyContext { index }, proposal);
        self.models.committed(self.now(), &mut self.verdicts, &self.state, command, &outcome);
        outcome.reply.body.unwrap_or(Reply::Put(pb::PutReply::default()))
    }

    fn attempt(&self) -> AttemptId {
        let task = TaskKey { job: job(), number: 0 };
        AttemptId { epoch: Epoch(self.state.task(&task).unwrap().epoch), task }
    }

    fn process(&mut self, event: ProcessEvent) {
        self.observe(Observation::Process { machine: 0, attempt: self.attempt(), event });
    }

    fn report(&mut self, phase: AttemptPhase, end: AttemptEnd, code: i32) {
        let attempt = pb::AttemptKey { job: job().to_string(), number: 0, epoch: self.attempt().epoch.0 };
        let (phase, end) = (phase.into(), end.into());
        let report = pb::AttemptReport { attempt: Some(attempt), phase, end, code, ..Default::default() };
        self.commit(LogCommand::ReportAttempts {
            executor: EXECUTOR,
            incarnation: Incarnation(1),
            reports: vec![report],
        });
    }

    fn fail(&mut self) {
        self.process(ProcessEvent::Exited(Exit::Failure));
        self.report(AttemptPhase::Ended, AttemptEnd::Exited, 1);
    }

    fn cancel(&mut self, timeout_ms: u64) {
        self.commit(LogCommand::CancelJob { id: job(), timeout_ms });
    }

    fn expire_lease(&mut self) {
        let lease = LeaseId(self.state.executor(EXECUTOR).unwrap().lease);
        self.commit(LogCommand::ExpireLeases { leases: vec![lease] });
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / HEARTBEAT_MS {
            self.now_ms += HEARTBEAT_MS;
            if let Some(is_acknowledged) = self.heartbeats {
                let sent = self.now();
                self.observe(Observation::Heartbeat {
                    machine: 0,
                    executor: EXECUTOR,
                    sent,
                    is_acknowledged,
                });
            }
            self.models.advance(self.now(), &mut self.verdicts);
        }
    }
}

/// Tells a history without its deviation, which must pass, and with it, which must break `promise` first.
#[track_caller]
fn notices(promise: Promise, history: impl Fn(&mut Cluster, bool)) {
    for deviates in [false, true] {
        let mut cluster = Cluster::new();
        history(&mut cluster, deviates);
        assert_eq!(cluster.verdicts.0, deviates.then_some(promise), "with the deviation: {deviates}");
    }
}

#[test]
fn a_leader_falls_only_to_a_fault_of_itself_or_of_a_quorum() {
    for faulty in [&[0][..], &[1, 2]] {
        notices(Promise::LeaderKept, |cluster, deviates| {
            for &master in if deviates { &[1] } else { faulty } {
                cluster.fault(Scope::Master(master));
            }
            cluster.master(2, 2, false);
        });
    }
}

#[test]
fn a_leader_is_elected_unless_the_quorum_is_disturbed() {
    notices(Promise::LeaderElected, |cluster, deviates| {
        cluster.fault(Scope::Master(0));
        if !deviates {
            cluster.fault(Scope::Master(1));
        }
        cluster.master(0, 0, false);
        cluster.wait(2_000);
    });
}

#[test]
fn a_lease_runs_out_only_on_a_disturbed_machine() {
    notices(Promise::LeaseRenewed, |cluster, deviates| {
        if !deviates {
            cluster.fault(Scope::Machine(0));
        }
        cluster.heartbeats = Some(false);
        cluster.wait(LEASE_MS + HEARTBEAT_MS);
    });
}

#[test]
fn a_dead_executor_is_declared_lost_neither_early_nor_late() {
    for (promise, wrong_ms) in
        [(Promise::ExpiryJustified, LEASE_MS + 1_000), (Promise::ExpiryPrompt, 3 * LEASE_MS)]
    {
        notices(promise, |cluster, deviates| {
            cluster.fault(Scope::Executor(0));
            cluster.heartbeats = None;
            cluster.wait(if deviates { wrong_ms } else { LEASE_MS + GRACE_MS });
            cluster.expire_lease();
        });
    }
}

#[test]
fn a_process_is_stopped_if_and_only_if_there_is_a_cause() {
    for (promise, is_stopped) in [(Promise::StopJustified, true), (Promise::StopPrompt, false)] {
        notices(promise, |cluster, deviates| {
            if is_stopped != deviates {
                cluster.cancel(60_000);
            }
            if is_stopped {
                cluster.process(ProcessEvent::Terminated);
            }
            cluster.wait(1_000);
        });
    }
}

#[test]
fn a_stubborn_process_is_killed_at_its_stop_timeout() {
    for (promise, wrong_ms) in
        [(Promise::GraceKept, STOP_TIMEOUT_MS - 100), (Promise::StopPrompt, 2 * STOP_TIMEOUT_MS)]
    {
        notices(promise, |cluster, deviates| {
            cluster.cancel(60_000);
            cluster.process(ProcessEvent::Terminated);
            cluster.wait(if deviates { wrong_ms } else { STOP_TIMEOUT_MS });
            cluster.process(ProcessEvent::Killed);
        });
    }
}

#[test]
fn the_status_follows_the_process() {
    notices(Promise::ResultTrue, |cluster, deviates| {
        cluster.process(ProcessEvent::Exited(if deviates { Exit::Failure } else { Exit::Success }));
        cluster.report(AttemptPhase::Ended, AttemptEnd::Exited, 0);
    });
    notices(Promise::StatusPrompt, |cluster, deviates| {
        cluster.process(ProcessEvent::Exited(Exit::Success));
        cluster.wait(if deviates { 1_000 } else { 100 });
        cluster.report(AttemptPhase::Ended, AttemptEnd::Exited, 0);
    });
    notices(Promise::Tries, |cluster, deviates| {
        cluster.process(ProcessEvent::Exited(Exit::Failure));
        cluster.report(
            AttemptPhase::Ended,
            if deviates { AttemptEnd::Stopped } else { AttemptEnd::Exited },
            1,
        );
    });
    notices(Promise::MoveJustified, |cluster, deviates| {
        if deviates {
            cluster.report(AttemptPhase::Ended, AttemptEnd::Stopped, 0);
        }
    });
}

#[test]
fn a_backoff_is_measured_in_true_time() {
    notices(Promise::Backoff, |cluster, deviates| {
        cluster.fail();
        cluster.clock_error_ms = if deviates { BACKOFF_MS / 2 } else { 0 };
        cluster.wait(BACKOFF_MS - cluster.clock_error_ms);
        cluster.commit(LogCommand::Place);
    });
    notices(Promise::StartPrompt, |cluster, deviates| {
        cluster.fail();
        cluster.wait(if deviates { 2 * BACKOFF_MS } else { BACKOFF_MS });
        cluster.commit(LogCommand::Place);
    });
}

#[test]
fn a_cancellation_is_forced_at_its_timeout_in_true_time() {
    for (promise, wrong_ms) in [(Promise::CancelWaits, 500), (Promise::CancelForced, 2_000)] {
        notices(promise, |cluster, deviates| {
            cluster.cancel(1_000);
            cluster.process(ProcessEvent::Terminated);
            cluster.wait(if deviates { wrong_ms } else { 1_000 });
            cluster.clock_error_ms = 1_000;
            cluster.commit(LogCommand::ForceCancel { jobs: vec![job()] });
        });
    }
}

#[test]
fn a_deadline_counts_only_from_the_end_of_a_fault() {
    notices(Promise::StopPrompt, |cluster, deviates| {
        let until = cluster.now() + Duration::from_secs(2);
        cluster.observe(Observation::Fault { scope: Scope::Master(2), from: cluster.now(), until });
        cluster.cancel(60_000);
        cluster.wait(if deviates { 3_000 } else { 2_100 });
    });
}

#[test]
fn a_request_fails_only_around_a_fault() {
    for refusal in [None, Some("there is no leader".to_owned())] {
        for scope in [Scope::Master(2), Scope::Clients] {
            notices(Promise::RequestAnswered, |cluster, deviates| {
                let sent = cluster.now();
                if !deviates {
                    cluster.observe(Observation::Fault { scope, from: sent, until: sent });
                }
                cluster.wait(1_000);
                cluster.observe(Observation::RequestFailed { client: 0, sent, refusal: refusal.clone() });
            });
        }
    }
}

fn change_registry(change: pb::change_registry_request::Change) -> LogCommand {
    let request = pb::ChangeRegistryRequest { change: Some(change), ..Default::default() };
    LogCommand::Jobs { request: Box::new(pb::ClientRequest { body: Some(request.into()) }) }
}

#[test]
fn an_accepted_request_has_its_effect() {
    let set = |name: &str, priority| {
        let project = pb::Project { name: name.to_owned(), priority, ..Default::default() };
        change_registry(pb::change_registry_request::Change::SetProject(project))
    };

    for wrong in [set("other", 1), set("web", 2)] {
        notices(Promise::RequestEffective, |cluster, deviates| {
            cluster.commit_instead(&set("web", 1), if deviates { wrong.clone() } else { set("web", 1) });
        });
    }
}

#[test]
fn only_a_missing_object_is_reported_as_missing() {
    let delete = |id: &str| LogCommand::DeleteJob { id: JobId::parse(id).unwrap() };

    notices(Promise::RejectionJustified, |cluster, deviates| {
        cluster.commit_instead(&delete(if deviates { "report" } else { "unknown" }), delete("unknown"));
    });
}
