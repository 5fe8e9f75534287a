//! The requests that are answered without a log entry, and their responses, for both API packages.

use quorate_proto::{
    v1::{self as pb, client_request::Body},
    v2::{self, request::Body as BodyV2},
};

/// Declares [`Query`]. Each row is a case of its package's request message.
macro_rules! queries {
    (v1 { $($v1:ident($v1_request:ty),)* } v2 { $($v2:ident($v2_request:ty),)* }) => {
        /// A read, a heartbeat or a renewal. It borrows from the request, which may still be forwarded.
        #[derive(Clone, Copy)]
        #[allow(dead_code, reason = "some requests have no fields to read")]
        #[allow(clippy::enum_variant_names, reason = "the variants have the names of the requests")]
        pub(crate) enum Query<'a> {
            $($v1(&'a $v1_request),)*
            $($v2(&'a $v2_request),)*
            /// An executor's heartbeat, with the fields that only `quorate.v2` has.
            Heartbeat(&'a pb::HeartbeatRequest, Option<&'a v2::HeartbeatRequest>),
            /// A migration worker's heartbeat, with the progress of its units.
            WorkerHeartbeat(&'a pb::WorkerHeartbeatRequest, &'a [v2::Progress]),
            /// Like `PlanJob`, for a complete job definition.
            PlanDefinition(&'a v2::PlanJobRequest),
            /// The request is empty, or always changes the state. No feature answers it.
            Unknown,
        }

        impl<'a> Query<'a> {
            pub(crate) const fn from_v1(body: Option<&'a Body>) -> Self {
                match body {
                    $(Some(Body::$v1(request)) => Self::$v1(request),)*
                    Some(Body::Heartbeat(beat)) => Self::Heartbeat(beat, None),
                    Some(Body::WorkerHeartbeat(beat)) => Self::WorkerHeartbeat(beat, &[]),
                    _ => Self::Unknown,
                }
            }

            pub(crate) fn from_v2(body: Option<&'a BodyV2>) -> Self {
                match body {
                    $(Some(BodyV2::$v2(request)) => Self::$v2(request),)*
                    Some(BodyV2::Heartbeat(beat)) => {
                        Self::Heartbeat(beat.released.as_ref().unwrap_or(&EMPTY_HEARTBEAT), Some(beat))
                    }
                    Some(BodyV2::WorkerHeartbeat(beat)) => Self::WorkerHeartbeat(
                        beat.released.as_ref().unwrap_or(&EMPTY_WORKER_HEARTBEAT),
                        &beat.progress,
                    ),
                    Some(BodyV2::PlanJob(request)) => Self::PlanDefinition(request),
                    _ => Self::Unknown,
                }
            }
        }
    };
}

queries! {
    v1 {
        Status(pb::StatusRequest),
        GetLeader(pb::GetLeaderRequest),
        ListMembers(pb::ListMembersRequest),
        TransferLeader(pb::TransferLeaderRequest),
        KeepSession(pb::KeepSessionRequest),
        Get(pb::GetRequest),
        List(pb::ListRequest),
        Keys(pb::KeysRequest),
        ListExecutors(pb::ListExecutorsRequest),
        GetExecutor(pb::GetExecutorRequest),
        GetJob(pb::GetJobRequest),
        ListJobs(pb::ListJobsRequest),
        PlanJob(pb::PlanJobRequest),
        DescribeJob(pb::DescribeJobRequest),
        LocateAttempt(pb::LocateAttemptRequest),
        ListEndpoints(pb::ListEndpointsRequest),
        GetRegistry(pb::GetRegistryRequest),
        ListPolicies(pb::ListPoliciesRequest),
        Engine(pb::EngineRequest),
        AllocateTimestamps(pb::AllocateTimestampsRequest),
        GetCollection(pb::GetCollectionRequest),
        ListCollections(pb::ListCollectionsRequest),
        GetPartition(pb::GetPartitionRequest),
        ListPartitions(pb::ListPartitionsRequest),
        ListSegments(pb::ListSegmentsRequest),
        GetStatistics(pb::GetStatisticsRequest),
        GetParticipant(pb::GetParticipantRequest),
        ListParticipants(pb::ListParticipantsRequest),
        GetTenant(pb::GetTenantRequest),
        ListTenants(pb::ListTenantsRequest),
        GetConfiguration(pb::GetConfigurationRequest),
        ReadFeed(pb::ReadFeedRequest),
        ListSources(pb::ListSourcesRequest),
        ListWorkers(pb::ListWorkersRequest),
    }
    v2 {
        GetVersion(v2::GetVersionRequest),
        ListVolumes(v2::ListVolumesRequest),
        ParticipantHeartbeat(v2::ParticipantHeartbeatRequest),
        ListChannels(v2::ListChannelsRequest),
        GetTicks(v2::GetTicksRequest),
        Describe(v2::DescribePartitionRequest),
        GetSegment(v2::GetSegmentRequest),
        ListQueryNodes(v2::ListQueryNodesRequest),
        GetRoutes(v2::GetRoutesRequest),
        ListGarbage(v2::ListGarbageRequest),
        QueryApplication(v2::QueryApplicationRequest),
        ApplicationStatus(v2::ApplicationStatusRequest),
    }
}

// A message that a request omits is read as an empty one.
static EMPTY_HEARTBEAT: pb::HeartbeatRequest =
    pb::HeartbeatRequest { executor: 0, incarnation: 0, sequence: 0, reports: Vec::new() };
static EMPTY_WORKER_HEARTBEAT: pb::WorkerHeartbeatRequest =
    pb::WorkerHeartbeatRequest { name: String::new(), incarnation: 0, reports: Vec::new(), released: 0 };

impl Query<'_> {
    pub(crate) const fn renews_lease(self) -> bool {
        matches!(
            self,
            Self::Heartbeat(..)
                | Self::WorkerHeartbeat(..)
                | Self::ParticipantHeartbeat(_)
                | Self::KeepSession(_)
        )
    }
}

/// A reply with its *tail*: the data that `quorate.v1` has no fields for.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub(crate) reply: pb::ClientReply,
    /// Never empty. It is boxed because it is large, and most responses have none.
    pub(crate) tail: Option<Box<v2::ReplyTail>>,
}

impl Response {
    pub(crate) fn new(reply: pb::ClientReply, tail: v2::ReplyTail) -> Self {
        Self { reply, tail: if tail.is_empty() { None } else { Some(Box::new(tail)) } }
    }

    /// Adds to the tail, and allocates one only if something was added.
    pub(crate) fn extend_tail(&mut self, add: impl FnOnce(&pb::ClientReply, &mut v2::ReplyTail)) {
        if let Some(tail) = &mut self.tail {
            return add(&self.reply, tail);
        }

        let mut tail = v2::ReplyTail::default();
        add(&self.reply, &mut tail);
        if !tail.is_empty() {
            self.tail = Some(Box::new(tail));
        }
    }
}

impl From<pb::ClientReply> for Response {
    fn from(reply: pb::ClientReply) -> Self {
        Self { reply, tail: None }
    }
}
