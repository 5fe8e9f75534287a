//! The faults and operations that the released enums have no variant for.
//!
//! A new one is a variant of [`ActionKind`]. The compiler then asks for its name, for its bounds (`validate`), and for what it does on
//! each level (`world::actions`, `stack::actions`). Fields with the usual names for machines (`places`) are checked, renumbered
//! and drawn without further code, and the shrinker makes the other numbers smaller.

use super::JobStep;
use serde::{Deserialize, Serialize};

/// Something that the simulator or a client does for a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Action {
    /// When it begins, in milliseconds.
    pub(crate) at_ms: u64,
    /// How long it lasts, in milliseconds. It ends on all machines when the settle phase begins.
    pub(crate) for_ms: u64,
    #[serde(flatten)]
    pub(crate) kind: ActionKind,
}

impl Action {
    /// When it ends in a plan whose safety phase has this length, in milliseconds.
    pub(crate) fn end_ms(&self, duration_ms: u64) -> u64 {
        (self.at_ms + self.for_ms).min(duration_ms)
    }
}

/// The kinds of actions, with their parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum ActionKind {
    /// A client applies the job of a step in `quorate.v2`, often with a selector `!label`, or as a service without tasks.
    Define { client: u8, step: JobStep, luck: u32 },
    /// A client plans such a job, in either package.
    PlanJob { client: u8, step: JobStep, luck: u32 },
    /// A client looks at a service, and then changes it.
    EditJob { client: u8, edit: JobEdit, luck: u32 },
    /// A client creates a source, and then starts, updates or stops a migration task from there into a database.
    DatabaseTask { client: u8, luck: u32 },
    /// A client lists the sources, and orders a subtask that an error has paused to skip.
    Skip { client: u8, luck: u32 },
    /// A client makes a request that no other workload has, or gives one an option that none uses.
    Rare { client: u8, request: RareRequest, luck: u32 },
    /// On the stack level, a client takes a step with certificates. The masters of a plan with this action speak TLS.
    Tls { client: u8, step: TlsStep, luck: u32 },
    /// On the stack level, a client writes and follows keys and a feed, while its new connections break after a few bytes.
    BreakStreams { client: u8, luck: u32 },
    /// A client runs a process of a small vector store, which is killed when the action ends.
    Store { client: u8, part: StorePart, luck: u32 },
    /// On the stack level, a client runs such a process on the client library. It leaves or is killed when the action ends.
    LibraryStore { client: u8, part: StorePart, luck: u32 },
    /// On the core level, a client takes a step with a website that must stay up.
    Deploy { client: u8, site: Site, step: SiteStep, luck: u32 },
    /// On the core level, an executor restarts in place, and does nothing until the action ends.
    Upgrade { executor: u8 },
    /// On the core level, each process of an executor fails.
    Spoil { executor: u8 },
    /// On the core level, an executor with a durable identity ends for a restart. It starts again when the action ends.
    RestartExecutor { executor: u8 },
    /// On the core level, the machine of an executor is switched off, so that only its data directory is left.
    Reboot { executor: u8 },
    /// On the core level, each readiness check on an executor fails.
    DependencyOutage { executor: u8 },
    /// On the stack level, something happens to an etcd. The masters of a plan with this action keep their files there.
    Metastore { trouble: EtcdTrouble, luck: u32 },
    /// On the core level, each read of a master's value files takes up to so long, and so they end in any order.
    SlowReads { master: u8, most_ms: u16 },
    /// On the core level, no read of the leader's value files returns before the action ends.
    HangReads,
    /// On the core level, the leader is killed or loses power. It starts again when the action ends.
    LoseLeader { power: bool },
    /// On the stack level, a master is down, and one of its files is damaged or lost.
    Decay { master: u8, luck: u32 },
    /// On the stack level, a client compacts the keys, and defragments a master.
    Defragment { client: u8, master: u8 },
    /// A client takes a turn in the workload of the application. The masters of a plan with this action host one.
    UseApplication { client: u8, luck: u32 },
    /// Until this action, a master starts with the previous version of the application.
    UpgradeApplication { master: u8 },
    /// Does nothing to a master. Tests follow it through the simulator.
    #[cfg(test)]
    Idle { master: u8 },
}

/// What the user of a website has chosen. It is the same in all steps of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Site {
    pub(crate) tasks: u8,
    pub(crate) parallel: u8,
    pub(crate) starts_first: bool,
    pub(crate) has_image: bool,
    /// It has a secret, and urgent jobs preempt the backlog.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub(crate) is_contested: bool,
    /// 0: its tasks need their leases.
    pub(crate) replace_after_ms: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SiteStep {
    /// Apply a version that works, perhaps slowly, and perhaps of another size.
    Good,
    /// Apply one that never becomes healthy.
    Bad,
    Restart,
    /// Apply more batch tasks than the cluster has room for.
    Backlog,
    /// Create the project of the backlog, and make it preemptible.
    Project,
    Policy,
    /// Apply a job that outranks the backlog.
    Urgent,
}

/// What happens to the etcd of external mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EtcdTrouble {
    FollowerHangs,
    /// The others elect a new one, and the writes that they have forwarded meanwhile are lost.
    LeaderHangs,
    /// All answers take longer.
    Slow,
    TokensEnd,
    /// All members hang.
    Outage,
    /// After an outage, the same keys are served from a new log.
    Restore,
}

/// The kinds of processes of a vector store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StorePart {
    /// Creates and loads the collection, compacts it, and drains query nodes.
    Keeper,
    Proxy,
    Writer,
    QueryNode,
    Reader,
    /// A proxy that sends no heartbeat during a write.
    BlockingProxy,
    /// A writer that takes a while from its join to its first heartbeat.
    DrowsyWriter,
    Auditor,
}

/// What a user does with a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JobEdit {
    /// Read it, and apply what was read.
    Keep,
    /// Read it, and apply it without tasks.
    ScaleToZero,
    /// Read it, and apply it with some tasks.
    Scale,
    /// Read it, change its environment and apply it, all in `quorate.v1`.
    InV1,
    /// Cancel it, and try to delete it.
    Remove,
    /// Only list all jobs.
    List,
    /// List all jobs, and make any request about one of them, or apply its definition with other values.
    Vary,
    /// Apply the job of this step, with other values in many fields.
    Invent(JobStep),
    /// Apply the job of this step, with volumes, a readiness check, or other options that concern faults.
    Stateful(JobStep),
    /// List volumes, and delete one of them.
    DeleteVolume,
    /// List all jobs, and apply the job of this step with canaries, a dependency or other options of releases.
    Release(JobStep),
    /// List all jobs, and promote, retry, run or control one of them.
    Act,
}

/// The kinds of rare requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RareRequest {
    /// Read about jobs, their projects and their types.
    ReadJobs,
    /// Read about collections, participants, tenants and the configuration.
    ReadCatalog,
    /// Read about sources and workers.
    ReadSources,
    /// Ask a master about itself.
    ReadMaster,
    /// Apply or plan a service with files, secrets, a container or another kind of health check.
    Service,
    /// The same for a batch job.
    Batch,
    /// The same for a job with a JobMaster.
    Engine,
    /// Apply a job with a field that only the cluster may set.
    Forged,
    /// Take a service back to a certain version.
    RollBack,
    /// Delete a project or a job type, or put it back.
    Registry,
    /// Use a collection with several channels, or create a tenant with channels.
    Catalog,
    /// Create a source that is a database.
    Source,
    /// Limit a user, or audit keys. Then log a user out.
    Users,
    /// Change the CA, a join token or an enrolled node.
    Enrollment,
    /// Raise an alarm about a master that is no member.
    StaleAlarm,
    /// Make a call of etcd's API that changes no key.
    KeyCall,
    /// Limit the keys: by a quota, by its alarm, or in the operations of a transaction.
    LimitKeys,
    /// End all such limits, and say how much history is kept.
    FreeKeys,
    /// Free the changes of the compacted revision, as a defragmentation does.
    Defragment,
}

/// What a user or an operator does with certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TlsStep {
    /// Call a master, with a certificate that may be good or bad.
    Call,
    /// Give each master a new certificate.
    Renew,
    /// Give each master a certificate for another host, revoke some of users, and only later correct the mistake.
    Misissue,
    /// Revoke some certificates of users.
    Revoke,
    /// Change the authority, in the three steps of the manual.
    ChangeAuthority,
}

impl ActionKind {
    /// Its name in a saved plan, in the counts of a run, and in the timeline.
    pub(crate) fn name(&self) -> &'static str {
        match *self {
            Self::Define { .. } => "define",
            Self::PlanJob { .. } => "plan_job",
            Self::EditJob { .. } => "edit_job",
            Self::DatabaseTask { .. } => "database_task",
            Self::Skip { .. } => "skip",
            Self::Rare { .. } => "rare",
            Self::Tls { .. } => "tls",
            Self::BreakStreams { .. } => "break_streams",
            Self::Store { .. } => "store",
            Self::LibraryStore { .. } => "library_store",
            Self::Deploy { .. } => "deploy",
            Self::Upgrade { .. } => "upgrade",
            Self::Spoil { .. } => "spoil",
            Self::RestartExecutor { .. } => "restart_executor",
            Self::Reboot { .. } => "reboot",
            Self::DependencyOutage { .. } => "dependency_outage",
            Self::Metastore { .. } => "metastore",
            Self::SlowReads { .. } => "slow_reads",
            Self::HangReads => "hang_reads",
            Self::LoseLeader { .. } => "lose_leader",
            Self::Decay { .. } => "decay",
            Self::Defragment { .. } => "defragment",
            Self::UseApplication { .. } => "use_application",
            Self::UpgradeApplication { .. } => "upgrade_application",
            #[cfg(test)]
            Self::Idle { .. } => "idle",
        }
    }
}
