//! Brings the replicas on query nodes into line with the loads of collections, a bounded piece in each log entry.
//!
//! Requests and reports only record facts, and wake the reconciler. All assignments are made here, in this order:
//!
//! | Work | File |
//! |---|---|
//! | Deadlines, backoffs and restart grace periods that have ended | `deadlines` |
//! | Nodes that have stopped, exceed their memory, or have a free slot in their load queue | `nodes` |
//! | The nodes of each tenant | `tenants` |
//! | Segments without any replica | `missing` |
//! | Drained nodes, and collections whose load has changed | `nodes` |
//! | Segments with too few replicas | `missing` |
//! | Suspect and overfull nodes, then failure domains, then balance | `moves` |
//!
//! The work on nodes follows from indexes, and always makes progress. The other work may find nothing to do, so it is
//! done in *passes* over an index, whose positions are in the record `Reconciliation`.
//!
//! A replica is assigned to its node at once, in the state `Queued`. The node hears of it only when its load queue has a
//! slot, so until then the replica can move for free.

mod deadlines;
mod fleet;
mod levels;
mod missing;
mod moves;
mod nodes;
mod tenants;

pub(super) use deadlines::{load_failed, load_succeeded};
pub(crate) use levels::{start, stop};
pub(super) use moves::reclaim;

use super::{super::Txn, table::Table, usage::Duty};
use crate::{
    limits::{PLACED_SEGMENTS, piece},
    types::{ClusterTime, SegmentId},
};
use fleet::Fleet;
use quorate_proto::{
    message,
    v2::{self, ReconcilerPhase as Phase},
};

/// The effort of writing one place. Reading one counts as 1.
const WRITE: usize = 16;

const PHASES: [Phase; 6] =
    [Phase::Tenants, Phase::Unserved, Phase::Missing, Phase::Relief, Phase::Spread, Phase::Balance];

/// Whether [`reconcile`] has anything to do at this time.
pub(crate) fn has_work(table: &Table, time: ClusterTime) -> bool {
    table.reconciliation != v2::Reconciliation::default()
        || !table.duties.is_empty()
        || !table.scanning.is_empty()
        || table.timers.get_min().is_some_and(|(due_ms, ..)| *due_ms <= time.0)
}

/// Does the next piece of the work.
pub(crate) fn reconcile(txn: &mut Txn<'_>) {
    let mut step = Step::new(txn);
    while step.fleet.effort < piece(PLACED_SEGMENTS / 2) * WRITE && step.advance(txn) {}

    step.notice_wake(txn);
    if step.record == v2::Reconciliation::default() {
        if txn.tables().places.reconciliation != step.record {
            txn.delete::<v2::Reconciliation>(&());
        }
    } else if txn.tables().places.reconciliation != step.record {
        txn.put(&(), step.record);
    }
}

/// The work of one log entry.
struct Step {
    /// It is written back when the step ends.
    record: v2::Reconciliation,
    fleet: Fleet,
}

/// Where a pass continues, or `None` if it has ended.
type Position = Option<Vec<u64>>;

/// The numbers of a position. Those that it lacks are 0.
fn key_of<const N: usize>(position: &[u64]) -> [u64; N] {
    core::array::from_fn(|at| position.get(at).copied().unwrap_or(0))
}

impl Step {
    fn new(txn: &Txn<'_>) -> Self {
        Self { record: txn.tables().places.reconciliation.clone(), fleet: Fleet::default() }
    }

    /// Does the most urgent thing. Returns false if there is none.
    fn advance(&mut self, txn: &mut Txn<'_>) -> bool {
        self.notice_wake(txn);
        let table = &txn.tables().places;
        let timer = table.timers.get_min().copied().filter(|(due_ms, ..)| *due_ms <= txn.time.0);
        let duty = table.duties.get_min().copied();
        let phase = self.record.passes.first().map(v2::ReconcilerPass::phase);

        if let Some((Duty::Clear, node)) = duty {
            self.clear(txn, node);
        } else if let Some((_, node, segment)) = timer {
            self.expire(txn, node, segment);
        } else if let Some((duty, node)) = duty.filter(|(duty, _)| *duty < Duty::Evacuate) {
            self.tend(txn, duty, node);
        } else if let Some(phase) = phase.filter(|phase| *phase <= Phase::Unserved) {
            self.continue_pass(txn, phase);
        } else if let Some((Duty::Evacuate, node)) = duty {
            self.tend(txn, Duty::Evacuate, node);
        } else if let Some(&collection) = table.scanning.get_min() {
            self.scan(txn, collection);
        } else if let Some(phase) = phase {
            self.continue_pass(txn, phase);
        } else if core::mem::take(&mut self.record.repeats) {
            self.start_passes(Phase::Unserved);
        } else if let Some((duty, node)) = duty {
            self.tend(txn, duty, node);
        } else {
            return false;
        }
        true
    }

    /// Starts the passes that a request, or a rule that requests share, has asked for.
    fn notice_wake(&mut self, txn: &mut Txn<'_>) {
        let &v2::Reconciliation { woken, nodes_changed, .. } = &txn.tables().places.reconciliation;
        if woken {
            self.record.woken = false;
            self.record.nodes_changed = false;
            self.start_passes(if nodes_changed { Phase::Tenants } else { Phase::Unserved });
            txn.put(&(), self.record.clone());
        }
    }

    /// Has a whole pass of this phase and of each later one follow.
    fn start_passes(&mut self, first: Phase) {
        let passes = &mut self.record.passes;
        for phase in PHASES.into_iter().filter(|phase| *phase >= first) {
            match passes.binary_search_by_key(&phase, v2::ReconcilerPass::phase) {
                Ok(at) => passes[at].again = !passes[at].position.is_empty(),
                Err(at) => passes.insert(at, message!(v2::ReconcilerPass { phase: phase.into() })),
            }
        }
    }

    /// Visits the next item of the most urgent pass.
    fn continue_pass(&mut self, txn: &mut Txn<'_>, phase: Phase) {
        let mut pass = self.record.passes[0].clone();
        let position = match phase {
            Phase::Tenants => self.renew_next_tenant(txn, &mut pass.tenant),
            Phase::Unserved => self.place_unserved(txn, key_of(&pass.position)),
            Phase::Missing => self.place_missing(txn, key_of(&pass.position)),
            Phase::Relief => self.relieve(txn, key_of(&pass.position)),
            Phase::Spread => self.spread(txn, key_of(&pass.position)),
            Phase::Balance => self.balance(txn, &pass.position),
            // A record from a snapshot can name any phase.
            _ => None,
        };

        match position {
            Some(position) => {
                self.fleet.effort += 1;
                pass.position = position;
                self.record.passes[0] = pass;
            }
            None if pass.again => self.record.passes[0] = message!(v2::ReconcilerPass { phase: pass.phase }),
            None => _ = self.record.passes.remove(0),
        }
    }

    /// Writes a place that a pass has changed. Starting the other passes each time would repeat their futile visits.
    fn store_in_pass(&mut self, txn: &mut Txn<'_>, place: v2::Place) {
        self.record.repeats = true;
        self.fleet.store(txn, place);
    }

    /// Changes and writes a place, so that it may lack a replica, or leave memory to others.
    fn change(&mut self, txn: &mut Txn<'_>, segment: SegmentId, change: impl FnOnce(&mut v2::Place)) {
        let mut place = txn.tables().places.place(segment).cloned().expect("an index names the place");
        change(&mut place);
        self.fleet.store(txn, place);
        self.start_passes(Phase::Unserved);
    }
}
