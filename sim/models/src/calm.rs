//! The definition of a calm period, which all deadlines share.
//!
//! *The masters are calm* while no fault disturbs any master or the network, and the leader stays the same.
//! *A machine is calm* while the masters are calm, and no fault disturbs the machine or its links.
//!
//! Each method returns the time since which something has been calm. A time in the future means that it is
//! not calm now.

use crate::observation::Scope;
use core::cmp::Reverse;
use quorate_core::types::Time;
use std::collections::{BTreeMap, BinaryHeap};

#[derive(Clone, Default)]
pub(crate) struct Calm {
    /// The faults that have not begun yet, with their start and their end.
    expected: BinaryHeap<Reverse<(Time, Scope, Time)>>,
    /// For each scope, the end of the last fault that has begun.
    disturbed_until: BTreeMap<Scope, Time>,
    /// When each machine last fell silent.
    silent_since: BTreeMap<u8, Time>,
    /// The end of the last fault for all masters and the network together.
    masters_disturbed_until: Time,
    /// The same for all machines and their links together.
    machines_disturbed_until: Time,
    leader_since: Option<Time>,
    /// The start and the end of the periods in which the masters were calm.
    periods: Vec<(Time, Time)>,
}

impl Calm {
    pub(crate) fn expect_fault(&mut self, scope: Scope, from: Time, until: Time) {
        self.expected.push(Reverse((from, scope, until)));
    }

    pub(crate) const fn set_leader_since(&mut self, since: Option<Time>) {
        self.leader_since = since;
    }

    pub(crate) fn advance(&mut self, now: Time) {
        while let Some(&Reverse((from, scope, until))) = self.expected.peek()
            && from <= now
        {
            self.expected.pop();
            self.begin_fault(scope, from, until);
        }

        let since = self.of_masters();
        match self.periods.last_mut() {
            Some((start, end)) if *start == since => *end = now,
            _ if since <= now => self.periods.push((since, now)),
            _ => {}
        }
    }

    fn begin_fault(&mut self, scope: Scope, from: Time, until: Time) {
        let end = self.disturbed_until.entry(scope).or_default();
        let was_undisturbed = *end <= from;
        *end = until.max(*end);

        match scope {
            Scope::Cluster | Scope::Master(_) => {
                self.masters_disturbed_until = until.max(self.masters_disturbed_until);
            }
            Scope::Executor(_) | Scope::Machine(_) => {
                self.machines_disturbed_until = until.max(self.machines_disturbed_until);
            }
            Scope::Silence(machine) if was_undisturbed => _ = self.silent_since.insert(machine, from),
            Scope::Leadership
            | Scope::Silence(_)
            | Scope::Tasks(_)
            | Scope::Pause(_)
            | Scope::WallClock
            | Scope::Clients => {}
        }
    }

    /// Since when no fault has disturbed exactly this scope, whatever the rest of the cluster does.
    pub(crate) fn undisturbed(&self, scope: Scope) -> Time {
        self.disturbed_until.get(&scope).copied().unwrap_or_default()
    }

    /// Whether nothing that a machine has sent between these times can have arrived.
    pub(crate) fn was_silent(&self, machine: u8, from: Time, to: Time) -> bool {
        self.silent_since.get(&machine).is_some_and(|since| *since < from)
            && to < self.undisturbed(Scope::Silence(machine))
    }

    pub(crate) fn of_masters(&self) -> Time {
        self.leader_since.unwrap_or(Time::FAR).max(self.masters_disturbed_until)
    }

    /// Since when no fault has disturbed a machine or its executor, whatever the masters do.
    pub(crate) fn undisturbed_machine(&self, machine: u8) -> Time {
        self.undisturbed(Scope::Executor(machine)).max(self.undisturbed(Scope::Machine(machine)))
    }

    pub(crate) fn of_machine(&self, machine: u8) -> Time {
        self.undisturbed_machine(machine).max(self.of_masters())
    }

    pub(crate) fn of_all_machines(&self) -> Time {
        self.machines_disturbed_until.max(self.of_masters())
    }

    /// The periods in which the masters were calm, the latest first.
    pub(crate) fn periods(&self) -> impl Iterator<Item = (Time, Time)> {
        self.periods.iter().rev().copied()
    }
}
