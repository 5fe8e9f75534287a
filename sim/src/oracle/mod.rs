//! Rules that must hold after every step. An oracle checks what is really on disks, in messages, in the committed log, and
//! what really runs, not what a master believes. `docs/internals/invariants.md` describes each rule.
//!
//! A new check is a row in the table of [`Invariant`], and a call of [`Ledger::check`].

mod admission;
pub mod agent_rules;
pub mod answers;
mod application;
pub(crate) mod availability;
mod barriers;
pub mod contact;
pub mod declared;
pub(crate) mod definitions;
mod delays;
pub(crate) mod directories;
pub mod disk_space;
pub mod duties;
pub mod feeds;
pub(crate) mod fleet;
mod flow;
mod invariants;
pub mod jobs;
pub mod keys;
pub mod launches;
pub mod limit_refusals;
pub mod linearizability;
mod listings;
pub mod log;
mod members;
pub(crate) mod models;
pub mod pages;
pub mod processes;
pub mod promises;
pub mod quorum;
pub mod raft;
pub(crate) mod reading;
pub mod reference;
pub mod register;
pub mod reservations;
pub(crate) mod results;
pub mod retained_log;
pub mod rights;
mod segments;
pub mod sources;
pub(crate) mod stall;
mod stamps;
pub mod timestamps;
mod unrepeated;
pub(crate) mod watches;

pub use crate::released::rules::{AddedRule, FullRule, FullViolation};
pub use agent_rules::AgentRules;
pub use answers::Answers;
pub use contact::Contact;
pub use duties::Duties;
pub use invariants::{Invariant, InvariantViolation, Ledger, Rule, Violation, signature};
pub use jobs::Jobs;
pub use log::Logs;
pub use processes::ProcessRules;
pub use promises::Promises;
pub use raft::Consensus;
pub use reference::Reference;
pub use register::Register;
pub use retained_log::RetainedLog;
pub use timestamps::Timestamps;

use crate::plan::Plan;
use watches::Watchers;

/// All oracles of a run.
#[derive(Default)]
pub struct Oracles {
    /// Elections, logs, commits.
    pub consensus: Consensus,
    /// Messages and the reactions to them.
    pub contact: Contact,
    /// The length of each node's log.
    pub logs: Logs,
    /// Entries and snapshots for slow followers.
    pub retained_log: RetainedLog,
    /// What leaders have to do by themselves.
    pub duties: Duties,
    /// Who has promised to elect nobody.
    pub promises: Promises,
    /// The state after applying the committed log once more.
    pub reference: Reference,
    /// Answers to clients and executors.
    pub answers: Answers,
    /// Timestamps that clients got.
    pub timestamps: Timestamps,
    /// Clients that watch keys.
    pub watchers: Watchers,
    /// The tasks that really run.
    pub process_rules: ProcessRules,
    /// The reactions of agents.
    pub agent_rules: AgentRules,
}

impl Oracles {
    /// The oracles for a run of this plan.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let mut oracles = Self::default();
        oracles.contact.limits = (0..plan.masters.clocks.len()).map(|at| plan.masters.flow(at)).collect();
        oracles
    }
}
