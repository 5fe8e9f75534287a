//! Which master does the work of a linearizable read. The simulator checks what is answered.

use super::*;
use crate::level::FOLLOWER_READS_LEVEL;
use quorate_proto::etcd::{PutRequest, RangeRequest, TxnRequest};

fn read() -> Request {
    Request::Keys(TxnRequest::of(RangeRequest::of("k")).into())
}

fn found(reply: Option<Reply>) -> usize {
    let Some(Reply::Keys(reply)) = reply else { panic!("{reply:?}") };
    reply.into_txn().found().iter().count()
}

/// A cluster that has just committed the key `k`, and one of its followers, which has not heard of that if it `misses` it.
fn after_a_put(misses: bool) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let follower = cluster.follower();

    cluster.cut.extend(misses.then_some(follower));
    cluster.ask(cluster.leader(), Request::Keys(TxnRequest::of(PutRequest::of("k", "v")).into()));
    cluster.cut.clear();
    cluster.forwards = 0;
    (cluster, follower)
}

/// Sends reads to a node as one batch, and returns their answers.
fn read_together(cluster: &mut Cluster, node: NodeId, count: u64) -> Vec<Option<Reply>> {
    let keys = Vec::from_iter((1_000..1_000 + count).map(RequestKey));
    let asked = cluster.nodes.get_mut(&node).unwrap();
    for &key in &keys {
        asked.feed(
            cluster.now,
            Input::Request { key, request: Box::new(pb::ClientRequest { body: Some(read()) }) },
        );
    }

    asked.step(cluster.now, Input::Deadline);
    cluster.settle();
    keys.iter().map(|key| cluster.replies.remove(key)?.body).collect()
}

#[test]
fn the_reads_of_one_step_share_one_question_and_see_the_last_commit() {
    let (mut cluster, follower) = after_a_put(false);

    assert!(read_together(&mut cluster, follower, 10).into_iter().all(|reply| found(reply) == 1));
    assert_eq!(cluster.forwards, 1);
    assert!(cluster.nodes[&follower].waiting.is_empty());
}

#[test]
fn a_follower_that_is_behind_leaves_its_reads_to_the_leader() {
    let (mut cluster, follower) = after_a_put(true);

    assert_eq!(found(cluster.ask(follower, read())), 1);
    assert_eq!(cluster.forwards, 2);
}

#[test]
fn a_read_that_is_left_to_the_leader_keeps_its_deadline() {
    let (mut cluster, follower) = after_a_put(true);
    let deadline = cluster.now.time + Timing::default().request_timeout;
    cluster.cut.push(cluster.leader());
    assert_eq!(read_together(&mut cluster, follower, 1), [None]);
    cluster.run(Timing::default().heartbeat);

    let node = cluster.nodes.get_mut(&follower).unwrap();
    // No input has told the follower that time has passed, so a new deadline would equal the old one.
    node.now = cluster.now;
    let (question, reads) = node.waiting.sharing.pop_first().unwrap();
    node.waiting.forwarded.remove(&question);
    let ahead = pb::ClientReply { index: node.state.index().next().0, body: None };
    node.index_answered(reads, &ahead, pb::RefusalReason::Unspecified);
    assert_eq!(node.waiting.forwarded.len(), 1);

    node.now.time = deadline;
    node.waiting_due();
    assert!(node.waiting.is_empty());
}

#[test]
fn an_older_leader_is_forwarded_each_read() {
    let (mut cluster, follower) = after_a_put(false);
    let leader = cluster.leader();
    cluster.nodes.get_mut(&follower).unwrap().peers.set_level(leader, FOLLOWER_READS_LEVEL - 1);

    assert!(read_together(&mut cluster, follower, 10).into_iter().all(|reply| found(reply) == 1));
    assert_eq!(cluster.forwards, 10);
}

#[test]
fn reads_fail_with_the_connection_to_the_leader() {
    let (mut cluster, follower) = after_a_put(false);
    let leader = cluster.leader();
    cluster.cut.push(leader);
    assert_eq!(read_together(&mut cluster, follower, 2), [None, None]);

    cluster.nodes.get_mut(&follower).unwrap().step(cluster.now, Input::PeerLost(leader));
    cluster.settle();
    let codes = Vec::from_iter(cluster.replies.values().map(|reply| code(reply.body.clone())));
    assert_eq!(codes, [pb::RefusalCode::Unavailable; 2]);
    assert!(cluster.nodes[&follower].waiting.is_empty());
}

#[test]
fn reads_fail_if_the_leader_is_one_no_more() {
    let (mut cluster, follower) = after_a_put(false);
    let leader = cluster.leader();
    cluster.cut.push(leader);
    assert_eq!(read_together(&mut cluster, follower, 1), [None]);

    let node = cluster.nodes.get_mut(&follower).unwrap();
    let id = *node.waiting.sharing.keys().next().unwrap();
    let refusal = refuse::refused(node.unavailable("this node does not lead"));
    node.forward_answered(leader, id, refusal.into(), pb::RefusalReason::NotProposed);
    cluster.settle();
    assert_eq!(code(cluster.replies.pop_first().unwrap().1.body), pb::RefusalCode::Unavailable);
}
