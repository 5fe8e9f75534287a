//! The hash of the state. It is a multiset hash, so that it can be updated by adding and subtracting single items.

use core::hash::Hasher;
use siphasher::sip128::{Hasher128, SipHasher13};

/// What is hashed. It is part of the digest, so that equal bytes of two kinds differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A key of the user store.
    User = 1,
    /// A record.
    System = 2,
    /// A session without its answers.
    Session = 3,
    /// An answer of a session.
    Reply = 4,
    /// Index, time, counters, revisions.
    Header = 5,
    /// Not part of the state: the id of a restored cluster.
    RestoredCluster = 6,
    /// Not part of the state: the id of a session.
    SessionId = 8,
    /// The history of the users' keys.
    History = 9,
    /// Not part of the state: the id of a lease of keys.
    LeaseId = 10,

    /// The counter that only the next format has.
    #[cfg(feature = "next-format")]
    Next = 7,
}

// Never changed, because replicas of different versions compare their hashes.
const KEYS: (u64, u64) = (0x5175_6f72_6174_6521, 0x7374_6174_6568_6173);

/// The digest of some parts. Each is hashed with its length, so that no two lists of parts are the same bytes.
pub(crate) fn digest(kind: Kind, numbers: &[u64], parts: &[&[u8]]) -> u128 {
    let mut hasher = SipHasher13::new_with_keys(KEYS.0, KEYS.1);
    hasher.write(&[kind as u8]);
    for number in numbers {
        hasher.write(&number.to_le_bytes());
    }
    for part in parts {
        hasher.write(&(part.len() as u64).to_le_bytes());
        hasher.write(part);
    }

    hasher.finish128().as_u128()
}

/// A sum of digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sum(pub(crate) u128);

impl Sum {
    /// Adds an item.
    pub(crate) const fn add(&mut self, digest: u128) {
        self.0 = self.0.wrapping_add(digest);
    }

    /// Removes an item.
    pub(crate) const fn take(&mut self, digest: u128) {
        self.0 = self.0.wrapping_sub(digest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_pinned() {
        // Replicas of two versions compare hashes: this number must never change.
        assert_eq!(digest(Kind::User, &[1, 2], &[b"key", b"value"]), PINNED);
    }

    const PINNED: u128 = 297_243_569_054_751_094_665_636_059_113_771_569_937;

    #[test]
    fn the_digest_depends_on_where_parts_begin() {
        let left = digest(Kind::System, &[], &[b"ab", b"c"]);
        let right = digest(Kind::System, &[], &[b"a", b"bc"]);
        assert_ne!(left, right);
        assert_ne!(left, digest(Kind::User, &[], &[b"ab", b"c"]));
    }

    #[test]
    fn the_checksum_ignores_order_and_removal_undoes_addition() {
        let one = digest(Kind::System, &[1], &[]);
        let two = digest(Kind::System, &[2], &[]);
        let mut left = Sum::default();
        let mut right = Sum::default();
        left.add(one);
        left.add(two);
        right.add(two);
        right.add(one);
        assert_eq!(left, right);
        left.take(one);
        left.take(two);
        assert_eq!(left, Sum::default());
    }
}
