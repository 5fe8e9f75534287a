//! Says on stderr how far a long run is.

use crate::output;
use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

/// A run that takes less time says nothing.
const PAUSE: Duration = Duration::from_secs(3);

pub(super) struct Progress {
    told: Mutex<Instant>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self { told: Mutex::new(Instant::now()) }
    }

    pub(super) fn tell(&self, text: impl FnOnce() -> String) {
        if let Ok(mut told) = self.told.try_lock()
            && told.elapsed() >= PAUSE
        {
            *told = Instant::now();
            output::note(&text());
        }
    }
}
