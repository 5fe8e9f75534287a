//! The relay and the subtasks of a worker, its *units*: which of them run, and which have failed and wait.

use super::{MigrationWorkerOutput, UnitEnd, UnitId, Work, WorkerOutput};
use crate::{
    limits::{SOURCE_TEXT_BYTES, UNIT_BACKOFF_MS},
    types::Time,
};
use core::time::Duration;
use pb::Stage;
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, VecDeque};

const BACKOFF_FIRST: Duration = Duration::from_millis(UNIT_BACKOFF_MS.0);
const BACKOFF_MOST: Duration = Duration::from_millis(UNIT_BACKOFF_MS.1);

/// The names of a source and of a migration task. The relay has an empty task name.
type Name = (String, String);

type Outputs = VecDeque<MigrationWorkerOutput>;

/// How far a unit has come.
#[derive(Clone, Debug)]
pub(super) struct Reached {
    pub(super) measured: Box<v2::Progress>,
    /// The same for the report of `quorate.v1`.
    pub(super) text: String,
}

#[derive(Clone, Debug)]
struct Run {
    id: UnitId,
    since: Time,
    /// Set once the run was asked to stop: the time by which it must have ended.
    stop_by: Option<Time>,
}

#[derive(Clone, Debug)]
struct Unit {
    work: Work,
    /// The entry that last resumed the unit. When that changes, the unit begins again without a pause.
    resumed: u64,
    /// What `resumed` was when the last run began. The cluster takes an order only for a failure of the newest run.
    run_resumed: u64,
    /// The subtask's last order, which each run gets.
    order: Option<v2::Order>,
    run: Option<Run>,
    /// The assignment no longer has this unit, or has another one under its name.
    is_outdated: bool,
    /// The assignment wants the unit to run.
    is_wanted: bool,
    end: UnitEnd,
    /// The last run has failed at a transaction that an order can leave out.
    can_be_skipped: bool,
    retry_at: Option<Time>,
    backoff: Duration,
    /// `None` until a run has claimed the target.
    reached: Option<Reached>,
    loaded: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Units {
    all: BTreeMap<Name, Unit>,
    /// How many runs were started; the id of the newest.
    started: u64,
}

/// A unit as the assignment wants it.
struct Assigned {
    work: Work,
    /// The entry that last resumed the unit.
    resumed: u64,
    /// Whether the unit is to run.
    is_wanted: bool,
    order: Option<v2::Order>,
}

/// All units of an assignment.
fn assigned(assignment: &pb::WorkerAssignment, orders: &[v2::Order]) -> BTreeMap<Name, Assigned> {
    let Some(source) = &assignment.source else { return BTreeMap::new() };
    let relay = || Work {
        source: source.as_ref().clone(),
        password: assignment.password.clone(),
        subtask: None,
        target_password: String::new(),
        epoch: 0,
    };
    let name = |task: &str| (source.name().to_owned(), task.to_owned());
    let epoch = assignment.bound.as_ref().map_or(0, |bound| bound.epoch);

    let subtasks = assignment.subtasks.iter().filter_map(|assigned| {
        let subtask = assigned.subtask.as_ref()?;
        let work = Work {
            subtask: Some(subtask.clone()),
            target_password: assigned.password.clone(),
            epoch,
            ..relay()
        };
        let is_wanted = subtask.expected() == Stage::Running;
        let order = orders.iter().find(|it| it.source == subtask.source && it.task == subtask.task).cloned();
        Some((name(&subtask.task), Assigned { work, resumed: subtask.resumed, is_wanted, order }))
    });

    let relay = (assignment.relay() != Stage::Unspecified).then(|| {
        let is_wanted = assignment.relay() == Stage::Running;
        (name(""), Assigned { work: relay(), resumed: source.relay_resumed, is_wanted, order: None })
    });
    subtasks.chain(relay).collect()
}

/// A text within the limit of a heartbeat.
fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(SOURCE_TEXT_BYTES)].to_owned()
}

impl Work {
    /// A unit whose identity differs is another one, of which nothing is remembered.
    fn identity(&self) -> (u64, u64, Option<u64>) {
        (self.source.version, self.epoch, self.subtask.as_ref().map(|subtask| subtask.serial))
    }
}

impl Unit {
    const fn new(work: Work, resumed: u64) -> Self {
        let end = UnitEnd::Stopped;
        let backoff = BACKOFF_FIRST;
        Self {
            work,
            resumed,
            run_resumed: resumed,
            order: None,
            run: None,
            is_outdated: false,
            is_wanted: true,
            end,
            can_be_skipped: false,
            retry_at: None,
            backoff,
            reached: None,
            loaded: false,
        }
    }

    /// Takes the order that came with an assignment. Returns whether it is a new one.
    ///
    /// An answer that went through `quorate.v1` has no tail. So an order may come later than its resume, and a known order counts as
    /// withdrawn only if the subtask was resumed or changed as well.
    fn note_order(&mut self, order: Option<v2::Order>, is_resumed: bool) -> bool {
        let known = self.order.as_ref().map(|known| known.id);
        let is_new = order.as_ref().is_some_and(|order| Some(order.id) != known);

        if is_new || (is_resumed && order.is_none()) {
            self.order = order;
        }
        is_new
    }

    /// Asks a running unit to stop, once. A second call can only bring its deadline forward.
    fn stop(&mut self, by: Time, outputs: &mut Outputs) {
        let Some(run) = &mut self.run else { return };
        if run.stop_by.is_none() {
            outputs.push_back(WorkerOutput::Stop(run.id).into());
        }
        run.stop_by = Some(run.stop_by.map_or(by, |before| before.min(by)));
    }

    /// Begins a run. Its work includes the progress of earlier runs, which the cluster may not have heard of yet.
    fn start(&mut self, mut work: Work, run: Run) -> MigrationWorkerOutput {
        if let Some(subtask) = &mut work.subtask {
            subtask.begun |= self.reached.is_some();
            subtask.loaded |= self.loaded;
        }

        let unit = run.id;
        self.run = Some(run);
        self.run_resumed = self.resumed;
        self.end = UnitEnd::Stopped;

        let work = Box::new(work);
        match self.order.clone() {
            Some(order) => MigrationWorkerOutput::Start { unit, work, order: Box::new(order) },
            None => WorkerOutput::Start(unit, work).into(),
        }
    }

    fn report(&self, (source, task): &Name) -> pb::UnitReport {
        let (stage, error) = match &self.end {
            _ if self.run.is_some() => (Stage::Running, ""),
            UnitEnd::Stopped => (Stage::Paused, ""),
            UnitEnd::Finished => (Stage::Finished, ""),
            UnitEnd::Interrupted(error) | UnitEnd::Failed(error) => (Stage::Paused, error.as_str()),
        };
        let position = cut(self.reached.as_ref().map_or("", |reached| &reached.text));

        pb::UnitReport {
            source: source.clone(),
            task: task.clone(),
            serial: self.work.subtask.as_ref().map_or(self.work.source.version, |subtask| subtask.serial),
            epoch: self.work.epoch,
            observed: Some(pb::Observed { stage: stage.into(), error: cut(error), position }),
            begun: self.reached.is_some(),
            loaded: self.loaded,
        }
    }

    fn progress(&self, (source, task): &Name) -> v2::Progress {
        let mut progress = match &self.reached {
            Some(reached) => reached.measured.as_ref().clone(),
            None => v2::Progress::default(),
        };
        progress.position = cut(&progress.position);
        progress.gtids = cut(&progress.gtids);

        progress.source.clone_from(source);
        progress.task.clone_from(task);
        progress.can_be_skipped = self.can_be_skipped && matches!(self.end, UnitEnd::Failed(_));
        progress.takes_orders = true;
        progress.resumed = self.run_resumed;
        progress.paused = (!self.is_wanted && self.run.is_none()).then_some(self.resumed);
        progress
    }
}

impl Units {
    /// Stops and starts units to match the assignment. A unit that is stopped must end `within` the given time.
    pub(super) fn follow(
        &mut self,
        now: Time,
        assignment: &pb::WorkerAssignment,
        orders: &[v2::Order],
        may_run: bool,
        within: Duration,
        outputs: &mut Outputs,
    ) {
        let assigned = assigned(assignment, orders);
        for (name, unit) in &mut self.all {
            unit.is_outdated |=
                assigned.get(name).is_none_or(|wanted| wanted.work.identity() != unit.work.identity());
            if unit.is_outdated {
                unit.stop(now + within, outputs);
            }
        }
        self.all.retain(|_, unit| !unit.is_outdated || unit.run.is_some());

        // Nothing starts while an outdated unit is still stopping: a new migration task may have the same target.
        let is_clear = self.all.values().all(|unit| !unit.is_outdated);

        for (name, Assigned { work, resumed, is_wanted, order }) in assigned {
            let unit = self.all.entry(name).or_insert_with(|| Unit::new(work.clone(), resumed));
            unit.is_wanted = is_wanted;

            let is_resumed = unit.resumed != resumed;
            let has_new_order = unit.note_order(order, is_resumed);
            let begins_again = is_resumed || has_new_order;
            if (begins_again || unit.retry_at.take_if(|at| *at <= now).is_some())
                && unit.end != UnitEnd::Finished
            {
                unit.resumed = resumed;
                unit.end = UnitEnd::Stopped;
                unit.retry_at = None;
            }

            // A resumed unit restarts: a pause and a change of its configuration may have come between two heartbeats.
            if !may_run || !is_wanted || begins_again {
                unit.stop(now + within, outputs);
            }
            if may_run && is_wanted && is_clear && unit.run.is_none() && unit.end == UnitEnd::Stopped {
                self.started += 1;
                outputs
                    .push_back(unit.start(work, Run { id: UnitId(self.started), since: now, stop_by: None }));
            }
        }
    }

    fn running(&mut self, id: UnitId) -> Option<&mut Unit> {
        self.all.values_mut().find(|unit| unit.run.as_ref().is_some_and(|run| run.id == id))
    }

    pub(super) fn progressed(&mut self, id: UnitId, reached: Reached, loaded: bool) {
        if let Some(unit) = self.running(id) {
            unit.reached = Some(reached);
            unit.loaded |= loaded;
        }
    }

    pub(super) fn ended(&mut self, now: Time, id: UnitId, end: UnitEnd, can_be_skipped: bool) {
        let Some((run, unit)) = self.running(id).and_then(|unit| Some((unit.run.take()?, unit))) else {
            return;
        };

        unit.can_be_skipped = can_be_skipped;
        unit.end = match end {
            UnitEnd::Finished => end,
            // What goes wrong while a unit stops says nothing about its next run.
            _ if run.stop_by.is_some() => UnitEnd::Stopped,
            UnitEnd::Stopped => UnitEnd::Interrupted("it has ended without being asked to".to_owned()),
            end => end,
        };

        if now.since(run.since) >= BACKOFF_MOST {
            unit.backoff = BACKOFF_FIRST;
        }
        if matches!(unit.end, UnitEnd::Interrupted(_)) {
            unit.retry_at = Some(now + unit.backoff);
            unit.backoff = (unit.backoff * 2).min(BACKOFF_MOST);
        }
    }

    pub(super) fn reports(&self) -> Vec<pb::UnitReport> {
        self.current().map(|(name, unit)| unit.report(name)).collect()
    }

    /// One for each of the [`reports`](Self::reports).
    pub(super) fn progress(&self) -> Vec<v2::Progress> {
        self.current().map(|(name, unit)| unit.progress(name)).collect()
    }

    fn current(&self) -> impl Iterator<Item = (&Name, &Unit)> {
        self.all.iter().filter(|(_, unit)| !unit.is_outdated)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.all.values().all(|unit| unit.run.is_none())
    }

    pub(super) fn has_subtasks(&self) -> bool {
        self.all.values().any(|unit| unit.run.is_some() && unit.work.subtask.is_some())
    }

    /// The work of a unit that has not stopped in time, if there is one.
    pub(super) fn overdue(&self, now: Time) -> Option<&Work> {
        let is_late =
            |unit: &&Unit| unit.run.as_ref().and_then(|run| run.stop_by).is_some_and(|by| by <= now);
        self.all.values().find(is_late).map(|unit| &unit.work)
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.all.values().filter_map(|unit| unit.run.as_ref().map_or(unit.retry_at, |run| run.stop_by)).min()
    }
}
