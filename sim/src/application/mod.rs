//! Tests a user's own [`Application`](quorate_application::Application).
//!
//! | To | Use |
//! |---|---|
//! | Run it on simulated masters under faults | A [`Workload`] and a [`Simulation`] |
//! | Fuzz it | The same workload and [`fuzz`] |
//! | Write an ordinary unit test | A [`Sandbox`] |
//!
//! `docs/guides/applications.md` has examples.

mod fuzzing;
mod sandbox;
mod simulation;

pub use crate::common::application::{Outcome, Request, Turn, Workload};
pub use fuzzing::fuzz;
pub use sandbox::Sandbox;
pub use simulation::Simulation;
