//! What the compacted revision has replaced or deleted is freed, while its changes stay.

use super::*;
use crate::{command::AddedCommand, state::Space};
use quorate_proto::etcd::{CompactionRequest, DeleteRangeRequest, PutRequest, TxnRequest};

fn call(world: &mut World, request: impl Into<pb::KeysRequest>) {
    world.internal(Command::Keys { request: Box::new(request.into()), once: false });
}

/// The newest revision has deleted `a` and replaced `b`, and is compacted and defragmented.
fn defragmented() -> World {
    let mut world = World::at_level_10();
    for key in ["a", "b"] {
        call(&mut world, TxnRequest::of(PutRequest::of(key, "secret")));
    }

    let success = vec![DeleteRangeRequest::of("a").into(), PutRequest::of("b", "new").into()];
    call(&mut world, TxnRequest { success, ..Default::default() });
    let revision = world.state.revision().signed();
    call(&mut world, CompactionRequest { revision, physical: false });

    for expected in [true, true, false] {
        let reply = world.apply_full(None, AddedCommand::FreeCompacted.into()).released.reply;
        assert!(matches!(reply.body, Some(Body::Keys(it)) if it.changed == expected));
    }
    world
}

#[test]
fn the_changes_outlive_their_previous_values_also_in_a_snapshot() {
    let world = defragmented();
    let state = State::decode(world.state.encode()).unwrap();
    world.state.check().unwrap();

    assert_eq!(state.store(Space::User).history().len(), 2);
    assert_eq!(Vec::from_iter(state.key_versions().map(|it| it.unwrap().value)), ["", "new"]);
}

#[test]
fn a_lower_level_has_no_deletion_without_its_key() {
    let mut world = defragmented();
    world.holds_level_9();

    assert_eq!(world.state.feature_level(), 9);
    assert_eq!(Vec::from_iter(world.state.key_versions().map(|it| it.unwrap().value)), ["new"]);
    world.state.check().unwrap();
}
