//! The addresses that identify machines in messages and recordings.

use std::fmt;

/// A sender or receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// A master, by its number.
    Master(u8),
    /// An executor, by its number.
    Executor(u8),
    /// A client, by its number.
    Client(u8),
}

/// The most endpoints of one kind.
pub const PLACES: usize = 16;

impl Endpoint {
    pub(crate) const fn place(self) -> usize {
        match self {
            Self::Master(place) => place as usize % PLACES,
            Self::Executor(place) => PLACES + place as usize % PLACES,
            Self::Client(place) => 2 * PLACES + place as usize % PLACES,
        }
    }
}

/// The machine to which an event belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    /// None: faults, and events of the simulator itself.
    Cluster,
    /// A master, by its number.
    Master(u8),
    /// An executor, by its number.
    Executor(u8),
    /// A client, by its number.
    Client(u8),
}

impl From<Endpoint> for Actor {
    fn from(endpoint: Endpoint) -> Self {
        match endpoint {
            Endpoint::Master(place) => Self::Master(place),
            Endpoint::Executor(place) => Self::Executor(place),
            Endpoint::Client(place) => Self::Client(place),
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => write!(formatter, "---"),
            Self::Master(place) => write!(formatter, "node {}", place + 1),
            Self::Executor(place) => write!(formatter, "exec {place}"),
            Self::Client(place) => write!(formatter, "client {place}"),
        }
    }
}
