//! A round of preemption: finds executors for the waiting tasks that outrank others, the highest priority first.

use super::{
    claims,
    sweep::{self, Window},
    victims::{self, Victim},
};
use crate::{
    level::{V2_LEVEL, searched_placements},
    limits::{
        CLAIMS, ENTRY_PLACEMENTS, PLACEMENT_TIES, PREEMPTION_DELAY_MS, PREEMPTION_PAUSE_MS, PREEMPTION_SCAN,
    },
    mark::{self, CodePath},
    state::{
        RecordId,
        jobs::{
            facts::StopCause,
            lifecycle::{reservations, task},
            placement::{projects, room, search::Search},
            states::own_executor,
            tables::{Tables, Txn, demand::Demand, hosts::Host, reservations::keys_of, scheduler::Sums},
        },
        records::Delta,
    },
    trace::ClusterEvent,
    types::{ExecutorId, JobId, TaskKey},
};
use core::cmp::Reverse;
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Passing over so many tasks that do not run costs as much as looking at one that does.
const SKIPPED_IN_A_STEP: u32 = 32;

/// Plans a round if this entry has changed anything, and a waiting task outranks some job. A round that finds nothing to do changes
/// only its own record, so an idle cluster writes no entries.
pub(crate) fn plan(txn: &mut Txn<'_>) {
    let has_changed = txn.touched().iter().any(|key| key.predates_level_10() && *key != RecordId::Preemption);
    if has_changed {
        sweep::extend(txn);
    }

    let tables = txn.tables();
    if tables.preemption.policies.is_empty() || tables.preemption.next_round.is_some() {
        return;
    }

    if has_changed && outranking(tables).next().is_some() {
        txn.put(&(), pb::PreemptionRound { due_ms: txn.time.plus_ms(PREEMPTION_DELAY_MS).0 });
    }
}

/// Runs the planned round, if it is due. All queues get the same share of its work, so that hopeless ones hold up no other.
pub(crate) fn run_if_due(txn: &mut Txn<'_>) {
    if txn.tables().preemption.next_round.is_none_or(|due| due > txn.time) {
        return;
    }
    txn.delete::<pb::PreemptionRound>(&());
    if txn.level() >= V2_LEVEL {
        claims::release_void(txn);
    }

    // The scans read this clone while the entry writes.
    let before = txn.tables().clone();
    let mut queues = Vec::from_iter(outranking(&before));
    queues.sort_by_key(|it| {
        (Reverse(projects::priority(&before, it)), !it.is_system, before.scheduler.queue.head(it))
    });

    let mut round = Round {
        window: Window::next(&before, txn.level(), queues.len()),
        before: &before,
        most_claims: CLAIMS.min(before.jobs.reservations.claims.len() + searched_placements(txn.level())),
        steps: 0,
        promised: Promised::default(),
    };
    before.jobs.reservations.claims.iter().for_each(|key| round.promised.add(&before, key));

    for demand in &queues {
        round.steps = PREEMPTION_SCAN.div_ceil(queues.len());
        round.serve(txn, demand, demand);
        if let Some(held_back) = before.jobs.held_demand(demand) {
            round.serve(txn, demand, held_back);
        }
    }

    // A round that has made all the claims that it may has not seen all of its window.
    let is_full = txn.level() >= V2_LEVEL
        && claim_count(txn) >= before.jobs.reservations.claims.len() + ENTRY_PLACEMENTS;
    let pause_ms = match round.window {
        _ if is_full => Some(PREEMPTION_PAUSE_MS),
        Some(window) if claim_count(txn) < CLAIMS => window.pass(txn),
        _ => None,
    };
    match pause_ms {
        Some(ms) => txn.put(&(), pb::PreemptionRound { due_ms: txn.time.plus_ms(ms).0 }),
        None => sweep::end(txn),
    }
}

/// The queues whose tasks outrank some job.
fn outranking(tables: &Tables) -> impl Iterator<Item = &Arc<Demand>> {
    tables.scheduler.queue.demands().filter(|queue| {
        let mut demands = [*queue].into_iter().chain(tables.jobs.held_demand(queue));
        demands.any(|demand| victims::outranks_any(tables, demand))
    })
}

struct Round<'a> {
    before: &'a Tables,
    window: Option<Window<'a>>,
    /// The number of claims at which the round ends.
    most_claims: usize,
    /// How many more tasks the current queue may look at.
    steps: usize,
    promised: Promised,
}

impl Round<'_> {
    /// Gives claims to the tasks of one queue that have `demand`.
    fn serve(&mut self, txn: &mut Txn<'_>, queue: &Demand, demand: &Demand) {
        let before = self.before;
        let in_window = self
            .window
            .as_ref()
            .filter(|_| demand.is_system)
            .map(|it| BTreeSet::from_iter(it.executors.clone()));
        let due = before
            .scheduler
            .queue
            .due(queue, txn.time)
            .filter(|key| {
                queue.mixed.is_none() || before.jobs.next_demand(key).is_some_and(|it| **it == *demand)
            })
            .filter(|key| in_window.as_ref().is_none_or(|all| all.contains(&own_executor(key))));
        let mut waiting = due.filter(|key| before.jobs.reservations.get(key).is_none()).peekable();

        // Room that this entry has freed goes first. Placement takes it, and plans another round.
        let Some(first) = waiting.peek() else { return };
        if Search::new(txn.tables(), demand, first).choose().is_some() {
            return;
        }

        let most_claims =
            self.most_claims.min(claim_count(txn).saturating_add(within_quota(txn.tables(), demand)));
        // A task that has only one executor has no choice of victims elsewhere.
        // Among tasks with volumes, only some may have one.
        let has_volumes = !demand.volumes().is_empty() && !demand.is_system;
        let has_choice = has_volumes || before.only_executor(demand, first).is_none();
        let all = has_choice.then(|| candidates(before, demand)).into_iter().flatten();
        let mut candidates: Box<dyn Iterator<Item = _>> = match &mut self.window {
            Some(window) => Box::new(window.turn_to(queue, &first.job, all).into_iter()),
            None => Box::new(all.map(|(_, executor)| executor)),
        };
        let mut offers = BTreeMap::new();
        for key in waiting {
            if claim_count(txn) >= most_claims || self.steps == 0 {
                break;
            }

            let search = Search::new(txn.tables(), demand, &key);
            match txn.tables().only_executor(demand, &key) {
                Some(executor) => offers = BTreeMap::from_iter(self.offer(&search, Some(executor))),
                None => self.gather(&search, &mut candidates, &mut offers),
            }
            if offers.is_empty() && !demand.is_system && !has_volumes {
                break;
            }

            self.steps = self.steps.saturating_sub(offers.len());
            let Some((executor, victims)) =
                self.best(&search, &offers).and_then(|it| offers.remove_entry(&it))
            else {
                continue;
            };
            preempt(txn, &key, executor, victims);
            self.promised.add(txn.tables(), &key);
            offers.extend(self.offer(&Search::new(txn.tables(), demand, &key), Some(executor)));
        }
    }

    /// Adds offers until there are enough to choose from. Leaves some steps for the choosing, once there is one.
    fn gather(
        &mut self,
        search: &Search<'_>,
        candidates: &mut impl Iterator<Item = Option<ExecutorId>>,
        offers: &mut BTreeMap<ExecutorId, Vec<Victim>>,
    ) {
        let half = self.steps / 2;
        while offers.len() < PLACEMENT_TIES
            && self.steps > if offers.is_empty() { 0 } else { half }
            && let Some(executor) = candidates.next()
        {
            offers.extend(self.offer(search, executor));
        }
    }

    /// The victims that would make room on an executor for any task of the queue.
    fn offer(
        &mut self,
        search: &Search<'_>,
        executor: Option<ExecutorId>,
    ) -> Option<(ExecutorId, Vec<Victim>)> {
        let Search { tables, demand, .. } = *search;
        self.steps = self.steps.saturating_sub(1);

        let host = tables.scheduler.hosts.get(executor?)?;
        let any_task = Search { own_port: None, ..*search };
        if !victims::is_only_full(tables, demand, host) || !self.promised.has_ports(&any_task, host) {
            return None;
        }

        self.steps = self.steps.saturating_sub(tables.jobs.slots.held(host.id()).count());
        let victims = victims::choose(tables, demand, host)?;

        let highest = victims.iter().map(|victim| victim.priority).max();
        let is_spared = self.window.as_mut().zip(highest).is_some_and(|(window, it)| window.spares(it));
        (!is_spared).then(|| (host.id(), victims))
    }

    /// The best offer: that with the lowest priority of its victims, then as placement would choose, then with the fewest victims.
    fn best(&self, search: &Search<'_>, offers: &BTreeMap<ExecutorId, Vec<Victim>>) -> Option<ExecutorId> {
        let Search { tables, demand, task, .. } = *search;
        let job = task.job.as_str();

        let rated = offers.iter().filter_map(|(executor, victims)| {
            let suits =
                |host: &&Host| self.promised.has_ports(search, host) && search.own_obstacle(host).is_none();
            let host = tables.scheduler.hosts.get(*executor).filter(suits)?;
            let priority = victims.iter().map(|victim| victim.priority).max();
            let unmet = Vec::from_iter(demand.preferred.iter().map(|it| !it.holds(&host.record)));
            let in_spread = host.record.label(&demand.rules.spread).map_or(u64::MAX, |value| {
                tables.scheduler.spread.get(job, value) + self.promised.spread.get(job, value)
            });
            let is_beside_own = tables.takes_room_on(*executor, &task.job);
            Some((priority, unmet, in_spread, is_beside_own, victims.len(), *executor))
        });
        rated.min().map(|(.., executor)| executor)
    }
}

/// What the tasks with claims will take besides room.
#[derive(Default)]
struct Promised {
    /// Fixed ports, with their hosts.
    ports: BTreeSet<(u32, String)>,
    /// How many claims of a job each value of its spread label has.
    spread: Sums,
}

impl Promised {
    fn add(&mut self, tables: &Tables, key: &TaskKey) {
        let executor =
            tables.jobs.reservations.get(key).and_then(|it| tables.fleet.get(ExecutorId(it.executor)));
        let Some((executor, demand)) = executor.zip(tables.jobs.next_demand(key)) else { return };

        let ports = demand.fixed_ports().chain(tables.own_port(key));
        self.ports.extend(ports.map(|port| (port, executor.host().to_owned())));
        if let Some(value) = executor.label(&demand.rules.spread) {
            self.spread.add(key.job.as_str(), value, 1, Delta::Add);
        }
    }

    /// Whether a task's ports are neither taken nor promised on an executor's host.
    fn has_ports(&self, search: &Search<'_>, host: &Host) -> bool {
        let mut ports = search.demand.fixed_ports().chain(search.own_port);
        search.lack_of_ports(host).is_none()
            && !ports.any(|port| self.ports.contains(&(port, host.record.host().to_owned())))
    }
}

/// The executors on which the jobs that a demand outranks take room, each once, those of the lowest priority first, with
/// those jobs. `None` is a step that found no new executor.
fn candidates<'a>(
    tables: &'a Tables,
    demand: &'a Demand,
) -> impl Iterator<Item = (&'a JobId, Option<ExecutorId>)> {
    let jobs = &tables.jobs;
    let of_job = |job| {
        let counts = jobs.counts(job);
        let tasks = (counts.assigned + counts.online > 0).then(|| jobs.tasks(job, 0)).into_iter().flatten();
        let held = tasks.filter(|(key, task)| task.executor != 0 || key.number % SKIPPED_IN_A_STEP == 0);
        let reserved = jobs.reservations.all.range(keys_of(job)).map(|(_, it)| it.executor);
        held.map(|(_, task)| task.executor)
            .chain(reserved)
            .chain(tables.service_claims.of(job).map(|it| it.0))
            .chain([0])
            .map(move |executor| (job, executor))
    };

    let mut seen = BTreeSet::from([0]);
    let executors = victims::outranked_jobs(tables, demand).flat_map(of_job);
    executors.map(move |(job, executor)| (job, seen.insert(executor).then_some(ExecutorId(executor))))
}

/// How many more tasks of a demand its project's quota allows, once all claims are redeemed.
fn within_quota(tables: &Tables, demand: &Demand) -> usize {
    let is_own = |key: &&TaskKey| {
        tables.jobs.next_demand(key).is_some_and(|it| it.rules.project == demand.rules.project)
    };

    let counts = projects::quota(tables, demand).iter().filter_map(|pb::Amount { name, .. }| {
        let claimed =
            claims::outstanding(tables, tables.jobs.reservations.claims.iter().filter(is_own), name);
        projects::unused_quota(tables, demand, name).saturating_sub(claimed).checked_div(demand.amount(name))
    });
    counts.min().map_or(usize::MAX, |count| count as usize)
}

fn claim_count(txn: &Txn<'_>) -> usize {
    txn.tables().jobs.reservations.claims.len()
}

fn preempt(txn: &mut Txn<'_>, key: &TaskKey, executor: ExecutorId, victims: Vec<Victim>) {
    mark::reach_if(victims.len() > 1, CodePath::PreemptedSeveral);
    for victim in victims {
        if !victim.is_task {
            room::release(txn, &victim.key.job, executor);
            continue;
        }

        if victim.is_held {
            mark::reach(CodePath::Preempted);
            task::stop(txn, &victim.key, StopCause::Preempted);
        } else {
            reservations::release(txn, &victim.key);
        }
        txn.trace(ClusterEvent::TaskPreempted { task: victim.key, by: key.clone() });
    }

    claims::open(txn, key, executor);
}
