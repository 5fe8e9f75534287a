//! Begins and ends the actions of a plan. Each has its own task.

use super::{MILLISECOND, Simulation};
use crate::plan::{Action, ActionKind};

impl Simulation {
    /// Runs one action of the plan, unless the phase with faults is over.
    pub(super) async fn act(self, number: usize, action: Action) {
        self.until(action.at_ms * MILLISECOND).await;
        if self.world().settling {
            return;
        }

        self.world().event("", "fault", || format!("{number} for {} ms: {:?}", action.for_ms, action.kind));
        if !self.begin_action(&action.kind) {
            return;
        }
        self.world().count(action.kind.name());

        let end_ms = action.end_ms(self.world().plan.duration_ms);
        self.until(end_ms * MILLISECOND).await;
        self.world().event("", "fault", || format!("{number} ends"));
        self.end_action(&action.kind);
    }

    /// Returns whether the action had an effect.
    fn begin_action(&self, kind: &ActionKind) -> bool {
        match *kind {
            #[cfg(test)]
            ActionKind::Idle { .. } => true,
        }
    }

    /// Reverts what the beginning did.
    fn end_action(&self, kind: &ActionKind) {
        match *kind {
            #[cfg(test)]
            ActionKind::Idle { .. } => {}
        }
    }
}
