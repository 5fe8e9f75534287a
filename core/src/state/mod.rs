//! The replicated state machine. [`State::apply_proposal`] is the only code that changes it.
//!
//! The state is made of features. Each is a folder with its own records, tables and rules, and none knows another. A feature
//! implements the trait in `feature.rs`, and `machine/` calls all of them in the order of the list below. Features build on these
//! layers, the lowest first:
//!
//! | layer | what it gives |
//! |---|---|
//! | `boxed` | persistent maps and sets that are cheap to compile |
//! | `hash`, `store` | the key-value store, which exists twice: for the users' keys, and for the records |
//! | `records`, `page` | records with the tables that index them; pages of lists |
//! | `rights` | what one caller may do |
//! | `shared` | what every feature may read: leases, sessions, masters, alarms, the quota and the feature level |
//! | `txn` | what a rule may change while an entry is applied |
//!
//! This file is the table of contents: the features, the kinds of records, and the areas that rights are granted to.

mod access;
mod application;
mod boxed;
mod catalog;
mod cluster;
mod feature;
mod hash;
mod jobs;
mod keys;
mod machine;
mod migration;
mod page;
pub(crate) mod poison;
mod records;
mod rights;
mod shared;
mod store;
#[cfg(test)]
mod tests;
mod txn;

pub use crate::selector::label_filter;
pub use access::{
    Access, NOBODY, ROOT,
    enrollment::{self, Enrollment},
};
pub(crate) use catalog::participant_removed;
pub(crate) use feature::Timers;
pub use jobs::{JobFacts, StopCause, TaskFacts};
pub use keys::KeyStatus;
pub(crate) use machine::missing_value;
pub use machine::{
    ApplyContext, ApplyOutcome, Checkpoint, Decoder, InheritError, RecoveryBlocker, RestoreParams, State,
    Stats,
};
pub use migration::TargetKind;
pub(crate) use migration::worker_offline;
pub use rights::{Mode, Rights};
pub use shared::{
    compat::{AlarmOrigin, PUTS_STOPPED, operator_alarm},
    members::Members,
};
pub(crate) use store::{Change, History, Needed, Space, Span, Values};
pub use store::{
    Freed, KeyLoadError, KeyLoader, Pages, Reach, StoredValues, ValueError, ValueFiles, Version as KeyVersion,
};

// Former names and paths.
pub use crate::{
    released::{
        record_key::RecordKey,
        state::{Applied, FullApplied},
    },
    survivor::{RecoverySource, RecoverySource as Survivor, RestoredCluster, RestoredCluster as Heir},
    types::StateHash,
};
pub use machine::{RecoveryBlocker as Unfit, RestoreParams as Inheritance, Stats as Figures};

use crate::types::{
    CollectionId, ExecutorId, Index, JobId, LeaseId, NodeId, ParticipantId, PartitionId, Position, SegmentId,
    TaskKey,
};
use migration::SubtaskKey;
use quorate_proto::{v1 as pb, v2};

// Records get their revisions in the order in which features act, so old logs depend on it: add to the end.
feature::features! {
    Jobs: jobs, Migration: migration, Access: access, Keys: keys, Catalog: catalog, Cluster: cluster,
    Application: application
}

// The name of a kind is in the keys of its records, and is never used again. A name that begins with `~` hides them from reads.
// Clients read a record at `/_frame/NAME/ID`, and the right to an area is the right to that prefix: give both the same name.
// A new kind goes at the end. If it has only one record, its id is `()`.
records::kinds! {
    many {
        /// `alarms/<node>`
        Alarm(NodeId) = "alarms": pb::Alarm;
        /// `collections/<id>`
        Collection(CollectionId) = "collections": pb::Collection;
        /// `configuration/<path>`
        Setting(String) = "configuration": pb::Setting;
        /// `drained/<executor>`
        Drained(ExecutorId) = "drained": pb::DrainedExecutor;
        /// `executors/<id>`
        Executor(ExecutorId) = "executors": pb::Executor;
        /// `feeds/<number>`
        Feed(pb::Feed) = "feeds": pb::FeedHead;
        /// `job-types/<name>`
        JobType(String) = "job-types": pb::RegisteredType;
        /// `job-versions/<job>/<version>`
        JobVersion((JobId, u32)) = "job-versions": jobs::JobVersion;
        /// `jobs/<id>`
        Job(JobId) = "jobs": jobs::Job;
        /// `key-leases/<id>`
        KeyLease(i64) = "key-leases": pb::KeyLease;
        /// `leases/<id>`
        Lease(LeaseId) = "leases": pb::Lease;
        /// `messages/<position>`
        Message(Position) = "messages": pb::FeedMessage;
        /// `names/<node>`
        Name(NodeId) = "names": pb::MemberName;
        /// `owners/<lease>`
        Owner(LeaseId) = "owners": pb::Owner;
        /// `participants/<id>`
        Participant(ParticipantId) = "participants": pb::Participant;
        /// `partitions/<id>`
        Partition(PartitionId) = "partitions": pb::Partition;
        /// `projects/<name>`
        Project(String) = "projects": pb::Project;
        /// `resources/<serial>`
        Resource(Index) = "resources": pb::Resource;
        /// `roles/<name>`
        Role(String) = "roles": pb::UserRole;
        /// `segments/<id>`
        Segment(SegmentId) = "segments": catalog::Segment;
        /// `statistics/<segment>`
        Statistics(SegmentId) = "statistics": catalog::Statistics;
        /// `tasks/<job>/<number>`
        Task(TaskKey) = "tasks": jobs::Task;
        /// `tenants/<name>`
        Tenant(String) = "tenants": pb::Tenant;
        /// `~users/<name>`
        User(String) = "~users": pb::User;
        /// `sources/<name>`
        Source(String) = "sources": pb::Source;
        /// `workers/<name>`
        Worker(String) = "workers": pb::Worker;
        /// `bounds/<source>`
        Bound(String) = "bounds": pb::Bound;
        /// `bounds-by-worker/<worker>`
        WorkerBound(String) = "bounds-by-worker": pb::WorkerBound;
        /// `subtasks/<source>/<task>`
        Subtask(SubtaskKey) = "subtasks": pb::Subtask;
        /// `~passwords/<source>` and `~passwords/<source>/<task>`
        Password(String) = "~passwords": pb::UpstreamPassword;
        /// `reservations/<job>/<number>`
        Reservation(TaskKey) = "reservations": pb::Reservation;
        /// `ports/<job>/<number>`
        Ports(TaskKey) = "ports": pb::TaskPorts;
        /// `published/<job>/<number>`
        Published(TaskKey) = "published": pb::Publication;
        /// `restarts/<job>`
        Restart(JobId) = "restarts": pb::Restart;
        /// `deadlines/<job>`
        Deadline(JobId) = "deadlines": pb::JobDeadline;
        /// `project-policies/<name>`
        Policy(String) = "project-policies": pb::ProjectPolicy;
    }
    one {
        /// `ids`
        Ids = "ids": pb::IdBound;
        /// `key-limits`
        KeyLimits = "key-limits": pb::KeyLimits;
        /// `level`
        Level = "level": pb::FeatureLevel;
        /// `membership`
        Membership = "membership": pb::Membership;
        /// `placement`
        Placement = "placement": pb::PlacementCursor;
        /// `timestamps`
        Timestamps = "timestamps": catalog::TimestampBound;
        /// `~access`
        Access = "~access": pb::AccessSettings;
        /// `source-fence`
        SourceFence = "source-fence": pb::SourceFence;
        /// `preemption`
        Preemption = "preemption": pb::PreemptionRound;
    }
    from_level_10 {
        /// `executor-levels/<executor>`
        ExecutorLevel(ExecutorId) = "executor-levels": v2::ExecutorLevel;
        /// `executor-absences/<executor>`
        ExecutorAbsence(ExecutorId) = "executor-absences": v2::ExecutorAbsence;
        /// `job-images/<job>/<version>`
        VersionImage((JobId, u32)) = "job-images": v2::VersionImage;
        /// `service-claims/<job>/<executor>`
        ServiceClaim((JobId, ExecutorId)) = "service-claims": v2::ServiceClaim;
        /// `orders/<source>/<task>`
        Order(SubtaskKey) = "orders": v2::Order;
        /// `channels/<collection>/<channel>`
        Channel((CollectionId, u32)) = "channels": v2::Channel;
        /// `writers/<participant>`
        Writer(ParticipantId) = "writers": v2::Writer;
        /// `writer-loss/`
        WriterLoss(()) = "writer-loss": v2::WriterLoss;
        /// `tick-settings/`
        TickSettings(()) = "tick-settings": v2::TickSettings;
        /// `loads/<collection>`
        Load(CollectionId) = "loads": v2::CollectionLoad;
        /// `places/<segment>`
        Place(SegmentId) = "places": v2::Place;
        /// `query-nodes/<participant>`
        QueryNode(ParticipantId) = "query-nodes": v2::QueryNode;
        /// `tenant-nodes/<tenant>`
        TenantNodes(String) = "tenant-nodes": v2::TenantNodes;
        /// `place-search/`
        PlaceSearch(()) = "place-search": v2::PlaceSearch;
        /// `lost-executors/<executor>`
        LostExecutor(ExecutorId) = "lost-executors": v2::LostExecutor;
        /// `last-backup/`
        LastBackup(()) = "last-backup": v2::LastBackup;
        /// `~ended-logins/<user>`
        EndedLogins(String) = "~ended-logins": v2::EndedLogins;
        /// `preemption-sweep/`
        PreemptionSweep(()) = "preemption-sweep": v2::PreemptionSweep;
        /// `early-renewals/`
        EarlyRenewals(()) = "early-renewals": v2::EarlyRenewals;
        /// `executor-identities/<executor>`
        ExecutorIdentity(ExecutorId) = "executor-identities": v2::ExecutorIdentity;
        /// `holdovers/<job>/<number>/<executor>`
        Holdover((TaskKey, ExecutorId)) = "holdovers": v2::Holdover;
        /// `stranded-resources/<serial>`
        StrandedResource(Index) = "stranded-resources": v2::StrandedResource;
        /// `readiness/<job>/<number>`
        Readiness(TaskKey) = "readiness": v2::TaskReadiness;
        /// `volumes/<job>/<number>/<directory>/<name>`
        Volume((TaskKey, u64, String)) = "volumes": v2::Volume;
        /// `participant-profiles/<participant>`
        ParticipantProfile(ParticipantId) = "participant-profiles": v2::ParticipantProfile;
        /// `reconciliation/`
        Reconciliation(()) = "reconciliation": v2::Reconciliation;
        /// `application/<table>/<key>`
        ApplicationRecord(String) = "application": application::Json;
        /// `application-timers/<key>`
        ApplicationTimer(String) = "application-timers": v2::ApplicationTimer;
        /// `application-version/`
        ApplicationVersion(()) = "application-version": v2::ApplicationVersion;
        /// `~authorities/`
        Authorities(()) = "~authorities": v2::Authorities;
        /// `~join-tokens/<id>`
        JoinToken(String) = "~join-tokens": v2::JoinToken;
        /// `~nodes/<role>:<name>`
        EnrolledNode(String) = "~nodes": v2::EnrolledNode;
    }
}

rights::areas! {
    /// Jobs with their output. This can be divided by the ids.
    Jobs = "jobs";
    /// Executors, as an operator lists and drains them.
    Executors = "executors";
    /// To be an executor. This can be divided by labels and projects.
    Agents = "agents";
    /// The masters, their alarms, and the feature level.
    Members = "members";
    /// The coordinator of a vector database: catalog, segments, participants, feeds and tenants.
    Collections = "collections";
    /// Timestamps and ids.
    Timestamps = "timestamps";
    /// The shared configuration.
    Configuration = "configuration";
    /// The sources and tasks of a data migration, and its workers as an operator lists and removes them.
    Sources = "sources";
    /// To be a worker of a migration. This can be divided by the names.
    Workers = "workers";
}
