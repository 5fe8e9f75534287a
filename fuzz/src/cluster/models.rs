//! Runs the simulator's black-box models beside the cluster.
//!
//! The bytes may delay anything for any time, so the cluster is never calm and no deadline applies. What
//! remains is that every harm needs a cause.

use super::{World, executor::name_of, master::lease_times};
use quorate_core::{
    codec,
    level::SHIPPED_LEVEL,
    limits::{HEARTBEAT_SPECIFICATIONS, JOBS_KEPT},
    state::{ApplyContext, State},
    types::{Index, Time},
};
use quorate_models::{Models, Observation, Promise, Scope, Settings, Verdicts};
use std::fmt;

/// The models, and the state at the end of the committed log.
#[derive(Clone)]
pub(super) struct Observer {
    models: Models,
    state: State,
}

impl fmt::Debug for Observer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the models at index {}", self.state.index())
    }
}

struct PanicIfBroken;

impl Verdicts for PanicIfBroken {
    fn record(&mut self, promise: Promise, is_kept: bool, message: &dyn Fn() -> String) {
        assert!(is_kept, "{promise:?}: {}", message());
    }
}

impl Observer {
    pub(super) fn new(executors: usize) -> Self {
        let lease = lease_times();
        let mut settings = Settings::default();
        settings.machines = (0..executors).map(name_of).collect();
        (settings.lease, settings.grace, settings.kill) = (lease.ttl, lease.grace, lease.kill);
        settings.concurrent_starts = HEARTBEAT_SPECIFICATIONS;
        settings.kept_jobs = JOBS_KEPT;

        let mut models = Models::new(settings);
        let always = Observation::Fault { scope: Scope::Cluster, from: Time(0), until: Time::FAR };
        models.observe(Time(0), &mut PanicIfBroken, always);
        Self { models, state: crate::requests::application::hosting_state() }
    }
}

impl World {
    /// Shows the models what has happened on the machines and in the log since the last call.
    pub(super) fn show_models(&mut self) {
        let now = self.now.time;
        let Observer { models, state } = &mut self.observer;
        let observations = self.executors.iter_mut().flat_map(|executor| executor.observed.drain(..));
        if self.hostile {
            return observations.for_each(drop);
        }
        observations.for_each(|observation| models.observe(now, &mut PanicIfBroken, observation));

        let leaders = self.masters.iter().filter(|master| master.leads()).filter_map(|it| it.node.as_ref());
        for up_to in leaders.map(|node| node.raft().last_index()) {
            models.observe(now, &mut PanicIfBroken, Observation::Proposed { up_to });
        }

        let applied = state.index().0;
        for (index, entry) in (1..).zip(self.oracle.entries()).skip(applied as usize) {
            // The first entry of a term is empty.
            if entry.is_empty() {
                state.skip(Index(index));
                continue;
            }

            let proposal =
                codec::decode_proposal(entry, SHIPPED_LEVEL).expect("masters commit what they can read");
            let command = proposal.command.clone();
            let outcome = state.apply_proposal(&ApplyContext { index: Index(index) }, proposal);
            models.committed(now, &mut PanicIfBroken, state, &command, &outcome);
        }
    }
}
