//! The simulator. The core level runs masters, agents, disks, clocks and clients in an event loop with faults. The stack
//! level (with `--cfg madsim`) runs the same plans and oracles on the real driver, storage and services.
//!
//! A seed generates a [`plan`], a [`world`] runs it, and after every step [`oracle`]s check what has happened. The same
//! plan gives the same run, event by event, and the same hash on every machine.

mod agreed;
pub mod arguments;
mod bug_search;
pub mod bugs;
mod ceilings;
pub mod cli;
pub mod client;
pub mod clock;
pub mod cost;
mod declared;
pub mod disk;
pub mod draw;
mod election;
mod endpoint;
mod errands;
mod etcd_client;
mod event;
pub mod executor;
mod held;
mod hosted;
pub mod invalid_requests;
pub mod latency;
pub mod marks;
pub mod master;
mod meter;
mod migration;
pub mod network;
mod notes;
mod options;
pub mod oracle;
mod outcome;
mod outline;
mod panics;
pub mod plan;
pub mod queue;
mod rare_requests;
pub mod reached_marks;
pub mod record;
mod recorded_run;
pub mod repro;
pub mod requests;
pub mod results;
pub mod rows;
pub mod run;
pub mod seeds;
pub mod shrink;
mod site;
mod situation;
#[cfg(madsim)]
pub mod stack;
mod store;
pub mod summary;
pub mod tapes;
mod time;
pub mod timeline;
mod users;
pub mod value_files;
pub mod wgl;
mod wire;
pub mod world;
