//! The requests of `quorate.v2` that have replies of their own. Most are about the catalog.

use crate::{
    v1::{self, client_reply::Body},
    v2::{self, Reply, Request, catalog_answer::Answer},
};

/// How often a participant sends `Tick` of `quorate.v1`, in milliseconds.
pub const TICK_PERIOD_MS: u64 = 200;

/// A request of `quorate.v2` with the reply that its service gives.
pub trait CallV2: Into<Request> {
    /// The reply message.
    type Reply;

    /// Takes the message out of a reply. `None` if it is the reply to another kind of request.
    fn reply(reply: Reply) -> Option<Self::Reply>;
}

/// Declares the calls whose answer is in the tail.
macro_rules! reads {
    ($($variant:ident($request:ident) => $reply:ident,)*) => {$(
        impl CallV2 for v2::$request {
            type Reply = v2::$reply;

            fn reply(reply: Reply) -> Option<v2::$reply> {
                if let Answer::$variant(answer) = reply.tail?.catalog?.answer? { Some(answer) } else { None }
            }
        }
    )*};
}

reads! {
    ListChannels(ListChannelsRequest) => ListChannelsReply,
    GetTicks(GetTicksRequest) => TickStatus,
    Describe(DescribePartitionRequest) => Description,
    GetSegment(GetSegmentRequest) => Segment,
    ListQueryNodes(ListQueryNodesRequest) => ListQueryNodesReply,
    GetRoutes(GetRoutesRequest) => RoutesReply,
    ListGarbage(ListGarbageRequest) => ListGarbageReply,
}

impl Reply {
    /// The response to a change that returns nothing. A session keeps only replies of `quorate.v1`, so an
    /// empty one stands for it.
    pub(crate) fn into_done(self) -> Option<v2::Done> {
        matches!(self.released?.body?, Body::Configure(_)).then_some(v2::Done {})
    }
}

// The build script writes the same for each request whose service method returns `Done`. These have no method.
impl CallV2 for v2::NoteBackupRequest {
    type Reply = v2::Done;

    fn reply(reply: Reply) -> Option<v2::Done> {
        reply.into_done()
    }
}

impl CallV2 for v2::EndLoginRequest {
    type Reply = v2::Done;

    fn reply(reply: Reply) -> Option<v2::Done> {
        reply.into_done()
    }
}

impl CallV2 for v2::ChangeEnrollmentRequest {
    type Reply = v2::Done;

    fn reply(reply: Reply) -> Option<v2::Done> {
        reply.into_done()
    }
}

impl CallV2 for v2::GetVersionRequest {
    type Reply = v2::JobDefinition;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        reply.tail?.version
    }
}

/// Declares the calls that answer with the change of a job.
macro_rules! job_changes {
    ($($request:ident)*) => {$(
        impl CallV2 for v2::$request {
            type Reply = v2::JobChange;

            fn reply(reply: Reply) -> Option<Self::Reply> {
                if let Body::JobChange(change) = reply.released?.body? { Some(change.into()) } else { None }
            }
        }
    )*};
}

job_changes!(RetryJobRequest PromoteJobRequest RunJobRequest);

impl CallV2 for v2::ListVolumesRequest {
    type Reply = v2::ListVolumesReply;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        reply.tail?.volumes
    }
}

impl CallV2 for v2::JoinRequest {
    type Reply = v1::Participant;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        if let Body::Participant(participant) = reply.released?.body? { Some(participant) } else { None }
    }
}

impl CallV2 for v2::ReportChannelRequest {
    type Reply = v2::ReportChannelReply;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        let v1::ClientReply { index, body } = reply.released?;
        let Body::ReportRows(v1::ReportRowsReply { flush, gone }) = body? else { return None };
        Some(Self::Reply { store: flush, forget: gone, version: index })
    }
}

impl CallV2 for v2::ReplaceSegmentsRequest {
    type Reply = v1::Segment;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        if let Body::ListSegments(mut list) = reply.released?.body? { list.segments.pop() } else { None }
    }
}

impl CallV2 for v2::RegisterSegmentRequest {
    type Reply = v1::Segment;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        v2::ReplaceSegmentsRequest::reply(reply)
    }
}

impl v2::ParticipantHeartbeatReply {
    /// The tick below which no more rows of a collection will arrive. A new leader may report a lower one.
    #[must_use]
    pub fn tick_of(&self, collection: u64) -> u64 {
        let own = self.ticks.binary_search_by_key(&collection, |it| it.collection);
        own.map_or(self.proxies_tick, |at| self.ticks[at].tick)
    }
}

impl CallV2 for v2::ParticipantHeartbeatRequest {
    type Reply = v2::ParticipantHeartbeatReply;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        let answer = reply.tail.and_then(|tail| tail.catalog?.answer);

        match (answer, reply.released?.body?) {
            (Some(Answer::ParticipantHeartbeat(answer)), _) => Some(answer),
            // Below feature level 10, a heartbeat is carried out as a tick.
            (None, Body::Tick(v1::TickReply { proxies_tick, now, .. })) => {
                Some(Self::Reply { proxies_tick, now, interval_ms: TICK_PERIOD_MS, ..Default::default() })
            }
            _ => None,
        }
    }
}

impl From<Answer> for v2::ReplyTail {
    fn from(answer: Answer) -> Self {
        Self { catalog: Some(Box::new(v2::CatalogAnswer { answer: Some(answer) })), ..Self::default() }
    }
}

impl v2::JoinRequest {
    /// The request of `quorate.v1` that registers the same participant.
    #[must_use]
    pub fn registration(&self) -> v1::RegisterParticipantRequest {
        v1::RegisterParticipantRequest {
            request_id: self.request_id,
            role: self.role,
            name: self.name.clone(),
            address: self.address.clone(),
            result_channels: Vec::new(),
            ttl_ms: self.ttl_ms,
        }
    }
}

impl v2::Statistics {
    /// Whether all segments are flushed, or gone, that were not when `earlier` was read.
    #[must_use]
    pub fn has_flushed(&self, earlier: &Self) -> bool {
        self.oldest_unflushed == 0 || self.oldest_unflushed > earlier.newest_unflushed
    }
}
