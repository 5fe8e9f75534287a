//! Which member of the etcd gets a call, and when another one does.
//!
//! A member is used until it fails or hangs. A wait alone does not tell a hung member from a slow cluster, so a call that is late has
//! all members read a key: a member hangs if another does that much sooner.

use crate::{
    Channel,
    login::{Connection, Login, Token},
    now,
};
use futures::{StreamExt as _, TryFutureExt as _, stream::FuturesUnordered};
use quorate_base::key_error::KeyError;
use quorate_election_core::PATIENCE;
use quorate_proto::etcd::{RangeRequest, kv_client::KvClient};
use std::{
    error::Error,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// After this time without an answer, the members are compared.
const LATE: Duration = Duration::from_millis(150);
/// A member hangs if it takes twice as long as another, and this much more.
const LEEWAY: Duration = Duration::from_millis(100);
/// A wait of this length may be one for the etcd's election.
const ELECTION: Duration = Duration::from_millis(500);
/// What `etcdctl endpoint health` reads too.
const PROBED_KEY: &str = "health";

/// Whether a call may reach the etcd more than once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    AtMostOnce,
    Repeatable,
    /// Repeatable, and never lost with a leader. So it is not sent again to a member that is only slow with it.
    Read,
}

pub(crate) struct Members {
    pub(crate) channels: Vec<Channel>,
    /// The index of the channel in use.
    current: AtomicUsize,
    login: Login,
}

/// A call without an answer. Its caller may give it up at any time, so what follows from that is done when this is dropped.
struct Unanswered<'a> {
    members: &'a Members,
    member: usize,
    token: Option<Token>,
    is_answered: bool,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }

        self.members.leave(self.member);
        // A token names an index of etcd's log. After a restore, each call with it waits until the log is that long again.
        if let Some(token) = &self.token {
            self.members.login.forget(token);
        }
    }
}

impl Members {
    pub(crate) fn new(channels: Vec<Channel>, login: Login) -> Self {
        debug_assert!(!channels.is_empty());
        Self { channels, current: AtomicUsize::new(0), login }
    }

    /// The member in use, with the present token. `None`: there has to be a login first.
    pub(crate) fn connection(&self) -> Option<Connection> {
        Some(self.login.token()?.on(&self.channels[self.current.load(Relaxed)]))
    }

    /// Makes a call, at as many members as its delivery allows and as it takes, and for 5 s at most.
    pub(crate) async fn call<T, F: Future<Output = Result<T, Status>>>(
        &self,
        delivery: Delivery,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        self.call_within(*PATIENCE.end(), delivery, call).await
    }

    pub(crate) async fn call_within<T, F: Future<Output = Result<T, Status>>>(
        &self,
        patience: Duration,
        delivery: Delivery,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        let member = self.current.load(Relaxed);
        let mut open = Unanswered { members: self, member, token: self.login.token(), is_answered: false };

        let answer = timeout(patience, self.call_from(member, delivery, call)).await;
        open.is_answered = answer.is_ok();
        answer.map_err(|_| Status::deadline_exceeded(format!("no answer within {patience:?}")))?
    }

    /// A try at a member that seems to hang is not given up: a large message on a slow link looks the same.
    async fn call_from<T, F: Future<Output = Result<T, Status>>>(
        &self,
        mut member: usize,
        delivery: Delivery,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        let call = &|connection| call(connection).map_err(with_its_code);
        let try_at =
            |member: usize| async move { (member, self.login.call(&self.channels[member], call).await) };
        let mut tries = FuturesUnordered::from_iter([try_at(member)]);
        let mut spare = self.channels.len() - 1;

        loop {
            tokio::select! {
                biased;
                Some((from, answer)) = tries.next() => {
                    let status = match answer {
                        Err(status) if !is_same_everywhere(&status) => status,
                        answer => return answer,
                    };
                    member = self.leave(from);

                    let may_repeat = delivery != Delivery::AtMostOnce && is_outage(&status);
                    if !may_repeat && !is_turned_away(&status) {
                        return Err(status);
                    }
                    if spare == 0 && tries.is_empty() {
                        // etcd's code for a learner would say that the call itself is wrong.
                        return Err(if is_of_learner(&status) { Status::unavailable(status.message()) } else { status });
                    }
                }
                other = self.second_choice(member, delivery), if spare > 0 => {
                    _ = self.current.compare_exchange(member, other, Relaxed, Relaxed);
                    member = other;
                    if delivery == Delivery::AtMostOnce {
                        spare = 0;
                    }
                }
            }

            if spare > 0 {
                spare -= 1;
                tries.push(try_at(member));
            }
        }
    }

    /// Returns the member after this one. Later calls go there, unless another call has chosen since.
    fn leave(&self, member: usize) -> usize {
        let next = (member + 1) % self.channels.len();
        _ = self.current.compare_exchange(member, next, Relaxed, Relaxed);
        next
    }

    /// Resolves with the member for another try: one that serves while this one hangs, or this one if it serves and still does not
    /// answer. It may have forwarded the call to a leader that hung.
    async fn second_choice(&self, member: usize, delivery: Delivery) -> usize {
        let asked = now();
        let mut pause = LATE;

        loop {
            sleep(pause).await;
            pause *= 2;

            let begun = now();
            let others = (0..self.channels.len()).filter(|other| *other != member);
            let mut probes = FuturesUnordered::from_iter(others.map(|other| self.serving(other)));
            let outrun = async {
                let other = probes.next().await;
                sleep(now().since(begun).min(ELECTION) + LEEWAY).await;
                other
            };

            tokio::select! {
                biased;
                _ = self.serving(member) => if delivery != Delivery::Read && now().since(asked) >= ELECTION {
                    sleep(LEEWAY).await;
                    return member;
                },
                Some(other) = outrun => return other,
            }
        }
    }

    /// Resolves when a member has made a linearizable read. A refusal counts too: etcd looks at the user only after it has caught up.
    async fn serving(&self, member: usize) -> usize {
        let mut keys = KvClient::new(Token::default().on(&self.channels[member]));
        let read = RangeRequest { count_only: true, ..RangeRequest::of(PROBED_KEY) };

        while keys.range(read.clone()).await.is_err_and(|status| is_outage(&status) || is_of_learner(&status))
        {
            sleep(LATE).await;
        }
        member
    }
}

/// What has led to an error on this side of the connection, from the outside in.
pub(crate) fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |error| (*error).source())
}

/// Gives an error its code back. etcd's proxy passes on only the text.
fn with_its_code(status: Status) -> Status {
    let code = match KeyError::of(status.message()) {
        _ if status.code() != Code::Unknown => return status,
        Some(
            KeyError::TooLarge | KeyError::TooManyOperations | KeyError::DuplicateKey | KeyError::EmptyKey,
        ) => Code::InvalidArgument,
        Some(KeyError::Compacted | KeyError::FutureRevision) => Code::OutOfRange,
        Some(KeyError::LeaseNotFound) => Code::NotFound,
        Some(KeyError::Denied) => Code::PermissionDenied,
        _ => return status,
    };
    Status::new(code, status.message())
}

/// Whether every member would refuse the call so.
fn is_same_everywhere(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::InvalidArgument | Code::NotFound | Code::OutOfRange | Code::PermissionDenied
    )
}

/// Whether the member or the connection has failed. The call may have been applied.
fn is_outage(status: &Status) -> bool {
    status.code() == Code::Unavailable || status.source().is_some()
}

/// Whether the call has surely not been applied, and another member may take it.
fn is_turned_away(status: &Status) -> bool {
    is_of_learner(status) || causes(status).any(<dyn Error>::is::<tonic::ConnectError>)
}

fn is_of_learner(status: &Status) -> bool {
    status.message() == "etcdserver: rpc not supported for learner"
}
