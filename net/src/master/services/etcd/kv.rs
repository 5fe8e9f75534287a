//! The service `KV`.

use super::{
    Answer, Etcd, Repeat, error,
    methods::{Reply, framed, prefix},
};
use crate::{
    master::services::BoxStream,
    shared::{limits::ETCD_RETRY, rt},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_core::state::Pages;
use quorate_proto::{
    etcd::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest, TxnResponse,
        response_op::Response,
    },
    v1 as pb,
    wire::Wire as _,
};
use std::sync::Arc;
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
        Ok(Reply::Many(stream::iter([Ok(prefix(length, 0)?.into())]).chain(self.paced(pages)).boxed()))
    }

    pub(super) async fn range_stream(&self, range: RangeRequest) -> Answer<BoxStream<RangeStreamResponse>> {
        let pages = match self.find(range).await? {
            Found::Few(found) => stream::iter([Ok(found)]).boxed(),
            Found::Many(pages) => {
                self.paced(pages).map(|page| RangeResponse::decode(page?).map_err(|_| unexpected())).boxed()
            }
        };
        Ok(pages.map_ok(|page| RangeStreamResponse { range_response: Some(page) }).boxed())
    }

    pub(super) async fn put(self: Arc<Self>, put: PutRequest) -> Answer<PutResponse> {
        if let Some(revision) = self.put_in_batch(&put).await {
            return Ok(PutResponse { header: self.header(revision?), prev_kv: None });
        }

        // Boxed, so that the future of each put stays small.
        match single(Box::pin(self.call(TxnRequest::of(put), Repeat::Never)).await?) {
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

    pub(in crate::master::services) async fn txn(&self, txn: TxnRequest) -> Answer<TxnResponse> {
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
