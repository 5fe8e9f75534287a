//! Power losses that are only rehearsed: on a copy of a master's disk, right after a write. Few of the real ones come at the
//! moment at which a missing sync shows.

use super::World;
use crate::{oracle::Invariant, plan::founders::CLUSTER};
use quorate_core::{contract::Write, random::Rng, types::NodeId};
use quorate_net::storage::{Identity, MemoryDisk, StorageOptions, directory};
use std::{collections::BTreeMap, sync::Arc};

/// Of each kind, the first write of a run is rehearsed, and then those whose numbers are powers of this.
const SPACING: u64 = 4;

/// The kinds of writes. They are counted apart, so that the rare ones are rehearsed too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Single,
    /// Several writes share a sync.
    Batch,
    /// The log gets a new start.
    Compaction,
    /// The same, with little or no space on the disk.
    CompactionWhenFull,
}

/// How many writes of each kind there were.
pub(super) type Rehearsals = BTreeMap<Kind, u64>;

impl World {
    /// After some durable writes, checks that the master could start with all of its log if it lost its power now.
    pub(super) fn rehearse_power_loss(&mut self, place: usize, batch: &[Write]) {
        let master = &self.masters[place];
        if master.troubles.rotten {
            return;
        }

        let compacts = batch.iter().any(|write| write.start.is_some());
        let kind = match batch {
            _ if compacts && !master.troubles.full.is_empty() => Kind::CompactionWhenFull,
            _ if compacts => Kind::Compaction,
            [_] => Kind::Single,
            _ => Kind::Batch,
        };
        let number = self.rehearsals.entry(kind).or_default();
        *number += 1;
        if SPACING.pow(number.ilog(SPACING)) != *number {
            return;
        }

        let copy = MemoryDisk::clone(&master.disk);
        copy.set_capacity(None);
        copy.power_loss(&mut Rng::new(self.plan.seed, self.ledger.step));

        let identity = Identity::new(CLUSTER, NodeId(place as u64 + 1), master.storage);
        let options = StorageOptions { segment_bytes: 4 << 10 };
        match directory::open_with_values(Arc::new(copy), identity, options, self.value_memory()) {
            Ok((_, recovered)) => self.commits.check_recovered(&mut self.ledger, place, &recovered),
            Err(error) => {
                self.fail(
                    Invariant::DiskContract,
                    format!("node {} could not start after a power loss: {error}", place + 1),
                );
            }
        }
        self.count("a power loss was rehearsed");
    }
}
