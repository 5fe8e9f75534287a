//! Replies that arrive in parts: a job as it changes, the output of an attempt, a copy of the state.

use super::{
    Client, ClientError, Inner,
    retry::{Failure, Retry, Verdict},
};
use crate::{
    limits::{REPLY_BYTES, WATCH_REFRESH},
    rt::{self, lock, timeout},
};
use futures::{Stream, StreamExt, stream};
use quorate_proto::{
    v1::{
        self as pb, cluster_client::ClusterClient, job_control_client::JobControlClient,
        jobs_client::JobsClient,
    },
    v2::{self, backups_client::BackupsClient, simulations_client::SimulationsClient},
};
use std::{pin::Pin, sync::Arc};
use tonic::{Code, Status, Streaming};

/// Tells a master up to which feature level the caller can check a backup.
const READS_LEVEL: &str = "quorate-reads-level";

/// The parts of a reply, in order (`futures::StreamExt::next`). The stream ends after its first error.
pub type ClientStream<T> = Pin<Box<dyn Stream<Item = Result<T, ClientError>> + Send + 'static>>;

/// A watch is opened again if the master sends nothing for this many refresh periods.
pub(super) const SILENT_REFRESHES: u32 = 3;

impl Client {
    /// A job's status now, and again whenever it changes; ends after the job's final state. If the master fails, the
    /// watch continues at another one. Returns an error when none can be reached within the deadline of the options.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use futures::StreamExt as _;
    ///
    /// let mut changes = client.watch_job("nightly");
    /// while let Some(status) = changes.next().await {
    ///     println!("{:?}", status?.counts);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch_job(&self, id: &str) -> ClientStream<pb::JobStatus> {
        let watch =
            Watch { inner: Arc::clone(&self.inner), id: id.to_owned(), open: None, last: None, ended: false };
        stream::unfold(watch, |mut watch| async move { watch.next().await.map(|item| (item, watch)) }).boxed()
    }

    /// The output of an attempt of a task. `epoch` 0: the newest attempt.
    ///
    /// # Errors
    /// See [`ClientError`]; `NotFound` if the attempt, or the executor that kept its output, is gone.
    pub async fn job_logs(
        &self,
        id: &str,
        task: u32,
        epoch: u64,
    ) -> Result<ClientStream<pb::LogChunk>, ClientError> {
        let request = pb::JobLogsRequest { id: id.to_owned(), task, epoch };
        let open = |channel| {
            let request = request.clone();
            async move { JobsClient::new(channel).max_decoding_message_size(REPLY_BYTES).logs(request).await }
        };
        let chunks = self.inner.with_retries(self.inner.deadline(), open).await?.into_inner();
        Ok(parts(chunks, self.inner.pick()).boxed())
    }

    /// Reads a part of an attempt's output. To follow the output, ask again from where the part ends.
    ///
    /// # Errors
    /// As [`job_logs`](Self::job_logs); `Precondition` if the executor cannot be reached.
    pub async fn read_output(&self, request: pb::ReadOutputRequest) -> Result<pb::OutputPart, ClientError> {
        let read = |channel| {
            let request = request.clone();
            async move { JobControlClient::new(channel).read_output(request).await }
        };
        Ok(self.inner.with_retries(self.inner.deadline(), read).await?.into_inner())
    }

    /// A copy of the cluster's state with everything committed so far, as the bytes of a snapshot file. The file is
    /// complete only with its trailer: a stream may end early.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn save_snapshot(&self) -> Result<ClientStream<pb::SnapshotPart>, ClientError> {
        let open = |channel| async move {
            let mut client = ClusterClient::new(channel).max_decoding_message_size(REPLY_BYTES);
            let mut request = tonic::Request::new(pb::SaveSnapshotRequest {});
            request.metadata_mut().insert(READS_LEVEL, quorate_base::level::SHIPPED_LEVEL.into());
            client.save_snapshot(request).await
        };
        let stream = self.inner.with_retries(self.inner.deadline(), open).await?.into_inner();
        Ok(parts(stream, self.inner.pick()).boxed())
    }

    /// Like [`save_snapshot`](Self::save_snapshot), but needs no leader: the copy is of one master's state, and may lack
    /// acknowledged changes.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn save_stale_snapshot(&self) -> Result<ClientStream<pb::SnapshotPart>, ClientError> {
        let open = |channel| async move {
            let mut client = BackupsClient::new(channel).max_decoding_message_size(REPLY_BYTES);
            client.save_stale(pb::SaveSnapshotRequest {}).await
        };
        let stream = self.inner.with_retries(self.inner.deadline(), open).await?.into_inner();
        Ok(parts(stream, self.inner.pick()).boxed())
    }

    /// The records that a simulation of the cluster begins with, without secrets. They are complete only if the last
    /// page does not have `more`. `None`: the master is of version 0.4.0 or older, and lacks this call.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn read_cluster(&self) -> Result<Option<ClientStream<v2::ClusterPage>>, ClientError> {
        let open = |channel| async move {
            let mut client = SimulationsClient::new(channel).max_decoding_message_size(REPLY_BYTES);
            match client.read_cluster(v2::ReadClusterRequest::default()).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                response => response.map(Some),
            }
        };
        let response = self.inner.with_retries(self.inner.deadline(), open).await?;
        Ok(response.map(|pages| parts(pages.into_inner(), self.inner.pick()).boxed()))
    }
}

/// The parts of a reply of this master, as they arrive.
pub(super) fn parts<T>(stream: Streaming<T>, endpoint: String) -> impl Stream<Item = Result<T, ClientError>> {
    stream.map(move |part| {
        part.map_err(|status| {
            let mut retry = Retry::new(1, 0);
            match retry.judge(&endpoint, &Failure::Status(status)) {
                Verdict::Fail(error) => error,
                _ => retry.give_up(),
            }
        })
    })
}

struct Watch {
    inner: Arc<Inner>,
    id: String,
    /// The open stream, and the endpoint of its master.
    open: Option<(String, Streaming<pb::JobStatus>)>,
    /// The last status that the caller got.
    last: Option<pb::JobStatus>,
    ended: bool,
}

impl Watch {
    async fn next(&mut self) -> Option<Result<pb::JobStatus, ClientError>> {
        if self.ended {
            return None;
        }

        let mut failures = Retry::new(lock(&self.inner.endpoints).len(), self.inner.draw_seed());
        loop {
            let (endpoint, ended) = match self.receive().await {
                Ok(Received::Status(status)) => return Some(Ok(*status)),
                Ok(Received::Nothing) => continue,
                Ok(Received::Broken { endpoint, status }) => (endpoint, status),
                Err(error) => return self.fail(error),
            };

            self.open = None;
            match failures.judge(&endpoint, &Failure::Status(ended)) {
                Verdict::Fail(error) => return self.fail(error),
                Verdict::Leader { leader, after } => {
                    self.inner.move_on(&endpoint, leader).await;
                    rt::sleep(after).await;
                }
                Verdict::Rotate { after } | Verdict::Again { after } => {
                    self.inner.move_on(&endpoint, 0).await;
                    rt::sleep(after).await;
                }
                Verdict::NewSession => return self.fail(ClientError::SessionExpired),
            }
        }
    }

    fn fail(&mut self, error: ClientError) -> Option<Result<pb::JobStatus, ClientError>> {
        self.ended = true;
        Some(Err(error))
    }

    /// The next message of the open stream; opens one first if necessary.
    async fn receive(&mut self) -> Result<Received, ClientError> {
        if self.open.is_none() {
            let id = self.id.clone();
            let open = |channel| {
                let request = pb::WatchJobRequest { id: id.clone() };
                async move { JobsClient::new(channel).max_decoding_message_size(REPLY_BYTES).watch(request).await }
            };
            let stream = self.inner.with_retries(self.inner.deadline(), open).await?.into_inner();
            self.open = Some((self.inner.pick(), stream));
        }

        let Some((endpoint, stream)) = self.open.as_mut() else { return Ok(Received::Nothing) };
        match timeout(WATCH_REFRESH * SILENT_REFRESHES, stream.message()).await {
            Some(Ok(Some(status))) => {
                Ok(self.take(status).map_or(Received::Nothing, |status| Received::Status(Box::new(status))))
            }
            Some(Err(status)) => Ok(Received::Broken { endpoint: endpoint.clone(), status }),
            Some(Ok(None)) => {
                let status = Status::unavailable("the master ended the watch");
                Ok(Received::Broken { endpoint: endpoint.clone(), status })
            }
            None => {
                self.open = None;
                Ok(Received::Nothing)
            }
        }
    }

    /// Returns the status if it is news: `None` if it is older than the last one, or equal to it.
    fn take(&mut self, status: pb::JobStatus) -> Option<pb::JobStatus> {
        if let Some(last) = &self.last {
            let same = last.job == status.job && last.counts == status.counts && last.tasks == status.tasks;
            if status.index < last.index || same {
                return None;
            }
        }

        self.ended = status.job.as_ref().is_some_and(|job| job.state().is_terminal());
        self.last = Some(status.clone());
        Some(status)
    }
}

enum Received {
    Status(Box<pb::JobStatus>),
    Nothing,
    Broken { endpoint: String, status: Status },
}
