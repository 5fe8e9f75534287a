//! Migration workers: the real runtime of a worker, and the real checkpoints and fences of its targets, on a simulated file server.

pub(super) mod files;

use super::{
    Simulation, World,
    etcd::logins::usual_login,
    programs::{self, Clock},
};
use crate::oracle::Invariant;
use files::{SharedFiles, source_text};
use quorate_core::random::Rng;
use quorate_net::{
    Client, ClientOptions, Credentials,
    rt::{Duration, Notify, lock, random, spawn, timeout},
    worker::{self, Migration, Position, Record, SkippableMigration, Target, Unit, UnitError, WorkerError},
};
use quorate_proto::v1::{self as pb, change_sources_request::Change, source_config::Upstream};
use std::{path::Path, sync::Arc};

/// The time between two writes of a subtask.
const WRITE_PERIOD: Duration = Duration::from_millis(60);
/// How often a worker stands still until another one has its target: before its claim, and before a write.
const STALL_ONE_IN: u64 = 3;
const STALL_ONE_IN_WRITES: u64 = 15;
/// The bytes of one write.
const RECORD_BYTES: u64 = 24;

/// The requests that create a source, and start a task on it that never finishes.
pub(super) fn start_migration(number: u32) -> [pb::ChangeSourcesRequest; 2] {
    let name = format!("steady-{number}");
    let upstream = Some(Upstream::File(pb::FileUpstream { path: name.clone() }));
    let source = pb::PutSource {
        config: Some(pb::SourceConfig { name: name.clone(), upstream }),
        ..Default::default()
    };
    let task = pb::PutTask {
        sources: vec![pb::TaskSource { name: name.clone(), from: String::new() }],
        mode: pb::TaskMode::Incremental.into(),
        target: name.clone(),
        name,
        ..Default::default()
    };

    [Change::Create(pb::PutSources { sources: vec![source] }), Change::StartTask(task)]
        .map(|change| pb::ChangeSourcesRequest { request_id: None, change: Some(change) })
}

/// The request that pauses or resumes one of those tasks.
pub(super) fn control_migration(number: u32, action: pb::StageAction) -> pb::ChangeSourcesRequest {
    let control =
        pb::ControlTask { task: format!("steady-{number}"), action: action.into(), ..Default::default() };
    pb::ChangeSourcesRequest { request_id: None, change: Some(Change::ControlTask(control)) }
}

impl Simulation {
    /// Runs a worker like `quorate worker`.
    pub(super) async fn run_worker(self, client: usize, number: u8, ttl_ms: u64, leave: Arc<Notify>) {
        let endpoints = self.world().endpoints();
        let credentials = Credentials { tls: None, login: usual_login(&self.world().plan) };
        let masters = Client::with_credentials(&endpoints, ClientOptions::default(), credentials);
        let masters = masters.expect("the addresses of masters are valid");

        let name = format!("w{number}");
        let registration =
            pb::RegisterWorkerRequest { name, ttl_ms, relay_ttl_ms: ttl_ms + 1_000, ..Default::default() };
        let copier = Copier { simulation: self.clone(), client };
        let takes_orders = number < self.world().settings.new_workers;
        let ended = if takes_orders {
            worker::run_skippable(&masters, registration, copier, leave.notified()).await
        } else {
            worker::run(&masters, registration, copier, leave.notified()).await
        };
        self.world().event(&programs::name(client), "ends", || format!("{ended:?}"));
    }
}

impl World {
    /// Kills the worker of a client. Sometimes the power fails instead, for all programs and the file server.
    pub(super) fn crash_worker(&mut self, client: usize, luck: u32) {
        if !luck.is_multiple_of(2) {
            return self.kill_program(client);
        }

        self.clients_with_programs().into_iter().for_each(|client| self.kill_program(client));
        self.count("the file server lost its power");
        self.event("", "files", || "power off".to_owned());
        lock(&self.file_server).power_loss(&mut Rng::new(luck.into(), 0));
    }
}

/// Copies a source that grows without end, and is the same for all, into the targets.
struct Copier {
    simulation: Simulation,
    /// The client whose program the worker is.
    client: usize,
}

impl Migration for Copier {
    async fn run(&self, unit: Unit) -> Result<(), WorkerError> {
        let Some(subtask) = &unit.work.subtask else {
            unit.stopped().await;
            return Ok(());
        };

        let server = Arc::clone(&self.simulation.world().file_server);
        let files = SharedFiles::new(self.simulation.clone(), server, unit.work.epoch);
        let mut has_claimed = false;
        let copied = self.copy(&unit, subtask, &files, &mut has_claimed).await;
        self.simulation.world().event("", "subtask", || format!("{:?} ends: {copied:?}", unit.work));

        if let Err(WorkerError::Lasting(why)) = &copied {
            let refusal = check_refusal(&unit, &files, has_claimed, why);
            self.simulation.world().count(refusal);
        }
        copied
    }
}

/// Checks that a target which is refused belongs to a later worker, or to another task before it was claimed. Returns what is
/// counted of that.
fn check_refusal(unit: &Unit, files: &SharedFiles, has_claimed: bool, why: &str) -> &'static str {
    let owner = lock(&files.owner).take();
    let task = unit.work.subtask.as_ref().map(|subtask| &subtask.task);
    let is_taken = !has_claimed && owner.as_ref().is_some_and(|owner| Some(&owner.task) != task);
    let is_fenced = !is_taken && owner.is_some_and(|owner| owner.epoch > unit.work.epoch);

    let mut world = files.simulation.world();
    world.ledger.check(Invariant::TargetWhole, is_taken || is_fenced, || {
        format!("{:?} cannot go on: {why}", unit.work)
    });
    if is_fenced { "a target has fenced a worker" } else { "a target was refused" }
}

/// Lets a subtask claim each of the targets that power losses would have left of its own.
fn claim_copies(unit: &Unit, subtask: &pb::Subtask, files: &SharedFiles) {
    // From now on, the cluster may say that the target exists.
    let begun = pb::Subtask { begun: true, ..subtask.clone() };
    let claimed = files.copies_of(Path::new(&subtask.target)).into_iter().map(|copy| (copy, &begun));

    for (copy, subtask) in files.take_copies().into_iter().map(|copy| (copy, subtask)).chain(claimed) {
        let mut target = Target::new(copy.clone(), Path::new(""), subtask, unit);
        let unit = unit.clone();

        spawn(async move {
            if let Err(WorkerError::Lasting(why)) = target.claim(position(0)).await {
                check_refusal(&unit, &copy, false, &format!("after a power loss, {why}"));
            }
        });
    }
}

/// No write of this worker is rejected, so it never gets an order.
impl SkippableMigration for Copier {
    async fn run(&self, unit: Unit) -> Result<(), UnitError> {
        Ok(Migration::run(self, unit).await?)
    }
}

/// The place in the source after so many bytes.
fn position(offset: u64) -> Position {
    Position { log: String::new(), offset, fingerprint: Some("the only source".to_owned()) }
}

impl Copier {
    /// Leaves in `has_claimed` what is needed to judge a refusal.
    async fn copy(
        &self,
        unit: &Unit,
        subtask: &pb::Subtask,
        files: &SharedFiles,
        has_claimed: &mut bool,
    ) -> Result<(), WorkerError> {
        if random().is_multiple_of(STALL_ONE_IN) {
            self.stand_still(unit, subtask).await;
        }

        let mut target = Target::new(files.clone(), Path::new(""), subtask, unit);
        target.claim(position(0)).await?;
        *has_claimed = true;
        self.simulation.world().count("a target was claimed");
        claim_copies(unit, subtask, files);

        loop {
            let at = target.position();
            unit.progress(at.to_string(), true).await;
            if subtask.mode() == pb::TaskMode::Full || timeout(WRITE_PERIOD, unit.stopped()).await.is_some() {
                return Ok(());
            }
            if random().is_multiple_of(STALL_ONE_IN_WRITES) {
                self.stand_still(unit, subtask).await;
            }

            let end = at.offset + RECORD_BYTES;
            target.append(vec![Record { end: position(end), bytes: source_text(at.offset..end) }]).await?;
        }
    }

    /// Stands still until a later worker has changed the target. A worker that a fault pauses often holds the lock on its
    /// target, and so meets no fence.
    async fn stand_still(&self, unit: &Unit, subtask: &pb::Subtask) {
        let path = Path::new(&subtask.target).join(&subtask.source);
        let epoch = unit.work.epoch;

        let is_replaced = move |world: &World| lock(&world.file_server).epoch_of(&path) > Some(epoch);
        self.simulation.stand_still(self.client, Clock::Stops, is_replaced).await;
    }
}
