//! Migration workers: the real runtime of a worker, and the real checkpoints and fences of its targets, on a simulated file server.

pub(super) mod files;

use super::{Simulation, World, etcd::logins::usual_login, programs};
use crate::oracle::Rule;
use files::{Owner, SharedFiles, source_text};
use quorate_core::random::Rng;
use quorate_net::{
    Client, ClientOptions, Credentials,
    rt::{Duration, Notify, lock, random, timeout},
    worker::{self, FullMigration, FullWorkerError, Migration, Position, Record, Target, Unit, WorkerError},
};
use quorate_proto::v1::{self as pb, change_sources_request::Change, source_config::Upstream};
use std::{
    path::Path,
    sync::{Arc, Mutex},
};

/// The time between two writes of a subtask.
const WRITE_PERIOD: Duration = Duration::from_millis(60);
/// How often a worker stands still before it claims a target, and for how long: until another one has its source.
const STALL_ONE_IN: u64 = 2;
const STALL_MS: u64 = 3_500;
const STALLED: &str = "a worker was to stall before its claim";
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
            worker::run_full(&masters, registration, copier, leave.notified()).await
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

        let owner = Arc::default();
        let mut has_claimed = false;
        let copied = self.copy(&unit, subtask, &owner, &mut has_claimed).await;
        let mut world = self.simulation.world();
        world.event("", "subtask", || format!("{:?} ends: {copied:?}", unit.work));

        if let Err(WorkerError::Lasting(why)) = &copied {
            // A refusal is no fault if the target belongs to a later worker, or to another task before it was claimed.
            let owner = lock(&owner).take();
            let is_taken = !has_claimed && owner.as_ref().is_some_and(|owner| owner.task != subtask.task);
            let is_fenced = !is_taken && owner.is_some_and(|owner| owner.epoch > unit.work.epoch);
            world.count(if is_fenced { "a target has fenced a worker" } else { "a target was refused" });

            let is_expected = is_taken || is_fenced;
            world
                .ledger
                .hold(Rule::TargetWhole, is_expected, || format!("{:?} cannot go on: {why}", unit.work));
        }
        copied
    }
}

/// No write of this worker is rejected, so it never gets an order.
impl FullMigration for Copier {
    async fn run(&self, unit: Unit) -> Result<(), FullWorkerError> {
        Ok(Migration::run(self, unit).await?)
    }
}

/// The place in the source after so many bytes.
fn position(offset: u64) -> Position {
    Position { log: String::new(), offset, fingerprint: Some("the only source".to_owned()) }
}

impl Copier {
    /// Leaves in `owner` and `has_claimed` what is needed to judge a refusal.
    async fn copy(
        &self,
        unit: &Unit,
        subtask: &pb::Subtask,
        owner: &Arc<Mutex<Option<Owner>>>,
        has_claimed: &mut bool,
    ) -> Result<(), WorkerError> {
        // A worker that stands still later holds the lock on its target. Only one that has not got so far meets the fence.
        // The first one of a run always does: later ones seldom have the time.
        if random().is_multiple_of(STALL_ONE_IN) || !self.simulation.world().counts.contains_key(STALLED) {
            self.simulation.world().count(STALLED);
            self.simulation.stand_still(self.client, STALL_MS).await;
        }

        let server = Arc::clone(&self.simulation.world().file_server);
        let files = SharedFiles {
            simulation: self.simulation.clone(),
            server,
            epoch: unit.work.epoch,
            owner: Arc::clone(owner),
        };
        let mut target = Target::new(files, Path::new(""), subtask, unit);
        target.claim(position(0)).await?;
        *has_claimed = true;
        self.simulation.world().count("a target was claimed");

        loop {
            let at = target.position();
            unit.progress(at.to_string(), true).await;
            if subtask.mode() == pb::TaskMode::Full || timeout(WRITE_PERIOD, unit.stopped()).await.is_some() {
                return Ok(());
            }

            let end = at.offset + RECORD_BYTES;
            target.append(vec![Record { end: position(end), bytes: source_text(at.offset..end) }]).await?;
        }
    }
}
