//! The bounds of applied jobs.

/// A specification with its files and configuration, in bytes.
pub const SPECIFICATION_BYTES: usize = 384 * 1024;
/// The specifications of all runs, steps or job workers of a job together, in bytes: each has a copy.
pub const FAMILY_BYTES: usize = 64 * 1024 * 1024;
/// Items in one list of a job's options: selectors and their values, files, steps, jobs to wait for.
pub const OPTION_ITEMS: usize = 100;
/// Kinds of resources that a task takes, or a quota bounds.
pub const AMOUNTS: usize = 16;
/// The largest amount of one resource. Sums of such amounts do not overflow.
pub const AMOUNT: u64 = 1 << 53;
/// Secrets of a job.
pub const SECRETS: usize = 32;
/// Regular expressions in one list of selectors.
pub const PATTERNS: usize = 8;
/// A compiled regular expression, in bytes.
pub const PATTERN_BYTES: usize = 64 * 1024;
/// The longest time in a health check or an update policy, in milliseconds.
pub const OPTION_MS: u64 = 86_400_000;
/// The longest time limit of a job or a task, in milliseconds: a year.
pub const TIME_LIMIT_MS: u64 = 366 * OPTION_MS;
/// Named ports of a job, and its rules for published keys.
pub const JOB_PORTS: usize = 16;
/// The key or the value of such a rule, in bytes.
pub const PUBLISHED_BYTES: usize = 1_024;
/// The reference of a container's image, in bytes.
pub const IMAGE_BYTES: usize = 512;
/// The ports that the cluster chooses from. Linux takes those of outgoing connections from 32,768 on.
pub const CHOSEN_PORTS: core::ops::Range<u32> = 20_000..32_000;
/// Replaced versions that a job keeps, besides those that still run.
pub const JOB_VERSIONS: usize = 10;
/// Jobs that wait for one job.
pub const DEPENDENTS: usize = 10_000;
/// Events that a job keeps.
pub const JOB_EVENTS: usize = 64;
/// Attempts that a task remembers.
pub const TASK_ATTEMPTS: usize = 5;
/// The text of an event, in bytes.
pub const EVENT_BYTES: usize = 256;
/// Once an entry has written this many records, it leaves the reconciling of further jobs to the next entry.
pub const TENDED_RECORDS: usize = 16 * 1024;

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
/// System jobs that have not ended: each looks at every executor that comes or goes.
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
/// Projects.
pub const PROJECTS: usize = 1_000;
/// Registered job types.
pub const JOB_TYPES: usize = 100;

/// Ended runs that a schedule keeps: the maximum, and what 0 stands for.
pub const RUN_HISTORY: (u32, u32) = (1_000, 10);
/// The tasks of all ended runs that a schedule keeps: one entry may have to delete them all.
pub const HISTORY_TASKS: u32 = 100_000;
/// Runs of one schedule that have not ended.
pub const OPEN_RUNS: usize = 16;
/// Schedules that one entry moves on.
pub const DUE_RUNS: usize = 16;
/// A wall clock that goes back by more than this was wrong, and schedules follow it, as in Vixie cron; in milliseconds.
pub const CLOCK_CORRECTION_MS: u64 = 3 * 3_600_000;

/// Job workers of one JobMaster, ended ones included.
pub const WORKERS: usize = 10_000;
/// What a JobMaster or a job worker says about its work, in bytes.
pub const DETAIL_BYTES: usize = 16 * 1024;
/// Resources of all jobs together, garbage included.
pub const RESOURCES: usize = 100_000;
/// Keys of deleted jobs that one entry deletes.
pub const SWEPT_KEYS: usize = 1_024;
/// The longest `disconnect.replace_after`, in milliseconds.
pub const REPLACE_AFTER_MS: u64 = 30 * 24 * 3_600_000;
/// Reports about images in one entry.
pub const IMAGE_REPORTS: usize = 64;
