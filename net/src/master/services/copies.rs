//! The service `StateCopies` on the peer port: gives the state to another master whose files are damaged.

use super::BoxStream;
use crate::{
    errors::status_of,
    master::{driver::NodeHandle, lanes::Work},
    shared::{
        limits::{BACKUP_STALL, DESCRIBE_TIMEOUT},
        rt::{self, Semaphore, mpsc, oneshot, timeout},
    },
};
use futures::StreamExt as _;
use quorate_core::{contract::Snapshot, limits::SNAPSHOT_CHUNK_BYTES};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, state_copies_server::StateCopies},
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// How many copies a master sends at once, each on a thread.
const COPIES_AT_ONCE: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct CopiesService {
    node: NodeHandle,
    threads: Arc<Semaphore>,
}

impl CopiesService {
    pub(crate) fn new(node: NodeHandle) -> Self {
        Self { node, threads: Arc::new(Semaphore::new(COPIES_AT_ONCE)) }
    }

    fn check_cluster(&self, cluster: u64) -> Result<(), Status> {
        let own = self.node.identity().cluster.0;
        if cluster == own {
            return Ok(());
        }
        Err(Status::failed_precondition(format!("cluster is {cluster}: this master is of {own}")))
    }

    async fn description(&self) -> Result<v2::CopyDescription, Status> {
        let (reply, answer) = oneshot::channel();
        self.node.lanes().urgent(Work::Describe(reply)).await;
        answer.await.map_err(|_| Status::unavailable("this master serves nothing"))
    }
}

/// Sends a snapshot until the receiver leaves or stalls. Blocks its thread while it reads values.
async fn send(Snapshot { at, state }: Snapshot, sender: mpsc::Sender<Result<v2::CopyChunk, Status>>) {
    let mut chunks = state.try_encode_in(SNAPSHOT_CHUNK_BYTES).peekable();

    while let Some(chunk) = chunks.next() {
        let last = chunks.peek().is_none();
        let chunk = chunk
            .map(|data| {
                message!(v2::CopyChunk { term: at.term.0, index: at.index.0, data: data, last: last })
            })
            .map_err(|error| Status::data_loss(error.to_string()));
        if !matches!(timeout(BACKUP_STALL, sender.send(chunk)).await, Some(Ok(()))) {
            return;
        }
    }
}

#[tonic::async_trait]
impl StateCopies for CopiesService {
    type FetchStream = BoxStream<v2::CopyChunk>;

    async fn describe(
        &self,
        request: Request<v2::DescribeCopyRequest>,
    ) -> Result<Response<v2::CopyDescription>, Status> {
        self.check_cluster(request.get_ref().cluster)?;

        let before = self.description().await?;
        let read = pb::ClientRequest { body: Some(pb::ListMembersRequest { stale: false }.into()) };
        let is_confirmed = request.get_ref().confirm && before.leads && self.node.request(read).await.is_ok();

        // If it has led in one term before and after the read, it was this master that the majority has confirmed.
        let mut after = self.description().await?;
        after.leads &= is_confirmed && after.term == before.term;
        Ok(Response::new(after))
    }

    async fn fetch(
        &self,
        request: Request<v2::FetchCopyRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let v2::FetchCopyRequest { cluster, index, .. } = request.into_inner();
        self.check_cluster(cluster)?;
        let busy =
            |_| Status::resource_exhausted(format!("this master sends {COPIES_AT_ONCE} copies already"));
        let permit = Arc::clone(&self.threads).try_acquire_owned().map_err(busy)?;

        let mut applied = self.node.view().applied.subscribe();
        timeout(DESCRIBE_TIMEOUT, async { drop(applied.wait_for(|applied| *applied >= index).await) }).await;
        let snapshot = self.node.snapshot().await.map_err(|refused| status_of(&refused))?;

        let (sender, chunks) = mpsc::channel(1);
        let sending = async move {
            send(snapshot, sender).await;
            drop(permit);
        };
        rt::dedicated("quorate-copy", sending)
            .map_err(|error| Status::resource_exhausted(format!("cannot start a thread: {error}")))?;
        Ok(Response::new(rt::stream_of(chunks).boxed()))
    }
}
