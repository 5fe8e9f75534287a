//! The cluster before a story begins.

use prost::Message as _;
use quorate_core::{
    agent::AgentConfig,
    contract::LeaseTimes,
    limits::INHERITED_INDEXES,
    state::State,
    types::{ClusterTime, Index},
};
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Monday, 7 January 2030, 09:00:30 UTC. A fixed day makes a story the same whenever it is played.
const WALL_MS: u64 = 1_894_006_830_000;

/// What a cluster has, and what is assumed of its processes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The work of a real cluster. All else is added to it.
    pub(crate) origin: Option<State>,
    /// The feature level of a real cluster. The simulated master raises it, unless an operator holds it.
    pub origin_level: Option<u32>,
    /// The wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// The fleet.
    pub machines: Vec<Machine>,
    /// They are set before the jobs are applied.
    pub projects: Vec<Project>,
    /// They are applied in this order. Those that change or preempt a job of a real cluster are applied when a story begins.
    pub jobs: Vec<Job>,
    /// The loaded collections of a vector database.
    pub collections: Vec<Collection>,
    /// The number of a migration's sources.
    pub sources: u32,
    /// The times of the jobs that have none of their own.
    pub times: Times,
    /// By the id of a job. They hold for its runs and steps too.
    pub job_times: BTreeMap<String, Times>,
    /// How long a query node loads one segment.
    pub load: Duration,
    /// The leases of the executors that register.
    pub lease: LeaseTimes,
    /// The time between two heartbeats of an executor.
    pub heartbeat: Duration,
    /// The jobs of a real cluster whose commands and inputs are unknown, so that no job file can be compared with them.
    pub redacted_jobs: BTreeSet<String>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            origin: None,
            origin_level: None,
            wall_ms: WALL_MS,
            machines: Vec::new(),
            projects: Vec::new(),
            jobs: Vec::new(),
            collections: Vec::new(),
            sources: 0,
            times: Times {
                start: Duration::from_secs(2),
                ready: Duration::ZERO,
                stop: Duration::from_secs(1),
                run: None,
            },
            job_times: BTreeMap::new(),
            load: Duration::from_secs(1),
            lease: LeaseTimes::default(),
            heartbeat: AgentConfig::default().heartbeat,
            redacted_jobs: BTreeSet::new(),
        }
    }
}

impl Setup {
    /// Begins with the state of a backup, which was taken at `wall_ms` if that is known.
    ///
    /// # Errors
    /// A record is not understood.
    pub fn of_backup(state: &State, wall_ms: Option<u64>) -> Result<Self, String> {
        let origin = origin_state(state.feature_level(), state.index(), state.time(), state.records(""))?;
        Ok(Self::of_origin(origin, wall_ms.or_else(|| last_change_ms(state)).unwrap_or(WALL_MS)))
    }

    /// Begins with the records of a running cluster, without the `/_frame/` of their keys. `index` is that of a master's log.
    ///
    /// # Errors
    /// The feature level or a record is not understood.
    pub fn of_records(
        level: u32,
        index: u64,
        wall_ms: u64,
        records: &[(&[u8], &[u8])],
    ) -> Result<Self, String> {
        // That master may be behind the records, and new epochs must be above all of theirs.
        let origin = origin_state(
            level,
            Index(index.saturating_add(INHERITED_INDEXES)),
            cluster_time(records, wall_ms),
            records.iter().copied(),
        )?;
        Ok(Self::of_origin(origin, wall_ms))
    }

    fn of_origin(origin: State, wall_ms: u64) -> Self {
        let mut lease = LeaseTimes::default();
        let newest = origin.executors().last().map(|executor| executor.lease);
        if let Some(given) = origin.leases().find(|lease| Some(lease.id) == newest) {
            lease.ttl = Duration::from_millis(given.ttl_ms);
            lease.grace = Duration::from_millis(given.grace_ms);
        }

        Self {
            origin_level: Some(origin.feature_level()),
            origin: Some(origin),
            wall_ms,
            lease,
            ..Self::default()
        }
    }

    /// The times of a job, or of the nearest job whose id and a dot begin its id.
    #[must_use]
    pub fn times_of(&self, job: &str) -> Times {
        *family(job).find_map(|id| self.job_times.get(id)).unwrap_or(&self.times)
    }
}

/// The state with the work of a real cluster.
fn origin_state<'a>(
    level: u32,
    index: Index,
    time: ClusterTime,
    records: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<State, String> {
    let edited = Vec::from_iter(records.map(|(key, value)| (key, value, with_simulated_clock(key, value))));
    let records = edited.iter().map(|(key, value, edited)| (*key, edited.as_deref().unwrap_or(value)));
    State::of_records(level, index, time, records).map_err(|error| error.to_string())
}

/// The masters let a restarted executor keep its tasks only if its boot clock has advanced, but simulated clocks begin at
/// zero. Returns the new value of a record that has a time of that clock.
fn with_simulated_clock(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    if !key.starts_with(b"executor-identities/") {
        return None;
    }

    let mut identity = v2::ExecutorIdentity::decode(value).ok()?;
    identity.requested_ns = identity.requested_ns.min(1);
    Some(identity.encode_to_vec())
}

/// The id of a job, and then those of the jobs whose run or step it may be.
pub(crate) fn family(job: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(job), |id| Some(id.rsplit_once('.')?.0))
}

/// The wall clock when a job or a task has last changed. With a later one, schedules would make up for runs.
fn last_change_ms(state: &State) -> Option<u64> {
    let tasks = state.jobs().flat_map(|(id, _)| state.tasks(id)).map(|(_, task)| task.since_wall_ms);
    tasks.chain(state.jobs().map(|(_, job)| job.created_wall_ms)).max()
}

/// No call tells the cluster's time. But a task that is online knows since when by both clocks.
fn cluster_time(records: &[(&[u8], &[u8])], wall_ms: u64) -> ClusterTime {
    let tasks = records.iter().filter(|(key, _)| key.starts_with(b"tasks/"));
    let tasks = Vec::from_iter(tasks.filter_map(|(_, value)| pb::Task::decode(*value).ok()));

    let online = tasks.iter().filter(|task| task.state() == pb::TaskState::Online && task.since_wall_ms > 0);
    ClusterTime(match online.max_by_key(|task| task.online_since_ms) {
        Some(newest) => newest.online_since_ms + wall_ms.saturating_sub(newest.since_wall_ms),
        // The highest time is that of a task which waits for its job's id.
        None => tasks.iter().map(|task| task.not_before_ms).filter(|at| *at < u64::MAX).max().unwrap_or(0),
    })
}

/// How long the processes of a job take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Times {
    /// From the start until a process is up.
    pub start: Duration,
    /// From then until a task of a service can serve.
    pub ready: Duration,
    /// From SIGTERM until it has ended.
    pub stop: Duration,
    /// Until a task of a batch job has finished; `None`: longer than the story.
    pub run: Option<Duration>,
}

/// A machine, and the programs that it runs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Machine {
    /// No other machine has it.
    pub name: String,
    /// The name that it shares with its equals.
    pub group: String,
    /// Its own labels, and those of its executor's offer, sorted by name.
    pub labels: Vec<pb::Pair>,
    /// The slots of its executor; 0: it has none.
    pub slots: u32,
    /// The memory of its query node; 0: it has none.
    pub query_bytes: u64,
    /// It runs a writer of channels.
    pub has_writer: bool,
    /// It runs a migration worker.
    pub has_worker: bool,
    /// It is off until an event adds it.
    pub is_spare: bool,
    /// Its file and line, for errors.
    pub place: String,
}

/// A project.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Project {
    /// Its name, priority and quota.
    pub project: pb::Project,
    /// Whether its tasks may be preempted.
    pub is_preemptible: bool,
    /// Its file and line, for errors.
    pub place: String,
}

/// A job of a file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Job {
    /// Its id.
    pub id: String,
    /// What the file says.
    pub definition: v2::JobDefinition,
    /// Its file and line, for errors.
    pub place: String,
}

/// A loaded collection.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Collection {
    /// Its name.
    pub name: String,
    /// The number of its channels; 0 for the default.
    pub channels: u32,
    /// The number of its flushed segments.
    pub segments: u32,
    /// The size of each; 0 for the default.
    pub segment_bytes: u64,
    /// How many query nodes hold each segment; 0 for the default.
    pub replicas: u32,
    /// Its file and line, for errors.
    pub place: String,
}
