//! The bounds of applied jobs.

/// Maximum size of a job specification, including its files and configuration, in bytes.
pub const SPECIFICATION_BYTES: usize = 384 * 1024;
/// Maximum total size of the specifications of a job's runs, steps or job workers, in bytes. Every run, step
/// and job worker holds its own copy of the job's specification.
pub const FAMILY_BYTES: usize = 64 * 1024 * 1024;
/// Maximum length of a list in a job, such as its constraints, files, steps or dependencies.
pub const OPTION_ITEMS: usize = 100;
/// Maximum number of resource types in a task's requirements or in a quota.
pub const AMOUNTS: usize = 16;
/// The largest amount of one resource. Sums of such amounts do not overflow.
pub const AMOUNT: u64 = 1 << 53;
/// Maximum number of secrets per job.
pub const SECRETS: usize = 32;
/// Maximum number of regular expressions in one list of constraints.
pub const PATTERNS: usize = 8;
/// Maximum size of a compiled regular expression, in bytes.
pub const PATTERN_BYTES: usize = 64 * 1024;
/// Longest duration in a health check or update policy, in milliseconds.
pub const OPTION_MS: u64 = 86_400_000;
/// Longest time limit for a job or task, in milliseconds.
pub const TIME_LIMIT_MS: u64 = 366 * OPTION_MS;
/// Maximum number of named ports per job. The same limit applies to `publish` rules.
pub const JOB_PORTS: usize = 16;
/// Maximum size of the key or value of a `publish` rule, in bytes.
pub const PUBLISHED_BYTES: usize = 1_024;
/// Maximum length of a container image reference, in bytes.
pub const IMAGE_BYTES: usize = 512;
/// Range from which the cluster allocates dynamic ports.
///
/// Linux uses the ports from 32,768 up for outgoing connections.
pub const CHOSEN_PORTS: core::ops::Range<u32> = 20_000..32_000;
/// Number of old versions that a job retains, in addition to versions that are still running.
pub const JOB_VERSIONS: usize = 10;
/// Maximum number of jobs that can depend on any one job.
pub const DEPENDENTS: usize = 10_000;
/// Number of events that a job retains.
pub const JOB_EVENTS: usize = 64;
/// Number of attempts in a task's history.
pub const TASK_ATTEMPTS: usize = 5;
/// The text of an event, in bytes.
pub const EVENT_BYTES: usize = 256;
/// Once an entry has written this many records, it leaves the reconciling of further jobs to the next entry.
pub const TENDED_RECORDS: usize = 16 * 1024;
/// A job with at least this many tasks advances its rollout and checks its time limits only at intervals.
pub const LARGE_JOB_TASKS: u32 = 512;
/// That interval is one millisecond for each this many tasks.
pub const REVIEWED_TASKS_PER_MS: u32 = 128;

/// Tasks of applied jobs that one entry places below feature level 10.
pub const SEARCHED_PLACEMENTS: usize = 256;
/// The same from feature level 10 on.
pub const ENTRY_PLACEMENTS: usize = 64;
/// Executors that one search finds for the further tasks of a job.
pub const SHORTLIST: usize = 24;
/// Executors that one entry looks at for a new version of a system job.
pub const COVERED_EXECUTORS: usize = 1_024;
/// Executors without a task of the job, of which placement takes the least loaded.
pub const PLACEMENT_CHOICES: usize = 4;
/// Executors that placement looks at in each index to follow a preference, and values of a label that it tries for a spread.
pub const PREFERENCE_SCAN: usize = 256;
/// Executors that are looked at to say why a task waits.
pub const EXPLAINED_EXECUTORS: usize = 10_000;
/// Maximum number of active system jobs.
///
/// Each of them examines every executor that joins or leaves.
pub const SYSTEM_JOBS: usize = 100;
/// The time from a change to the next round of preemption, in milliseconds.
pub const PREEMPTION_DELAY_MS: u64 = 500;
/// Tasks that one round of preemption looks at.
pub const PREEMPTION_SCAN: usize = 100_000;
/// The same from feature level 10 on, counting executors too. Further rounds sweep the rest of a larger fleet.
pub const PREEMPTION_WINDOW: usize = 4_096;
/// The time from a round that has left work to the next one, in milliseconds.
pub const PREEMPTION_PAUSE_MS: u64 = 20;
/// Tasks that wait at one time for those that they have preempted to end.
pub const CLAIMS: usize = 1_024;
/// Executors on which one service collects room at a time, besides those where its tasks have had it.
pub const CLAIMED_EXECUTORS: usize = 16;
/// Executors that one batch job keeps away from.
pub const SHUNNED_EXECUTORS: usize = 16;
/// Maximum number of projects.
pub const PROJECTS: usize = 1_000;
/// Maximum number of registered job types.
pub const JOB_TYPES: usize = 100;

/// Number of completed runs that a scheduled job retains: (maximum, default).
pub const RUN_HISTORY: (u32, u32) = (1_000, 10);
/// Maximum total number of tasks in the retained runs of a scheduled job.
///
/// One entry may have to delete them all.
pub const HISTORY_TASKS: u32 = 100_000;
/// Maximum number of concurrent runs of a scheduled job.
pub const OPEN_RUNS: usize = 16;
/// Schedules that one entry moves on.
pub const DUE_RUNS: usize = 16;
/// A wall clock that goes back by more than this was wrong, and schedules follow it, as in Vixie cron; in milliseconds.
pub const CLOCK_CORRECTION_MS: u64 = 3 * 3_600_000;

/// Maximum number of job workers per JobMaster, including workers that have ended.
pub const WORKERS: usize = 10_000;
/// Maximum size of a progress report from a JobMaster or job worker, in bytes.
pub const DETAIL_BYTES: usize = 16 * 1024;
/// Maximum number of file resources and job stores across all jobs, including any awaiting deletion.
pub const RESOURCES: usize = 100_000;
/// Keys of deleted jobs that one entry deletes.
pub const SWEPT_KEYS: usize = 1_024;
/// Highest value of `disconnect.replace_after`, in milliseconds.
pub const REPLACE_AFTER_MS: u64 = 30 * 24 * 3_600_000;
/// Reports about images in one entry.
pub const IMAGE_REPORTS: usize = 64;
