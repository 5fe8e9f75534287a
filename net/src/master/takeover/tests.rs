mod seeds;

use super::{
    choice::{Choice, choose},
    *,
};
use crate::storage::{MemoryDisk, StorageOptions, directory};
use quorate_core::{command::LogCommand, level::SHIPPED_LEVEL, random::Rng};
use std::sync::Arc;

const NODE: NodeId = NodeId(0xabc);

fn candidate(term: u64, index: u64) -> Candidate {
    let mut state = State::default();
    state.apply_unlogged(LogCommand::SetLevel { level: SHIPPED_LEVEL }).unwrap();

    let members = vec![pb::TakeoverMember { id: NODE.0, peer_address: "a:2380".to_owned() }];
    let mut offer = pb::TakeoverOffer { etcd_cluster: 7, term, index, revision: 1, cluster: 0, members };
    offer.cluster = cluster_id(&offer, &state).0;
    Candidate { offer, state }
}

fn judge(own: &pb::TakeoverOffer, other: &pb::TakeoverOffer) -> Choice {
    choose(own, &[(&other.members[0], Some(other.clone()))])
}

#[test]
fn a_silent_member_is_awaited_unless_the_newest_data_has_removed_or_moved_it() {
    let member = |id, address: &str| pb::TakeoverMember { id, peer_address: address.to_owned() };
    let [answering, silent] = [member(2, "b"), member(3, "c")];

    for (third, expected) in
        [(member(3, "c"), Choice::Keep), (member(4, "d"), Choice::Take(0)), (member(3, "d"), Choice::Take(0))]
    {
        let mut newer = candidate(2, 9).offer;
        newer.members.extend([answering.clone(), third]);
        assert_eq!(choose(&candidate(2, 5).offer, &[(&answering, Some(newer)), (&silent, None)]), expected);
    }
}

#[test]
fn a_later_term_beats_a_longer_log_and_exactly_one_of_two_members_gives_way() {
    let offers = [(1, 5), (1, 90), (2, 6)].map(|(term, index)| candidate(term, index).offer);
    let twin = pb::TakeoverOffer { cluster: u64::MAX, ..offers[2].clone() };
    let in_order = [&offers[0], &offers[1], &offers[2], &twin];

    for (own_place, own) in in_order.iter().enumerate() {
        for (other_place, other) in in_order.iter().enumerate() {
            let expected = if other_place > own_place { Choice::Take(0) } else { Choice::Keep };
            assert_eq!(judge(own, other), expected, "{own:?} {other:?}");
            assert_eq!(own.cluster == other.cluster, own_place == other_place);
        }
    }
}

#[test]
fn data_of_another_cluster_or_with_other_keys_at_the_same_entry_is_a_conflict() {
    let own = candidate(1, 5).offer;
    assert_eq!(judge(&own, &pb::TakeoverOffer { etcd_cluster: 8, ..own.clone() }), Choice::Conflict(0));
    assert_eq!(judge(&own, &pb::TakeoverOffer { revision: 2, ..own.clone() }), Choice::Conflict(0));
}

#[test]
fn after_a_power_loss_at_any_point_a_directory_offers_only_what_it_holds() {
    for operations in 0.. {
        let disk = Arc::new(MemoryDisk::new());
        candidate(1, 5).install(&*disk, (NODE, StorageId(1)), 9).unwrap();

        disk.halt_after(operations);
        let is_done = candidate(2, 6).install(&*disk, (NODE, StorageId(2)), 9).is_ok();
        disk.power_loss(&mut Rng::new(operations, 0));

        match Progress::of(&*disk).unwrap() {
            Progress::None => assert!(!is_done),
            Progress::Offered(NODE, record) => {
                let offer = record.offer.unwrap();
                let configured = Identity::new(ClusterId(7), NODE, StorageId(3));
                let (log, recovered) =
                    directory::open(disk, configured, StorageOptions { segment_bytes: 4096 }).unwrap();
                assert_eq!((log.identity().cluster.0, recovered.start.term.0), (offer.cluster, offer.term));
                assert!(!is_done || offer.term == 2);
            }
            other => panic!("after {operations} operations: {other:?}"),
        }

        if is_done {
            return assert!(operations > 10);
        }
    }
}

#[test]
fn a_member_that_the_newest_data_does_not_name_is_refused() {
    let refused = candidate(1, 5).install(&MemoryDisk::new(), (NodeId(1), StorageId(1)), 9).unwrap_err();
    assert!(refused.to_string().contains("it was removed"), "{refused}");
}
