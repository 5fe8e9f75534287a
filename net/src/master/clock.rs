//! The time that a node is told, from the clocks of the runtime.

use crate::shared::rt::{self, Duration, Instant};
use quorate_core::types::{Now, Time};

/// The clocks of a driver.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts at zero.
    pub(crate) fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// The present time of both clocks.
    pub(crate) fn now(&self) -> Now {
        let nanos = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Now { time: Time(nanos), wall_ms: rt::wall_ms() }
    }

    /// The instant of a node's time; `None` if it is too far ahead.
    pub(super) fn instant(&self, time: Time) -> Option<Instant> {
        self.start.checked_add(Duration::from_nanos(time.0))
    }
}
