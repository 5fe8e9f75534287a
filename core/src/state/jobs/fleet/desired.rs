//! The attempts that an executor is to run.

use super::{moving, results};
use crate::{
    calendar::rfc_3339,
    command::references,
    limits::{HEARTBEAT_SPECIFICATIONS, PAIR_VALUE_BYTES, REQUEST_BYTES, piece},
    mark::{self, CodePath},
    state::{
        jobs::{
            controller::{images, runs::RUN_TIME},
            facts::{Kill, ReservationKind, Specification, SpecificationRef},
            lifecycle::versions,
            states::is_batch,
            tables::Tables,
        },
        shared::View,
        store::ValueError,
    },
    types::{ExecutorId, TaskKey},
};
use pb::{AttemptPhase, JobState};
use quorate_proto::{v1 as pb, wire::Wire};
use std::collections::BTreeSet;

/// All attempts that an executor is to run. Job specifications are included for attempts that its reports do not show as
/// started, up to a limit. One whose secrets cannot be read is left out, and `failure` says why.
pub(crate) fn set(
    tables: &Tables,
    view: &View<'_>,
    executor: ExecutorId,
    reports: &[pb::AttemptReport],
    failure: &mut Option<ValueError>,
) -> Vec<pb::DesiredAttempt> {
    let started = started(reports);
    let mut specifications = 0;
    let mut bytes = 0;
    let mut desired = Vec::new();

    for key in tables.jobs.slots.held(executor) {
        let (Some(task), Some(job)) = (tables.jobs.task(key), tables.jobs.job(&key.job)) else { continue };

        let known = started.contains(&(key.job.as_str(), key.number, task.epoch));
        let tell = !known && specifications < piece(HEARTBEAT_SPECIFICATIONS) && bytes < REQUEST_BYTES;
        mark::reach_if(!known && !tell, CodePath::SpecificationWaits);
        let launched = if tell { tables.launch(view, key) } else { Ok(None) };
        let specification = launched.map_err(|error| failure.replace(error)).unwrap_or_default();
        if tell {
            specifications += 1;
            bytes += specification.as_ref().map_or(0, Wire::encoded_len);
            bytes += tables.version_tail(&key.job, task.version).map_or(0, Wire::encoded_len);
        }

        desired.push(pb::DesiredAttempt {
            attempt: Some(pb::AttemptKey { job: task.job.clone(), number: task.number, epoch: task.epoch }),
            stop: job.state() == JobState::Canceling
                || task.is_stopping()
                || moving::moves(tables, view, executor, key),
            specification,
        });
    }

    desired.extend(ending(tables, executor, reports));
    desired.extend(given_up(tables, executor, reports));
    desired
}

/// The attempts that have lost their tasks and are still of use: holdovers, and results that the log does not have yet.
fn given_up(tables: &Tables, executor: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::DesiredAttempt> {
    let named = |attempt, stop| pb::DesiredAttempt { attempt: Some(attempt), stop, specification: None };

    let mut all = Vec::from_iter(tables.holdovers.on(executor).map(|(key, holdover)| {
        let attempt = pb::AttemptKey { job: key.job.to_string(), number: key.number, epoch: holdover.epoch };
        named(attempt, holdover.until_ms == 0)
    }));
    for report in reports.iter().filter(|report| results::is_late(tables, executor, report)) {
        let is_new = all.iter().all(|holdover| holdover.attempt != report.attempt);
        all.extend(report.attempt.clone().filter(|_| is_new).map(|attempt| named(attempt, true)));
    }
    all
}

/// The attempts of ended jobs whose end the executor has yet to report. An executor reports only the attempts that its desired
/// set names, and kills all others: so a forced attempt is left out for as long as it is reported alive.
fn ending(tables: &Tables, executor: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::DesiredAttempt> {
    let is_alive = |attempt: &pb::AttemptKey| {
        reports.iter().any(|it| it.attempt.as_ref() == Some(attempt) && it.phase() != AttemptPhase::Ended)
    };

    let named = tables.jobs.reservations.on(executor).filter_map(|(_, it)| {
        let ReservationKind::Ending { epoch, kill } = ReservationKind::of(it) else { return None };
        let attempt = pb::AttemptKey { job: it.job.clone(), number: it.number, epoch: epoch.0 };
        let is_to_be_killed = kill == Kill::Now && is_alive(&attempt);
        (!is_to_be_killed).then_some(pb::DesiredAttempt {
            attempt: Some(attempt),
            stop: true,
            specification: None,
        })
    });
    named.collect()
}

impl Tables {
    /// What the executor of a task starts: the version of its attempt, with its ports and the values of its secrets.
    pub(crate) fn launch(
        &self,
        view: &View<'_>,
        key: &TaskKey,
    ) -> Result<Option<pb::JobSpecification>, ValueError> {
        let version = self.jobs.task(key).and_then(|task| versions::get(self, &key.job, task.version));
        let Some(version) = version else { return Ok(None) };
        let mut specification = version.owned();
        self.add_run_time(key, &mut specification);
        if version.expands_ports() {
            edit_texts(&mut specification, |text| self.expand_ports(key, version, text));
        }

        let store = view.user_keys;
        for secret in specification.options.iter_mut().flat_map(|options| &mut options.secrets) {
            let version = store.get(secret.key.as_bytes()).filter(|it| it.value_bytes() <= PAIR_VALUE_BYTES);
            secret.value = version.map(|version| store.values.get(version)).transpose()?;
        }

        if let Some((task, container)) = self.jobs.task(key).zip(specification.extension().container.clone())
        {
            let image = images::pinned(self, &(key.job.clone(), task.version), &container.image);
            let container = Some(pb::Container { image, ..container });
            specification.set_extension(&pb::JobExtension { container, ..specification.extension().clone() });
        }

        let ports = self.ports.all.get(key).map_or(&[][..], |it| &it.ports);
        let executor =
            self.jobs.task(key).and_then(|task| self.scheduler.hosts.get(ExecutorId(task.executor)));
        // A system task is placed at registration, when only the labels show that the executor reads extensions.
        let reads_extension = executor.is_some_and(|host| host.offer.delays_stops || host.reads_tails());
        resolve_extension(&mut specification, ports, reads_extension);
        Ok(Some(specification.released))
    }

    /// A batch job without a logical time of its own has the time at which it was created.
    fn add_run_time(&self, key: &TaskKey, specification: &mut pb::JobSpecification) {
        let job = self.jobs.job(&key.job).filter(|job| job.progress.is_some() && is_batch(job));
        if let Some(job) = job.filter(|_| specification.environment.iter().all(|it| it.name != RUN_TIME)) {
            let value = rfc_3339(job.created_wall_ms);
            specification.environment.push(pb::Pair { name: RUN_TIME.to_owned(), value });
        }
    }

    /// Replaces the references in a text with the ports of a held task, as its processes see them.
    pub(crate) fn expand_ports(&self, key: &TaskKey, version: SpecificationRef<'_>, text: &mut String) {
        let extension = version.extension();
        let inner = extension.container.iter().flat_map(|container| &container.ports);
        let ports = inner.chain(self.ports.all.get(key).into_iter().flat_map(|it| &it.ports));

        let number = |reference: &str| match reference.strip_prefix("port.").or(extension.main_port()) {
            Some(name) => ports.clone().find(|port| port.name == name).map(|port| port.number),
            None => version.options().own_port(key.number),
        };
        if version.expands_ports() {
            references::expand_ports(text, number);
        }
    }
}

/// Changes each text of a specification that may refer to a port.
fn edit_texts(specification: &mut Specification, change: impl Fn(&mut String)) {
    let mut extension = specification.extension().clone();
    extension.container.iter_mut().flat_map(|container| &mut container.entrypoint).for_each(&change);
    specification.set_extension(&extension);

    let pb::JobSpecification { argv, environment, options, .. } = &mut specification.released;
    let check = options.iter_mut().flat_map(|options| &mut options.health).flat_map(|check| &mut check.argv);
    argv.iter_mut().chain(check).chain(environment.iter_mut().map(|it| &mut it.value)).for_each(change);
}

/// Resolves the extension for an attempt with these ports, as far as possible into fields that every executor knows. What is left
/// of it, the stop delay, the container and the mark of a system task, goes only to executors that are known to read it.
fn resolve_extension(specification: &mut Specification, ports: &[pb::Port], reads_extension: bool) {
    if !specification.borrowed().is_extended() {
        return;
    }

    let extension = specification.extension().clone();
    let main = extension.main_port();

    let on_host = |name: &str| ports.iter().find(|port| port.name == name).map(|port| port.number);
    let options = specification.options.get_or_insert_default();
    if let Some(check) = options.health.as_mut().filter(|it| it.argv.is_empty() && it.port == 0) {
        check.port = on_host(&extension.health_port).or_else(|| on_host(main?)).unwrap_or(0);
    }

    let inner = extension.container.as_ref().map_or(&[][..], |container| &container.ports);
    for port in ports.iter().filter(|_| !extension.ports.is_empty()) {
        let number = inner.iter().find(|it| it.name == port.name).unwrap_or(port).number;
        let variable = |name| pb::Pair { name, value: number.to_string() };

        specification.environment.push(variable(format!("PORT_{}", port.name.to_ascii_uppercase())));
        if main == Some(&port.name) {
            specification.environment.push(variable("PORT".to_owned()));
        }
    }

    specification.set_extension(&pb::JobExtension {
        stop_delay_ms: extension.stop_delay_ms,
        ports: if extension.container.is_some() { ports.to_vec() } else { Vec::new() },
        container: extension.container,
        system: extension.system && reads_extension,
        ..Default::default()
    });
}

/// The attempts that the reports show as started, each as job, task number and epoch.
fn started(reports: &[pb::AttemptReport]) -> BTreeSet<(&str, u32, u64)> {
    let phases = [AttemptPhase::Starting, AttemptPhase::Running, AttemptPhase::Stopping, AttemptPhase::Ended];
    let started = reports.iter().filter(|report| phases.contains(&report.phase()));
    started
        .filter_map(|report| report.attempt.as_ref())
        .map(|attempt| (attempt.job.as_str(), attempt.number, attempt.epoch))
        .collect()
}
