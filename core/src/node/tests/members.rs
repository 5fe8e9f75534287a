//! Members come and go, while the cluster works.

use super::*;
use pb::member_change::Change;

fn joining(node: u64, storage: u64) -> Config {
    Config { joins: true, storage: StorageId(storage), ..config(node, 3) }
}

pub(super) fn added(id: u64) -> pb::AddMember {
    pb::AddMember { id, peer_address: format!("p{id}:1"), client_address: format!("c{id}:1") }
}

impl Cluster {
    fn began(members: u64) -> (Self, u64) {
        let mut cluster = Self::new(members);
        cluster.run(Duration::from_secs(1));
        let leader = cluster.leader();
        let session = cluster.session(leader);
        (cluster, session)
    }

    fn change(&mut self, session: u64, changes: impl IntoIterator<Item = Change>) -> Option<Reply> {
        self.next_key += 1_000;
        let sequence = self.next_key;
        self.change_as(session, sequence, changes)
    }

    /// Sends a request with this sequence number, for the first time or again.
    fn change_as(
        &mut self,
        session: u64,
        sequence: u64,
        changes: impl IntoIterator<Item = Change>,
    ) -> Option<Reply> {
        let request_id = Some(pb::RequestId { session, sequence, lowest_open: sequence });
        let changes = changes.into_iter().map(|change| pb::MemberChange { change: Some(change) }).collect();
        let leader = self.leader();
        self.ask(leader, Request::ChangeMembers(pb::ChangeMembersRequest { request_id, changes }))
    }

    /// A put at the leader, with a new sequence number.
    fn writes(&mut self, session: u64, value: &'static str) -> Option<Reply> {
        self.next_key += 1_000;
        let leader = self.leader();
        let sequence = self.next_key;
        self.put(leader, session, sequence, value)
    }

    /// Transfers leadership to this node, unless it leads already.
    pub(super) fn lead(&mut self, to: NodeId) {
        let from = self.leader();
        let ask = pb::TransferLeaderRequest { to: to.0, from: 0 };
        let told = self.ask(from, Request::TransferLeader(ask));
        assert!(matches!(told, Some(Reply::TransferLeader(_))), "{told:?}");
    }

    pub(super) fn accepted(&mut self, session: u64, changes: impl IntoIterator<Item = Change>) {
        let reply = self.change(session, changes);
        assert!(matches!(reply, Some(Reply::ChangeMembers(_))), "{reply:?}");
    }

    fn shown(&self, node: u64) -> String {
        self.nodes[&NodeId(node)].raft.membership().to_string()
    }

    fn start(&mut self, node: u64, config: Config) {
        self.nodes.insert(NodeId(node), Node::full(config, Recovered::default(), node, self.now, None));
        self.settle();
    }

    /// Adds a member, and promotes it to a voter.
    fn joined(&mut self, session: u64, node: u64) {
        self.accepted(session, [Change::Add(added(node))]);
        self.start(node, joining(node, node * 11));
        self.run(Duration::from_secs(1));
        self.accepted(session, [Change::Promote(node)]);
        self.run(Duration::from_millis(200));
    }
}

fn message(reply: Option<Reply>) -> String {
    match reply {
        Some(Reply::Refusal(refusal)) => refusal.message,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn a_new_member_learns_the_log_and_then_votes() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    assert_eq!(cluster.shown(leader.0), "voters=(1 2 3)");
    cluster.start(4, joining(4, 44));
    cluster.run(Duration::from_secs(1));
    assert_eq!(*cluster.nodes[&NodeId(4)].identity.standing(), DirectoryStatus::Fresh, "nobody has added it");
    cluster.accepted(session, [Change::Add(added(4))]);
    cluster.run(Duration::from_secs(1));
    assert_eq!(*cluster.nodes[&NodeId(4)].identity.standing(), DirectoryStatus::Member);
    cluster.writes(session, "a");
    cluster.run(Duration::from_millis(200));
    assert_eq!(cluster.shown(4), "voters=(1 2 3) learners=(4)");
    assert_eq!(value(cluster.get(NodeId(4), true)).as_deref(), Some("a"));
    cluster.accepted(session, [Change::Promote(4)]);
    // Two of four are down: the other two are no majority.
    let others: Vec<_> = cluster.nodes.keys().copied().filter(|id| *id != leader && id.0 != 4).collect();
    cluster.cut.clone_from(&others);
    assert_eq!(cluster.writes(session, "b"), None);
    cluster.cut.pop();
    cluster.run(Duration::from_secs(2));
    let leader = cluster.leader();
    assert_eq!(value(cluster.get(leader, false)).as_deref(), Some("b"));
}

#[test]
fn a_removed_leader_steps_down_and_another_one_is_elected() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    cluster.accepted(session, [Change::Remove(leader.0)]);
    assert_eq!(cluster.nodes[&leader].raft.role(), Role::Follower);
    cluster.run(Duration::from_secs(2));
    let new = cluster.leader();
    assert!(new != leader);
    assert!(matches!(cluster.writes(session, "a"), Some(Reply::Put(_))));
    assert!(!cluster.nodes[&new].raft.membership().is_voter(leader));
}

#[test]
fn two_voters_are_exchanged_at_once_and_the_joint_configuration_is_left() {
    let (mut cluster, session) = Cluster::began(3);
    for node in [4, 5] {
        cluster.accepted(session, [Change::Add(added(node))]);
        cluster.start(node, joining(node, node * 11));
    }
    cluster.run(Duration::from_secs(1));
    let leader = cluster.leader();
    let leave: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader.0).collect();
    let promoted = [Change::Promote(4), Change::Promote(5)];
    cluster.accepted(session, promoted.into_iter().chain(leave.iter().map(|id| Change::Remove(*id))));
    cluster.run(Duration::from_secs(1));
    let shown = cluster.shown(leader.0);
    assert_eq!(shown, format!("voters=({} 4 5)", leader.0));
    for left in leave {
        cluster.nodes.remove(&NodeId(left));
    }
    assert!(matches!(cluster.writes(session, "a"), Some(Reply::Put(_))));
}

#[test]
fn a_member_whose_directory_was_lost_is_replaced_under_its_id() {
    let (mut cluster, session) = Cluster::began(3);
    let lost = cluster.follower();
    let again = Config { joins: true, storage: StorageId(999), ..config(lost.0, 3) };
    cluster.start(lost.0, again);
    cluster.run(Duration::from_secs(1));
    let alarms = cluster.nodes[&lost].alarms();
    assert!(alarms[0].contains("quorate member replace"), "{alarms:?}");
    cluster.accepted(session, [Change::Replace(lost.0)]);
    cluster.run(Duration::from_secs(1));
    assert_eq!(*cluster.nodes[&lost].identity.standing(), DirectoryStatus::Member);
    cluster.accepted(session, [Change::Promote(lost.0)]);
    let leader = cluster.leader();
    cluster.run(Duration::from_millis(200));
    assert_eq!(cluster.shown(lost.0), "voters=(1 2 3)");
    let third = *cluster.nodes.keys().find(|id| **id != leader && **id != lost).unwrap();
    cluster.cut.push(third);
    assert!(matches!(cluster.writes(session, "a"), Some(Reply::Put(_))), "it votes and counts");
}

#[test]
fn a_change_that_leaves_no_responsive_majority_is_refused() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    let other = *cluster.nodes.keys().find(|id| **id != leader && **id != follower).unwrap();
    cluster.cut.push(other);
    cluster.run(Duration::from_secs(1));
    let refused = message(cluster.change(session, [Change::Remove(follower.0)]));
    assert!(refused.contains("do not answer"), "{refused}");
    // A member that does not answer may be removed.
    cluster.accepted(session, [Change::Remove(other.0)]);
}

#[test]
fn a_retried_change_of_members_gets_the_first_answer() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    let another = cluster.session(leader);
    cluster.cut.extend(cluster.nodes.keys().copied().filter(|id| *id != leader));
    let ask = |cluster: &mut Cluster| cluster.change_as(session, 7, [Change::Remove(follower.0)]);
    // The change is in the log, and its client has no answer yet: a refusal could turn out to be false.
    assert_eq!(ask(&mut cluster), None);
    assert_eq!(ask(&mut cluster), None);
    assert_eq!(cluster.change_as(another, 7, [Change::Remove(follower.0)]), None);
    cluster.cut.clear();
    cluster.run(Duration::from_millis(200));
    let made = |reply: &pb::ClientReply| matches!(reply.body, Some(Reply::ChangeMembers(_)));
    assert_eq!(cluster.replies.values().filter(|reply| made(reply)).count(), 2, "{:?}", cluster.replies);
    let other = cluster.replies.values().find(|reply| !made(reply)).expect("the other request is answered");
    assert!(message(other.body.clone()).contains("under way"), "{other:?}");
    assert!(other.index > 0, "the log says so");
    assert!(matches!(ask(&mut cluster), Some(Reply::ChangeMembers(_))), "for ever");
    assert!(!cluster.shown(leader.0).contains(&follower.to_string()));
}

#[test]
fn a_change_that_meets_one_of_the_leader_is_retried_and_then_made() {
    // Each function leaves the leader with a change of its own that it cannot commit yet.
    let records_a_directory: fn(&mut Cluster, u64, Vec<NodeId>) = |cluster, session, followers| {
        cluster.accepted(session, [Change::Add(added(4))]);
        cluster.cut = followers;
        cluster.start(4, joining(4, 44));
        cluster.run(Timing::default().heartbeat);
    };
    let leaves_a_joint_configuration: fn(&mut Cluster, u64, Vec<NodeId>) = |cluster, session, followers| {
        for node in [4, 5] {
            cluster.accepted(session, [Change::Add(added(node))]);
            cluster.start(node, joining(node, node * 11));
        }
        cluster.run(Duration::from_secs(1));
        cluster.cut = vec![NodeId(4), NodeId(5)];
        let removed = followers.iter().map(|node| Change::Remove(node.0));
        assert_eq!(cluster.change(session, removed.chain([Change::Promote(4), Change::Promote(5)])), None);
    };

    for begin in [records_a_directory, leaves_a_joint_configuration] {
        let (mut cluster, session) = Cluster::began(3);
        cluster.run(Duration::from_secs(2));
        let leader = cluster.leader();
        let followers = cluster.nodes.keys().copied().filter(|node| *node != leader).collect();
        begin(&mut cluster, session, followers);
        let raft = &cluster.nodes[&leader].raft;
        assert!(raft.is_changing() && !raft.is_new_leader());

        let early = cluster.change_as(session, 1_000_000, [Change::Add(added(6))]);
        assert_eq!(code(early), pb::RefusalCode::Unavailable);

        cluster.cut.clear();
        cluster.run(Duration::from_secs(1));
        let retried = cluster.change_as(session, 1_000_000, [Change::Add(added(6))]);
        assert!(matches!(retried, Some(Reply::ChangeMembers(_))), "{retried:?}");
    }
}

#[test]
fn a_change_that_was_refused_stays_refused() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    let other = *cluster.nodes.keys().find(|id| **id != leader && **id != follower).unwrap();
    cluster.cut.push(other);
    cluster.run(Duration::from_secs(1));
    let ask = |cluster: &mut Cluster| message(cluster.change_as(session, 7, [Change::Remove(follower.0)]));
    let refused = ask(&mut cluster);
    cluster.cut.clear();
    cluster.run(Duration::from_secs(1));
    assert_eq!(ask(&mut cluster), refused, "though it could be made now");
    assert_eq!(cluster.shown(leader.0), "voters=(1 2 3)");
    cluster.accepted(session, [Change::Remove(follower.0)]);
}

#[test]
fn a_voter_that_has_not_answered_the_leader_does_not_count_as_responsive() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    let other = *cluster.nodes.keys().find(|id| **id != leader && **id != follower).unwrap();
    cluster.cut.push(other);
    cluster.lead(follower);
    assert_eq!(cluster.leader(), follower, "no time has passed");
    let refused = message(cluster.change(session, [Change::Remove(leader.0)]));
    assert!(refused.contains("do not answer"), "{refused}");
    cluster.cut.clear();
    cluster.run(Duration::from_millis(200));
    cluster.accepted(session, [Change::Remove(leader.0)]);
}

#[test]
fn a_learner_without_the_log_does_not_vote() {
    let (mut cluster, session) = Cluster::began(3);
    for _ in 0..20 {
        cluster.writes(session, "a");
    }
    cluster.accepted(session, [Change::Add(added(4))]);
    cluster.start(4, joining(4, 44));
    cluster.run(Duration::from_secs(1));
    cluster.accepted(session, [Change::Demote(cluster.follower().0)]);
    let silent = cluster.nodes.remove(&NodeId(4)).unwrap();
    for _ in 0..10 {
        cluster.writes(session, "a");
    }
    let refused = message(cluster.change(session, [Change::Promote(4)]));
    assert!(refused.contains("must have 90 %"), "{refused}");
    cluster.nodes.insert(NodeId(4), silent);
    cluster.run(Duration::from_secs(2));
    cluster.accepted(session, [Change::Promote(4)]);
}

impl Cluster {
    /// What the directory of a node holds.
    pub(super) fn recovered(&self, node: u64) -> Recovered {
        let mut recovered = Recovered::default();
        for write in &self.writes[&NodeId(node)] {
            recovered.hard_state = write.hard_state.unwrap_or(recovered.hard_state);
            recovered.voters = write.voters.clone().unwrap_or(recovered.voters);
            for entry in &write.entries {
                recovered.entries.retain(|kept| kept.index < entry.index);
                recovered.entries.push(entry.clone());
            }
        }
        recovered
    }
}

#[test]
fn a_returning_member_learns_the_addresses_of_new_members() {
    let (mut cluster, session) = Cluster::began(1);
    cluster.joined(session, 2);
    cluster.accepted(session, [Change::Demote(2)]);
    cluster.run(Duration::from_millis(200));
    cluster.nodes.remove(&NodeId(2));
    let recovered = cluster.recovered(2);
    cluster.joined(session, 3);
    // A majority of the voters has to greet it, and it knows only the first one.
    let mut again = Node::full(joining(2, 22), recovered, 5, cluster.now, None);
    let mut told = Vec::new();
    let mut outputs = |node: &mut Node| {
        let mut sent = Vec::new();
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send { to, envelope, .. } => sent.push((to, envelope)),
                Output::Members(members) => told.push(members),
                _ => {}
            }
        }
        sent
    };
    again.step(cluster.now, Input::Deadline);
    let asked = outputs(&mut again);
    let (_, hello) = asked.into_iter().find(|(to, _)| *to == NodeId(1)).unwrap();
    let first = cluster.nodes.get_mut(&NodeId(1)).unwrap();
    first.step(cluster.now, Input::Peer(hello));
    let answers = outputs(first);
    for (_, answer) in answers.into_iter().filter(|(to, _)| *to == NodeId(2)) {
        again.step(cluster.now, Input::Peer(answer));
    }
    outputs(&mut again);
    let newest: Vec<u64> = told.last().unwrap().keys().map(|node| node.0).collect();
    assert_eq!(newest, [1, 2, 3]);
}

#[test]
fn a_restarted_member_that_had_joined_knows_the_voters() {
    let (mut cluster, session) = Cluster::began(3);
    cluster.joined(session, 4);
    let recovered = cluster.recovered(4);
    cluster.nodes.insert(NodeId(4), Node::full(joining(4, 44), recovered, 5, cluster.now, None));
    cluster.run(Duration::from_secs(2));
    assert_eq!(cluster.shown(4), "voters=(1 2 3 4)");
    assert_eq!(*cluster.nodes[&NodeId(4)].identity.standing(), DirectoryStatus::Member);
}

#[test]
fn a_master_that_was_removed_learns_it_and_serves_nothing() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let gone = cluster.follower();
    cluster.writes(session, "old");
    cluster.run(Duration::from_millis(200));
    // It is cut off while it is removed.
    cluster.cut.push(gone);
    cluster.accepted(session, [Change::Remove(gone.0)]);
    cluster.writes(session, "new");
    cluster.run(Duration::from_secs(1));
    assert_eq!(value(cluster.get(gone, true)).as_deref(), Some("old"), "it cannot know");
    cluster.cut.clear();
    cluster.run(Duration::from_secs(2));
    assert_eq!(code(cluster.get(gone, true)), pb::RefusalCode::Unavailable);
    let status = cluster.nodes[&gone].status();
    assert_eq!(status.role(), pb::Role::NoVote);
    assert!(status.alarms[0].contains("removed from the cluster"), "{:?}", status.alarms);
    // The other two are a cluster. A leader that removes itself learns it, too.
    assert_eq!(value(cluster.get(cluster.leader(), true)).as_deref(), Some("new"));
    cluster.accepted(session, [Change::Remove(leader.0)]);
    cluster.run(Duration::from_secs(1));
    assert_eq!(code(cluster.get(leader, true)), pb::RefusalCode::Unavailable);
}

#[test]
fn a_removed_master_tells_one_that_was_removed_with_it() {
    let (mut cluster, session) = Cluster::began(3);
    let leader = cluster.leader();
    let unaware = cluster.follower();
    cluster.cut.push(unaware);
    let heir = cluster.follower();
    cluster.change(session, [Change::Remove(leader.0), Change::Remove(unaware.0)]);
    cluster.run(Duration::from_secs(1));

    let removed = &cluster.nodes[&leader].identity;
    let asks = pb::envelope::Body::Hello(pb::Hello { ask: true, ..Default::default() });
    assert!(removed.is_removed() && !cluster.nodes[&unaware].is_excluded());
    assert_eq!(
        removed.farewell(unaware, config(unaware.0, 3).storage, &asks),
        None,
        "in the last members that include it, the other one is still a voter"
    );

    cluster.cut = vec![heir];
    cluster.run(Duration::from_secs(2));
    assert!(cluster.nodes[&unaware].is_excluded());
}

#[test]
fn a_master_that_is_alone_says_who_is_missing() {
    let (mut cluster, session) = Cluster::began(3);
    let alone = cluster.leader();
    cluster.writes(session, "a");
    let others: Vec<_> = cluster.nodes.keys().copied().filter(|id| *id != alone).collect();
    cluster.cut.clone_from(&others);
    for &peer in &others {
        cluster.nodes.get_mut(&alone).unwrap().step(cluster.now, Input::PeerLost(peer));
    }
    cluster.run(Duration::from_secs(5));
    let missing = format!("not heard of: nodes {}, {}", others[0], others[1]);
    let alarms = cluster.nodes[&alone].alarms();
    assert!(alarms.len() == 1 && alarms[0].contains(&missing), "{alarms:?}");
    let refused = message(cluster.get(alone, false));
    assert!(refused.contains(&missing), "{refused}");
    cluster.cut.clear();
    cluster.run(Duration::from_secs(2));
    assert_eq!(cluster.nodes[&alone].alarms(), [] as [String; 0]);
}

#[test]
fn a_sole_voter_leads_at_once_unless_it_has_voted_for_another() {
    let sole = NodeId(1);

    for (vote, role) in [(sole, Role::Leader), (NodeId(2), Role::Follower)] {
        let mut cluster = Cluster::new(1);
        cluster.run(Timing::default().heartbeat);
        assert_eq!(cluster.leader(), sole);

        let mut recovered = cluster.recovered(sole.0);
        recovered.hard_state.vote = Some(vote);
        cluster.nodes.insert(sole, Node::full(config(1, 1), recovered, 5, cluster.now, None));
        cluster.run(Timing::default().heartbeat);
        assert_eq!(cluster.nodes[&sole].raft.role(), role);
    }
}
