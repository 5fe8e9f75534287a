//! What a node keeps of requests, and when a leader repeats a proposal that was refused.

use super::*;

#[test]
fn nothing_is_kept_of_requests_that_were_answered() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    let follower = cluster.follower();
    let session = cluster.session(leader);
    for (sequence, node) in [(1, leader), (2, follower)] {
        assert!(matches!(cluster.put(node, session, sequence, "a"), Some(Reply::Put(_))));
        assert_eq!(value(cluster.get(node, false)).as_deref(), Some("a"));
    }
    for node in cluster.nodes.values() {
        assert!(node.waiting.is_empty(), "{:?}", node.waiting);
        assert_eq!(node.waiting.next_deadline(), Time::FAR, "no answered request wakes the node");
    }
}

#[test]
fn a_leader_tries_a_proposal_again_a_heartbeat_after_it_was_refused() {
    let config = config(1, 1);
    let start = Time(5);
    let mut lead = LeaderState::new(&config, Term(1), start, ClusterTime(0), CallKey(0));
    lead.activate(start, &State::default());
    lead.not_taken(start);
    assert!(!lead.is_ready(start));
    assert!(lead.is_ready(start + config.timing.heartbeat));
}
