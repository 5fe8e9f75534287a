//! Generates a plan from a seed, by swarm testing: each seed has a few of the features in one [`table`], and lacks all
//! others. Any two features can so meet, and no run has so many that they keep each other from getting far.
//!
//! [`swarm`] draws the features. Each then adds its part to a [`Draft`] of the plan.

mod cluster;
mod draft;
mod faults;
mod feature;
mod implied;
mod options;
mod swarm;
mod table;
mod workloads;

pub(crate) use swarm::{feature_names, unmet_pairs};

use super::{Plan, RunPlan};
use crate::common::application::Subject;
use draft::Draft;
use feature::Group;
use swarm::Swarm;

/// Increased with every change of the plans that seeds generate.
pub const GENERATOR: u32 = 52;

/// The limits of generated plans.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The shortest safety phase, in milliseconds.
    pub duration_min_ms: u64,
    /// The longest safety phase, in milliseconds.
    pub duration_max_ms: u64,
    /// Whether there are faults.
    pub faults: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { duration_min_ms: 10_000, duration_max_ms: 30_000, faults: true }
    }
}

/// Generates the plan of a seed, without the actions that only a [`RunPlan`] can hold.
#[must_use]
pub fn generate(seed: u64, limits: &Limits) -> Plan {
    RunPlan::generate(seed, limits, false).base
}

/// Generates the plan of a seed for the stack level, with clients of the services that only that level runs.
#[must_use]
pub fn generate_with_services(seed: u64, limits: &Limits) -> Plan {
    RunPlan::generate(seed, limits, true).base
}

impl RunPlan {
    /// Generates the plan of a seed, for the core or the stack level.
    pub(crate) fn generate(seed: u64, limits: &Limits, on_stack: bool) -> Self {
        Self::of_swarm(seed, limits, &Swarm::draw(seed, limits, on_stack))
    }

    /// Generates a plan with faults, whose only workload is that of a user's application.
    pub(crate) fn for_application(seed: u64, limits: &Limits, on_stack: bool, subject: Subject) -> Self {
        let swarm = Swarm::draw_for_application(seed, limits, on_stack, subject.previous.is_some());
        Self { application: Some(subject), ..Self::of_swarm(seed, limits, &swarm) }
    }

    fn of_swarm(seed: u64, limits: &Limits, swarm: &Swarm) -> Self {
        let mut draft = Draft::new(cluster::empty_plan(seed), limits, swarm.masters, swarm.own_clients());

        for feature in &swarm.features {
            draft.begin(feature.name, feature.own_clients);
            draft.take_breaks(if limits.faults && feature.group == Group::Workload { 25 } else { 0 });
            (feature.add)(&mut draft);
        }

        let mut plan = draft.finish();
        if !limits.faults {
            plan.base.masters.programs.clear();
            plan.settings = None;
        }
        plan.with_named_settings()
    }
}
