//! The service that masters call: calls are forwarded to the loop that owns the agent, output is read from the store.

use super::{
    event::{Call, Event},
    logs::LogStore,
};
use crate::errors::{refusal, status_of};
use quorate_core::{
    limits,
    types::{AttemptId, Epoch, ExecutorId, JobId, TaskKey},
};
use quorate_proto::{
    v1::{
        self as pb, RefusalCode, executor_call::Body as Ask, executor_call_reply::Body as Answer,
        executor_output_server::ExecutorOutput, executor_service_server::ExecutorService,
    },
    v2::{self, executor_server::Executor},
};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

/// The ids under which this process was registered, the newest last.
#[derive(Clone, Debug, Default)]
pub(super) struct Names(Arc<Mutex<VecDeque<ExecutorId>>>);

impl Names {
    pub(super) fn add(&self, executor: ExecutorId) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= limits::OUTPUT_ATTEMPTS {
            names.pop_front();
        }
        names.push_back(executor);
    }

    fn contain(&self, executor: ExecutorId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&executor)
    }
}

/// `ExecutorService` and `ExecutorOutput` of `quorate.v1`, and `Executor` of `quorate.v2`.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) events: mpsc::Sender<Event>,
    pub(super) logs: LogStore,
    pub(super) names: Names,
}

fn refuse(code: RefusalCode, message: impl Into<String>) -> Status {
    status_of(&refusal(code, message))
}

fn not_kept(attempt: &AttemptId) -> Status {
    refuse(RefusalCode::NotFound, format!("no output of {attempt} is kept here"))
}

impl Service {
    /// Parses an attempt's key, after checking that the request is meant for this executor.
    fn attempt(&self, executor: u64, key: Option<pb::AttemptKey>) -> Result<AttemptId, Status> {
        if !self.names.contain(ExecutorId(executor)) {
            return Err(refuse(
                RefusalCode::Precondition,
                format!("executor is {executor}: this is another one"),
            ));
        }

        let key = key.unwrap_or_default();
        let wrong =
            || refuse(RefusalCode::Invalid, format!("attempt.job is {:?}: it must be a job's id", key.job));
        Ok(AttemptId {
            task: TaskKey { job: JobId::parse(&key.job).ok_or_else(wrong)?, number: key.number },
            epoch: Epoch(key.epoch),
        })
    }

    /// Passes a call to the agent's loop, and waits for its answer.
    async fn call(&self, call: Call) -> Result<Answer, Status> {
        let (reply, answer) = oneshot::channel();

        // A full queue means that the loop is behind. A refused call is not lost: the next heartbeat's desired set says the same.
        let full = |_| refuse(RefusalCode::Exhausted, "this executor has too many calls waiting");
        self.events.try_send(Event::Call { call, reply }).map_err(full)?;

        match answer.await.ok().and_then(|reply| reply.body) {
            Some(Answer::Refusal(refused)) => Err(status_of(&refused)),
            Some(answer) => Ok(answer),
            None => Err(refuse(RefusalCode::Unavailable, "this executor is ending")),
        }
    }
}

#[tonic::async_trait]
impl ExecutorService for Service {
    type LogsStream = futures::stream::Iter<std::vec::IntoIter<Result<pb::LogChunk, Status>>>;

    async fn pre_dispatch(
        &self,
        request: Request<pb::PreDispatchRequest>,
    ) -> Result<Response<pb::PreDispatchReply>, Status> {
        self.call(Ask::PreDispatch(request.into_inner()).into()).await?;
        Ok(Response::new(pb::PreDispatchReply {}))
    }

    async fn confirm(
        &self,
        request: Request<pb::ConfirmRequest>,
    ) -> Result<Response<pb::ConfirmReply>, Status> {
        self.call(Ask::Confirm(request.into_inner()).into()).await?;
        Ok(Response::new(pb::ConfirmReply {}))
    }

    async fn stop(&self, request: Request<pb::StopRequest>) -> Result<Response<pb::StopReply>, Status> {
        self.call(Ask::Stop(request.into_inner()).into()).await?;
        Ok(Response::new(pb::StopReply {}))
    }

    async fn logs(
        &self,
        request: Request<pb::AttemptLogsRequest>,
    ) -> Result<Response<Self::LogsStream>, Status> {
        let request = request.into_inner();
        let attempt = self.attempt(request.executor, request.attempt)?;
        let (dropped, chunks) = self
            .logs
            .run_blocking(&attempt, |logs, it| logs.read(it))
            .await
            .ok_or_else(|| not_kept(&attempt))?;

        let mut answers: Vec<_> =
            chunks.into_iter().map(|data| Ok(pb::LogChunk { data, dropped_bytes: 0 })).collect();
        // The first chunk carries the number of dropped bytes, so there must be one.
        if answers.is_empty() {
            answers.push(Ok(pb::LogChunk::default()));
        }
        if let Some(Ok(first)) = answers.first_mut() {
            first.dropped_bytes = dropped;
        }
        Ok(Response::new(futures::stream::iter(answers)))
    }
}

#[tonic::async_trait]
impl Executor for Service {
    async fn pre_dispatch(
        &self,
        request: Request<v2::PreDispatchRequest>,
    ) -> Result<Response<pb::PreDispatchReply>, Status> {
        self.call(Call::PreDispatch(Box::new(request.into_inner()))).await?;
        Ok(Response::new(pb::PreDispatchReply {}))
    }
}

#[tonic::async_trait]
impl ExecutorOutput for Service {
    async fn read(
        &self,
        request: Request<pb::ReadOutputRequest>,
    ) -> Result<Response<pb::OutputPart>, Status> {
        let pb::ReadOutputRequest { attempt, offset, tail, executor } = request.into_inner();
        let attempt = self.attempt(executor, attempt)?;
        let part = self.logs.run_blocking(&attempt, move |logs, it| logs.part(it, offset, tail)).await;
        part.map(Response::new).ok_or_else(|| not_kept(&attempt))
    }
}
