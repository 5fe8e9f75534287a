//! Finds the executor for a task of an applied job.
//!
//! Every resource and label that a task asks for has an index, and an executor that fits is in all of them. The indexes are read
//! in turns, until enough executors fit or one index ends. So the shortest index bounds the cost, not the size of the fleet.

use super::shortlists::{Rating, Shortlist, Shortlists};
use crate::{
    limits::{PLACEMENT_CHOICES, PLACEMENT_TIES, PREFERENCE_SCAN, SHORTLIST},
    offer,
    selector::Condition,
    state::jobs::tables::{
        Tables,
        demand::Demand,
        hosts::{Host, Hosts},
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use core::cmp::Reverse;
use quorate_proto::v2::{self, Comparison};
use std::collections::BTreeSet;

/// The executors of one index. An item `None` is a step that found no executor, but counts towards the search's limit.
type Source<'a> = Box<dyn Iterator<Item = Option<ExecutorId>> + 'a>;

/// Why an executor cannot take a task.
pub(crate) enum Obstacle<'a> {
    /// The task is pinned to another executor.
    Elsewhere,
    /// The task's volumes are on another executor.
    VolumesElsewhere,
    /// The executor cannot provide the task's volumes yet.
    VolumesBusy,
    /// An earlier attempt of the task still runs on the executor.
    Holdover,
    /// Tasks of the job keep failing on the executor.
    Shunned,
    /// The executor is only for other projects.
    Dedicated,
    /// The executor does not meet this required selector.
    Label(&'a v2::Selector),
    /// The executor takes no new tasks.
    Closed,
    /// The executor has less than this amount of this resource free.
    Lacks(&'a str, u64),
    /// The executor holds or reserves a task of this job, from which the task must stay apart.
    Beside(&'a JobId),
    /// The executor's program does not know all options of the job.
    TooOld,
    /// The job has an image, and the executor runs no containers.
    NoContainers,
    /// Another task has this port on the executor's host.
    PortTaken(u32),
    /// The executor's host has too few ports left to choose from.
    NoPorts,
}

/// The search for one task.
pub(crate) struct Search<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) demand: &'a Demand,
    pub(crate) task: &'a TaskKey,
    /// The port that the task has by `first_port`.
    pub(crate) own_port: Option<u32>,
    /// An executor that is chosen only if no other is as good by the rules.
    pub(crate) avoid: Option<ExecutorId>,
    /// One that is chosen unless another is better by the rules.
    pub(crate) home: Option<ExecutorId>,
    /// Those that are not chosen.
    pub(crate) excluded: &'a [ExecutorId],
}

impl<'a> Search<'a> {
    /// The search for the next attempt of a task, which avoids no executor.
    pub(crate) fn new(tables: &'a Tables, demand: &'a Demand, task: &'a TaskKey) -> Self {
        Self { tables, demand, task, own_port: tables.own_port(task), avoid: None, home: None, excluded: &[] }
    }

    /// Chooses the executor, and returns it with the reasons for the task's history.
    pub(crate) fn choose(&self) -> Option<(ExecutorId, String)> {
        self.choose_with(&mut Shortlists::default())
    }

    /// Like [`choose`](Self::choose), with what was found for earlier tasks.
    pub(super) fn choose_with(&self, known: &mut Shortlists) -> Option<(ExecutorId, String)> {
        let mut best = self.best(&[], usize::MAX, known)?;
        let mut reasons: Vec<_> =
            self.demand.required.iter().map(|it| format!("{} is required", it.selector)).collect();
        if self.demand.is_system {
            return Some((best.id(), "each executor that matches has a task".to_owned()));
        }
        if self.demand.pinned.is_some() {
            return Some((best.id(), "its local resources are there".to_owned()));
        }

        if self.tables.home(self.demand, self.task).is_some() {
            return Some((best.id(), "its volumes are there".to_owned()));
        }

        // Each preference is followed if an executor with room meets it together with those followed so far.
        let mut followed = Vec::new();
        for preference in &self.demand.preferred {
            followed.push(preference);
            let found = Some(best)
                .filter(|it| preference.holds(&it.record))
                .or_else(|| self.best(&followed, PREFERENCE_SCAN, known));
            if let Some(found) = found {
                best = found;
                reasons.push(format!("{} is preferred", preference.selector));
            } else {
                followed.pop();
                reasons.push(format!("none with {} had room", preference.selector));
            }
        }

        let label = &self.demand.rules.spread;
        if !label.is_empty() {
            best = self.spread(best, &followed, known);
            reasons.extend(
                best.record.label(label).map(|value| format!("{label} {value} had the fewest of its tasks")),
            );
        }

        reasons.push(format!("it was {} % full", best.load() / 10));
        Some((best.id(), reasons.join("; ")))
    }

    /// Chooses the executor that has the task's local resources although it is drained, as long as it still runs something. The
    /// drain may wait for a JobMaster that waits for this task.
    pub(crate) fn choose_draining(&self, time: ClusterTime) -> Option<(ExecutorId, String)> {
        let Self { tables, demand, .. } = *self;
        let host = tables.scheduler.hosts.get(demand.pinned?)?;
        let executor = &host.record;

        let takes_it = time.0 < executor.drain_deadline_ms
            && executor.aside_until_ms == 0
            && !executor.removing
            && tables.jobs.slots.held(host.id()).next().is_some()
            && mismatch(demand, host).is_none()
            && lack_of_room(tables, demand, host).is_none()
            && self.lack_of_ports(host).is_none();
        takes_it.then(|| (host.id(), "its local resources are there".to_owned()))
    }

    /// Whether an executor can take the task now.
    pub(crate) fn fits(&self, host: &Host) -> bool {
        obstacle(self.tables, self.demand, host).is_none()
            && self.lack_of_ports(host).is_none()
            && self.own_obstacle(host).is_none()
            && !self.excluded.contains(&host.id())
    }

    /// The obstacle, if any, that comes from the task's volumes or from an earlier attempt.
    pub(crate) fn own_obstacle(&self, host: &Host) -> Option<Obstacle<'static>> {
        let Self { tables, demand, task, .. } = *self;
        if tables.home(demand, task).is_some_and(|home| home != host.id()) {
            return Some(Obstacle::VolumesElsewhere);
        }
        if !tables.can_provide_volumes(demand, task, host.id()) {
            return Some(Obstacle::VolumesBusy);
        }
        tables.holdovers.get(task, host.id()).map(|_| Obstacle::Holdover)
    }

    /// The obstacle, if any, that comes from the ports of an executor's host. The task's own do not count: it frees them before
    /// it moves.
    pub(crate) fn lack_of_ports(&self, host: &Host) -> Option<Obstacle<'static>> {
        let Self { tables, demand, task, own_port, .. } = *self;
        let host = || host.record.host();

        let is_taken = |port: &u32| {
            tables.ports.holders(host(), *port).any(|holder| holder != task)
                || tables.has_holdover_at(host(), *port)
        };
        if let Some(port) = demand.fixed_ports().chain(own_port).find(is_taken) {
            return Some(Obstacle::PortTaken(port));
        }

        let chooses = demand.ports.iter().any(|port| port.number == 0);
        (chooses && tables.ports.free(host()) < demand.ports.len()).then_some(Obstacle::NoPorts)
    }

    /// An executor with room whose value of the spread label has fewer tasks of the job than the value of `best`; else `best`.
    fn spread(&self, best: &'a Host, followed: &[&Condition], known: &mut Shortlists) -> &'a Host {
        let scheduler = &self.tables.scheduler;
        let label = &self.demand.rules.spread;
        let count = |value: &str| scheduler.spread.get(self.task.job.as_str(), value);
        let to_beat = best.record.label(label).map_or(u64::MAX, count);
        if to_beat == 0 {
            return best;
        }

        let values = known.spread_values.get_or_insert_with(|| self.allowed_values(label).into()).clone();
        let values = values.iter().map(|value| (count(value), value.as_str()));
        let mut emptier: Vec<_> = values.filter(|(count, _)| *count < to_beat).collect();
        emptier.sort_unstable();

        let found = emptier.into_iter().find_map(|(_, value)| {
            let mut selector = v2::Selector::default();
            selector.label.clone_from(label);
            selector.set_comparison(Comparison::In);
            selector.values.push(value.to_owned());
            self.best(&[followed, &[&Condition::new(selector)]].concat(), PREFERENCE_SCAN, known)
        });
        found.unwrap_or(best)
    }

    /// The first values that a label has among executors with a free slot, as far as the job allows them.
    fn allowed_values(&self, label: &str) -> Vec<String> {
        let about_it = || self.demand.required.iter().filter(|it| it.selector.label == label);
        let values = self.tables.scheduler.hosts.values(label).take(PREFERENCE_SCAN);
        values.filter(|value| about_it().all(|it| it.takes(Some(value)))).map(str::to_owned).collect()
    }

    fn rate(&self, host: &Host) -> Rating {
        let id = host.id();
        let penalty = (Some(id) == self.avoid, self.tables.jobs.slots.held_of(id, &self.task.job));
        Rating { penalty, load: host.load(), executor: id }
    }

    /// The best of the first executors that fit and meet `also`. Reads each index at most `rounds` times.
    fn best(&self, also: &[&Condition], rounds: usize, known: &mut Shortlists) -> Option<&'a Host> {
        let Self { tables, demand, .. } = *self;
        let hosts = &tables.scheduler.hosts;
        let fits = |host: &&Host| self.fits_with(also, host);
        if let Some(pinned) = tables.only_executor(demand, self.task) {
            return hosts.get(pinned).filter(fits);
        }
        if let Some(home) = self.home.and_then(|home| hosts.get(home)).filter(fits) {
            return Some(home);
        }

        let shortlist = known.under(&also.iter().map(|it| &it.selector));
        let choices = match shortlist {
            Shortlist::NotSearched => PLACEMENT_CHOICES,
            Shortlist::NoRoom => return None,
            Shortlist::Found(ratings) => {
                while let Some(rating) = ratings.last() {
                    let unchanged = hosts.get(rating.executor).filter(|host| self.rate(host) == *rating);
                    if let Some(host) = unchanged.filter(fits) {
                        return Some(host);
                    }
                    ratings.pop();
                }
                SHORTLIST
            }
        };

        let mut found = self.scan(also, rounds, choices);
        found.sort_unstable_by_key(|rating| Reverse(*rating));
        let Some(&best) = found.last() else {
            *shortlist = Shortlist::NoRoom;
            return None;
        };

        found.retain(|rating| rating.penalty == best.penalty);
        *shortlist = Shortlist::Found(found);
        hosts.get(best.executor)
    }

    /// Reads the indexes until `choices` executors without a penalty fit, or enough with one.
    fn scan(&self, also: &[&Condition], rounds: usize, choices: usize) -> Vec<Rating> {
        let Self { tables, demand, .. } = *self;
        let hosts = &tables.scheduler.hosts;

        let mut sources: Vec<Source<'_>> = vec![Box::new(hosts.serving(&demand.rules.project).map(Some))];
        sources.extend(demand.required.iter().chain(also.iter().copied()).filter_map(|it| source(hosts, it)));
        sources.extend(
            demand
                .amounts()
                .map(|(name, amount)| Box::new(hosts.with_free(name, amount).map(Some)) as Source<'_>),
        );
        if demand.has_image {
            sources.push(Box::new(hosts.tagged(offer::CONTAINERS).map(Some)));
        }

        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut unpenalized = 0;
        for turn in (0..sources.len()).cycle().take(rounds.saturating_mul(sources.len())) {
            let is_enough = found.len() == PLACEMENT_TIES.max(choices) || unpenalized == choices;
            let Some(step) = sources[turn].next().filter(|_| !is_enough) else { break };

            let new = step.filter(|id| seen.insert(*id)).and_then(|id| hosts.get(id));
            if let Some(host) = new.filter(|host| self.fits_with(also, host)) {
                let rating = self.rate(host);
                unpenalized += usize::from(rating.penalty == (false, 0));
                found.push(rating);
            }
        }
        found
    }

    fn fits_with(&self, also: &[&Condition], host: &Host) -> bool {
        also.iter().all(|it| it.holds(&host.record)) && self.fits(host)
    }
}

/// The first reason, besides ports, why an executor cannot take a task; `None` if there is none.
pub(crate) fn obstacle<'a>(tables: &Tables, demand: &'a Demand, host: &Host) -> Option<Obstacle<'a>> {
    mismatch(demand, host)
        .or_else(|| demand.is_shut_out(&host.record).then_some(Obstacle::Closed))
        .or_else(|| lack_of_room(tables, demand, host))
}

/// The obstacle, if any, that lasts for as long as an executor is registered, however idle it is.
pub(crate) fn mismatch<'a>(demand: &'a Demand, host: &Host) -> Option<Obstacle<'a>> {
    if demand.pinned.is_some_and(|pinned| pinned != host.id()) {
        return Some(Obstacle::Elsewhere);
    }
    if demand.shunned.contains(&host.id()) {
        return Some(Obstacle::Shunned);
    }
    if !host.serves(&demand.rules.project) {
        return Some(Obstacle::Dedicated);
    }
    if let Some(unmet) = demand.required.iter().find(|condition| !condition.holds(&host.record)) {
        return Some(Obstacle::Label(&unmet.selector));
    }
    if demand.delays_stop && !host.offer.delays_stops {
        return Some(Obstacle::TooOld);
    }
    if (demand.tail.is_some() && !host.reads_tails()) || (demand.needs_identity && !host.has_identity) {
        return Some(Obstacle::TooOld);
    }
    (demand.has_image && !host.offer.runs_containers).then_some(Obstacle::NoContainers)
}

/// The obstacle, if any, that comes from an executor's free resources or from the tasks that it has already.
fn lack_of_room<'a>(tables: &Tables, demand: &'a Demand, host: &Host) -> Option<Obstacle<'a>> {
    if let Some((name, amount)) = demand.amounts().find(|(name, amount)| host.free(name) < *amount) {
        return Some(Obstacle::Lacks(name, amount));
    }
    unwanted_neighbour(tables, demand, host).map(Obstacle::Beside)
}

/// A job on an executor from which a demand's tasks must stay apart.
pub(crate) fn unwanted_neighbour<'a>(tables: &Tables, demand: &'a Demand, host: &Host) -> Option<&'a JobId> {
    demand.apart.iter().find(|job| tables.takes_room_on(host.id(), job))
}

/// The executors for which a condition holds, if there is an index of them.
fn source<'a>(hosts: &'a Hosts, condition: &'a Condition) -> Option<Source<'a>> {
    let label = &condition.selector.label;
    let with = move |value: &str| hosts.tagged(&format!("{label}={value}")).map(Some);
    match condition.selector.comparison() {
        _ if label.starts_with(offer::PREFIX) => None,
        Comparison::In => Some(Box::new(condition.selector.values.iter().flat_map(move |value| with(value)))),
        Comparison::Matches => Some(Box::new(hosts.values(label).flat_map(move |value| {
            condition.takes(Some(value)).then(|| with(value)).into_iter().flatten().chain([None])
        }))),
        // No index lists the executors that lack a label or a value.
        _ => None,
    }
}
