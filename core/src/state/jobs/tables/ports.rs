//! The ports that tasks have, by task and by host, and the keys that are published for them.

use super::Tables;
use crate::{
    limits::CHOSEN_PORTS,
    state::{
        boxed::BoxedMap,
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::TaskKey,
};
use imbl::OrdSet;
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// The tasks that have each port of one host. Only tasks from before feature level 9 can share one.
type Holders = BoxedMap<u32, OrdSet<TaskKey>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<TaskKey, Arc<pb::TaskPorts>>,
    pub(crate) published: BoxedMap<TaskKey, Arc<pb::Publication>>,
    by_host: BoxedMap<String, Holders>,
}

impl Table {
    /// Adds a task's ports to those of its host, or removes them.
    fn list(&mut self, key: &TaskKey, record: &pb::TaskPorts, delta: Delta) {
        let host = self.by_host.get_or_default(&record.host);
        for port in &record.ports {
            let holders = host.get_or_default(&port.number);
            index(holders, key.clone(), delta);
            if holders.is_empty() {
                host.remove(&port.number);
            }
        }

        if host.is_empty() {
            self.by_host.remove(&record.host);
        }
    }

    /// The tasks that have a port of a host.
    pub(crate) fn holders(&self, host: &str, port: u32) -> impl Iterator<Item = &TaskKey> {
        self.by_host.get(host).and_then(|host| host.get(&port)).into_iter().flatten()
    }

    /// How many of a host's [`CHOSEN_PORTS`] are free at least.
    pub(crate) fn free(&self, host: &str) -> usize {
        CHOSEN_PORTS.len().saturating_sub(self.by_host.get(host).map_or(0, BoxedMap::len))
    }
}

impl Tables {
    /// The port that the next attempt of a task gets by its job's `first_port`.
    pub(crate) fn own_port(&self, key: &TaskKey) -> Option<u32> {
        let job = self.jobs.job(&key.job)?;
        let version = job.held_version().filter(|held| *held == job.next_version(key.number));
        let held_back =
            version.and_then(|it| self.relations.versions.get(&(key.job.clone(), it))?.specification());
        held_back.unwrap_or_else(|| job.specification()).options().own_port(key.number)
    }

    /// The ports of a task that is online and ready, and not being stopped.
    pub(crate) fn serving_ports(&self, key: &TaskKey) -> Option<&pb::TaskPorts> {
        let ports = self.ports.all.get(key).filter(|it| !it.stopping)?;
        let task = self.jobs.task(key)?;
        let is_ready = self.readiness.failure(task).is_none();
        (task.state() == pb::TaskState::Online && !task.is_stopping() && is_ready).then_some(ports)
    }
}

impl Record for pb::TaskPorts {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &TaskKey, new: Option<Self>) {
        let old = tables.ports.all.get(key).cloned();
        for (record, delta) in replacement(old.as_deref(), new.as_ref()) {
            tables.ports.list(key, record, delta);
        }
        set(&mut tables.ports.all, key, new.map(Arc::new));
    }

    fn stored(tables: &Tables, key: &TaskKey) -> Option<Self> {
        tables.ports.all.get(key).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, key: &TaskKey) -> Result<(), String> {
        require_own_id(self.job == key.job.as_str() && self.number == key.number)
    }
}

impl Record for pb::Publication {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &TaskKey, new: Option<Self>) {
        set(&mut tables.ports.published, key, new.map(Arc::new));
    }

    fn stored(tables: &Tables, key: &TaskKey) -> Option<Self> {
        tables.ports.published.get(key).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, key: &TaskKey) -> Result<(), String> {
        require_own_id(self.job == key.job.as_str() && self.number == key.number)
    }
}
