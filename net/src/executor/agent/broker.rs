//! Serves the JobMasters and job workers of this executor, and deletes the data of resources that are garbage.
//!
//! A task has no login. It has a token for its attempt, and the executor asks the masters in its own name.

use super::{link::MasterLink, machine::BrokerAccess, resources::Storage};
use crate::{
    errors::status_of,
    executor::engine::{MESSAGE_BYTES, TOKEN_HEADER, TOKEN_VARIABLE},
    shared::{
        limits::{BROKER_DEADLINE, CALL_TIMEOUT, GARBAGE_PERIOD, RESOURCE_FILE_BYTES},
        rt::{self, Listener, lock},
        serving::{grpc_port::serve_grpc, http::PortLimits},
    },
};
use futures::{FutureExt as _, future::BoxFuture};
use pb::{
    broker_service_server::{BrokerService, BrokerServiceServer},
    client_reply::Body,
    engine_change::Change,
    engine_request::Call,
};
use quorate_core::{
    command::is_relative_path,
    limits::AGENT_RETRY_MIN_MS,
    types::{AttemptId, ExecutorId},
};
use quorate_proto::v1 as pb;
use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, OnceCell},
    time::{sleep, timeout},
};
use tonic::{
    Request, Response, Status,
    service::{Routes, interceptor::InterceptedService},
};

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct Broker {
    masters: Box<dyn Fn(pb::ClientRequest) -> BoxFuture<'static, Option<pb::ClientReply>> + Send + Sync>,
    storage: Arc<Storage>,
    /// The executor's current id; 0 while it has none.
    executor: AtomicU64,
    /// The admitted attempts, by their tokens.
    hosted: Mutex<HashMap<String, Arc<Hosted>>>,
    /// The broker's port. It is opened when the first attempt is admitted.
    address: OnceCell<SocketAddr>,
    /// Passes the new port from [`admit`](Self::admit) to [`run`](Self::run), which `listens` wakes.
    listener: Mutex<Option<Listener>>,
    listens: Notify,
}

/// An attempt that may call the broker.
struct Hosted {
    executor: u64,
    assignment: pb::Assignment,
    /// The number of the last change. Locked during a change, so that changes reach the masters in the order of their numbers.
    sequence: tokio::sync::Mutex<u64>,
    /// The resources that the attempt has opened, by their ids.
    opened: Mutex<HashMap<String, pb::Resource>>,
}

/// An attempt's access to the broker. Dropping it revokes the token.
pub(super) struct Pass {
    broker: Arc<Broker>,
    address: SocketAddr,
    token: String,
}

impl Pass {
    pub(super) fn access(&self) -> BrokerAccess {
        BrokerAccess { address: self.address.to_string(), token: self.token.clone() }
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        lock(&self.broker.hosted).remove(&self.token);
    }
}

impl Broker {
    pub(super) fn new(masters: Arc<impl MasterLink>, storage: Storage) -> Arc<Self> {
        let masters = Box::new(move |request| {
            let masters = Arc::clone(&masters);
            async move { masters.request(request, CALL_TIMEOUT).await }.boxed()
        });
        let (executor, hosted, address, listener, listens) = Default::default();
        Arc::new(Self { masters, storage: Arc::new(storage), executor, hosted, address, listener, listens })
    }

    pub(super) fn registered(&self, executor: ExecutorId) {
        self.executor.store(executor.0, Relaxed);
    }

    /// Deletes the local resources of earlier registrations in the background, except those with these serials.
    pub(super) fn keep_files(self: &Arc<Self>, serials: Vec<u64>) {
        let broker = Arc::clone(self);
        let executor = self.executor.load(Relaxed);
        // A later registration has a list of its own.
        let is_current = move || broker.executor.load(Relaxed) == executor;

        let storage = Arc::clone(&self.storage);
        rt::spawn(rt::blocking(move || storage.clear(executor, serials, is_current)));
    }

    pub(super) fn note_copy(&self) {
        self.storage.note_copy();
    }

    /// Deletes the local resources of an executor that has been removed, which would otherwise keep them permanently. A process
    /// that has never been registered deletes nothing: the removed executor may have had a copy of its data directory.
    pub(super) fn kept_out(self: &Arc<Self>) {
        if self.executor.swap(0, Relaxed) != 0 {
            self.keep_files(Vec::new());
        }
    }

    /// Issues a token to an attempt, and opens the broker's port if this is the first attempt.
    pub(super) async fn admit(
        self: &Arc<Self>,
        executor: ExecutorId,
        attempt: &AttemptId,
        job: pb::EngineJob,
    ) -> io::Result<Pass> {
        let listen = || async {
            let listener = Listener::bind("127.0.0.1:0").await?;
            let address = listener.address()?;
            *lock(&self.listener) = Some(listener);
            self.listens.notify_one();
            io::Result::Ok(address)
        };
        let address = *self.address.get_or_try_init(listen).await?;

        let secret = rt::secret().map_err(io::Error::other)?;
        let token = format!("{:032x}", u128::from_le_bytes(std::array::from_fn(|place| secret[place])));
        let attempt = Some(pb::AttemptKey {
            job: attempt.task.job.to_string(),
            number: attempt.task.number,
            epoch: attempt.epoch.0,
        });
        let assignment = pb::Assignment { attempt, job: Some(job) };
        let hosted =
            Hosted { executor: executor.0, assignment, sequence: 0.into(), opened: Mutex::default() };
        lock(&self.hosted).insert(token.clone(), Arc::new(hosted));
        Ok(Pass { broker: Arc::clone(self), address, token })
    }

    /// Collects garbage, and serves the port once it is open. Runs for as long as the executor does.
    pub(super) async fn run(self: Arc<Self>) {
        let (often, seldom) = GARBAGE_PERIOD;
        tokio::select! {
            () = self.listens.notified() => {}
            () = self.collect_garbage(seldom), if self.storage.bucket.is_some() => {}
        }

        let Some(listener) = lock(&self.listener).take() else { return };
        let broker = Arc::clone(&self);
        // Check the token before a body is read: everybody on this machine can connect.
        let check = move |request: Request<()>| broker.hosted(&request).map(|_| request);
        let service =
            BrokerServiceServer::from_arc(Arc::clone(&self)).max_decoding_message_size(MESSAGE_BYTES);
        let services = Routes::new(InterceptedService::new(service, check));
        let served = serve_grpc(services, listener, PortLimits::CLIENTS, Box::pin(std::future::pending()));

        tokio::select! {
            () = served => {}
            () = self.collect_garbage(often) => {}
        }
    }

    /// Deletes the data of garbage resources in each period. A resource that cannot be deleted holds up no other.
    async fn collect_garbage(&self, period: Duration) {
        let ask = |call| {
            self.ask(pb::EngineRequest {
                executor: self.executor.load(Relaxed),
                call: Some(call),
                ..Default::default()
            })
        };

        loop {
            sleep(period).await;

            let mut after = 0;
            while let Some(page) =
                ask(Call::GarbageAfter(after)).await.ok().filter(|page| !page.resources.is_empty())
            {
                for garbage in page.resources {
                    after = garbage.serial;
                    match self.run_blocking(garbage, Storage::clean).await {
                        Ok(true) => _ = ask(Call::Cleaned(after)).await,
                        Ok(false) => {}
                        Err(error) => tracing::warn!(why = error.message(), "garbage cannot be deleted"),
                    }
                }
            }
        }
    }

    /// Sends a request to the masters, and retries until [`BROKER_DEADLINE`] while no leader answers.
    async fn ask(&self, request: pb::EngineRequest) -> Result<pb::EngineReply, Status> {
        let answered = async {
            loop {
                match (self.masters)(pb::ClientRequest { body: Some(request.clone().into()) })
                    .await
                    .and_then(|reply| reply.body)
                {
                    Some(Body::Engine(reply)) => return Ok(reply),
                    Some(Body::Refusal(refused)) if refused.code() != pb::RefusalCode::Unavailable => {
                        return Err(status_of(&refused));
                    }
                    _ => sleep(Duration::from_millis(AGENT_RETRY_MIN_MS)).await,
                }
            }
        };

        timeout(BROKER_DEADLINE, answered)
            .await
            .map_err(|_| Status::unavailable("no leader answers; a change may have been made"))?
    }

    /// Finds the attempt whose token the request carries.
    fn hosted<T>(&self, request: &Request<T>) -> Result<Arc<Hosted>, Status> {
        let token =
            request.metadata().get(TOKEN_HEADER).and_then(|token| token.to_str().ok()).unwrap_or_default();
        let unknown = || {
            Status::unauthenticated(format!(
                "{TOKEN_HEADER} must be the {TOKEN_VARIABLE} of an attempt that runs"
            ))
        };
        lock(&self.hosted).get(token).cloned().ok_or_else(unknown)
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        resource: pb::Resource,
        work: impl FnOnce(&Storage, &pb::Resource) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let storage = Arc::clone(&self.storage);
        let id = resource.id.clone();
        let done = rt::blocking(move || work(&storage, &resource)).await;
        done.unwrap_or_else(|| Err(io::Error::other("its thread has panicked"))).map_err(|error| match error
            .kind()
        {
            io::ErrorKind::NotFound => Status::not_found(format!("resource {id}: {error}")),
            _ => Status::unavailable(format!("resource {id}: {error}")),
        })
    }

    /// Validates a request about a file, and returns its resource, which the caller must have opened.
    fn opened(&self, request: &Request<pb::ResourceFile>, needs_name: bool) -> Result<pb::Resource, Status> {
        let pb::ResourceFile { resource, name, content } = request.get_ref();
        if needs_name && !is_relative_path(name) {
            return Err(Status::invalid_argument(format!(
                "name is \"{name:.80}\": it must be a relative path, without \".\" and \"..\""
            )));
        }
        if content.len() > RESOURCE_FILE_BYTES {
            return Err(Status::invalid_argument(format!(
                "content has {} bytes: {RESOURCE_FILE_BYTES} is the limit",
                content.len()
            )));
        }

        let found = lock(&self.hosted(request)?.opened).get(resource).cloned();
        found.ok_or_else(|| {
            Status::failed_precondition(format!("resource is \"{resource:.80}\": open it first"))
        })
    }
}

impl Hosted {
    fn request(&self, sequence: u64, call: Call) -> pb::EngineRequest {
        pb::EngineRequest {
            executor: self.executor,
            attempt: self.assignment.attempt.clone(),
            sequence,
            call: Some(call),
        }
    }
}

#[tonic::async_trait]
impl BrokerService for Broker {
    async fn get_assignment(&self, request: Request<pb::GetAssignmentRequest>) -> Answer<pb::Assignment> {
        Ok(Response::new(self.hosted(&request)?.assignment.clone()))
    }

    async fn change(&self, request: Request<pb::EngineChange>) -> Answer<pb::EngineReply> {
        let hosted = self.hosted(&request)?;
        let change = request.into_inner();

        let mut sequence = hosted.sequence.lock().await;
        *sequence += 1;
        if let Some(Change::RemoveResource(id)) = &change.change {
            lock(&hosted.opened).remove(id);
        }

        let mut reply = self.ask(hosted.request(*sequence, Call::Change(change))).await?;
        if let Some(resource) = reply.resources.first() {
            reply.path = self.run_blocking(resource.clone(), Storage::open).await?;
            lock(&hosted.opened).insert(resource.id.clone(), resource.clone());
        }
        Ok(Response::new(reply))
    }

    async fn query(&self, request: Request<pb::EngineQuery>) -> Answer<pb::EngineReply> {
        self.ask(self.hosted(&request)?.request(0, Call::Query(request.into_inner())))
            .await
            .map(Response::new)
    }

    async fn write_file(&self, request: Request<pb::ResourceFile>) -> Answer<pb::ResourceFiles> {
        let resource = self.opened(&request, true)?;
        let file = request.into_inner();
        let written = self.run_blocking(resource, move |storage, it| {
            storage.write(it, &file.name, &file.content).map(|()| file.name)
        });
        Ok(Response::new(pb::ResourceFiles { names: vec![written.await?] }))
    }

    async fn read_file(&self, request: Request<pb::ResourceFile>) -> Answer<pb::ResourceFile> {
        let resource = self.opened(&request, true)?;
        let file = request.into_inner();
        let read = self.run_blocking(resource, move |storage, it| {
            Ok(pb::ResourceFile { content: storage.read(it, &file.name)?.into(), ..file })
        });
        read.await.map(Response::new)
    }

    async fn list_files(&self, request: Request<pb::ResourceFile>) -> Answer<pb::ResourceFiles> {
        Ok(Response::new(pb::ResourceFiles {
            names: self.run_blocking(self.opened(&request, false)?, Storage::list).await?,
        }))
    }
}
