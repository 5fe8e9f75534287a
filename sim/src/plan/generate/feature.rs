//! One row of the table of features.

use super::Draft;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    Option,
    Workload,
    Fault,
}

/// What a feature does to a plan, as far as that matters to other features. It is a set of bits.
pub(super) type Traits = u16;

/// Every feature has this trait, so one that avoids it is alone in its seeds.
pub(super) const ANYTHING: Traits = 1;
/// Makes the cluster slower than its default timeouts allow for.
pub(super) const SLOWS: Traits = 1 << 1;
/// Runs jobs, or changes the executors or their leases.
pub(super) const EXECUTORS: Traits = 1 << 2;
/// Changes the members.
pub(super) const MEMBERS: Traits = 1 << 3;
/// Changes the programs or the feature level.
pub(super) const LEVELS: Traits = 1 << 4;
/// Creates collections or registers their users.
pub(super) const CATALOG: Traits = 1 << 5;
/// Runs a data migration.
pub(super) const MIGRATION: Traits = 1 << 6;
/// Enables authentication.
pub(super) const USERS: Traits = 1 << 7;
/// Recovers the cluster from one master.
pub(super) const RECOVERY: Traits = 1 << 8;
/// Records tapes, which cannot be replayed without a master's application.
pub(super) const TAPES: Traits = 1 << 9;

pub(super) struct Feature {
    pub(super) name: &'static str,
    pub(super) group: Group,
    /// In how many seeds of a thousand it is drawn, on the core level and on the stack level.
    weights: [u16; 2],
    /// Adds its part to a plan.
    pub(super) add: fn(&mut Draft),
    /// The most clients that it needs for itself, because they keep its state.
    pub(super) own_clients: u8,
    /// The features that it is often drawn with, because it does little without them.
    pub(super) companions: &'static [&'static str],
    /// The least and the greatest number of masters that suit it.
    pub(super) masters: (u8, u8),
    /// The shortest safety phase that suits it, in milliseconds.
    pub(super) least_ms: u64,
    traits: Traits,
    avoided: Traits,
}

impl Feature {
    pub(super) const fn new(
        group: Group,
        name: &'static str,
        weights: [u16; 2],
        add: fn(&mut Draft),
    ) -> Self {
        Self {
            name,
            group,
            weights,
            add,
            own_clients: 0,
            companions: &[],
            masters: (1, 7),
            least_ms: 0,
            traits: ANYTHING,
            avoided: 0,
        }
    }

    pub(super) const fn clients(self, own_clients: u8) -> Self {
        Self { own_clients, ..self }
    }

    pub(super) const fn with(self, companions: &'static [&'static str]) -> Self {
        Self { companions, ..self }
    }

    pub(super) const fn masters(self, least: u8, most: u8) -> Self {
        Self { masters: (least, most), ..self }
    }

    pub(super) const fn lasts(self, least_ms: u64) -> Self {
        Self { least_ms, ..self }
    }

    pub(super) const fn has(self, traits: Traits) -> Self {
        Self { traits: self.traits | traits, ..self }
    }

    pub(super) const fn avoids(self, traits: Traits) -> Self {
        Self { avoided: self.avoided | traits, ..self }
    }

    /// No other feature of its seeds has these traits.
    pub(super) const fn owns(self, traits: Traits) -> Self {
        self.has(traits).avoids(traits)
    }

    pub(super) fn weight(&self, on_stack: bool) -> u16 {
        self.weights[usize::from(on_stack)]
    }

    pub(super) const fn is_alone(&self) -> bool {
        self.avoided & ANYTHING != 0
    }

    pub(super) const fn has_any(&self, traits: Traits) -> bool {
        self.traits & traits != 0
    }

    pub(super) fn can_meet(&self, other: &Self) -> bool {
        self.name != other.name && self.avoided & other.traits == 0 && other.avoided & self.traits == 0
    }
}
