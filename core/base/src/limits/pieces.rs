//! Limits at which work is cut into pieces. Simulated clusters are too small to reach them, so the simulator can shrink them.

/// How many items one piece of work takes, where `limit` is the most.
#[cfg(not(feature = "fault-points"))]
#[doc(hidden)]
#[inline(always)]
#[must_use]
pub const fn piece(limit: usize) -> usize {
    limit
}

/// Like [`piece`], for a limit that must leave room for the work of several pieces.
#[doc(hidden)]
#[must_use]
pub fn several_pieces(limit: usize) -> usize {
    limit.min(8 * piece(limit))
}

#[cfg(feature = "fault-points")]
pub use shrinkable::{piece, shrink_pieces};

#[cfg(feature = "fault-points")]
mod shrinkable {
    use core::cell::Cell;

    // A run of the simulator stays on one thread. All its replicas must cut their work alike.
    thread_local! {
        static MOST: Cell<usize> = const { Cell::new(usize::MAX) };
    }

    /// How many items one piece of work takes, where `limit` is the most.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn piece(limit: usize) -> usize {
        limit.min(MOST.get())
    }

    /// Lets pieces of work on this thread take at most this many items; 0 = as many as in a shipped program.
    #[doc(hidden)]
    pub fn shrink_pieces(items: usize) {
        MOST.set(if items == 0 { usize::MAX } else { items });
    }
}
