//! The requests of `quorate.v2`, and replies with their tails.

use crate::{
    v1,
    v2::{self, AddedRequest, FullReply, FullRequest, JobDefinition, added_request::Body, full_request},
};

macro_rules! added {
    ($($variant:ident($request:ident),)*) => {$(
        impl From<v2::$request> for AddedRequest {
            fn from(request: v2::$request) -> Self {
                Self { body: Some(Body::$variant(request)) }
            }
        }
    )*};
}

added! {
    ApplyJob(ApplyJobRequest),
    PlanJob(PlanJobRequest),
    Skip(SkipRequest),
    Heartbeat(HeartbeatRequest),
    WorkerHeartbeat(WorkerHeartbeatRequest),
    Join(JoinRequest),
    ParticipantHeartbeat(ParticipantHeartbeatRequest),
    ReportChannel(ReportChannelRequest),
    ListChannels(ListChannelsRequest),
    GetTicks(GetTicksRequest),
    ConfigureTicks(ConfigureTicksRequest),
    Describe(DescribePartitionRequest),
    GetSegment(GetSegmentRequest),
    Load(LoadRequest),
    Release(ReleaseRequest),
    ReportCopies(ReportCopiesRequest),
    ListQueryNodes(ListQueryNodesRequest),
    DrainQueryNode(DrainQueryNodeRequest),
    GetRoutes(GetRoutesRequest),
    ReplaceSegments(ReplaceSegmentsRequest),
    DeleteSegment(DeleteSegmentRequest),
    ListGarbage(ListGarbageRequest),
    ForgetGarbage(ForgetGarbageRequest),
    NoteBackup(NoteBackupRequest),
    EndLogin(EndLoginRequest),
    GetVersion(GetVersionRequest),
    PutBatch(PutBatch),
    FreeCompacted(FreeCompactedRequest),
}

impl AddedRequest {
    /// The field `request_id` of a change. `None` for requests without that field.
    #[must_use]
    pub fn id_field(&self) -> Option<&Option<v1::RequestId>> {
        match self.body.as_ref()? {
            Body::ApplyJob(request) => Some(&request.request_id),
            Body::Skip(request) => Some(&request.request_id),
            Body::Join(request) => Some(&request.request_id),
            Body::ConfigureTicks(request) => Some(&request.request_id),
            Body::Load(request) => Some(&request.request_id),
            Body::Release(request) => Some(&request.request_id),
            Body::DrainQueryNode(request) => Some(&request.request_id),
            Body::ReplaceSegments(request) => Some(&request.request_id),
            Body::DeleteSegment(request) => Some(&request.request_id),
            _ => None,
        }
    }

    /// Like [`id_field`](Self::id_field), for setting the id.
    pub fn id_field_mut(&mut self) -> Option<&mut Option<v1::RequestId>> {
        match self.body.as_mut()? {
            Body::ApplyJob(request) => Some(&mut request.request_id),
            Body::Skip(request) => Some(&mut request.request_id),
            Body::Join(request) => Some(&mut request.request_id),
            Body::ConfigureTicks(request) => Some(&mut request.request_id),
            Body::Load(request) => Some(&mut request.request_id),
            Body::Release(request) => Some(&mut request.request_id),
            Body::DrainQueryNode(request) => Some(&mut request.request_id),
            Body::ReplaceSegments(request) => Some(&mut request.request_id),
            Body::DeleteSegment(request) => Some(&mut request.request_id),
            _ => None,
        }
    }

    /// The request of `quorate.v1` that does the same, for masters below feature level 10. `None`: there is none.
    ///
    /// # Errors
    /// The field that is wrong at any level.
    pub fn to_released(&self) -> Result<Option<v1::ClientRequest>, v1::Refusal> {
        let body: Option<v1::client_request::Body> = match self.body.clone() {
            Some(Body::ApplyJob(v2::ApplyJobRequest { request_id, id, definition, only_new })) => {
                let specification = JobDefinition::required(definition)?.into_released()?;
                specification.map(|it| {
                    v1::ApplyJobRequest { request_id, id, specification: Some(it), only_new }.into()
                })
            }
            Some(Body::PlanJob(v2::PlanJobRequest { id, definition, only_new, with })) => {
                let specification =
                    JobDefinition::required(definition)?.into_released()?.filter(|_| !only_new);
                specification.map(|it| v1::PlanJobRequest { id, specification: Some(it), with }.into())
            }
            Some(Body::Heartbeat(request)) => Some(request.released.unwrap_or_default().into()),
            Some(Body::WorkerHeartbeat(request)) => Some(request.released.unwrap_or_default().into()),
            Some(Body::Join(request)) => {
                (request.role() == v1::ParticipantRole::Proxy).then(|| request.registration().into())
            }
            Some(Body::ParticipantHeartbeat(v2::ParticipantHeartbeatRequest {
                participant,
                tick,
                channels,
            })) => channels.is_empty().then(|| v1::TickRequest { participant, tick }.into()),
            Some(
                Body::Skip(_)
                | Body::ReportChannel(_)
                | Body::ListChannels(_)
                | Body::GetTicks(_)
                | Body::ConfigureTicks(_)
                | Body::Describe(_)
                | Body::GetSegment(_)
                | Body::Load(_)
                | Body::Release(_)
                | Body::ReportCopies(_)
                | Body::ListQueryNodes(_)
                | Body::DrainQueryNode(_)
                | Body::GetRoutes(_)
                | Body::ReplaceSegments(_)
                | Body::DeleteSegment(_)
                | Body::ListGarbage(_)
                | Body::ForgetGarbage(_)
                | Body::NoteBackup(_)
                | Body::EndLogin(_)
                | Body::PutBatch(_)
                | Body::FreeCompacted(_)
                | Body::GetVersion(_),
            ) => None,
            // Every master refuses the empty request.
            None => return Ok(Some(v1::ClientRequest::default())),
        };

        Ok(body.map(|body| v1::ClientRequest { body: Some(body) }))
    }
}

impl From<v1::ClientRequest> for FullRequest {
    fn from(request: v1::ClientRequest) -> Self {
        Self { request: Some(full_request::Request::Released(request)) }
    }
}

impl From<AddedRequest> for FullRequest {
    fn from(request: AddedRequest) -> Self {
        Self { request: Some(full_request::Request::Added(request)) }
    }
}

impl From<v1::ClientReply> for FullReply {
    fn from(released: v1::ClientReply) -> Self {
        Self { released: Some(released), tail: None }
    }
}

impl FullReply {
    /// A reply with its tail. An empty tail is left out.
    #[must_use]
    pub fn new(released: v1::ClientReply, tail: v2::ReplyTail) -> Self {
        Self { released: Some(released), tail: Some(tail).filter(|tail| !tail.is_empty()) }
    }

    /// The reply and its tail. An absent part is empty.
    #[must_use]
    pub fn into_parts(self) -> (v1::ClientReply, v2::ReplyTail) {
        (self.released.unwrap_or_default(), self.tail.unwrap_or_default())
    }
}

impl v2::ReplyTail {
    /// Whether the reply of `quorate.v1` says everything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let Self {
            jobs,
            wanted,
            attempts,
            progress,
            orders,
            catalog,
            images,
            health,
            measured,
            failed_stand_in,
            lost,
            version,
        } = self;
        let of_jobs = jobs.is_empty() && wanted.is_none() && attempts.is_empty() && images.is_empty();
        let of_services = health.is_empty() && measured.is_none() && failed_stand_in.is_none();
        let of_history = lost.is_empty() && version.is_none();
        of_jobs && of_services && of_history && progress.is_empty() && orders.is_empty() && catalog.is_none()
    }

    /// The health of a service in the reply, if it is meant to run.
    #[must_use]
    pub fn health_of(&self, id: &str) -> Option<&v2::ServiceHealth> {
        self.health.iter().find(|it| it.job == id)
    }

    /// The tail of a job in the reply, if it has one.
    #[must_use]
    pub fn of_job(&self, id: &str) -> Option<&JobDefinition> {
        self.jobs.iter().find(|it| it.job == id)?.tail.as_ref()
    }

    /// The tail of an attempt whose specification is in the reply, if it has one.
    #[must_use]
    pub fn of_attempt(&self, attempt: &v1::AttemptKey) -> Option<&JobDefinition> {
        self.attempts.iter().find(|it| it.attempt.as_ref() == Some(attempt))?.tail.as_ref()
    }
}
