//! The service for feeds. A watch only repeats a read from its last position, so a slow reader costs no memory and holds up nobody.

use super::{Api, BoxStream, unary};
use crate::{
    master::driver::Change,
    shared::{
        limits::{FEED_REFRESH, WATCH_PERIOD},
        rt::{self, Instant, broadcast, timeout},
    },
};
use futures::{StreamExt, stream};
use quorate_proto::v1::{self as pb, feeds_server::Feeds};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Feeds for Api {
    type WatchStream = BoxStream<pb::ReadFeedReply>;

    unary!(define, pb::DefineRequest);
    unary!(read, pb::ReadFeedRequest);

    async fn watch(
        &self,
        request: Request<pb::ReadFeedRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        // Subscribes before the first read, so that no later message is missed.
        let changes = self.node.changes();
        let api = self.of(&request);
        let request = request.into_inner();
        let mut watch = Watch { api, changes, request, more: false, tick: 0 };

        let first = watch.read().await?;
        let later =
            stream::try_unfold(watch, |mut watch| async move { Ok(Some((watch.next().await?, watch))) });
        Ok(Response::new(stream::iter([Ok(first)]).chain(later).boxed()))
    }
}

struct Watch {
    api: Api,
    changes: broadcast::Receiver<Change>,
    request: pb::ReadFeedRequest,
    /// Whether the last reply said that more messages are ready.
    more: bool,
    /// The tick of the last reply.
    tick: u64,
}

impl Watch {
    /// Reads from the last position. The leader answers, so the watch fails at a master that is cut off, and its client moves on.
    async fn read(&mut self) -> Result<pb::ReadFeedReply, Status> {
        let (_, reply) = self.api.ask(self.request).await?;
        self.request = pb::ReadFeedRequest { after: reply.position, from_now: false, ..self.request };
        self.more = reply.more;
        self.tick = reply.tick;
        Ok(reply)
    }

    /// The next reply with new messages or a new tick; after [`FEED_REFRESH`], an empty one as a sign of life.
    async fn next(&mut self) -> Result<pb::ReadFeedReply, Status> {
        let refresh = Instant::now() + FEED_REFRESH;
        let tick = self.tick;
        loop {
            if !self.more {
                rt::sleep(WATCH_PERIOD).await;
                timeout(refresh.saturating_duration_since(Instant::now()), self.published()).await;
            }

            let reply = self.read().await?;
            if !reply.messages.is_empty() || reply.tick != tick || Instant::now() >= refresh {
                return Ok(reply);
            }
        }
    }

    /// Waits until some feed may have a new message.
    async fn published(&mut self) {
        while self.changes.recv().await.is_ok_and(|change| !change.jobs.is_empty()) {}
        // The next read sees all that is announced by now.
        self.changes = self.changes.resubscribe();
    }
}
