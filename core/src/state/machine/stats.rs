//! How much there is of everything. The tables keep these numbers as they change, so a driver can take them after every step.

use super::State;
use crate::state::{AllTables, keys::KeyStatus};
use quorate_proto::v1 as pb;

/// The counts and sizes of one state.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "each counts what it is named for")]
pub struct Stats {
    /// Jobs in each state, indexed by the number of a [`pb::JobState`].
    pub jobs: [u64; 7],
    /// Tasks in each state, indexed by the number of a [`pb::TaskState`].
    pub tasks: [u64; 7],
    /// Alarms of each kind, indexed by the number of a [`pb::AlarmKind`].
    pub alarms: [u64; 4],
    pub executors: u64,
    pub executors_aside: u64,
    pub slots: u64,
    pub slots_used: u64,
    pub sessions: u64,
    pub collections: u64,
    /// Segments that are growing, sealed, and flushed.
    pub segments: [u64; 3],
    pub participants: u64,
    /// Sources that are bound, and unbound.
    pub sources: [u64; 2],
    /// Migration workers that are online, and offline.
    pub workers: [u64; 2],
    pub keys: u64,
    pub key_leases: u64,
    pub key_status: KeyStatus,
    pub key_limits: pb::KeyLimits,
    pub revision: u64,
    pub bytes: u64,
}

impl State {
    /// See [`Stats`].
    #[must_use]
    pub fn stats(&self) -> Stats {
        let AllTables { jobs, catalog, migration, keys, .. } = &self.tables;
        let mut alarms = [0; 4];
        let [sources, workers] = migration.counts();
        self.alarms().for_each(|alarm| alarms[alarm.kind() as usize] += 1);

        Stats {
            jobs: jobs.jobs.jobs_in,
            tasks: jobs.jobs.tasks_in,
            alarms,
            executors: jobs.fleet.len() as u64,
            executors_aside: jobs.fleet.set_aside() as u64,
            slots: jobs.jobs.slots.slots,
            slots_used: jobs.jobs.slots.slots_used,
            sessions: self.contents.sessions.len() as u64,
            collections: catalog.catalog.collections() as u64,
            segments: catalog.catalog.segments_by_state().map(|count| count as u64),
            participants: catalog.participants.len() as u64,
            sources,
            workers,
            keys: self.contents.user_keys.len() as u64,
            key_leases: keys.leases.len() as u64,
            key_status: self.key_status(),
            key_limits: self.key_limits(),
            revision: self.revision().0,
            bytes: self.bytes(),
        }
    }

    /// How many schedules have missed a run since their last one finished. Paused ones do not count.
    #[must_use]
    pub fn failing_schedules(&self) -> u64 {
        self.tables.jobs.relations.failing.len() as u64
    }

    /// The former name of [`stats`](Self::stats).
    #[must_use]
    pub fn figures(&self) -> Stats {
        self.stats()
    }
}
