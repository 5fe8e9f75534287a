//! Bounds a round in a large fleet. It looks at the executors of the least important tasks, and at a *window* of the others. Rounds
//! follow each other until the window has made a *lap* of the fleet since the last change.
//!
//! A round does not see all victims, and must still take the least important ones. So it spares those above a *ceiling*, which rises
//! only when a whole lap has found too few below it.

use crate::{
    level::V2_LEVEL,
    limits::{PREEMPTION_DELAY_MS, PREEMPTION_PAUSE_MS, PREEMPTION_WINDOW},
    state::jobs::{
        placement::projects,
        tables::{Tables, Txn, demand::Demand, hosts::Host},
    },
    types::{ExecutorId, JobId},
};
use quorate_proto::v2;
use std::collections::BTreeMap;

pub(super) struct Window<'a> {
    tables: &'a Tables,
    pub(super) executors: Vec<ExecutorId>,
    /// How many executors and tasks each queue may look at in the window, and as many before it.
    share: usize,
    /// What earlier rounds have found.
    earlier: BTreeMap<&'a Demand, &'a v2::SweptQueue>,
    /// The queues that have looked at this window. The last one is being served.
    queues: Vec<v2::SweptQueue>,
    /// The highest priority that the last queue may preempt.
    ceiling: i64,
}

impl<'a> Window<'a> {
    /// The window of a round with so many queues. `None`: it can look at everything.
    pub(super) fn next(tables: &'a Tables, level: u32, queues: usize) -> Option<Self> {
        let size = tables.fleet.len() + tables.jobs.slots.slots_used as usize;
        if level < V2_LEVEL || size * queues <= PREEMPTION_WINDOW {
            return None;
        }

        let sweep = tables.preemption.sweep.as_ref();
        let first = ExecutorId(sweep.map_or(0, |sweep| sweep.next));
        let hosts = &tables.scheduler.hosts;
        let around = hosts.from(first).chain(hosts.iter().take_while(|host| host.id() < first));

        let share = PREEMPTION_WINDOW.div_ceil(2 * queues);
        let mut fits = within(tables, share);
        let executors = around.map(Host::id).take_while(|id| fits(Some(*id))).collect();

        let earlier = sweep.into_iter().flat_map(|sweep| &sweep.queues);
        let earlier =
            earlier.filter_map(|it| Some((&**tables.jobs.demand(&JobId::parse(&it.job)?)?, it))).collect();
        Some(Self { tables, executors, share, earlier, queues: Vec::new(), ceiling: i64::MAX })
    }

    /// Turns to the queue in which `job` waits. Returns its first candidates, and the executors of the window if there are more.
    pub(super) fn turn_to<'j>(
        &mut self,
        demand: &Demand,
        job: &JobId,
        candidates: impl Iterator<Item = (&'j JobId, Option<ExecutorId>)>,
    ) -> Vec<Option<ExecutorId>> {
        let mut fits = within(self.tables, self.share);
        let mut executors = Vec::new();
        self.ceiling = i64::MAX;

        for (victim, executor) in candidates {
            if fits(executor) {
                executors.push(executor);
                continue;
            }

            // The executors of all less important jobs are among the first candidates.
            let reached =
                self.tables.jobs.demand(victim).map(|it| packed(projects::priority(self.tables, it)));
            // The queue of a held update gets one turn for each of its two versions.
            let served = self.queues.pop_if(|last| demand.mixed.is_some() && last.job == job.as_str());
            let mut queue = served.or_else(|| self.earlier.get(demand).copied().cloned()).unwrap_or_default();
            queue.job = job.to_string();
            self.ceiling = queue.ceiling.max(reached).unwrap_or(i64::MAX);
            self.queues.push(queue);

            executors.extend(self.executors.iter().copied().map(Some));
            break;
        }
        executors
    }

    /// Whether the queue must spare a victim for now.
    pub(super) fn spares(&mut self, priority: (i32, i32)) -> bool {
        let priority = packed(priority);
        let Some(queue) = self.queues.last_mut().filter(|_| priority > self.ceiling) else { return false };

        queue.spared = Some(queue.spared.map_or(priority, |spared| spared.min(priority)));
        true
    }

    /// Notes that a round has looked at this window. Returns the milliseconds until the next round, if executors are left.
    pub(super) fn pass(self, txn: &mut Txn<'_>) -> Option<u64> {
        let fleet = self.tables.fleet.len() as u64;
        let passed = self.executors.len() as u64;
        let before = self.tables.preemption.sweep.as_ref();

        let mut sweep = v2::PreemptionSweep::default();
        sweep.next = self.executors.last()?.next().0;
        sweep.left = before.map_or(fleet, |sweep| sweep.left).saturating_sub(passed);
        sweep.queues = self.queues;

        for queue in &mut sweep.queues {
            if queue.spared.is_some() {
                sweep.left = fleet;
            }

            queue.seen += passed;
            if queue.seen >= fleet {
                queue.ceiling = queue.spared.take();
                queue.seen = 0;
            }
        }

        // A rest after each lap keeps a hopeless task from costing a busy cluster round after round.
        let has_lapped = before.is_some_and(|before| sweep.next <= before.next);
        let pause_ms = if has_lapped { PREEMPTION_DELAY_MS } else { PREEMPTION_PAUSE_MS };
        let goes_on = sweep.left > 0;
        txn.put(&(), sweep);
        goes_on.then_some(pause_ms)
    }
}

/// The priorities of a project and a job as one number, in the same order.
fn packed((project, job): (i32, i32)) -> i64 {
    (i64::from(project) << 32).saturating_add(job.into())
}

/// Says of each executor in turn whether those before it, with their tasks, have left some of a share.
fn within(tables: &Tables, share: usize) -> impl FnMut(Option<ExecutorId>) -> bool {
    let mut used = 0;
    move |executor| {
        let has_room = used < share;
        used += 1 + executor.map_or(0, |id| tables.jobs.slots.used(id) as usize);
        has_room
    }
}

/// After a change, a sweep that is under way has all executors before it again.
pub(super) fn extend(txn: &mut Txn<'_>) {
    let executors = txn.tables().fleet.len() as u64;
    txn.edit(&(), |sweep: &mut v2::PreemptionSweep| sweep.left = executors);
}

pub(crate) fn end(txn: &mut Txn<'_>) {
    if txn.tables().preemption.sweep.is_some() {
        txn.delete::<v2::PreemptionSweep>(&());
    }
}
