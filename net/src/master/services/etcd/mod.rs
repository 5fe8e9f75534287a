//! etcd's v3 API on the client port. These modules only translate: the rules about keys are in the core.
//!
//! `methods` lists the calls. Each takes and returns protobuf bytes, which the port carries as gRPC or as JSON. They are not
//! services that tonic generates, because those encode a whole answer before they send any of it, and a range may have gigabytes.

mod auth;
mod batches;
mod cluster;
mod defragment;
mod kv;
mod lease;
mod lock;
mod maintenance;
pub(super) mod methods;
mod pages;
pub(super) mod probes;
mod puts;
mod renewals;
mod watch;

pub use cluster::{address_of_url, unknown_address};

use super::{Api, logins::Logins, operations::Operations};
use crate::{
    errors::grpc_code,
    master::{messages::Asked, passwords::Scheme, quotas::CallerQuota, view::Standing},
    shared::{
        limits::{
            ETCD_CATCH_UP, ETCD_LEADERLESS, ETCD_OVERHEAD_BYTES, ETCD_PROGRESS, ETCD_RETRY, ETCD_TIMEOUT,
            LARGE_ANSWERS, SPARE_KEEP_ALIVES,
        },
        rt::{self, Duration, Instant, Semaphore, select, timeout},
    },
};
use batches::Batches;
use pb::{RefusalCode, RefusalReason};
use quorate_core::{
    key_error::KeyError,
    level::KEYS_LEVEL,
    limits::{LARGE_REQUEST_BYTES, REQUEST_BYTES},
    node::Refused,
    state::{Rights, State},
};
use quorate_proto::{
    calls::Call,
    etcd::{LeaseKeepAliveResponse, ResponseHeader},
    v1 as pb, v2,
    wire::Wire as _,
};
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use tonic::{Code, Status};

/// The version of etcd whose behaviour clients may expect. Kubernetes decides by it which features it uses.
pub const ETCD_VERSION: &str = "3.6.0";

pub(super) type Answer<T> = Result<T, Status>;

/// The etcd services of one master, for one caller.
#[derive(Debug)]
pub struct Etcd {
    api: Api,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The highest index of an answer that came through this master.
    answered: AtomicU64,
    /// Limits the large answers that are computed on other threads at the same time.
    large_answers: Arc<Semaphore>,
    progress_period: OnceLock<Duration>,
    request_bytes: OnceLock<usize>,
    operations: Operations,
    watch_pace: watch::Pace,
    renewals: Batches<i64, LeaseKeepAliveResponse>,
    spare_keep_alives: Arc<Semaphore>,
    puts: Batches<v2::BatchedPut, i64>,
    logins: Arc<Logins>,
    has_tls: PortsWithTls,
}

/// Which ports of this master have TLS. This decides the scheme of the members' URLs.
#[derive(Clone, Copy, Debug)]
pub(super) struct PortsWithTls {
    pub(super) peers: bool,
    pub(super) clients: bool,
}

/// Whether a request is sent again when nobody knows if it was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repeat {
    Harmless,
    Never,
    /// Not even when it has reached no log: the caller sees to that.
    ByCaller,
}

pub(super) fn error(error: KeyError) -> Status {
    status(error)
}

/// A refusal with the code and the text that etcd has for it.
pub(super) fn status(refused: impl Into<Refused>) -> Status {
    let Refused { refusal, reason } = refused.into();
    let known = match reason {
        RefusalReason::NoSpace => Some(KeyError::NoSpace),
        RefusalReason::Busy => Some(KeyError::TooManyRequests),
        RefusalReason::NotProposed | RefusalReason::Unspecified => KeyError::of(&refusal.message),
    };

    match (known, refusal.code()) {
        (Some(KeyError::Compacted | KeyError::FutureRevision | KeyError::LeaseTooLong), _) => {
            Status::new(Code::OutOfRange, refusal.message)
        }
        (Some(error @ (KeyError::NoUser | KeyError::WrongPassword)), _) => {
            Status::invalid_argument(error.text())
        }
        (Some(error), code) => Status::new(grpc_code(code), error.text()),
        (None, code) => Status::new(grpc_code(code), refusal.message),
    }
}

/// Runs work on another thread, once one of `threads` is free.
async fn run_bounded<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Answer<T> {
    let permit = timeout(ETCD_TIMEOUT, Arc::clone(threads).acquire_owned()).await;
    let permit = permit.ok_or_else(|| error(KeyError::TimedOut))?;
    rt::blocking(move || (work(), permit).0).await.ok_or_else(|| error(KeyError::Stopped))
}

impl Etcd {
    pub(super) fn new(api: &Api, logins: Arc<Logins>, has_tls: PortsWithTls) -> Self {
        let (answered, progress_period, request_bytes, operations, watch_pace) = Default::default();
        let large_answers = Arc::new(Semaphore::new(LARGE_ANSWERS));
        Self {
            api: api.as_master(),
            shared: Arc::new(Shared {
                answered,
                large_answers,
                spare_keep_alives: Arc::new(Semaphore::new(SPARE_KEEP_ALIVES)),
                progress_period,
                request_bytes,
                operations,
                watch_pace,
                renewals: Batches::default(),
                puts: Batches::default(),
                logins,
                has_tls,
            }),
        }
    }

    pub(super) fn as_caller(&self, quota: &Arc<CallerQuota>) -> Arc<Self> {
        Arc::new(Self { api: self.api.as_caller(quota), shared: Arc::clone(&self.shared) })
    }

    fn as_master(&self) -> Self {
        Self { api: self.api.as_master(), shared: Arc::clone(&self.shared) }
    }

    /// Checks the caller's rights, for a call that this master answers without a request to its node.
    async fn permit(&self, needs: impl Fn(Rights<'_>) -> Result<(), pb::Refusal>) -> Answer<()> {
        self.api.permit(needs).await.map_err(status)
    }

    /// Sets how often quiet watches that ask for it are told the revision. Only the first call counts.
    pub fn notify_progress_every(&self, period: Duration) {
        self.shared.progress_period.get_or_init(|| period.max(ETCD_PROGRESS.0));
    }

    /// Sets the size of the largest request, up to [`LARGE_REQUEST_BYTES`]. Only the first call counts.
    pub fn take_requests_of(&self, bytes: usize) {
        self.shared.request_bytes.get_or_init(|| bytes.min(LARGE_REQUEST_BYTES));
    }

    fn request_bytes(&self) -> usize {
        self.shared.request_bytes.get().copied().unwrap_or(REQUEST_BYTES)
    }

    /// The size of the largest message that is decoded.
    pub(super) fn message_bytes(&self) -> usize {
        self.request_bytes() + ETCD_OVERHEAD_BYTES
    }

    pub(super) fn operations(&self) -> &Operations {
        &self.shared.operations
    }

    /// Keeps the way back to etcd open: backups are files that etcd restores, and new passwords are hashed with bcrypt at this cost.
    /// Only the first call counts.
    pub fn keep_etcd_formats(&self, bcrypt_cost: u32) {
        self.shared.logins.scheme.get_or_init(|| Scheme::Bcrypt { cost: bcrypt_cost });
    }

    /// Gives no right that etcd refuses: only root sets passwords and reads the status of authentication, and a certificate is no
    /// login at etcd's gateway.
    pub fn keep_etcd_rights(&self) {
        self.api.node.view().is_as_etcd.get_or_init(|| ());
    }

    pub(super) fn keeps_etcd_rights(&self) -> bool {
        self.api.node.view().is_as_etcd.get().is_some()
    }

    fn keeps_etcd_formats(&self) -> bool {
        self.shared.logins.scheme.get().is_some()
    }

    fn standing(&self) -> Standing {
        *self.api.node.view().standing.borrow()
    }

    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let me = self.api.node.identity();
        let raft_term = self.standing().term;
        Some(ResponseHeader { cluster_id: me.cluster.0, member_id: me.node.0, revision, raft_term })
    }

    /// Checks that the feature level allows etcd's API. Waits a moment: a new cluster reaches it right after its first election.
    async fn has_level(&self) -> Answer<()> {
        if self.standing().level < KEYS_LEVEL {
            let mut standing = self.api.node.view().standing.subscribe();
            timeout(ETCD_LEADERLESS, async { drop(standing.wait_for(|it| it.level >= KEYS_LEVEL).await) })
                .await;
        }

        match self.standing() {
            Standing { level: KEYS_LEVEL.., .. } => Ok(()),
            Standing { leaderless: Some(_), .. } => Err(error(KeyError::NoLeader)),
            Standing { level, .. } => Err(Status::unavailable(format!(
                "this master is at feature level {level}, and etcd's API needs {KEYS_LEVEL}: upgrade all masters, or run `quorate level release`"
            ))),
        }
    }

    /// Sends a request to the cluster, and retries through an election, because etcd's clients do not repeat a change.
    async fn ask<C: Call + Clone>(&self, request: &C, repeat: Repeat) -> Result<C::Reply, Refused> {
        self.ask_as::<C>(|| Asked::v1(request.clone()), repeat).await
    }

    /// Like [`ask`](Self::ask), for a request of either package that gets the same reply as `C`.
    async fn ask_as<C: Call>(
        &self,
        request: impl Fn() -> Asked,
        repeat: Repeat,
    ) -> Result<C::Reply, Refused> {
        let until = Instant::now() + ETCD_TIMEOUT;
        let mut pause = ETCD_RETRY.0;
        loop {
            let reason = match self.api.node.request_with_tail(self.api.caller.clone(), request()).await {
                Ok((reply, _)) => {
                    self.shared.answered.fetch_max(reply.index, Relaxed);
                    return reply.body.and_then(C::reply).ok_or_else(|| KeyError::TimedOut.into());
                }
                Err(refused)
                    if repeat == Repeat::ByCaller && refused.reason == RefusalReason::NotProposed =>
                {
                    return Err(refused);
                }
                Err(refused) if refused.refusal.code() == RefusalCode::Unavailable => refused.reason,
                Err(refused) => return Err(refused),
            };

            let mut standing = self.api.node.view().standing.subscribe();
            if self.api.node.lanes().is_closed() || self.standing().serves_nothing {
                return Err(KeyError::Stopped.into());
            }
            // The outcome is unknown. "Leader changed" or "no leader" would be wrong: some clients take these for "not applied".
            if repeat != Repeat::Harmless && reason != RefusalReason::NotProposed {
                return Err(KeyError::TimedOut.into());
            }
            if Instant::now() >= until {
                return Err(KeyError::NoLeader.into());
            }

            timeout(pause, standing.changed()).await;
            pause = (pause * 2).min(ETCD_RETRY.1);
        }
    }

    /// Makes a call on keys. A large answer comes back incomplete, with `cut` set.
    async fn call_briefly(&self, request: &pb::KeysRequest, repeat: Repeat) -> Answer<pb::KeysReply> {
        /// The most that a `ClientRequest` adds.
        const ENVELOPE_BYTES: usize = 8;
        // What a master says about itself must get through under any limit.
        if request.encoded_len() + ENVELOPE_BYTES > self.request_bytes() && !self.api.caller().master {
            return Err(error(KeyError::TooLarge));
        }

        self.has_level().await?;
        if request.is_serializable() {
            self.catch_up(ETCD_CATCH_UP).await;
        }
        let repeat = if request.only_reads() { Repeat::Harmless } else { repeat };
        let reply = self.ask(request, repeat).await.map_err(status)?;
        self.shared.operations.count(&reply);
        Ok(reply)
    }

    /// Makes a call on keys, and returns its whole answer.
    async fn call(&self, request: impl Into<pb::KeysRequest>, repeat: Repeat) -> Answer<pb::KeysReply> {
        let request = request.into();
        let reply = self.call_briefly(&request, repeat).await?;
        if !reply.cut {
            return Ok(reply);
        }

        // Boxed, because the future of every call has the size of its largest branch.
        Box::pin(async move {
            let state = self.state_for(&request).await?;
            self.run_blocking(move || state.complete(&request, &reply)).await?.map_err(status)
        })
        .await
    }

    /// Runs slow work on another thread, at most [`LARGE_ANSWERS`] at a time.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Answer<T> {
        run_bounded(&self.shared.large_answers, work).await
    }

    /// Waits until this master has applied all that it has answered; returns false after `limit`. A follower passes on the
    /// leader's answer before it applies the change, so this wait lets a client see its own writes in local reads, as with etcd.
    async fn catch_up(&self, limit: Duration) -> bool {
        let index = self.shared.answered.load(Relaxed);
        let applied = &self.api.node.view().applied;
        if *applied.borrow() >= index {
            return true;
        }
        timeout(limit, async { drop(applied.subscribe().wait_for(|it| *it >= index).await) }).await.is_some()
    }

    /// This master's state, which may be behind.
    pub(in crate::master) async fn state(&self) -> Answer<State> {
        self.catch_up(ETCD_CATCH_UP).await;
        Ok(self.api.node.snapshot().await.map_err(status)?.state)
    }

    /// This master's state, once that includes all changes that this master has answered.
    async fn fresh_state(&self) -> Answer<State> {
        if self.catch_up(ETCD_TIMEOUT).await { self.state().await } else { Err(error(KeyError::TimedOut)) }
    }

    /// This master's state, once that includes all that was committed before this call.
    async fn newest_state(&self) -> Answer<State> {
        self.ask(&pb::ListMembersRequest { stale: false }, Repeat::Harmless).await.map_err(status)?;
        self.fresh_state().await
    }

    /// The state from which the cut answer to a request is completed.
    async fn state_for(&self, request: &pb::KeysRequest) -> Answer<State> {
        let state = if request.is_serializable() { self.state().await } else { self.fresh_state().await }?;

        // A read is repeated on this state, so the caller's rights are checked against it too.
        if request.only_reads() {
            state.may_ask(self.api.caller(), &request.clone().into()).map_err(status)?;
        }
        Ok(state)
    }

    /// Makes a change that needs a request id, in a session of its own.
    async fn change<C: Call + Clone>(
        &self,
        make: impl FnOnce(Option<pb::RequestId>) -> C,
    ) -> Result<C::Reply, Refused> {
        self.in_session(|id| async move { self.ask(&make(Some(id)), Repeat::Harmless).await }).await?
    }

    /// Opens a session, runs `work` with the session's first request id, and closes the session.
    pub(super) async fn in_session<F: Future>(
        &self,
        work: impl FnOnce(pb::RequestId) -> F,
    ) -> Result<F::Output, Refused> {
        let session = self.ask(&pb::OpenSessionRequest::default(), Repeat::Harmless).await?.session;

        // A task closes the session, so that this also happens if the caller leaves. It acts as the master, since the change may
        // have ended the caller's login.
        let master = self.api.as_master();
        let (working, ended) = rt::oneshot::channel::<()>();
        let closed = rt::spawn(async move {
            _ = ended.await;
            timeout(ETCD_CATCH_UP, master.ask(pb::CloseSessionRequest { session })).await;
        });

        let done = work(pb::RequestId { session, sequence: 1, lowest_open: 1 }).await;
        drop(working);
        _ = closed.await;
        Ok(done)
    }

    /// Resolves when streams have to end, with the status for their clients.
    /// That is never OK, after which a client would not reconnect.
    async fn interrupted(&self, needs_leader: bool) -> Status {
        let mut changes = self.api.node.view().standing.subscribe();
        loop {
            let standing = *changes.borrow_and_update();
            if standing.serves_nothing {
                return error(KeyError::Stopped);
            }

            let since = standing.leaderless.filter(|_| needs_leader);
            select! {
                biased;
                () = self.api.node.stopped() => return error(KeyError::Stopped),
                _ = changes.changed() => {}
                () = rt::sleep_until(since.unwrap_or_else(Instant::now) + ETCD_LEADERLESS), if since.is_some() => {
                    return error(KeyError::NoLeader);
                }
            }
        }
    }
}
