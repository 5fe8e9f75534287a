//! The clock of leases on each simulated machine.

use madsim::{
    task::NodeId,
    time::{Duration, TimeHandle},
};
use quorate_base::types::Time;
use std::{cell::RefCell, collections::BTreeMap};

thread_local! {
    /// How far each machine's clock is behind. A simulation has a thread of its own.
    static LOST: RefCell<BTreeMap<NodeId, Duration>> = const { RefCell::new(BTreeMap::new()) };
}

/// The time since the simulation began, as the clock of the calling machine shows it.
#[must_use]
pub fn time() -> Time {
    let lost = LOST.with_borrow(|lost| lost.get(&madsim::plugin::node()).copied().unwrap_or_default());
    Time::default() + TimeHandle::current().elapsed().saturating_sub(lost)
}

/// Makes the clock of a paused machine miss this much time, as that of a suspended virtual machine may.
pub fn lose_time(machine: NodeId, time: Duration) {
    LOST.with_borrow_mut(|lost| *lost.entry(machine).or_default() += time);
}
