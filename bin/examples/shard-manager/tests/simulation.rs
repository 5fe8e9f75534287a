//! Simulated servers of the shard manager, and what must hold for them.

use quorate_application::View;
use quorate_sim::application::{Outcome, Request, Sandbox, Simulation, Turn, Workload};
use shard_manager::{Command, Grant, LEASE, Orders, Rejection, SERVING_TIME, Server, Shard, ShardManager};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

#[derive(Default)]
struct Servers {
    /// For each client: its last orders, and until when it may serve.
    orders: BTreeMap<usize, (Orders, Duration)>,
    /// For each shard: the highest epoch with which it was served.
    epochs: BTreeMap<u32, u64>,
}

impl Workload for Servers {
    type Application = ShardManager;

    fn next(&mut self, turn: &mut Turn<'_>) -> Option<Request<ShardManager>> {
        let to_release = self.orders.get_mut(&turn.client()).and_then(|(orders, _)| orders.release.pop());

        Some(Request::Command(match (to_release, turn.random(0..10)) {
            (Some(grant), _) => Command::Release(grant),
            (None, 0) => Command::Grow(turn.random(1..12) as u32),
            (None, _) => Command::Heartbeat(format!("server-{}", turn.client())),
        }))
    }

    fn replied(&mut self, turn: &Turn<'_>, command: Command, outcome: Outcome<Orders, Rejection>) {
        let (Command::Heartbeat(_), Outcome::Done(orders)) = (command, outcome) else { return };
        let until = turn.sent() + SERVING_TIME;
        self.orders.remove(&turn.client());

        for Grant { shard, epoch } in orders.serve.iter().filter(|_| turn.now() < until) {
            for (other, (theirs, _)) in self.orders.iter().filter(|(_, (_, until))| turn.now() < *until) {
                assert!(
                    theirs.serve.iter().all(|it| it.shard != *shard),
                    "client {other} still serves shard {shard}"
                );
            }

            let highest = self.epochs.entry(*shard).or_default();
            assert!(*epoch >= *highest, "shard {shard} goes back from epoch {highest} to {epoch}");
            *highest = *epoch;
        }
        self.orders.insert(turn.client(), (orders, until));
    }

    fn check(&mut self, state: &View<'_>, _now: Duration) {
        let has_servers = state.iter::<Server>().next().is_some();

        for (number, shard) in state.iter::<Shard>() {
            match shard.owner {
                Some(owner) => assert!(state.has_lease(&owner), "the owner of shard {number} has no lease"),
                None => assert!(!has_servers, "shard {number} is free, although there are servers"),
            }
        }
    }

    fn finish(&mut self, state: &View<'_>) {
        assert_eq!(state.iter::<Server>().count(), 0, "servers that have stopped are removed");
    }
}

#[test]
fn no_shard_is_served_twice() {
    Simulation::of::<Servers>().seeds(0..20).run();
}

fn fuzz_target(data: &[u8]) {
    quorate_sim::application::fuzz::<Servers>(data);
}

#[test]
fn no_fuzzed_input_has_a_shard_served_twice() {
    for seed in 0..50 {
        let byte = |at| BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, at)) as u8;
        fuzz_target(&Vec::from_iter((0..400).map(byte)));
    }
}

fn heartbeat(sandbox: &mut Sandbox<ShardManager>, server: &str) -> Orders {
    sandbox.command(&Command::Heartbeat(server.to_owned())).expect("a heartbeat is never rejected")
}

#[test]
fn a_shard_is_free_when_its_lease_ends() {
    let mut sandbox = Sandbox::<ShardManager>::new();
    sandbox.command(&Command::Grow(1)).unwrap();
    sandbox.command(&Command::Heartbeat("a".into())).unwrap();

    sandbox.advance(LEASE / 2);
    assert_eq!(sandbox.query(&0).unwrap().owner.as_deref(), Some("a"));
    sandbox.advance(LEASE / 2);
    assert_eq!(sandbox.query(&0).unwrap().owner, None);
}

#[test]
fn a_new_server_gets_a_shard_only_after_its_release() {
    let mut sandbox = Sandbox::<ShardManager>::new();
    sandbox.command(&Command::Grow(2)).unwrap();
    assert_eq!(heartbeat(&mut sandbox, "a").serve.len(), 2);
    assert_eq!(heartbeat(&mut sandbox, "b"), Orders::default());

    let [old] = heartbeat(&mut sandbox, "a").release[..] else { panic!("one shard is to move") };
    sandbox.command(&Command::Release(old)).unwrap();
    let [new] = heartbeat(&mut sandbox, "b").serve[..] else { panic!("one shard has moved") };

    assert!(new.shard == old.shard && new.epoch > old.epoch);
    assert_eq!(sandbox.command(&Command::Release(old)), Err(Rejection::StaleEpoch));
}

#[test]
fn after_a_restore_nothing_is_served_for_one_lease() {
    let mut sandbox = Sandbox::<ShardManager>::new();
    sandbox.command(&Command::Grow(1)).unwrap();
    let before = heartbeat(&mut sandbox, "a").serve[0];

    sandbox.restore();
    sandbox.advance(LEASE / 2);
    assert_eq!(heartbeat(&mut sandbox, "a"), Orders::default());
    sandbox.advance(LEASE / 2);
    assert!(heartbeat(&mut sandbox, "a").serve[0].epoch > before.epoch + 1_000_000);
}
