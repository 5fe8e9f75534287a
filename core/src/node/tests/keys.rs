//! etcd's calls at a node: what may be sent again, and what must happen in time. No oracle of the simulator says that.

use super::*;
use crate::{
    contract::Lane,
    level::JOBS_LEVEL,
    limits::{COMMIT_NEWS, PENDING_REQUESTS},
    raft::Role,
};
use pb::RefusalReason::{Busy, NotProposed, Unspecified};
use quorate_proto::{
    etcd::{LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, TxnRequest},
    message,
};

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
fn a_forwarded_change_that_is_delivered_twice_is_proposed_once() {
    let (mut cluster, leader, follower, id) = forwarding(crate::level::FEATURE_LEVEL);
    let before = cluster.nodes[&leader].raft.last_index();

    for _ in 0..2 {
        let request = Some(pb::ClientRequest { body: Some(put()) });
        let forward = pb::envelope::Body::Forward(pb::ForwardRequest { id, request, caller: None });
        cluster.nodes.get_mut(&follower).unwrap().send(leader, Lane::Data, forward);
        cluster.settle();
    }

    assert_eq!(cluster.nodes[&leader].raft.last_index(), before.next());
    assert!(matches!(cluster.replies[&RequestKey(1)].body, Some(Reply::Keys(_))));
}

#[test]
fn a_forwarded_batch_that_is_delivered_twice_is_proposed_once() {
    let (mut cluster, leader, follower, id) = forwarding(V2_LEVEL);
    let before = cluster.nodes[&leader].raft.last_index();
    let batch = message!(v2::PutBatch { puts: vec![message!(v2::BatchedPut { key: "a".into() }); 2] });

    for _ in 0..2 {
        let forward = message!(v2::ForwardRequest { id: id, request: Some(batch.clone().into()) });
        cluster.nodes.get_mut(&follower).unwrap().send_v2(leader, v2::envelope::Body::Forward(forward));
        cluster.settle();
    }

    assert_eq!(cluster.nodes[&leader].raft.last_index(), before.next());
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

#[test]
fn a_forwarded_change_waits_for_the_answer_of_a_leader_that_has_handed_over() {
    let (mut cluster, leader, follower, id) = forwarding(crate::level::FEATURE_LEVEL);
    cluster.next_key = 1;
    cluster.ask(leader, Request::TransferLeader(pb::TransferLeaderRequest { to: 0, from: 0 }));
    assert_ne!(cluster.leader(), leader);
    assert!(!cluster.replies.contains_key(&RequestKey(1)), "its outcome is not known yet");

    let request = Some(pb::ClientRequest { body: Some(put()) });
    let late = pb::envelope::Body::Forward(pb::ForwardRequest { id, request, caller: None });
    cluster.nodes.get_mut(&follower).unwrap().send(leader, Lane::Data, late);
    cluster.settle();
    assert_eq!(cluster.reasons[&RequestKey(1)], NotProposed);
}

#[test]
fn a_leader_that_hands_over_answers_its_uncommitted_change_when_the_successor_has_committed_it() {
    let mut cluster = settled(3);
    let leader = cluster.leader();
    let successor = cluster.follower();
    let third = cluster.nodes.keys().copied().find(|node| ![leader, successor].contains(node)).unwrap();

    // Only the successor has the entry on its disk.
    cluster.cut.push(third);
    cluster.hung.insert(leader, Vec::new());
    assert_eq!(cluster.ask(leader, put()), None);
    let key = RequestKey(cluster.next_key);

    cluster.ask(leader, Request::TransferLeader(pb::TransferLeaderRequest { to: successor.0, from: 0 }));
    assert_ne!(cluster.nodes[&leader].raft.role(), Role::Leader);
    assert!(!cluster.replies.contains_key(&key), "its outcome is not known yet");

    cluster.cut.clear();
    cluster.run(Duration::from_secs(2));
    assert!(matches!(cluster.replies[&key].body, Some(Reply::Keys(_))), "{:?}", cluster.replies[&key]);
}

#[test]
fn a_large_change_needs_its_level_and_keeps_the_cluster_there() {
    let large = || Request::Keys(TxnRequest::of(PutRequest::of("k", vec![0; 3 << 20])).into());
    let mut cluster = settled(1);
    let node = cluster.leader();
    let session = cluster.session(node);
    let mut sequence = 0;
    let mut hold = |cluster: &mut Cluster, most| {
        sequence += 1;
        let request_id = Some(pb::RequestId { session, sequence, lowest_open: sequence });
        let reply = cluster.ask(node, Request::HoldLevel(pb::HoldLevelRequest { request_id, most }));
        cluster.run(Duration::from_secs(1));
        reply
    };

    hold(&mut cluster, JOBS_LEVEL);
    assert_eq!(code(cluster.ask(node, large())), pb::RefusalCode::Exhausted);

    hold(&mut cluster, 0);
    assert!(matches!(cluster.ask(node, large()), Some(Reply::Keys(_))));
    cluster.ask(node, put());
    assert_eq!(code(hold(&mut cluster, JOBS_LEVEL)), pb::RefusalCode::Precondition, "the history has it");
}
