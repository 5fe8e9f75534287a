//! The faults and operations that the released enums have no variant for.
//!
//! A new one is a variant of [`ActionKind`]. The compiler then asks for its name, for its bounds (`validate`), and for what it does on
//! each level (`world::actions`, `stack::actions`). Fields with the usual names for machines (`places`) are checked, renumbered
//! and drawn without further code, and the shrinker makes the other numbers smaller.

use serde::{Deserialize, Serialize};

/// Something that the simulator or a client does for a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Action {
    /// When it begins, in milliseconds.
    pub(crate) at_ms: u64,
    /// How long it lasts, in milliseconds. It ends on all machines when the settle phase begins.
    pub(crate) for_ms: u64,
    #[serde(flatten)]
    pub(crate) kind: ActionKind,
}

impl Action {
    /// When it ends in a plan whose safety phase has this length, in milliseconds.
    pub(crate) fn end_ms(&self, duration_ms: u64) -> u64 {
        (self.at_ms + self.for_ms).min(duration_ms)
    }
}

/// The kinds of actions, with their parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum ActionKind {
    /// Does nothing to a master. Tests follow it through the simulator.
    #[cfg(test)]
    Idle { master: u8 },
}

impl ActionKind {
    /// Its name in a saved plan, in the counts of a run, and in the timeline.
    pub(crate) fn name(&self) -> &'static str {
        match *self {
            #[cfg(test)]
            Self::Idle { .. } => "idle",
        }
    }
}
