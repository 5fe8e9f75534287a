//! Guesses whether two registrations are of one machine, for executors without a durable identity: those before
//! version 0.5.0, and all executors below feature level 11. `fleet/identity.rs` has the rule for the others.
//!
//! Such an executor may change its name or address, and machines that were made from one image keep sharing the id of
//! one data directory. Stored logs depend on these guesses, so they must not change.

use quorate_proto::{v1 as pb, v2};

/// What an executor says of its machine when it registers.
#[derive(Clone, Copy)]
pub(crate) struct Machine<'a> {
    name: &'a str,
    address: &'a str,
    /// The id of its data directory; 0 = unknown.
    directory: u64,
}

impl Machine<'_> {
    /// Whether one may be the other after an absence: it has kept its directory, and its name or address.
    pub(crate) fn is_same(self, other: Self) -> bool {
        if self.directory == 0 || other.directory == 0 {
            return self.replaces(other);
        }
        self.shares_directory(other) && (self.name == other.name || self.address == other.address)
    }

    /// Whether two that are registered at once are the same. A copy may have the name too, but not the host.
    pub(crate) fn is_twin(self, other: Self) -> bool {
        self.is_same(other) && self.host() == other.host()
    }

    /// Whether one has taken the name and address of the other, whatever became of its disk.
    pub(crate) fn replaces(self, other: Self) -> bool {
        self.name == other.name && self.address == other.address
    }

    pub(crate) fn shares_directory(self, other: Self) -> bool {
        self.directory != 0 && self.directory == other.directory
    }

    fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(self.address, |(host, _)| host)
    }
}

macro_rules! machine_from {
    ($($message:ty),*) => {$(
        impl<'a> From<&'a $message> for Machine<'a> {
            fn from(message: &'a $message) -> Self {
                Self { name: &message.name, address: &message.address, directory: message.directory }
            }
        }
    )*};
}

machine_from!(pb::Executor, pb::DrainedExecutor, pb::RegisterExecutorRequest, v2::LostExecutor);
