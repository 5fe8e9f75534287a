//! The steps of a client that is a proxy, a writer or a query node, or that uses etcd's API.

use serde::{Deserialize, Serialize};

/// One step. It is skipped if the client lacks what it needs, such as a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Send a tick, or register.
    Tick {
        /// 1 = proxy, 2 = writer, 3 = query node.
        role: u8,
        /// The lease that it asks for.
        ttl_ms: u64,
    },
    /// Send a tick that must be refused.
    WrongTick {
        /// One that nobody can have reached; otherwise the one that it had when it registered.
        ahead: bool,
    },
    /// Forget everything, as a process does that is killed.
    Crash,
    /// End its registration.
    Leave,
    /// Remove one of the registered processes, as an operator.
    Evict(u8),
    /// Ask for room for so many rows; or create the collection.
    Assign(u8),
    /// Get a timestamp for the rows that have room.
    Stamp,
    /// Write the oldest rows that have a timestamp.
    Write,
    /// Create or drop something, with its last timestamp.
    Define(u8),
    /// Read the rows below the proxies' tick, and report them.
    Read,
    /// Report that the newest segments take this percentage of their size in memory.
    Measure(u8),
    /// Read on in one of the feeds.
    Follow(u8),
    /// Change the configuration in one of many ways.
    Configure(u8),
    /// Create a tenant, or drop it.
    Tenant(bool),
}

/// One step of a client of etcd's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EtcdStep {
    /// Read a range, with any options.
    Read,
    /// Update a register as Kubernetes does.
    Update,
    /// Make a transaction of any shape.
    Transact,
    /// Add many members to a set, in one revision.
    AddMany,
    /// Add so large ones that answers are cut, and events come in fragments.
    AddLarge,
    /// Compact up to a recent revision.
    Compact,
    /// Change how much history the leader keeps.
    Retain,
    /// Take a new lease, and leave the old one to expire.
    Grant,
    /// Renew its lease, or take one.
    KeepAlive,
    /// Ask how long its lease lasts.
    TimeToLive,
    /// End its lease.
    Revoke,
    /// Stand in line for the lock, and see who holds it.
    Lock,
    /// Write, if it still holds the lock.
    WriteFenced,
}

/// What an administrator does to users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserStep {
    /// Add the user root.
    AddRoot,
    /// Give it the role root.
    GrantRoot,
    /// Enable authentication.
    Enable,
    /// Disable it.
    Disable,
    /// Add a user.
    AddUser,
    /// Delete one.
    DeleteUser,
    /// Change its password, which ends its tokens.
    SetPassword,
    /// Add a role.
    AddRole,
    /// Delete one.
    DeleteRole,
    /// Give a role to a user.
    GrantRole,
    /// Take it away.
    RevokeRole,
    /// Give a role the right to some keys.
    Grant,
    /// Take it away.
    Revoke,
}

/// What a user does with jobs that have options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobStep {
    /// Set the quota and the priority of a project.
    Project,
    /// Register the job type.
    Type,
    /// Apply a service, often one that runs already.
    Service,
    /// Apply a batch job, which may have steps and come after others.
    Batch,
    /// Apply a schedule.
    Schedule,
    /// Apply a job with a JobMaster.
    Engine,
    /// Pause, resume, roll back or run one.
    Control,
    /// Cancel one.
    Cancel,
    /// Delete one.
    Delete,
    /// Applies a service that fits anywhere, for a drain to move.
    Steady,
    /// Apply a service with ports, which may publish keys, delay its stops, and follow its secret.
    Listening,
    /// Apply a batch job or a schedule with time limits.
    Limited,
    /// Restart a service, or run a job with parameters.
    Operate,
    /// Apply, restart, pause, resume, cancel or delete a system job.
    System,
    /// Give a project a low priority, and a quota with which it can fill executors.
    Roomy,
    /// Make a project preemptible, or end that.
    Policy,
    /// Apply a job that competes for room: a service or a long batch job, mostly of a project.
    Competing,
}

impl JobStep {
    /// Whether its request applies a job, with some luck at least.
    pub(crate) const fn may_apply(self) -> bool {
        !matches!(
            self,
            Self::Project
                | Self::Type
                | Self::Control
                | Self::Cancel
                | Self::Delete
                | Self::Operate
                | Self::Roomy
                | Self::Policy
        )
    }
}

/// One step of a migration's worker, or of its operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MigrationStep {
    /// Carry the request of its worker, if that has one; or start a worker.
    Work {
        /// The number in its name.
        name: u8,
        /// The lease that it asks for.
        ttl_ms: u64,
    },
    /// Kill its worker.
    Crash,
    /// Ask its worker to leave.
    Leave,
    /// Create a source.
    Source,
    /// Update, disable, enable or delete one.
    Configure,
    /// Start or update a task.
    Task,
    /// Pause, resume or stop subtasks.
    Control,
    /// Start, pause, resume or stop a relay.
    Relay,
    /// Transfer a source, or rebalance.
    Transfer,
    /// Remove a worker.
    Remove,
}

/// One step of a member of an election. Its process is started if it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ElectionStep {
    /// Carry its request, or a write of its work.
    Work,
    /// Make it stand still.
    Pause {
        /// For how long.
        ms: u64,
        /// Whether its clock does so too.
        stops_clock: bool,
    },
    /// Kill it.
    Crash,
    /// End its work unasked.
    Resign,
    /// Ask it to end.
    Stop,
    /// Change which member ought to lead.
    Prefer,
    /// Delete the leader's key or revoke its lease, as an operator may.
    Delete,
}

/// One step of a client of the services that only the stack level runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceStep {
    /// Put a key over etcd's API, and read it at once from the state of the same master.
    ReadOwnWrite,
    /// Begin to watch some keys, and sometimes to save a backup.
    WatchKeys,
    /// Begin to follow a feed.
    FollowFeed,
    /// Wait for a lock or campaign in an election, hold it, and give it up.
    Contend,
    /// Begin to observe who holds that lock.
    ObserveLock,
    /// Give a user a new password, or add the user.
    SetPassword,
    /// Delete that user.
    DeleteUser,
    /// Ask for a token of that user, with a right or a wrong password.
    Authenticate,
    /// Read with a right or a wrong password.
    UsePassword,
    /// Read with a token that may be old or forged.
    UseToken,
    /// Create one of two sources, and start a task that copies it for ever, unless they exist.
    StartMigration,
    /// Pause the task of such a migration, and resume it a moment later.
    PauseMigration,
    /// Start a process that wants the files of a master in external mode, unless one runs.
    HoldFiles,
    /// Ask that process to end.
    StopProgram,
    /// Kill that process.
    KillProgram,
    /// Start an import of the cluster into a new one, unless one runs.
    Import,
    /// Read a part of what a recent attempt has printed.
    ReadOutput,
    /// Wait for a lock, and work while it is held.
    RunLocked,
    /// For a moment, let connections anywhere break in the middle of a packet.
    TearPackets,
    /// Replay all tapes so far. In a plan with this step, masters record as with `--record-tape`.
    ReplayTapes,
    /// Change the number of replicas. In a plan with this step, the masters are the pods of a StatefulSet.
    Scale,
    /// Add a master that is no founder, over etcd's API. In a plan with this step, masters announce themselves.
    AddMember,
    /// Promote one that was added as a learner.
    PromoteMember,
}
