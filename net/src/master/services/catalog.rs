//! The services of `quorate.v2` for a vector database. Those that wait or stream only repeat a read, so they hold up nobody.

use super::{Api, BoxStream, is_not_found, refuse, response_at, unary};
use crate::shared::{
    limits::{CATALOG_POLL, FEED_REFRESH, FLUSH_WAIT_MS, STATISTICS_POLL, STATISTICS_REFRESH},
    rt::{self, Duration, Instant},
};
use futures::{StreamExt as _, stream};
use quorate_proto::{
    message, v1 as pb,
    v2::{
        self, channels_server::Channels, collections_server::Collections, participants_server::Participants,
        query_nodes_server::QueryNodes, routes_server::Routes, segments_server::Segments,
        ticks_server::Ticks,
    },
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Participants for Api {
    unary!(v2 join, v2::JoinRequest);
    unary!(v2 heartbeat, v2::ParticipantHeartbeatRequest);
}

#[tonic::async_trait]
impl Ticks for Api {
    unary!(v2 get, v2::GetTicksRequest);
    unary!(v2 configure, v2::ConfigureTicksRequest);
}

#[tonic::async_trait]
impl Channels for Api {
    unary!(v2 report, v2::ReportChannelRequest);
    unary!(v2 list, v2::ListChannelsRequest);
}

#[tonic::async_trait]
impl QueryNodes for Api {
    unary!(v2 report, v2::ReportCopiesRequest);
    unary!(v2 list, v2::ListQueryNodesRequest);
    unary!(v2 drain, v2::DrainQueryNodeRequest);
}

#[tonic::async_trait]
impl Routes for Api {
    type WatchStream = BoxStream<v2::RoutesReply>;

    unary!(v2 get, v2::GetRoutesRequest);

    async fn watch(
        &self,
        request: Request<v2::GetRoutesRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let api = self.of(&request);
        let request = request.into_inner();
        let (_, first) = api.ask_v2(request.clone()).await?;

        let later =
            stream::try_unfold((api, request, first.clone()), |(api, mut request, last)| async move {
                request.after = last.position;
                let next = next_routes(&api, &request, &last).await?;
                Ok(Some((next.clone(), (api, request, next))))
            });
        Ok(Response::new(stream::iter([Ok(first)]).chain(later).boxed()))
    }
}

/// The next reply in which a route or an owner has changed; after [`FEED_REFRESH`], one without news as a sign of life.
async fn next_routes(
    api: &Api,
    request: &v2::GetRoutesRequest,
    last: &v2::RoutesReply,
) -> Result<v2::RoutesReply, Status> {
    let owners = |reply: &v2::RoutesReply| {
        Vec::from_iter(reply.channels.iter().map(|it| it.status.as_ref()?.ownership))
    };
    let refresh = Instant::now() + FEED_REFRESH;

    loop {
        if !last.more {
            rt::sleep(CATALOG_POLL).await;
        }

        let (_, next) = api.ask_v2(request.clone()).await?;
        let has_news =
            !next.routes.is_empty() || (next.reset && next.complete) || owners(&next) != owners(last);
        if has_news || last.more || Instant::now() >= refresh {
            return Ok(next);
        }
    }
}

/// The request that describes a whole collection.
fn whole(request: v2::DescribeRequest) -> v2::DescribePartitionRequest {
    message!(v2::DescribePartitionRequest { collection: request.name })
}

#[tonic::async_trait]
impl Collections for Api {
    type WatchStream = BoxStream<v2::Description>;

    async fn has(&self, request: Request<v2::HasRequest>) -> Result<Response<v2::HasReply>, Status> {
        let api = self.of(&request);
        let v2::HasRequest { collection, partition, .. } = request.into_inner();
        if collection.is_empty() {
            return Err(refuse(pb::RefusalCode::Invalid, "collection is missing: it must be a name"));
        }

        let found = match partition.is_empty() {
            true => api.ask(pb::GetCollectionRequest { name: collection, id: 0 }).await.map(drop),
            false => api.ask(pb::GetPartitionRequest { collection, name: partition }).await.map(drop),
        };
        match found {
            Err(status) if !is_not_found(&status) => Err(status),
            found => Ok(Response::new(message!(v2::HasReply { exists: found.is_ok() }))),
        }
    }

    async fn describe(
        &self,
        request: Request<v2::DescribeRequest>,
    ) -> Result<Response<v2::Description>, Status> {
        self.answer_v2(request.map(whole)).await
    }

    unary!(v2 describe_partition, v2::DescribePartitionRequest);
    unary!(v2 load, v2::LoadRequest);
    unary!(v2 release, v2::ReleaseRequest);

    async fn watch(
        &self,
        request: Request<v2::DescribeRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let api = self.of(&request);
        let request = whole(request.into_inner());
        let (_, first) = api.ask_v2(request.clone()).await?;

        let later = stream::try_unfold((api, request, first.clone()), |(api, request, last)| async move {
            let next = next_description(&api, &request, &last).await?;
            Ok(Some((next.clone(), (api, request, next))))
        });
        Ok(Response::new(stream::iter([Ok(first)]).chain(later).boxed()))
    }
}

/// The next description that differs from the last; after [`STATISTICS_REFRESH`], the same one as a sign of life.
async fn next_description(
    api: &Api,
    request: &v2::DescribePartitionRequest,
    last: &v2::Description,
) -> Result<v2::Description, Status> {
    let refresh = Instant::now() + STATISTICS_REFRESH;
    loop {
        rt::sleep(STATISTICS_POLL).await;
        let (_, next) = api.ask_v2(request.clone()).await?;
        if next != *last || Instant::now() >= refresh {
            return Ok(next);
        }
    }
}

#[tonic::async_trait]
impl Segments for Api {
    unary!(v2 get, v2::GetSegmentRequest);
    unary!(v2 replace, v2::ReplaceSegmentsRequest);
    unary!(v2 register, v2::RegisterSegmentRequest);
    unary!(v2 delete, v2::DeleteSegmentRequest);
    unary!(v2 list_garbage, v2::ListGarbageRequest);
    unary!(v2 forget_garbage, v2::ForgetGarbageRequest);

    async fn flush(&self, request: Request<v2::FlushRequest>) -> Result<Response<v2::Description>, Status> {
        let api = self.of(&request);
        let v2::FlushRequest { collection, partition, timeout_ms, .. } = request.into_inner();
        let (most, default) = FLUSH_WAIT_MS;
        if timeout_ms > most {
            let why = format!("timeout_ms is {timeout_ms}: it must be at most {most}, or 0 for {default}");
            return Err(refuse(pb::RefusalCode::Invalid, why));
        }
        let timeout_ms = if timeout_ms == 0 { default } else { timeout_ms };
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);

        let describe = message!(v2::DescribePartitionRequest {
            collection: collection.clone(),
            name: partition.clone()
        });
        let before = api.ask_v2(describe.clone()).await?.1.statistics.unwrap_or_default();
        let seal = pb::SealSegmentsRequest { collection, partition };
        while api.ask(seal.clone()).await?.1.more {}

        loop {
            let (index, description) = api.ask_v2(describe.clone()).await?;
            let now = description.statistics.unwrap_or_default();
            if now.has_flushed(&before) {
                return Ok(response_at(index, description));
            }

            if Instant::now() >= deadline {
                let why = format!(
                    "segment {} is not flushed after {timeout_ms} ms: `quorate tick show` says whom the ticks wait for",
                    now.oldest_unflushed
                );
                return Err(refuse(pb::RefusalCode::Unavailable, why));
            }
            rt::sleep(CATALOG_POLL).await;
        }
    }
}
