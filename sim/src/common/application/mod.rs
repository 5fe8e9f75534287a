//! The parts of an application's simulation that plans, oracles and both levels share.

mod outcomes;
mod repeatable;
mod replica;
mod session;
mod workload;

pub(crate) use outcomes::{outcome_of_refusal, outcome_of_reply};
pub(crate) use repeatable::Finding;
pub(crate) use repeatable::Memory;
pub(crate) use replica::{Replica, timers_of};
pub(crate) use session::Session;
pub(crate) use workload::Erased;
pub use workload::{Outcome, Request, Turn, Workload};

use quorate_application::Hosted;
use std::{fmt, sync::Arc};

/// An application and its workload, as a plan runs them. A saved plan does not contain this.
#[derive(Clone)]
pub(crate) struct Subject {
    pub(crate) application: Hosted,
    /// The version that masters have until the plan upgrades them.
    pub(crate) previous: Option<Hosted>,
    pub(crate) new_workload: fn() -> Box<dyn Erased>,
    /// The results of earlier runs, which this run must repeat.
    pub(crate) memory: Option<Arc<Memory>>,
    /// Whether it is the simulator's own application, whose events exceed a limit on purpose.
    pub(crate) is_built_in: bool,
    /// The name of the user's test, for the command that replays a plan.
    pub(crate) test: String,
}

impl Subject {
    pub(crate) fn of<W: Workload>() -> Self {
        Self {
            application: quorate_application::hosted::<W::Application>(),
            previous: None,
            new_workload: || Box::new(W::default()),
            memory: None,
            is_built_in: false,
            test: String::new(),
        }
    }
}

impl fmt::Debug for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.application.fmt(formatter)
    }
}

impl PartialEq for Subject {
    fn eq(&self, other: &Self) -> bool {
        let identity = |it: &Self| (it.application.name(), it.application.version());
        identity(self) == identity(other)
    }
}

impl Eq for Subject {}
