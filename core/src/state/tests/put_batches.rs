//! Puts that share an entry.

use super::*;
use crate::{command::AddedCommand, key_error::KeyError, level::V2_LEVEL};
use quorate_proto::{
    etcd::{PutRequest, TxnRequest, permission::Type},
    message, v2,
};

fn batch(puts: &[(&'static str, i64)]) -> FullCommand {
    let puts = puts
        .iter()
        .map(|&(key, lease)| message!(v2::BatchedPut { key: key.into(), value: "v".into(), lease: lease }));
    AddedCommand::PutBatch(message!(v2::PutBatch { puts: puts.collect() })).into()
}

#[test]
fn a_batch_leaves_the_state_that_its_puts_would_leave() {
    let keys = ["a", "b", "a"];
    let mut one_by_one = World::at_level_10();
    for key in keys {
        let request = Box::new(TxnRequest::of(PutRequest::of(key, "v")).into());
        one_by_one.internal(Command::Keys { request, once: false });
    }

    let mut together = World::at_level_10();
    together.apply_full(None, batch(&keys.map(|key| (key, 0))));
    together.state.skip(one_by_one.state.index());
    assert_eq!(together.state.hash(), one_by_one.state.hash());
}

#[test]
fn a_batch_with_one_bad_put_changes_nothing() {
    let mut world = World::at_level_10();
    let before = world.state.revision();

    let reply = world.apply_full(None, batch(&[("a", 0), ("b", 77)])).released.reply;
    assert!(matches!(reply.body, Some(Body::Refusal(_))), "{reply:?}");
    assert_eq!(world.state.revision(), before);
}

#[test]
fn a_batch_keeps_to_the_quota() {
    let mut world = World::at_level_10();
    let request = Box::new(pb::KeyLimits { quota_bytes: 1, ..Default::default() }.into());
    world.internal(Command::Keys { request, once: false });

    let applied = world.apply_full(None, batch(&[("a", 0), ("b", 0)])).released;
    assert_eq!(applied.reply.body, Some(Body::Refusal(KeyError::NoSpace.into())));
}

#[test]
fn a_batch_needs_the_right_to_each_key() {
    let mut world = World::at_level_10().add_users();
    world.internal(Command::SetLevel { level: V2_LEVEL });
    world.permit("ann", Type::Write, "a");

    for (second, refusal) in [("a2", None), ("b", Some(RefusalCode::Denied))] {
        let FullCommand::Added(command, _) = batch(&[("a", 0), (second, 0)]) else { unreachable!() };
        let by_ann = FullCommand::Added(command, Some(users::caller("ann").into()));
        assert_eq!(code(&world.apply_full(None, by_ann).released), refusal);
    }
}
