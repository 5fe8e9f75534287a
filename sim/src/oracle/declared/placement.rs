//! Where tasks with options may go, by trying every executor.

use super::{Step, is_active, keeps_system_tasks, next_version};
use crate::{
    metrics::situation::Situation,
    oracle::{
        Invariant, Ledger,
        definitions::{absent, for_executors, needs_identity},
        pages::{NO_TASK, kept_room, records, reservations, service_claims},
        reading::record,
    },
};
use pb::{Comparison, TaskState, change_registry_request::Change as Registry, client_request::Body as Ask};
use quorate_core::{
    level::V2_LEVEL,
    offer,
    state::{RecordId, State},
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};
use std::{borrow::Cow, rc::Rc};

/// A task that an executor holds, or the first of its job that waits.
#[derive(Clone)]
pub(super) struct Contender<'a> {
    pub(super) key: &'a TaskKey,
    pub(super) task: &'a pb::Task,
    pub(super) job: &'a pb::Job,
    specification: Cow<'a, pb::JobSpecification>,
    tail: Option<&'a v2::JobDefinition>,
    state: &'a State,
    /// All reservations of the state.
    reserved: &'a [pb::Reservation],
    /// The ports of all tasks of the state.
    ports: Rc<[pb::TaskPorts]>,
}

/// How much of a resource some reservations take.
pub(super) fn reserved<'a>(reservations: impl Iterator<Item = &'a pb::Reservation>, name: &str) -> u64 {
    let takes = |it: &pb::Reservation| match name {
        offer::SLOTS => it.slots.into(),
        _ => it.resources.iter().find(|resource| resource.name == name).map_or(0, |resource| resource.amount),
    };
    reservations.map(takes).sum()
}

impl<'a> Contender<'a> {
    /// A task that waits, and so asks for what its next version does.
    pub(super) fn waiting(state: &'a State, key: &TaskKey, reserved: &'a [pb::Reservation]) -> Option<Self> {
        let job = state.job(&key.job)?;
        let (key, task) = state.tasks(&key.job).find(|(it, task)| *it == key && task.executor == 0)?;
        let version = next_version(state, &key.job, key.number);
        let (specification, tail) =
            (specification_of(state, key, job, version), state.job_tail(&key.job, version));
        Some(Self { key, task, job, specification, tail, state, reserved, ports: ports(state) })
    }

    pub(super) fn rules(&self) -> &pb::PlacementRules {
        self.specification.options().placement()
    }

    pub(super) fn takes(&self, name: &str) -> u64 {
        let named = self.rules().resources.iter().find(|it| it.name == name);
        named.map_or(if name == offer::SLOTS { self.specification.slots_per_task.into() } else { 0 }, |it| {
            it.amount
        })
    }

    pub(super) fn project(&self, state: &State) -> pb::Project {
        record(state, &RecordId::Project(self.rules().project.clone())).unwrap_or_default()
    }

    pub(super) fn priority(&self, state: &State) -> (i32, i32) {
        (self.project(state).priority, self.rules().priority)
    }

    /// All tasks of a job wait with the priority of its current version, also those that a hold leaves on another.
    fn rank(&self, state: &State) -> (bool, (i32, i32)) {
        let current = Self {
            specification: Cow::Borrowed(self.job.specification()),
            ports: Rc::clone(&self.ports),
            ..*self
        };
        (self.specification.is_system() && !state.task_facts(self.key).was_preempted, current.priority(state))
    }

    /// Whether this is a JobMaster beside others, after which no executor would have lasting room for a worker.
    pub(super) fn would_starve_workers(&self, others: &[&Self]) -> bool {
        let is_master = |it: &Self| it.job.options().engine.as_ref().is_some_and(|it| it.worker.is_empty());
        if !is_master(self) || self.state.feature_level() < V2_LEVEL || !others.iter().any(|it| is_master(it))
        {
            return false;
        }

        let lasting = Vec::from_iter(
            others
                .iter()
                .copied()
                .filter(|it| is_master(it) || it.specification.r#type() == pb::JobType::Service),
        );
        let open = Vec::from_iter(self.state.executors().filter(|it| self.fits(it, &lasting)));
        let [only] = open[..] else { return open.is_empty() };

        let task = pb::Task { executor: only.id, ..self.task.clone() };
        let placed = Contender { task: &task, ..self.clone() };
        !self.has_room(only, &[&lasting[..], &[&placed]].concat())
    }

    pub(super) fn is_within_quota(&self, state: &State, others: &[&Self]) -> bool {
        self.project(state).quota.iter().all(|pb::Amount { name, amount }| {
            let used: u64 = others
                .iter()
                .filter(|it| it.rules().project == self.rules().project)
                .map(|it| it.takes(name))
                .sum();
            let reserved =
                reserved(self.reserved.iter().filter(|it| it.project == self.rules().project), name);
            self.takes(name) == 0 || used + reserved + self.takes(name) <= *amount
        })
    }

    pub(super) fn has_room(&self, executor: &pb::Executor, others: &[&Self]) -> bool {
        let has = |name| {
            offer::amounts(executor)
                .chain([(offer::SLOTS, executor.slots.into())])
                .find(|it| it.0 == name)
                .map_or(0, |it| it.1)
        };
        let there = || others.iter().filter(|it| it.task.executor == executor.id);
        [offer::SLOTS, offer::CPU, "gpu"].into_iter().all(|name| {
            let reserved = reserved(self.reserved.iter().filter(|it| it.executor == executor.id), name);
            there().map(|it| it.takes(name)).sum::<u64>() + reserved + self.takes(name) <= has(name)
        })
    }

    /// Whether the task's fixed ports are free on an executor.
    fn has_ports(&self, executor: &pb::Executor, others: &[&Self]) -> bool {
        let options = self.specification.options();
        let extension = options.extension();
        let is_wanted = |port: &pb::Port| {
            extension.ports.iter().any(|it| it.number == port.number)
                || (options.first_port != 0 && port.number == options.first_port + self.key.number)
        };
        let counts = |it: &&pb::TaskPorts| {
            let is_it = |job: &str, number| (job, number) == (it.job.as_str(), it.number);
            let is_own = is_it(&self.job.id, self.key.number);
            others.iter().any(|other| is_it(&other.job.id, other.key.number))
                || (!is_own && self.reserved.iter().any(|other| is_it(&other.job, other.number)))
        };

        let there = self.ports.iter().filter(|it| it.host == executor.host()).filter(counts);
        let connected =
            self.state.executors().map(|it| ExecutorId(it.id)).filter(|id| !self.state.is_cut_off(*id));
        let holdovers =
            connected.flat_map(|id| self.state.holdovers(id)).filter_map(|(_, it)| it.ports.as_ref());
        let mut there = there.chain(holdovers.filter(|it| it.host == executor.host()));
        !there.any(|it| it.ports.iter().any(is_wanted))
    }

    pub(super) fn fits(&self, executor: &pb::Executor, others: &[&Self]) -> bool {
        self.has_room(executor, others) && self.may_join(executor, others)
    }

    /// Whether all but room allows the task on an executor.
    pub(super) fn may_join(&self, executor: &pb::Executor, others: &[&Self]) -> bool {
        let is_open = if self.specification.is_system() {
            executor.id == u64::from(self.key.number) && keeps_system_tasks(executor)
        } else {
            executor.drain == 0 && !executor.removing
        };

        is_open
            && executor.aside_until_ms == 0
            && [0, executor.id].contains(&self.job.progress().executor)
            && suits(&self.specification, executor)
            && suits_tail(self.state, (&self.specification, self.tail), executor)
            && !others
                .iter()
                .any(|it| it.task.executor == executor.id && self.rules().apart.contains(&it.job.id))
            && !self.reserved.iter().any(|it| {
                it.executor == executor.id && it.number != NO_TASK && self.rules().apart.contains(&it.job)
            })
            && self
                .state
                .job_facts(&self.key.job)
                .is_none_or(|it| !it.shunned.contains(&ExecutorId(executor.id)))
            && self.has_ports(executor, others)
            && self.finds_its_volumes(executor)
            && self.state.holdovers(ExecutorId(executor.id)).all(|(key, _)| key != self.key)
    }

    /// Whether the task's volumes are on an executor, or may be created there.
    fn finds_its_volumes(&self, executor: &pb::Executor) -> bool {
        let Some(tail) = self.tail.filter(|tail| !tail.volumes.is_empty()) else { return true };
        let number = if self.specification.is_system() { 0 } else { self.key.number };
        let is_own = |it: &v2::VolumeName| (it.job.as_str(), it.task) == (self.key.job.as_str(), number);
        let owner = |directory| self.state.executors().find(|it| it.directory == directory);

        let allows = |volume: &v2::Volume| match volume.state() {
            v2::VolumeState::Deleting => volume.directory != executor.directory,
            v2::VolumeState::Attached if !self.specification.is_system() => {
                let is_drained = owner(volume.directory).is_some_and(|it| !keeps_system_tasks(it));
                volume.directory == executor.directory || (is_drained && tail.abandon_volumes_after_ms != 0)
            }
            _ => true,
        };
        owner(executor.directory).is_some_and(|owner| owner.id == executor.id)
            && self.state.volumes().filter(|it| it.id.as_ref().is_some_and(is_own)).all(allows)
    }

    fn is_placeable(&self, state: &State, others: &[&Self]) -> bool {
        state.executors().any(|executor| self.fits(executor, others))
            && self.is_within_quota(state, others)
            && !self.would_starve_workers(others)
    }
}

/// Whether an executor's labels allow the tasks of a specification.
pub(crate) fn suits(specification: &pb::JobSpecification, executor: &pb::Executor) -> bool {
    let extension = specification.options().extension();
    let has = |label| executor.label(label).is_some();

    has(offer::OPTIONS)
        && (extension.stop_delay_ms == 0 || has(offer::DELAYS_STOPS))
        && (extension.container.is_none() || has(offer::CONTAINERS))
        && specification.options().placement().required.iter().all(|it| holds(it, executor))
}

/// Whether an executor's program and labels allow the tasks of a job with this tail.
pub(super) fn suits_tail(
    state: &State,
    (specification, tail): (&pb::JobSpecification, Option<&v2::JobDefinition>),
    executor: &pb::Executor,
) -> bool {
    let Some(tail) = &tail.and_then(for_executors) else { return true };
    let has_identity = state.executor_identity(ExecutorId(executor.id)).is_some();
    let mut forbidden = tail.placement.iter().flat_map(|placement| absent(&placement.required));

    state.executor_level(ExecutorId(executor.id)) >= Some(V2_LEVEL)
        && (has_identity || !needs_identity(specification.r#type() == pb::JobType::Batch, tail))
        && forbidden.all(|it| executor.label(&it.label).is_none())
}

/// The expressions of simulated jobs are plain text, perhaps after a `^`.
fn holds(selector: &pb::Selector, executor: &pb::Executor) -> bool {
    let value = executor.label(&selector.label);
    match selector.comparison() {
        Comparison::Matches => value.is_some_and(|value| format!("^{value}").contains(&selector.values[0])),
        comparison => selector.values.iter().any(|it| Some(&**it) == value) == (comparison == Comparison::In),
    }
}

/// For each preference of a task, in their order, whether an executor misses it.
fn missed(task: &Contender<'_>, executor: &pb::Executor) -> Vec<bool> {
    let mut missed = Vec::from_iter(task.rules().preferred.iter().map(|it| !holds(it, executor)));

    // In a tail, each selector has its place in the whole list.
    let of_tail = task.tail.iter().flat_map(|tail| &tail.placement).flat_map(|it| &it.preferred);
    for (place, selector) in of_tail.enumerate().filter(|(_, it)| it.comparison() == v2::Comparison::Absent) {
        missed.insert(place, executor.label(&selector.label).is_some());
    }
    missed
}

fn specification_of<'a>(
    state: &State,
    key: &TaskKey,
    job: &'a pb::Job,
    version: u32,
) -> Cow<'a, pb::JobSpecification> {
    if version == job.progress().version {
        return Cow::Borrowed(job.specification());
    }
    let replaced = record::<pb::JobVersion>(state, &RecordId::JobVersion((key.job.clone(), version)));
    Cow::Owned(replaced.and_then(|it| it.specification).unwrap_or_default())
}

pub(super) fn held<'a>(state: &'a State, reserved: &'a [pb::Reservation]) -> Vec<Contender<'a>> {
    let ports = ports(state);
    let tasks = state.jobs().flat_map(|(id, job)| state.tasks(id).map(move |(key, task)| (key, task, job)));
    let tasks = tasks.filter(|(_, task, _)| task.executor != 0).map(|(key, task, job)| {
        let specification = specification_of(state, key, job, task.version);
        let tail = state.job_tail(&key.job, task.version);
        Contender { key, task, job, specification, tail, state, reserved, ports: Rc::clone(&ports) }
    });
    tasks.collect()
}

pub(super) fn waiting<'a>(
    state: &'a State,
    reserved: &'a [pb::Reservation],
    time: u64,
) -> impl Iterator<Item = Contender<'a>> {
    let is_open =
        record::<pb::PlacementCursor>(state, &RecordId::Placement).is_none_or(|it| it.not_before_ms <= time);
    let may_run = move |job: &pb::Job| {
        is_open
            && is_active(job)
            && job.progress.as_ref().is_some_and(|it| !it.paused && it.awaits.is_empty())
    };
    state.jobs().filter(move |(_, job)| may_run(job)).flat_map(move |(id, job)| {
        let due = state
            .tasks(id)
            .filter(move |(_, task)| task.state() == TaskState::Pending && task.not_before_ms <= time);
        // The tasks of a job are alike, unless each has a port or an executor of its own.
        let are_alike = job.options().first_port == 0
            && !job.specification().is_system()
            && state.update_hold(id).is_none()
            && state.job_tail(id, job.progress().version).is_none_or(|it| it.volumes.is_empty())
            && reserved.iter().all(|it| it.job != job.id);
        let count = if are_alike { 1 } else { usize::MAX };

        due.take(count).filter_map(move |(key, _)| Contender::waiting(state, key, reserved))
    })
}

fn ports(state: &State) -> Rc<[pb::TaskPorts]> {
    records(state, b"/_frame/ports/").into()
}

pub(super) fn placeable(state: &State, time: u64) -> Option<TaskKey> {
    let reserved = kept_room(state);
    let mut waiting = waiting(state, &reserved, time).peekable();
    let held = waiting.peek().map(|_| held(state, &reserved))?;
    let held: Vec<_> = held.iter().collect();
    waiting.find(|it| it.is_placeable(state, &held)).map(|it| it.key.clone())
}

/// Checks that a project is stored as it was sent: the other rules read its quota from the record.
pub(super) fn check_project(ledger: &mut Ledger, step: &Step<'_>) {
    let Some(Ask::ChangeRegistry(pb::ChangeRegistryRequest {
        change: Some(Registry::SetProject(sent)), ..
    })) = step.request()
    else {
        return;
    };

    let stored = record::<pb::Project>(step.after, &RecordId::Project(sent.name.clone()));
    ledger.check(Invariant::QuotaKept, stored.as_ref() == Some(sent), || {
        step.says(format_args!("{sent:?} is stored as {stored:?}"))
    });
}

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>) {
    let (state, time) = (step.after, step.after.time().0);
    if step.has_tended {
        let left = placeable(state, time);
        ledger.check(Invariant::PlacedSoon, left.is_none(), || {
            step.says(format_args!("task {left:?} still waits"))
        });
    }
    let reserved = kept_room(state);
    let held = held(state, &reserved);
    let (new, old): (Vec<_>, Vec<_>) = held.iter().partition(|it| step.is_placed(it.key, it.task));
    for placed in new.iter().filter(|it| it.job.progress.is_some()) {
        let Some(executor) = state.executor(ExecutorId(placed.task.executor)) else { continue };
        let says =
            || step.says(format_args!("task {} with {:?} goes to {executor:?}", placed.key, placed.rules()));
        let others: Vec<_> = held.iter().filter(|it| it.key != placed.key).collect();
        // Tasks of other jobs or versions may have come after it in this entry.
        let is_alike =
            |it: &Contender<'_>| (&it.key.job, it.task.version) == (&placed.key.job, placed.task.version);
        let earlier: Vec<_> =
            others.iter().copied().filter(|it| is_alike(it) || !step.is_placed(it.key, it.task)).collect();
        // A drain lets a task come to its local resources.
        let is_pinned = placed.job.progress().executor != 0 && time < executor.drain_deadline_ms;
        let opened = pb::Executor { drain: if is_pinned { 0 } else { executor.drain }, ..executor.clone() };
        ledger.check(
            Invariant::Fits,
            placed.fits(&opened, &earlier) && placed.has_room(executor, &others),
            says,
        );
        ledger.check(Invariant::QuotaKept, placed.is_within_quota(state, &others), says);
        // A task takes the room that it had claimed, wherever else there is some by now.
        // So does one of a service, which also leaves an executor where it keeps failing.
        let keeps_failing = placed.task.failures > 1
            || step
                .before
                .task(placed.key)
                .is_some_and(|old| old.failures + u32::from(old.executor != 0) > 1);
        let had_no_choice =
            is_missed(step, placed) && (keeps_failing || !service_claims(step.before).is_empty());
        if new.len() == 1 && !state.task_facts(placed.key).has_preempted && !had_no_choice {
            let best = is_best(ledger, step, placed, executor, &old);
            ledger.check(Invariant::Preferred, best, says);
        }
    }
    // A task of a service may fail, keep its place, and get it back from a rollback in one entry.
    let had_room = |it: &Contender<'_>| {
        let has_gone_back =
            step.before.job(&it.key.job).is_some_and(|old| old.progress().version != it.task.version);
        let has_failed = step
            .before
            .task(it.key)
            .is_some_and(|old| old.executor != 0 && (old.version != it.task.version || has_gone_back));
        has_failed
            || is_missed(step, it)
            || state.task_facts(it.key).has_preempted
            || record::<pb::Reservation>(step.before, &RecordId::Reservation(it.key.clone())).is_some()
    };
    for left in waiting(state, &reserved, time).filter(|_| !new.is_empty()) {
        let is_rightful = |it: &&&Contender<'_>| it.rank(state) >= left.rank(state) || had_room(it);
        let rightful: Vec<_> = new.iter().filter(is_rightful).chain(&old).copied().collect();
        let has_its_turn = !step.is_full || rightful.len() < held.len();
        ledger.check(Invariant::PriorityKept, !(has_its_turn && left.is_placeable(state, &rightful)), || {
            step.says(format_args!("task {} is passed over", left.key))
        });
    }
}

/// Whether a task is one that its service has lacked, and so goes before others.
fn is_missed(step: &Step<'_>, placed: &Contender<'_>) -> bool {
    let has_run = step.before.task(placed.key).is_some_and(|old| old.epoch != 0)
        && !step.before.task_facts(placed.key).was_preempted;

    step.after.feature_level() >= V2_LEVEL
        && placed.specification.r#type() == pb::JobType::Service
        && (has_run || placed.key.number >= placed.job.specification().own_tasks())
}

/// Whether no executor that a task prefers to its own had room for it.
fn is_best(
    ledger: &mut Ledger,
    step: &Step<'_>,
    placed: &Contender<'_>,
    executor: &pb::Executor,
    others: &[&Contender<'_>],
) -> bool {
    let state = step.after;
    let own = distaste(state, placed, executor, others);
    let is_better = |it: &&pb::Executor| placed.fits(it, others) && distaste(state, placed, it, others) < own;
    let better = Vec::from_iter(state.executors().filter(is_better));
    if better.is_empty() {
        return true;
    }
    if better.iter().all(|it| was_claimed_briefly(step, placed, it, others)) {
        ledger.reach(Situation::ClaimEndsWithQuota);
        return true;
    }

    // Tasks whose backoffs end in one entry are placed in turn. Each keeps its room until its own turn, even if it then finds none.
    let has_lost_its_turn = |it: &pb::Reservation| {
        let key = JobId::parse(&it.job).map(|job| TaskKey { job, number: it.number });
        let task = key.as_ref().and_then(|key| state.task(key));
        let is_due =
            task.is_some_and(|it| it.state() == TaskState::Pending && it.not_before_ms <= state.time().0);
        it.is_backoff()
            && is_due
            && !placed.reserved.iter().any(|kept| (&kept.job, kept.number) == (&it.job, it.number))
    };
    let mut reserved = placed.reserved.to_vec();
    reserved.extend(reservations(step.before).into_iter().filter(has_lost_its_turn));

    let at_its_turn = Contender { reserved: &reserved, ..placed.clone() };
    let was_taken = !better.iter().any(|it| at_its_turn.fits(it, others));
    if was_taken {
        ledger.reach(Situation::PreferredRoomFreedLater);
    }
    was_taken
}

/// Whether another service had claimed an executor's room at a task's turn, although neither state shows that. A service claims room
/// only while its quota allows one more task, so a task that takes the last of that quota ends the claim in the same entry.
fn was_claimed_briefly(
    step: &Step<'_>,
    placed: &Contender<'_>,
    executor: &pb::Executor,
    others: &[&Contender<'_>],
) -> bool {
    let state = step.after;
    let all = [others, &[placed]].concat();

    is_missed(step, placed)
        && waiting(state, placed.reserved, state.time().0).any(|rival| {
            rival.key.job != placed.key.job
                && is_missed(step, &rival)
                && rival.rank(state) >= placed.rank(state)
                && rival.may_join(executor, others)
                && rival.is_within_quota(state, others)
                && !rival.is_within_quota(state, &all)
        })
}

/// The preferences that an executor misses, and how many tasks of the job its value of the spread label has.
fn distaste(
    state: &State,
    task: &Contender<'_>,
    executor: &pb::Executor,
    others: &[&Contender<'_>],
) -> (Vec<bool>, usize) {
    let value = executor.label(&task.rules().spread);
    let value_of =
        |other: &Contender<'_>| state.executor(ExecutorId(other.task.executor))?.label(&other.rules().spread);
    let mates =
        others.iter().filter(|it| it.key.job == task.key.job && value.is_some() && value_of(it) == value);
    (missed(task, executor), mates.count())
}
