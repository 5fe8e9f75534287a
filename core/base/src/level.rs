//! Feature levels: the versions of the replicated formats. A cluster is at the newest level that the programs of all its
//! members support, and writes nothing that needs a higher one. So its masters can be upgraded one by one, and downgraded one
//! by one.
//!
//! A level covers everything that is replicated: commands, entries, records, snapshots. Features of a level are used from that
//! level on, and are removed from the state when the cluster goes below it. A new field of a replicated message needs a new
//! level as well: a program that does not know the field drops it, and its state would diverge. So do the texts of refusals,
//! because answers are kept in the state; `core/src/state/tests/golden.rs` notices a change.
//!
//! From level 10 on, a new field of a released record is in its *tail*: a message of `quorate.v2` with field numbers from 1000 up,
//! whose bytes follow those of the record. A downgrade is refused while a record has one.
//!
//! At a lower level, records are written without the fields of higher ones: `Record::written_in` in `core/src/state/records`
//! clears them. When the level is lowered, fields that influence decisions are removed from the state at once; a field that is
//! only shown stays until its record is written again.

use crate::limits;

/// The level at which every cluster begins.
pub const FIRST_LEVEL: u32 = 1;

/// From this level on, executors can be drained, removed for good, and set aside when they cannot start tasks; ended jobs are
/// deleted automatically; and a master that lacks disk space stops writes only if too few others have enough.
pub const OPERATED_LEVEL: u32 = 2;

/// From this level on, clients get timestamps and ids, and there are collections with their segments.
pub const TIMESTAMPS_LEVEL: u32 = 3;

/// From this level on, there are participants with their ticks and statistics, feeds, tenants, and a shared configuration.
pub const TICKS_LEVEL: u32 = 4;

/// From this level on, keys have a history, transactions and leases: what etcd's API needs.
pub const KEYS_LEVEL: u32 = 5;

/// From this level on, there are users with their roles and limits, and entries say who has asked for them.
pub const USERS_LEVEL: u32 = 6;

/// From this level on, there are applied jobs with their options and history, and projects, job types and resources.
pub const JOBS_LEVEL: u32 = 7;

/// From this level on, there are sources, migration workers and migration tasks.
pub const SOURCES_LEVEL: u32 = 7;

/// From this level on, masters tell each other why they refuse a request, and jobs have safeguards: reservations, careful
/// drains, a verdict on a service's first version, and a refusal to delete what a running job needs.
pub const SAFEGUARDS_LEVEL: u32 = 8;

/// From this level on, all masters can check passwords that are hashed with bcrypt, as etcd's are.
pub const BCRYPT_LEVEL: u32 = 8;

/// From this level on, a call of etcd's API may be as large as [`LARGE_REQUEST_BYTES`](crate::limits::LARGE_REQUEST_BYTES).
pub const LARGE_REQUESTS_LEVEL: u32 = 8;

/// From this level on, an operator can stop puts by an alarm in the name of one member, as in etcd.
pub const MEMBER_QUOTA_ALARMS_LEVEL: u32 = 8;

/// From this level on, masters keep the values of the users' keys in files, and their snapshots are checkpoints that list those.
pub const VALUE_FILES_LEVEL: u32 = 9;

/// Programs of this level adapt their elections to slow disks and slow links.
pub const ADAPTIVE_TIMEOUTS_LEVEL: u32 = 11;

/// Programs of this level tell a follower the index at which it may answer a linearizable read itself.
pub const FOLLOWER_READS_LEVEL: u32 = 9;

/// From this level on, one entry can renew many leases of keys.
pub const SHARED_RENEWALS_LEVEL: u32 = 9;

/// From this level on, a source of a migration can be behind TLS.
pub const SOURCE_TLS_LEVEL: u32 = 9;

/// From this level on, a load into a database does not tie its source to a worker.
pub const DATABASES_LEVEL: u32 = 9;

/// From this level on, an executor can be dedicated to projects, and its user limited to some labels and projects.
pub const DEDICATED_LEVEL: u32 = 9;

/// From this level on, the ports of tasks are reserved, services restart, and jobs may have an extension: named ports, published
/// keys, time limits, a container, and a task on every executor.
pub const EXTENDED_LEVEL: u32 = 9;

/// From this level on, a project can be preemptible.
pub const PREEMPTION_LEVEL: u32 = 9;

/// From this level on, there are the requests, commands and records of `quorate.v2`, and tails: a service can have no tasks, a
/// selector can ask that a label is absent, and a skip is one command. The tasks of DM's OpenAPI count as databases.
pub const V2_LEVEL: u32 = 10;

/// From this level on, entries and sessions hold a digest of each request, by which a reused request id is refused.
pub const REQUEST_DIGESTS_LEVEL: u32 = 11;

/// From this level on, a leader can acknowledge the keep-alive of a key lease before it is committed.
pub const EARLY_RENEWALS_LEVEL: u32 = 11;

/// Masters whose programs know this level compare their histories, whatever the level of their cluster is.
pub const HISTORIES_LEVEL: u32 = 11;

/// Masters whose programs know this level ask a client to retry if its request needs a level that the cluster is about to
/// reach.
pub const AWAITED_RISE_LEVEL: u32 = 11;

/// From this level on, the tasks of a scheduled job's earlier runs get their full grace period when a new run replaces them.
pub const REPLACED_RUNS_LEVEL: u32 = 11;

/// From this level on, a new `update.deadline` applies to the rolling update that is in progress.
pub const UPDATED_DEADLINES_LEVEL: u32 = 11;

/// From this level on, one reconciler assigns segments to query nodes, with failure domains, load deadlines and a
/// restart grace. A proxy can be limited to some collections, and a file can be registered as a segment.
pub const RECONCILER_LEVEL: u32 = 11;

/// From this level on, leader changes never move timestamps further ahead of the clock.
pub const STEADY_TIMESTAMPS_LEVEL: u32 = 11;

/// From this level on, ids are not repeated even after the restore of a state from a level that had none.
pub const RESTORED_IDS_LEVEL: u32 = 11;

/// From this level on, a machine is listed as lost only once, even if one of its registrations has no directory id.
pub const LOST_ONCE_LEVEL: u32 = 11;

/// From this level on, an executor's data directory is its identity: results, processes and files outlive its
/// lease. Jobs can have volumes and readiness checks, and batch jobs can choose what an interruption means.
pub const IDENTITY_LEVEL: u32 = 11;

/// From this level on, the masters can host a user's own state machine.
pub const APPLICATION_LEVEL: u32 = 11;

/// From this level on, the cluster can have its own CA, and admit nodes that have a join token.
pub const ENROLLMENT_LEVEL: u32 = 11;

/// From this level on, a submitted job takes every command, a batch job can be retried, a step can have its own image,
/// and a rolling update waits for the jobs in `after` and for the promotion of its canaries.
pub const JOB_ACTIONS_LEVEL: u32 = 11;

/// From this level on, the tasks of a large job are examined at intervals, instead of after each change of a task.
pub const PACED_JOBS_LEVEL: u32 = 11;

/// Masters whose programs know this level let executor heartbeats share quorum rounds, let early lease renewals share
/// log entries, and do not wake up for requests that they have already answered.
pub const PACED_RENEWALS_LEVEL: u32 = 11;

/// The newest feature level that shipped programs know.
pub const SHIPPED_LEVEL: u32 = 11;

/// The newest feature level that this program knows.
#[cfg(not(feature = "next-format"))]
pub const FEATURE_LEVEL: u32 = SHIPPED_LEVEL;
/// The newest level that this program knows: one with a format of entries and of snapshots that others do not read.
#[cfg(feature = "next-format")]
pub const FEATURE_LEVEL: u32 = SHIPPED_LEVEL + 1;

/// The key under which clients read the cluster's level.
#[doc(hidden)]
pub const LEVEL_KEY: &str = "/_frame/level";

/// The oldest version of entries and of snapshots.
pub const VERSION: u8 = 1;

/// The version of entries and of snapshots that a cluster at this level writes.
#[must_use]
#[inline]
pub const fn version(level: u32) -> u8 {
    if level > SHIPPED_LEVEL { 2 } else { VERSION }
}

/// Tasks of applied jobs that one entry places at a feature level.
#[must_use]
pub fn searched_placements(level: u32) -> usize {
    limits::piece(if level < V2_LEVEL { limits::SEARCHED_PLACEMENTS } else { limits::ENTRY_PLACEMENTS })
}
