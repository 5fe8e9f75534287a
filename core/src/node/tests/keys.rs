//! etcd's calls at a node: what may be sent again, and what must happen in time. No oracle of the simulator says that.

use super::*;
use crate::{
    contract::Lane,
    level::JOBS_LEVEL,
    limits::{COMMIT_NEWS, PENDING_REQUESTS},
};
use pb::RefusalReason::{Busy, NotProposed, Unspecified};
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

#[test]
fn a_change_may_be_repeated_only_if_it_has_reached_no_log() {
    assert_eq!(Cluster::new(3).reason(NodeId(1), put()), NotProposed, "there is no leader yet");

    let mut cluster = settled(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.cut.push(leader);
    assert_eq!([leader, follower].map(|node| cluster.ask(node, put())), [None, None]);

    cluster.nodes.get_mut(&follower).unwrap().step(cluster.now, Input::PeerLost(leader));
    cluster.settle();
    assert_eq!(cluster.reason(follower, put()), NotProposed, "it is not sent to a leader that is lost");

    cluster.run(Duration::from_secs(2));
    let reasons: Vec<_> = cluster.replies.keys().map(|key| cluster.reasons[key]).collect();
    assert_eq!(reasons, [Unspecified, Unspecified]);

    // Older peers have only the texts.
    for reply in cluster.replies.values() {
        let Some(pb::client_reply::Body::Refusal(refusal)) = &reply.body else { panic!("{reply:?}") };
        assert!(!was_not_proposed(refusal), "{refusal:?}");
    }
}

/// A follower that forwards a put as request 1, and its leader, which hears nothing of that.
fn forwarding(level: u32) -> (Cluster, NodeId, NodeId, u64) {
    let mut cluster = settled(3);
    let leader = cluster.leader();
    let follower = cluster.follower();

    let node = cluster.nodes.get_mut(&follower).unwrap();
    node.config.level = level;
    let request = Box::new(pb::ClientRequest { body: Some(put()) });
    node.step(cluster.now, Input::Request { key: RequestKey(1), request });

    let Some(Output::Send { envelope, .. }) = node.poll_output() else { panic!("it is not forwarded") };
    let Some(pb::envelope::Body::Forward(forward)) = envelope.body else { panic!("{envelope:?}") };
    (cluster, leader, follower, forward.id)
}

#[test]
fn only_the_text_of_an_older_peer_counts() {
    for (level, expected) in [(JOBS_LEVEL, NotProposed), (crate::level::FEATURE_LEVEL, Unspecified)] {
        let (mut cluster, leader, follower, id) = forwarding(level);

        let node = cluster.nodes.get_mut(&leader).unwrap();
        let reply = Some(refuse::refused(node.unavailable("this node does not lead")));
        node.send(follower, Lane::Data, pb::envelope::Body::ForwardReply(pb::ForwardReply { id, reply }));
        cluster.settle();

        assert_eq!(cluster.reasons[&RequestKey(1)], expected, "at level {level}");
    }
}

#[test]
fn the_reason_of_a_leader_reaches_the_client_of_a_follower() {
    for level in [JOBS_LEVEL, crate::level::FEATURE_LEVEL] {
        let mut cluster = settled(3);
        let leader = cluster.leader();
        let follower = cluster.follower();

        // The successor hears nothing, so the transfer stays under way.
        let successor = *cluster.nodes.keys().find(|id| ![leader, follower].contains(id)).unwrap();
        cluster.cut.push(successor);
        let transfer = pb::TransferLeaderRequest { to: successor.0, ..Default::default() };
        assert_eq!(cluster.ask(leader, transfer.into()), None);

        cluster.nodes.get_mut(&follower).unwrap().config.level = level;
        assert_eq!(cluster.reason(follower, put()), NotProposed, "at level {level}");
    }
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
    assert_eq!(cluster.reason(follower, put()), Busy);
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
