//! Clusters whose masters run different versions of the program, and one that is downgraded.

use super::{members::added, *};
use crate::{
    codec,
    level::{FEATURE_LEVEL, FIRST_LEVEL},
};
use pb::member_change::Change;

const NEXT: u32 = FEATURE_LEVEL;

impl Cluster {
    /// The nodes in `old` run an old program, the others the next one.
    fn mixed(old: &[u64]) -> Self {
        let mut cluster = Self::new(3);
        old.iter().for_each(|id| cluster.program(NodeId(*id), FIRST_LEVEL));
        cluster.run(Duration::from_secs(1));
        cluster
    }

    /// As after a restart with another program: the peers learn its level with the next message.
    fn program(&mut self, id: NodeId, level: u32) {
        self.nodes.get_mut(&id).unwrap().config.level = level;
        self.nodes.values_mut().for_each(|node| node.peers.forget_level(id));
    }

    fn levels(&self) -> Vec<u32> {
        self.nodes.values().map(|node| node.state.feature_level()).collect()
    }

    fn data_levels(&self) -> Vec<u32> {
        self.nodes.values().map(Node::data_level).collect()
    }

    fn hold(&mut self, session: u64, sequence: u64, most: u32) -> Option<Reply> {
        let request_id = Some(pb::RequestId { session, sequence, lowest_open: sequence });
        let leader = self.leader();
        self.ask(leader, Request::HoldLevel(pb::HoldLevelRequest { request_id, most }))
    }

    /// The versions of the entries that this node holds.
    fn versions(&self, id: NodeId) -> Vec<u8> {
        let raft = &self.nodes[&id].raft;
        let entries = (raft.first_index().0..=raft.last_index().0).filter_map(|at| raft.entry(Index(at)));
        entries.filter_map(|entry| entry.data.first().copied()).collect()
    }
}

#[test]
fn the_level_rises_only_when_the_last_program_supports_it() {
    let mut cluster = Cluster::mixed(&[2]);
    let leader = cluster.leader();
    let old = NodeId(2);
    let session = cluster.session(leader);
    cluster.put(leader, session, 1, "a");
    cluster.run(Duration::from_millis(200));
    assert_eq!(cluster.levels(), [FIRST_LEVEL; 3]);
    assert!(cluster.versions(leader).iter().all(|version| *version == 1));
    let hashes: Vec<_> = cluster.nodes.values().map(|node| node.state.hash()).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]));
    cluster.program(old, NEXT);
    cluster.run(Duration::from_millis(200));
    assert_eq!(cluster.levels(), [NEXT; 3]);
    let leader = cluster.leader();
    cluster.put(leader, session, 2, "b");
    let index = cluster.nodes[&leader].raft.last_index();
    let entry = cluster.nodes[&leader].raft.entry(index).unwrap().data.clone();
    assert_eq!(entry[0], 2);
    assert!(codec::decode_known(&entry, FIRST_LEVEL).unwrap_err().0.contains("up to version 1"));
    codec::decode_known(&entry, NEXT).unwrap();
    assert_eq!(cluster.data_levels(), [NEXT; 3]);
}

#[test]
fn the_supported_level_of_a_removed_member_is_forgotten() {
    let mut cluster = Cluster::mixed(&[2]);
    let leader = NodeId(1);
    let gone = NodeId(3);
    cluster.lead(leader);
    let session = cluster.session(leader);
    cluster.accepted(session, [Change::Remove(gone.0)]);
    // It runs on for a while, and its connection is never seen to be lost.
    cluster.run(Duration::from_millis(200));
    cluster.nodes.remove(&gone);
    cluster.accepted(session, [Change::Add(added(3))]);
    cluster.program(NodeId(2), NEXT);
    cluster.run(Duration::from_millis(500));
    let levels: Vec<_> = [1, 2].map(|id| cluster.nodes[&NodeId(id)].state.feature_level()).into();
    assert_eq!(levels, [FIRST_LEVEL; 2], "nobody knows what the program of node 3 is");
}

#[test]
fn a_downgrade_leaves_nothing_that_an_old_program_cannot_read() {
    let mut cluster = Cluster::mixed(&[]);
    assert_eq!(cluster.levels(), [NEXT; 3]);
    let leader = cluster.leader();
    let session = cluster.session(leader);
    cluster.put(leader, session, 1, "a");
    assert!(cluster.versions(leader).contains(&2));
    let held = cluster.hold(session, 2, FIRST_LEVEL);
    assert!(matches!(held, Some(Reply::HoldLevel(pb::HoldLevelReply { level: NEXT, most: FIRST_LEVEL }))));
    cluster.put(leader, session, 3, "b");
    cluster.run(Duration::from_millis(300));
    assert_eq!((cluster.levels(), cluster.data_levels()), (vec![FIRST_LEVEL; 3], vec![FIRST_LEVEL; 3]));
    for id in [1, 2, 3].map(NodeId) {
        assert!(cluster.versions(id).iter().all(|version| *version == 1), "node {id}");
        // An old program can read its snapshots.
        let snapshot = cluster.nodes[&id].snapshot().unwrap();
        assert_eq!(snapshot.state.encode().next().unwrap()[0], 1);
    }
    // An old program can take part again, and the level stays down until an operator releases it.
    let old = cluster.follower();
    cluster.program(old, FIRST_LEVEL);
    cluster.put(leader, session, 4, "c");
    cluster.program(old, NEXT);
    cluster.run(Duration::from_millis(300));
    assert_eq!(cluster.levels(), [FIRST_LEVEL; 3]);
    cluster.hold(session, 5, 0);
    cluster.run(Duration::from_millis(300));
    assert_eq!(cluster.levels(), [NEXT; 3]);
    assert_eq!(value(cluster.get(leader, false)).as_deref(), Some("c"));
}

#[test]
fn the_level_does_not_rise_while_the_program_of_a_new_member_is_unknown() {
    let mut cluster = Cluster::mixed(&[1, 2, 3]);
    let leader = cluster.leader();
    let session = cluster.session(leader);
    for id in [1, 2, 3].map(NodeId) {
        cluster.hung.insert(id, Vec::new());
    }
    let request_id = Some(pb::RequestId { session, sequence: 1, lowest_open: 1 });
    let member = pb::AddMember { id: 4, peer_address: "p4:1".into(), client_address: "c4:1".into() };
    let changes = vec![pb::MemberChange { change: Some(Change::Add(member)) }];
    let add = Request::ChangeMembers(pb::ChangeMembersRequest { request_id, changes });
    assert_eq!(cluster.ask(leader, add), None, "it waits for the disks");
    // Meanwhile the current members get the next program.
    for id in [1, 2, 3].map(NodeId) {
        cluster.program(id, NEXT);
    }
    cluster.run(Duration::from_millis(200));
    for (id, writes) in core::mem::take(&mut cluster.hung) {
        for write in writes {
            cluster.nodes.get_mut(&id).unwrap().step(cluster.now, Input::WriteDone { io: write.io });
        }
    }
    cluster.settle();
    cluster.run(Duration::from_millis(200));
    let members = cluster.nodes[&leader].raft.membership().to_string();
    assert_eq!((members.as_str(), cluster.levels()), ("voters=(1 2 3) learners=(4)", vec![FIRST_LEVEL; 3]));
}

#[test]
fn a_level_that_no_program_supports_cannot_be_held() {
    let mut cluster = Cluster::mixed(&[]);
    let leader = cluster.leader();
    let session = cluster.session(leader);
    match cluster.hold(session, 1, NEXT + 1) {
        Some(Reply::Refusal(refusal)) => {
            assert!(refusal.message.contains(&format!("levels 1 to {NEXT}")), "{refusal:?}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_program_that_is_too_old_stops_and_says_so() {
    let cluster = Cluster::mixed(&[]);
    let leader = cluster.leader();
    let state = cluster.nodes[&leader].state.clone();
    let at = LogPosition { term: Term(1), index: state.index() };
    let snapshot = Some(crate::contract::Snapshot { at, state });
    let config = Config { level: FIRST_LEVEL, ..config(2, 3) };
    let mut node =
        Node::new(config, Recovered { start: at, snapshot, ..Recovered::default() }, 1, cluster.now);
    let reason = StopReason::TooOld { level: NEXT, known: FIRST_LEVEL };
    assert!(
        std::iter::from_fn(|| node.poll_output())
            .any(|output| matches!(output, Output::Stop(why) if why == reason))
    );
    // The same for a command that raises the level, but not for one that has no effect.
    let mut old = Cluster::mixed(&[1, 2, 3]);
    let leader = old.leader();
    let session = old.session(leader);
    old.hold(session, 1, FIRST_LEVEL);
    let raise = crate::command::LogCommand::SetLevel { level: NEXT };
    assert!(!old.nodes.get_mut(&leader).unwrap().is_too_old(&raise), "the cluster is held");
    old.hold(session, 2, 0);
    assert!(old.nodes.get_mut(&leader).unwrap().is_too_old(&raise));
}

/// The response codes for two reads and a write that the first level lacks.
fn codes_of_newer_requests(cluster: &mut Cluster, node: NodeId) -> [pb::RefusalCode; 3] {
    let grant = pb::keys_request::Call::Grant(quorate_proto::etcd::LeaseGrantRequest { id: 1, ttl: 60 });
    let requests = [
        Request::ReadFeed(pb::ReadFeedRequest::default()),
        Request::AllocateTimestamps(pb::AllocateTimestampsRequest { count: 1 }),
        Request::Keys(pb::KeysRequest { call: Some(grant) }),
    ];
    requests.map(|request| code(cluster.ask(node, request)))
}

#[test]
fn clients_retry_while_the_level_is_about_to_rise_and_are_rejected_otherwise() {
    use pb::RefusalCode::{Invalid, Unavailable};

    let mut cluster = Cluster::mixed(&[1, 2, 3]);
    let (leader, late) = (cluster.leader(), cluster.follower());
    cluster.cut.push(late);
    let follower = cluster.follower();
    cluster.program(leader, NEXT);
    cluster.program(follower, NEXT);
    let expect = |cluster: &mut Cluster, code, when| {
        cluster.run(Duration::from_millis(100));
        for node in [leader, follower] {
            assert_eq!(codes_of_newer_requests(cluster, node), [code; 3], "{when}, at node {node}");
        }
    };
    expect(&mut cluster, Invalid, "one member is old");

    cluster.program(late, NEXT);
    expect(&mut cluster, Unavailable, "one member has not reported to the new leader");

    cluster.run(Timing::default().request_timeout);
    expect(&mut cluster, Invalid, "that member seems to be down");
}
