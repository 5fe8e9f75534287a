//! JobMasters and job workers that use the real library and the real broker, and the rules of their resources. The truth is what
//! the programs have written, and what lies on the machines and in the bucket.

use super::RESOURCES;
use crate::{
    common::random::Purpose,
    oracle::Invariant,
    stack::{MILLISECOND, SimulatedClient, Simulation, World},
};
use quorate_core::{random::Rng, types::JobId};
use quorate_net::{
    agent::machine::{Attempt, Files as _},
    engine::{Context, JobMaster, Resource, Role},
    limits::GARBAGE_PERIOD,
};
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};
use tonic::Code;

/// The resources that are never removed while their job exists.
const KEPT: [&str; 2] = ["/local/kept", "/s3/kept"];
/// The resources that a JobMaster removes at any time, so that nothing can be said about their files.
const SCRATCH: [&str; 2] = ["/local/scratch", "/s3/scratch"];

/// The acknowledged files of persisted resources, by the beginning of their names and their executor (0 for the bucket).
pub(in crate::stack) type Persisted = BTreeMap<(String, u64), BTreeSet<String>>;

/// One JobMaster or job worker.
struct Program {
    simulation: Simulation,
    serial: u64,
    attempt: Attempt,
    /// Its job, or that of its JobMaster, with the entry that has created it: ids are reused, and one entry can create several runs.
    owner: String,
    draws: Rng,
    /// The acknowledged files that it has written, by resource.
    own: BTreeMap<String, BTreeSet<String>>,
    /// How many files and values it has written.
    writes: u64,
}

/// Runs the program of the process with this serial number, until that is killed.
pub(super) async fn run(simulation: Simulation, serial: u64, attempt: Attempt) {
    let Some(access) = &attempt.broker else { return };
    let Ok(role) = Role::connect(&access.address, &access.token).await else { return };

    let mut program = {
        let world = simulation.world();
        let own = attempt.id.task.job.as_str();
        let root =
            if matches!(role, Role::Worker(_)) { own.rsplit_once('.').unwrap_or_default().0 } else { own };
        let job = JobId::parse(root).and_then(|root| world.commits.reference.state.job(&root));
        let owner = format!("{root}-{}", job.map_or(0, |job| job.created_index));

        Program {
            simulation: simulation.clone(),
            serial,
            owner,
            draws: Rng::new(world.draw(Purpose::Process, &[serial]), 0),
            attempt,
            own: BTreeMap::new(),
            writes: 0,
        }
    };

    while program.is_alive() {
        program.step(&role).await;
        simulation.wait_ms(program.draws.range(10, 150)).await;
    }
}

impl Program {
    fn is_alive(&self) -> bool {
        self.simulation.world().processes.get(&self.serial).is_some_and(|it| !it.process.killed)
    }

    /// Checks a rule that holds only while the process does.
    fn check(&self, rule: Invariant, holds: bool, message: impl FnOnce() -> String) {
        if self.is_alive() {
            self.simulation
                .world()
                .ledger
                .check(rule, holds, || format!("{} {}", self.attempt.id, message()));
        }
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.draws.range(0, from.len() as u64 - 1) as usize]
    }

    async fn step(&mut self, role: &Role) {
        match (role, self.draws.range(0, 9)) {
            (Role::JobMaster(master), 0..4) => {
                let id = self.pick(&[KEPT, KEPT, SCRATCH].concat());
                self.use_resource(master, id).await;
            }
            (Role::JobMaster(master), 4) => _ = master.remove(self.pick(&SCRATCH)).await,
            (Role::JobMaster(master), 5) => self.use_metastore(master).await,
            (Role::JobMaster(master), _) => self.manage_workers(master).await,
            (Role::Worker(worker), 0) => self.use_metastore(worker).await,
            (Role::Worker(worker), _) => {
                let own = format!("{}/{}", self.pick(&["/local", "/s3"]), worker.name());
                let id = self.pick(&[&own, worker.resources().first().unwrap_or(&own)]);
                self.use_resource(worker, id).await;
            }
        }
    }

    /// Much of this is refused, which the rules of the log check.
    async fn manage_workers(&mut self, master: &JobMaster) {
        let name = self.pick(&["w0", "w1", "w2"]);
        let opens = Vec::from_iter((self.draws.range(0, 2) > 0).then(|| self.pick(&KEPT).to_owned()));

        let _refused = match self.draws.range(0, 6) {
            0 => master.stop_worker(name).await,
            1 => master.forget_worker(name).await,
            2 => master.workers().await.map(drop),
            _ => master.start(pb::NewWorker { name: name.to_owned(), opens, ..Default::default() }).await,
        };
    }

    /// Writes a key that nobody else writes, and reads it.
    async fn use_metastore(&mut self, context: &Context) {
        self.writes += 1;
        let key = self.attempt.id.to_string();
        let value = self.writes.to_string();

        if context.business().put(&key, value.clone()).await.is_ok()
            && let Ok(read) = context.business().get(&key).await
        {
            self.check(Invariant::AnswerValue, read.as_ref().is_some_and(|it| *it == value), || {
                format!("has put {value}, and reads {read:?}")
            });
        }
    }

    /// Opens a resource, writes a file, checks all files, and may persist it. The content of a file is its name.
    async fn use_resource(&mut self, context: &Context, id: &str) {
        let prefix = format!("{}{id}/", self.owner);
        let place = (prefix.clone(), if id.starts_with("/local/") { self.attempt.executor.0 } else { 0 });
        let mut expected = self.simulation.world().persisted.get(&place).cloned().unwrap_or_default();
        let Ok(resource) = context.open(id).await else { return };

        self.writes += 1;
        let name = format!("{prefix}{}-{}", self.attempt.id.epoch, self.writes);
        if self.is_alive() && resource.write(&name, name.clone()).await.is_ok() {
            self.simulation.world().count("a file of a resource was written");
            self.own.entry(id.to_owned()).or_default().insert(name);
        }

        let own = self.own.get(id).cloned().unwrap_or_default();
        expected.extend(own.iter().cloned());
        if !SCRATCH.contains(&id) {
            self.check_files(&resource, &prefix, &expected).await;
        }

        if self.draws.range(0, 2) == 0 && resource.persist().await.is_ok() {
            self.simulation.world().persisted.entry(place).or_default().extend(own);
        }
    }

    async fn check_files(&self, resource: &Resource<'_>, prefix: &str, expected: &BTreeSet<String>) {
        if let Ok(names) = resource.list().await {
            let missing = expected.iter().find(|name| !names.contains(name));
            let foreign = names.iter().find(|name| !name.starts_with(prefix));
            self.check(Invariant::ResourceData, missing.or(foreign).is_none(), || {
                format!("lists {prefix}: missing is {missing:?}, and foreign {foreign:?}")
            });
        }

        let Some(name) = expected.first() else { return };
        let read = resource.read(name).await;
        let is_right = read.as_ref().map_or_else(|status| status.code() != Code::NotFound, |it| it == name);
        self.check(Invariant::ResourceData, is_right, || format!("reads {name} as {read:?}"));
    }
}

impl World {
    /// What is left of resources in the bucket and on the executors of the core.
    fn resource_files(&self) -> Vec<String> {
        let on = |place: u8| self.executors[usize::from(place)].files.names(Path::new(RESOURCES));
        let mut left = self.bucket.files_below(Path::new(""), usize::MAX).unwrap_or_default();

        // An executor that is told that it is a copy keeps its files.
        let originals = self.core().executors.into_iter().filter(|it| *it >= self.settings.cloned_executors);
        left.extend(originals.flat_map(on));
        left
    }
}

impl SimulatedClient {
    /// Deletes all applied jobs, and checks that their data goes too.
    pub(in crate::stack) async fn check_garbage(&mut self) {
        let simulation = self.simulation.clone();
        simulation.world().bucket.repair();

        let lease = simulation.world().plan.executors.lease();
        let within = lease.ttl + lease.grace + 2 * GARBAGE_PERIOD.1;
        let deadline = simulation.now() + within.as_millis() as u64 * MILLISECOND;

        while !simulation.world().resource_files().is_empty() && simulation.now() < deadline {
            let roots: Vec<String> = {
                let world = simulation.world();
                let jobs = world.commits.reference.state.jobs().map(|(_, job)| job);
                let is_root = |job: &&pb::Job| job.progress.as_ref().is_some_and(|it| it.parent.is_empty());
                jobs.filter(is_root).map(|job| job.id.clone()).collect()
            };
            for id in roots {
                self.ask(pb::DeleteJobRequest { id, request_id: None }.into()).await;
            }
            simulation.wait_ms(500).await;
        }

        let mut world = simulation.world();
        let left = world.resource_files();
        world.ledger.check(Invariant::GarbageDeleted, left.is_empty(), || {
            format!("all jobs are deleted, and {left:?} stays")
        });
    }
}
