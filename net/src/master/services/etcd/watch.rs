//! The service `Watch`. A stream asks [`Watches`] for its next response only when its connection can take one.

use super::{Answer, Etcd, status};
use crate::{
    master::services::BoxStream,
    shared::{
        limits::{ETCD_CATCH_UP, ETCD_PROGRESS, WATCH_WORK},
        rt::{self, Duration, Instant, Notify, Sleep, lock, select, timeout},
    },
};
use futures::{
    StreamExt as _,
    stream::{self, Fuse},
};
use quorate_core::{
    state::Reach,
    throttle::Traffic,
    watch::{Polled, StreamId, UnreadValues, Watches},
};
use quorate_proto::etcd::{WatchRequest, WatchResponse, watch_request::RequestUnion};
use quorate_proto::v1 as pb;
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
}

impl Etcd {
    pub(super) async fn watch(
        self: Arc<Self>,
        requests: BoxStream<WatchRequest>,
    ) -> Answer<BoxStream<WatchResponse>> {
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

        let open = WatchStream {
            etcd: Arc::clone(&self),
            id,
            requests: requests.fuse(),
            login_counted,
            woken,
            progress,
        };
        Ok(stream::try_unfold(open, |mut open| async move { Ok(Some((open.next().await?, open))) }).boxed())
    }

    /// Completes a response with the values that are in files. After an error the client opens another stream, and resumes.
    async fn with_values(
        &self,
        mut response: WatchResponse,
        mut unread: UnreadValues,
    ) -> Answer<WatchResponse> {
        if unread.fill(&mut response, Reach::Cache).is_ok() {
            return Ok(response);
        }

        let read = move || unread.fill(&mut response, Reach::Disk).map(|()| response);
        self.run_blocking(read).await?.map_err(|error| status(pb::Refusal::from(error)))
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

    async fn next(&mut self) -> Answer<WatchResponse> {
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
                let response = match unread {
                    Some(unread) => Box::pin(self.etcd.with_values(response, unread)).await?,
                    None => response,
                };
                let header = self.etcd.header(response.header.unwrap_or_default().revision);
                return Ok(WatchResponse { header, ..response });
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
