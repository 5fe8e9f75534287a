//! What the examining master has found out, beside its own state.

use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

/// Everything that the rules need from outside the replicated state.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Evidence {
    /// The id of the examining master, which is the leader if one could be reached.
    pub node: u64,
    /// Its clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// Whether its client port uses TLS.
    pub has_tls: bool,
    /// Whether it leads, and has failed to commit an entry in time.
    pub cannot_commit: bool,
    /// The members that it knows.
    pub masters: Vec<MasterEvidence>,
    /// The last attempt to call each executor, by the executor's id.
    pub executors: BTreeMap<u64, ExecutorEvidence>,
    /// The time ticks of the vector database.
    pub ticks: Answer<v2::TickStatus>,
    /// The sources of all migrations.
    pub sources: Answer<Vec<pb::SourceStatus>>,
    /// Whether all masters have a version of the application that has failed the leader's trial.
    pub application_cannot_start: bool,
}

/// What is known about one master.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MasterEvidence {
    /// The master as a member.
    pub member: pb::Member,
    /// Its status, or why it has not responded.
    pub report: pb::MasterReport,
    /// `None`: it has not responded, or runs an older version.
    pub observation: Option<v2::Observation>,
    /// By how much at least its clock differs from that of the examining master.
    pub clock_off_ms: Option<u64>,
    /// Whether it has raised an alarm for lack of disk space.
    pub is_full: bool,
    /// What the leader has seen of its log.
    pub replication: Replication,
}

/// Whether a master has synced an entry that was committed when the examination began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replication {
    /// The examining master does not lead.
    #[default]
    Unknown,
    /// It has.
    Synced,
    /// It has not, and lacks this many committed entries.
    Behind(u64),
}

/// The result of a call from the leader to an executor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExecutorEvidence {
    /// Why the call has failed, if it has.
    pub failure: Option<String>,
    /// When the certificate that the executor has shown expires, in Unix milliseconds. `None`: it has shown
    /// none, or one that renews itself.
    pub certificate_ends_ms: Option<u64>,
}

/// The leader's response to a query.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Answer<T> {
    /// There was nothing to ask about.
    #[default]
    NotAsked,
    /// The response.
    Given(T),
    /// The reason for a refusal, such as a feature level that is too low.
    Refused(String),
    /// There was no response in time.
    Missing,
}

impl MasterEvidence {
    pub(super) fn may_vote(&self) -> bool {
        self.as_member().is_some_and(|status| status.role() != pb::Role::NoVote)
    }

    /// Its status, unless another data directory than the member's responds at its address.
    pub(super) fn as_member(&self) -> Option<&pb::StatusReply> {
        self.report.status.as_ref().filter(|it| [0, it.storage].contains(&self.member.storage))
    }
}

impl Evidence {
    /// Whether a master leads, and a quorum of the voters responds.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let leads = |status: &pb::StatusReply| status.role() == pb::Role::Leader;
        !self.cannot_commit
            && self.voters().filter(|it| it.may_vote()).count() >= self.quorum()
            && self.masters.iter().filter_map(MasterEvidence::as_member).any(leads)
    }

    pub(super) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &pb::StatusReply> {
        self.masters.iter().filter_map(|it| it.report.status.as_ref())
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &MasterEvidence> {
        self.masters.iter().filter(|it| it.member.part() == pb::MemberPart::Voter)
    }
}
