//! Counts majorities, independently of the code that is tested.

use quorate_core::{limits::VOTERS, raft::membership::Membership, types::NodeId};
use std::collections::BTreeSet;

/// The index of a node's machine.
pub fn place_of(node: NodeId) -> Option<usize> {
    usize::try_from(node.0.checked_sub(1)?).ok()
}

/// The configurations that decide together: two if the membership is joint, and otherwise one.
fn configurations(members: &Membership) -> impl Iterator<Item = &BTreeSet<NodeId>> {
    let old = Some(members.outgoing()).filter(|old| !old.is_empty());
    core::iter::once(members.voters()).chain(old)
}

/// Whether the machines for which `holds` is true are a majority of the voters, in both configurations if they are joint.
pub fn is_quorum(members: &Membership, holds: impl Fn(usize) -> bool) -> bool {
    configurations(members).all(|voters| {
        let holders = voters.iter().filter(|node| place_of(**node).is_some_and(&holds)).count();
        holders > voters.len() / 2
    })
}

/// The highest value that such a majority has reached.
pub fn reached(members: &Membership, value: impl Fn(NodeId) -> u64) -> u64 {
    let of = |voters: &BTreeSet<NodeId>| {
        // The values are on the stack where they fit, because every step of a leader comes here.
        let mut few = [0; VOTERS];
        let values =
            if voters.len() <= VOTERS { &mut few[..voters.len()] } else { &mut vec![0; voters.len()][..] };
        for (place, node) in values.iter_mut().zip(voters) {
            *place = value(*node);
        }

        values.sort_unstable();
        values.get(values.len().saturating_sub(voters.len() / 2 + 1)).copied().unwrap_or(0)
    };
    configurations(members).map(of).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[u64], outgoing: &[u64]) -> Membership {
        let nodes = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect();
        Membership::from_parts([nodes(voters), nodes(outgoing), BTreeSet::new(), BTreeSet::new()], false)
            .unwrap()
    }

    #[test]
    fn a_majority_of_each_side_is_needed() {
        assert!(is_quorum(&members(&[1, 2, 3], &[]), |place| place < 2));
        assert!(!is_quorum(&members(&[1, 2, 3], &[]), |place| place == 1));
        assert!(!is_quorum(&members(&[1, 2], &[]), |place| place == 1));
        let joint = members(&[1, 2, 3], &[3, 4, 5]);
        assert!(!is_quorum(&joint, |place| place < 3));
        assert!(is_quorum(&joint, |place| (1..4).contains(&place)));
        assert!(!is_quorum(&Membership::default(), |_| true));
    }

    #[test]
    fn the_reached_value_is_the_one_that_both_majorities_have() {
        assert_eq!(reached(&members(&[1, 2, 3], &[]), |node| node.0 * 10), 20);
        assert_eq!(reached(&members(&[1, 2, 3, 4], &[]), |node| node.0 * 10), 20);
        assert_eq!(reached(&members(&[3, 4, 5], &[1, 2, 3]), |node| node.0 * 10), 20);
        assert_eq!(reached(&Membership::default(), |_| 7), 0);
    }
}
