//! Quorate for programs: the client library, and the runtime of masters and executors.
//!
//! # Use a cluster
//!
//! ```no_run
//! # async fn example() -> Result<(), quorate_net::ClientError> {
//! let client = quorate_net::Client::connect(["127.0.0.1:7701"], None).await?;
//! client.put("color", "green").await?;
//! let color = client.get("color").await?.item.map(|item| item.value);
//! assert_eq!(color.as_deref(), Some(&b"green"[..]));
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Client`] finds a master that answers, and retries until the deadline in its [`ClientOptions`]; a change is applied at most
//! once even so. Common requests have a method, such as [`Client::submit_job`] and [`Client::watch_job`]; [`Client::call`] takes any
//! request of [`api`]. The directory `examples` has a program for keys, and one that submits a job and watches it.
//!
//! A program that only calls a cluster builds sooner with the crate `quorate-client`, which this one re-exports. To test
//! such a program, [`TestCluster`] runs masters in its own process.
//!
//! # The runtime
//!
//! Everything else is what the program `quorate` is built from: [`server`] runs a master, [`storage`] keeps its log, [`agent`]
//! runs an executor, and [`worker`] a migration worker. The crate compiles for tokio, and with `--cfg madsim` for a simulated runtime.
//! [`rt`] has what differs between the two. The simulated build has no real files and no real processes, and TLS only with the
//! feature `simulated-tls`.

// The three programs, and the tools of the command line. None of them uses another.
mod executor;
mod master;
mod tools;
pub mod worker;

// Masters in the process of a test. No program uses this.
mod test_cluster;

// What they build on.
mod shared;
pub mod storage;

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod released;
mod released_paths;

pub use released_paths::*;
#[doc(hidden)]
pub use shared::issuing;
pub use shared::progress;
pub use test_cluster::{TestCluster, TestClusterBuilder};
#[doc(hidden)]
pub use tools::floor::serve_floor;

use quorate_client::dial;
#[cfg(all(madsim, not(feature = "simulated-tls")))]
use shared::without_tls as tls;

#[cfg(any(not(madsim), feature = "simulated-tls"))]
#[doc(inline)]
pub use quorate_client::tls;
#[doc(inline)]
pub use quorate_client::{client, errors};

#[doc(inline)]
pub use client::{Client, ClientError, ClientOptions, ClientStream, Expected};
#[doc(inline)]
pub use quorate_proto::calls::Call;
/// The messages of etcd's API: ranges, transactions, watches and leases.
#[doc(inline)]
pub use quorate_proto::etcd;
/// The messages of requests and replies.
#[doc(inline)]
pub use quorate_proto::v1 as api;

pub use dial::{Connection, Credentials, Login};
