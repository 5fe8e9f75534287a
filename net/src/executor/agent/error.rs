//! Why an executor ends.

use std::{io, net::SocketAddr, path::PathBuf};

/// Why an executor could not start or go on. The comments say what to do.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// Choose another address, or stop the process that uses it.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why.
        source: io::Error,
    },
    /// Make the directory writable, or choose another.
    #[error("data directory {path}: {source}", path = path.display())]
    Data {
        /// The directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Stop the other executor, or choose another directory.
    #[error("data directory {path} is in use by another executor", path = path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// Choose a new or empty directory: files in this one would be lost.
    #[error("data directory {path} holds {holds}, and no executor made it", path = path.display())]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The first thing in it that is not an executor's.
        holds: String,
    },
    /// The system lacks something that every executor needs.
    #[error("the system refuses what an executor needs: {source}")]
    System {
        /// What the system has refused.
        source: io::Error,
    },
    /// Correct the configuration.
    #[error("the cluster refuses this executor: {message}")]
    Refused {
        /// What is wrong.
        message: String,
    },
}
