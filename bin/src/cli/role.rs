//! `quorate role`: rights by the names of their areas. Single keys and other ranges are granted with `etcdctl role`.

use super::{Shared, user::change};
use crate::{
    config::values::one_of,
    failure::Failure,
    output::{self, Format, Table},
};
use bytes::Bytes;
use clap::{Args, Subcommand};
use pb::change_users_request::Change;
use quorate_core::{
    state::{Area, ROOT},
    types::JobId,
};
use quorate_proto::{
    etcd::{
        AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, Permission, RangeRequest, UNBOUNDED,
        permission::Type, prefix_end,
    },
    v1 as pb,
};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Add a role:
    quorate role add web
  Give the role access to the keys under web/, and to the jobs whose IDs start with web-:
    quorate role grant web readwrite keys web/
    quorate role grant web readwrite jobs web-
  Allow the role to run jobs in the project web:
    quorate role grant web read projects web
  Allow the role to list executors:
    quorate role grant web read executors
  Restrict executors with the role edge to these labels, and to the jobs of the project web:
    quorate role grant edge write agents label:pool=edge
    quorate role grant edge write agents 'label:zone=*'
    quorate role grant edge write agents project:web";

/// The beginning of the keys of projects. The right to read one lets a job name that project.
const PROJECTS: &str = "/_frame/projects/";
/// No record has this prefix. The permission to read it allows `simulate --cluster`.
const SIMULATIONS: &str = "/_frame/simulations/";
/// The records of a user's application. Reading them allows its queries, and writing them allows its commands.
const APPLICATION: &str = "/_frame/application/";
/// No record has this prefix. The permission to read it allows encrypted backups.
const BACKUPS: &str = "/_frame/backups/";
const MODES: [(&str, Type); 3] =
    [("read", Type::Read), ("write", Type::Write), ("readwrite", Type::Readwrite)];

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum RoleCommand {
    /// Add a role with no permissions
    #[command(after_help = EXAMPLES)]
    Add {
        /// The role name
        name: String,
    },
    /// List roles and their permissions; without the root role, you see only your own
    #[command(after_help = EXAMPLES)]
    List,
    /// Grant a permission to a role
    ///
    /// The new permission replaces any permission that the role has for the same area and prefix.
    #[command(after_help = EXAMPLES)]
    Grant {
        /// The role name
        name: String,
        /// `read`, `write` or `readwrite`; write permission does not imply read permission
        #[arg(value_parser = |text: &str| one_of(text, "mode", &MODES))]
        mode: Type,
        #[command(flatten)]
        things: Things,
    },
    /// Revoke a permission from a role
    #[command(after_help = EXAMPLES)]
    Revoke {
        /// The role name
        name: String,
        #[command(flatten)]
        things: Things,
    },
    /// Delete a role, and revoke it from all users
    #[command(after_help = EXAMPLES)]
    Delete {
        /// The role name
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Things {
    /// One of keys, jobs, projects, executors, agents (to register as an executor), members, collections, timestamps, configuration, sources, workers (to register as a migration worker), simulations, application or backups
    area: String,
    /// Restricts the permission to part of the area. For keys, jobs and workers, give a name prefix. For projects, give a project name. For agents, give `label:NAME=VALUE` or `project:NAME`, optionally ending with `*`
    prefix: Option<String>,
}

impl Things {
    /// The first key and the end of the range that stands for this area and prefix.
    fn range(self) -> Result<(Bytes, Bytes), Failure> {
        if self.area.trim().eq_ignore_ascii_case("projects") {
            return project_range(self.prefix);
        }

        let undivided = [("simulations", SIMULATIONS), ("application", APPLICATION), ("backups", BACKUPS)];
        if let Some((_, key)) = undivided.into_iter().find(|it| self.area.trim().eq_ignore_ascii_case(it.0)) {
            return match self.prefix {
                None => Ok((key.into(), prefix_end(key.as_bytes()))),
                Some(prefix) => Err(takes_no_prefix(&prefix)),
            };
        }

        let areas: Vec<_> = [("keys", None), ("projects", None)]
            .into_iter()
            .chain(Area::ALL.map(|(name, area)| (name, Some(area))))
            .chain([("simulations", None), ("application", None), ("backups", None)])
            .collect();
        let prefix = match (one_of(&self.area, "area", &areas).map_err(Failure::usage)?, self.prefix) {
            // An empty prefix, as from a shell variable that is not set, must not mean everything.
            (_, Some(prefix)) if prefix.is_empty() => {
                return Err(Failure::usage("the prefix is empty: leave it out to name all"));
            }
            (None, prefix) => prefix.unwrap_or_default().into(),
            (Some(area @ (Area::Jobs | Area::Workers)), Some(prefix)) => area.key(&prefix),
            (Some(Area::Agents), Some(claim)) => return claim_range(&claim),
            (Some(area), None) => area.key(""),
            (Some(_), Some(prefix)) => return Err(takes_no_prefix(&prefix)),
        };

        let range = RangeRequest::prefix(prefix);
        Ok((range.key, range.range_end))
    }
}

fn takes_no_prefix(prefix: &str) -> Failure {
    Failure::usage(format!(
        "the prefix is `{prefix}`: only keys, jobs, projects, agents and workers have one"
    ))
}

/// The range that stands for one project, or for all. A name is no prefix: the right to `web` must not open `web-admin`.
fn project_range(name: Option<String>) -> Result<(Bytes, Bytes), Failure> {
    match name {
        None => Ok((PROJECTS.into(), prefix_end(PROJECTS.as_bytes()))),
        Some(name) if JobId::parse(&name).is_some() => Ok((format!("{PROJECTS}{name}").into(), Bytes::new())),
        Some(name) => {
            Err(Failure::usage(format!("`{name}` is no name of a project: leave it out to name all")))
        }
    }
}

/// The range that stands for a label or a project of executors, or for all that begin so if it ends with `*`.
fn claim_range(claim: &str) -> Result<(Bytes, Bytes), Failure> {
    let is_whole = match claim.split_once(':') {
        Some(("label", label)) => label.contains('=') || label.ends_with('*'),
        Some(("project", project)) => !project.is_empty(),
        _ => false,
    };
    if !is_whole {
        return Err(Failure::usage(format!("`{claim}` is wrong: write label:NAME=VALUE or project:NAME")));
    }

    let key = Area::Agents.key(claim.strip_suffix('*').unwrap_or(claim));
    let end = if claim.ends_with('*') { prefix_end(&key) } else { Bytes::new() };
    Ok((key, end))
}

/// Describes a range of keys in words, by its area if it has one.
fn things(key: &[u8], end: &[u8]) -> String {
    let in_area =
        Area::ALL.iter().find_map(|(name, area)| Some((*name, key.strip_prefix(&area.key("")[..])?)));
    let (area, rest) = in_area.unwrap_or(("keys", key));

    match end {
        [] if area == "agents" => format!("agents with {}", output::word(rest)),
        [] if let Some(name) = key.strip_prefix(PROJECTS.as_bytes()) => {
            format!("the project {}", output::word(name))
        }
        [] => format!("the key {}", output::word(key)),
        [0] if *key <= UNBOUNDED => "all keys".to_owned(),
        [0] => format!("keys from {} on", output::word(key)),
        _ if *end != prefix_end(key) => {
            format!("keys from {} up to {}", output::word(key), output::word(end))
        }
        _ if key == SIMULATIONS.as_bytes() => "simulations".to_owned(),
        _ if key == BACKUPS.as_bytes() => "backups".to_owned(),
        _ if key == APPLICATION.as_bytes() => "the application".to_owned(),
        _ if rest.is_empty() => format!("all {area}"),
        _ => format!("{area} that begin with {}", output::word(rest)),
    }
}

fn right(it: &Permission) -> String {
    format!(
        "{} {}",
        ["read", "write", "read and write"][it.perm_type() as usize],
        things(&it.key, &it.range_end)
    )
}

impl RoleCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let (text, asked) = match self {
            Self::List => return list(shared).await,
            Self::Add { name } => (format!("role {name} is added"), Change::AddRole(name)),
            Self::Delete { name } => (format!("role {name} is deleted"), Change::DeleteRole(name)),
            Self::Grant { name, mode, things } => {
                let new = things.range().map(|(key, range_end)| Permission {
                    perm_type: mode.into(),
                    key,
                    range_end,
                })?;
                (
                    format!("role {name} may {}", right(&new)),
                    Change::Grant(AuthRoleGrantPermissionRequest { name, perm: Some(new) }),
                )
            }
            Self::Revoke { name: role, things: named } => {
                let (key, range_end) = named.range()?;
                let text = format!("role {role} has lost its right to {}", things(&key, &range_end));
                (text, Change::Revoke(AuthRoleRevokePermissionRequest { role, key, range_end }))
            }
        };

        change(shared, [asked], &text).await
    }
}

async fn list(shared: &Shared) -> Result<(), Failure> {
    let roles = shared.cluster()?.users().await?.roles;
    let rights = |role: &pb::UserRole| match &role.permissions[..] {
        _ if role.name == ROOT => vec!["do everything".to_owned()],
        [] if shared.output == Format::Table => vec!["do nothing".to_owned()],
        all => all.iter().map(right).collect(),
    };

    if shared.output == Format::Json {
        return output::json(
            &json!({ "roles": roles.iter().map(|it| json!({ "name": it.name, "rights": rights(it) })).collect::<Value>() }),
        );
    }

    let mut table = Table::new(["ROLE", "MAY"]);
    for role in &roles {
        rights(role).into_iter().for_each(|right| table.row([role.name.clone(), right]));
    }
    table.print()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::state::RecordId;

    #[test]
    fn the_right_to_a_project_is_that_to_its_key_alone() {
        let range = |name: &str| Things { area: "projects".into(), prefix: Some(name.into()) }.range().ok();

        assert_eq!(range("web"), Some((RecordId::Project("web".into()).public_key(), Bytes::new())));
        assert_eq!(range(""), None);
    }
}
