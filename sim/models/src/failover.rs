//! Failover: a healthy executor keeps its lease, and a silent one is declared lost, neither early nor late.

use crate::{
    judge::{Judge, Promise},
    observation::{Scope, Settings},
    status::{Accepted, Commit, ExecutorStatus},
};
use core::time::Duration;
use quorate_core::{
    limits::{AGENT_LEAVE_MS, AGENT_REQUEST_MS, AGENT_RETRY_MAX_MS},
    types::{ExecutorId, Time},
};
use quorate_proto::v1::ExecutorDrain;
use std::collections::{BTreeMap, BTreeSet};

/// The longest time between two of an executor's attempts to register.
const REGISTRATION_RETRY: Duration = Duration::from_millis(AGENT_REQUEST_MS + AGENT_RETRY_MAX_MS);

/// An executor that the masters list.
#[derive(Clone)]
pub(crate) struct Registration {
    /// `None` if no simulated machine has the executor's name.
    pub(crate) machine: Option<u8>,
    pub(crate) capacity: Vec<(String, u64)>,
    pub(crate) runs_applied_jobs: bool,
    /// Only an executor that supports `stop_delay` is told which of its tasks are system tasks.
    pub(crate) delays_stops: bool,
    /// Whether the executor has a durable identity, and whether it has registered with what its machine still has.
    pub(crate) has_identity: bool,
    pub(crate) has_joined: bool,
    pub(crate) drain: Option<Drain>,
    /// The masters reject the executor's heartbeats, so it kills its tasks.
    pub(crate) is_rejected: bool,
    /// When a drain was last ordered or lifted.
    pub(crate) drain_changed_at: Time,
    is_set_aside: bool,
    pub(crate) registered_at: Time,
    /// When the last heartbeat was sent that may have arrived, and the last one that was acknowledged.
    heartbeat_sent: Time,
    pub(crate) renewal_sent: Time,
    /// The masters wait longer for an executor whose tasks may run on without a lease.
    is_awaited: bool,
}

impl Registration {
    /// Since when the masters have not heard of the executor, and after how long they must count it as lost.
    pub(crate) fn silence(&self, judge: &Judge<'_>) -> (Time, Duration) {
        let Settings { lease, grace, .. } = *judge.settings;
        // The models hear of a heartbeat only when it ends, and not at all if its sender crashes first.
        (self.heartbeat_sent, lease / 2 + lease + grace)
    }

    fn set_drain(&mut self, judge: &Judge<'_>, mode: ExecutorDrain, deadline: Option<Duration>) {
        let drain = Drain { mode, earliest: judge.earliest_acceptance(), latest: judge.now, deadline };
        self.drain = (mode != ExecutorDrain::Unspecified).then_some(drain);
        self.drain_changed_at = judge.now;
    }
}

/// An operator's request to keep work off an executor.
#[derive(Clone, Copy)]
pub(crate) struct Drain {
    pub(crate) mode: ExecutorDrain,
    /// Bounds on the time at which the request was accepted.
    pub(crate) earliest: Time,
    pub(crate) latest: Time,
    /// After this time, all remaining tasks are stopped. `None`: the drain was inherited from an earlier
    /// registration, or is a removal.
    pub(crate) deadline: Option<Duration>,
}

/// The lease of a machine, according to the answers that it has received.
#[derive(Clone, Default)]
struct Lease {
    executor: Option<ExecutorId>,
    /// The fastest clock considers the lease valid until this time.
    valid_until: Time,
    /// When the machine last got a lease without having one.
    regained_at: Time,
    /// A removed executor may not register again.
    was_removed: bool,
    /// When another registration of the machine last ended. A newer one keeps tasks away from the older ones.
    rival_ended_at: Time,
    /// When an earlier registration of the machine last ended. Until then, it has owned the data directory.
    earlier_ended_at: Time,
    /// The newest registration with which the machine has not reported what it still had.
    last_without_identity: Option<ExecutorId>,
}

#[derive(Clone, Default)]
pub(crate) struct Failover {
    registrations: BTreeMap<ExecutorId, Registration>,
    /// The machine of every executor that was ever registered.
    machines: BTreeMap<ExecutorId, u8>,
    leases: BTreeMap<u8, Lease>,
    /// Each directory id that a machine has had. Clones share one until the masters notice.
    directories: BTreeSet<(u64, u8)>,
    /// The executor that has left with the present log entry, after it had the time to report all its attempts.
    pub(crate) left_calmly: Option<ExecutorId>,
}

impl Failover {
    pub(crate) fn registration(&self, executor: ExecutorId) -> Option<&Registration> {
        self.registrations.get(&executor)
    }

    pub(crate) fn registrations(&self) -> impl Iterator<Item = (ExecutorId, &Registration)> {
        self.registrations.iter().map(|(id, registration)| (*id, registration))
    }

    /// The machines that have had a directory id.
    pub(crate) fn machines_with(&self, directory: u64) -> impl Iterator<Item = u8> {
        self.directories.range((directory, 0)..=(directory, u8::MAX)).map(|(_, machine)| *machine)
    }

    /// Whether the masters may have taken another machine for this one, because they have shared a directory id.
    pub(crate) fn is_clone(&self, machine: u8) -> bool {
        let mut own = self.directories.iter().filter(|(directory, it)| *directory != 0 && *it == machine);
        own.any(|(directory, _)| self.machines_with(*directory).count() > 1)
    }

    /// The registration whose lease a machine has at this moment.
    pub(crate) fn leased(&self, judge: &Judge<'_>, machine: u8) -> Option<ExecutorId> {
        self.leases.get(&machine).filter(|lease| judge.now < lease.valid_until)?.executor
    }

    /// Whether this registration of a machine, and each later one, has reported what the machine still had.
    pub(crate) fn has_always_joined_since(&self, machine: u8, executor: ExecutorId) -> bool {
        self.leases.get(&machine).is_some_and(|lease| lease.last_without_identity < Some(executor))
    }

    pub(crate) fn earlier_ended_at(&self, machine: u8) -> Time {
        self.leases.get(&machine).map_or(Time(0), |lease| lease.earlier_ended_at)
    }

    pub(crate) fn was_removed(&self, machine: u8) -> bool {
        self.leases.get(&machine).is_some_and(|lease| lease.was_removed)
    }

    /// Whether a machine has had another registration since this one began.
    pub(crate) fn has_successor(&self, executor: ExecutorId) -> bool {
        let machine = self.machines.get(&executor);
        self.machines.range(executor.next()..).any(|(_, other)| Some(other) == machine)
    }

    /// Whether a machine may have been without a lease at some moment since this time.
    pub(crate) fn has_lapsed_since(&self, judge: &Judge<'_>, machine: u8, since: Time) -> bool {
        self.leases.get(&machine).is_none_or(|it| it.valid_until <= judge.now || it.regained_at >= since)
    }

    /// Since when the machine of an executor has been calm, and has held the lease of this registration.
    pub(crate) fn calm_of(&self, judge: &Judge<'_>, executor: ExecutorId) -> Time {
        // If the executor's process has ended, its successor may be refused, and then never replaces this registration.
        let has_renewed = |it: &&Registration| {
            it.machine
                .is_some_and(|machine| it.renewal_sent >= judge.calm.undisturbed(Scope::Executor(machine)))
        };
        let machine = self.registration(executor).filter(has_renewed).and_then(|it| it.machine);
        match machine.and_then(|machine| Some((machine, self.leases.get(&machine)?))) {
            Some((machine, lease)) if lease.executor == Some(executor) && judge.now < lease.valid_until => {
                let has_rival =
                    self.registrations.range(executor.next()..).any(|(_, it)| it.machine == Some(machine));
                let since = judge.calm.of_machine(machine).max(lease.regained_at).max(lease.rival_ended_at);
                let since = match judge.calm.undisturbed_machine(machine) {
                    Time(0) | Time::FAR => since,
                    healed => since.max(healed + judge.heartbeat_backlog()),
                };
                if has_rival { Time::FAR } else { since }
            }
            _ => Time::FAR,
        }
    }

    pub(crate) fn heartbeat(
        &mut self,
        judge: &Judge<'_>,
        machine: u8,
        executor: ExecutorId,
        sent: Time,
        is_acknowledged: bool,
    ) {
        if let Some(registration) = self.registrations.get_mut(&executor)
            && (is_acknowledged || !judge.calm.was_silent(machine, sent, judge.now))
        {
            registration.heartbeat_sent = sent.max(registration.heartbeat_sent);
            if is_acknowledged {
                registration.renewal_sent = sent.max(registration.renewal_sent);
            }
        }

        let lease = self.leases.entry(machine).or_default();
        if !is_acknowledged || Some(executor) < lease.executor {
            return;
        }
        if lease.executor != Some(executor) || lease.valid_until <= judge.now {
            lease.regained_at = judge.now;
        }
        lease.executor = Some(executor);
        lease.valid_until = lease.valid_until.max(sent + judge.shortest(judge.settings.lease));
    }

    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, commit: &Commit<'_>) {
        if let Some(Accepted::Drain { executor, mode, deadline }) = commit.request {
            self.drain(judge, executor, mode, deadline);
        }

        self.left_calmly = match commit.request {
            Some(Accepted::Leave { executor }) => Some(executor).filter(|id| self.could_report(judge, *id)),
            _ => None,
        };
        for (id, status) in &commit.executors {
            match status {
                Some(status) => self.register(judge, *id, status),
                None => self.unregister(judge, *id, commit.request.as_ref()),
            }
        }

        for (_, task) in &commit.tasks {
            if let Some(task) = task.filter(|task| task.outlives_lease)
                && let Some(registration) = self.registrations.get_mut(&task.executor)
            {
                registration.is_awaited = true;
            }
        }
    }

    /// Whether an executor with a durable identity is shutting down, and nothing has kept it from reaching the masters.
    fn could_report(&self, judge: &Judge<'_>, id: ExecutorId) -> bool {
        let patience = Duration::from_millis(AGENT_LEAVE_MS);
        let Some(registration) = self.registration(id).filter(|it| it.has_joined) else { return false };
        registration.machine.is_some_and(|machine| {
            let calm = judge.calm.of_masters().max(judge.calm.undisturbed(Scope::Machine(machine)));
            let calm = calm.max(judge.calm.undisturbed(Scope::Pause(machine)));
            self.leased(judge, machine) == Some(id)
                && judge.calm.undisturbed(Scope::Executor(machine)) > judge.now
                && (calm <= registration.registered_at || judge.now.since(calm) > 2 * patience)
                && 12 * judge.settings.round_trip < patience / 4
        })
    }

    /// A request applies to all registrations of a machine, even if the one that it names is gone.
    fn drain(&mut self, judge: &Judge<'_>, id: ExecutorId, mode: ExecutorDrain, deadline: Option<Duration>) {
        let machine = self.machines.get(&id).copied();
        if let Some(machine) = machine.filter(|_| mode == ExecutorDrain::Leaving) {
            self.leases.entry(machine).or_default().was_removed = true;
        }

        for (other, registration) in &mut self.registrations {
            if *other == id || (machine.is_some() && registration.machine == machine) {
                registration.set_drain(judge, mode, deadline);
            }
        }
    }

    fn register(&mut self, judge: &Judge<'_>, id: ExecutorId, status: &ExecutorStatus<'_>) {
        let registration = self.registrations.entry(id).or_insert_with(|| Registration {
            machine: judge.settings.machines.iter().position(|name| name == status.name).map(|at| at as u8),
            capacity: status.capacity.clone(),
            runs_applied_jobs: status.runs_applied_jobs,
            delays_stops: status.delays_stops,
            has_identity: false,
            has_joined: status.has_joined,
            is_set_aside: false,
            drain: None,
            is_rejected: false,
            drain_changed_at: Time(0),
            registered_at: judge.now,
            heartbeat_sent: judge.now,
            renewal_sent: Time(0),
            is_awaited: false,
        });

        registration.has_identity = status.has_identity;
        registration.is_rejected = status.is_rejected;
        self.directories.extend(registration.machine.map(|machine| (status.directory, machine)));
        registration.is_set_aside = status.is_set_aside;
        if let Some(machine) = registration.machine.filter(|_| !registration.has_joined) {
            let last = &mut self.leases.entry(machine).or_default().last_without_identity;
            *last = Some(id).max(*last);
        }
        self.machines.extend(registration.machine.map(|machine| (id, machine)));

        // A drain outlasts the registration that it was requested for.
        if status.drain != registration.drain.map_or(ExecutorDrain::Unspecified, |drain| drain.mode) {
            registration.set_drain(judge, status.drain, None);
        }
    }

    fn unregister(&mut self, judge: &mut Judge<'_>, id: ExecutorId, request: Option<&Accepted<'_>>) {
        let Some(registration) = self.registrations.remove(&id) else { return };
        let lease = registration.machine.and_then(|machine| self.leases.get_mut(&machine));
        match lease {
            Some(lease) if lease.executor < Some(id) => lease.rival_ended_at = judge.now,
            Some(lease) => lease.earlier_ended_at = judge.now,
            None => {}
        }

        let is_removed = registration.drain.is_some_and(|drain| drain.mode == ExecutorDrain::Leaving);
        if is_removed || matches!(request, Some(Accepted::Leave { executor }) if *executor == id) {
            return;
        }

        let renewed_at = registration.renewal_sent.max(registration.registered_at);
        let timeout = judge.settings.lease + judge.settings.grace;
        let silence = judge.now.since(renewed_at);
        judge.check(Promise::ExpiryJustified, judge.may_have_elapsed(renewed_at, timeout), || {
            format!(
                "executor {id} is declared lost {silence:?} after its last renewal, instead of {timeout:?}"
            )
        });
    }

    pub(crate) fn check_deadlines(&self, judge: &mut Judge<'_>) {
        for (id, registration) in &self.registrations {
            if !registration.is_awaited {
                let silence = registration.silence(judge);
                judge.check_deadline(Promise::ExpiryPrompt, judge.calm.of_masters(), silence, || {
                    format!("executor {id} is silent, and is not declared lost")
                });
            }
            if registration.is_set_aside {
                let calm = self.calm_of(judge, *id);
                // The registration of a clone looks like a restart, until the next heartbeats disprove that.
                let is_clone = |it: &&Registration| it.machine.is_some_and(|machine| self.is_clone(machine));
                let clones = self.registrations.values().filter(|it| is_clone(it) && is_clone(&registration));
                let since = clones.map(|it| it.registered_at).fold(calm, Time::max);
                judge.check_deadline(Promise::StartPrompt, calm, (since, Duration::ZERO), || {
                    format!("executor {id} is healthy, and is still set aside")
                });
            }
        }

        for machine in 0..judge.settings.machines.len() as u8 {
            let held = self.leases.get(&machine);
            // The masters keep a removed executor out by the id of its data directory.
            let mut clones = 0..judge.settings.cloned_machines;
            let shares_removal = clones.contains(&machine) && clones.any(|it| self.was_removed(it));
            if shares_removal || self.was_removed(machine) {
                continue;
            }

            check_lease(judge, machine, held.map_or(Time(0), |lease| lease.valid_until));
        }
    }
}

fn check_lease(judge: &mut Judge<'_>, machine: u8, valid_until: Time) {
    let Settings { lease, kill, .. } = *judge.settings;
    let calm = judge.calm.of_machine(machine);

    if calm + judge.reaction_time() + lease < valid_until {
        judge.check(Promise::LeaseRenewed, judge.now < valid_until, || {
            format!("machine {machine} is healthy and can reach the leader, but its lease runs out")
        });
    } else if valid_until <= judge.now {
        // The executor may have to kill its tasks, and wait for a request that the fault has swallowed.
        let recovery = (Time(0), lease + kill + REGISTRATION_RETRY);
        judge.check_deadline(Promise::LeaseRenewed, calm, recovery, || {
            format!("machine {machine} is healthy and can reach the leader, but gets no lease")
        });
    }
}
