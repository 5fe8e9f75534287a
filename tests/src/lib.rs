//! Shared helpers of the end-to-end tests: a cluster of real processes, faults, and checks of what a user sees.
//!
//! They use only the binary and the client library. A test starts a [`Cluster`], causes a fault, and then checks three
//! things: that all acknowledged writes are still there ([`Writer`]), that no task ran twice at the same time
//! ([`Truth`]), and that the command line reports what is wrong. When a test fails, the end of each process's log is printed.

mod binary;
mod cli;
mod cluster;
mod directory;
mod grpc;
mod jobs;
mod members;
mod network;
mod ports;
mod process;
mod relay;
mod sync_failure;
mod tools;
mod truth;
mod volume;
mod wait;
mod writer;

pub use binary::{binary, build, next_binary, simulator, sources};
pub use cli::{Cli, Output};
pub use cluster::{Cluster, LEASE_MS, Options};
pub use directory::Directory;
pub use grpc::Api;
pub use jobs::holders;
pub use network::Network;
pub use process::Process;
pub use relay::relay_that_breaks;
pub use sync_failure::SyncFailure;
pub use tools::{need, need_root};
pub use truth::{Kind, Line, Truth};
pub use volume::Volume;
pub use wait::wait_until;
pub use writer::{Acknowledged, Writer};
