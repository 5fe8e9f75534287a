//! Follows a feed, at whichever master answers.

use super::{Client, ClientError, ClientStream, streams::SILENT_REFRESHES};
use crate::{
    limits::{FEED_REFRESH, REPLY_BYTES, WATCH_PERIOD},
    rt::{self, timeout},
};
use futures::{StreamExt, TryFutureExt as _, stream};
use quorate_proto::v1::{self as pb, feeds_client::FeedsClient};
use tonic::Streaming;

impl Client {
    /// The messages of a feed from a position on, each once and in order. If the master fails, the watch continues at another
    /// one. Replies without messages only move the position, or the tick.
    ///
    /// The stream ends with an error if no master answers within the deadline of the options, and with `Stale` if the reader is
    /// so far behind that its messages are not kept any more.
    pub fn watch_feed(&self, request: pb::ReadFeedRequest) -> ClientStream<pb::ReadFeedReply> {
        let watch = Watch { client: self.clone(), request, open: None, begun: false };
        stream::try_unfold(watch, |mut watch| async move { Ok(Some((watch.next().await?, watch))) }).boxed()
    }
}

struct Watch {
    client: Client,
    /// Its position advances with each reply, so that a new stream continues where the last one ended.
    request: pb::ReadFeedRequest,
    /// The open stream, and the endpoint of its master.
    open: Option<(String, Streaming<pb::ReadFeedReply>)>,
    /// Whether the caller has had a reply.
    begun: bool,
}

impl Watch {
    async fn next(&mut self) -> Result<pb::ReadFeedReply, ClientError> {
        let request = self.request;
        let inner = &self.client.inner;
        let mut deadline = None;
        let open = |channel| async move {
            FeedsClient::new(channel).max_decoding_message_size(REPLY_BYTES).watch(request).await
        };

        loop {
            let Some((endpoint, replies)) = &mut self.open else {
                let deadline = *deadline.get_or_insert_with(|| inner.deadline());
                let is_patient = self.begun && self.client.on_outage.is_some();
                let call = || {
                    inner.with_retries(if is_patient { inner.deadline() } else { deadline }, open).err_into()
                };
                let replies = self.client.open_watch(self.begun, call).await?.into_inner();
                self.open = Some((inner.pick(), replies));
                continue;
            };

            if let Some(Ok(Some(reply))) = timeout(FEED_REFRESH * SILENT_REFRESHES, replies.message()).await {
                self.request = pb::ReadFeedRequest { after: reply.position, from_now: false, ..request };
                self.begun = true;
                return Ok(reply);
            }

            // The stream's error can be ignored: if it was a final refusal, the next master refuses for the same reason.
            inner.move_on(endpoint, 0).await;
            self.open = None;
            rt::sleep(WATCH_PERIOD).await;
        }
    }
}
