//! Checks the requests about sources, migration tasks and migration workers, as far as that needs no state. No refusal repeats
//! a password.

use super::{
    LogCommand,
    field::{Checked, above_zero, at_most, number, require},
    is_relative_path,
};
use crate::{
    limits::{
        NAMED_SOURCES, ORDER_STATEMENTS, REBALANCED, SOURCE_AUTHORITY_BYTES, SOURCE_NAME_BYTES,
        SOURCE_RELAYS, SOURCE_SUBTASKS, SOURCE_TEXT_BYTES, TASK_BYTES, WORKER_TTL_MS,
    },
    refuse::invalid,
    types::JobId,
};
use pb::{Stage, StageAction, change_sources_request::Change, client_request::Body, source_config::Upstream};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeSet;

const MYSQL_PORT: u32 = 3306;

pub(crate) fn command(request: impl Into<Body>) -> LogCommand {
    LogCommand::Sources { request: Box::new(pb::ClientRequest { body: Some(request.into()) }) }
}

pub(super) fn change(request: &pb::ChangeSourcesRequest) -> Checked<LogCommand> {
    let mut change = request.change.clone();
    match &mut change {
        None => require(false, "change is missing: there is nothing asked"),
        Some(Change::Create(it)) => {
            it.sources.iter_mut().try_for_each(check_source)?;
            distinct("sources", it.sources.iter().flat_map(|it| &it.config).map(|it| &it.name))?;
            let workers = it.sources.iter().map(|it| &it.worker).filter(|worker| !worker.is_empty());
            distinct("worker", workers).and(some("sources", &it.sources))
        }
        Some(Change::Update(it)) => check_source(it),
        Some(
            Change::Delete(pb::DeleteSource { name, .. }) | Change::Enable(pb::EnableSource { name, .. }),
        ) => source_name("name", name),
        Some(Change::Transfer(it)) => source_name("name", &it.name).and(name("worker", &it.worker)),
        Some(Change::Rebalance(it)) => {
            number("limit", it.limit, 1, REBALANCED.0, REBALANCED.1).map(|limit| it.limit = limit)
        }
        Some(Change::Relay(it)) => relay(it),
        Some(Change::StartTask(it) | Change::UpdateTask(it)) => check_task(it),
        Some(Change::ControlTask(it)) => control(it),
        Some(Change::RemoveWorker(it)) => name("worker", it),
    }?;

    Ok(command(pb::ChangeSourcesRequest { request_id: None, change }))
}

/// Checks a source, and fills in its defaults.
///
/// # Errors
/// A refusal that begins with the field.
pub fn check_source(source: &mut pb::PutSource) -> Checked<()> {
    let config = source.config.get_or_insert_default();
    source_name("name", &config.name)?;
    text("password", &source.password)?;
    if !source.worker.is_empty() {
        name("worker", &source.worker)?;
    }

    match &mut config.upstream {
        None => require(false, "upstream is missing: it must be a file or a mysql"),
        Some(Upstream::File(it)) => path("path", &it.path)
            .and(require(source.password.is_empty(), "password is set: a source of the kind file has none")),
        Some(Upstream::Mysql(it)) => server(it),
        Some(Upstream::MysqlTls(it)) => {
            text("certificate", &it.certificate).and(text("key", &it.key))?;
            require(
                it.ca.len() <= SOURCE_AUTHORITY_BYTES,
                &format!("ca has {} bytes: {SOURCE_AUTHORITY_BYTES} is the limit", it.ca.len()),
            )?;
            require(
                it.certificate.is_empty() == it.key.is_empty(),
                "key and certificate must be given together",
            )?;
            server(it.server.get_or_insert_default())
        }
    }
}

fn server(it: &mut pb::MysqlUpstream) -> Checked<()> {
    text("host", &it.host).and(text("user", &it.user))?;
    // The refusal does not show the host: it may be a URL with a password.
    let is_host = |letter: char| letter.is_ascii_alphanumeric() || "._-:".contains(letter);
    let is_host = !it.host.is_empty() && it.host.chars().all(is_host);
    require(
        is_host && it.host.matches(':').count() != 1,
        "host is no host: it must be a name or an address alone, without user and port",
    )?;

    require(!it.user.is_empty(), "user is missing: it names the account at the server")?;
    it.port = number("port", it.port, 1, u16::MAX.into(), MYSQL_PORT)?;
    it.flavor.make_ascii_lowercase();
    require(
        ["", "mysql", "mariadb"].contains(&it.flavor.as_str()),
        &format!("flavor is \"{:.80}\": it must be mysql or mariadb", it.flavor.escape_debug().to_string()),
    )
}

/// Checks a migration task, and fills in its defaults.
///
/// # Errors
/// A refusal that begins with the field.
pub fn check_task(task: &mut pb::PutTask) -> Checked<()> {
    name("name", &task.name).and(some("sources", &task.sources))?;
    task.sources.iter().try_for_each(|it| source_name("sources", &it.name).and(text("from", &it.from)))?;
    distinct("sources", task.sources.iter().map(|it| &it.name))?;

    let right = "it must be 1 (incremental), 2 (full) or 3 (all)";
    require(pb::TaskMode::try_from(task.mode).is_ok(), &format!("mode is {}: {right}", task.mode))?;
    task.set_mode(task.mode().max(pb::TaskMode::Incremental));
    let begins_early = task.sources.iter().all(|it| it.from.is_empty());
    require(
        begins_early || task.mode() == pb::TaskMode::Incremental,
        "from is set: a load takes all that the source has; it needs the mode incremental",
    )?;

    if task.config.is_empty() || !task.target.is_empty() {
        path("target", &task.target)?;
    }
    let bytes = task.config.len().saturating_mul(task.sources.len());
    require(
        bytes <= TASK_BYTES,
        &format!("config has {bytes} bytes for all sources: {TASK_BYTES} is the limit"),
    )?;
    text("password", &task.password)
}

fn relay(request: &pb::ControlRelay) -> Checked<()> {
    let right = "it must be 1 (start), 2 (pause), 3 (resume) or 4 (stop)";
    require(request.action() != StageAction::Unspecified, &format!("action is {}: {right}", request.action))?;
    at_most("workers", &request.workers, SOURCE_RELAYS).and(distinct("workers", request.workers.iter()))?;
    request.workers.iter().try_for_each(|worker| name("workers", worker))?;

    // Except for a start, the workers imply the source.
    let is_implied = request.action() != StageAction::Start && !request.workers.is_empty();
    if is_implied && request.source.is_empty() { Ok(()) } else { source_name("source", &request.source) }
}

fn control(request: &pb::ControlTask) -> Checked<()> {
    require(
        request.action() > StageAction::Start,
        &format!("action is {}: it must be 2 (pause), 3 (resume) or 4 (stop)", request.action),
    )?;

    at_most("sources", &request.sources, NAMED_SOURCES).and(at_most(
        "workers",
        &request.workers,
        NAMED_SOURCES,
    ))?;
    request.sources.iter().try_for_each(|source| source_name("sources", source))?;
    request.workers.iter().try_for_each(|worker| name("workers", worker))?;

    // Without a task's name, the action concerns all tasks of the named sources or workers.
    let is_narrowed = !request.sources.is_empty() || !request.workers.is_empty();
    if is_narrowed && request.task.is_empty() { Ok(()) } else { name("task", &request.task) }
}

pub(crate) fn register(request: &pb::RegisterWorkerRequest) -> Checked<LogCommand> {
    name("name", &request.name).and(text("address", &request.address))?;
    above_zero("incarnation", request.incarnation)?;

    let (least, most, default) = WORKER_TTL_MS;
    let ttl_ms = number("ttl_ms", request.ttl_ms, least, most, default)?;
    let relay_ttl_ms = number("relay_ttl_ms", request.relay_ttl_ms, ttl_ms, most, ttl_ms)?;
    Ok(command(pb::RegisterWorkerRequest { ttl_ms, relay_ttl_ms, ..request.clone() }))
}

pub(super) fn leave(request: &pb::LeaveWorkerRequest) -> Checked<LogCommand> {
    name("name", &request.name).map(|()| command(request.clone()))
}

/// Checks a migration worker's heartbeat. It is no command, but a leader proposes one if the heartbeat has news.
pub(super) fn heartbeat(request: &pb::WorkerHeartbeatRequest) -> Checked<()> {
    name("name", &request.name).and(at_most("reports", &request.reports, SOURCE_SUBTASKS + 1))?;
    request.reports.iter().try_for_each(|report| {
        let observed = report.observed.clone().unwrap_or_default();
        let is_stage = observed.stage() != Stage::Unspecified;
        require(is_stage, &format!("reports: stage is {}: it must be 1 to 5", observed.stage))?;
        text("reports: source", &report.source).and(text("reports: task", &report.task))?;
        text("reports: error", &observed.error).and(text("reports: position", &observed.position))
    })
}

/// Like [`heartbeat`], for a worker that says how far its units are.
pub(super) fn heartbeat_with_progress(request: &v2::WorkerHeartbeatRequest) -> Checked<()> {
    let Some(released) = &request.released else {
        return Err(invalid("released is missing: it names the worker".to_owned()));
    };
    heartbeat(released)?;

    at_most("progress", &request.progress, SOURCE_SUBTASKS + 1)?;
    for unit in &request.progress {
        text("progress: source", &unit.source).and(text("progress: task", &unit.task))?;
        text("progress: position", &unit.position).and(text("progress: gtids", &unit.gtids))?;
    }
    Ok(())
}

/// Checks an operator's order, and returns it as it goes into the log.
pub(super) fn skip(request: &v2::SkipRequest) -> Checked<v2::SkipRequest> {
    name("task", &request.task).and(source_name("source", &request.source))?;
    require(!request.at.is_empty(), "at is empty: it must be the position at which the subtask has paused")?;
    text("at", &request.at).and(text("to", &request.to))?;

    text("password", &request.password)?;
    require(
        request.password.is_empty() || !request.replace.is_empty(),
        "password is set: only statements in `replace` need it",
    )?;
    at_most("replace", &request.replace, ORDER_STATEMENTS)?;
    require(
        request.replace.is_empty() || request.to.is_empty(),
        "replace and to are both set: statements replace only the transaction at which the subtask has paused",
    )?;
    if let Some(at) = request.replace.iter().position(|statement| statement.trim().is_empty()) {
        return Err(invalid(format!("replace[{at}] is empty: it must be a statement")));
    }

    let mut checked = request.clone();
    checked.request_id = None;
    Ok(checked)
}

fn source_name(field: &str, name: &str) -> Checked<()> {
    word(field, name, SOURCE_NAME_BYTES)
}

fn name(field: &str, name: &str) -> Checked<()> {
    word(field, name, JobId::LENGTH_MAX)
}

/// Checks a name. Names become parts of keys, routes and paths, so few characters are allowed.
fn word(field: &str, word: &str, most: usize) -> Checked<()> {
    if word.len() <= most && JobId::parse(word).is_some() {
        return Ok(());
    }

    let shown: String = word.chars().take(80).collect();
    Err(invalid(format!(
        "{field} is {shown:?}: it must have 1 to {most} letters, digits, \"_\", \"-\" or \".\", and neither begin nor end with \
         \"-\" or \".\""
    )))
}

fn text(field: &str, text: &str) -> Checked<()> {
    let bytes = text.len();
    require(
        bytes <= SOURCE_TEXT_BYTES,
        &format!("{field} has {bytes} bytes: {SOURCE_TEXT_BYTES} is the limit"),
    )
}

fn path(field: &str, path: &str) -> Checked<()> {
    text(field, path)?;
    let right = "it must be relative to the directory that the workers share, without \".\" and \"..\"";
    require(is_relative_path(path), &format!("{field} is {path:?}: {right}"))
}

/// Checks that a list has at least one item, and no more than a request may name.
fn some<T>(field: &str, items: &[T]) -> Checked<()> {
    require(!items.is_empty(), &format!("{field} is empty: it must name at least one"))?;
    at_most(field, items, NAMED_SOURCES)
}

fn distinct<'a>(field: &str, mut names: impl Iterator<Item = &'a String>) -> Checked<()> {
    let mut seen = BTreeSet::new();
    let twice = names.find(|name| !seen.insert(*name));
    twice.map_or(Ok(()), |name| {
        Err(invalid(format!("{field} names {name:.80} twice: each may be there once")))
    })
}
