//! The runtime of an executor: it drives [`quorate_core::agent::Agent`] with processes, each under a guard. It knows its machine
//! only by the traits of `machine`, which `system` implements for a real one.
//!
//! ```text
//! masters <- MasterLink <- runtime (owns the Agent) <- ExecutorService <- masters
//!                             |  ^
//!                   deadlines v  | what happened
//!              one supervisor (tokio task) for each attempt
//!                             |  ^
//!              stdin (a pipe) v  | stdout (reports), stderr (output of the task)
//!                     task-guard                    (the same program: session of its own, subreaper)
//!                             |
//!                       the task's processes
//! ```
//!
//! A guard kills everything below it when its stdin closes, so a killed agent leaves no work behind; and at the last deadline
//! that was written to it, so a frozen agent does not either. Signals sent to a whole service do not end a guard, and killing
//! by the program's name ends only the agent. Only a SIGKILL to the guard itself can leave processes behind.
//!
//! The exception is an attempt with `disconnect`. Its guard outlives the agent, and waits for the next one: see
//! `system/guard/survival.rs`.

mod broker;
mod clock;
mod contact;
mod error;
mod event;
mod launch;
mod link;
mod logs;
#[doc(hidden)]
pub mod machine;
mod resources;
mod results;
mod roster;
mod runtime;
mod service;
mod supervisor;
#[cfg(not(madsim))]
mod system;

pub use clock::{now, time};
pub use error::AgentError;
#[cfg(madsim)]
pub use launch::simulated::{Launch, Launcher};
pub use launch::{
    arguments::ContainerEngine,
    user_pool::{Account, TaskUsers},
};
pub use link::MasterLink;
pub use logs::LogStore;
#[doc(hidden)]
pub use runtime::{ExecutorParts, run_executor};
#[cfg(not(madsim))]
#[doc(hidden)]
pub use system::check_data_directory;
#[cfg(not(madsim))]
pub use system::{
    AgentRuntimeConfig, CgroupChoice, GuardCommand, Guarded, HostConfig, Left, ObjectStore, Restart,
    RestartStep, ignores_hangup, own_address, remove_tree, run_agent, run_agent_on, run_agent_with,
    run_guard, run_guard_os,
};
