//! An executor: `agent` runs its tasks, and `engine` is what a task of a custom job type calls it with.

pub mod agent;
pub mod engine;
