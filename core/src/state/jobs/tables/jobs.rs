//! Jobs and tasks by id, with their counts and deadlines.

use super::{Tables, demand::Demand, history, reservations};
use crate::{
    level::OPERATED_LEVEL,
    limits::{FORGOTTEN_JOBS, JOB_TASKS, JOBS_KEPT, TASKS_KEPT, piece, several_pieces},
    state::{
        jobs::{
            facts::{Job, Task},
            legacy::Placer,
            slots::{Need, SlotLedger},
            states::{is_applied_service, is_ended, is_terminal, may_run},
        },
        records::{Delta, Record, Stamp, replacement, require_own_id, set},
    },
    types::{ClusterTime, JobId, TaskKey},
};
use imbl::{OrdMap, OrdSet};
use pb::TaskState;
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// The time until which a job is kept that never expires.
const FOR_EVER: ClusterTime = ClusterTime(u64::MAX);

/// Jobs and tasks by id, and indexes over them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    jobs: OrdMap<JobId, Arc<Job>>,
    tasks: OrdMap<TaskKey, Arc<Task>>,
    counts: OrdMap<JobId, pb::TaskCounts>,
    /// Jobs that are being canceled, by the time at which the cancel is forced.
    deadlines: OrdSet<(ClusterTime, JobId)>,
    /// Ended jobs but steps and job workers, by the time until which they are kept.
    ended: OrdSet<(ClusterTime, JobId)>,
    /// What the tasks of applied jobs ask for: under 0 for the current version, and for replaced versions under their numbers.
    pub(crate) demands: OrdMap<(JobId, u32), Arc<Demand>>,
    pub(crate) slots: SlotLedger,
    pub(crate) legacy: Placer,
    pub(crate) reservations: reservations::Table,
    /// How many jobs are in each state, indexed by the state's number.
    pub(crate) jobs_in: [u64; 7],
    /// How many tasks are in each state, indexed likewise.
    pub(crate) tasks_in: [u64; 7],
}

impl Table {
    /// Follows a job's record that was put or deleted.
    fn job_changed(&mut self, id: &JobId, new: Option<Arc<Job>>) {
        let deadline = |job: &Arc<Job>| {
            (job.cancel_deadline_ms != 0).then(|| (ClusterTime(job.cancel_deadline_ms), id.clone()))
        };
        if let Some(gone) = self.jobs.get(id).and_then(deadline) {
            self.deadlines.remove(&gone);
        }
        if let Some(new_deadline) = new.as_ref().and_then(deadline) {
            self.deadlines.insert(new_deadline);
        }

        if let Some(until) = self.jobs.get(id).and_then(|job| kept_until(job)) {
            self.ended.remove(&(until, id.clone()));
        }
        if let Some(until) = new.as_deref().filter(|job| !self.is_part(job)).and_then(|job| kept_until(job)) {
            self.ended.insert((until, id.clone()));
        }

        if let Some(old) = self.jobs.get(id) {
            self.jobs_in[old.state() as usize] -= 1;
        }
        if let Some(new) = &new {
            self.jobs_in[new.state() as usize] += 1;
        }

        match new {
            Some(job) => self.jobs.insert(id.clone(), job),
            None => self.jobs.remove(id),
        };
    }

    /// Adds a task to the queue of submitted jobs and to its executor's slots, or removes it.
    fn list(&mut self, key: &TaskKey, need: Need, task: &pb::Task, delta: Delta) {
        self.legacy.list(key, need, task, delta);
        match delta {
            Delta::Add => self.slots.learn(key, need, task),
            Delta::Remove => self.slots.forget(key, need, task),
        }
    }

    /// Moves a task from the count of one state to that of another. `None`: it does not exist.
    fn recount(&mut self, key: &TaskKey, old: Option<TaskState>, new: Option<TaskState>) {
        let counts = self.counts.entry(key.job.clone()).or_default();
        if let Some(old) = old {
            let count = counter(counts, old);
            debug_assert!(*count > 0, "task {key} was counted in its state");
            *count = count.saturating_sub(1);
            self.tasks_in[old as usize] -= 1;
        }
        if let Some(new) = new {
            *counter(counts, new) += 1;
            self.tasks_in[new as usize] += 1;
        }

        if *counts == pb::TaskCounts::default() {
            self.counts.remove(&key.job);
        }
    }

    /// One job.
    pub(crate) fn job(&self, id: &JobId) -> Option<&Job> {
        self.jobs.get(id).map(Arc::as_ref)
    }

    /// Jobs, in order of their ids.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = (&JobId, &Job)> {
        self.jobs.iter().map(|(id, job)| (id, job.as_ref()))
    }

    /// One task.
    pub(crate) fn task(&self, key: &TaskKey) -> Option<&Task> {
        self.tasks.get(key).map(Arc::as_ref)
    }

    /// A job's tasks from a number on, in order.
    pub(crate) fn tasks(&self, job: &JobId, from: u32) -> impl Iterator<Item = (&TaskKey, &Task)> {
        let key = |number| TaskKey { job: job.clone(), number };
        self.tasks.range(key(from)..=key(u32::MAX)).map(|(key, task)| (key, task.as_ref()))
    }

    /// How many of a job's tasks are in each state.
    pub(crate) fn counts(&self, job: &JobId) -> pb::TaskCounts {
        self.counts.get(job).copied().unwrap_or_default()
    }

    pub(crate) fn is_system(&self, job: &JobId) -> bool {
        self.demand(job).is_some_and(|demand| demand.is_system)
    }

    /// How many tasks make a service whole. A system job that matches no executor, or still gets its tasks, is not whole.
    pub(crate) fn full_size(&self, id: &JobId) -> u32 {
        if self.is_system(id) {
            let is_partial = self.job(id).is_some_and(|job| job.facts.uncovered_from.is_some());
            (self.counts(id).total() + u32::from(is_partial)).max(1)
        } else {
            self.job(id).map_or(0, |job| job.specification().tasks)
        }
    }

    /// How many jobs and tasks there are.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.jobs.len(), self.tasks.len())
    }

    /// Deadlines of cancels, the soonest first.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = &(ClusterTime, JobId)> {
        self.deadlines.iter()
    }

    /// The soonest of these deadlines.
    pub(crate) fn first_deadline(&self) -> Option<&(ClusterTime, JobId)> {
        self.deadlines.get_min()
    }

    /// Ended jobs that are to be deleted at this time, the oldest first: as many as one entry deletes.
    pub(crate) fn forgettable(&self, time: ClusterTime) -> Vec<JobId> {
        // Build no iterator unless a job is due: a leader asks at every step, and an iterator allocates.
        let over = self.is_overfull();
        if !over && self.ended.get_min().is_none_or(|(until, _)| *until > time) {
            return Vec::new();
        }

        let mut tasks = 0;
        let fits_entry = |(_, id): &&(ClusterTime, JobId)| {
            let first = tasks == 0;
            // A parent is deleted with all its children, so it gets an entry to itself.
            let weight = |it: &pb::JobSpecification| {
                if it.options().is_parent() { JOB_TASKS } else { self.full_size(id).max(1) }
            };
            tasks += self.jobs.get(id).and_then(|job| job.specification.as_ref()).map_or(1, weight);
            first || tasks <= JOB_TASKS
        };

        let gone = self.ended.iter().take_while(|(until, _)| over || *until <= time);
        gone.take(piece(FORGOTTEN_JOBS)).take_while(fits_entry).map(|(_, id)| id.clone()).collect()
    }

    /// Whether an entry may delete an ended job at this time. That includes steps and job workers, which old logs may name.
    pub(crate) fn is_forgettable(&self, id: &JobId, time: ClusterTime) -> bool {
        let until = self.jobs.get(id).and_then(|job| kept_until(job));
        until.is_some_and(|until| until <= time || self.is_overfull())
    }

    /// When the next ended job is to be deleted, as of this time.
    pub(crate) fn next_forgettable(&self, time: ClusterTime) -> Option<ClusterTime> {
        let (until, _) = self.ended.get_min()?;
        if self.is_overfull() { Some(time) } else { Some(*until).filter(|until| *until != FOR_EVER) }
    }

    /// Whether a job is a step or a job worker. These are deleted with their parent, which may still need them.
    /// A parent is always read before its children, because its id is the beginning of theirs.
    fn is_part(&self, job: &Job) -> bool {
        let parent = JobId::parse(&job.progress().parent).and_then(|id| self.jobs.get(&id));
        parent.is_some_and(|parent| parent.options().schedule.is_none())
    }

    /// Whether there are so many jobs or tasks that ended jobs are deleted early.
    fn is_overfull(&self) -> bool {
        self.jobs.len() > several_pieces(JOBS_KEPT) || self.tasks.len() > TASKS_KEPT
    }

    /// Whether the index has the deadline of a cancel as the record has it.
    pub(crate) fn deadline_agrees(&self, id: &JobId, job: &Job) -> bool {
        job.cancel_deadline_ms == 0
            || self.deadlines.contains(&(ClusterTime(job.cancel_deadline_ms), id.clone()))
    }

    /// The slots that each task of a job takes, and the job's place in the queue.
    pub(crate) fn need(&self, job: &JobId) -> Need {
        let job = self.jobs.get(job);
        let specification = job.and_then(|job| job.specification.as_ref());
        Need {
            slots: specification.map_or(1, |it| it.slots_per_task.max(1)),
            created: job.map_or(0, |job| job.created_index),
            is_submitted: job.is_none_or(|job| job.progress.is_none()),
        }
    }

    /// Like [`need`](Self::need), but with the slots of the version that a task's attempt has.
    pub(crate) fn need_of(&self, key: &TaskKey, task: &pb::Task) -> Need {
        let need = self.need(&key.job);
        self.demand_of(key, task).map_or(need, |demand| Need { slots: demand.slots, ..need })
    }

    /// What the tasks of an applied job's current version ask for; `None` for a submitted job.
    pub(crate) fn demand(&self, job: &JobId) -> Option<&Arc<Demand>> {
        self.demands.get(&(job.clone(), 0))
    }

    /// What the next attempt of a task asks for; `None` for a task of a submitted job.
    pub(crate) fn next_demand(&self, key: &TaskKey) -> Option<&Arc<Demand>> {
        let current = self.demand(&key.job)?;
        let job = current.mixed.as_ref().and_then(|id| self.job(id));
        let held_back =
            job.and_then(|job| self.demands.get(&(key.job.clone(), job.next_version(key.number))));
        Some(held_back.unwrap_or(current))
    }

    /// The demand of the previous version, if tasks of this queue are held back on that.
    pub(crate) fn held_demand(&self, queue: &Demand) -> Option<&Arc<Demand>> {
        let id = queue.mixed.as_ref()?;
        self.demands.get(&(id.clone(), self.job(id)?.held_version()?))
    }

    /// Whether a service starts surge tasks. During a hold they have the previous version, which must allow that too.
    pub(crate) fn starts_first(&self, id: &JobId) -> bool {
        let allows_it = |held: &Arc<Demand>| held.tail.as_ref().is_some_and(v2::JobDefinition::starts_first);
        self.job(id).is_some_and(|job| job.specification().starts_first())
            && self.demand(id).and_then(|demand| self.held_demand(demand)).is_none_or(allows_it)
    }

    /// What a task asks for in the version of its attempt; `None` for a task of a submitted job.
    pub(crate) fn demand_of(&self, key: &TaskKey, task: &pb::Task) -> Option<&Demand> {
        let current = self.demand(&key.job)?;
        Some(self.demands.get(&(key.job.clone(), task.version)).unwrap_or(current))
    }
}

impl Record for Job {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &JobId, new: Option<Self>) {
        // The tasks of a submitted job are in other indexes than those of an applied one.
        let mut moved = Vec::new();
        if new.as_ref().is_some_and(|job| job.progress.is_some())
            && tables.jobs.job(id).is_some_and(|old| old.progress.is_none())
        {
            moved.extend(tables.jobs.tasks(id, 0).map(|(key, task)| (key.clone(), task.clone())));
            moved.iter().for_each(|(key, _)| Task::changed(tables, key, None));
        }

        if new.as_ref().or(tables.jobs.job(id)).is_some_and(|job| job.progress.is_some()) {
            let demand = new.as_ref().map(|job| {
                // Share the demand that the job or its parent has, if it is equal: a new one compiles regular expressions.
                let known = tables
                    .jobs
                    .demand(id)
                    .or_else(|| tables.jobs.demand(&JobId::parse(&job.progress().parent)?));
                let same = known.filter(|demand| demand.is_of(job)).cloned();
                same.unwrap_or_else(|| Demand::of(job))
            });

            let admitted = new.as_ref().filter(|job| may_run(job)).map(|job| job.created_index);
            tables.scheduler.queue.admit(id, demand.clone().zip(admitted));
            set(&mut tables.jobs.demands, &(id.clone(), 0), demand);
            tables.preemption.job_changed(id, tables.jobs.job(id), new.as_ref());
            tables.relations.job_changed(id, tables.jobs.job(id), new.as_ref());
        }

        tables.jobs.job_changed(id, new.map(Arc::new));
        moved.into_iter().for_each(|(key, task)| Task::changed(tables, &key, Some(task)));
    }

    fn stored(tables: &Tables, id: &JobId) -> Option<Self> {
        tables.jobs.job(id).cloned()
    }

    fn validate(&self, _: &Tables, id: &JobId) -> Result<(), String> {
        require_own_id(self.id == id.as_str())?;
        self.specification.as_ref().map(|_| ()).ok_or_else(|| "it has no specification".to_owned())
    }

    fn written_in(mut self, tables: &Tables, id: &JobId, stamp: &Stamp<'_>) -> Self {
        history::of_job(tables, stamp, id, &mut self);
        if stamp.level < OPERATED_LEVEL {
            self.ended_ms = 0;
            if let Some(specification) = &mut self.specification {
                specification.keep_ms = 0;
            }
        }
        self
    }
}

impl Record for Task {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &TaskKey, new: Option<Self>) {
        let Tables { jobs, scheduler, service_claims, .. } = tables;
        let new = new.map(Arc::new);
        let old = match &new {
            Some(task) => jobs.tasks.insert(key.clone(), Arc::clone(task)),
            None => jobs.tasks.remove(key),
        };
        let (old, new) = (old.as_deref(), new.as_deref());
        jobs.recount(key, old.map(|task| task.state()), new.map(|task| task.state()));

        // An attempt that stays on its executor takes the same room as before.
        let stays = old.zip(new).is_some_and(|(old, new)| {
            old.executor != 0 && (old.executor, old.epoch) == (new.executor, new.epoch)
        });
        let need = jobs.need(&key.job);

        // A task that has ended is in no index.
        for (task, delta) in replacement(old, new).filter(|(task, _)| !is_ended(task.state())) {
            let demand = jobs.demand_of(key, task);
            let need = demand.map_or(need, |demand| Need { slots: demand.slots, ..need });
            if !stays {
                scheduler.count(key, task, need.slots, demand, delta);
                if let Some(service) = jobs.job(&key.job).filter(|job| is_applied_service(job)) {
                    service_claims.list(key, task, service.specification().is_system(), delta);
                }
            }
            jobs.list(key, need, task, delta);
        }
    }

    fn stored(tables: &Tables, key: &TaskKey) -> Option<Self> {
        tables.jobs.task(key).cloned()
    }

    fn validate(&self, tables: &Tables, key: &TaskKey) -> Result<(), String> {
        require_own_id(self.job == key.job.as_str() && self.number == key.number)?;
        tables.jobs.job(&key.job).map(|_| ()).ok_or_else(|| "there is no such job".to_owned())
    }

    fn written_in(mut self, tables: &Tables, key: &TaskKey, stamp: &Stamp<'_>) -> Self {
        let old = tables.jobs.task(key);
        history::of_task(tables, stamp, key, old, &mut self);
        if old.is_none_or(|old| old.state != self.state) {
            self.since_wall_ms = stamp.wall_ms;
        }
        if stamp.level < OPERATED_LEVEL {
            self.since_wall_ms = 0;
            self.starts = 0;
        }
        self.follow_history();
        self
    }
}

/// Until when an ended job is kept. One that ended at feature level 1 is deleted only when there are too many.
fn kept_until(job: &pb::Job) -> Option<ClusterTime> {
    let keep = job.specification.as_ref().map_or(0, |it| it.keep_ms);
    is_terminal(job.state()).then(|| match (job.ended_ms, keep) {
        (0, _) | (_, 0) => FOR_EVER,
        (ended, keep) => ClusterTime(ended).plus_ms(keep),
    })
}

const fn counter(counts: &mut pb::TaskCounts, state: TaskState) -> &mut u32 {
    match state {
        TaskState::Unspecified | TaskState::Pending => &mut counts.pending,
        TaskState::Assigned => &mut counts.assigned,
        TaskState::Online => &mut counts.online,
        TaskState::Finished => &mut counts.finished,
        TaskState::Failed => &mut counts.failed,
        TaskState::Canceled => &mut counts.canceled,
    }
}
