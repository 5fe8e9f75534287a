//! The clock by which leases are held. It keeps running while the machine is suspended, so that a lease expires on time after a long sleep.

#[cfg(madsim)]
pub use crate::simulated::clock::time;
#[cfg(not(madsim))]
use {
    quorate_base::types::Time,
    rustix::time::{ClockId, Timespec, clock_gettime},
};

/// `CLOCK_BOOTTIME`: the same in every process of one machine.
#[cfg(not(madsim))]
#[must_use]
pub fn time() -> Time {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(tv_sec).unwrap_or(0);
    Time(seconds.saturating_mul(1_000_000_000).saturating_add(u64::try_from(tv_nsec).unwrap_or(0)))
}
