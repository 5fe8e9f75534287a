//! Clients that run work under a lock, as `quorate lock` does. The truth is whether the work still runs.

use super::{SimulatedClient, World};
use crate::oracle::Invariant;
use bytes::Bytes;
use quorate_core::random::Rng;
use quorate_net::{
    client::LockError,
    rt::{Duration, sleep},
};
use quorate_proto::{etcd::LeaderKey, v1 as pb};
use std::sync::{Arc, Weak};

const NAME: Bytes = Bytes::from_static(b"command");
const TTL_SECONDS: i64 = 2;
/// In a healthy cluster a holder notices within this time that its key was deleted.
const NOTICES_WITHIN: Duration = Duration::from_secs(20);

/// The keys of those who have held the lock. Each lives for as long as its work runs.
pub(super) type Holders = Vec<Weak<LeaderKey>>;

impl World {
    /// Notes work that runs until its key is dropped.
    pub(super) fn begin_locked_work(&mut self, held: &Arc<LeaderKey>) {
        self.count("work ran under a lock");
        self.lock_holders.push(Arc::downgrade(held));
        self.check_lock_holders();
    }

    /// Checks that the committed log still has the key of each work that runs. Two works at once would need two oldest keys.
    pub(super) fn check_lock_holders(&mut self) {
        let running: Vec<_> = self.lock_holders.iter().filter_map(Weak::upgrade).collect();
        self.ledger.check(Invariant::LockedWork, running.len() <= 1, || format!("{running:?} run at once"));

        for held in running {
            let key = self.commits.reference.etcd.newest(&held.key);
            self.ledger.check(
                Invariant::LockedWork,
                key.is_some_and(|it| it.create_revision == held.rev),
                || format!("the work of {held:?} runs on, and its key is {key:?}"),
            );
        }
    }
}

impl SimulatedClient {
    /// Waits for the lock, and works for a while. It is interrupted in some cases.
    pub(super) async fn run_locked(&self, draws: &mut Rng) {
        let takes = Duration::from_millis(draws.range(50, 6_000));
        let interrupted = sleep(Duration::from_millis(draws.range(20, 15_000)));

        let work = async |held| {
            let held = Arc::new(held);
            self.simulation.world().event(&self.name, "works", || format!("{held:?}"));
            self.simulation.world().begin_locked_work(&held);
            sleep(takes).await;
        };
        let ended = self.client.with_lock(NAME, Bytes::new(), TTL_SECONDS, interrupted, work).await;

        let mut world = self.simulation.world();
        world.event(&self.name, "unlocked", || format!("{ended:?}"));
        if matches!(ended, Err(LockError::NotRenewed(_))) {
            world.count("a lock was given up with its lease");
        }
    }

    /// If the lock was used, checks that a holder stops when an operator deletes its key.
    pub(super) async fn check_broken_lock(&self) {
        if self.simulation.world().lock_holders.is_empty() {
            return;
        }

        let work = async |held: LeaderKey| {
            sleep(Duration::from_millis(held.rev.unsigned_abs() % 2 * 500)).await;
            let deleted = self.client.call(pb::DeleteRequest { key: held.key, request_id: None }).await;
            sleep(NOTICES_WITHIN).await;
            deleted.is_ok()
        };
        let ended = self.client.with_lock(NAME, Bytes::new(), 60, sleep(3 * NOTICES_WITHIN), work).await;

        self.simulation.world().ledger.check(Invariant::LockedWork, ended != Ok(Some(true)), || {
            "a holder works on long after its key was deleted".to_owned()
        });
    }
}
