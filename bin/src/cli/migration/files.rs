//! Sources and tasks in files. `docs/guides/data-migration.md` lists the keys; those of a source, and of a task into a database, are DM's.

use super::dm;
use crate::{
    config::{
        document::{self, Node},
        reader::{Field, Findings, Keys},
        values::{one_of, parse_bool},
    },
    failure::Failure,
    output::{harmless, stderr},
};
use pb::{TaskMode, source_config::Upstream};
use quorate_core::command::{check_source, check_task};
use quorate_migration::task::Tls;
use quorate_proto::v1 as pb;
use std::{cell::RefCell, path::Path};

/// Fields of the API, and their keys in a file.
const SOURCE_KEYS: [(&str, &str); 6] = [
    ("name", "source_id"),
    ("host", "from.host"),
    ("port", "from.port"),
    ("user", "from.user"),
    ("password", "from.password"),
    ("path", "from.path"),
];

pub(super) fn sources(path: &Path) -> Result<Vec<pb::PutSource>, Failure> {
    Ok(noted(path, all(path, document::all(path), checked_source)?))
}

pub(super) fn tasks(path: &Path) -> Result<Vec<pb::PutTask>, Failure> {
    Ok(noted(path, all(path, document::all(path), checked_task)?))
}

/// What a document says, and the keys in it that have no effect.
type Read<T> = (T, Vec<String>);

/// Names the keys that have no effect.
fn noted<T>(path: &Path, documents: Vec<Read<T>>) -> Vec<T> {
    let (read, keys): (Vec<_>, Vec<_>) = documents.into_iter().unzip();

    let keys = keys.concat().join(", ");
    if !keys.is_empty() {
        stderr::note(&harmless(&format!("note: {}: these keys have no effect here: {keys}", path.display())));
    }
    read
}

pub(crate) fn checked_source(node: &Node) -> Result<Read<pb::PutSource>, Vec<String>> {
    one(node, source, check_source, &SOURCE_KEYS)
}

pub(crate) fn checked_task(node: &Node) -> Result<Read<pb::PutTask>, Vec<String>> {
    let findings = RefCell::default();
    let whole = Field::new(String::new(), Some(node), &findings);

    if whole.has_key("mysql_instances") || whole.has_key("target_database") {
        one(node, dm::task, check_task, &[("sources", "mysql_instances")])
    } else {
        one(node, task, check_task, &[])
    }
}

/// Reads each document of a file with `read`, whose errors begin with their lines.
pub(crate) fn all<T>(
    path: &Path,
    documents: Result<Vec<Node>, String>,
    read: impl Fn(&Node) -> Result<T, Vec<String>>,
) -> Result<Vec<T>, Failure> {
    let read = documents.map_err(|why| vec![why]).and_then(|nodes| nodes.iter().map(read).collect());
    read.map_err(|errors| {
        let each = errors.iter().map(|error| harmless(&format!("{}, {error}", path.display())));
        Failure::usage(Vec::from_iter(each).join("\nerror: "))
    })
}

/// Reads one document and checks it as a master would. `keys` translates the API's field names in a refusal.
fn one<T: Default>(
    node: &Node,
    read: fn(&Keys<'_>) -> T,
    check: fn(&mut T) -> Result<(), pb::Refusal>,
    keys: &[(&str, &str)],
) -> Result<Read<T>, Vec<String>> {
    let findings = RefCell::default();
    let mut read = Field::new(String::new(), Some(node), &findings).table(read).unwrap_or_default();
    let Findings { mut errors, lines, without_effect } = findings.into_inner();

    if let Some(refusal) = check(&mut read).err().filter(|_| errors.is_empty()) {
        let (field, rest) = refusal.message.split_once(' ').unwrap_or_default();
        let key = keys.iter().find(|(api, _)| *api == field).map_or(field, |(_, key)| key);
        errors.push((lines.get(key).copied().unwrap_or(node.line), format!("{key} {rest}")));
    }

    errors.sort();
    if errors.is_empty() {
        Ok((read, without_effect))
    } else {
        Err(errors.iter().map(|(line, why)| format!("line {line}: {why}")).collect())
    }
}

fn source(keys: &Keys<'_>) -> pb::PutSource {
    // DM's files have no `kind`, so it is inferred from `from.path` when it is missing.
    let from = keys.get("from");
    let kind =
        keys.get("kind").parsed(|text| one_of(text, "kind", &[("file", true), ("mysql", false)]).map(Some));
    let is_file = kind.unwrap_or_else(|| from.has_key("path"));
    let (flavor, enable_gtid) = if is_file {
        Default::default()
    } else {
        (keys.get("flavor").text(), keys.get("enable_gtid").flag())
    };

    if !is_file {
        keys.refuse(
            &["filters", "case_sensitive"],
            "this key is not supported in a source file; move it to each task file",
        );
        keys.without_effect(&[
            "server_id",
            "charset",
            "auto_fix_gtid",
            "meta_dir",
            "relay_dir",
            "relay_binlog_name",
            "relay_binlog_gtid",
            "purge",
            "checker",
            "tracer",
        ]);
    }

    let read = from.table(|from| {
        if is_file {
            return (Upstream::File(pb::FileUpstream { path: from.get("path").text() }), String::new());
        }
        let host = from.get("host").text();
        let port = from.get("port").count(u16::MAX.into());
        let user = from.get("user").text();
        let server = pb::MysqlUpstream { host, port, user, flavor, enable_gtid };
        from.without_effect(&["max_allowed_packet", "session"]);

        let upstream = match dm::security(&from.get("security")) {
            None => Upstream::Mysql(server),
            Some(Tls { ca, certificate, key }) => {
                Upstream::MysqlTls(pb::TlsUpstream { server: Some(server), ca, certificate, key }.into())
            }
        };
        (upstream, from.get("password").text())
    });
    if read.is_none() {
        from.fail(
            "this key is required: set `path` for a file source, or `host` and `user` for a database source",
        );
    }

    let (upstream, password) = read.unzip();
    pb::PutSource {
        config: Some(pb::SourceConfig { name: keys.get("source_id").text(), upstream }),
        password: password.unwrap_or_default(),
        enable_relay: keys.get("enable_relay").flag(),
        disabled: keys.get("enable").parsed(|text| parse_bool(text).map(|enabled| !enabled)),
        ..Default::default()
    }
}

fn task(keys: &Keys<'_>) -> pb::PutTask {
    let modes = [TaskMode::Incremental, TaskMode::Full, TaskMode::All].map(|mode| (mode.word(), mode));
    let source = |field: &Field<'_>| {
        let named = |keys: &Keys<'_>| pb::TaskSource {
            name: keys.get("source_id").text(),
            from: keys.get("from").text(),
        };
        if field.has_key("source_id") {
            field.table(named).unwrap_or_default()
        } else {
            pb::TaskSource { name: field.text(), from: String::new() }
        }
    };

    pb::PutTask {
        name: keys.get("name").text(),
        sources: keys.get("sources").list(source),
        mode: keys.get("task_mode").parsed(|text| one_of(text, "mode", &modes)).into(),
        target: keys.get("target").text(),
        config: keys.get("config").text(),
        password: keys.get("password").text(),
        paused: false,
    }
}

/// The password of a task's target, from the task's file. Empty without a file.
pub(super) fn password(name: &str, file: Option<&Path>) -> Result<String, Failure> {
    let Some(file) = file else { return Ok(String::new()) };

    let task = tasks(file)?.into_iter().find(|task| task.name == name);
    Ok(task.ok_or_else(|| Failure::usage(format!("{} has no task {name}", file.display())))?.password)
}
