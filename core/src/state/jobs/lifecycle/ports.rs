//! A task has its ports from its placement until it takes no more room: while it is held, or has a reservation.

use super::versions;
use crate::{
    level::EXTENDED_LEVEL,
    limits::CHOSEN_PORTS,
    state::{RecordId, jobs::tables::Txn},
    types::{ExecutorId, TaskKey},
};
use quorate_proto::v1 as pb;

/// The name of the port that follows from `first_port`.
const NUMBERED: &str = "port";
/// How far apart the chosen ports of two entries begin, so that a client with an old address rarely reaches a new task.
const STRIDE: u64 = 61;

/// Gives a held task its ports, if its job has any. Placement has found them free.
pub(crate) fn assign(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    let Some(task) = tables.jobs.task(key).filter(|_| txn.level() >= EXTENDED_LEVEL) else { return };
    let own_port =
        versions::get(tables, &key.job, task.version).and_then(|it| it.options().own_port(key.number));
    let demand = tables.jobs.demand_of(key, task);
    let Some(demand) = demand.filter(|it| own_port.is_some() || !it.ports.is_empty()) else { return };
    let Some(host) = tables.fleet.get(ExecutorId(task.executor)).map(pb::Executor::host) else { return };

    let count = CHOSEN_PORTS.len() as u64;
    let start = task.epoch.wrapping_mul(STRIDE) % count + u64::from(key.number) * demand.ports.len() as u64;
    let candidates = (start..start + count).map(|offset| CHOSEN_PORTS.start + (offset % count) as u32);
    let mut free = candidates.filter(|&port| {
        tables.ports.holders(host, port).next().is_none()
            && !tables.has_holdover_at(host, port)
            && demand.fixed_ports().all(|it| it != port)
    });

    let mut ports = demand.ports.clone();
    for port in ports.iter_mut().filter(|port| port.number == 0) {
        port.number = free.next().unwrap_or_default();
        debug_assert_ne!(port.number, 0, "task {key} is placed where ports are free");
    }
    ports.extend(own_port.map(|number| pb::Port { name: NUMBERED.to_owned(), number }));

    let record = pb::TaskPorts {
        job: key.job.to_string(),
        number: key.number,
        host: host.to_owned(),
        ports,
        stopping: false,
    };
    txn.put(key, record);
}

/// Frees the ports of a task, unless it still takes room.
pub(crate) fn release(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    if tables.ports.all.contains_key(key) && !tables.takes_room(key) {
        txn.delete::<pb::TaskPorts>(key);
    }
}

/// Frees the ports of the tasks that this entry has taken from their executors.
pub(crate) fn release_ended(txn: &mut Txn<'_>) {
    let all = &txn.tables().ports.all;
    if all.is_empty() {
        return;
    }

    let tasks = txn.touched().iter().filter_map(|key| match key {
        RecordId::Task(key) if all.contains_key(key) => Some(key.clone()),
        _ => None,
    });
    Vec::from_iter(tasks).iter().for_each(|key| release(txn, key));
}

/// Records the ports of the tasks that run already, because the cluster has reached the feature level that reserves them.
pub(crate) fn assign_all(txn: &mut Txn<'_>) {
    let jobs = &txn.tables().jobs;
    let held = jobs.slots.holders().flat_map(|executor| jobs.slots.held(executor));
    Vec::from_iter(held.cloned()).iter().for_each(|key| assign(txn, key));
}

/// Forgets all ports, because the feature level is lowered to one that does not reserve them.
pub(crate) fn release_all(txn: &mut Txn<'_>) {
    let keys = Vec::from_iter(txn.tables().ports.all.keys().cloned());
    keys.iter().for_each(|key| txn.delete::<pb::TaskPorts>(key));
}
