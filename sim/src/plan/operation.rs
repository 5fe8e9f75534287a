//! The operations of clients. These types are released: a new kind goes into `action`.

use super::{EtcdStep, JobStep, Step, UserStep};
use crate::common::random::{again, chance, within};
use quorate_proto::v1 as pb;
use serde::{Deserialize, Serialize};

/// An operation with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedOperation {
    /// The earliest time, in milliseconds. The client may still be busy then.
    pub at_ms: u64,
    /// The operation.
    #[serde(flatten)]
    pub operation: Operation,
}

/// The kinds of operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum Operation {
    /// Write a value that occurs only once in the run.
    Put {
        /// The key.
        key: String,
    },
    /// Read a key.
    Get {
        /// The key.
        key: String,
        /// Whether to read the state of the master that is asked, which may be behind.
        stale: bool,
    },
    /// Delete a key.
    Delete {
        /// The key.
        key: String,
    },
    /// Compare and set, with a value that occurs only once in the run.
    CompareAndSet {
        /// The key.
        key: String,
        /// The condition.
        expect: Expectation,
    },
    /// List all keys.
    List {
        /// Whether to read the state of the master that is asked, which may be behind.
        stale: bool,
    },
    /// Submit a job.
    Submit {
        /// The job.
        job: JobPlan,
    },
    /// Cancel a job.
    Cancel {
        /// Its id.
        id: String,
        /// The time until its tasks are forced to end, in milliseconds.
        timeout_ms: u64,
    },
    /// Read a job with its tasks.
    GetJob {
        /// Its id.
        id: String,
    },
    /// List the jobs.
    ListJobs {},
    /// Delete a job, which is possible once it has ended.
    DeleteJob {
        /// Its id.
        id: String,
    },
    /// Remove one of the executors that this client saw last. Skipped if it saw none.
    RemoveExecutor {
        /// The index of the executor in that list.
        which: u8,
    },
    /// Drain one of the executors that this client saw last. Skipped if it saw none.
    DrainExecutor {
        /// The index of the executor in that list.
        which: u8,
        /// The value of the API: 0 = takes tasks, 1 = closed, 2 = moving, 3 = leaving.
        drain: u8,
        /// When the remaining tasks are asked to end, in milliseconds.
        deadline_ms: u64,
    },
    /// Let an executor take tasks again, or return.
    OpenExecutor {
        /// Its id.
        executor: u64,
    },
    /// Renew the session.
    KeepSession {},
    /// Close the session. The next change opens another one.
    CloseSession {},
    /// Write a value of this size that occurs only once in the run.
    PutLarge {
        /// The key.
        key: String,
        /// Its size, KiB.
        kib: u64,
    },
    /// Read the next page of keys with this prefix.
    ListPage {
        /// The prefix of the keys.
        prefix: String,
        /// The most items.
        limit: u32,
    },
    /// Submit a job with the id that the cluster would generate for a job submitted this many entries later.
    SubmitAhead {
        /// How many entries after the last one that the client knows.
        entries: u64,
        /// The job. Its id is generated.
        job: JobPlan,
    },
    /// Read the next page of some list.
    Look {
        /// The list.
        at: Look,
    },
    /// Change the members in one request. Skipped while another change is in progress, or if too few intact directories
    /// would be left.
    ChangeMembers {
        /// The steps, in order.
        steps: Vec<MemberStep>,
    },
    /// Transfer the leadership.
    TransferLeader {
        /// The new leader; any voter, if it is left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        to: Option<u8>,
    },
    /// Keep the feature level at or below this one; 0 = let it rise. Letting it rise is skipped while a program is too old for that.
    HoldLevel {
        /// The highest level.
        most: u32,
    },
    /// Raise the alarm that a master lacks disk space, as the master itself does.
    RaiseAlarm {
        /// The master.
        master: u8,
    },
    /// Clear the alarm of a master that has had enough disk space for a while, as the master itself does.
    ClearAlarm {
        /// The master.
        master: u8,
    },
    /// Clear alarms as an operator.
    DisarmAlarm {
        /// The master whose alarm is cleared; all alarms, if it is left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        master: Option<u8>,
    },
    /// Create a collection with small segments.
    CreateCollection {
        /// Its name.
        name: String,
    },
    /// Drop a collection.
    DropCollection {
        /// Its name.
        name: String,
    },
    /// Create a partition of a collection.
    CreatePartition {
        /// The name of the collection.
        collection: String,
        /// Its name.
        name: String,
    },
    /// Drop a partition.
    DropPartition {
        /// The name of the collection.
        collection: String,
        /// Its name.
        name: String,
    },
    /// Give the segments of a collection no more rows.
    SealSegments {
        /// The name of the collection.
        collection: String,
    },
    /// Allocate ids.
    AllocateIds {
        /// How many.
        count: u32,
    },
    /// Ask for room in the newest collection. With the next timestamp that the client gets, it writes rows there.
    AssignRows {
        /// How many rows.
        rows: u64,
    },
    /// Report as a writer which rows were read.
    ReportRows {},
    /// Act as a registered proxy, writer or query node.
    Participate {
        /// What it does.
        step: Step,
    },
    /// Use etcd's API.
    Etcd {
        /// What it does.
        step: EtcdStep,
        /// Decides the keys and the options.
        luck: u32,
    },
    /// List the segments of all collections.
    ListSegments {},
    /// Allocate timestamps.
    AllocateTimestamps {
        /// How many.
        count: u32,
    },
    /// Make a request that must be refused.
    Invalid {
        /// The error in the request.
        which: InvalidRequest,
    },
    /// Change users or roles. In a plan with this, clients and executors are root unless they log in.
    ChangeUsers {
        /// What it does.
        step: UserStep,
        /// Decides the user, the role and the keys.
        luck: u32,
    },
    /// Work with jobs that have options.
    Declare {
        /// What it does.
        step: JobStep,
        /// Decides the job and its options.
        luck: u32,
    },
    /// Act as a worker of a migration, or as its operator.
    Migrate {
        /// What it does.
        step: super::MigrationStep,
        /// Decides what it names.
        luck: u32,
    },
    /// Act as a member of an election.
    Elect {
        /// What it does.
        step: super::ElectionStep,
        /// Decides what happens to it.
        luck: u32,
    },
    /// Be another user from now on.
    LogIn {
        /// Empty: nobody.
        user: String,
        /// With a token, and not with a certificate.
        password: bool,
        /// It tries to go on in the session of the user that it was.
        keeps_session: bool,
    },
    /// Use a service that only the stack level runs. The core level skips this.
    Service {
        /// What it does.
        step: super::ServiceStep,
        /// Decides the details.
        luck: u32,
    },
}

/// One step of a change of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberStep {
    /// The change.
    pub what: MemberAction,
    /// The master.
    pub master: u8,
}

/// The changes of a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberAction {
    /// Add it as a learner, and start it.
    Add,
    /// Make it a voter.
    Promote,
    /// Make it a learner.
    Demote,
    /// Remove it.
    Remove,
    /// Replace its directory with an empty one.
    Replace,
    /// Change its address.
    Update,
    /// Prefer it as the leader.
    Prefer,
    /// Make it lead only if no other voter can.
    Avoid,
    /// Give it the default priority as a leader.
    Neither,
}

/// What a client reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Look {
    /// One executor, which may not exist.
    Executor {
        /// The index among the executors that the client saw last.
        which: u8,
    },
    /// The next page of executors.
    Executors {
        /// The most items; 0 = the default.
        limit: u32,
    },
    /// The next page of jobs.
    Jobs {
        /// Only jobs in this state; 0 = all.
        state: i32,
        /// Only jobs of this type; 0 = all.
        kind: i32,
        /// The most items; 0 = the default.
        limit: u32,
    },
    /// Tasks of a job.
    Tasks {
        /// The job.
        id: String,
        /// The first task.
        from: u32,
        /// The most items; 0 = the default.
        limit: u32,
    },
    /// The masters.
    Members {},
    /// Keys without their values.
    Keys {
        /// The prefix of the keys.
        prefix: String,
        /// The most items; 0 = the default.
        limit: u32,
    },
}

/// The errors in invalid requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InvalidRequest {
    /// The request has no body.
    Body,
    /// It changes one of Quorate's own records.
    OwnRecord,
    /// Its key is empty.
    EmptyKey,
    /// Its key is over the limit.
    LongKey,
    /// A read of an empty key.
    ReadKey,
    /// Its value is over the limit.
    LongValue,
    /// The request as a whole is over the limit.
    Size,
    /// A number is out of its range.
    Number,
    /// A page of more items than a page may have.
    Limit,
    /// A job's id contains an invalid character.
    JobId,
    /// A job without a command.
    Specification,
    /// A change without a request id.
    NoRequestId,
    /// A change in session 0.
    NoSession,
    /// A change without a sequence number.
    Sequence,
    /// A change whose lowest open number is higher than its own.
    LowestOpen,
    /// A compare-and-set without a condition.
    Expectation,
    /// The removal of the executor with id 0.
    Executor,
}

impl InvalidRequest {
    /// All errors.
    pub const ALL: [Self; 17] = [
        Self::Body,
        Self::OwnRecord,
        Self::EmptyKey,
        Self::LongKey,
        Self::ReadKey,
        Self::LongValue,
        Self::Size,
        Self::Number,
        Self::Limit,
        Self::JobId,
        Self::Specification,
        Self::NoRequestId,
        Self::NoSession,
        Self::Sequence,
        Self::LowestOpen,
        Self::Expectation,
        Self::Executor,
    ];
}

/// The condition of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expectation {
    /// The key does not exist.
    Absent,
    /// The key has the value that the client saw last.
    LastValue,
    /// The key has the revision that the client saw last.
    LastRevision,
}

/// A job, and the behavior of its processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobPlan {
    /// The id. Empty: the cluster generates one.
    pub id: String,
    /// Whether it runs until it is canceled.
    pub service: bool,
    /// The number of its tasks.
    pub tasks: u32,
    /// The slots of one task.
    pub slots: u32,
    /// The least and the most run time of an attempt, in milliseconds.
    pub run_ms: [u64; 2],
    /// The chance that an attempt fails, in parts per million.
    pub fail_ppm: u64,
    /// The chance that an attempt does not end when it is asked to, in parts per million.
    pub stubborn_ppm: u64,
    /// How many failures end a task; 0 = the default.
    pub max_failures: u32,
    /// The time until a process that does not end is killed, in milliseconds.
    pub stop_timeout_ms: u64,
    /// Rarely used settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seldom: SeldomPlan,
}

/// Settings of only some jobs, and rare behavior of processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SeldomPlan {
    /// The longest backoff after a failure, in milliseconds; 0 = [`BACKOFF_MAX_MS`].
    pub backoff_max_ms: u64,
    /// After running for this long, a task starts over with the first backoff, in milliseconds; 0 = the default.
    pub reset_after_ms: u64,
    /// The chance that an attempt cannot be started, in parts per million.
    pub unstartable_ppm: u64,
    /// The chance that a failure is an end by a signal, in parts per million.
    pub signal_ppm: u64,
    /// The size of the message at the end of an attempt, in bytes.
    pub message_bytes: u64,
    /// How long the job is kept after its end, in milliseconds; 0 = the default.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_ms: u64,
}

/// Whether a value can be left out.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The first backoff after a failure, in milliseconds.
pub(super) const BACKOFF_INITIAL_MS: u64 = 50;
/// The longest backoff after a failure, in milliseconds.
const BACKOFF_MAX_MS: u64 = 800;

impl JobPlan {
    /// The command, which tells the simulated process how to behave.
    #[must_use]
    pub fn argv(&self) -> Vec<String> {
        let seldom = self.seldom;
        let mut numbers = vec![self.run_ms[0], self.run_ms[1], self.fail_ppm, self.stubborn_ppm];
        let more = [seldom.unstartable_ppm, seldom.signal_ppm, seldom.message_bytes];
        if more != [0; 3] {
            numbers.extend(more);
        }
        core::iter::once("sim-task".to_owned()).chain(numbers.iter().map(u64::to_string)).collect()
    }

    /// The specification that is submitted.
    #[must_use]
    pub fn specification(&self) -> pb::JobSpecification {
        let kind = if self.service { pb::JobType::Service } else { pb::JobType::Batch };
        let backoff_max_ms = match self.seldom.backoff_max_ms {
            0 => BACKOFF_MAX_MS,
            stated => stated,
        };
        pb::JobSpecification {
            r#type: kind.into(),
            argv: self.argv(),
            tasks: self.tasks,
            slots_per_task: self.slots,
            retry: Some(pb::RetryPolicy {
                max_failures: self.max_failures,
                backoff_initial_ms: BACKOFF_INITIAL_MS,
                backoff_max_ms,
                reset_after_ms: self.seldom.reset_after_ms,
                ..pb::RetryPolicy::default()
            }),
            stop_timeout_ms: self.stop_timeout_ms,
            keep_ms: self.seldom.keep_ms,
            ..pb::JobSpecification::default()
        }
    }
}

/// The behavior of an attempt, according to the arguments of its command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behaviour {
    /// Whether it cannot be started.
    pub unstartable: bool,
    /// Whether it does not end when it is asked to.
    pub stubborn: bool,
    /// How long it runs, in milliseconds.
    pub runs_ms: u64,
    /// How it ends by itself.
    pub end: pb::AttemptEnd,
    /// The exit code or the signal.
    pub code: i32,
    /// The message about its end.
    pub message: String,
}

/// The signal of processes that fail by one.
const SIGSEGV: i32 = 11;

impl Behaviour {
    /// `luck`: a random number for this attempt.
    #[must_use]
    pub fn of(argv: &[String], luck: u64) -> Self {
        let number = |place: usize| argv.get(place + 1).and_then(|text| text.parse().ok()).unwrap_or(0);
        let fails = chance(again(luck, 3), number(2));
        let signaled = fails && chance(again(luck, 6), number(5));
        let (end, code) = match (fails, signaled) {
            (_, true) => (pb::AttemptEnd::Signaled, SIGSEGV),
            (fails, false) => (pb::AttemptEnd::Exited, i32::from(fails)),
        };
        Self {
            unstartable: chance(again(luck, 5), number(4)),
            stubborn: chance(again(luck, 1), number(3)),
            runs_ms: within(again(luck, 2), number(0), number(1)),
            end,
            code,
            message: "e\u{308}".repeat(number(6) as usize / 3),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_do_nothing_seldom_unless_their_job_says_so() {
        let usual = JobPlan { run_ms: [5, 9], fail_ppm: 1_000_000, ..JobPlan::default() };
        assert_eq!(usual.argv(), ["sim-task", "5", "9", "1000000", "0"]);
        let behaviour = Behaviour::of(&usual.argv(), 77);
        assert!((5..=9).contains(&behaviour.runs_ms) && !behaviour.unstartable && !behaviour.stubborn);
        assert_eq!(
            (behaviour.end, behaviour.code, behaviour.message),
            (pb::AttemptEnd::Exited, 1, String::new())
        );
        let seldom = SeldomPlan { signal_ppm: 1_000_000, message_bytes: 3_000, ..SeldomPlan::default() };
        let behaviour = Behaviour::of(&JobPlan { seldom, ..usual.clone() }.argv(), 77);
        assert_eq!((behaviour.end, behaviour.code), (pb::AttemptEnd::Signaled, SIGSEGV));
        assert_eq!(behaviour.message.len(), 3_000);
        let seldom = SeldomPlan { unstartable_ppm: 1_000_000, ..SeldomPlan::default() };
        assert!(Behaviour::of(&JobPlan { seldom, ..usual }.argv(), 77).unstartable);
    }
}
