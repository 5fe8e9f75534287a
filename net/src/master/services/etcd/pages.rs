//! Sends a large answer page by page.

use super::{Answer, Etcd, error, run_bounded, status};
use crate::{
    master::services::BoxStream,
    shared::{
        limits::RANGE_STALL,
        rt::{self, Semaphore, lock, mpsc, timeout},
    },
};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use quorate_core::{key_error::KeyError, state::Pages};
use quorate_proto::v1 as pb;
use std::sync::{Arc, Mutex};

/// The pages that a client has yet to get. `None`: it has stalled.
type Unsent = Arc<Mutex<Option<Box<Pages>>>>;

impl Etcd {
    /// Streams the encoded pages. Each is encoded only when the client has room for it, so a slow reader holds no copy of a
    /// value. The pages keep an old state in memory, so the stream fails if the client takes none for [`RANGE_STALL`].
    pub(super) fn paced(&self, pages: Box<Pages>) -> BoxStream<Bytes> {
        let large_answers = &self.shared.large_answers;
        let threads = pages.may_wait().then(|| Arc::clone(large_answers));
        let unsent = Arc::new(Mutex::new(Some(pages)));
        let (progress, reports) = mpsc::channel(1);
        rt::spawn(release_when_stalled(Arc::clone(&unsent), reports, Arc::clone(large_answers)));

        let pages = stream::try_unfold(Some((unsent, threads, progress)), |sending| async move {
            let Some((unsent, threads, progress)) = sending else { return Ok(None) };

            let pages = Arc::clone(&unsent);
            let (page, goes_on) = if let Some(threads) = &threads {
                run_bounded(threads, move || encode_next(&pages)).await??
            } else {
                rt::yield_now().await;
                encode_next(&pages)?
            };

            // A report that is still queued says the same.
            let _ = progress.try_send(());
            Ok(Some((page, goes_on.then_some((unsent, threads, progress)))))
        });
        pages.try_filter(|page| future::ready(!page.is_empty())).boxed()
    }
}

/// Encodes the next page. Returns it, and whether another follows.
fn encode_next(unsent: &Unsent) -> Answer<(Bytes, bool)> {
    let mut unsent = lock(unsent);
    let pages = unsent.as_mut().ok_or_else(|| error(KeyError::TimedOut))?;
    let page = pages.next_encoded().map_err(|error| status(pb::Refusal::from(error)))?;
    Ok((page.unwrap_or_default().into(), !pages.is_done()))
}

/// Drops the pages when their stream has ended, or has reported no progress for [`RANGE_STALL`].
async fn release_when_stalled(unsent: Unsent, mut reports: mpsc::Receiver<()>, threads: Arc<Semaphore>) {
    while timeout(RANGE_STALL, reports.recv()).await == Some(Some(())) {}

    // Dropping may be slow: the pages may be the last owner of all history that was compacted meanwhile.
    let _thread = threads.acquire().await;
    rt::blocking(move || {
        let pages = lock(&unsent).take();
        drop(pages);
    })
    .await;
}
