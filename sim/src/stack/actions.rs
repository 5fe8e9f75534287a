//! Begins and ends the actions of a plan. Each has its own task; but a client makes the requests of its actions among its operations.

use super::{MILLISECOND, Simulation};
use crate::plan::{Action, ActionKind};
use quorate_core::random::Rng;

/// The client that makes the requests of an action on this level, if any does.
pub(super) const fn client_of(kind: &ActionKind) -> Option<u8> {
    match *kind {
        ActionKind::Define { client, .. }
        | ActionKind::PlanJob { client, .. }
        | ActionKind::EditJob { client, .. }
        | ActionKind::Tls { client, .. }
        | ActionKind::Defragment { client, .. }
        | ActionKind::UseApplication { client, .. }
        | ActionKind::BreakStreams { client, .. } => Some(client),
        // The workers of this level write to no database.
        ActionKind::DatabaseTask { .. } | ActionKind::Skip { .. } => None,
        // The oracles for these are those of the core level.
        ActionKind::Rare { .. }
        | ActionKind::Deploy { .. }
        | ActionKind::Upgrade { .. }
        | ActionKind::Spoil { .. }
        | ActionKind::RestartExecutor { .. }
        | ActionKind::Reboot { .. }
        | ActionKind::DependencyOutage { .. } => None,
        ActionKind::Metastore { .. }
        | ActionKind::Store { .. }
        | ActionKind::LibraryStore { .. }
        | ActionKind::SlowReads { .. }
        | ActionKind::HangReads
        | ActionKind::LoseLeader { .. }
        | ActionKind::UpgradeApplication { .. }
        | ActionKind::Decay { .. } => None,
        #[cfg(test)]
        ActionKind::Idle { .. } => None,
    }
}

impl Simulation {
    /// Runs one action of the plan, unless the phase with faults is over.
    pub(super) async fn act(self, number: usize, action: Action) {
        self.until(action.at_ms * MILLISECOND).await;
        if self.world().settling {
            return;
        }

        self.world().event("", "fault", || format!("{number} for {} ms: {:?}", action.for_ms, action.kind));
        if !self.begin_action(&action) {
            return;
        }
        self.world().count(action.kind.name());

        let end_ms = action.end_ms(self.world().plan.duration_ms);
        if let ActionKind::Decay { master, luck } = action.kind {
            self.decay(number, usize::from(master), luck, end_ms).await;
        }
        self.until(end_ms * MILLISECOND).await;
        self.world().event("", "fault", || format!("{number} ends"));

        // A process that runs to the end of the faults goes on, so that it must get over them with what it remembers.
        let mut world = self.world();
        match action.kind {
            _ if end_ms >= world.plan.duration_ms => {}
            ActionKind::Store { client, .. } => world.store.kill(client),
            ActionKind::LibraryStore { client, luck, .. } => world.end_library_process(client, luck),
            _ => {}
        }
    }

    /// Returns whether the action had an effect.
    fn begin_action(&self, action: &Action) -> bool {
        match action.kind {
            ActionKind::Decay { .. } => self.world().all_are_well(),
            ActionKind::Metastore { trouble, luck } => {
                let mut world = self.world();
                let during = world.time()..action.end_ms(world.plan.duration_ms) * MILLISECOND;
                world.etcd().suffer(trouble, during, &mut Rng::new(luck.into(), 0));
                true
            }
            ActionKind::Store { client, part, luck } => {
                self.world().store.start(client, part, luck);
                true
            }
            ActionKind::LibraryStore { client, part, luck } => {
                self.start_library_process(client.into(), part, luck);
                true
            }
            #[cfg(test)]
            ActionKind::Idle { .. } => true,
            ref other => client_of(other).is_some(),
        }
    }
}
