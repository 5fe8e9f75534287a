//! Validates the requests of both API packages, and turns those that change the state into commands.

use super::{
    LogCommand, RequestId, alarms, application, catalog, configuration, definition, engine, enrollment,
    executors,
    field::{Checked, above_zero, job_id, number, value},
    jobs, keys, members, participants, places, sources, specification, users, validate,
};
use crate::{
    config::LeaseTimes,
    limits::{CANCEL_TIMEOUT_MS, LARGE_REQUEST_BYTES, REQUEST_BYTES, SESSION_TTL_MS, TIMESTAMPS},
    mark::{self, CodePath},
    query::Query,
    refuse::invalid,
    types::{ExecutorId, Incarnation, NodeId, SessionId, Timestamp},
};
use quorate_proto::{
    v1::{self as pb, client_request::Body},
    v2::{self, request::Body as BodyV2},
    wire::Wire as _,
};

/// The most bytes that a request of this kind may have at the newest feature level.
#[must_use]
pub const fn request_limit(request: &pb::ClientRequest) -> usize {
    use pb::{KeysRequest, keys_request::Call::Imported};

    match request.body {
        Some(
            Body::Keys(_)
            | Body::ChangeKeys(pb::ChangeKeysRequest {
                change: Some(KeysRequest { call: Some(Imported(_)) }),
                ..
            }),
        ) => LARGE_REQUEST_BYTES,
        _ => REQUEST_BYTES,
    }
}

impl LogCommand {
    /// Checks every field of a `quorate.v1` request against its limits, and returns its id and its command.
    /// `None` for requests that only read.
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_v1(
        request: &pb::ClientRequest,
        lease: &LeaseTimes,
    ) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        let Some(body) = &request.body else {
            mark::reach(CodePath::InvalidBody);
            return Err(invalid("body is missing: there is nothing asked".to_owned()));
        };

        let size = request.encoded_len();
        let limit = request_limit(request);
        if size > limit {
            return Err(invalid(format!("request has {size} bytes: {limit} is the limit")));
        }

        let command = match body {
            Body::OpenSession(it) => {
                let (least, most, default) = SESSION_TTL_MS;
                Self::OpenSession { ttl_ms: number("ttl_ms", it.ttl_ms, least, most, default)? }
            }
            Body::CloseSession(it) => Self::CloseSession { session: SessionId(it.session) },
            Body::Put(it) => {
                Self::Put { key: validate::own_key(&it.key)?, value: value("value", &it.value)? }
            }
            Body::Delete(it) => Self::Delete { key: validate::own_key(&it.key)? },
            Body::CompareAndSet(it) => validate::compare_and_set(it)?,
            Body::RegisterExecutor(it) => validate::register(it, lease)?,
            Body::DeregisterExecutor(it) => {
                let executor = ExecutorId(above_zero("executor", it.executor)?);
                Self::DeregisterExecutor { executor, incarnation: Incarnation(it.incarnation) }
            }
            Body::RemoveExecutor(it) => {
                Self::RemoveExecutor { executor: ExecutorId(above_zero("executor", it.executor)?) }
            }
            Body::DrainExecutor(it) => validate::drain(it)?,
            Body::SubmitJob(it) => {
                let id = if it.id.is_empty() { None } else { Some(job_id(&it.id)?) };
                let specification = specification::submitted(it.specification.as_ref());
                mark::reach_if(specification.is_err(), CodePath::InvalidSpecification);
                Self::SubmitJob { id, specification: specification? }
            }
            Body::CancelJob(it) => {
                let (most, default) = CANCEL_TIMEOUT_MS;
                let timeout_ms = number("timeout_ms", it.timeout_ms, 1, most, default)?;
                Self::CancelJob { id: job_id(&it.id)?, timeout_ms }
            }
            Body::DeleteJob(it) => Self::DeleteJob { id: job_id(&it.id)? },
            Body::ChangeMembers(it) => members::change(it)?,
            Body::HoldLevel(it) => validate::level(it.most)?,
            Body::RaiseAlarm(it) => alarms::raise(it)?,
            Body::DisarmAlarm(it) => alarms::disarm(it),
            Body::ClearAlarm(it) => Self::ClearAlarm { node: NodeId(above_zero("node", it.node)?) },
            Body::AllocateTimestamps(it) => {
                if !(1..=TIMESTAMPS).contains(&it.count) {
                    return Err(invalid(format!("count is {}: it must be 1 to {TIMESTAMPS}", it.count)));
                }
                return Ok(None);
            }
            Body::CreateCollection(it) => catalog::command(catalog::create(it)?),
            Body::DropCollection(it) => catalog::command(catalog::drop_collection(it)?),
            Body::CreatePartition(it) => catalog::command(catalog::create_partition(it)?),
            Body::DropPartition(it) => catalog::command(catalog::drop_partition(it)?),
            Body::SealSegments(it) => catalog::seal(it)?,
            Body::AllocateIds(it) => catalog::ids(it)?,
            Body::AssignSegments(it) => catalog::assign(it)?,
            Body::ReportRows(it) => catalog::report(it)?,
            Body::Define(it) => catalog::define(it)?,
            Body::RegisterParticipant(it) => participants::register(it)?,
            Body::RemoveParticipant(it) => catalog::command(*it),
            Body::Tick(it) => catalog::command(*it),
            Body::ReportStatistics(it) => participants::statistics(it)?,
            Body::CreateTenant(it) => participants::create_tenant(it)?,
            Body::DropTenant(it) => participants::drop_tenant(it)?,
            Body::Configure(it) => configuration::configure(it)?,
            Body::Keys(it) => return Ok(keys::command(it)?.map(|command| (None, command))),
            Body::ChangeKeys(it) => keys::once(it)?,
            Body::ChangeUsers(it) => users::change(it)?,
            Body::ApplyJob(it) => jobs::apply(it)?,
            Body::ControlJob(it) => jobs::control(it)?,
            Body::RunJob(it) => jobs::run(it)?,
            Body::ChangeRegistry(it) => jobs::registry(it)?,
            Body::Engine(it) => return Ok(engine::command(it)?.map(|command| (None, command))),
            Body::ChangeSources(it) => sources::change(it)?,
            Body::RegisterWorker(it) => sources::register(it)?,
            Body::LeaveWorker(it) => sources::leave(it)?,
            Body::WorkerHeartbeat(it) => return sources::heartbeat(it).map(|()| None),
            Body::KeepSession(_)
            | Body::ListSources(_)
            | Body::ListWorkers(_)
            | Body::PlanJob(_)
            | Body::DescribeJob(_)
            | Body::ListEndpoints(_)
            | Body::ListPolicies(_)
            | Body::LocateAttempt(_)
            | Body::GetRegistry(_)
            | Body::Get(_)
            | Body::List(_)
            | Body::Heartbeat(_)
            | Body::ListExecutors(_)
            | Body::GetExecutor(_)
            | Body::GetJob(_)
            | Body::ListJobs(_)
            | Body::Status(_)
            | Body::GetLeader(_)
            | Body::ListMembers(_)
            | Body::GetCollection(_)
            | Body::ListCollections(_)
            | Body::ListPartitions(_)
            | Body::ListSegments(_)
            | Body::GetPartition(_)
            | Body::ReadFeed(_)
            | Body::GetParticipant(_)
            | Body::ListParticipants(_)
            | Body::GetStatistics(_)
            | Body::GetTenant(_)
            | Body::ListTenants(_)
            | Body::GetConfiguration(_)
            | Body::TransferLeader(_) => return Ok(None),
        };

        let id = body.id_field().map(|id| validate::request_id(id.as_ref())).transpose()?;
        Ok(Some((id, command)))
    }

    /// Like [`from_v1`](Self::from_v1), for a `quorate.v2` request. The registration of an executor gets the
    /// default lease times.
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_v2(request: &v2::Request) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        let size = request.encoded_len();
        if size > REQUEST_BYTES {
            return Err(invalid(format!("request has {size} bytes: {REQUEST_BYTES} is the limit")));
        }

        let command = match &request.body {
            Some(BodyV2::ApplyJob(it)) => apply_job(it)?,
            Some(BodyV2::RetryJob(it)) => Self::RetryJob { id: job_id(&it.id)? },
            Some(BodyV2::PromoteJob(it)) => Self::PromoteJob { id: job_id(&it.id)? },
            Some(BodyV2::RunJob(it)) => jobs::run_at(it)?,
            Some(BodyV2::RegisterExecutor(it)) => executors::join(it)?,
            Some(BodyV2::DeleteVolume(it)) => executors::delete_volume(it)?,
            Some(BodyV2::Skip(it)) => {
                Self::Skip { request: Box::new(sources::skip(it)?), report: None, progress: None }
            }
            Some(BodyV2::WorkerHeartbeat(it)) => return sources::heartbeat_with_progress(it).map(|()| None),
            Some(BodyV2::Join(it)) => catalog_v2(participants::join(it)?),
            Some(BodyV2::ReportChannel(it)) => catalog_v2(participants::report_channel(it)?),
            Some(BodyV2::ConfigureTicks(it)) => catalog_v2(participants::configure_ticks(it)?),
            Some(BodyV2::Load(it)) => catalog_v2(places::load(it)?),
            Some(BodyV2::Release(it)) => catalog_v2(places::release(it)?),
            Some(BodyV2::ReportCopies(it)) => catalog_v2(places::report_copies(it)?),
            Some(BodyV2::DrainQueryNode(it)) => catalog_v2(*it),
            Some(BodyV2::ReplaceSegments(it)) => catalog_v2(places::replace(it)?),
            Some(BodyV2::RegisterSegment(it)) => catalog_v2(places::register(it)?),
            Some(BodyV2::DeleteSegment(it)) => catalog_v2(*it),
            Some(BodyV2::ForgetGarbage(it)) => catalog_v2(places::forget_garbage(it)?),
            Some(BodyV2::CallApplication(it)) => application::call(it)?,
            Some(BodyV2::QueryApplication(it)) => return application::query(it).map(|()| None),
            Some(BodyV2::ChangeEnrollment(it)) => enrollment::change(it)?,
            Some(BodyV2::FreeCompacted(_)) => Self::FreeCompacted,
            Some(BodyV2::NoteBackup(_)) => Self::NoteBackup,
            Some(BodyV2::EndLogin(it)) => Self::EndLogin { request: it.clone() },
            Some(BodyV2::PutBatch(it)) => {
                keys::check_batch(it).map(|()| Self::PutBatch { batch: it.clone() })?
            }
            Some(BodyV2::Describe(it)) => {
                return catalog::name("the collection's name", &it.collection).map(|()| None);
            }
            Some(BodyV2::ParticipantHeartbeat(it)) => return participants::heartbeat(it).map(|()| None),
            other if matches!(Query::from_v2(other.as_ref()), Query::Unknown) => {
                return Err(invalid("body is missing, or newer than this master's program".to_owned()));
            }
            _ => return Ok(None),
        };

        let id = request.id_field().map(|id| validate::request_id(id.as_ref())).transpose()?;
        Ok(Some((id, command)))
    }
}

/// A checked request as it goes into the log. Its id is in the entry's header, and the leader sets the time.
fn catalog_v2(request: impl Into<v2::Request>) -> LogCommand {
    let mut request = Box::new(request.into());
    if let Some(id) = request.id_field_mut() {
        *id = None;
    }
    LogCommand::CatalogV2 { request, at: Timestamp(0) }
}

fn apply_job(request: &v2::ApplyJobRequest) -> Checked<LogCommand> {
    let (specification, tail) = definition::applied_definition(&request.id, request.definition.clone())?;

    let request = pb::ApplyJobRequest {
        request_id: None,
        id: request.id.clone(),
        specification: Some(specification),
        only_new: request.only_new,
    };
    Ok(LogCommand::ApplyJob { request: Box::new(request), tail: tail.map(Box::new) })
}
