//! Reads a job whole, and shows it.

use super::{PAGE, report, selector};
use crate::{
    cluster::{self, Client},
    failure::Failure,
    output::{self, Format, Table, harmless, records, services, time},
};
use quorate_core::calendar::Calendar;
use quorate_net::ClientError;
use quorate_proto::{
    v1 as pb,
    v2::{self, JobDefinition},
};
use serde_json::json;

/// A job with all its tasks, fetched page by page.
///
/// # Errors
/// An error of the cluster.
pub(crate) async fn whole(cluster: &Client, id: &str) -> Result<pb::JobStatus, Failure> {
    Ok(with_tail(cluster, id).await?.0)
}

fn page_request(id: &str, from_task: u32) -> pb::GetJobRequest {
    pb::GetJobRequest { id: id.to_owned(), tasks: true, from_task, limit: PAGE, stale: false }
}

/// Like [`whole`], with the tails of all pages as one.
async fn with_tail(cluster: &Client, id: &str) -> Result<(pb::JobStatus, v2::ReplyTail), Failure> {
    let (mut status, mut tail) = cluster::call_with_tail(cluster, page_request(id, 0)).await?;

    while let (true, Some(last)) = (status.more_tasks, status.tasks.last()) {
        let (page, more) = cluster::call_with_tail(cluster, page_request(id, last.number + 1)).await?;
        tail.measured.get_or_insert_default().tasks.extend(more.measured.into_iter().flat_map(|it| it.tasks));
        status.more_tasks = page.more_tasks && !page.tasks.is_empty();
        status.tasks.extend(page.tasks);
        status.waiting.extend(page.waiting);
    }
    Ok((status, tail))
}

/// A job's events, versions and all its children.
pub(super) async fn describe(cluster: &Client, id: &str) -> Result<pb::JobDescription, Failure> {
    let ask = |after| cluster.call(pb::DescribeJobRequest { id: id.to_owned(), after });
    let mut all = ask(String::new()).await?;
    while let Some(last) = all.children.last().filter(|_| all.more) {
        let page = ask(last.name.clone()).await?;
        all.more = page.more;
        all.children.extend(page.children);
    }
    Ok(all)
}

/// A job, and then its runs, steps and workers.
pub(super) async fn family(cluster: &Client, id: &str) -> Result<Vec<pb::JobStatus>, Failure> {
    let mut all = Vec::new();
    let mut next = vec![id.to_owned()];
    while let Some(id) = next.pop() {
        let read = async {
            let status = whole(cluster, &id).await?;
            if status.job.as_ref().is_some_and(|job| job.options().is_parent()) {
                next.extend(
                    describe(cluster, &id)
                        .await?
                        .children
                        .iter()
                        .rev()
                        .map(|child| format!("{id}.{}", child.name)),
                );
            }
            Ok(status)
        };

        match read.await {
            Ok(status) => all.push(status),
            // A child may be deleted at any time.
            Err(_)
                if !all.is_empty()
                    && cluster::found(
                        cluster.call(pb::GetJobRequest { id, ..Default::default() }).await,
                    )?
                    .is_none() => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(all)
}

pub(super) async fn run(cluster: &Client, id: &str, format: Format) -> Result<(), Failure> {
    let (status, tail) = with_tail(cluster, id).await?;
    let usage = tail.measured.as_ref().map_or(&[][..], |it| &it.tasks);
    let job = status.job.clone().unwrap_or_default();
    let definition = JobDefinition::joined(job.specification().clone(), tail.of_job(id));

    let more =
        if job.progress.is_some() { describe(cluster, id).await? } else { pb::JobDescription::default() };
    let children = more.children.iter().map(|it| {
        [
            format!("{id}.{}", it.name),
            records::job_state(it.state).to_owned(),
            String::from_utf8_lossy(&it.detail).into_owned(),
            it.message.clone(),
        ]
    });

    let endpoints = endpoints(cluster, id, &definition).await?;

    if format == Format::Json {
        let mut value = records::job(&status);
        services::add_health(&mut value, tail.health_of(id));
        if let Some(hold) = tail.hold_of(id) {
            let are_healthy = hold.healthy_since_ms != 0;
            value["hold"] =
                json!({ "awaits": hold.awaits, "canaries": hold.canaries, "healthy": are_healthy });
        }
        if !usage.is_empty() {
            value["usage"] = services::tasks_json(usage);
        }
        if !endpoints.is_empty() {
            value["endpoints"] = endpoints.iter().map(records::endpoint).collect();
        }
        for (key, conditions) in conditions(&definition) {
            value["placement"][key] = conditions.into();
        }
        if job.options().is_parent() {
            value["children"] = children.map(|[id, state, detail, message]| json!({ "id": id, "state": state, "detail": detail, "message": message })).collect();
        }
        return output::json(&value);
    }

    report(&status, format)?;
    if let Some(health) = tail.health_of(id) {
        output::line(&format!(
            "health: {}, {} of {} tasks serve",
            health.health().word(),
            health.healthy,
            health.wanted
        ))?;
    }
    facts(&job, &definition, &more.versions).iter().try_for_each(|fact| output::line(&harmless(fact)))?;
    hold(&tail, &job).iter().try_for_each(|line| output::line(line))?;
    if !status.tasks.is_empty() {
        tasks(&status.tasks)?;
    }
    merged(status.waiting).iter().try_for_each(|waiting| output::line(&why(waiting)))?;

    services::print_tasks(usage)?;
    if !endpoints.is_empty() {
        addresses(&endpoints)?;
    }

    let mut table = Table::new(["JOB", "STATE", "DETAIL", "MESSAGE"]);
    children.for_each(|cells| table.row(cells.map(|cell| format!("{cell:.80}"))));
    if more.children.is_empty() { Ok(()) } else { table.print() }
}

/// Whether a job's rolling update goes on only when a user promotes it.
pub(super) fn needs_promotion(tail: &v2::ReplyTail, id: &str) -> bool {
    tail.hold_of(id).is_some_and(|hold| hold.healthy_since_ms != 0)
        && tail.of_job(id).and_then(|it| it.update).is_none_or(|update| update.promote_after_ms == 0)
}

/// What keeps a job's rolling update from replacing all tasks, if anything does.
fn hold(tail: &v2::ReplyTail, job: &pb::Job) -> Option<String> {
    let (id, version) = (&job.id, job.progress().version);
    let hold = tail.hold_of(id)?;
    if !hold.awaits.is_empty() {
        return Some(format!("version {version} waits for {}", hold.awaits.join(", ")));
    }

    let next = match hold.healthy_since_ms {
        0 => "not all are healthy yet".to_owned(),
        _ if needs_promotion(tail, id) => format!("all are healthy, and wait for `quorate job promote {id}`"),
        _ => "all are healthy, and are promoted after `update.promote_after`".to_owned(),
    };
    let tasks = Vec::from_iter(hold.canaries.iter().map(u32::to_string)).join(", ");
    Some(format!("canaries of version {version}: task {tasks}; {next}"))
}

/// Where the tasks of a job listen, fetched page by page.
async fn endpoints(cluster: &Client, id: &str, job: &JobDefinition) -> Result<Vec<pb::Endpoint>, Failure> {
    let has_named_ports = !job.ports.is_empty();
    if !has_named_ports && job.first_port == 0 {
        return Ok(Vec::new());
    }

    let mut request = pb::ListEndpointsRequest { job: id.to_owned(), after: String::new(), limit: PAGE };
    let mut all = Vec::new();

    loop {
        let page = match cluster.call(request.clone()).await {
            // Below feature level 9, a cluster does not know the ports that follow from `first_port`.
            Err(ClientError::Refused { code: pb::RefusalCode::Invalid, .. }) if !has_named_ports => break,
            page => page?,
        };

        all.extend(page.endpoints);
        if page.next.is_empty() {
            break;
        }
        request.after = page.next;
    }
    Ok(all)
}

fn addresses(endpoints: &[pb::Endpoint]) -> Result<(), Failure> {
    let mut table = Table::new(["TASK", "PORT", "ADDRESS", "SERVING"]);
    for pb::Endpoint { number, host, ports, serving, .. } in endpoints {
        for port in ports {
            let serving = if *serving { "yes" } else { "no" };
            table.row([
                number.to_string(),
                port.name.clone(),
                format!("{host}:{}", port.number),
                serving.to_owned(),
            ]);
        }
    }
    table.print()
}

/// The required and the preferred conditions on labels, as far as the job has any.
fn conditions(job: &JobDefinition) -> Vec<(&'static str, Vec<String>)> {
    let Some(v2::Placement { required, preferred, .. }) = &job.placement else { return Vec::new() };

    let lists = [("required", required), ("preferred", preferred)].into_iter();
    let given = lists.filter(|(_, list)| !list.is_empty());
    given.map(|(key, list)| (key, list.iter().map(selector::written).collect())).collect()
}

/// The lines about a job's image, command, versions, next run, detail and conditions, as far as it has any.
fn facts(job: &pb::Job, definition: &JobDefinition, versions: &[u32]) -> Vec<String> {
    let argv = &job.specification().argv;
    let progress = job.progress();
    let calendar = job.options().schedule.as_ref().and_then(|it| Calendar::of(it).ok());

    let all = [
        definition.container.as_ref().map(|container| format!("image: {}", container.image)),
        (!argv.is_empty()).then(|| format!("command: {}", argv.join(" "))),
        definition
            .environment
            .iter()
            .find(|it| it.name == super::file::RUN_TIME)
            .map(|it| format!("logical time: {}", it.value)),
        (!versions.is_empty()).then(|| format!("version: {}; it also keeps {versions:?}", progress.version)),
        progress
            .rollout
            .as_ref()
            .filter(|it| !it.failure.is_empty())
            .map(|it| format!("version {} has failed: {}", progress.version, it.failure)),
        calendar
            .zip(records::next_run(job))
            .map(|(calendar, next)| format!("next run: {}", calendar.shown(next))),
        (!progress.detail.is_empty())
            .then(|| format!("detail: {}", String::from_utf8_lossy(&progress.detail))),
    ];
    let placement =
        conditions(definition).into_iter().map(|(key, list)| format!("{key}: {}", list.join("; ")));
    all.into_iter().flatten().chain(placement).collect()
}

fn tasks(tasks: &[pb::Task]) -> Result<(), Failure> {
    let mut table = Table::new([
        "TASK", "STATE", "SINCE", "EPOCH", "EXECUTOR", "STARTS", "FAILURES", "MOVES", "LAST END", "MESSAGE",
    ]);
    for task in tasks {
        let executor = [task.executor, task.last_executor].into_iter().find(|id| *id != 0);
        let end = records::attempt_end(task.last_end);
        let end = if end.is_empty() { "-".to_owned() } else { format!("{end} {}", task.last_code) };
        table.row([
            task.number.to_string(),
            records::task_state(task.state).to_owned(),
            time::ago(task.since_wall_ms),
            task.epoch.to_string(),
            executor.map_or("-".to_owned(), |id| id.to_string()),
            task.starts.to_string(),
            task.failures_total.to_string(),
            task.moves.to_string(),
            end,
            output::short(&task.last_message, 60),
        ]);
    }

    table.print()
}

/// Merges the groups of waiting tasks that have the same reason but came on different pages.
pub(super) fn merged(all: Vec<pb::WaitingTasks>) -> Vec<pb::WaitingTasks> {
    let mut merged: Vec<pb::WaitingTasks> = Vec::new();
    for one in all {
        match merged.iter_mut().find(|it| it.reason == one.reason) {
            Some(same) => {
                same.tasks.extend(one.tasks);
                same.since_wall_ms = same.since_wall_ms.min(one.since_wall_ms);
                same.next_ms = same.next_ms.min(one.next_ms);
            }
            None => merged.push(one),
        }
    }
    merged
}

/// Why tasks wait, since when, and when they are tried again.
pub(super) fn why(waiting: &pb::WaitingTasks) -> String {
    let who = match waiting.tasks[..] {
        [one] => format!("task {one} waits"),
        [first, .., last] => format!("{} tasks from {first} to {last} wait", waiting.tasks.len()),
        [] => return harmless(&waiting.reason),
    };
    let next = match waiting.next_ms {
        0 => "when that changes".to_owned(),
        ms => format!("in {}", time::length(ms)),
    };
    format!("{who} for {}: {}; next try: {next}", time::ago(waiting.since_wall_ms), harmless(&waiting.reason))
}
