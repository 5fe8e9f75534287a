//! Counts and logs the connections that reach a limit.

use std::{
    error::Error,
    iter,
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// A limit that a connection can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// The connection has the most open calls that it may have, so its client holds further calls back.
    Streams,
    /// The HTTP/2 library has closed the connection for too many small frames, empty frames or reset calls.
    Frames,
    /// The connection was closed because a ping got no answer.
    Silence,
    /// The connection was closed because its client read nothing.
    WriteStall,
}

/// How often each [`Limit`] was reached in this process.
static REACHED: [AtomicU64; Limit::ALL.len()] = [const { AtomicU64::new(0) }; Limit::ALL.len()];

impl Limit {
    /// Every limit, for the metrics.
    pub(crate) const ALL: [Self; 4] = [Self::Streams, Self::Frames, Self::Silence, Self::WriteStall];

    /// The limit's label in the metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Streams => "streams",
            Self::Frames => "frames",
            Self::Silence => "silence",
            Self::WriteStall => "write_stall",
        }
    }

    /// How often connections of this process have reached the limit.
    pub(crate) fn times_reached(self) -> u64 {
        REACHED[self as usize].load(Relaxed)
    }

    /// Counts and logs that the connection from this address has reached the limit.
    pub(super) fn report(self, from: SocketAddr) {
        let what = match self {
            Self::Streams => "has as many open calls as it may: its client holds further ones back",
            Self::Frames => "is closed: it has too many unread small frames, empty frames or reset calls",
            Self::Silence => "is closed: a ping got no answer",
            Self::WriteStall => "is closed: its client reads nothing",
        };

        REACHED[self as usize].fetch_add(1, Relaxed);
        tracing::warn!(%from, limit = self.name(), "a connection {what}");
    }

    /// The limit for which the libraries have ended a connection with this error, if any.
    pub(super) fn behind(error: &(dyn Error + 'static)) -> Option<Self> {
        iter::successors(Some(error), |error| (*error).source()).find_map(|cause| {
            let is_guard =
                |it: &h2::Error| it.is_library() && it.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM);
            // hyper's only other timeout, that of an idle HTTP/1 connection, has no source.
            let is_ping = |it: &hyper::Error| it.is_timeout() && it.source().is_some();

            if cause.downcast_ref().is_some_and(is_guard) {
                Some(Self::Frames)
            } else {
                cause.downcast_ref().is_some_and(is_ping).then_some(Self::Silence)
            }
        })
    }
}
