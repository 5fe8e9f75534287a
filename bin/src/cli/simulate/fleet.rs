//! Reads the file of a fleet. `docs/guides/failure-testing.md` lists the keys.

use super::{
    files::{self, place},
    phrases::{parse_span, parse_time},
};
use crate::{
    config::{
        host::parse_amount,
        reader::{Field, Keys},
        values::{format_duration, parse_bool, parse_number, parse_size},
    },
    failure::Failure,
};
use quorate_core::{
    limits::{CHANNELS, EXECUTOR_SLOTS, FLEET, REPLICAS, SOURCES},
    offer,
    types::JobId,
};
use quorate_proto::{message, v1 as pb};
use quorate_scenario::{Collection, Machine, Project, Setup, Times};
use std::{path::Path, time::Duration};

/// The most segments of a collection in a file.
const SEGMENTS: u32 = 100_000;

/// The id of a job that has times of its own, and where they are stated.
pub(super) type Timed = (String, String);

/// Adds what the file says to a setup, which `has_origin` if it is that of a real cluster.
pub(super) fn read(path: &Path, setup: &mut Setup, has_origin: bool) -> Result<Vec<Timed>, Failure> {
    files::table(path, |fleet| {
        let machines = fleet.get("machines");
        setup.machines = all_machines(&machines, path);
        if !has_origin && !machines.is_set() {
            machines.fail("it is missing: write machines = [{ name = \"a\", count = 3, slots = 4 }]");
        }

        setup.projects = fleet.get("projects").entries(|name, field| project(name, field, path));
        setup.collections = fleet.get("collections").entries(|name, field| collection(name, field, path));
        setup.sources = fleet.get("sources").count(SOURCES as u32);
        if has_origin {
            fleet.refuse(&["collections"], "the cluster has its own");
        }

        let executor = fleet.get("executor");
        if let Some(Err(why)) = executor.table(|keys| leases(keys, setup, has_origin)) {
            executor.fail(&why);
        }
        fleet.get("times").table(|keys| all_times(keys, setup, path)).unwrap_or_default()
    })
}

fn all_machines(field: &Field<'_>, path: &Path) -> Vec<Machine> {
    let groups = field
        .list(|item| item.table(|keys| (machine(item, keys, path), keys.get("count").count(FLEET as u32))));
    let mut all = Vec::new();

    for (machine, count) in groups.into_iter().flatten() {
        if all.len() + count.max(1) as usize > FLEET {
            field.fail(&format!("there are more than {FLEET}, which is the limit of a cluster"));
            break;
        }

        for number in 1..=count {
            let mut numbered = machine.clone();
            numbered.name = format!("{}-{number}", machine.name);
            all.push(numbered);
        }
        all.extend((count == 0).then_some(machine));
    }
    all
}

fn machine(item: &Field<'_>, keys: &Keys<'_>, path: &Path) -> Machine {
    let name = keys.get("name").parsed(|text| match JobId::parse(text) {
        Some(_) => Ok(text.to_owned()),
        None => {
            Err(format!("`{text}` is not a valid name: it must be at most 63 letters, digits, _, - and ."))
        }
    });
    if !keys.get("name").is_text() {
        item.fail("name is missing: every machine needs one");
    }

    let resources = keys.get("resources").entries(|name, amount| {
        if name.eq_ignore_ascii_case(offer::SLOTS) {
            amount.fail("slots are a key of their own");
        }
        amount.parsed(|text| parse_amount(name, text))
    });
    // Like a real executor, it has a slot for each processor.
    let processors = resources.iter().find(|it| it.name == offer::CPU).map(|cpu| cpu.amount.div_ceil(1_000));
    let slots = keys.get("slots").parsed(|text| parse_number(text, 1, EXECUTOR_SLOTS.into()).map(Some));

    let machine = message!(Machine {
        group: name.clone(),
        name: name,
        labels: labels(keys, &resources),
        slots: slots.or(processors).map_or(0, |slots| slots.clamp(1, EXECUTOR_SLOTS.into()) as u32),
        query_bytes: keys.get("query_node").parsed(parse_size),
        has_writer: keys.get("writer").flag(),
        has_worker: keys.get("worker").flag(),
        is_spare: keys.get("spare").flag(),
        place: place(path, item),
    });

    let has_other_role = ["query_node", "writer", "worker"].into_iter().any(|key| keys.get(key).is_set());
    let is_executor =
        !has_other_role || ["resources", "projects", "containers"].into_iter().any(|key| item.has_key(key));
    if is_executor && machine.slots == 0 && !keys.get("slots").is_text() {
        item.fail("slots is missing: give it, or the cpu of its resources");
    }
    machine
}

/// The labels with which a real executor of these settings would register.
fn labels(keys: &Keys<'_>, resources: &[pb::Amount]) -> Vec<pb::Pair> {
    let label = |name: &str, value: String| pb::Pair { name: name.to_owned(), value };
    let mut labels = keys.get("labels").entries(|name, value| {
        if name.starts_with(offer::PREFIX) {
            value.fail(&format!("labels that begin with {} follow from the other keys", offer::PREFIX));
        }
        label(name, value.text())
    });

    let engine = keys.get("containers").parsed(|text| match text.to_ascii_lowercase().as_str() {
        engine @ ("docker" | "podman") => Ok(Some(engine.to_owned())),
        "off" => Ok(None),
        _ => match parse_bool(text) {
            Ok(has_engine) => Ok(has_engine.then(|| "docker".to_owned())),
            Err(_) => Err(format!("`{text}` is wrong: it must be docker, podman or off")),
        },
    });

    labels.extend(engine.map(|engine| label(offer::CONTAINERS, engine)));
    labels.extend(keys.get("projects").list(|project| offer::dedication(&project.text())));
    labels.extend(offer::labels(resources));
    labels.push(label(offer::DELAYS_STOPS, "1".to_owned()));
    labels.sort_by(|one, other| one.name.cmp(&other.name));
    labels
}

fn project(name: &str, field: &Field<'_>, path: &Path) -> Project {
    let mut wanted = message!(Project { place: format!("{}: project {name}", place(path, field)) });
    wanted.project.name = name.to_owned();

    field.table(|keys| {
        wanted.project.priority = keys.get("priority").signed();
        wanted.project.quota =
            keys.get("quota").entries(|name, amount| amount.parsed(|text| parse_amount(name, text)));
        wanted.is_preemptible = keys.get("preemptible").flag();
    });
    wanted
}

fn collection(name: &str, field: &Field<'_>, path: &Path) -> Collection {
    let mut wanted = message!(Collection {
        name: name.to_owned(),
        place: format!("{}: collection {name}", place(path, field))
    });

    field.table(|keys| {
        wanted.channels = keys.get("channels").count(CHANNELS.0);
        wanted.segments = keys.get("segments").count(SEGMENTS);
        wanted.segment_bytes = keys.get("segment_size").parsed(parse_size);
        wanted.replicas = keys.get("replicas").count(REPLICAS.0);
    });
    wanted
}

fn leases(keys: &Keys<'_>, setup: &mut Setup, has_origin: bool) -> Result<(), String> {
    let span = |key| keys.get(key).parsed(|text| parse_span(text).map(Some));
    setup.lease.ttl = span("ttl").unwrap_or(setup.lease.ttl);
    setup.lease.grace = span("grace").unwrap_or(setup.lease.grace);
    setup.heartbeat = span("heartbeat").unwrap_or(setup.heartbeat);

    if setup.heartbeat > setup.lease.ttl / 2 {
        let heartbeat = format_duration(setup.heartbeat);
        return Err(format!(
            "heartbeat is {heartbeat}: it must be at most half the ttl of {}",
            format_duration(setup.lease.ttl)
        ));
    }
    if has_origin {
        keys.refuse(&["ttl", "grace"], "the executors of the cluster have their leases");
        return Ok(());
    }
    setup.lease.validate().map_err(|error| error.to_string())
}

fn all_times(keys: &Keys<'_>, setup: &mut Setup, path: &Path) -> Vec<Timed> {
    setup.times = times(keys, setup.times);
    setup.load = time(keys, "load").unwrap_or(setup.load);

    let jobs = keys.get("jobs").entries(|id, field| {
        (id.to_owned(), field.table(|keys| times(keys, setup.times)), place(path, field))
    });
    setup.job_times = jobs.iter().filter_map(|(id, times, _)| Some((id.clone(), (*times)?))).collect();
    jobs.into_iter().map(|(id, _, place)| (id, place)).collect()
}

fn times(keys: &Keys<'_>, mut times: Times) -> Times {
    times.start = time(keys, "start").unwrap_or(times.start);
    times.ready = time(keys, "ready").unwrap_or(times.ready);
    times.stop = time(keys, "stop").unwrap_or(times.stop);
    times.run = time(keys, "run").or(times.run);
    times
}

fn time(keys: &Keys<'_>, key: &'static str) -> Option<Duration> {
    keys.get(key).parsed(|text| parse_time(text).map(Some))
}
