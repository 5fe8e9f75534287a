//! The stack level of the simulator. It runs the real driver, storage, peers, services and client library on madsim, which
//! provides time, network, kills and pauses; the disks are Quorate's own. Plans, draws and oracles are those of the core
//! level.
//!
//! * [`shared`]: what all machines of a run share: the plan, the oracles, the trace.
//! * [`masters`], [`disk`]: the machine of a master. [`commits`]: the logs on disks, which the oracles check.
//! * [`membership`]: the members according to that log. [`members`]: requests to change them, and their effects.
//! * [`pods`]: masters in a StatefulSet.
//! * [`executors`]: the machine of an executor, its processes, and what they store.
//! * [`clients`], [`history`]: the workload, and the answers to it.
//! * [`etcd`], [`streams`]: clients of etcd's services, logins, watches and feeds. [`quiet`]: what is held once they have gone.
//! * [`programs`]: machines for [`workers`] of a migration, for processes in [`external`] mode, and for an [`import`].
//! * [`lock_command`]: work under a lock. [`tapes`]: what masters record.
//! * [`faults`], [`links`], [`damage`]: the faults. [`repair`], [`settle`]: repairs, and the checks after them.
//! * [`run`]: runs one plan on a new thread.
//!
//! What madsim lacks is left out of the plans or done here: all masters share one clock, while agents have their own;
//! messages are not duplicated; disks lose unsynced data.

mod actions;
mod clients;
mod commits;
mod damage;
mod disk;
mod etcd;
mod executors;
mod external;
mod faults;
mod free;
mod history;
mod import;
mod links;
mod lock_command;
mod masters;
mod members;
mod membership;
mod observe;
mod pods;
mod programs;
mod quiet;
mod repair;
mod settle;
mod shared;
mod streams;
mod tapes;
mod workers;

pub mod run;
