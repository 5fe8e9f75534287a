//! The images of services. A change stops a task only when its executor has the next image. A version keeps the digest that was first
//! pulled for it, so that all its tasks are alike, and a way back does not lead to a tag that has moved.

use super::trial;
use crate::{
    limits::{EVENT_BYTES, IMAGE_REPORTS},
    state::jobs::{
        facts::Task,
        lifecycle::{progress::edit, versions},
        placement::search,
        states::{is_applied_service, shortened},
        tables::{Tables, Txn},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeSet;

type Version = (JobId, u32);

fn current(tables: &Tables, id: &JobId) -> Version {
    (id.clone(), tables.jobs.job(id).map_or(0, |job| job.progress().version))
}

/// The name under which the tasks of a version get their image.
pub(crate) fn pinned(tables: &Tables, version: &Version, image: &str) -> String {
    match tables.relations.images.get(version).filter(|it| !it.digest.is_empty() && !image.contains('@')) {
        Some(known) => format!("{image}@{}", known.digest),
        None => image.to_owned(),
    }
}

/// Asks the executors of the tasks that a change stops next for the new image. Leaves those tasks in `serving` that can be stopped now.
pub(super) fn fetch_ahead(txn: &mut Txn<'_>, id: &JobId, serving: &mut Vec<TaskKey>, parallel: u32) {
    let tables = txn.tables();
    let Some(demand) = tables.jobs.demand(id).filter(|demand| demand.has_image) else { return };
    let version = current(tables, id);
    let old = tables.relations.images.get(&version);
    let mut image = old.cloned().unwrap_or_default();

    let fetcher = |key: &TaskKey| {
        let host = tables.scheduler.hosts.get(ExecutorId(tables.jobs.task(key)?.executor))?;
        (host.reads_tails() && search::mismatch(demand, host).is_none()).then_some(host.id().0)
    };
    // The next ones fetch while the tasks before theirs start.
    let next = BTreeSet::from_iter(serving.iter().take(2 * parallel as usize).filter_map(fetcher));
    if next.is_empty() && old.is_none() {
        return;
    }

    if image.fetching.is_empty() && image.ready.is_empty() && !next.is_empty() {
        image.since = txn.index.0;
    }
    (image.ready, image.fetching) = next.into_iter().partition(|executor| image.ready.contains(executor));
    let ready =
        serving.iter().take_while(|key| fetcher(key).is_none_or(|it| image.ready.contains(&it))).count();

    serving.truncate(ready);
    if old != Some(&image) {
        txn.put(&version, image);
    }
}

/// Withdraws the orders of a change that is over.
pub(super) fn end_fetches(txn: &mut Txn<'_>, id: &JobId) {
    let version = current(txn.tables(), id);
    if txn.tables().relations.images.contains_key(&version) {
        txn.edit(&version, |image: &mut v2::VersionImage| {
            image.fetching.clear();
            image.ready.clear();
        });
    }
}

/// Lets the next pull decide which image the current version has.
pub(super) fn unpin(txn: &mut Txn<'_>, id: &JobId) {
    let version = current(txn.tables(), id);
    if txn.tables().relations.images.contains_key(&version) {
        let mut image = v2::VersionImage::default();
        image.since = txn.index.0;
        txn.put(&version, image);
    }
}

/// Forgets all images, because the feature level is lowered to one without their records.
pub(crate) fn forget_all(txn: &mut Txn<'_>) {
    let now_ms = txn.time.0.max(1);

    for (id, version) in Vec::from_iter(txn.tables().relations.images.keys().cloned()) {
        versions::forget_images(txn, &id, version..=version);
        // A change may have waited for a fetch.
        edit(txn, &id, None, |progress| progress.wake_ms = now_ms);
    }
}

fn held<'a>(tables: &'a Tables, attempt: &pb::AttemptKey) -> Option<(JobId, &'a Task)> {
    let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
    let task = tables.jobs.task(&key).filter(|task| task.epoch == attempt.epoch && task.executor != 0)?;
    Some((key.job, task))
}

/// What the executor of an attempt is to fetch for its job, if anything.
pub(crate) fn order(tables: &Tables, attempt: &pb::AttemptKey) -> Option<v2::ImageOrder> {
    let (id, task) = held(tables, attempt)?;
    let version = current(tables, &id);
    let image =
        tables.relations.images.get(&version).filter(|image| image.fetching.contains(&task.executor))?;
    let wanted = tables.jobs.job(&id)?.extension().container.as_ref()?;

    let mut container = v2::Container::default();
    container.image = pinned(tables, &version, &wanted.image);
    container.pull = wanted.pull;

    let mut order = v2::ImageOrder::default();
    order.attempt = Some(attempt.clone());
    order.order = image.since;
    order.container = Some(container);
    Some(order)
}

fn is_digest(text: &str) -> bool {
    text.strip_prefix("sha256:")
        .is_some_and(|hex| hex.len() == 64 && hex.bytes().all(|it| it.is_ascii_hexdigit()))
}

/// The version about which a report says something new.
fn concerned(tables: &Tables, executor: ExecutorId, report: &v2::ImageReport) -> Option<Version> {
    let (id, task) =
        held(tables, report.attempt.as_ref()?).filter(|(_, task)| task.executor == executor.0)?;
    tables.jobs.job(&id).filter(|job| is_applied_service(job))?;

    if report.order != 0 {
        let version = current(tables, &id);
        let image = tables.relations.images.get(&version)?;
        return (image.since == report.order && image.fetching.contains(&executor.0)).then_some(version);
    }

    // An image that has never come up is not worth keeping.
    let version = (id, task.version);
    let is_open =
        tables.relations.images.get(&version).is_none_or(|it| it.digest.is_empty() && it.since <= task.epoch);
    (is_open && task.state() == pb::TaskState::Online && is_digest(&report.digest)).then_some(version)
}

impl Tables {
    /// Those of an executor's reports that are worth an entry.
    pub(crate) fn image_news(
        &self,
        executor: ExecutorId,
        reports: &[v2::ImageReport],
    ) -> Vec<v2::ImageReport> {
        let news = reports.iter().filter(|report| concerned(self, executor, report).is_some());
        let mut news = Vec::from_iter(news.take(IMAGE_REPORTS).cloned());

        for report in &mut news {
            report.failure = shortened(core::mem::take(&mut report.failure), EVENT_BYTES);
            if !is_digest(&report.digest) {
                report.digest.clear();
            }
        }
        news
    }
}

pub(crate) fn apply_reports(txn: &mut Txn<'_>, executor: ExecutorId, reports: Vec<v2::ImageReport>) {
    for report in reports {
        let Some(version) = concerned(txn.tables(), executor, &report) else { continue };
        let mut image = txn.tables().relations.images.get(&version).cloned().unwrap_or_default();

        if image.digest.is_empty() && is_digest(&report.digest) {
            image.digest = report.digest;
        }
        if report.order != 0 && report.failure.is_empty() {
            image.fetching.retain(|other| *other != executor.0);
            image.ready.push(executor.0);
        }
        txn.put(&version, image);

        let (id, _) = version;
        if report.order != 0 && !report.failure.is_empty() {
            end_fetches(txn, &id);
            trial::fail(txn, &id, || format!("executor {executor}: {}", report.failure));
        }
        txn.mark_dirty(id);
    }
}
