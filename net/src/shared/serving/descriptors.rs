//! The process's limit of open files, and how many connections it leaves for each port.

use crate::shared::limits::{CONNECTIONS, CONNECTIONS_MIN, OWN_DESCRIPTORS};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit of open files and connections as far as the system allows; the usual default is meant for programs that use
/// `select`. A failure is no error: fewer clients are served. Returns the former limit; `None`: there was none.
pub(crate) fn raise_descriptors() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
    {
        tracing::warn!(%error, ?limit, "the limit of open files cannot be raised");
    }

    let descriptors = descriptors();
    let connections = connections(descriptors);
    tracing::debug!(descriptors, connections, "connections at a time to each port");
    limit.current
}

/// How many files and connections this process may have open.
pub(crate) fn descriptors() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The connection limit for one of the two ports. It leaves enough descriptors for the process's own files and connections: a
/// master that cannot open the next file of its log must stop.
pub(super) fn connections(descriptors: u64) -> usize {
    let left = descriptors.saturating_sub(OWN_DESCRIPTORS) / 2;
    usize::try_from(left).unwrap_or(usize::MAX).clamp(CONNECTIONS_MIN, CONNECTIONS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_descriptors_for_the_files() {
        assert_eq!(connections(1_024), 256);
        assert_eq!(connections(65_536), CONNECTIONS);
        assert_eq!(connections(u64::MAX), CONNECTIONS);
        assert_eq!(connections(300), CONNECTIONS_MIN, "few are better than none");
        raise_descriptors();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
    }
}
