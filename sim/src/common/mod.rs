//! Building blocks that depend on no other part of the simulator.
//!
//! * [`time`], [`random`]: units of simulated time, and reproducible random numbers.
//! * [`event`], [`queue`], [`endpoint`]: events, the queue that orders them, and the addresses of machines.
//! * [`wire`], [`schema`], [`v1_form`]: the encoding of messages, their fields, and their equivalents in `quorate.v1`.
//! * [`fixtures`], [`etcd_keys`]: test data on which plans, workloads and oracles must agree.
//! * [`application`]: a user's own state machine with its workload, as one run sees them.
//! * [`arguments`], [`panics`]: parsing of seed ranges and durations, and capture of panic messages.

pub(crate) mod application;
pub mod arguments;
pub(crate) mod endpoint;
pub(crate) mod etcd_keys;
pub(crate) mod event;
pub(crate) mod fixtures;
pub(crate) mod panics;
pub mod queue;
pub mod random;
pub(crate) mod schema;
pub(crate) mod time;
pub(crate) mod v1_form;
pub(crate) mod wire;
