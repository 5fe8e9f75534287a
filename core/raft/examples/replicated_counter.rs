//! A replicated counter on three Raft nodes, with a disk and a network in memory. Its leader crashes and returns.
//!
//! Run it with `cargo run -p quorate-raft --example replicated_counter`.

use quorate_raft::{
    Bytes, Effect, Entry, FlowControl, HardState, Index, LogPosition, Membership, Message, NodeId, Raft,
    RaftStart, Role, Term, Time, Timing, Write,
};
use std::{collections::BTreeMap, time::Duration};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// What survives a crash. A real driver calls `fsync` at the end of `write`.
#[derive(Clone, Default)]
struct Disk {
    hard_state: HardState,
    log: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, write: Write) {
        if let Some(first) = write.entries.first() {
            self.log.retain(|entry| entry.index < first.index);
        }
        self.log.extend(write.entries);
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
    }
}

struct Packet {
    from: NodeId,
    to: NodeId,
    term: Term,
    message: Message,
}

/// A Raft node with its driver and its state machine.
struct Node {
    id: NodeId,
    raft: Raft,
    disk: Disk,
    applied: Index,
    counter: u64,
    /// The tokens of confirmed reads, with the index that must be applied before each is answered.
    reads: BTreeMap<u64, Index>,
}

impl Node {
    fn start(id: NodeId, disk: Disk, now: Time) -> Self {
        let timing = Timing::default();
        let start = RaftStart {
            id,
            membership: Membership::of(MEMBERS),
            timing,
            flow: FlowControl::default(),
            snapshot_rate: 0,
            seed: now.0,
            hard_state: disk.hard_state,
            start: LogPosition::default(),
            entries: disk.log.clone(),
            snapshot: None,
            // Before a crash, the node may have promised its leader not to vote for so long.
            no_vote_until: now + timing.election_min,
        };

        let mut raft = Raft::new(start, now);
        raft.grant_vote_right();
        // The counter is rebuilt from the log.
        Self { id, raft, disk, applied: Index(0), counter: 0, reads: BTreeMap::new() }
    }

    /// One round of the driver's loop.
    fn step(&mut self, now: Time, inbox: Vec<Packet>, network: &mut Vec<Packet>) {
        self.raft.begin_step(now);
        for Packet { from, term, message, .. } in inbox {
            self.raft.receive(from, term, message);
        }
        self.raft.deadline();

        self.apply_committed();
        self.raft.start_read_round();
        self.raft.replicate();

        while let Some(write) = self.raft.take_write() {
            let id = write.io;
            self.disk.write(write);
            self.raft.write_done(id);
        }

        while let Some(effect) = self.raft.poll_effect() {
            match effect {
                Effect::Send(to, message) => {
                    network.push(Packet { from: self.id, to, term: self.raft.term(), message });
                }
                Effect::ReadConfirmed { token, index } => _ = self.reads.insert(token, index),
                Effect::Deposed | Effect::Trace(_) => {}
                other => unreachable!("this driver has no snapshots or membership changes: {other:?}"),
            }
        }
    }

    fn apply_committed(&mut self) {
        while self.applied < self.raft.commit() {
            self.applied = self.applied.next();
            let entry = self.raft.entry(self.applied).expect("this driver never compacts its log");

            // The first entry of each leader is empty.
            if let Some(amount) = entry.data.first_chunk() {
                self.counter += u64::from_le_bytes(*amount);
            }
        }
        self.raft.applied(self.applied);
    }
}

#[derive(Default)]
struct Cluster {
    now: Time,
    nodes: BTreeMap<NodeId, Node>,
    network: Vec<Packet>,
    last_token: u64,
}

impl Cluster {
    fn start_node(&mut self, id: NodeId, disk: Disk) {
        self.nodes.insert(id, Node::start(id, disk, self.now));
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("the node runs")
    }

    /// Advances time in steps of a millisecond, until `result` returns something.
    fn run_until<T>(&mut self, result: impl Fn(&Self) -> Option<T>) -> T {
        for _ in 0..60_000 {
            if let Some(result) = result(self) {
                return result;
            }

            self.now = self.now + Duration::from_millis(1);
            let mut packets = std::mem::take(&mut self.network);
            for node in self.nodes.values_mut() {
                let inbox = packets.extract_if(.., |packet| packet.to == node.id).collect();
                node.step(self.now, inbox, &mut self.network);
            }
        }
        panic!("no progress within a simulated minute");
    }

    fn leader(&mut self) -> NodeId {
        self.run_until(|it| {
            it.nodes.values().find(|node| node.raft.role() == Role::Leader).map(|node| node.id)
        })
    }

    fn add(&mut self, amount: u64) {
        let id = self.leader();
        let leader = &mut self.node(id).raft;
        let index = leader.propose(Bytes::copy_from_slice(&amount.to_le_bytes())).expect("the node leads");
        let term = leader.term();

        self.run_until(|it| (it.nodes[&id].applied >= index).then_some(()));
        assert_eq!(self.node(id).raft.term_at(index), Some(term), "a later leader has replaced the entry");
    }

    /// A linearizable read.
    fn read(&mut self) -> u64 {
        let id = self.leader();
        self.last_token += 1;
        let token = self.last_token;
        self.node(id).raft.read(token).expect("the node leads");

        self.run_until(|it| {
            let node = &it.nodes[&id];
            node.reads.get(&token).filter(|index| node.applied >= **index).map(|_| node.counter)
        })
    }
}

fn main() {
    let mut cluster = Cluster::default();
    for id in MEMBERS {
        cluster.start_node(id, Disk::default());
    }

    cluster.add(40);
    let first = cluster.leader();
    println!("node {first} leads, and the counter is {}", cluster.read());

    let crashed = cluster.nodes.remove(&first).expect("the leader runs");
    cluster.add(2);
    println!("node {} has taken over, and the counter is {}", cluster.leader(), cluster.read());

    cluster.start_node(first, crashed.disk);
    cluster.run_until(|it| (it.nodes[&first].counter == 42).then_some(()));
    println!("node {first} has restarted from its disk, and has caught up");
}

#[test]
fn the_counter_survives_its_leader() {
    main();
}
