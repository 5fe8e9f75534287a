//! The table of all log commands. It generates [`LogCommand`], its properties, its encoding and its dispatch.
//!
//! A row has the form `Name { field: Type as format } => tag, (feature, level, sender, grows, reads_values);`
//!
//! | Column | Meaning |
//! |---|---|
//! | format | The module in `codec/fields.rs` that encodes the field. |
//! | tag | Identifies the command in the log. A new command takes an unused tag from 256 to 32767. |
//! | feature | The feature that authorises, audits and applies the command. |
//! | level | The feature level that introduced the command. |
//! | sender | Who sends the command: see [`Sender`]. |
//! | `grows` | The command makes the state larger, so it is refused while a master lacks disk space. |
//! | `reads_values` | The outcome may depend on values in files. `cold_versions` in `state/keys` lists them. |
//!
//! The last four columns are expressions that can use the fields. Add a new row to its subject, and never
//! change the tag or the fields of a row.

use super::{
    Expected,
    definition::definition_level,
    properties::{
        catalog_grows, catalog_level, catalog_v2_level, jobs_grow, jobs_level, keys_grow, keys_level,
        registration_level, sources_grow, sources_level,
    },
};
use crate::{
    level::{
        APPLICATION_LEVEL, EARLY_RENEWALS_LEVEL, ENROLLMENT_LEVEL, FIRST_LEVEL, IDENTITY_LEVEL,
        JOB_ACTIONS_LEVEL, JOBS_LEVEL, KEYS_LEVEL, OPERATED_LEVEL, TIMESTAMPS_LEVEL, USERS_LEVEL, V2_LEVEL,
    },
    types::{
        AttemptId, ExecutorId, Incarnation, JobId, LeaseId, NodeId, Revision, SessionId, StorageId, Timestamp,
    },
};
use Sender::{Client, Masters, Session};
use bytes::Bytes;
use quorate_proto::{v1 as pb, v2};

/// Passes the table to another macro.
macro_rules! with_commands {
    ($consumer:ident) => {
        $consumer! {
            // Sessions, leases and the feature level.

            /// Opens a client session.
            OpenSession { ttl_ms: u64 as plain }
                => 1, (Cluster, FIRST_LEVEL, Client, grows: false, reads_values: false);

            /// Closes a session. A master also proposes this when the client has left.
            CloseSession { session: SessionId as plain }
                => 2, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Ends the leases that have expired by the leader's clock.
            ExpireLeases { leases: Vec<LeaseId> as plain }
                => 3, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Sets the highest feature level that the cluster may reach. 0 removes the bound.
            HoldLevel { most: u32 as plain }
                => 72, (Cluster, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Raises or lowers the feature level.
            SetLevel { level: u32 as plain }
                => 73, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            // Members, alarms and backups.

            /// Changes the membership.
            ChangeMembers { changes: Vec<pb::MemberChange> as messages }
                => 64, (Cluster, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Records the initial voters of a new cluster.
            FoundMembers { members: Vec<pb::MemberRecord> as messages }
                => 65, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Records a member's data directory when it is first seen.
            KnowMember { node: NodeId as plain, storage: StorageId as plain }
                => 66, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Leaves a joint configuration that the leader has applied.
            LeaveJoint
                => 67, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Refuses a membership change. The refusal goes through the log, so that the request has
            /// exactly one response even if an earlier attempt was applied.
            RefuseChange { reason: String as plain }
                => 68, (Cluster, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Reports that a master lacks disk space, or that its state has diverged.
            RaiseAlarm { alarm: pb::Alarm as message }
                => 80, (Cluster, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Clears the alarms of one master, or of all masters, for an operator.
            DisarmAlarm { node: Option<NodeId> as plain }
                => 81, (Cluster, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Reports that a master has had enough disk space again for a while.
            ClearAlarm { node: NodeId as plain }
                => 82, (Cluster, OPERATED_LEVEL, Masters, grows: false, reads_values: false);

            /// Records that a master has sent a complete backup to a client.
            NoteBackup
                => 304, (Cluster, V2_LEVEL, Client, grows: false, reads_values: false);

            // Keys.

            /// Sets a key.
            Put { key: Bytes as shared_bytes, value: Bytes as shared_bytes }
                => 16, (Keys, FIRST_LEVEL, Session, grows: true, reads_values: false);

            /// Deletes a key.
            Delete { key: Bytes as copied_bytes }
                => 17, (Keys, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Sets a key if it meets an expectation.
            CompareAndSet {
                key: Bytes as copied_bytes,
                expected: Expected as expectation,
                value: Bytes as copied_bytes,
            }
                => 18, (Keys, FIRST_LEVEL, Session, grows: true, reads_values: true);

            /// A call of the etcd API. `once` is set if the call has a request id.
            Keys { request: Box<pb::KeysRequest> as keys_request, once: bool as plain }
                => 112, (Keys, keys_level(request), Sender::client(*once),
                    grows: keys_grow(request), reads_values: true);

            /// Ends the key leases that have expired by the time of this entry.
            ExpireKeyLeases
                => 113, (Keys, KEYS_LEVEL, Masters, grows: false, reads_values: false);

            /// Discards the history of keys before a revision, and frees some of it.
            CompactKeys { revision: Revision as plain }
                => 114, (Keys, KEYS_LEVEL, Masters, grows: false, reads_values: false);

            /// Puts of the etcd API, each with its own revision.
            PutBatch { batch: v2::PutBatch as put_batch }
                => 320, (Keys, V2_LEVEL, Client, grows: true, reads_values: false);

            /// Frees some of the versions that the compacted revision has replaced or deleted.
            FreeCompacted
                => 321, (Keys, V2_LEVEL, Client, grows: false, reads_values: false);

            /// Renews key leases whose keep-alives a leader has already acknowledged. `early` is set if
            /// further acknowledged keep-alives may be missing from the log after this entry.
            RenewKeyLeases { ids: Vec<i64> as plain, early: bool as plain }
                => 322, (Keys, EARLY_RENEWALS_LEVEL, Masters, grows: false, reads_values: false);

            // Executors.

            /// Registers an executor, with the leader's lease times.
            RegisterExecutor {
                request: pb::RegisterExecutorRequest as message,
                ttl_ms: u64 as plain,
                grace_ms: u64 as plain,
            }
                => 32, (Jobs, registration_level(request), Session, grows: false, reads_values: false);

            /// Removes an executor that has stopped.
            DeregisterExecutor { executor: ExecutorId as plain, incarnation: Incarnation as plain }
                => 33, (Jobs, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Removes an executor for an operator.
            RemoveExecutor { executor: ExecutorId as plain }
                => 34, (Jobs, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Records the states of attempts that an executor has reported.
            ReportAttempts {
                executor: ExecutorId as plain,
                incarnation: Incarnation as plain,
                reports: Vec<pb::AttemptReport> as messages,
            }
                => 35, (Jobs, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Records that an executor has not started an attempt and never will.
            AttemptRefused { executor: ExecutorId as plain, attempt: AttemptId as attempt_id }
                => 36, (Jobs, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Starts or cancels the drain of an executor.
            DrainExecutor {
                executor: ExecutorId as plain,
                drain: pb::ExecutorDrain as drain_mode,
                deadline_ms: u64 as plain,
            }
                => 37, (Jobs, OPERATED_LEVEL, Session, grows: false, reads_values: false);

            /// Records the newest feature level whose job options an executor supports.
            KnowExecutor {
                executor: ExecutorId as plain,
                incarnation: Incarnation as plain,
                level: u32 as plain,
            }
                => 257, (Jobs, V2_LEVEL, Masters, grows: false, reads_values: false);

            /// Records the images that an executor has fetched.
            ReportImages { executor: ExecutorId as plain, reports: Vec<v2::ImageReport> as messages }
                => 258, (Jobs, V2_LEVEL, Masters, grows: false, reads_values: false);

            /// Registers an executor that has a durable identity, and reconciles what it still has.
            JoinExecutor {
                request: Box<v2::RegisterExecutorRequest> as message,
                ttl_ms: u64 as plain,
                grace_ms: u64 as plain,
            }
                => 259, (Jobs, IDENTITY_LEVEL, Session, grows: false, reads_values: false);

            /// Records the news in the heartbeat of an executor that has a durable identity.
            ReportExecutor {
                executor: ExecutorId as plain,
                incarnation: Incarnation as plain,
                report: Box<v2::ExecutorReport> as message,
            }
                => 260, (Jobs, IDENTITY_LEVEL, Masters, grows: false, reads_values: false);

            /// Starts to delete a volume, or forgets it.
            DeleteVolume { request: Box<v2::DeleteVolumeRequest> as message }
                => 261, (Jobs, IDENTITY_LEVEL, Session, grows: false, reads_values: false);

            // Jobs.

            /// Creates a job that never changes.
            SubmitJob { id: Option<JobId> as optional_job_id, specification: pb::JobSpecification as message }
                => 48, (Jobs, FIRST_LEVEL, Session, grows: true, reads_values: false);

            /// Cancels a job.
            CancelJob { id: JobId as job_id, timeout_ms: u64 as plain }
                => 49, (Jobs, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Deletes a job that has ended.
            DeleteJob { id: JobId as job_id }
                => 50, (Jobs, FIRST_LEVEL, Session, grows: false, reads_values: false);

            /// Places the waiting tasks that fit now.
            Place
                => 51, (Jobs, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Ends jobs whose cancellation is overdue, without waiting for their tasks.
            ForceCancel { jobs: Vec<JobId> as job_ids }
                => 52, (Jobs, FIRST_LEVEL, Masters, grows: false, reads_values: false);

            /// Deletes ended jobs that are too old or too many.
            ForgetJobs { jobs: Vec<JobId> as job_ids }
                => 53, (Jobs, OPERATED_LEVEL, Masters, grows: false, reads_values: false);

            /// A `quorate.v1` request about applied jobs, projects or job types.
            Jobs { request: Box<pb::ClientRequest> as v1_request }
                => 144, (Jobs, jobs_level(request), Sender::of(request),
                    grows: jobs_grow(request), reads_values: false);

            /// Starts the scheduled runs that are due by the leader's wall clock.
            StartRuns { runs: Vec<pb::DueRun> as messages }
                => 145, (Jobs, JOBS_LEVEL, Masters, grows: false, reads_values: false);

            /// Replaces a job's whole definition, including the extension fields in `tail`. Unlike in
            /// `quorate.v1`, a specification with 0 tasks has no tasks.
            ApplyJob {
                request: Box<pb::ApplyJobRequest> as message,
                tail: Option<Box<v2::JobDefinition>> as optional_message,
            }
                => 256, (Jobs, definition_level(request.specification.as_ref(), tail.as_deref()), Session,
                    grows: true, reads_values: false);

            /// Runs the failed and canceled parts of a batch job again.
            RetryJob { id: JobId as job_id }
                => 262, (Jobs, JOB_ACTIONS_LEVEL, Session, grows: false, reads_values: false);

            /// Lets a rolling update go on beyond its canaries.
            PromoteJob { id: JobId as job_id }
                => 263, (Jobs, JOB_ACTIONS_LEVEL, Session, grows: false, reads_values: false);

            /// Starts a run that has a logical time.
            RunJob { request: Box<v2::RunJobRequest> as message }
                => 264, (Jobs, JOB_ACTIONS_LEVEL, Session, grows: true, reads_values: false);

            // The catalog.

            /// Allows the leader to issue timestamps up to a bound.
            RaiseTimestampBound { until_ms: u64 as plain }
                => 96, (Catalog, TIMESTAMPS_LEVEL, Masters, grows: false, reads_values: false);

            /// A `quorate.v1` request that changes the catalog, with the leader's timestamp.
            Catalog { request: Box<pb::ClientRequest> as catalog_request, at: Timestamp as plain }
                => 97, (Catalog, catalog_level(request), Sender::of(request),
                    grows: catalog_grows(request), reads_values: false);

            /// Deletes some of the records of dropped collections.
            CleanCatalog
                => 98, (Catalog, TIMESTAMPS_LEVEL, Masters, grows: false, reads_values: false);

            /// A `quorate.v2` request that changes the catalog, with the leader's timestamp.
            CatalogV2 { request: Box<v2::Request> as message, at: Timestamp as plain }
                => 288, (Catalog, catalog_v2_level(request), Sender::client(request.id_field().is_some()),
                    grows: matches!(request.body, Some(v2::request::Body::Load(_) | v2::request::Body::RegisterSegment(_))),
                    reads_values: false);

            /// Publishes the lowest ticks of all proxies and of all writers (0 if there is no writer).
            PublishTicks { proxies: u64 as plain, writers: u64 as plain }
                => 289, (Catalog, V2_LEVEL, Masters, grows: false, reads_values: false);

            /// Assigns and balances some channels, and forgets the reports of departed query nodes.
            TendCatalog
                => 290, (Catalog, V2_LEVEL, Masters, grows: false, reads_values: false);

            /// Assigns some segments to query nodes, or moves them to better ones.
            PlaceSegments
                => 291, (Catalog, V2_LEVEL, Masters, grows: false, reads_values: false);

            // Access control.

            /// Changes users, roles or limits.
            Users { change: Box<pb::change_users_request::Change> as users_change }
                => 128, (Access, USERS_LEVEL, Session, grows: false, reads_values: false);

            /// Logs a user out.
            EndLogin { request: v2::EndLoginRequest as message }
                => 305, (Access, V2_LEVEL, Client, grows: false, reads_values: false);

            /// Changes the CA, a join token or an enrolled node. A full disk must not keep certificates from being renewed.
            Enrollment { request: Box<v2::ChangeEnrollmentRequest> as message }
                => 306, (Access, ENROLLMENT_LEVEL, Client, grows: false, reads_values: false);

            // Migrations.

            /// A `quorate.v1` request about sources or workers, or a worker's heartbeat that has news.
            Sources { request: Box<pb::ClientRequest> as v1_request }
                => 160, (Migration, sources_level(request), Sender::of_sources(request),
                    grows: sources_grow(request), reads_values: false);

            /// An operator's order for a subtask that an error has paused, with its worker's last report.
            Skip {
                request: Box<v2::SkipRequest> as message,
                report: Option<Box<pb::UnitReport>> as optional_message,
                progress: Option<Box<v2::Progress>> as optional_message,
            }
                => 272, (Migration, V2_LEVEL, Session, grows: true, reads_values: false);

            // A user's application.

            /// A command for the application, which has passed the leader's trial. `user` has sent it.
            CallApplication { request: Box<v2::CallApplicationRequest> as message, user: String as plain }
                => 352, (Application, APPLICATION_LEVEL, Session, grows: true, reads_values: false);

            /// Refuses a command that has failed the trial. The refusal goes through the log, so that the
            /// request has exactly one response even if an earlier attempt was applied.
            RefuseApplicationCall { refusal: pb::Refusal as message }
                => 353, (Application, APPLICATION_LEVEL, Session, grows: false, reads_values: false);

            /// Starts the application, or switches to a higher version, which all members have.
            SetApplication { name: String as plain, version: u32 as plain }
                => 354, (Application, APPLICATION_LEVEL, Masters, grows: false, reads_values: false);

            /// Delivers the timers and leases with the keys `due`, and postpones those that have `failed`
            /// the leader's trial, each for the given reason.
            FireApplicationTimers { due: Vec<String> as plain, failed: Vec<(String, String)> as plain }
                => 355, (Application, APPLICATION_LEVEL, Masters, grows: false, reads_values: false);
        }
    };
}

pub(crate) use with_commands;

macro_rules! declare_commands {
    ($(
        $(#[$doc:meta])*
        $name:ident $({ $($field:ident: $type:ty as $format:ident),* $(,)? })? => $tag:literal,
        ($feature:ident, $level:expr, $sender:expr, grows: $grows:expr, reads_values: $reads_values:expr);
    )*) => {
        /// A change of the replicated state, as it is stored in the log.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "the fields are those of the requests")]
        pub enum LogCommand {
            $($(#[$doc])* $name $({ $($field: $type),* })?,)*
        }

        #[allow(unused_variables, reason = "most columns do not depend on the fields")]
        impl LogCommand {
            /// The feature level that introduced this command.
            #[must_use]
            pub fn level(&self) -> u32 {
                match self { $(Self::$name $({ $($field),* })? => $level,)* }
            }

            /// Whether this is a client's command that makes the state larger. Such commands are refused
            /// while a master lacks disk space.
            #[must_use]
            pub fn grows(&self) -> bool {
                match self { $(Self::$name $({ $($field),* })? => $grows,)* }
            }

            pub(crate) fn reads_values(&self) -> bool {
                match self { $(Self::$name $({ $($field),* })? => $reads_values,)* }
            }

            pub(super) fn sender(&self) -> Sender {
                match self { $(Self::$name $({ $($field),* })? => $sender,)* }
            }

            pub(crate) const fn feature(&self) -> FeatureId {
                match self { $(Self::$name { .. } => FeatureId::$feature,)* }
            }

            pub(crate) const fn tag(&self) -> u16 {
                match self { $(Self::$name { .. } => $tag,)* }
            }

            pub(crate) const fn variant_name(&self) -> &'static str {
                match self { $(Self::$name { .. } => stringify!($name),)* }
            }
        }
    };
}

with_commands!(declare_commands);

// Every put moves its command several times.
const _: () = assert!(size_of::<LogCommand>() <= 192, "put the large field of a command into a box");

/// The features of the state machine, in the order of their list in `state/mod.rs`.
#[derive(Clone, Copy)]
pub(crate) enum FeatureId {
    Jobs,
    Migration,
    Access,
    Keys,
    Catalog,
    Cluster,
    Application,
}

/// Who sends a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    /// A client, with a request id by which its session recognises a retry.
    Session,
    /// A client, without a request id.
    Client,
    /// The masters themselves, for example when a timer is due.
    Masters,
}

impl Sender {
    const fn client(has_request_id: bool) -> Self {
        if has_request_id { Session } else { Client }
    }

    fn of(request: &pb::ClientRequest) -> Self {
        Self::client(request.body.as_ref().is_some_and(|body| body.id_field().is_some()))
    }

    fn of_sources(request: &pb::ClientRequest) -> Self {
        match request.body {
            // The leader answers a heartbeat at once, and proposes its news separately.
            Some(pb::client_request::Body::WorkerHeartbeat(_)) => Masters,
            _ => Self::of(request),
        }
    }
}
