//! Simulated machines and their hardware. These modules hold the state, and [`crate::world`] drives them.
//!
//! * [`master`]: a machine that runs a `Node`. It has a [`disk`], [`value_files`] and [`bookkeeping`] for the
//!   oracles, and can record its inputs on [`tapes`].
//! * [`executor`]: a machine that runs an `Agent` and the processes of tasks, with their [`process_options`]. It may
//!   have a [`data_directory`].
//! * [`clock`], [`input_buffer`]: parts of both kinds of machine.
//! * [`network`]: the links between machines.

pub(crate) mod bookkeeping;
pub mod clock;
pub(crate) mod data_directory;
pub mod disk;
pub mod executor;
pub(crate) mod input_buffer;
pub mod master;
pub mod network;
pub(crate) mod process_options;
pub mod tapes;
pub mod value_files;
