//! The list of all requests: the variant of `ClientRequest` that carries each, and its reply.
//!
//! The services, the client library, the simulator and the fuzz targets use it. The list is closed: a new request is a
//! [`v2::Request`](crate::v2::Request).

mod application;
mod catalog;
mod fallback;
mod replies;
mod requests;

pub use catalog::{CallV2, TICK_PERIOD_MS};

// A former name.
#[doc(no_inline)]
pub use self::CallV2 as AddedCall;

use crate::v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request};

/// A request that gets a single reply.
pub trait Call: Into<Request> {
    /// The reply message.
    type Reply;

    /// Takes the message out of a reply. `None` if it is the reply to another kind of request.
    fn reply(reply: Reply) -> Option<Self::Reply>;
}

macro_rules! calls {
    (
        changes { $($change:ident($change_type:ident) => $changed:ident($changed_type:ident),)* }
        others { $($other:ident($other_type:ident) => $answer:ident($answer_type:ident),)* }
    ) => {
        $(calls!(one: $change($change_type) => $changed($changed_type));)*
        $(calls!(one: $other($other_type) => $answer($answer_type));)*

        impl Request {
            /// The field `request_id` of a change. `None` for requests without that field.
            #[must_use]
            pub const fn id_field(&self) -> Option<&Option<pb::RequestId>> {
                match self {
                    $(Self::$change(request) => Some(&request.request_id),)*
                    $(Self::$other(_) => None,)*
                }
            }

            /// Like [`id_field`](Self::id_field), for setting the id.
            pub const fn id_field_mut(&mut self) -> Option<&mut Option<pb::RequestId>> {
                match self {
                    $(Self::$change(request) => Some(&mut request.request_id),)*
                    $(Self::$other(_) => None,)*
                }
            }
        }

        #[cfg(test)]
        fn every() -> Vec<Request> {
            vec![$(pb::$change_type::default().into(),)* $(pb::$other_type::default().into(),)*]
        }
    };
    (one: $request:ident($request_type:ident) => $reply:ident($reply_type:ident)) => {
        impl From<pb::$request_type> for Request {
            fn from(request: pb::$request_type) -> Self {
                Self::$request(request)
            }
        }

        impl Call for pb::$request_type {
            type Reply = pb::$reply_type;

            fn reply(reply: Reply) -> Option<Self::Reply> {
                if let Reply::$reply(reply) = reply { Some(reply) } else { None }
            }
        }
    };
}

calls! {
    // With a request id, so that a retry is applied only once.
    changes {
        Put(PutRequest) => Put(PutReply),
        Delete(DeleteRequest) => Delete(DeleteReply),
        CompareAndSet(CompareAndSetRequest) => CompareAndSet(CompareAndSetReply),
        RegisterExecutor(RegisterExecutorRequest) => RegisterExecutor(RegisterExecutorReply),
        DeregisterExecutor(DeregisterExecutorRequest) => DeregisterExecutor(DeregisterExecutorReply),
        RemoveExecutor(RemoveExecutorRequest) => RemoveExecutor(RemoveExecutorReply),
        DrainExecutor(DrainExecutorRequest) => DrainExecutor(DrainExecutorReply),
        SubmitJob(SubmitJobRequest) => Job(JobStatus),
        CancelJob(CancelJobRequest) => Job(JobStatus),
        DeleteJob(DeleteJobRequest) => DeleteJob(DeleteJobReply),
        ChangeMembers(ChangeMembersRequest) => ChangeMembers(ChangeMembersReply),
        HoldLevel(HoldLevelRequest) => HoldLevel(HoldLevelReply),
        DisarmAlarm(DisarmAlarmRequest) => DisarmAlarm(DisarmAlarmReply),
        CreateCollection(CreateCollectionRequest) => Collection(Collection),
        DropCollection(DropCollectionRequest) => DropCollection(DropCollectionReply),
        CreatePartition(CreatePartitionRequest) => Partition(Partition),
        DropPartition(DropPartitionRequest) => DropPartition(DropPartitionReply),
        Define(DefineRequest) => Define(FeedMessage),
        RegisterParticipant(RegisterParticipantRequest) => Participant(Participant),
        RemoveParticipant(RemoveParticipantRequest) => RemoveParticipant(RemoveParticipantReply),
        CreateTenant(CreateTenantRequest) => Tenant(Tenant),
        DropTenant(DropTenantRequest) => Tenant(Tenant),
        Configure(ConfigureRequest) => Configure(ConfigureReply),
        ChangeKeys(ChangeKeysRequest) => Keys(KeysReply),
        ChangeUsers(ChangeUsersRequest) => ChangeUsers(ChangeUsersReply),
        ApplyJob(ApplyJobRequest) => JobChange(JobChange),
        ControlJob(ControlJobRequest) => JobChange(JobChange),
        RunJob(RunJobRequest) => JobChange(JobChange),
        ChangeRegistry(ChangeRegistryRequest) => ChangeRegistry(ChangeRegistryReply),
        ChangeSources(ChangeSourcesRequest) => ChangeSources(ChangeSourcesReply),
    }
    // Reads, and changes that may be applied twice.
    others {
        OpenSession(OpenSessionRequest) => OpenSession(OpenSessionReply),
        KeepSession(KeepSessionRequest) => KeepSession(KeepSessionReply),
        CloseSession(CloseSessionRequest) => CloseSession(CloseSessionReply),
        Get(GetRequest) => Get(GetReply),
        List(ListRequest) => List(ListReply),
        Heartbeat(HeartbeatRequest) => Heartbeat(HeartbeatReply),
        ListExecutors(ListExecutorsRequest) => ListExecutors(ListExecutorsReply),
        GetExecutor(GetExecutorRequest) => GetExecutor(ExecutorStatus),
        GetJob(GetJobRequest) => Job(JobStatus),
        ListJobs(ListJobsRequest) => ListJobs(ListJobsReply),
        Status(StatusRequest) => Status(StatusReply),
        GetLeader(GetLeaderRequest) => GetLeader(GetLeaderReply),
        ListMembers(ListMembersRequest) => ListMembers(ListMembersReply),
        TransferLeader(TransferLeaderRequest) => TransferLeader(TransferLeaderReply),
        RaiseAlarm(RaiseAlarmRequest) => RaiseAlarm(RaiseAlarmReply),
        ClearAlarm(ClearAlarmRequest) => ClearAlarm(ClearAlarmReply),
        AllocateTimestamps(AllocateTimestampsRequest) => AllocateTimestamps(AllocateTimestampsReply),
        GetCollection(GetCollectionRequest) => Collection(Collection),
        ListCollections(ListCollectionsRequest) => ListCollections(ListCollectionsReply),
        AssignSegments(AssignSegmentsRequest) => AssignSegments(AssignSegmentsReply),
        ReportRows(ReportRowsRequest) => ReportRows(ReportRowsReply),
        ListSegments(ListSegmentsRequest) => ListSegments(ListSegmentsReply),
        ListPartitions(ListPartitionsRequest) => ListPartitions(ListPartitionsReply),
        SealSegments(SealSegmentsRequest) => SealSegments(SealSegmentsReply),
        AllocateIds(AllocateIdsRequest) => AllocateIds(AllocateIdsReply),
        GetPartition(GetPartitionRequest) => Partition(Partition),
        ReadFeed(ReadFeedRequest) => ReadFeed(ReadFeedReply),
        GetParticipant(GetParticipantRequest) => Participant(Participant),
        ListParticipants(ListParticipantsRequest) => ListParticipants(ListParticipantsReply),
        Tick(TickRequest) => Tick(TickReply),
        ReportStatistics(ReportStatisticsRequest) => ReportStatistics(ReportStatisticsReply),
        GetStatistics(GetStatisticsRequest) => GetStatistics(GetStatisticsReply),
        GetTenant(GetTenantRequest) => Tenant(Tenant),
        ListTenants(ListTenantsRequest) => ListTenants(ListTenantsReply),
        GetConfiguration(GetConfigurationRequest) => GetConfiguration(GetConfigurationReply),
        Keys(KeysRequest) => Keys(KeysReply),
        PlanJob(PlanJobRequest) => PlanJob(PlanJobReply),
        DescribeJob(DescribeJobRequest) => DescribeJob(JobDescription),
        LocateAttempt(LocateAttemptRequest) => LocateAttempt(AttemptPlace),
        ListEndpoints(ListEndpointsRequest) => ListEndpoints(ListEndpointsReply),
        ListPolicies(ListPoliciesRequest) => ListPolicies(ListPoliciesReply),
        GetRegistry(GetRegistryRequest) => GetRegistry(Registry),
        Engine(EngineRequest) => Engine(EngineReply),
        ListSources(ListSourcesRequest) => ListSources(ListSourcesReply),
        ListWorkers(ListWorkersRequest) => ListWorkers(ListWorkersReply),
        RegisterWorker(RegisterWorkerRequest) => Worker(Worker),
        WorkerHeartbeat(WorkerHeartbeatRequest) => WorkerAssignment(WorkerAssignment),
        LeaveWorker(LeaveWorkerRequest) => LeaveWorker(LeaveWorkerReply),
    }
}

impl Request {
    /// The request id, if it is set.
    #[must_use]
    pub fn request_id(&self) -> Option<&pb::RequestId> {
        self.id_field()?.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_with_an_id_field_is_listed_as_a_change() {
        for request in every() {
            let has = format!("{request:?}").contains("request_id");
            assert_eq!(request.id_field().is_some(), has, "{request:?}");
        }
    }

    #[test]
    fn a_request_id_is_set_and_read() {
        let id = pb::RequestId { session: 3, sequence: 2, lowest_open: 1 };
        let mut put = Request::from(pb::PutRequest::default());
        assert_eq!(put.request_id(), None);
        *put.id_field_mut().expect("a change") = Some(id);
        assert_eq!(put.request_id(), Some(&id));
        assert!(Request::from(pb::GetRequest::default()).id_field_mut().is_none());
    }
}
