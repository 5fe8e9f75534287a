//! The requests of `quorate.v2`: the variant that carries each, and its request id.

use crate::{
    v1,
    v2::{self, AddedRequest, FullRequest, added_request::Body, full_request},
};

macro_rules! requests {
    ($($variant:ident($request:ident),)*) => {$(
        impl From<v2::$request> for AddedRequest {
            fn from(request: v2::$request) -> Self {
                Self { body: Some(Body::$variant(request)) }
            }
        }
    )*};
}

requests! {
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
