//! How reports write times.

use std::time::Duration;

/// A time for people, rounded up to a tenth of a second.
#[must_use]
pub fn seconds(time: Duration) -> String {
    let tenths = time.as_millis().div_ceil(100);
    format!("{}.{}s", tenths / 10, tenths % 10)
}
