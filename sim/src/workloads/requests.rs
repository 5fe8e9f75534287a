//! Turns the operations of a plan into requests, for both levels of the simulator.

use crate::{
    oracle::Ledger,
    plan::{EtcdStep, Expectation, MemberAction, MemberStep, Operation},
    workloads::{
        election::Election,
        etcd_client::EtcdClient,
        migration::Migration,
        rare_requests::WIDE,
        segments::{COLLECTION, Rows, SharedRows},
    },
};
use prost::bytes::Bytes;
use quorate_proto::v1::{
    self as pb, client_reply::Body, client_request::Body as Ask, compare_and_set_request::Expected,
    member_change,
};
use std::collections::BTreeMap;

/// What a client remembers for its next requests.
#[derive(Clone, Debug)]
pub struct RequestBuilder {
    /// Its values begin with it.
    name: String,
    values: u64,
    /// The value and the revision that it last saw of each key.
    seen: BTreeMap<String, (Bytes, u64)>,
    rows: SharedRows,
    /// With its last step.
    etcd: Option<(EtcdClient, EtcdStep)>,
}

impl RequestBuilder {
    /// A client that has sent no request yet.
    #[must_use]
    pub const fn new(name: String, rows: SharedRows) -> Self {
        Self { name, values: 0, seen: BTreeMap::new(), rows, etcd: None }
    }

    /// A value that is written only once.
    pub(crate) fn value(&mut self) -> Bytes {
        self.values += 1;
        Bytes::from(format!("{}v{}", self.name, self.values))
    }

    /// The request for an operation, without a request id. `None` if each level makes it in its own way.
    pub fn request(&mut self, operation: &Operation) -> Option<Ask> {
        let request_id = None;
        Some(match operation {
            Operation::Put { key } => {
                pb::PutRequest { request_id, key: key.clone().into(), value: self.value() }.into()
            }
            Operation::PutLarge { key, kib } => {
                let mut value = self.value().to_vec();
                value.resize(*kib as usize * 1_024, b'.');
                pb::PutRequest { request_id, key: key.clone().into(), value: value.into() }.into()
            }
            Operation::Get { key, stale } => pb::GetRequest { key: key.clone().into(), stale: *stale }.into(),
            Operation::Delete { key } => pb::DeleteRequest { request_id, key: key.clone().into() }.into(),
            Operation::CompareAndSet { key, expect } => {
                let expected = match (expect, self.seen.get(key)) {
                    (Expectation::LastValue, Some((value, _))) => Expected::Value(value.clone()),
                    (Expectation::LastRevision, Some((_, revision))) => Expected::ModRevision(*revision),
                    _ => Expected::Absent(true),
                };
                let (key, new_value, expected) = (key.clone().into(), self.value(), Some(expected));
                pb::CompareAndSetRequest { request_id, key, expected, new_value }.into()
            }
            Operation::Submit { job } => {
                let (id, specification) = (job.id.clone(), Some(job.specification()));
                pb::SubmitJobRequest { request_id, id, specification }.into()
            }
            Operation::Cancel { id, timeout_ms } => {
                pb::CancelJobRequest { request_id, id: id.clone(), timeout_ms: *timeout_ms }.into()
            }
            Operation::GetJob { id } => {
                pb::GetJobRequest { id: id.clone(), tasks: true, ..Default::default() }.into()
            }
            Operation::ListJobs {} => pb::ListJobsRequest::default().into(),
            Operation::DeleteJob { id } => pb::DeleteJobRequest { request_id, id: id.clone() }.into(),
            Operation::HoldLevel { most } => pb::HoldLevelRequest { request_id, most: *most }.into(),
            Operation::AllocateTimestamps { count } => pb::AllocateTimestampsRequest { count: *count }.into(),
            Operation::CreateCollection { name } => Rows::create(name),
            Operation::DropCollection { name } => {
                pb::DropCollectionRequest { request_id, name: name.clone() }.into()
            }
            Operation::CreatePartition { collection, name } => {
                let (collection, name) = (collection.clone(), name.clone());
                pb::CreatePartitionRequest { request_id, collection, name }.into()
            }
            Operation::DropPartition { collection, name } => {
                let (collection, name) = (collection.clone(), name.clone());
                pb::DropPartitionRequest { request_id, collection, name }.into()
            }
            Operation::SealSegments { collection } => {
                pb::SealSegmentsRequest { collection: collection.clone(), partition: String::new() }.into()
            }
            Operation::AllocateIds { count } => pb::AllocateIdsRequest { count: *count }.into(),
            Operation::AssignRows { rows } => self.rows.lock().assign(*rows)?,
            Operation::ReportRows {} => self.rows.lock().report()?,
            Operation::Participate { step } => self.rows.participants().request(&self.name, *step)?,
            Operation::Etcd { step, luck } => {
                let (value, client) =
                    (self.value(), self.etcd.take().map(|(client, _)| client).unwrap_or_default());
                self.etcd.insert((client, *step)).0.request(&self.name, &value, *step, *luck)?
            }
            Operation::ListSegments {} => {
                pb::ListSegmentsRequest { limit: 1_000, ..Default::default() }.into()
            }
            // By name, so that the compiler asks for a new operation.
            Operation::List { .. }
            | Operation::ListPage { .. }
            | Operation::Look { .. }
            | Operation::SubmitAhead { .. }
            | Operation::RemoveExecutor { .. }
            | Operation::DrainExecutor { .. }
            | Operation::OpenExecutor { .. }
            | Operation::KeepSession {}
            | Operation::CloseSession {}
            | Operation::ChangeMembers { .. }
            | Operation::TransferLeader { .. }
            | Operation::RaiseAlarm { .. }
            | Operation::ClearAlarm { .. }
            | Operation::DisarmAlarm { .. }
            | Operation::ChangeUsers { .. }
            | Operation::Declare { .. }
            | Operation::Migrate { .. }
            | Operation::Elect { .. }
            | Operation::Service { .. }
            | Operation::LogIn { .. }
            | Operation::Invalid { .. } => return None,
        })
    }

    /// The workers of the run.
    pub(crate) fn migration(&self) -> std::sync::MutexGuard<'_, Migration> {
        self.rows.migration()
    }

    /// The members of its election.
    pub(crate) fn election(&self) -> std::sync::MutexGuard<'_, Election> {
        self.rows.election()
    }

    /// The client makes this request now.
    pub fn asks(&self, ask: &Ask) {
        self.rows.lock().asks(&self.name, ask);
    }

    /// The client sends it for the first time.
    pub fn sends(&self, ledger: &mut Ledger, request: &pb::ClientRequest) {
        request.body.iter().for_each(|ask| self.rows.participants().sends(ledger, &self.name, ask));
    }

    /// The client got an answer about rows or timestamps: it writes what it may.
    pub fn answered(&self, ledger: &mut Ledger, answer: &Body) {
        let is_of_others =
            matches!(answer, Body::Collection(it) if [COLLECTION, WIDE].contains(&it.name.as_str()));

        let mut participants = self.rows.participants();
        if participants.has_asked(&self.name) {
            participants.answered(ledger, &self.name, answer);
        } else if !is_of_others {
            self.rows.lock().answered(ledger, &self.name, answer);
        }
    }

    /// Remembers what a reply says about a key.
    pub fn learn(&mut self, request: &pb::ClientRequest, answer: &Body) {
        if let (Some((client, step)), Body::Keys(reply)) = (&mut self.etcd, answer) {
            client.learn(&self.name, *step, reply);
        }
        let (key, item) = match (&request.body, answer) {
            (Some(Ask::Put(put)), Body::Put(reply)) => (&put.key, Some((put.value.clone(), reply.revision))),
            (Some(Ask::Get(get)), Body::Get(reply)) => {
                (&get.key, reply.item.as_ref().map(|item| (item.value.clone(), item.mod_revision)))
            }
            (Some(Ask::CompareAndSet(set)), Body::CompareAndSet(reply)) => {
                let Some(item) = &reply.current else { return };
                (&set.key, Some((item.value.clone(), item.mod_revision)))
            }
            _ => return,
        };
        let key = String::from_utf8_lossy(key).into_owned();
        match item {
            Some(item) => _ = self.seen.insert(key, item),
            None => _ = self.seen.remove(&key),
        }
    }
}

/// The request for these steps.
pub(crate) fn member_changes(steps: &[MemberStep]) -> Vec<pb::MemberChange> {
    let change = |step: &MemberStep| {
        let id = u64::from(step.master) + 1;
        let addressed = |host: char| pb::AddMember {
            id,
            peer_address: format!("{host}{}:1", step.master),
            client_address: format!("{host}{}:2", step.master),
        };
        use member_change::Change as Asked;
        let change = match step.what {
            MemberAction::Add => Asked::Add(addressed('m')),
            MemberAction::Promote => Asked::Promote(id),
            MemberAction::Demote => Asked::Demote(id),
            MemberAction::Remove => Asked::Remove(id),
            MemberAction::Replace => Asked::Replace(id),
            MemberAction::Update => Asked::Update(addressed('n')),
            MemberAction::Prefer => Asked::Priority(pb::MemberPriority { id, priority: 5 }),
            MemberAction::Avoid => Asked::Priority(pb::MemberPriority { id, priority: -1 }),
            MemberAction::Neither => Asked::Priority(pb::MemberPriority { id, priority: 0 }),
        };
        pb::MemberChange { change: Some(change) }
    };
    steps.iter().map(change).collect()
}
