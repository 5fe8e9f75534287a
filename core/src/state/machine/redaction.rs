//! The records that a caller with the permission `read simulations` gets.
//!
//! The match names every kind of record, so that whoever adds one must decide whether it can hold a secret.

use super::{State, likeness::is_work};
use crate::{
    limits::PAGE_BYTES,
    state::{
        Area, Mode, RecordId, Rights, jobs, migration,
        records::{Coded, redact},
    },
    types::JobId,
};
use bytes::Bytes;
use quorate_proto::{message, v1 as pb, v2};

impl State {
    /// The records that a simulation of this cluster begins with, without secrets. There is at least one page.
    ///
    /// # Errors
    /// The caller lacks the permission `read simulations`.
    pub fn simulation_pages<'a>(
        &'a self,
        caller: &'a pb::Caller,
    ) -> Result<impl Iterator<Item = v2::ClusterPage> + 'a, pb::Refusal> {
        let rights = self.access().rights(caller)?;
        rights.simulations()?;

        let mut rest = Some(self.records(""));
        Ok(core::iter::from_fn(move || {
            let mut records = rest.take()?;
            let page = self.simulation_page(&rights, &mut records);
            rest = page.more.then_some(records);
            Some(page)
        }))
    }

    fn simulation_page<'a>(
        &self,
        rights: &Rights<'_>,
        records: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> v2::ClusterPage {
        let mut page =
            message!(v2::ClusterPage { feature_level: self.feature_level(), index: self.index().0 });
        let mut bytes = 0;

        for (key, value) in records.filter(|(key, value)| is_work(key, value)) {
            let shown = match RecordId::parse(key).expect("a state has only records of known kinds") {
                RecordId::Job(id) if is_closed(rights, &id) => {
                    page.redacted_jobs.push(id.to_string());
                    Some(edited(value, jobs::redaction::job))
                }
                kind => redacted(rights, &kind, value),
            };
            let Some(value) = shown else { continue };

            bytes += key.len() + value.len();
            page.records.push(message!(v2::ClusterRecord { key: Bytes::copy_from_slice(key), value: value }));
            if bytes >= PAGE_BYTES {
                page.more = true;
                break;
            }
        }
        page
    }
}

/// A job that the caller may read stays intact, so that a job file can be compared with it.
fn is_closed(rights: &Rights<'_>, job: &JobId) -> bool {
    rights.job(Mode::Read, job.as_str()).is_err()
}

fn edited<R: Coded>(value: &[u8], edit: impl FnOnce(&mut R)) -> Bytes {
    let mut record = R::decoded(value).expect("a record was decoded when it was loaded");
    edit(&mut record);
    record.encoded().into()
}

/// `None`: the record is left out.
#[rustfmt::skip]
fn redacted(rights: &Rights<'_>, kind: &RecordId, value: &[u8]) -> Option<Bytes> {
    use RecordId as K;

    Some(match kind {
        K::JobVersion((id, _)) if is_closed(rights, id) => edited(value, jobs::redaction::version),
        K::Task(task) if is_closed(rights, &task.job) => edited(value, |it: &mut jobs::Task| jobs::redaction::task(it)),
        K::JobType(_) if rights.part_of(Mode::Read, Area::Jobs).is_err() => {
            edited(value, |it: &mut pb::RegisteredType| jobs::redaction::command(&mut it.argv))
        }
        K::Executor(_) => edited(value, |it: &mut pb::Executor| redact(&mut it.unable_message)),
        K::Readiness(_) => edited(value, |it: &mut v2::TaskReadiness| redact(&mut it.failure)),
        K::Volume(_) => edited(value, |it: &mut v2::Volume| redact(&mut it.failure)),
        K::ParticipantProfile(_) => edited(value, |it: &mut v2::ParticipantProfile| redact(&mut it.failure)),
        K::Source(_) => edited(value, migration::redaction::source),
        K::Subtask(_) => edited(value, migration::redaction::subtask),
        K::Worker(_) => edited(value, migration::redaction::worker),
        K::Message(_) => edited(value, |it: &mut pb::FeedMessage| {
            if let Some(pb::feed_message::Body::Configuration(change)) = &mut it.body {
                *change = pb::ConfigurationChange::default();
            }
        }),

        K::Access | K::Alarm(_) | K::EarlyRenewals(()) | K::EndedLogins(_) | K::KeyLease(_) | K::KeyLimits
        | K::LastBackup(()) | K::Membership | K::Name(_) | K::Order(_) | K::Owner(_) | K::Password(_)
        | K::Role(_) | K::Setting(_) | K::User(_) | K::ApplicationRecord(_) | K::ApplicationTimer(_)
        | K::ApplicationVersion(()) | K::Authorities(()) | K::JoinToken(_) | K::EnrolledNode(_) => return None,

        K::Bound(_) | K::Channel(_) | K::Collection(_) | K::Deadline(_) | K::Drained(_)
        | K::ExecutorAbsence(_) | K::ExecutorLevel(_) | K::Feed(_) | K::Ids | K::Job(_) | K::JobType(_)
        | K::JobVersion(_) | K::Lease(_) | K::Level | K::Load(_) | K::LostExecutor(_) | K::Participant(_)
        | K::Partition(_) | K::Place(_) | K::PlaceSearch(()) | K::Placement | K::Policy(_) | K::Ports(_)
        | K::Preemption | K::PreemptionSweep(()) | K::Project(_) | K::Published(_) | K::QueryNode(_)
        | K::Reservation(_) | K::Resource(_) | K::Restart(_) | K::Segment(_) | K::ServiceClaim(_)
        | K::SourceFence | K::Statistics(_) | K::Task(_) | K::Tenant(_) | K::TenantNodes(_)
        | K::TickSettings(()) | K::Timestamps | K::VersionImage(_) | K::WorkerBound(_) | K::Writer(_)
        | K::WriterLoss(()) | K::ExecutorIdentity(_) | K::Holdover(_) | K::StrandedResource(_)
        | K::Reconciliation(()) => {
            Bytes::copy_from_slice(value)
        }
    })
}
