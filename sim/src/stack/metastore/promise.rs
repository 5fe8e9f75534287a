//! While a majority of the masters and of their etcd is well, no task, lock or reign is lost. No two holders ever work at once.
//!
//! Two users take turns with a lock of the masters, and two with an election in the etcd. Times are true nanoseconds.

use super::{TTL, access};
use crate::{
    oracle::Invariant,
    plan::FaultKind,
    stack::{MILLISECOND, SECOND, Simulation, World, clients::connect, etcd::logins::usual_login},
};
use bytes::Bytes;
use quorate_core::types::Time;
use quorate_election::{Config, Election, Leadership, Member};
use quorate_net::{
    ClientOptions,
    client::LockError,
    rt::{random, select, spawn},
};
use quorate_proto::etcd::{PutRequest, TxnRequest};
use std::sync::Arc;

/// How often the users look, and how long a leader rests between two writes, in milliseconds.
const LOOK_MS: u64 = 100;
/// How long after a time without a majority something may still be lost: a lease, and the wait for one answer.
const AFTERMATH: u64 = (TTL as u64 + 5) * SECOND;
/// How long after the faults a leader writes again, at the latest. A candidate that has led often rests for three leases.
const REIGN_WITHIN: u64 = 5 * TTL as u64 * SECOND;
/// More than fits into a request of an etcd with a low limit.
const LARGE_VALUE_BYTES: usize = 12_000;

#[derive(Default)]
pub(super) struct Promise {
    /// Whether a majority of the masters has run yet.
    has_begun: bool,
    /// When none ran for the last time since.
    masters_down_at: Option<u64>,
    /// The candidate that works as the leader.
    reigning: Option<&'static str>,
    /// When a leader's write was last answered.
    written_at: u64,
}

fn config(candidate: &str) -> Config {
    Config::new("service", Member::new(candidate, "")).with_ttl(TTL)
}

impl World {
    fn is_etcd_well(&mut self) -> bool {
        // Any other fault may keep a user from a majority.
        let only_crashes = self.plan.faults.iter().all(|fault| matches!(fault.kind, FaultKind::Crash { .. }));
        let down_until = self.etcd().down_until;
        only_crashes && (down_until == 0 || self.time() > down_until + AFTERMATH)
    }

    fn are_both_well(&mut self) -> bool {
        let down_at = self.metastore().promise.masters_down_at;
        self.is_etcd_well() && !self.settling && down_at.is_none_or(|at| self.time() > at + AFTERMATH)
    }

    /// Judges a master that has stopped by itself. `is_ousted`: it says that its lease has ended.
    pub(super) fn master_stopped(&mut self, place: usize, reason: &str, is_ousted: bool) {
        self.tell_master(place, "stopped", || reason.to_owned());
        self.count("a master has lost its lease");

        let is_excused = is_ousted && !self.is_etcd_well();
        self.ledger.check(Invariant::NothingLost, is_excused, || format!("node {}: {reason}", place + 1));
    }

    /// Checks that no executor's lease has ended, which kills its tasks.
    fn check_tasks(&mut self) {
        let now = self.time();
        let has_majority =
            2 * self.masters.iter().filter(|it| it.handle.is_some()).count() > self.masters.len();
        let promise = &mut self.metastore().promise;
        promise.has_begun |= has_majority;
        if promise.has_begun && !has_majority {
            promise.masters_down_at = Some(now);
        }

        if self.are_both_well() {
            let lapsed = self
                .executors
                .iter()
                .position(|it| it.lease_until > Time(0) && it.lease_until < it.clock.local(now));
            self.ledger.check(Invariant::NothingLost, lapsed.is_none(), || {
                format!("the lease of the executor on machine {lapsed:?} has ended")
            });
        }
    }

    /// Checks how long a call has taken so far.
    fn check_wait(&mut self, begun: u64) {
        let now = self.time();
        let etcd = self.etcd();

        let mut deadline = begun + SECOND;
        if etcd.leaderless_until > begun {
            deadline = etcd.leaderless_until + 1_500 * MILLISECOND;
        }
        // A refusal, a login, a comparison of the members, and the call itself.
        if etcd.slow_until > begun {
            deadline += 5 * etcd.slowest_ms * MILLISECOND;
        }

        if self.is_etcd_well() {
            self.ledger.check(Invariant::HangPassed, now <= deadline, || {
                format!("a call of the etcd has taken {} ms", (now - begun) / MILLISECOND)
            });
        }
    }
}

impl Simulation {
    pub(super) async fn watch_tasks(self) {
        while !self.world().settling {
            self.world().check_tasks();
            self.wait_ms(LOOK_MS).await;
        }
    }

    /// Works under a lock again and again, until the faults are over.
    pub(super) async fn take_turns_with_lock(self) {
        let login = usual_login(&self.world().plan);
        let client = connect(&self, &ClientOptions::default(), login);
        let end = self.world().plan.duration_ms * MILLISECOND;

        while self.now() < end {
            self.wait_ms(10 * LOOK_MS).await;
            let work = async |held| {
                let held = Arc::new(held);
                self.world().begin_locked_work(&held);
                let _written = client.put("external/turn", format!("{:<LARGE_VALUE_BYTES$}", random())).await;
                self.wait_ms(random() % 12_000).await;
            };
            let ended = client
                .with_lock("external/lock".into(), Bytes::new(), TTL.into(), self.until(end), work)
                .await;

            let mut world = self.world();
            if world.are_both_well() {
                // An error of the client comes before the lock is held.
                let is_kept = matches!(ended, Ok(_) | Err(LockError::Client(_)));
                world.ledger.check(Invariant::NothingLost, is_kept, || format!("a lock: {ended:?}"));
            }
        }
    }

    /// Has one new client after the other ask who leads. Each meets all members as they are, and asks only once.
    pub(super) async fn send_visitors(self) {
        while !self.world().settling {
            self.wait_ms(3 * LOOK_MS).await;
            spawn(self.clone().visit());
        }
    }

    async fn visit(self) {
        let begun = self.now();
        let leader = access().client().expect("the addresses are valid").leader(&config("visitor")).await;

        let mut world = self.world();
        world.check_wait(begun);
        // It gives up if even its new token has ended.
        if world.is_etcd_well() && world.etcd().tokens_ended_at < begun {
            world.ledger.check(Invariant::HangPassed, leader.is_ok(), || format!("a visitor: {leader:?}"));
        }
    }

    /// Leads for a while, whenever it is elected.
    pub(super) async fn campaign(self, name: &'static str) {
        let etcd = access().client().expect("the addresses are valid");
        let mut election = Election::join(etcd, config(name)).expect("the settings are the defaults");

        loop {
            let leadership = election.elected().await;
            {
                let mut world = self.world();
                world.event(name, "reigns", || leadership.token().to_string());
                let other = world.metastore().promise.reigning.replace(name);
                world.ledger.check(Invariant::ActsAlone, other.is_none(), || {
                    format!("{name} leads beside {other:?}")
                });
            }

            let is_kept = select! {
                biased;
                () = leadership.ending() => false,
                () = self.reign(&leadership) => true,
            };

            let mut world = self.world();
            world.metastore().promise.reigning = None;
            if world.is_etcd_well() {
                world.ledger.check(Invariant::NothingLost, is_kept, || format!("{name} has lost its reign"));
            }
        }
    }

    async fn reign(&self, leadership: &Leadership) {
        for _ in 0..30 + random() % 100 {
            self.wait_ms(LOOK_MS + random() % (4 * LOOK_MS)).await;

            let begun = self.now();
            while leadership.guarded_repeatable(TxnRequest::of(PutRequest::of("plan", ""))).await.is_err() {
                self.world().check_wait(begun);
                self.wait_ms(LOOK_MS).await;
            }

            let mut world = self.world();
            world.check_wait(begun);
            world.metastore().promise.written_at = self.now();
        }
    }

    /// Checks that some candidate leads and writes after the faults, if the plan has a metastore.
    pub(in crate::stack) async fn await_reign(&self) {
        let end = self.world().plan.duration_ms * MILLISECOND;
        let is_awaited = || self.world().metastore.as_ref().is_some_and(|it| it.promise.written_at < end);

        while is_awaited() {
            if self.now() > end + REIGN_WITHIN {
                return self.world().fail(Invariant::Liveness, "no leader writes to the etcd".to_owned());
            }
            self.wait_ms(LOOK_MS).await;
        }
    }
}
