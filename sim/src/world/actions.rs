//! Begins and ends the actions of a plan. They use the events of faults, with numbers behind those of the faults.

use super::World;
use crate::{
    common::{event::Event, random::again, time::MILLISECOND},
    plan::{Action, ActionKind},
    workloads::actions::ActionRequest,
};

impl World {
    /// The action with this number. `None`: it is the number of a fault.
    pub(super) fn action(&self, number: usize) -> Option<Action> {
        let place = number.checked_sub(self.plan.faults.len())?;
        self.actions.get(place).cloned()
    }

    pub(super) fn action_begins(&mut self, number: usize, action: &Action) {
        if self.settling {
            return;
        }

        self.mark(50, number as u8, 0, &[]);
        self.note("fault", || format!("{number} for {} ms: {:?}", action.for_ms, action.kind));

        if self.begin_action(action) {
            self.count(action.kind.name());
            let ends = action.end_ms(self.plan.duration_ms) * MILLISECOND;
            self.queue.push(ends, Event::FaultEnd { fault: number });
        }
    }

    pub(super) fn action_ends(&mut self, number: usize, action: &Action) {
        self.note("fault", || format!("{number} ends"));
        self.end_action(action);
    }

    /// Returns whether the action had an effect.
    fn begin_action(&mut self, action: &Action) -> bool {
        let kind = &action.kind;
        let until = action.end_ms(self.plan.duration_ms) * MILLISECOND;
        if let ActionKind::Deploy { site, .. } = kind {
            self.availability.choose(*site);
        }

        match *kind {
            ActionKind::Define { client, .. }
            | ActionKind::PlanJob { client, .. }
            | ActionKind::EditJob { client, .. }
            | ActionKind::DatabaseTask { client, .. }
            | ActionKind::Skip { client, .. }
            | ActionKind::Deploy { client, .. }
            | ActionKind::Rare { client, .. } => {
                let master = again(self.plan.seed, self.time + u64::from(client)) % self.masters.len() as u64;
                self.clients[usize::from(client)]
                    .action_requests
                    .push_back((ActionRequest::of(kind), master as u8));
                self.queue.push(self.time, Event::ClientNext { client });
                true
            }
            ActionKind::Store { client, part, luck } => {
                self.store.start(client, part, luck);
                self.queue.push(self.time, Event::ClientNext { client });
                true
            }
            ActionKind::UseApplication { client, luck } => {
                self.queue_application_turn(client, luck);
                self.queue.push(self.time, Event::ClientNext { client });
                true
            }
            // It takes effect when the master next starts.
            ActionKind::UpgradeApplication { .. } => self.application.is_some(),
            ActionKind::Upgrade { executor } => self.begin_upgrade(executor),
            ActionKind::Spoil { executor } => {
                self.spoil(executor);
                true
            }
            ActionKind::RestartExecutor { executor } => self.begin_restart(executor),
            ActionKind::Reboot { executor } => self.switch_off(executor),
            ActionKind::DependencyOutage { executor } => {
                self.executors[usize::from(executor)].dependency_outages += 1;
                true
            }
            ActionKind::SlowReads { master, most_ms } => {
                self.masters[usize::from(master)].values.slow =
                    Some((until, u64::from(most_ms) * MILLISECOND));
                self.has_value_files
            }
            ActionKind::HangReads => self.hang_reads(until),
            ActionKind::LoseLeader { power } => self.lose_leader(power, until),
            // This level has no connections and no files.
            ActionKind::Decay { .. }
            | ActionKind::Tls { .. }
            | ActionKind::Defragment { .. }
            | ActionKind::BreakStreams { .. }
            | ActionKind::LibraryStore { .. }
            | ActionKind::Metastore { .. } => false,
            #[cfg(test)]
            ActionKind::Idle { .. } => true,
        }
    }

    /// Reverts what the beginning did.
    fn end_action(&mut self, action: &Action) {
        match action.kind {
            // A process that runs to the end of the faults goes on, so that it must get over them with what it remembers.
            ActionKind::Store { client, .. } => {
                if action.end_ms(self.plan.duration_ms) < self.plan.duration_ms {
                    self.store.kill(client);
                }
            }
            ActionKind::Upgrade { executor } => self.end_upgrade(executor),
            ActionKind::Spoil { executor } => self.executors[usize::from(executor)].spoilers -= 1,
            ActionKind::DependencyOutage { executor } => {
                self.executors[usize::from(executor)].dependency_outages -= 1;
            }
            ActionKind::RestartExecutor { executor } | ActionKind::Reboot { executor } => {
                // An agent that has not ended by now is killed.
                if self.executors[usize::from(executor)].freezes == 0 {
                    self.stop_agent(executor);
                }
                let run = self.executors[usize::from(executor)].run;
                self.queue.push(self.time, Event::StartAgent { executor, run });
            }
            ActionKind::Define { .. }
            | ActionKind::PlanJob { .. }
            | ActionKind::EditJob { .. }
            | ActionKind::DatabaseTask { .. }
            | ActionKind::Skip { .. }
            | ActionKind::Deploy { .. }
            | ActionKind::Rare { .. }
            | ActionKind::Tls { .. }
            | ActionKind::Defragment { .. }
            | ActionKind::BreakStreams { .. }
            | ActionKind::LibraryStore { .. }
            | ActionKind::SlowReads { .. }
            | ActionKind::HangReads
            | ActionKind::LoseLeader { .. }
            | ActionKind::Decay { .. }
            | ActionKind::UseApplication { .. }
            | ActionKind::UpgradeApplication { .. }
            | ActionKind::Metastore { .. } => {}
            #[cfg(test)]
            ActionKind::Idle { .. } => {}
        }
    }
}
