//! What a node keeps of requests, which ones it refuses or forwards, and when a leader repeats a refused proposal.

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

#[test]
fn a_request_over_its_limit_is_refused_by_name() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(1));
    let value = vec![0; crate::limits::REQUEST_BYTES].into();
    let put = pb::PutRequest { request_id: None, key: "k".into(), value };
    assert_eq!(code(cluster.ask(NodeId(1), Request::Put(put))), pb::RefusalCode::Exhausted);
}

#[test]
fn ids_of_forwarded_requests_are_not_reused_after_a_restart() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    let follower = cluster.follower();
    let ids: Vec<u64> = (0..2)
        .map(|seed| {
            let mut node = cluster.nodes[&follower].clone();
            node.waiting = Waiting::new(seed);
            let get = pb::GetRequest { key: "k".into(), stale: false };
            let request = Box::new(pb::ClientRequest { body: Some(Request::Get(get)) });
            node.step(cluster.now, Input::Request { key: RequestKey(1), request });
            std::iter::from_fn(|| node.poll_output())
                .find_map(|output| match output {
                    Output::Send { to, envelope, .. } if to == leader => match envelope.body {
                        Some(pb::envelope::Body::Forward(forward)) => Some(forward.id),
                        _ => None,
                    },
                    _ => None,
                })
                .unwrap()
        })
        .collect();
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn a_request_is_forwarded_at_most_once() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let follower = cluster.follower();
    let other = *cluster.nodes.keys().find(|id| **id != follower && **id != cluster.leader()).unwrap();
    let get = Request::Get(pb::GetRequest { key: "k".into(), stale: false });
    let request = wire::Request::V1(pb::ClientRequest { body: Some(get) });
    let before = cluster.forwards;
    cluster.nodes.get_mut(&follower).unwrap().forward_asked(other, Term(1), 5, None, request);
    cluster.settle();
    assert_eq!(cluster.forwards, before, "G8, R22");
}
