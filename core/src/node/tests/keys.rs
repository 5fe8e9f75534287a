//! etcd's calls at a node: what may be sent again, and what must happen in time. No oracle of the simulator says that.

use super::*;
use crate::limits::{COMMIT_NEWS, PENDING_REQUESTS};
use quorate_proto::etcd::{LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, TxnRequest};

/// A cluster whose leader is past the time in which it ends no lease.
fn settled(members: u64) -> Cluster {
    let mut cluster = Cluster::new(members);
    cluster.run(Duration::from_secs(5));
    cluster
}

fn put() -> Request {
    Request::Keys(TxnRequest::of(PutRequest::of("k", "v")).into())
}

fn may_be_repeated(reply: Option<Reply>) -> bool {
    let Some(Reply::Refusal(refusal)) = reply else { panic!("not refused: {reply:?}") };
    was_not_proposed(&refusal)
}

#[test]
fn a_change_may_be_repeated_only_if_it_has_reached_no_log() {
    assert!(may_be_repeated(Cluster::new(3).ask(NodeId(1), put())), "there is no leader yet");
    let mut cluster = settled(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.cut.push(leader);
    assert_eq!([leader, follower].map(|node| cluster.ask(node, put())), [None, None]);
    cluster.nodes.get_mut(&follower).unwrap().step(cluster.now, Input::PeerLost(leader));
    assert!(may_be_repeated(cluster.ask(follower, put())), "it is not sent to a leader that is lost");
    cluster.run(Duration::from_secs(2));
    let repeated: Vec<_> = cluster.replies.into_values().map(|it| may_be_repeated(it.body)).collect();
    assert_eq!(repeated, [false, false]);
}

#[test]
fn a_lease_ends_in_time_but_not_right_after_a_pause_of_the_leader() {
    for (pause_s, lasts_ms) in [(0, 2_000), (10, 3_000)] {
        let mut cluster = settled(1);
        cluster.ask(NodeId(1), Request::Keys(LeaseGrantRequest { id: 1, ttl: 2 }.into()));
        cluster.now.time = cluster.now.time + Duration::from_secs(pause_s);
        for (ms, leases) in [(lasts_ms - 100, 1), (200, 0)] {
            cluster.run(Duration::from_millis(ms));
            assert_eq!(
                cluster.nodes[&NodeId(1)].state().key_leases().count(),
                leases,
                "pause of {pause_s} s"
            );
        }
    }
}

#[test]
fn a_keep_alive_is_taken_when_other_requests_are_too_many() {
    let mut cluster = settled(3);
    let follower = cluster.follower();
    cluster.cut.push(follower);
    (0..PENDING_REQUESTS).for_each(|_| assert_eq!(cluster.ask(follower, put()), None));
    assert_eq!(code(cluster.ask(follower, put())), pb::RefusalCode::Exhausted);
    assert_eq!(cluster.ask(follower, Request::Keys(LeaseKeepAliveRequest { id: 1 }.into())), None);
}

#[test]
fn followers_apply_a_change_without_waiting_for_a_heartbeat() {
    let mut cluster = settled(3);
    for revision in 2..5 {
        cluster.ask(cluster.leader(), put());
        cluster.run(COMMIT_NEWS);
        assert!(cluster.nodes.values().all(|node| node.state().revision().0 == revision));
    }
}
