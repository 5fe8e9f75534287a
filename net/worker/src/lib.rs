//! The migration worker that comes with Quorate. It copies the lines of a file, or the changes of a MySQL server as lines of
//! JSON, into a file below the migration task's target. Or it loads a server's tables into another, and keeps them in step.
//!
//! [`Worker`] is the entry point: `quorate worker run` opens one, and runs it. [`operator`] has what the other commands need to know
//! of this worker. For a worker of your own, see [`quorate_net::worker`].

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod operator;

mod binlog;
mod compat;
mod config;
mod copier;
mod database;
mod endpoint;
mod file;
mod mysql;
mod order;
mod relay;
mod shared_directory;
mod upstream;

use copier::Copier;
use quorate_net::{
    Client, ClientError,
    worker::{Position, Record, UnitError, WorkerError},
};
use quorate_proto::v1 as pb;
use std::{io, path::Path, time::Duration};

/// How often a file, or the relay log, is asked for more.
const POLL: Duration = Duration::from_millis(50);

type Outcome<T = ()> = Result<T, WorkerError>;
/// For work that may end at a transaction which an operator can skip.
type UnitOutcome<T = ()> = Result<T, UnitError>;
/// Where the reader of a source sends its records.
type Sender = tokio::sync::mpsc::Sender<UnitOutcome<Record>>;

/// A migration worker with its directories.
pub struct Worker(Copier);

impl Worker {
    /// Takes the data directory, which no other worker can use until this one is dropped.
    ///
    /// The paths of sources and targets are relative to `shared`. The relay log keeps `relay_bytes` of its source.
    ///
    /// # Errors
    /// A directory cannot be used, or another worker has it.
    pub fn open(shared: &Path, data: &Path, relay_bytes: u64) -> Result<Self, OpenError> {
        Copier::new(shared, data, relay_bytes).map(Self)
    }

    /// Registers the worker, and runs the relays and the subtasks that the cluster assigns to it, until `stop` resolves.
    ///
    /// # Errors
    /// As [`quorate_net::worker::run`].
    pub async fn run(
        self,
        cluster: &Client,
        registration: pb::RegisterWorkerRequest,
        stop: impl Future<Output = ()>,
    ) -> Result<(), ClientError> {
        quorate_net::worker::run_skippable(cluster, registration, self.0, stop).await
    }
}

/// Why a worker cannot have its directories. The text leaves it to the caller to name the directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The shared directory cannot be listed.
    #[error(transparent)]
    SharedDirectory(io::Error),
    /// The worker's folder in the data directory cannot be made or opened.
    #[error(transparent)]
    DataDirectory(io::Error),
    /// The data directory is locked.
    #[error("another worker uses it")]
    DataDirectoryInUse,
}

/// Runs disk work on a blocking thread. The work is never given up halfway.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Outcome<T> + Send + 'static) -> Outcome<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Turns an I/O error into a passing error that names `path`.
fn about(path: &Path) -> impl Fn(io::Error) -> WorkerError {
    move |error| WorkerError::Passing(format!("{}: {error}", path.display()))
}
