//! What a new cluster takes over from an old one, and what it does not.

use super::*;
use crate::{
    codec,
    entry::Entry,
    level::FEATURE_LEVEL,
    limits::{INHERITED_IDS, INHERITED_INDEXES},
    state::{InheritError, RecoveryBlocker, RestoreParams},
    types::{NodeId, StorageId, Term},
};
use pb::{MemberPart, member_change::Change};

fn member(id: u64) -> pb::MemberRecord {
    let address = |port| format!("m{id}:{port}");
    pb::MemberRecord {
        id,
        peer_address: address(1),
        client_address: address(2),
        storage: 100 + id,
        part: MemberPart::Voter.into(),
        ..Default::default()
    }
}

fn filled() -> World {
    let mut world = World::new();
    world.internal(Command::FoundMembers { members: (1..=3).map(member).collect() });
    world.executor(3);
    world.submit("job", |it| it.tasks = 5);
    world.online("job", 0);
    world.client(put("a", "1"));
    world.client(put("a", "2"));
    world
}

impl World {
    fn inherit(&mut self, what: &RestoreParams) {
        self.state = self.state.clone().inherited(what).unwrap();
        self.state.check().unwrap();
        self.index = self.state.index().0;
    }
}

#[test]
fn a_restored_state_keeps_keys_and_jobs_and_loses_its_executors() {
    let mut world = filled();
    let revision = world.state.revision();
    world.inherit(&RestoreParams { revisions: 50, ..RestoreParams::default() });
    assert_eq!(world.state.revision().0, revision.0 + 50);
    assert_eq!(world.state.executors().count(), 0);
    assert_eq!(world.task_states("job"), [TaskState::Pending; 5]);
    assert!(world.state.members().is_none(), "the new masters say who they are");
    world.open(9_000);
    let reply = world.client(put("a", "3")).reply;
    assert!(
        matches!(reply.body, Some(Body::Put(pb::PutReply { revision: next })) if next == revision.0 + 51)
    );
}

#[test]
fn ids_of_the_old_cluster_are_not_reused() {
    let mut world = filled();
    let mut old = world.clone();
    world.inherit(&RestoreParams { sessions: true, ..RestoreParams::default() });
    // The old cluster went on.
    let lost = old.executor(1);
    let epoch = old.task("job", 3).epoch;
    assert!(world.index > old.index + INHERITED_INDEXES / 2);
    world.time += 60_000;
    let executor = world.executor(3);
    assert_eq!(executor.0, 1 + INHERITED_IDS + 1);
    assert!(executor > lost);
    assert!(world.task("job", 0).epoch > epoch, "the epoch is a fencing token");
}

#[test]
fn nothing_is_placed_before_the_leases_of_the_old_cluster_have_ended() {
    let mut world = filled();
    let start = world.time;
    world.inherit(&RestoreParams { sessions: true, ..RestoreParams::default() });
    world.executor(9);
    assert_eq!(world.task_states("job"), [TaskState::Pending; 5]);
    world.time = start + 6_999;
    world.internal(Command::Place);
    assert_eq!(world.task_states("job"), [TaskState::Pending; 5]);
    world.time = start + 7_000;
    world.internal(Command::Place);
    assert_eq!(world.task_states("job"), [TaskState::Assigned; 5]);
}

#[test]
fn a_lease_that_is_longer_than_the_default_is_waited_for_with_its_grace() {
    let mut world = filled();
    let start = world.time;
    let request = pb::RegisterExecutorRequest {
        name: "long".into(),
        address: "e:1".into(),
        slots: 1,
        incarnation: 1,
        ..Default::default()
    };
    world.client(Command::RegisterExecutor { request, ttl_ms: 60_000, grace_ms: 3_000 });
    world.inherit(&RestoreParams { sessions: true, ..RestoreParams::default() });
    world.time = start + 62_999;
    world.executor(9);
    assert_eq!(world.task_states("job"), [TaskState::Pending; 5]);
    world.time = start + 63_000;
    world.internal(Command::Place);
    assert_eq!(world.task_states("job"), [TaskState::Assigned; 5]);
}

#[test]
fn a_retry_after_a_recovery_is_answered_only_if_sessions_are_kept() {
    let request = |world: &World| RequestId {
        session: world.session,
        sequence: world.sequence,
        lowest_open: world.sequence,
    };
    for sessions in [true, false] {
        let mut world = filled();
        let first = world.client(put("b", "1")).reply;
        let id = request(&world);
        world.inherit(&RestoreParams { sessions, ..RestoreParams::default() });
        let again = world.apply(Some(id), put("b", "1"));
        if sessions {
            assert_eq!(again.reply, first);
        } else {
            assert_eq!(code(&again), Some(RefusalCode::SessionExpired));
        }
    }
}

#[test]
fn a_recovered_master_is_the_only_member() {
    let mut world = filled();
    let alone = pb::MemberRecord { storage: 777, ..member(2) };
    world.inherit(&RestoreParams { alone: Some(alone), sessions: true, revisions: 0 });
    let members = world.state.members().unwrap();
    assert_eq!(members.membership().to_string(), "voters=(2)");
    assert_eq!(members.storages(), [(NodeId(2), StorageId(777))].into());
    assert_eq!((members.index(), members.changes()), (world.index, 1));
}

#[test]
fn an_overflow_of_inherited_numbers_is_refused_by_name() {
    let world = filled();
    let what = RestoreParams { revisions: u64::MAX, ..RestoreParams::default() };
    let error = world.state.clone().inherited(&what).unwrap_err();
    assert_eq!(error, InheritError { what: "the revision", found: 2, by: u64::MAX });
}

#[test]
fn only_a_voter_with_peers_can_be_a_survivor() {
    let mut world = filled();
    let check = |world: &World, node, storage| world.state.check_survivor(NodeId(node), StorageId(storage));
    assert_eq!(State::default().check_survivor(NodeId(1), StorageId(1)), Err(RecoveryBlocker::NotBegun));
    assert_eq!(check(&world, 2, 102), Ok(()));
    assert_eq!(check(&world, 2, 109), Err(RecoveryBlocker::GivenUp(NodeId(2))));
    assert_eq!(check(&world, 4, 104), Err(RecoveryBlocker::NoMember(NodeId(4))));
    let change = |change| Command::ChangeMembers { changes: vec![pb::MemberChange { change: Some(change) }] };
    world.client(change(Change::Replace(3)));
    assert_eq!(check(&world, 3, 103), Err(RecoveryBlocker::GivenUp(NodeId(3))));
    world.client(change(Change::Demote(2)));
    assert_eq!(check(&world, 2, 102), Err(RecoveryBlocker::Learner(NodeId(2))));
    world.client(change(Change::Remove(2)));
    world.client(change(Change::Remove(3)));
    assert_eq!(check(&world, 1, 101), Err(RecoveryBlocker::Alone(NodeId(1))));
    assert!(
        RecoveryBlocker::Learner(NodeId(1)).may_insist() && !RecoveryBlocker::Alone(NodeId(1)).may_insist()
    );
}

#[test]
fn a_replay_skips_entries_that_the_state_holds() {
    let entry = |index, data| Entry { term: Term(1), index: Index(index), data };
    let proposal = |command| {
        let time = ClusterTime(9);
        let wall_ms = 0;
        let request = None;
        codec::encode(&Proposal { time, wall_ms, request, command })
    };
    let session = proposal(Command::OpenSession { ttl_ms: 5_000 });
    let mut log = vec![entry(1, Bytes::new()), entry(2, session.clone()), entry(3, session)];
    log.push(entry(4, Bytes::new()));
    let mut state = State::default();
    state.replay(&log[..2]).unwrap();
    state.replay(&log).unwrap();
    assert_eq!((state.index(), state.sessions_and_tasks().0), (Index(4), 2));
    // A program that is too old must not build a state that no program can read.
    let raised = entry(5, proposal(Command::SetLevel { level: FEATURE_LEVEL + 1 }));
    let (at, why) = state.replay(&[raised]).unwrap_err();
    assert!(at == Index(5) && why.0.starts_with("feature level"), "{why}");
    log.push(entry(5, Bytes::from("?")));
    assert_eq!(state.replay(&log).unwrap_err().0, Index(5));
    assert_eq!(state.index(), Index(4));
    state.check().unwrap();
    // If the level is held, the command has no effect, as in a running master.
    let mut world = World::new();
    world.client(Command::HoldLevel { most: FEATURE_LEVEL });
    let raised = entry(world.index + 1, proposal(Command::SetLevel { level: FEATURE_LEVEL + 1 }));
    world.state.replay(&[raised]).unwrap();
    assert_eq!(world.state.index(), Index(world.index + 1));
}

#[test]
fn ids_are_not_repeated_after_the_restore_of_a_state_from_before_their_level() {
    use crate::level::{RESTORED_IDS_LEVEL, TIMESTAMPS_LEVEL};

    let first_id = |world: &mut World| {
        world.internal(Command::SetLevel { level: RESTORED_IDS_LEVEL });
        let request = pb::AllocateIdsRequest { count: 10 };
        match world.ask(request, channels::LATE) {
            Body::AllocateIds(reply) => reply.first,
            other => panic!("{other:?}"),
        }
    };

    let mut restored = World::at_level(TIMESTAMPS_LEVEL - 1);
    restored.restores();
    assert!(first_id(&mut restored) >= first_id(&mut World::at_level(TIMESTAMPS_LEVEL - 1)) + 10);
}
