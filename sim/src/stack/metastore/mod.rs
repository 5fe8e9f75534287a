//! Whole masters in external mode, on a model of an etcd that is as unkind as a real one.
//!
//! * [`keys`]: what the etcd stores. [`etcd`]: its members, tokens and limits, and their troubles. [`service`]: its gRPC.
//! * [`disk`]: the files of a master.
//! * [`promise`]: the users who hold tasks, a lock and a reign, and what they may count on.

pub(super) mod disk;
mod etcd;
mod keys;
mod promise;
mod service;

use super::{Simulation, World};
use crate::plan::{Action, ActionKind, Plan};
use disk::Mirror;
use etcd::{Etcd, MEMBERS};
use madsim::runtime::NodeHandle as MachineHandle;
use promise::Promise;
use quorate_core::{random::Rng, types::NodeId};
use quorate_net::{
    metastore::{EtcdAccess, FileSizes, Lease, MetastoreConfig, OUSTED},
    rt::random,
};
use std::{future::pending, sync::Arc};

/// The default of all leases in an etcd, in seconds.
const TTL: u32 = 10;
/// So small that the writes of a run reach the limits of a transaction.
const SIZES: FileSizes = FileSizes { piece_bytes: 16 << 10, page_keys: 50 };

pub(super) struct Metastore {
    etcd: Etcd,
    promise: Promise,
}

impl Metastore {
    /// That of a plan, if it has one.
    pub(super) fn of(plan: &Plan, actions: &[Action]) -> Option<Self> {
        let is_wanted = actions.iter().any(|action| matches!(action.kind, ActionKind::Metastore { .. }));

        // Several masters take an etcd that is slower than `timing.disk_stall` for a broken disk.
        let slowest_ms = if plan.masters.clocks.len() == 1 { 600 } else { 60 };
        is_wanted.then(|| Self {
            etcd: Etcd::new(slowest_ms, &mut Rng::new(plan.seed, 0)),
            promise: Promise::default(),
        })
    }
}

impl World {
    fn metastore(&mut self) -> &mut Metastore {
        self.metastore.as_mut().expect("the plan has a metastore")
    }

    pub(super) fn etcd(&mut self) -> &mut Etcd {
        &mut self.metastore().etcd
    }
}

/// All members, the learner too, with any of them first.
fn access() -> EtcdAccess {
    let mut endpoints = Vec::from_iter((0..MEMBERS).map(service::address));
    endpoints.rotate_left(random() as usize % MEMBERS);
    EtcdAccess { endpoints, tls: None, login: Some(("root".to_owned(), "secret".to_owned())) }
}

impl Simulation {
    /// Starts the etcd and its users on a machine that never fails, if the plan has a metastore.
    pub(super) fn start_metastore(&self, machine: &MachineHandle) {
        if self.world().metastore.is_none() {
            return;
        }

        for member in 0..MEMBERS {
            machine.spawn(service::serve(self.clone(), member));
        }
        for name in ["one", "other"] {
            machine.spawn(self.clone().campaign(name));
            machine.spawn(self.clone().take_turns_with_lock());
        }
        machine.spawn(self.clone().watch_tasks());
        machine.spawn(self.clone().send_visitors());
    }

    /// Runs a master like `quorate server --metastore`, under a supervisor that starts it again.
    pub(super) async fn run_on_metastore(&self, place: usize) {
        let Err(reason) = self.serve_under_lease(place).await else { return };

        let mut world = self.world();
        world.masters[place].handle = None;
        if world.masters[place].halted {
            return;
        }
        world.master_stopped(place, &reason, reason.contains(OUSTED));

        let simulation = self.clone();
        world.reality.as_ref().expect("the run has begun").spawn(async move {
            if simulation.take_down(place, false).await {
                simulation.bring_up(place);
            }
        });
    }

    async fn serve_under_lease(&self, place: usize) -> Result<(), String> {
        let node = NodeId(place as u64 + 1);
        let process = format!("process-{}", self.now());
        let config =
            MetastoreConfig { access: access(), prefix: "/quorate".to_owned(), node, process, ttl: TTL };
        let (lease, mut files) =
            Lease::acquire(config, SIZES, pending()).await?.expect("nothing interrupts it");
        files.fit_limits().await?;

        let mirror = Arc::new(Mirror::of(files).await.map_err(|error| error.to_string())?);
        self.world().masters[place].disk = mirror.memory();
        self.world().count("a master has started from its etcd");

        let served = self.serve(place, Some((&lease, mirror))).await;
        self.world().masters[place].handle = None;
        let _released = lease.release().await;
        served
    }
}
