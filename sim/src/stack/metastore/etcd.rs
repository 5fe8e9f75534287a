//! The model etcd: three voters and a learner, with logins and limits. Errors have the words of etcd 3.5, and times are true nanoseconds.

use super::keys::Keys;
use crate::{plan::EtcdTrouble, stack::MILLISECOND};
use quorate_core::random::Rng;
use quorate_proto::{
    etcd::{TxnRequest, TxnResponse, request_op::Request},
    wire::Wire as _,
};
use std::ops::Range;
use tonic::Status;

const VOTERS: usize = 3;
pub(super) const LEARNER: usize = VOTERS;
pub(super) const MEMBERS: usize = VOTERS + 1;

#[derive(Default)]
pub(in crate::stack) struct Etcd {
    pub(super) keys: Keys,
    max_request_bytes: usize,
    max_txn_ops: usize,

    has_logins: bool,
    /// Tokens are numbered. This is the last one.
    issued: u64,
    /// The tokens up to this one have ended.
    ended: u64,
    pub(super) tokens_ended_at: u64,
    /// The tokens up to this one are from before a restore.
    restored: u64,

    leader: usize,
    pub(super) hung_until: [u64; MEMBERS],
    pub(super) leaderless_until: u64,
    /// Until when it has had no majority.
    pub(super) down_until: u64,
    pub(super) slow_until: u64,
    /// How long an answer takes while it is slow, in milliseconds.
    pub(super) slowest_ms: u64,
}

pub(super) fn writes(transaction: &TxnRequest) -> bool {
    transaction.has(&|operation| !matches!(operation, Request::RequestRange(_)))
}

/// The operations of a transaction, as etcd counts them: the longest list, and that of each nested transaction on top.
fn operations(TxnRequest { compare, success, failure }: &TxnRequest) -> usize {
    let nested = success.iter().chain(failure).map(|operation| match &operation.request {
        Some(Request::RequestTxn(nested)) => operations(nested),
        _ => 0,
    });
    compare.len().max(success.len()).max(failure.len()) + nested.max().unwrap_or(0)
}

impl Etcd {
    pub(super) fn new(slowest_ms: u64, draws: &mut Rng) -> Self {
        Self {
            max_request_bytes: [10_000, 1_536 << 10][draws.range(0, 1) as usize],
            max_txn_ops: [8, 128][draws.range(0, 1) as usize],
            has_logins: draws.range(0, 3) > 0,
            slowest_ms,
            ..Self::default()
        }
    }

    pub(in crate::stack) fn suffer(&mut self, trouble: EtcdTrouble, during: Range<u64>, draws: &mut Rng) {
        self.keys.expire(during.start);
        let follower = (self.leader + draws.range(1, 2) as usize) % VOTERS;
        let one_hangs = self.hung_until.iter().any(|until| *until > during.start);

        match trouble {
            EtcdTrouble::Slow => self.slow_until = during.end,
            EtcdTrouble::TokensEnd => {
                self.ended = self.issued;
                self.tokens_ended_at = during.start;
            }
            EtcdTrouble::FollowerHangs if !one_hangs => self.hung_until[follower] = during.end,
            EtcdTrouble::LeaderHangs if !one_hangs => {
                self.hung_until[self.leader] = during.end;
                self.elect(follower, during.start + draws.range(1_000, 2_000) * MILLISECOND);
            }
            EtcdTrouble::FollowerHangs
            | EtcdTrouble::LeaderHangs
            | EtcdTrouble::Outage
            | EtcdTrouble::Restore => {
                self.down_until = self.down_until.max(during.end);
                self.hung_until = [self.down_until; MEMBERS];
                self.elect(follower, self.down_until);

                if trouble == EtcdTrouble::Restore {
                    self.restored = self.issued;
                }
            }
        }
    }

    fn elect(&mut self, member: usize, at: u64) {
        self.leader = member;
        self.leaderless_until = at;
        self.keys.renew_all(at);
    }

    pub(super) fn log_in(&mut self) -> Result<u64, Status> {
        if !self.has_logins {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }

        self.issued += 1;
        Ok(self.issued)
    }

    /// Whether a token names an index that the log has not reached, so that its call waits.
    pub(super) fn is_ahead(&self, token: Option<u64>) -> bool {
        token.is_some_and(|token| token <= self.restored)
    }

    pub(super) fn admit(&self, token: Option<u64>) -> Result<(), Status> {
        match token {
            None if self.has_logins => Err(Status::invalid_argument("etcdserver: user name is empty")),
            Some(token) if token <= self.ended => {
                Err(Status::unauthenticated("etcdserver: invalid auth token"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn transact(&mut self, transaction: &TxnRequest) -> Result<TxnResponse, Status> {
        if operations(transaction) > self.max_txn_ops {
            return Err(Status::invalid_argument("etcdserver: too many operations in txn request"));
        }
        if transaction.encoded_len() > self.max_request_bytes {
            return Err(Status::invalid_argument("etcdserver: request is too large"));
        }
        self.keys
            .transact(transaction)
            .ok_or_else(|| Status::not_found("etcdserver: requested lease not found"))
    }
}
