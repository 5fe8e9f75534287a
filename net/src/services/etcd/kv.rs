//! The service `KV`.

use super::{
    Answer, Etcd, Repeat, error,
    methods::{Reply, framed, prefix},
    status,
};
use crate::{
    limits::{ETCD_RETRY, RANGE_STALL},
    rt::{self, mpsc, timeout},
    services::BoxStream,
};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use quorate_core::{key_error::KeyError, state::Pages};
use quorate_proto::{
    etcd::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest, TxnResponse,
        response_op::Response,
    },
    v1 as pb,
};
use tonic::Status;

/// What a range has found.
enum Found {
    /// The whole answer.
    Few(RangeResponse),
    /// An answer too large for the node's loop, which is read page by page.
    Many(Box<Pages>),
}

/// The answer to the only operation of a transaction.
fn single(reply: pb::KeysReply) -> (i64, Option<Response>) {
    (reply.revision, reply.into_txn().responses.pop().and_then(|it| it.response))
}

fn unexpected() -> Status {
    Status::internal("the node answered something else")
}

/// Streams the encoded pages as fast as the client takes them. The pages keep an old state in memory, so the stream fails if the
/// client takes none for [`RANGE_STALL`].
fn paced(mut pages: Box<Pages>) -> BoxStream<Bytes> {
    let (sender, receiver) = mpsc::channel(1);
    rt::spawn(async move {
        while !pages.is_done() {
            let Some((page, rest)) = next_page(pages).await else { return };
            pages = rest;

            if page.as_ref().is_ok_and(Vec::is_empty) {
                continue;
            }

            let has_failed = page.is_err();
            let sent = timeout(RANGE_STALL, sender.send(page.map(|page| (page, pages.is_done())))).await;
            if has_failed || !matches!(sent, Some(Ok(()))) {
                break;
            }
        }

        // Dropping may be slow: the pages may be the last owner of all history that was compacted meanwhile.
        rt::blocking(move || drop(pages)).await;
    });

    Box::pin(stream::try_unfold(Some(receiver), |receiver| async move {
        let Some(mut receiver) = receiver else { return Ok(None) };
        let (page, is_last) = receiver.recv().await.ok_or_else(|| error(KeyError::TimedOut))??;
        Ok(Some((page.into(), (!is_last).then_some(receiver))))
    }))
}

/// Encodes the next page, on another thread if that may wait for the disk. `None`: that thread has panicked.
async fn next_page(mut pages: Box<Pages>) -> Option<(Answer<Vec<u8>>, Box<Pages>)> {
    let may_wait = pages.may_wait();
    let encode = move || {
        let page = pages.next_encoded().map_err(|error| status(pb::Refusal::from(error)));
        (page.map(Option::unwrap_or_default), pages)
    };

    if may_wait {
        return rt::blocking(encode).await;
    }
    rt::yield_now().await;
    Some(encode())
}

impl Etcd {
    async fn find(&self, range: RangeRequest) -> Answer<Found> {
        let request = TxnRequest::of(range.clone()).into();
        let reply = self.call_briefly(&request, Repeat::Harmless).await?;
        if reply.cut {
            let state = Box::new(Box::pin(self.state_for(&request)).await?);
            let pages = Box::pin(self.run_blocking(move || state.pages(range).map(Box::new))).await?;
            let mut pages = pages.map_err(error)?;
            pages.set_header(self.header(0).unwrap_or_default());
            return Ok(Found::Many(pages));
        }

        let (revision, Some(Response::ResponseRange(found))) = single(reply) else {
            return Err(unexpected());
        };
        Ok(Found::Few(RangeResponse { header: self.header(revision), ..found }))
    }

    /// Answers a range.
    /// Protobuf reads concatenated messages as one, so a large answer is measured first, and then sent page by page.
    pub(super) async fn range(&self, range: RangeRequest) -> Answer<Reply> {
        let pages = match self.find(range).await? {
            Found::Few(found) => return framed(&found).map(Reply::One),
            Found::Many(pages) => pages,
        };

        let (length, pages) = self.run_blocking(move || (pages.encoded_len(), pages)).await?;
        Ok(Reply::Many(stream::iter([Ok(prefix(length, 0)?.into())]).chain(paced(pages)).boxed()))
    }

    pub(super) async fn range_stream(&self, range: RangeRequest) -> Answer<BoxStream<RangeStreamResponse>> {
        let pages = match self.find(range).await? {
            Found::Few(found) => stream::iter([Ok(found)]).boxed(),
            Found::Many(pages) => {
                paced(pages).map(|page| RangeResponse::decode(page?).map_err(|_| unexpected())).boxed()
            }
        };
        Ok(pages.map_ok(|page| RangeStreamResponse { range_response: Some(page) }).boxed())
    }

    pub(super) async fn put(&self, put: PutRequest) -> Answer<PutResponse> {
        match single(self.call(TxnRequest::of(put), Repeat::Never).await?) {
            (revision, Some(Response::ResponsePut(done))) => {
                Ok(PutResponse { header: self.header(revision), ..done })
            }
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn delete_range(&self, delete: DeleteRangeRequest) -> Answer<DeleteRangeResponse> {
        match single(self.call(TxnRequest::of(delete), Repeat::Never).await?) {
            (revision, Some(Response::ResponseDeleteRange(done))) => {
                Ok(DeleteRangeResponse { header: self.header(revision), ..done })
            }
            _ => Err(unexpected()),
        }
    }

    pub(in crate::services) async fn txn(&self, txn: TxnRequest) -> Answer<TxnResponse> {
        let reply = self.call(txn, Repeat::Never).await?;
        Ok(TxnResponse { header: self.header(reply.revision), ..reply.into_txn() })
    }

    pub(super) async fn compact(&self, request: CompactionRequest) -> Answer<CompactionResponse> {
        let reply = self.call(request, Repeat::Never).await?;
        if request.physical {
            self.freed().await?;
        }
        Ok(CompactionResponse { header: self.header(reply.revision) })
    }

    /// Waits until the history that is compacted by now has been freed. Fails if there is no leader to free it.
    pub(super) async fn freed(&self) -> Answer<()> {
        let mut status = self.fresh_state().await?.key_status();
        let compacted = status.compacted;
        while status.unfreed.is_some_and(|oldest| oldest < compacted) {
            rt::sleep(ETCD_RETRY.0).await;
            status = self.newest_state().await?.key_status();
        }
        Ok(())
    }
}
