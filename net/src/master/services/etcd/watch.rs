//! The service `Watch`. A stream asks [`Watches`] for its next response only when its connection can take one.

use super::{
    Answer, Etcd,
    methods::{Reply, framed, prefix},
    status,
};
use crate::{
    master::services::BoxStream,
    shared::{
        limits::{ETCD_CATCH_UP, ETCD_PROGRESS, RANGE_STALL, WATCH_WORK},
        rt::{self, Duration, Instant, Notify, Sleep, lock, mpsc, select, timeout},
    },
};
use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, Fuse},
};
use quorate_core::{
    state::Reach,
    throttle::Traffic,
    watch::{EventPieces, Polled, StreamId, UnreadValues, Watches},
};
use quorate_proto::v1 as pb;
use quorate_proto::{
    etcd::{WatchRequest, WatchResponse, watch_request::RequestUnion},
    wire::Wire as _,
};
use std::{
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// Makes all watch streams pause together from time to time. One large change wakes them all at once, and they share their thread
/// with the node's loop: without pauses, a leader would send no heartbeat until the last stream is done.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// How many pauses have ended.
    pauses: AtomicU64,
    /// How long the streams have worked since the last pause.
    worked: Mutex<Duration>,
}

impl Pace {
    async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        while *lock(&self.worked) >= WATCH_WORK {
            let pause = self.pauses.load(Relaxed);
            // Returns after the runtime has polled its timers and sockets. The first stream that returns ends the pause.
            rt::yield_now().await;
            if self.pauses.fetch_max(pause + 1, Relaxed) == pause {
                *lock(&self.worked) = Duration::ZERO;
            }
        }

        let begun = Instant::now();
        let done = work();
        *lock(&self.worked) += begun.elapsed();
        done
    }
}

/// One open stream of watches. Dropping it cancels them.
struct WatchStream {
    etcd: Arc<Etcd>,
    id: StreamId,
    /// Fused, because a client that has closed its half of the stream still gets its events.
    requests: Fuse<BoxStream<WatchRequest>>,
    /// Whether authentication was enabled when the stream was opened.
    login_counted: bool,
    woken: Arc<Notify>,
    progress: Pin<Box<Sleep>>,
    /// How many pieces are left of the response that is being sent, and where they come from.
    unsent: Option<(usize, mpsc::Receiver<Answer<Bytes>>)>,
}

impl Etcd {
    /// Watches for this master itself.
    pub(super) async fn watch(
        self: Arc<Self>,
        requests: BoxStream<WatchRequest>,
    ) -> Answer<BoxStream<WatchResponse>> {
        let responses = stream::try_unfold(self.open_stream(requests).await?, |mut open| async move {
            let (response, unread) = open.next().await?;
            Ok(Some((open.etcd.with_values(response, unread).await?, open)))
        });
        Ok(responses.boxed())
    }

    pub(super) async fn watch_for_client(
        self: Arc<Self>,
        requests: BoxStream<WatchRequest>,
    ) -> Answer<Reply> {
        let open = self.open_stream(requests).await?;
        Ok(Reply::Many(
            stream::try_unfold(open, |mut open| async move { Ok(Some((open.next_bytes().await?, open))) })
                .boxed(),
        ))
    }

    async fn open_stream(self: Arc<Self>, requests: BoxStream<WatchRequest>) -> Answer<WatchStream> {
        let login_counted = self.api.access().settings().enabled;
        self.has_level().await?;

        // A master that has just started may not have applied what it acknowledged before. It catches up first, so that a watch
        // that starts "now" does not report those changes as new.
        if self.shared.answered.load(Relaxed) == 0 {
            timeout(ETCD_CATCH_UP, self.newest_state()).await;
        }

        let woken = Arc::default();
        let progress = Box::pin(rt::sleep_until(self.next_progress()));
        let mut watching = lock(&self.api.node.view().watching);
        let id = watching.watches.open_as(self.api.caller.clone().unwrap_or_default());
        watching.wakers.insert(id, Arc::clone(&woken));

        Ok(WatchStream {
            etcd: Arc::clone(&self),
            id,
            requests: requests.fuse(),
            login_counted,
            woken,
            progress,
            unsent: None,
        })
    }

    /// Completes a response with the values that are in files. After an error the client opens another stream, and resumes.
    async fn with_values(
        &self,
        mut response: WatchResponse,
        unread: Option<UnreadValues>,
    ) -> Answer<WatchResponse> {
        let Some(mut unread) = unread else { return Ok(response) };
        if unread.fill(&mut response, Reach::Cache).is_ok() {
            return Ok(response);
        }

        let read = move || unread.fill(&mut response, Reach::Disk).map(|()| response);
        Box::pin(self.run_blocking(read)).await?.map_err(|error| status(pb::Refusal::from(error)))
    }

    /// Gives up on a client that does not read, because the pieces keep value files from being removed.
    async fn send_pieces(self: Arc<Self>, events: EventPieces, sender: mpsc::Sender<Answer<Bytes>>) {
        for (piece, unread) in events.pieces {
            let Some(Ok(room)) = timeout(RANGE_STALL, sender.reserve()).await else { return };
            let piece = self.with_values(piece, unread).await;
            room.send(self.shared.watch_pace.run(|| piece.map(|piece| piece.encode_to_vec().into())).await);
        }
    }

    fn next_progress(&self) -> Instant {
        Instant::now() + *self.shared.progress_period.get().unwrap_or(&ETCD_PROGRESS.1)
    }
}

impl WatchStream {
    fn with<T>(&self, call: impl FnOnce(&mut Watches, StreamId) -> T) -> T {
        call(&mut lock(&self.etcd.api.node.view().watching).watches, self.id)
    }

    fn needs_login(&self) -> bool {
        let access = self.etcd.api.access();
        (access.settings().enabled && !self.login_counted) || access.rights(self.etcd.api.caller()).is_err()
    }

    /// The next response behind its prefix, or the next piece of a large one.
    async fn next_bytes(&mut self) -> Answer<Bytes> {
        if let Some((left @ 1.., pieces)) = &mut self.unsent {
            *left -= 1;
            let stalled =
                || tonic::Status::unavailable(format!("a large response was not read for {RANGE_STALL:?}"));
            return pieces.recv().await.ok_or_else(stalled)?;
        }

        let (mut response, mut unread) = self.next().await?;
        let Some(events) = EventPieces::take_from(&mut response, &mut unread) else {
            return framed(&self.etcd.with_values(response, unread).await?);
        };

        let mut head = prefix(response.encoded_len() + events.bytes, 0)?;
        head.extend(response.encode_to_vec());

        let (sender, pieces) = mpsc::channel(1);
        self.unsent = Some((events.pieces.len(), pieces));
        rt::spawn(Arc::clone(&self.etcd).send_pieces(events, sender));
        Ok(head.into())
    }

    async fn next(&mut self) -> Answer<(WatchResponse, Option<UnreadValues>)> {
        let mut idle = false;
        loop {
            if self.with(|watches, id| watches.is_listening(id)) {
                self.listen(idle).await?;
            }

            let etcd = &self.etcd;
            let id = self.id;
            let poll = || lock(&etcd.api.node.view().watching).watches.poll_without_waiting(id);
            let (polled, unread) = etcd.shared.watch_pace.run(poll).await;
            idle = polled == Polled::Idle;
            if let Polled::Response(response) = polled {
                // Clients treat a canceled watch as final. After a failed stream they log in again, and resume all their watches.
                if response.canceled && self.needs_login() {
                    return Err(tonic::Status::unavailable(
                        "this stream has no valid login any more: open another",
                    ));
                }
                let header = self.etcd.header(response.header.unwrap_or_default().revision);
                return Ok((WatchResponse { header, ..response }, unread));
            }
        }
    }

    /// Handles one request of the client, or a due progress notification.
    /// With `waits`, waits for one of these, or for new events.
    async fn listen(&mut self, waits: bool) -> Answer<()> {
        select! {
            biased;
            Some(request) = self.requests.next() => {
                let request = request?;
                self.etcd.catch_up(ETCD_CATCH_UP).await;
                self.etcd.api.pace(Traffic::Request).await.map_err(status)?;

                // This master may not know of a new right yet.
                if let Some(RequestUnion::CreateRequest(create)) = &request.request_union
                    && !self.with(|watches, id| watches.permits(id, create))
                {
                    drop(self.etcd.api.catch_up(ETCD_CATCH_UP).await);
                }
                self.with(|watches, id| watches.request(id, &request));
            }
            () = self.progress.as_mut() => {
                self.progress.as_mut().reset(self.etcd.next_progress());
                self.with(Watches::notify);
            }
            () = self.woken.notified(), if waits => {}
            () = std::future::ready(()), if !waits => {}
        }
        Ok(())
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut watching = lock(&self.etcd.api.node.view().watching);
        watching.watches.close(self.id);
        watching.wakers.remove(&self.id);
    }
}
