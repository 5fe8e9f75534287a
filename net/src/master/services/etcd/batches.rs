//! Calls that reach a master together share one request, and so one entry of the log. None waits for others to come.

use super::{Answer, Etcd};
use crate::shared::rt::{self, lock, oneshot};
use quorate_core::key_error::KeyError;
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, iter, sync::Mutex};
use tonic::{Code, Status};

/// The part of a caller that decides its rights.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Login {
    user: String,
    password_since: u64,
    is_master: bool,
}

impl Login {
    fn of(etcd: &Etcd) -> Self {
        let pb::Caller { user, password_since, master, .. } = etcd.api.caller();
        Self { user: user.clone(), password_since: *password_since, is_master: *master }
    }
}

/// A call that waits for its batch. If this is dropped without an answer, the call sends its request by itself.
pub(super) type Waiter<A> = oneshot::Sender<Answer<A>>;

/// Requests, and the calls that they are of.
pub(super) type Batch<R, A> = (Vec<R>, Vec<Waiter<A>>);

/// The requests that are about to be sent, by their callers. The limits on open calls bound them.
#[derive(Debug, Default)]
pub(super) struct Batches<R, A>(Mutex<BTreeMap<Login, Batch<R, A>>>);

impl<R, A> Batches<R, A> {
    /// Adds a request to those of its caller. The first one starts the task that must [`take`](Self::take) them.
    pub(super) fn join<F>(
        &self,
        etcd: &Etcd,
        request: R,
        task: impl FnOnce() -> F,
    ) -> oneshot::Receiver<Answer<A>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (waiter, answered) = oneshot::channel();
        let mut all = lock(&self.0);
        let (requests, waiters) = all.entry(Login::of(etcd)).or_default();

        if requests.is_empty() {
            rt::spawn(task());
        }
        requests.push(request);
        waiters.push(waiter);
        answered
    }

    /// The caller's requests, in batches of at most `most`. One that would be alone is sent by itself.
    pub(super) async fn take(&self, etcd: &Etcd, most: usize) -> Vec<Batch<R, A>> {
        // The connections that have something to read add their requests first.
        rt::yield_now().await;
        let (requests, waiters) = lock(&self.0).remove(&Login::of(etcd)).unwrap_or_default();

        let mut rest = iter::zip(requests, waiters);
        iter::from_fn(|| (rest.len() > 1).then(|| rest.by_ref().take(most).unzip())).collect()
    }
}

/// Tells all calls of an outcome that may be unknown, or of overload. Any other refusal has changed nothing, and may concern
/// only one of them.
pub(super) fn fail<A>(waiters: Vec<Waiter<A>>, status: &Status) {
    if status.code() == Code::Unavailable || status.message() == KeyError::TooManyRequests.text() {
        waiters.into_iter().for_each(|waiter| _ = waiter.send(Err(status.clone())));
    }
}
