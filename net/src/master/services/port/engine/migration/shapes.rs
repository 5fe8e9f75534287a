//! DM's JSON for sources, migration tasks, masters and migration workers.
//! A source or a target may have a `path` instead of a server.

use super::Answer;
use crate::shared::progress;
use pb::{Stage, TaskMode, source_config::Upstream};
use quorate_migration::{
    gtid::GtidSet,
    openapi,
    task::{Tls, is_pem},
};
use quorate_proto::{v1 as pb, v2};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tonic::Status;

/// Shown instead of a password. If a client sends it back, it counts as no password.
const HIDDEN: &str = "******";

/// A subtask, and its worker.
pub(crate) type Part<'a> = (&'a pb::Subtask, &'a str);

fn wrong(field: &str, right: &str) -> Status {
    Status::invalid_argument(format!("{field} must be {right}"))
}

pub(super) fn text(of: &Value, field: &str) -> Answer<String> {
    match &of[field] {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text.clone()),
        _ => Err(wrong(field, "a string")),
    }
}

fn list<'a>(of: &'a Value, field: &str) -> Answer<&'a [Value]> {
    match &of[field] {
        Value::Null => Ok(&[]),
        Value::Array(items) => Ok(items),
        _ => Err(wrong(field, "a list")),
    }
}

pub(super) fn texts(of: &Value, field: &str) -> Answer<Vec<String>> {
    list(of, field)?
        .iter()
        .map(|it| it.as_str().map(str::to_owned).ok_or_else(|| wrong(field, "a list of strings")))
        .collect()
}

fn flag(of: &Value, field: &str, default: bool) -> Answer<bool> {
    if of[field].is_null() {
        Ok(default)
    } else {
        of[field].as_bool().ok_or_else(|| wrong(field, "true or false"))
    }
}

fn number(of: &Value, field: &str) -> Answer<u32> {
    let number = if of[field].is_null() { Some(0) } else { of[field].as_u64() };
    number.and_then(|it| it.try_into().ok()).ok_or_else(|| wrong(field, "a whole number from 0 on"))
}

fn password(of: &Value) -> Answer<String> {
    text(of, "password").map(|it| if it == HIDDEN { String::new() } else { it })
}

/// Refuses a request that sets any of these fields. They ask for what is not supported, and must not be ignored silently.
pub(super) fn absent(of: &Value, fields: &[&str]) -> Answer<()> {
    let is_set = |field: &&&str| !(of[**field].is_null() || of[**field] == "" || of[**field] == false);
    fields.iter().find(is_set).map_or(Ok(()), |field| Err(wrong(field, "left out: it is not supported")))
}

pub(super) fn same_name(field: &str, named: &Value, name: &str) -> Answer<()> {
    if named == name { Ok(()) } else { Err(wrong(field, &format!("{name:?}, as in the path"))) }
}

fn security(of: &Value) -> Answer<Option<Tls>> {
    openapi::security(&of["security"]).map_err(Status::invalid_argument)
}

fn server(source: &Value, host: String) -> Answer<Upstream> {
    let server = pb::MysqlUpstream {
        host,
        port: number(source, "port")?,
        user: text(source, "user")?,
        flavor: text(source, "flavor")?,
        enable_gtid: flag(source, "enable_gtid", false)?,
    };

    Ok(match security(source)? {
        None => Upstream::Mysql(server),
        Some(Tls { ca, certificate, key }) => {
            Upstream::MysqlTls(Box::new(pb::TlsUpstream { server: Some(server), ca, certificate, key }))
        }
    })
}

pub(crate) fn new_source(body: &Value) -> Answer<pb::PutSource> {
    let source = &body["source"];
    let relay = &source["relay_config"];
    absent(relay, &["relay_binlog_name", "relay_binlog_gtid"])?;

    let upstream = match (text(source, "path")?, text(source, "host")?) {
        (path, host) if path.is_empty() => server(source, host)?,
        (path, host) if host.is_empty() => {
            absent(source, &["security"])?;
            Upstream::File(pb::FileUpstream { path })
        }
        _ => return Err(wrong("host", "left out beside a path: a source is of one kind")),
    };

    Ok(pb::PutSource {
        config: Some(pb::SourceConfig { name: text(source, "source_name")?, upstream: Some(upstream) }),
        password: password(source)?,
        worker: text(body, "worker_name")?,
        enable_relay: flag(relay, "enable_relay", false)?,
        disabled: !flag(source, "enable", true)?,
    })
}

pub(crate) fn source(status: &pb::SourceStatus, with_status: bool) -> Value {
    let source = status.source.clone().unwrap_or_default();
    let mysql = source.server().cloned().unwrap_or_default();

    let mut shown = json!({
        "source_name": source.name(),
        "host": mysql.host,
        "port": mysql.port,
        "user": mysql.user,
        "password": HIDDEN,
        "flavor": mysql.flavor,
        "enable_gtid": mysql.enable_gtid,
        "enable": !source.disabled,
        "relay_config": { "enable_relay": source.relay_follows },
        "task_name_list": Vec::from_iter(status.subtasks.iter().map(|it| &it.task)),
    });

    if let Some(Upstream::File(file)) = source.upstream() {
        shown["path"] = file.path.as_str().into();
    }
    if let Some(tls) = source.upstream().and_then(Upstream::tls).filter(|tls| is_pem(&tls.ca)) {
        shown["security"] =
            json!({ "ssl_ca_content": tls.ca, "ssl_cert_content": "", "ssl_key_content": "" });
    }
    if with_status {
        shown["status_list"] = source_statuses(status).into();
    }
    shown
}

/// The statuses of a source: one for the worker that it is bound to, and one for each other worker that relays it.
pub(super) fn source_statuses(status: &pb::SourceStatus) -> Vec<Value> {
    let bound = status.bound.as_ref().map_or("", |it| &it.worker);
    let others = status.relays.iter().map(|it| it.name.as_str()).filter(|name| *name != bound);
    let each = |worker: &str| {
        let mut shown =
            json!({ "source_name": status.source.as_ref().map(pb::Source::name), "worker_name": worker });

        let relay = status
            .relays
            .iter()
            .find(|it| it.name == worker)
            .map(|it| it.relay_observed.clone().unwrap_or_default());
        if let Some(relay) = &relay {
            shown["relay_status"] = json!({
                "stage": relay.stage().word(),
                "master_binlog": relay.position,
                "master_binlog_gtid": "",
                "relay_dir": "",
                "relay_binlog_gtid": "",
                "relay_catch_up_master": false,
            });
        }

        let error = if worker.is_empty() { status.waiting.clone() } else { relay.unwrap_or_default().error };
        if !error.is_empty() {
            shown["error_msg"] = error.into();
        }
        shown
    };

    [bound].into_iter().chain(others).map(each).collect()
}

/// Parses a migration task. Its JSON is also kept as `config`, so that custom workers can read what the scheduler does not use.
pub(crate) fn new_task(body: &Value) -> Answer<pb::PutTask> {
    let task = &body["task"];
    let target = &task["target_config"];
    let path = text(target, "path")?;
    if path.is_empty() {
        security(target)?;
    } else {
        absent(target, &["security"])?;
    }
    if let Some(why) = crate::shared::table_rules::rule_for_tables(task).filter(|_| !path.is_empty()) {
        return Err(Status::invalid_argument(why));
    }

    let word = text(task, "task_mode")?;
    let mode =
        [TaskMode::Incremental, TaskMode::Full, TaskMode::All].into_iter().find(|mode| mode.word() == word);
    let source = |it: &Value| {
        if !path.is_empty() {
            absent(it, &["binlog_gtid"])?;
        }
        let file = text(it, "binlog_name")?;
        let offset = number(it, "binlog_pos")?;
        let from = if file.is_empty() { text(it, "binlog_gtid")? } else { format!("{file}:{offset}") };
        Ok(pb::TaskSource { name: text(it, "source_name")?, from })
    };

    let mut rest = task.clone();
    if let Some(fields) = rest.as_object_mut() {
        fields.remove("status_list");
        fields.remove("check_result");
    }
    if let Some(password) = rest.pointer_mut("/target_config/password") {
        *password = HIDDEN.into();
    }

    Ok(pb::PutTask {
        name: text(task, "name")?,
        sources: list(&task["source_config"], "source_conf")?.iter().map(source).collect::<Answer<_>>()?,
        mode: mode.ok_or_else(|| wrong("task_mode", "full, incremental or all"))?.into(),
        target: path,
        config: rest.to_string(),
        password: password(target)?,
        paused: true,
    })
}

/// What Quorate's worker makes of a task into a database. A task that it refuses may be for a worker of the user's own.
pub(super) fn check_result(task: &pb::PutTask) -> String {
    if !task.target.is_empty() {
        return String::new();
    }

    match openapi::read(&serde_json::from_str(&task.config).unwrap_or_default()) {
        Ok((_, notes)) => notes.join("; "),
        Err(why) => format!("the worker that comes with Quorate will pause this task: {why}"),
    }
}

/// Groups the subtasks of these sources by the name of their migration task.
pub(crate) fn tasks(sources: &[pb::SourceStatus]) -> BTreeMap<&str, Vec<Part<'_>>> {
    let mut tasks = BTreeMap::<_, Vec<_>>::new();
    for status in sources {
        let worker = status.bound.as_ref().map_or("", |it| &it.worker);
        status.subtasks.iter().for_each(|it| tasks.entry(it.task.as_str()).or_default().push((it, worker)));
    }
    tasks
}

/// `tail`: that of the list in which the subtasks have come.
pub(crate) fn task(parts: &[Part<'_>], tail: &v2::ReplyTail, with_status: bool) -> Value {
    let Some((first, _)) = parts.first() else { return Value::Null };

    let given =
        serde_json::from_str::<Value>(&first.config).ok().filter(|it| it["source_config"].is_object());
    let mut shown = given.unwrap_or_else(|| {
        json!({
            "enhance_online_schema_change": false,
            "on_duplicate": "error",
            "target_config": { "host": "", "port": 0, "user": "", "password": HIDDEN, "path": first.target },
            "table_migrate_rule": [],
            "source_config": {},
        })
    });

    let source = |(it, _): &Part<'_>| match it.from.rsplit_once(':') {
        _ if !it.from.is_empty() && it.from.parse::<GtidSet>().is_ok() => {
            json!({ "source_name": it.source, "binlog_gtid": it.from })
        }
        Some((file, offset)) => {
            json!({ "source_name": it.source, "binlog_name": file, "binlog_pos": offset.parse::<u32>().ok() })
        }
        None => json!({ "source_name": it.source }),
    };

    shown["name"] = first.task.as_str().into();
    shown["task_mode"] = first.mode().word().into();
    shown["source_config"]["source_conf"] = parts.iter().map(source).collect();
    if with_status {
        shown["status_list"] = parts.iter().map(|part| subtask_status(part, tail)).collect();
    }
    shown
}

/// A subtask's stage in DM's API, which knows only three stages, and calls a paused subtask Stopped.
pub(super) fn stage(subtask: &pb::Subtask) -> &'static str {
    match subtask.stage() {
        stage @ (Stage::Running | Stage::Finished) => stage.word(),
        _ => Stage::Stopped.word(),
    }
}

pub(super) fn subtask_status(&(subtask, worker): &Part<'_>, tail: &v2::ReplyTail) -> Value {
    let observed = subtask.observed.clone().unwrap_or_default();
    let progress = progress::of_subtask(subtask, tail).unwrap_or_default();
    let mut shown = json!({
        "name": subtask.task,
        "source_name": subtask.source,
        "worker_name": worker,
        "stage": stage(subtask),
        "unit": if subtask.is_loading() || progress.load.is_some() { "Load" } else { "Sync" },
        "position": progress.position,
    });

    if let Some(load) = progress.load {
        shown["load_status"] = json!({
            "progress": format!("{} %", load.rows.saturating_mul(100) / load.total.max(1)),
            "meta_binlog": progress.position,
            "meta_binlog_gtid": progress.gtids,
        });
    } else if let Some(lag) = progress.lag_seconds {
        shown["sync_status"] = json!({
            "syncer_binlog": progress.position,
            "syncer_binlog_gtid": progress.gtids,
            "seconds_behind_master": lag,
            "synced": lag == 0,
        });
    }
    if !observed.error.is_empty() {
        shown["error_msg"] = observed.error.into();
    }
    shown
}

pub(super) fn master(member: &pb::Member, is_alive: bool) -> Value {
    json!({ "name": member.id.to_string(), "alive": is_alive, "leader": member.is_leader, "addr": member.client_address })
}

pub(super) fn worker(status: pb::WorkerStatus) -> Value {
    let stage = status.stage().word();
    let worker = status.worker.unwrap_or_default();
    json!({ "name": worker.name, "addr": worker.address, "bound_stage": stage, "bound_source_name": status.source })
}
