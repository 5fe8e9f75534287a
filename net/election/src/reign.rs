//! The right to work as the leader.

use crate::{
    Etcd,
    client::{delivery_of, words},
    members::Delivery,
    now,
    view::View,
};
use quorate_base::{key_error::KeyError, types::Time};
use quorate_election_core as election;
use quorate_proto::etcd::{TxnRequest, TxnResponse};
use tokio::sync::{oneshot, watch};
use tonic::{Code, Status};

/// This member's right to lead. Dropping the value says that the leader's work has stopped, and gives the key up; so share it,
/// in an `Arc`, with all that works for the leader.
#[derive(Debug)]
pub struct Leadership {
    pub(crate) fence: election::Leadership,
    pub(crate) etcd: Etcd,
    pub(crate) view: watch::Receiver<View>,
    /// Dropping this sender tells the driver that the work has stopped.
    pub(crate) _held: oneshot::Sender<()>,
}

/// Why a guarded transaction has no result.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Nothing was applied.
    #[error("this member does not lead any more")]
    NotLeader,
    /// etcd has refused the transaction, and applied nothing.
    #[error("{}", words(.0))]
    Refused(Status),
    /// The transaction may have been applied, or may still be, but only within this leadership. That includes "database space
    /// exceeded": etcd applies the transaction that fills the database.
    #[error("{}", words(.0))]
    Unknown(Status),
}

impl Leadership {
    /// The fencing token: each later leadership has a higher one. Other stores can refuse a write whose token is lower than one
    /// that they have seen.
    #[must_use]
    pub const fn token(&self) -> i64 {
        self.fence.token
    }

    /// Nobody else leads before this time, in nanoseconds of `CLOCK_BOOTTIME` on Linux. It moves on with each renewal.
    #[must_use]
    pub fn until(&self) -> Time {
        self.view.borrow().watcher.reign().map_or_else(Time::default, |reign| reign.until)
    }

    /// Whether [`Leadership::until`] is still to come. The process may be paused right after this answer.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        now() < self.until()
    }

    /// Resolves with the new time when [`Leadership::until`] differs from `from`.
    pub async fn renewed(&self, from: Time) -> Time {
        let differs = |view: &View| view.watcher.reign().is_none_or(|reign| reign.until != from);
        let is_driven = self.view.clone().wait_for(differs).await.is_ok();
        if is_driven { self.until() } else { std::future::pending().await }
    }

    /// Resolves when the work has to stop.
    pub async fn ending(&self) {
        let ends = |view: &View| !view.watcher.leader(now()).is_some_and(|leader| leader.is_local);
        drop(self.view.clone().wait_for(ends).await);
    }

    /// Sends a transaction, once. It is applied only while this leadership lasts, however long the process or the request was
    /// held up.
    ///
    /// # Errors
    /// The leadership is over, or etcd did not apply or did not answer the transaction.
    pub async fn guarded(&self, transaction: TxnRequest) -> Result<TxnResponse, WriteError> {
        self.deliver(delivery_of(&transaction), transaction).await
    }

    /// Like [`guarded`](Self::guarded), for a transaction that does no harm if it is applied again, also after this has returned.
    /// If a member of the etcd hangs or fails, it is sent to another as well.
    ///
    /// # Errors
    /// As [`guarded`](Self::guarded), but each error is about one delivery only.
    pub async fn guarded_repeatable(&self, transaction: TxnRequest) -> Result<TxnResponse, WriteError> {
        self.deliver(Delivery::Repeatable, transaction).await
    }

    async fn deliver(&self, delivery: Delivery, transaction: TxnRequest) -> Result<TxnResponse, WriteError> {
        let answer =
            self.etcd.deliver(&self.fence.fenced(transaction), delivery).await.map_err(WriteError::of)?;
        election::Leadership::outcome(answer).ok_or(WriteError::NotLeader)
    }
}

impl WriteError {
    fn of(status: Status) -> Self {
        match status.code() {
            _ if KeyError::of(status.message()) == Some(KeyError::NoSpace) => Self::Unknown(status),
            Code::InvalidArgument
            | Code::NotFound
            | Code::OutOfRange
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::ResourceExhausted => Self::Refused(status),
            _ => Self::Unknown(status),
        }
    }
}
