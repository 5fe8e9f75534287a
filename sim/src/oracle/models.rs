//! Connects the black-box models of `sim/models` to both levels: tells them the settings and faults of a plan,
//! and records their verdicts as invariants.

use super::{Invariant, Ledger, Reference};
use crate::{
    common::time::MILLISECOND,
    plan::{
        Action, ActionKind, FaultKind,
        MemberAction::{Avoid, Neither, Prefer},
        Operation, Plan, ServiceStep,
    },
};
use core::time::Duration;
use quorate_core::{
    command::LogCommand,
    limits::{HEARTBEAT_SPECIFICATIONS, JOBS_KEPT, piece, several_pieces},
    state::ApplyOutcome,
    types::{AttemptId, Time},
};
use quorate_models::{Models, Observation, ProcessEvent, Promise, Scope, Settings, Verdicts};

/// A fault whose effects last for the rest of the run.
const FOREVER: u64 = u64::MAX;

/// What differs between the machines of the two levels.
#[derive(Clone, Copy)]
pub(crate) struct Executors {
    /// The name of the executor on a machine.
    pub(crate) name: fn(usize) -> String,
    /// The longest time to prepare a task's files.
    pub(crate) preparation_ms: u64,
    /// Whether the level sees requests as they reach a master.
    pub(crate) sees_requests: bool,
    /// Whether the level's guards can outlive their executor.
    pub(crate) keeps_survivors: bool,
    /// So many of the first machines start with copies of one data directory.
    pub(crate) cloned: u8,
}

macro_rules! record_as_invariants {
    ($($name:ident)*) => {
        impl Verdicts for Ledger {
            fn record(&mut self, promise: Promise, is_kept: bool, message: &dyn Fn() -> String) {
                let invariant = match promise {
                    $(Promise::$name => Invariant::$name,)*
                    other => unreachable!("the promise {other:?} has no invariant"),
                };
                self.check(invariant, is_kept, message);
            }
        }
    };
}

record_as_invariants! {
    LeaderKept LeaderElected
    LeaseRenewed ExpiryJustified ExpiryPrompt
    StopJustified StopPrompt GraceKept Healthy ResultTrue StatusPrompt MoveJustified StartPrompt Tries Backoff
    OutcomeJustified OutcomePrompt TimeLimited RollbackJustified RolloutPrompt AfterKept ResourceKept
    ResultKept ServesOn VolumeKept VolumePrompt ReadinessTrue
    CancelWaits CancelForced DeleteTerminal PlaceKept Published RunOnce DrainKind VersionJustified
    CanariesKept RetryComplete
    SealJustified SegmentFull SegmentClosed ReplicaKept ReplicaPlaced ChannelKept ChannelOwned
    RequestAnswered RequestEffective RejectionJustified SummaryTrue ExplanationTrue AdmissionTrue RotationInStep
}

impl Reference {
    /// Starts the models for a run of this plan.
    pub(crate) fn start_models(&mut self, plan: &Plan, actions: &[Action], executors: Executors) {
        let mut models = Models::new(settings(plan, executors));
        let time = |ms: u64| Time(ms.saturating_mul(MILLISECOND));

        for (scope, from_ms, until_ms) in disturbances(plan, actions) {
            let fault = Observation::Fault { scope, from: time(from_ms), until: time(until_ms) };
            models.observe(Time(0), &mut Ledger::default(), fault);
        }
        self.models = Some(Box::new(models));
    }

    /// The last checks of a run kill masters and executors, which no plan explains.
    #[cfg(madsim)]
    pub(crate) fn stop_models(&mut self) {
        self.models = None;
    }

    pub(crate) fn observe(&mut self, ledger: &mut Ledger, observation: Observation) {
        if let Some(models) = &mut self.models {
            models.observe(Time(ledger.time), ledger, observation);
        }
    }

    pub(crate) fn observe_process(
        &mut self,
        ledger: &mut Ledger,
        machine: u8,
        attempt: &AttemptId,
        event: ProcessEvent,
    ) {
        self.observe(ledger, Observation::Process { machine, attempt: attempt.clone(), event });
    }

    /// The entry of `command` has just been applied.
    pub(super) fn observe_commit(
        &mut self,
        ledger: &mut Ledger,
        command: &LogCommand,
        outcome: &ApplyOutcome,
    ) {
        if let Some(models) = &mut self.models {
            models.committed(Time(ledger.time), ledger, &self.state, command, outcome);
        }
    }

    pub(crate) fn check_deadlines(&mut self, ledger: &mut Ledger) {
        self.report_application(ledger);
        if let Some(models) = &mut self.models {
            models.advance(Time(ledger.time), ledger);
        }
    }
}

fn settings(plan: &Plan, executors: Executors) -> Settings {
    let timing = plan.masters.timing();
    let lease = plan.executors.lease();

    let mut settings = Settings::default();
    settings.masters = plan.masters.founding() as u8;
    settings.master_heartbeat = timing.heartbeat;
    settings.election_timeout = timing.election_max;
    settings.machines = (0..plan.executors.clocks.len()).map(executors.name).collect();
    settings.cloned_machines = executors.cloned;
    settings.executor_heartbeat = Duration::from_millis(plan.executors.heartbeat_ms);
    (settings.lease, settings.grace, settings.kill) = (lease.ttl, lease.grace, lease.kill);
    settings.preparation = Duration::from_millis(executors.preparation_ms);
    settings.round_trip = round_trip(plan);
    settings.drift_ppm = plan.executors.drift_ppm;
    settings.concurrent_starts = piece(HEARTBEAT_SPECIFICATIONS);
    settings.kept_jobs = several_pieces(JOBS_KEPT);
    settings.hears_participants = executors.sees_requests;
    settings.keeps_survivors = executors.keeps_survivors;
    settings
}

fn round_trip(plan: &Plan) -> Duration {
    let batch_us = plan.masters.batch_us.iter().max().copied().unwrap_or(0);
    Duration::from_micros(2 * (plan.network.latency_max_us + plan.disk.sync_max_us + batch_us))
}

/// Everything in a plan that disturbs the cluster, with its start and its end in milliseconds.
fn disturbances(plan: &Plan, actions: &[Action]) -> Vec<(Scope, u64, u64)> {
    let mut all = Vec::from_iter(standing_disturbance(plan).map(|scope| (scope, 0, FOREVER)));
    let mut add = |(scopes, aftermath_ms): (Vec<Scope>, u64), at_ms: u64, for_ms: u64| {
        // The recovery phase repairs only some machines.
        let end_ms = if at_ms + for_ms < plan.duration_ms { at_ms + for_ms } else { FOREVER };
        all.extend(scopes.into_iter().map(|scope| (scope, at_ms, end_ms.saturating_add(aftermath_ms))));
    };

    for fault in plan.faults.iter().filter(|fault| fault.at_ms <= plan.duration_ms) {
        add(effect_of_fault(&fault.kind), fault.at_ms, fault.for_ms);
        if let FaultKind::CutExecutor { executor } = fault.kind {
            let for_ms = fault.for_ms.min((plan.duration_ms - fault.at_ms).saturating_sub(1));
            add((vec![Scope::Silence(executor)], 0), fault.at_ms, for_ms);
        }
    }
    for action in actions.iter().filter(|action| action.at_ms <= plan.duration_ms) {
        add(effect_of_action(&action.kind), action.at_ms, action.for_ms);
    }
    for planned in plan.clients.iter().flat_map(|client| &client.operations) {
        // A busy client makes the request later than planned.
        if let Some(scope) = scope_of_operation(&planned.operation) {
            add((vec![scope], FOREVER), planned.at_ms, 0);
        }
    }

    // The recovery phase stops or cuts off the masters that it does not repair.
    let is_repaired = |master: &u8| plan.core.as_ref().is_none_or(|core| core.masters.contains(master));
    let masters = 0..plan.masters.clocks.len() as u8;
    let given_up = masters.filter(|master| !is_repaired(master) || plan.left_out.contains(master));
    let scopes = given_up.map(Scope::Master).chain(plan.recovery.map(|_| Scope::Cluster));
    add((scopes.collect(), FOREVER), plan.duration_ms, 0);
    all
}

/// Settings under which the manual promises less, for the whole run.
fn standing_disturbance(plan: &Plan) -> Option<Scope> {
    let is_degraded = plan.network.loss_ppm + plan.network.tail_ppm + plan.disk.load_us > 0
        || !plan.masters.flow.is_empty()
        // Executors also try the masters that are not members yet.
        || plan.masters.founding() < plan.masters.clocks.len();
    let is_impatient = plan.masters.timing().election_min < 2 * round_trip(plan);

    is_degraded.then_some(Scope::Cluster).or(is_impatient.then_some(Scope::Leadership))
}

/// What a fault disturbs, and for how many milliseconds after its end.
fn effect_of_fault(kind: &FaultKind) -> (Vec<Scope>, u64) {
    use FaultKind as Fault;

    let (scope, aftermath_ms) = match *kind {
        Fault::Crash { master }
        | Fault::PowerLoss { master }
        | Fault::RestartLoop { master, .. }
        | Fault::Pause { master }
        | Fault::Suspend { master }
        | Fault::ResetPeers { master }
        | Fault::Isolate { master, .. }
        | Fault::StallDisk { master }
        | Fault::JoinedSyncs { master } => (Scope::Master(master), 0),
        Fault::SlowDisk { master, sync_ms } => (Scope::Master(master), 2 * sync_ms),
        // These leave damage, an alarm or a backlog behind.
        Fault::Wipe { master }
        | Fault::SyncError { master, .. }
        | Fault::NewProgram { master, .. }
        | Fault::Restore { master }
        | Fault::LyingSync { master }
        | Fault::ReadError { master }
        | Fault::Rot { master, .. }
        | Fault::Misdirect { master }
        | Fault::FullDisk { master }
        | Fault::SlowProcessor { master, .. } => (Scope::Master(master), FOREVER),
        Fault::Cut { ref side } | Fault::CutOneWay { ref side } | Fault::Flap { ref side, .. } => {
            return (side.iter().copied().map(Scope::Master).collect(), 0);
        }

        Fault::PowerLossAll {}
        | Fault::CrashAll {}
        | Fault::Ring {}
        | Fault::RingMajorities {}
        | Fault::Bridge { .. }
        | Fault::IsolateLeader { .. }
        | Fault::Clog { .. }
        | Fault::SwizzleClog { .. }
        | Fault::Filter { .. }
        | Fault::Loss { .. }
        | Fault::Point { .. } => (Scope::Cluster, 0),
        // A late heartbeat of an executor renews its lease, so such faults concern the masters too.
        Fault::Delay { most_ms, .. }
        | Fault::Duplicate { most_ms, .. }
        | Fault::Reorder { most_ms, .. }
        | Fault::LateKind { most_ms, .. }
        | Fault::SlowLink { by_ms: most_ms, .. }
        | Fault::RepeatReports { most_ms, .. }
        | Fault::LateReports { most_ms, .. } => (Scope::Cluster, most_ms),
        Fault::WrongState { .. } => (Scope::Cluster, FOREVER),

        Fault::AgentShutdown { executor } => {
            return (vec![Scope::Executor(executor), Scope::Tasks(executor)], 0);
        }
        Fault::AgentPause { executor }
        | Fault::MachineFreeze { executor }
        | Fault::Zombie { executor, .. } => {
            return (vec![Scope::Executor(executor), Scope::Pause(executor)], 0);
        }
        Fault::AgentCrash { executor } | Fault::AgentFlap { executor, .. } => (Scope::Executor(executor), 0),
        Fault::SlowDrain { executor, by_ms } => (Scope::Machine(executor), by_ms),
        Fault::Unable { executor } => (Scope::Machine(executor), FOREVER),

        Fault::CutExecutor { executor }
        | Fault::CutExecutorOneWay { executor, .. }
        | Fault::CutExecutorFrom { executor, .. }
        | Fault::FlapExecutor { executor, .. }
        | Fault::HeartbeatLoss { executor, .. }
        | Fault::LastWord { executor } => (Scope::Machine(executor), 0),
        Fault::LateOrders { executor, most_ms, .. } => (Scope::Machine(executor), most_ms),

        Fault::WallStep { .. } | Fault::WallResync { .. } => (Scope::WallClock, FOREVER),

        Fault::CutClients { .. }
        | Fault::CutClientOneWay { .. }
        | Fault::Disconnect { .. }
        | Fault::ClientStall { .. } => (Scope::Clients, 0),
        Fault::LateAnswers { by_ms, .. } => (Scope::Clients, by_ms),

        // Drift stays within the permitted bounds.
        Fault::MasterDrift { .. }
        | Fault::ExecutorDrift { .. }
        | Fault::ExecutorWallStep { .. }
        | Fault::Scrub { .. }
        | Fault::DoubleRequests { .. } => return (Vec::new(), 0),
    };
    (vec![scope], aftermath_ms)
}

/// Like [`effect_of_fault`].
fn effect_of_action(kind: &ActionKind) -> (Vec<Scope>, u64) {
    match *kind {
        ActionKind::Upgrade { executor } => (vec![Scope::Machine(executor)], 0),
        ActionKind::RestartExecutor { executor } => (vec![Scope::Executor(executor)], 0),
        ActionKind::Reboot { executor } => (vec![Scope::Executor(executor), Scope::Tasks(executor)], 0),
        ActionKind::SlowReads { master, most_ms } => (vec![Scope::Master(master)], most_ms.into()),
        ActionKind::HangReads | ActionKind::LoseLeader { .. } => (vec![Scope::Cluster], 0),
        ActionKind::Decay { .. } | ActionKind::Metastore { .. } | ActionKind::Tls { .. } => {
            (vec![Scope::Cluster], FOREVER)
        }
        _ => (Vec::new(), 0),
    }
}

fn scope_of_operation(operation: &Operation) -> Option<Scope> {
    match operation {
        Operation::TransferLeader { .. } => Some(Scope::Leadership),
        Operation::ChangeMembers { steps }
            if steps.iter().all(|step| matches!(step.what, Prefer | Avoid | Neither)) =>
        {
            None
        }
        Operation::ChangeMembers { .. }
        | Operation::Service {
            step: ServiceStep::Scale | ServiceStep::AddMember | ServiceStep::TearPackets,
            ..
        } => Some(Scope::Cluster),
        _ => None,
    }
}
