//! The settings that keep the tasks of an executor apart.

use super::{layer::Layer, values::parse_pair};
use crate::failure::Failure;
use quorate_core::limits::EXECUTOR_SLOTS;
use quorate_net::agent::{Account, HostConfig, TaskUsers};
use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt as _, path::Path};

/// The bits of a file's mode that let other users read it, or enter it.
const OPEN_TO_OTHERS: u32 = 0o005;

/// Reads `task_users` and `project_users`, and checks that this process can run tasks so.
pub(super) fn resolve(layer: &Layer) -> Result<Option<TaskUsers>, Failure> {
    let projects = layer.read("project_users", BTreeMap::new(), parse_projects)?;
    let users = layer.read("task_users", None, |text| {
        let Some(mut users) = parse_range(text)? else { return Ok(None) };
        users.projects.clone_from(&projects);
        users.check().map(|()| Some(users))
    })?;

    if users.is_none() && !projects.is_empty() {
        let why = format!("{}project_users is set, and task_users is not", layer.blame("project_users"));
        return Err(Failure::usage(why)
            .with_next("also set task_users, which applies to the tasks of all other jobs"));
    }
    Ok(users)
}

/// Refuses a key or a directory of secrets that tasks could read although they run as other users.
pub(super) fn require_private(host: &HostConfig, data_dir: &Path, layer: &Layer) -> Result<(), Failure> {
    if host.users.is_none() {
        return Ok(());
    }

    for key in ["tls.key", "tls.directory", "secrets_dir"] {
        layer.read(key, (), |path| {
            if is_open_to_others(Path::new(path), data_dir) {
                return Err(format!(
                    "every user can read {path}, so every task can read it too: run `chmod o= {path}`"
                ));
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// The data directory counts as open, because the executor lets tasks pass through it.
fn is_open_to_others(path: &Path, data_dir: &Path) -> bool {
    let data_dir = fs::canonicalize(data_dir).unwrap_or_default();
    let is_open = |path: &Path| {
        path == data_dir || fs::metadata(path).is_ok_and(|it| it.permissions().mode() & OPEN_TO_OTHERS != 0)
    };
    fs::canonicalize(path).is_ok_and(|path| path.ancestors().all(is_open))
}

fn parse_range(text: &str) -> Result<Option<TaskUsers>, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(None);
    }

    let id = |text: &str| text.trim().parse::<u32>().ok().filter(|id| *id != u32::MAX);
    match text.split_once('-').and_then(|(first, last)| id(first).zip(id(last))) {
        Some((first, last)) if last.saturating_sub(first) >= EXECUTOR_SLOTS - 1 => {
            Ok(Some(TaskUsers::new(first..=last)))
        }
        _ => Err(format!(
            "`{text}` is wrong: it must be off, or a range of at least {EXECUTOR_SLOTS} ids such as 1900000000-1900065535"
        )),
    }
}

fn parse_projects(text: &str) -> Result<BTreeMap<String, Account>, String> {
    let mut projects = BTreeMap::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (project, account) = parse_pair(part)?;
        if projects.insert(project.trim().to_owned(), Account::find(account.trim())?).is_some() {
            return Err(format!("project `{project}` is given twice"));
        }
    }
    Ok(projects)
}
