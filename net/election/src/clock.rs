//! The clock of leases.

use quorate_base::types::Time;
use rustix::time::{ClockId, clock_gettime};

/// On Linux it goes on while the machine is suspended.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

pub(crate) fn now() -> Time {
    Time::default() + clock_gettime(CLOCK).try_into().unwrap_or_default()
}
