//! Calls executors from the leader. Their heartbeats show neither a closed port nor the certificate that they have loaded.

use super::super::OverviewService;
use crate::{
    errors::{describe, refusal_of},
    shared::{
        limits::{CALL_TIMEOUT, DOCTOR_EXECUTORS, DOCTOR_PROBE_PERIOD},
        rt::{Instant, lock, timeout},
    },
};
use futures::future::join_all;
use quorate_core::{doctor::ExecutorEvidence, state::enrollment::role_of, types::ExecutorId};
use quorate_proto::v1::{self as pb, executor_output_client::ExecutorOutputClient};
use std::collections::BTreeMap;

impl OverviewService {
    /// Calls a bounded number of executors, and returns the newest result for each that was ever called.
    pub(crate) async fn call_executors(&self) -> BTreeMap<u64, ExecutorEvidence> {
        let calls = &self.api.node.view().executor_calls;
        let state = self.api.node.snapshot().await.ok().filter(|_| self.leads()).map(|it| it.state);
        let Some(state) = state else {
            lock(calls).clear();
            return BTreeMap::new();
        };

        let due = {
            let mut calls = lock(calls);
            calls.retain(|id, _| state.executor(ExecutorId(*id)).is_some());

            // Those that were never called come first, and then those that have waited longest.
            let last_call = |executor: &pb::Executor| calls.get(&executor.id);
            let is_fresh = |(at, result): &(Instant, ExecutorEvidence)| {
                result.failure.is_none() && at.elapsed() < DOCTOR_PROBE_PERIOD
            };
            let mut due = Vec::from_iter(state.executors().filter(|it| !last_call(it).is_some_and(is_fresh)));
            due.sort_by_key(|it| last_call(it).map(|(at, _)| *at));
            due.truncate(DOCTOR_EXECUTORS);
            due
        };
        let results = join_all(Vec::from_iter(due.iter().map(|executor| self.call_executor(executor)))).await;

        let mut calls = lock(calls);
        calls.extend(
            due.iter().zip(results).map(|(executor, result)| (executor.id, (Instant::now(), result))),
        );
        calls.iter().map(|(id, (_, result))| (*id, result.clone())).collect()
    }

    async fn call_executor(&self, executor: &pb::Executor) -> ExecutorEvidence {
        let mut evidence = ExecutorEvidence::default();
        let call = async {
            match &self.security.to_executors {
                // A new connection, because an open one keeps the certificate that it began with.
                Some(tls) => tls.certificate_at(&executor.address).await.map(Some),
                None => self.read_nothing(executor).await.map(|()| None),
            }
        };

        match timeout(CALL_TIMEOUT * 2, call).await {
            Some(Ok(Some((name, ends_ms)))) if role_of(&name).is_none() => {
                evidence.certificate_ends_ms = Some(ends_ms);
            }
            Some(Ok(_)) => {}
            Some(Err(failure)) => evidence.failure = Some(failure),
            None => evidence.failure = Some("no answer in time".to_owned()),
        }
        evidence
    }

    /// Asks for the output of no attempt. The right executor refuses that as invalid.
    async fn read_nothing(&self, executor: &pb::Executor) -> Result<(), String> {
        let mut client = ExecutorOutputClient::new(self.api.channels.get(&executor.address)?);
        let request = pb::ReadOutputRequest { executor: executor.id, ..Default::default() };

        let Err(status) = client.read(request).await else { return Ok(()) };
        match refusal_of(&status).map(|refusal| refusal.code()) {
            Some(pb::RefusalCode::Precondition) => Err("another executor answers there".to_owned()),
            Some(_) => Ok(()),
            None => Err(describe(&status)),
        }
    }
}
