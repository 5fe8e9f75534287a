//! What a driver tells the models, apart from the committed log.

use core::time::Duration;
use quorate_core::{
    agent,
    types::{AttemptId, ExecutorId, Index, ParticipantId, Term, Time},
};
use quorate_proto::{v1::AttemptEnd, v2::VolumeName};

/// How the operator has set up the cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    /// The number of masters.
    pub masters: u8,
    /// The time between a leader's heartbeats.
    pub master_heartbeat: Duration,
    /// The longest election timeout.
    pub election_timeout: Duration,
    /// The name of the executor on each machine. A machine's number is its position in this list.
    pub machines: Vec<String>,
    /// So many of the first machines start with copies of one data directory.
    pub cloned_machines: u8,
    /// The time between an executor's heartbeats.
    pub executor_heartbeat: Duration,
    /// The duration of an executor's lease.
    pub lease: Duration,
    /// How much longer than the lease the masters wait before they declare an executor lost.
    pub grace: Duration,
    /// The longest time that a killed process takes to exit.
    pub kill: Duration,
    /// The longest time that an executor takes to prepare a task's files before it starts the process.
    pub preparation: Duration,
    /// The longest round trip without a fault, including an fsync at each end.
    pub round_trip: Duration,
    /// How far any clock may drift from true time, in parts per million.
    pub drift_ppm: u32,
    /// The number of tasks that an executor is told to start before the first of them has started.
    pub concurrent_starts: usize,
    /// The number of jobs above which the masters may delete ended jobs early.
    pub kept_jobs: usize,
    /// Whether the driver reports [`Observation::ParticipantHeard`].
    pub hears_participants: bool,
    /// Whether the processes of jobs with `disconnect` can outlive an executor that has a durable identity.
    pub keeps_survivors: bool,
}

/// The part of the system that a fault disturbs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Scope {
    /// Any master, and any link.
    Cluster,
    /// Nothing is broken, but the leader may change, for example because an operator transfers leadership.
    Leadership,
    /// One master, its disk, or its links to the other masters.
    Master(u8),
    /// The executor process on a machine ends or is paused, so the machine's tasks may be stopped.
    Executor(u8),
    /// All tasks of a machine end, even those with `disconnect`. A driver reports this in addition to `Executor`.
    Tasks(u8),
    /// The executor process of a machine stands still. A driver reports this in addition to `Executor`.
    Pause(u8),
    /// A machine is slow, or its links are impaired. Its tasks must survive for as long as its lease does.
    Machine(u8),
    /// Nothing that a machine sends arrives. A driver reports this in addition to `Machine`.
    Silence(u8),
    /// The wall clock of a master jumps.
    WallClock,
    /// The links of any client.
    Clients,
}

/// Something that has really happened. All times are true times.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Observation {
    /// A fault is injected. A driver may announce it in advance.
    Fault {
        /// What the fault disturbs.
        scope: Scope,
        /// When it begins.
        from: Time,
        /// When its last direct effect ends, such as a delayed message.
        until: Time,
    },
    /// A master reports its status, or has stopped and therefore does not lead.
    Master {
        /// The master's number, from 0.
        master: u8,
        /// Its Raft term.
        term: Term,
        /// Whether it considers itself the leader.
        is_leader: bool,
    },
    /// A leader has taken requests into its log. A driver that cannot see this leaves it out.
    Proposed {
        /// The last index in that log.
        up_to: Index,
    },
    /// An executor's heartbeat was answered, or has timed out.
    Heartbeat {
        /// The sender.
        machine: u8,
        /// The sender's registration.
        executor: ExecutorId,
        /// When the heartbeat was sent.
        sent: Time,
        /// Whether the masters have renewed the lease.
        is_acknowledged: bool,
    },
    /// A client has received its final response.
    Answered,
    /// One try of a client has failed. A driver that cannot see single tries leaves this out.
    RequestFailed {
        /// The client's number.
        client: u8,
        /// When the request was sent.
        sent: Time,
        /// The message with which a master has declared itself unavailable. `None`: the request has timed out.
        refusal: Option<String>,
    },
    /// A heartbeat or tick of a proxy, writer or query node has reached a master.
    ParticipantHeard(ParticipantId),
    /// Something has happened to the process of a task.
    Process {
        /// Where the process runs.
        machine: u8,
        /// The attempt that it belongs to.
        attempt: AttemptId,
        /// What has happened.
        event: ProcessEvent,
    },
    /// An executor deletes the local resources of its earlier registrations.
    FilesKept {
        /// The executor's machine.
        machine: u8,
        /// The resources that it spares.
        serials: Vec<Index>,
    },
    /// An executor tries to delete the data of a volume.
    VolumeDeletion {
        /// The executor's machine.
        machine: u8,
        /// The volume.
        volume: VolumeName,
        /// Whether all data is gone.
        is_deleted: bool,
    },
}

/// A step in the life of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProcessEvent {
    /// The executor begins to start the process.
    Launched,
    /// The command is running.
    Started,
    /// A health check has passed.
    CheckPassed,
    /// A health check has failed.
    CheckFailed,
    /// A readiness check has ended.
    ReadinessChecked {
        /// Whether the process is ready.
        has_passed: bool,
    },
    /// The process has survived its executor, whose next run takes it over.
    Adopted,
    /// The process has received SIGTERM.
    Terminated,
    /// The process has received SIGKILL.
    Killed,
    /// The process is gone.
    Exited(Exit),
    /// An executor with a durable identity, or a guard that has outlived it, has learned of the exit.
    ExitRecorded,
}

impl From<&agent::ProcessEvent> for ProcessEvent {
    /// Converts what a simulated machine tells its executor about a process.
    fn from(event: &agent::ProcessEvent) -> Self {
        use agent::ProcessEvent::{Checked, Ended, NotStarted, Started, Unable};

        match event {
            Started => Self::Started,
            Checked { failure: None } => Self::CheckPassed,
            Checked { failure: Some(_) } => Self::CheckFailed,
            Ended { end: AttemptEnd::Exited, code: 0, .. } => Self::Exited(Exit::Success),
            Ended { end: AttemptEnd::Stopped, .. } => Self::Exited(Exit::Stopped),
            Ended { .. } | NotStarted { .. } => Self::Exited(Exit::Failure),
            Unable { .. } => Self::Exited(Exit::MachineUnable),
        }
    }
}

/// How a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Exit {
    /// It has exited with code 0.
    Success,
    /// It has exited with another code, has crashed, or its command could not be started.
    Failure,
    /// A signal from its executor or its guard has ended it.
    Stopped,
    /// Its machine cannot start any process.
    MachineUnable,
}
