//! Custom job types: one program that is both the JobMaster of a job and each of its workers. See `docs/guides/job-types.md`.
//!
//! A JobMaster or a job worker may be restarted at any time, on any executor. The job workers and the metastore outlive a
//! JobMaster, so a restarted JobMaster simply plans again.
//!
//! ```no_run
//! use quorate_net::engine::{self, JobMaster, Outcome, Worker};
//!
//! async fn plan(job: JobMaster) -> Outcome {
//!     job.start_worker("first", "hello").await?;
//!     job.finish_workers().await
//! }
//!
//! async fn work(worker: Worker) -> Outcome {
//!     println!("{} has {:?}", worker.name(), worker.config());
//!     Ok(())
//! }
//!
//! #[tokio::main]
//! async fn main() -> std::process::ExitCode {
//!     engine::run(plan, work).await
//! }
//! ```

use crate::{dial::Channel, shared::limits::RESOURCE_FILE_BYTES};
use bytes::Bytes;
use pb::{JobState, broker_service_client::BrokerServiceClient, engine_change::Change, engine_query::Query};
use quorate_proto::v1 as pb;
use std::{error::Error, ops::Deref, path::Path, process::ExitCode, time::Duration};
use tonic::{Request, Status, metadata::AsciiMetadataValue};

pub(crate) const ADDRESS_VARIABLE: &str = "QUORATE_BROKER";
pub(crate) const TOKEN_VARIABLE: &str = "QUORATE_BROKER_TOKEN";
pub(crate) const TOKEN_HEADER: &str = "quorate-token";
pub(crate) const MESSAGE_BYTES: usize = RESOURCE_FILE_BYTES + 4_096;
/// How often a JobMaster polls its workers while it waits for them to finish.
const POLL_PERIOD: Duration = Duration::from_millis(250);

/// The result of a JobMaster or a job worker. An error fails the task, which is then retried by its job's rules.
pub type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Runs `plan` if this process was started as a JobMaster, and `work` if it was started as a job worker.
pub async fn run(
    plan: impl AsyncFnOnce(JobMaster) -> Outcome,
    work: impl AsyncFnOnce(Worker) -> Outcome,
) -> ExitCode {
    let variable = |name| {
        std::env::var(name)
            .map_err(|_| format!("{name} is not set: an executor starts this; see `quorate job-type --help`"))
    };
    let outcome = async {
        match Role::connect(&variable(ADDRESS_VARIABLE)?, &variable(TOKEN_VARIABLE)?).await? {
            Role::JobMaster(job) => plan(job).await,
            Role::Worker(worker) => work(worker).await,
        }
    }
    .await;

    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!(
        "error: {}",
        error.downcast_ref::<Status>().map_or_else(|| error.to_string(), |it| it.message().to_owned())
    );
    ExitCode::FAILURE
}

/// What a process was started as.
#[doc(hidden)]
#[derive(Debug)]
pub enum Role {
    JobMaster(JobMaster),
    Worker(Worker),
}

impl Role {
    /// Connects to the executor's broker, and asks it which job the attempt with this token runs.
    pub async fn connect(address: &str, token: &str) -> Outcome<Self> {
        #[cfg(not(madsim))]
        let channel = Channel::from_shared(format!("http://{address}"))?.connect().await?;
        #[cfg(madsim)]
        let channel =
            crate::Credentials::default().channel(address, crate::shared::limits::CLIENT_CONNECT)?;

        let broker = BrokerServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
        let mut context = Context { broker, token: token.parse()?, job: pb::EngineJob::default() };
        context.token.set_sensitive(true);

        let request = context.request(pb::GetAssignmentRequest {});
        context.job = context.broker.get_assignment(request).await?.into_inner().job.unwrap_or_default();
        Ok(if context.job.worker.is_empty() {
            Self::JobMaster(JobMaster(context))
        } else {
            Self::Worker(Worker(context))
        })
    }
}

/// What a JobMaster and a worker can both do. Each call waits through a change of the leader.
#[derive(Clone, Debug)]
pub struct Context {
    broker: BrokerServiceClient<Channel>,
    token: AsciiMetadataValue,
    job: pb::EngineJob,
}

impl Context {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(TOKEN_HEADER, self.token.clone());
        request
    }

    async fn change(&self, change: Change) -> Result<pb::EngineReply, Status> {
        Ok(self
            .broker
            .clone()
            .change(self.request(pb::EngineChange { change: Some(change) }))
            .await?
            .into_inner())
    }

    async fn query(&self, query: Query) -> Result<pb::EngineReply, Status> {
        Ok(self
            .broker
            .clone()
            .query(self.request(pb::EngineQuery { query: Some(query) }))
            .await?
            .into_inner())
    }

    /// The configuration: for a JobMaster from the job's file, for a job worker from its JobMaster.
    #[must_use]
    pub const fn config(&self) -> &Bytes {
        &self.job.config
    }

    /// Reports progress. `quorate job show` prints the report, and a JobMaster sees the reports of its workers.
    pub async fn report(&self, detail: impl Into<Bytes>) -> Result<(), Status> {
        self.change(Change::Detail(detail.into())).await.map(drop)
    }

    /// Fails permanently, without a retry. Always returns an error.
    pub async fn give_up<T>(&self, why: impl Into<String>) -> Outcome<T> {
        let why = why.into();
        self.change(Change::Fail(why.clone())).await?;
        Err(why.into())
    }

    /// The job's part of the user store: the keys that the JobMaster and its workers share.
    #[must_use]
    pub const fn business(&self) -> Metastore<'_> {
        Metastore(self, pb::Metastore::Unspecified)
    }

    /// The job's part of the system store: the records `jobs/...` and `tasks/...`, as protobuf. Read-only.
    #[must_use]
    pub const fn frame(&self) -> Metastore<'_> {
        Metastore(self, pb::Metastore::Frame)
    }

    /// Opens the resource `/local/NAME` or `/s3/NAME`. A new resource ends with this attempt, unless it is persisted.
    pub async fn open(&self, id: &str) -> Result<Resource<'_>, Status> {
        Ok(Resource {
            context: self,
            id: id.to_owned(),
            path: self.change(Change::OpenResource(id.to_owned())).await?.path,
        })
    }

    /// Removes a resource now, before it would end by itself.
    pub async fn remove(&self, id: &str) -> Result<(), Status> {
        self.change(Change::RemoveResource(id.to_owned())).await.map(drop)
    }
}

/// Plans the workers of one job. When the JobMaster returns, the job finishes, and remaining workers are stopped.
#[derive(Clone, Debug)]
pub struct JobMaster(Context);

impl JobMaster {
    /// Starts a worker, unless the job has it already.
    pub async fn start_worker(&self, name: &str, config: impl Into<Bytes>) -> Result<(), Status> {
        self.start(pb::NewWorker { name: name.to_owned(), config: config.into(), ..Default::default() }).await
    }

    /// Like [`start_worker`](Self::start_worker), for a worker with resources or labels of its own.
    pub async fn start(&self, worker: pb::NewWorker) -> Result<(), Status> {
        self.change(Change::StartWorker(worker)).await.map(drop)
    }

    /// Asks a worker to end.
    pub async fn stop_worker(&self, name: &str) -> Result<(), Status> {
        self.change(Change::StopWorker(name.to_owned())).await.map(drop)
    }

    /// Frees the name of a worker that has ended.
    pub async fn forget_worker(&self, name: &str) -> Result<(), Status> {
        self.change(Change::ForgetWorker(name.to_owned())).await.map(drop)
    }

    /// All workers, with their states and what they have reported.
    pub async fn workers(&self) -> Result<Vec<pb::ChildJob>, Status> {
        let mut all: Vec<pb::ChildJob> = Vec::new();
        loop {
            let page = self
                .query(Query::Workers(all.last().map(|last| last.name.clone()).unwrap_or_default()))
                .await?;
            all.extend(page.workers);
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Waits until all workers have finished. Gives the job up as soon as a worker has failed or was canceled.
    pub async fn finish_workers(&self) -> Outcome {
        loop {
            let workers = self.workers().await?;
            if let Some(lost) =
                workers.iter().find(|it| matches!(it.state(), JobState::Failed | JobState::Canceled))
            {
                return self
                    .give_up(format!("worker {} has not finished: {}", lost.name, lost.message))
                    .await;
            }

            if workers.iter().all(|it| it.state() == JobState::Finished) {
                return Ok(());
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }
}

/// A job worker: does one part of a job.
#[derive(Clone, Debug)]
pub struct Worker(Context);

impl Worker {
    /// The name that the JobMaster gave this worker.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.job.worker
    }

    /// The resources that this worker was started with.
    #[must_use]
    pub fn resources(&self) -> &[String] {
        &self.job.opens
    }
}

impl Deref for JobMaster {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.0
    }
}

impl Deref for Worker {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.0
    }
}

/// A job's part of a store. An attempt that has lost its task can neither read nor write it.
#[derive(Clone, Copy, Debug)]
pub struct Metastore<'a>(&'a Context, pb::Metastore);

impl Metastore<'_> {
    async fn page(self, prefix: &str, after: &str, limit: u32) -> Result<pb::EngineReply, Status> {
        self.0
            .query(Query::Entries(pb::MetastoreRange {
                store: self.1.into(),
                prefix: prefix.into(),
                after: after.into(),
                limit,
            }))
            .await
    }

    async fn change(self, change: Change) -> Result<(), Status> {
        if self.1 == pb::Metastore::Frame {
            return Err(Status::invalid_argument("only Quorate writes the metastore `frame`"));
        }
        self.0.change(change).await.map(drop)
    }

    /// The value of a key.
    pub async fn get(self, key: &str) -> Result<Option<Bytes>, Status> {
        Ok(self
            .page(key, "", 1)
            .await?
            .entries
            .pop()
            .filter(|entry| entry.key == key)
            .map(|entry| entry.value))
    }

    /// All entries whose keys begin with `prefix`, in order.
    pub async fn list(self, prefix: &str) -> Result<Vec<pb::MetastoreEntry>, Status> {
        let mut all: Vec<pb::MetastoreEntry> = Vec::new();
        loop {
            let page = self.page(prefix, all.last().map_or("", |last| &last.key), 0).await?;
            all.extend(page.entries);
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Sets a key, durably.
    pub async fn put(self, key: &str, value: impl Into<Bytes>) -> Result<(), Status> {
        self.change(Change::Put(pb::MetastoreEntry { key: key.to_owned(), value: value.into() })).await
    }

    /// Deletes a key.
    pub async fn delete(self, key: &str) -> Result<(), Status> {
        self.change(Change::Delete(key.to_owned())).await
    }
}

/// A folder of files, on this executor or in its object store.
#[derive(Debug)]
pub struct Resource<'a> {
    context: &'a Context,
    id: String,
    path: String,
}

impl Resource<'_> {
    fn file(&self, name: &str, content: Bytes) -> Request<pb::ResourceFile> {
        self.context.request(pb::ResourceFile { resource: self.id.clone(), name: name.to_owned(), content })
    }

    /// The directory of a local resource, for files of any size. `None` for a resource in the object store.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        (!self.path.is_empty()).then(|| Path::new(&self.path))
    }

    /// Writes a whole file.
    pub async fn write(&self, name: &str, content: impl Into<Bytes>) -> Result<(), Status> {
        self.context.broker.clone().write_file(self.file(name, content.into())).await.map(drop)
    }

    /// Reads a whole file.
    pub async fn read(&self, name: &str) -> Result<Bytes, Status> {
        Ok(self.context.broker.clone().read_file(self.file(name, Bytes::new())).await?.into_inner().content)
    }

    /// The names of all files, in order.
    pub async fn list(&self) -> Result<Vec<String>, Status> {
        Ok(self.context.broker.clone().list_files(self.file("", Bytes::new())).await?.into_inner().names)
    }

    /// Keeps the resource until the job is deleted, and lets the job's JobMaster and other workers open it.
    pub async fn persist(&self) -> Result<(), Status> {
        self.context.change(Change::PersistResource(self.id.clone())).await.map(drop)
    }
}
