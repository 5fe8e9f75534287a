//! The bounds of a node whose values are in files. The storage's tests and the simulator check what it answers.

use super::*;
use crate::{
    limits::{COLD_ANSWERS, UNSTORED_BYTES},
    node::cold::{ColdResult, Outcome},
    state::ValueFiles,
};
use bytes::Bytes;
use quorate_proto::etcd::{DeleteRangeRequest, PutRequest, TxnRequest};
use std::sync::Arc;

/// Files that nobody reads: no test here does the node's cold work.
#[derive(Debug)]
struct Unread;

impl ValueFiles for Unread {
    fn cached(&self, _: u64) -> Option<Bytes> {
        unreachable!("a node reads no file")
    }

    fn read(&self, _: u64) -> Result<Bytes, String> {
        unreachable!("a node reads no file")
    }

    fn wants_checkpoint(&self) -> bool {
        false
    }
}

const ALONE: NodeId = NodeId(1);

fn put(key: &'static str) -> Request {
    Request::Keys(TxnRequest::of(PutRequest::of(key, "v")).into())
}

/// A master alone, with the key `k` in files, and in the middle of its checkpoint.
fn with_a_cold_key() -> Cluster {
    let mut cluster = Cluster::new(1);
    let node = Node::with_value_files(config(1, 1), Recovered::default(), 1, cluster.now, 1 << 20);
    cluster.nodes.insert(ALONE, node);
    cluster.settle();
    cluster.run(Duration::from_secs(1));
    cluster.ask(ALONE, put("k"));

    let node = cluster.nodes.get_mut(&ALONE).unwrap();
    node.save();
    let Some(Output::SaveSnapshot(snapshot)) = node.poll_output() else { panic!("no checkpoint is begun") };
    let stored = snapshot.state.checkpoint().unwrap().stored_in(Arc::new(Unread));
    node.feed_stored(cluster.now, snapshot.at, stored);
    cluster
}

#[test]
fn reads_beyond_those_that_may_wait_for_the_disk_are_refused_and_the_others_time_out() {
    let mut cluster = with_a_cold_key();
    for _ in 0..COLD_ANSWERS {
        assert_eq!(cluster.get(ALONE, true), None);
    }
    assert_eq!(code(cluster.get(ALONE, true)), pb::RefusalCode::Exhausted);
    assert!(matches!(cluster.ask(ALONE, put("other")), Some(Reply::Keys(_))));

    cluster.run(Timing::default().request_timeout);
    assert_eq!(cluster.replies.len(), COLD_ANSWERS);
}

#[test]
fn a_read_that_returns_after_the_state_has_come_into_doubt_is_refused() {
    let mut cluster = with_a_cold_key();
    assert_eq!(cluster.get(ALONE, true), None);

    let node = cluster.nodes.get_mut(&ALONE).unwrap();
    let token = node.poll_cold_work().unwrap().token;
    let found = pb::ClientReply { index: 1, body: Some(Reply::Get(pb::GetReply::default())) };
    node.disagrees(Index(1), None);
    node.feed_cold(cluster.now, ColdResult { token, outcome: Outcome::Reply(Box::new(found.into())) });

    let reply = std::iter::from_fn(|| node.poll_output()).find_map(|output| match output {
        Output::Reply { reply, .. } => reply.body,
        _ => None,
    });
    assert_eq!(code(reply), pb::RefusalCode::Unavailable);
}

#[test]
fn puts_are_refused_while_a_checkpoint_is_far_behind_but_deletes_are_not() {
    let mut cluster = with_a_cold_key();
    cluster.nodes.get_mut(&ALONE).unwrap().snapshots.count_applied(UNSTORED_BYTES + 1);

    assert_eq!(cluster.reason(ALONE, put("other")), pb::RefusalReason::Busy);
    let delete = Request::Keys(TxnRequest::of(DeleteRangeRequest::of("k")).into());
    assert!(matches!(cluster.ask(ALONE, delete), Some(Reply::Keys(_))));
}

#[test]
fn a_session_is_renewed_while_the_log_waits_for_a_value() {
    let mut cluster = with_a_cold_key();
    let session = cluster.session(ALONE);
    cluster.nodes.get_mut(&ALONE).unwrap().values.fetches.under_way.insert(0);

    assert_eq!(cluster.ask(ALONE, put("other")), None);
    assert_eq!(cluster.get(ALONE, false), None);
    let renewed = cluster.ask(ALONE, pb::KeepSessionRequest { session }.into());
    assert!(matches!(renewed, Some(Reply::KeepSession(_))), "{renewed:?}");
}

#[test]
fn a_checkpoint_that_a_snapshot_has_overtaken_takes_no_value_out_of_memory() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.ask(leader, put("k"));
    cluster.run(Duration::from_secs(1));

    let mut node = cluster.nodes.remove(&follower).unwrap();
    node.values.checkpoint_bytes = Some(1 << 20);
    node.save();
    let Some(Output::SaveSnapshot(snapshot)) = node.poll_output() else { panic!("no checkpoint is begun") };
    let stored = snapshot.state.checkpoint().unwrap().stored_in(Arc::new(Unread));

    cluster.ask(leader, put("other"));
    let at = peers::install(&mut node, &cluster.nodes[&leader], cluster.now);
    node.feed_stored(cluster.now, snapshot.at, stored);

    assert_eq!(node.state().index(), at.index);
    assert!(node.state().encode().eq(cluster.nodes[&leader].state().encode()));
}

/// Three masters, of which the leader has these keys in files, and never gets a read back.
fn with_a_hanging_leader(keys: &[&'static str]) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    for key in keys {
        cluster.ask(leader, put(key));
    }

    let node = cluster.nodes.get_mut(&leader).unwrap();
    node.values.checkpoint_bytes = Some(1 << 20);
    node.save();
    let Some(Output::SaveSnapshot(snapshot)) = node.poll_output() else { panic!("no checkpoint is begun") };
    let stored = snapshot.state.checkpoint().unwrap().stored_in(Arc::new(Unread));
    node.feed_stored(cluster.now, snapshot.at, stored);
    node.step(cluster.now, Input::SnapshotSaved { at: snapshot.at });
    (cluster, leader)
}

#[test]
fn the_values_of_several_entries_are_asked_for_at_once() {
    let keys = ["a", "b", "c", "d"];
    let (mut cluster, leader) = with_a_hanging_leader(&keys);

    let node = cluster.nodes.get_mut(&leader).unwrap();
    for (number, key) in (1_000..).zip(keys) {
        let keep = TxnRequest::of(PutRequest { ignore_value: true, ..PutRequest::of(key, "") });
        let request = Box::new(pb::ClientRequest { body: Some(Request::Keys(keep.into())) });
        node.step(cluster.now, Input::Request { key: RequestKey(number), request });
    }
    cluster.settle();

    let node = cluster.nodes.get_mut(&leader).unwrap();
    assert_eq!(std::iter::from_fn(|| node.poll_cold_work()).count(), keys.len());
}

#[test]
fn a_leader_hands_over_and_says_why_if_a_clients_read_hangs() {
    let (mut cluster, leader) = with_a_hanging_leader(&["k"]);
    assert_eq!(cluster.get(leader, false), None);

    cluster.run(2 * Timing::default().election_max);
    assert_ne!(cluster.leader(), leader);
    assert!(cluster.nodes[&leader].alarms()[0].contains("does not return"));
}

#[test]
fn the_log_is_kept_for_an_absent_follower_while_it_is_smaller_than_the_state() {
    let (mut cluster, leader) = with_a_hanging_leader(&[]);
    cluster.ask(leader, Request::Keys(TxnRequest::of(PutRequest::of("large", vec![0; 20_000])).into()));
    let puts = |cluster: &mut Cluster, count| {
        for _ in 0..count {
            cluster.ask(leader, put("k"));
        }
        cluster.nodes[&leader].raft().first_index()
    };

    puts(&mut cluster, 100);
    let absent = cluster.follower();
    let lacks = cluster.nodes.remove(&absent).unwrap().raft().last_index().next();
    cluster.run(Duration::from_secs(1));

    assert!(puts(&mut cluster, 100) <= lacks);
    assert!(puts(&mut cluster, 2_000) > lacks);
}

#[test]
fn a_leader_whose_checkpoint_is_far_behind_hands_over() {
    let (mut cluster, leader) = with_a_hanging_leader(&["k"]);
    let node = cluster.nodes.get_mut(&leader).unwrap();
    node.snapshots.pretend_saving(LogPosition::default());
    node.snapshots.count_applied(UNSTORED_BYTES + 1);

    cluster.run(Timing::default().election_max);
    assert!(matches!(cluster.ask(leader, put("other")), Some(Reply::Keys(_))));
}
