//! The real machine of an executor: processes and containers under guards, control groups, files and an object store.

mod address;
mod cgroups;
mod container;
mod data;
mod descriptors;
mod fault;
mod files;
mod guard;
mod health;
mod host;
mod inputs;
mod object_store;
mod process;
mod remove;
mod restart;
mod run;
mod usage;
mod users;
mod volumes;

pub use address::own_address;
pub use cgroups::CgroupChoice;
pub use data::check_data_directory;
pub use guard::{GuardCommand, Guarded, ignores_hangup, run_guard, run_guard_os};
pub use host::HostConfig;
pub use object_store::ObjectStore;
pub use remove::{Left, remove_tree};
pub use restart::{Restart, RestartStep};
pub use run::{AgentRuntimeConfig, run_agent, run_agent_on, run_agent_with};
