//! Says why tasks of applied jobs find no executor. None of these texts is kept in the state.

use super::{
    projects,
    search::{Obstacle, Search, mismatch, obstacle},
};
use crate::{
    limits::EXPLAINED_EXECUTORS,
    offer::{self, CPU, MEMORY, SLOTS, shown},
    state::jobs::{
        states::own_executor,
        tables::{Tables, demand::Demand},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// How many values of a label a warning names.
const EXAMPLES: usize = 8;
const SOON: &str = "it is about to be placed";

/// What keeps each executor from taking a task that is due.
pub(crate) fn why_not(tables: &Tables, demand: &Demand, task: &TaskKey) -> String {
    if let Some((quota, used)) = projects::exceeded(tables, demand) {
        let name = &quota.name;
        let project = &demand.rules.project;
        return format!(
            "project {project} has a quota of {} {name}, and uses {}",
            shown(name, quota.amount),
            shown(name, used)
        );
    }

    let search = Search::new(tables, demand, task);
    if let Some(executor) = tables.fleet.get(own_executor(task)).filter(|_| demand.is_system) {
        let reason = reason(&search, executor).map(|reason| format!("the executor does not fit: {reason}"));
        return reason.unwrap_or_else(|| SOON.to_owned());
    }

    if let Some(((_, directory, name), volume)) =
        tables.home(demand, task).and_then(|_| tables.volumes.attached(task).next())
    {
        let place = format!("its volume {name} is on executor {}", volume.executor_name);
        let Some(owner) = tables.fleet.owner(*directory) else {
            let is_old = tables.fleet.with_directory(*directory).next().is_some();
            let why = if is_old { "is too old for volumes: upgrade it" } else { "is not registered" };
            return format!("{place}, which {why}");
        };
        if tables.fleet.absences.contains_key(&ExecutorId(owner.id)) {
            return format!("{place}, which is cut off");
        }
        return reason(&search, owner)
            .map_or_else(|| SOON.to_owned(), |why| format!("{place}, which does not fit: {why}"));
    }

    // For each reason: how many executors, and the first of them.
    let mut reasons: BTreeMap<String, (usize, &str)> = BTreeMap::new();
    for executor in tables.fleet.iter().take(EXPLAINED_EXECUTORS) {
        let Some(reason) = reason(&search, executor) else { return SOON.to_owned() };
        reasons.entry(reason).or_insert((0, &executor.name)).0 += 1;
    }

    let each = reasons.iter().map(|(reason, (count, first))| match count - 1 {
        0 => format!("{reason} ({first})"),
        more => format!("{reason} ({first} and {more} more)"),
    });
    let each = each.collect::<Vec<_>>().join("; ");
    match tables.fleet.len() {
        0 => "no executor is registered".to_owned(),
        1..=EXPLAINED_EXECUTORS => format!("no executor fits: {each}"),
        _ => format!("no executor fits; of the first {EXPLAINED_EXECUTORS}: {each}"),
    }
}

/// Whether the project's quota and some executor would admit a task if no other task were running.
pub(crate) fn fits_when_idle(tables: &Tables, demand: &Demand) -> bool {
    let is_within_quota =
        projects::quota(tables, demand).iter().all(|it| demand.amount(&it.name) <= it.amount);
    let mut suitable = tables.scheduler.hosts.iter().filter(|host| mismatch(demand, host).is_none());

    is_within_quota && suitable.any(|host| demand.amounts().all(|(name, amount)| amount <= host.total(name)))
}

/// What keeps one executor from taking a task; `None` if nothing does.
fn reason(search: &Search<'_>, executor: &pb::Executor) -> Option<String> {
    let too_old = || "too old a program".to_owned();
    let Some(host) = search.tables.scheduler.hosts.get(ExecutorId(executor.id)) else {
        return Some(too_old());
    };

    let found = obstacle(search.tables, search.demand, host).or_else(|| search.lack_of_ports(host));
    Some(match found.or_else(|| search.own_obstacle(host))? {
        Obstacle::VolumesElsewhere => "not where its volumes are".to_owned(),
        Obstacle::VolumesBusy => {
            "a volume is being deleted, or an earlier registration may use it".to_owned()
        }
        Obstacle::Holdover => "an earlier attempt of the task still runs there".to_owned(),
        Obstacle::TooOld => too_old(),
        Obstacle::Elsewhere => "not where its local resources are".to_owned(),
        Obstacle::Shunned => "tasks of the job keep failing there".to_owned(),
        Obstacle::Dedicated => "only for other projects".to_owned(),
        Obstacle::NoContainers => "no containers".to_owned(),
        Obstacle::Label(selector) => format!("not {selector}"),
        Obstacle::Closed if executor.aside_until_ms != 0 => "set aside".to_owned(),
        Obstacle::Closed => "drained".to_owned(),
        Obstacle::Lacks(name, amount) => {
            let is_claimed =
                search.tables.service_claims.on(host.id()).any(|(job, _)| *job != search.task.job);
            let of = if host.total(name) < amount {
                "in all"
            } else if is_claimed {
                "free, beside what is kept for a service"
            } else {
                "free"
            };
            format!("less than {} {name} {of}", shown(name, amount))
        }
        Obstacle::Beside(job) => format!("a task of {job} is there"),
        // The other job is not named: not everybody who may read this job may know its id.
        Obstacle::PortTaken(port) => format!("another task has port {port}"),
        Obstacle::NoPorts => "no free ports".to_owned(),
    })
}

/// Warns of what no registered executor offers, however idle it is. Each text begins with the field that it is about.
pub(crate) fn warnings(tables: &Tables, demand: &Demand) -> Vec<String> {
    let hosts = || tables.scheduler.hosts.iter();
    let rules = &demand.rules;
    let mut all = Vec::new();

    for (field, conditions) in [("required", &demand.required), ("preferred", &demand.preferred)] {
        for (at, unmet) in
            conditions.iter().enumerate().filter(|(_, it)| !hosts().any(|host| it.holds(&host.record)))
        {
            let label = &unmet.selector.label;
            let values: BTreeSet<_> =
                hosts().filter_map(|host| host.record.label(label)).take(EXPLAINED_EXECUTORS).collect();
            let why = match values.into_iter().take(EXAMPLES).collect::<Vec<_>>() {
                _ if unmet.selector.comparison() == v2::Comparison::Absent => {
                    format!("no executor lacks the label {label}")
                }
                none if none.is_empty() => format!("no executor has the label {label}"),
                values => format!("no executor has that; {label} is {}", values.join(", ")),
            };
            all.push(format!("placement.{field}[{at}] is \"{}\": {why}", unmet.selector));
        }
    }

    let allowed = || hosts().filter(|host| demand.required.iter().all(|it| it.holds(&host.record)));
    if all.is_empty() && demand.required.len() > 1 && allowed().next().is_none() {
        all.push("placement.required holds for no executor as a whole".to_owned());
    }
    if allowed().next().is_some() && !allowed().any(|host| host.serves(&rules.project)) {
        let given =
            if rules.project.is_empty() { "missing".to_owned() } else { format!("{:?}", rules.project) };
        all.push(format!(
            "project is {given}: the executors that would fit take only the jobs of certain projects"
        ));
    }
    if demand.tail.is_some() && allowed().next().is_some() && !allowed().any(|host| host.reads_tails()) {
        all.push("placement holds only for executors before version 0.4.0, which do not know all options of this job: upgrade one first".to_owned());
    }
    if demand.needs_identity
        && allowed().any(|host| host.reads_tails())
        && !allowed().any(|host| host.has_identity)
    {
        all.push("placement holds only for executors before version 0.5.0, which do not know all options of this job: upgrade one first".to_owned());
    }
    all.extend(image_warning(tables, demand));
    if !rules.spread.is_empty() && hosts().all(|host| host.record.label(&rules.spread).is_none()) {
        all.push(format!("placement.spread is {:?}: no executor has that label", rules.spread));
    }

    all.extend(demand.amounts().flat_map(|(name, amount)| resource_warnings(tables, demand, name, amount)));
    all
}

pub(crate) fn image_warning(tables: &Tables, demand: &Demand) -> Option<String> {
    let hosts = tables.scheduler.hosts.iter();
    let mut allowed = hosts.filter(|host| demand.required.iter().all(|it| it.holds(&host.record)));
    (demand.has_image && allowed.all(|host| !host.offer.runs_containers))
        .then(|| "image is set: no executor that would fit runs containers (`--containers`)".to_owned())
}

/// Warns if a service's fixed ports are free on too few of the hosts that its tasks may run on.
pub(crate) fn port_warning(
    tables: &Tables,
    demand: &Demand,
    id: &JobId,
    job: &pb::JobSpecification,
) -> Option<String> {
    let options = job.options();
    // Tasks of a batch job can wait for each other's ports.
    if job.r#type() != pb::JobType::Service
        || demand.fixed_ports().chain(options.own_port(0)).next().is_none()
    {
        return None;
    }

    let allowed = tables.scheduler.hosts.iter().filter(|host| mismatch(demand, host).is_none());
    let executors = Vec::from_iter(allowed);
    let hosts = BTreeSet::from_iter(executors.iter().map(|host| host.record.host()));
    hosts.first()?;

    let is_free = |host: &str, port| tables.ports.holders(host, port).all(|holder| holder.job == *id);
    let tasks = if demand.is_system { executors.len() as u32 } else { job.tasks };
    if options.first_port != 0 {
        let mut ports = (0..tasks).filter_map(|task| options.own_port(task));
        let port = ports.find(|port| !hosts.iter().any(|host| is_free(host, *port)))?;
        return Some(format!(
            "first_port is {}: other jobs have port {port} on every host",
            options.first_port
        ));
    }

    let free = hosts.iter().filter(|host| demand.fixed_ports().all(|port| is_free(host, port))).count();
    (free < tasks as usize).then(|| {
        format!("ports has a fixed number, so each task needs a host of its own: {free} have it free, for {tasks} tasks")
    })
}

/// Warns if a service that starts first can never have one task more, so that each change would wait for its deadline.
pub(crate) fn stand_in_warning(tables: &Tables, demand: &Demand, id: &JobId, tasks: u32) -> Option<String> {
    let executors =
        Vec::from_iter(tables.scheduler.hosts.iter().filter(|host| mismatch(demand, host).is_none()));
    let hosts = BTreeSet::from_iter(executors.iter().map(|host| host.record.host()));
    let are_all_taken = |places: usize| (1..=tasks as usize).contains(&places);

    let quotas = projects::quota(tables, demand);
    let exceeds_quota = demand.amounts().any(|(name, amount)| {
        quotas
            .iter()
            .any(|quota| quota.name == name && quota.amount < amount.saturating_mul(u64::from(tasks) + 1))
    });

    let obstacle = if exceeds_quota {
        "the quota of its project"
    } else if demand.rules.apart.iter().any(|other| other == id.as_str()) && are_all_taken(executors.len()) {
        "placement.apart"
    } else if demand.fixed_ports().next().is_some() && are_all_taken(hosts.len()) {
        "its fixed port"
    } else {
        return None;
    };
    Some(format!(
        "update.order is \"start-first\": {obstacle} leaves no room for one more task, so changes fail and drains wait"
    ))
}

/// Warns if no executor that a task may run on has so much of one resource, or if its project's whole quota is less.
pub(crate) fn resource_warnings(tables: &Tables, demand: &Demand, name: &str, amount: u64) -> Vec<String> {
    let field = if name == SLOTS { "slots_per_task".to_owned() } else { format!("resources.{name}") };
    let asked = format!("{field} is {}", shown(name, amount));
    let mut warnings = Vec::new();

    let hosts = tables.scheduler.hosts.iter();
    let allowed = hosts.filter(|host| demand.required.iter().all(|it| it.holds(&host.record)));
    // The first executor that has enough ends the search.
    let most = allowed
        .map(|host| host.total(name))
        .try_fold(None, |most, total| (total < amount).then_some(Some(total).max(most)));
    if let Some(most) = most.flatten() {
        warnings.push(format!("{asked}: the most that an executor has is {}", shown(name, most)));
    }

    let quotas = projects::quota(tables, demand);
    if let Some(quota) = quotas.iter().find(|quota| quota.name == name && quota.amount < amount) {
        let project = &demand.rules.project;
        warnings
            .push(format!("{asked}: the whole quota of project {project} is {}", shown(name, quota.amount)));
    }
    warnings
}

/// Names an executor that a task may run on, and that would count its processors and memory without enforcing them.
pub(crate) fn unenforced(tables: &Tables, demand: &Demand) -> Option<String> {
    demand.amounts().find(|(name, _)| [CPU, MEMORY].contains(name))?;
    let hosts = tables.scheduler.hosts.iter().take(EXPLAINED_EXECUTORS);
    hosts.filter(|host| demand.required.iter().all(|it| it.holds(&host.record))).find_map(|host| {
        if demand.has_image {
            let missing = host.record.label(offer::CONTAINERS_UNENFORCED)?;
            demand.amounts().find(|(name, _)| missing.split(", ").any(|it| it == *name))?;
            return Some(format!(
                "resources are counted, but not enforced in the containers of {}: {missing}",
                host.record.name
            ));
        }

        Some(format!(
            "resources are counted, but not enforced on {}: {}",
            host.record.name,
            host.offer.unenforced.as_ref()?
        ))
    })
}
