//! When a snapshot is saved, and how much of the log is kept.

use super::*;
use crate::{contract::LogBytes, raft::message::Message, types::Index};

/// Three nodes that keep little of their logs, with a leader.
fn cluster(log_bytes: LogBytes, snapshot_entries: u64) -> (Cluster, NodeId, u64) {
    let mut cluster = Cluster::new(3);
    for node in cluster.nodes.values_mut() {
        (node.config.log_bytes, node.config.snapshot_entries) = (log_bytes, snapshot_entries);
    }
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    let session = cluster.session(leader);
    (cluster, leader, session)
}

fn fill(cluster: &mut Cluster, leader: NodeId, session: u64, sequences: core::ops::RangeInclusive<u64>) {
    for sequence in sequences {
        assert!(matches!(cluster.put(leader, session, sequence, "value"), Some(Reply::Put(_))));
    }
}

/// The last entry that was removed from its log.
fn released(cluster: &Cluster, node: NodeId) -> Index {
    Index(cluster.nodes[&node].raft.first_index().0 - 1)
}

#[test]
fn snapshots_and_compaction_depend_on_the_bytes_of_the_log() {
    let bytes = LogBytes { snapshot: 4_000, trailing: 1_000, held: 0 };
    let (mut cluster, leader, session) = cluster(bytes, 1_000_000);
    for first in (1..200).step_by(20) {
        fill(&mut cluster, leader, session, first..=first + 19);
        // The state stays small only if its history gets old enough to be compacted.
        cluster.run(Duration::from_secs(2));
    }
    for node in cluster.nodes.values() {
        assert!(node.snapshots.saved() > Index(150), "{}", node.snapshots.saved());
        assert!(node.raft.log_bytes() <= 4_000 + 1_000 + 200, "{}", node.raft.log_bytes());
    }
}

#[test]
fn a_leader_keeps_the_entries_that_a_responsive_follower_lacks() {
    let (mut cluster, leader, session) = cluster(LogBytes::default(), 50);
    let slow = cluster.follower();
    fill(&mut cluster, leader, session, 1..=20);
    // It receives and answers, but its disk finishes nothing for a while.
    let before = cluster.nodes[&leader].raft.matched(slow).unwrap();
    cluster.hung.insert(slow, Vec::new());
    fill(&mut cluster, leader, session, 21..=200);
    assert!(cluster.nodes[&leader].snapshots.saved() > Index(150));
    assert!(released(&cluster, leader) <= before, "{} is lacked", before.next());
    for write in cluster.hung.remove(&slow).unwrap() {
        let now = cluster.now;
        cluster.nodes.get_mut(&slow).unwrap().step(now, Input::WriteDone { io: write.io });
    }
    cluster.settle();
    assert!(released(&cluster, leader) > Index(140), "it has everything");
}

#[test]
fn a_log_is_compacted_only_as_far_as_it_is_durable() {
    let (mut cluster, leader, session) = cluster(LogBytes { trailing: 0, ..LogBytes::default() }, 50);
    let slow = cluster.follower();
    let durable = cluster.nodes[&slow].raft.durable_index();
    cluster.hung.insert(slow, Vec::new());
    fill(&mut cluster, leader, session, 1..=200);
    assert!(cluster.nodes[&slow].snapshots.saved() > Index(150));
    assert!(released(&cluster, slow) <= durable, "a crash could lose the rest");
    let last = cluster.hung.remove(&slow).unwrap().into_iter().next_back().unwrap();
    let now = cluster.now;
    cluster.nodes.get_mut(&slow).unwrap().step(now, Input::WriteDone { io: last.io });
    assert_eq!(released(&cluster, slow), cluster.nodes[&slow].snapshots.saved());
}

#[test]
fn a_log_over_its_size_limit_is_compacted_despite_a_slow_follower() {
    let bytes = LogBytes { held: 6_000, ..LogBytes::default() };
    let (mut cluster, leader, session) = cluster(bytes, 50);
    let slow = cluster.follower();
    cluster.hung.insert(slow, Vec::new());
    fill(&mut cluster, leader, session, 1..=300);
    assert!(released(&cluster, leader) > Index(200));
}

#[test]
fn the_log_is_compacted_despite_a_silent_follower() {
    let (mut cluster, leader, session) = cluster(LogBytes::default(), 50);
    let gone = cluster.follower();
    cluster.cut.push(gone);
    cluster.run(Timing::default().election_max * 2);
    fill(&mut cluster, leader, session, 1..=200);
    assert!(released(&cluster, leader) > Index(140));
}

#[test]
fn a_snapshot_that_is_being_sent_is_not_overtaken_by_a_second_one() {
    let (mut cluster, leader, session) = cluster(LogBytes::default(), 50);
    let gone = cluster.follower();
    cluster.cut.push(gone);
    cluster.run(Timing::default().election_max * 2);
    fill(&mut cluster, leader, session, 1..=120);
    // It comes back and gets the first chunk of a snapshot, but no other, because nothing reads chunks in this test.
    cluster.cut.clear();
    cluster.run(Timing::default().heartbeat * 4);
    let raft = &mut cluster.nodes.get_mut(&leader).unwrap().raft;
    let sent = raft.snapshot().unwrap();
    raft.receive(gone, raft.term(), Message::SnapshotReply { index: sent.index, next: 1, installed: false });
    let heartbeat = Timing::default().heartbeat;
    for sequence in 121..=400 {
        fill(&mut cluster, leader, session, sequence..=sequence);
        if sequence % 10 == 0 {
            cluster.run(heartbeat);
        }
    }
    let node = &cluster.nodes[&leader];
    assert!(
        node.snapshots.saved().0 > sent.index.0 && node.snapshots.saved().0 < sent.index.0 + 120,
        "one more, and no other: {}",
        node.snapshots.saved()
    );
    assert!(released(&cluster, leader) <= sent.index, "it needs what comes behind its snapshot");
    // When it is silent again, the leader does not wait for it.
    cluster.cut.push(gone);
    cluster.run(Timing::default().election_max * 2);
    fill(&mut cluster, leader, session, 401..=402);
    assert!(cluster.nodes[&leader].snapshots.saved() > Index(400));
    assert!(released(&cluster, leader) > Index(350));
}

#[test]
fn a_follower_that_one_snapshot_has_not_helped_is_waited_for_within_a_bound() {
    let bytes = LogBytes { snapshot: 40_000, held: 0, ..LogBytes::default() };
    let (mut cluster, leader, session) = cluster(bytes, 50);
    let heartbeat = Timing::default().heartbeat;
    let slow = cluster.follower();
    cluster.cut.push(slow);
    fill(&mut cluster, leader, session, 1..=120);
    cluster.cut.clear();
    cluster.run(heartbeat * 4);

    // Its first snapshot is deleted while it is being sent.
    let first = cluster.nodes[&leader].raft.snapshot().unwrap();
    fill(&mut cluster, leader, session, 121..=240);
    assert!(released(&cluster, leader) > first.index, "as the setting says, the leader has not waited");
    let now = cluster.now;
    let gone = Input::SnapshotChunkRead { peer: slow, at: first, number: 0, chunk: None };
    cluster.nodes.get_mut(&leader).unwrap().step(now, gone);
    cluster.run(heartbeat * 2);

    let second = cluster.nodes[&leader].raft.snapshot().unwrap();
    fill(&mut cluster, leader, session, 241..=400);
    assert!(released(&cluster, leader) <= second.index, "it needs what comes behind its snapshot");

    fill(&mut cluster, leader, session, 401..=1_200);
    assert!(released(&cluster, leader) > second.index);
    assert!(cluster.nodes[&leader].raft.log_bytes() <= cluster.nodes[&leader].log_bounds().0);
}

#[test]
fn a_replaced_state_is_handed_to_the_driver_to_be_dropped() {
    let (mut cluster, leader, session) = cluster(LogBytes { held: 0, ..LogBytes::default() }, 50);
    let behind = cluster.follower();
    cluster.cut.push(behind);
    fill(&mut cluster, leader, session, 1..=200);
    let now = cluster.now;
    let old = cluster.nodes[&behind].state.index();
    let newer = cluster.nodes[&leader].snapshot().unwrap();
    let node = cluster.nodes.get_mut(&behind).unwrap();
    let at = newer.at;
    let term = node.raft.term();
    let chunk = Message::SnapshotChunk { at, number: 0, data: bytes::Bytes::new(), last: true };
    node.raft.receive(leader, term, chunk);
    node.step(now, Input::SnapshotChunkStored { at, number: 0, last: true });
    for expected in [old, at.index] {
        let state = Some(Box::new(newer.state.clone()));
        node.step(now, Input::SnapshotLoaded { at, state });
        let outputs = core::iter::from_fn(|| node.poll_output());
        let dropped = outputs.filter_map(|output| match output {
            Output::DropState(state) => Some(state.index()),
            _ => None,
        });
        assert_eq!(dropped.collect::<Vec<_>>(), [expected]);
    }
}
