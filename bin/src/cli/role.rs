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
  Let it read and write the keys under web/, and run the jobs whose ids begin with web-:
    quorate role grant web readwrite keys web/
    quorate role grant web readwrite jobs web-
  Let its jobs name the project web:
    quorate role grant web read projects web
  Let it see all executors:
    quorate role grant web read executors
  Let the executors of the role edge have these labels and no others, and get only the jobs of the project web:
    quorate role grant edge write agents label:pool=edge
    quorate role grant edge write agents 'label:zone=*'
    quorate role grant edge write agents project:web";

/// The beginning of the keys of projects. The right to read one lets a job name that project.
const PROJECTS: &str = "/_frame/projects/";
/// No record has this prefix. The permission to read it allows `simulate --cluster`.
const SIMULATIONS: &str = "/_frame/simulations/";
const MODES: [(&str, Type); 3] =
    [("read", Type::Read), ("write", Type::Write), ("readwrite", Type::Readwrite)];

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum RoleCommand {
    /// Add a role without rights
    #[command(after_help = EXAMPLES)]
    Add {
        /// Its name
        name: String,
    },
    /// List the roles with their rights; without the role root, only your own
    #[command(after_help = EXAMPLES)]
    List,
    /// Give a role a right, in the place of one that it has to the same things
    #[command(after_help = EXAMPLES)]
    Grant {
        /// Its name
        name: String,
        /// read, write or readwrite
        #[arg(value_parser = |text: &str| one_of(text, "mode", &MODES))]
        mode: Type,
        #[command(flatten)]
        things: Things,
    },
    /// Take a right from a role
    #[command(after_help = EXAMPLES)]
    Revoke {
        /// Its name
        name: String,
        #[command(flatten)]
        things: Things,
    },
    /// Delete a role, and take it from its users
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Its name
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Things {
    /// keys, jobs, projects, executors, agents (to be an executor), members, collections, timestamps, configuration, sources, workers (to be one), or simulations
    area: String,
    /// Only the keys, jobs or workers that begin with this; one project; for agents, label:NAME=VALUE or project:NAME, which may end with *
    prefix: Option<String>,
}

impl Things {
    /// The first key and the end of the range that stands for this area and prefix.
    fn range(self) -> Result<(Bytes, Bytes), Failure> {
        if self.area.trim().eq_ignore_ascii_case("projects") {
            return project_range(self.prefix);
        }

        if self.area.trim().eq_ignore_ascii_case("simulations") {
            return match self.prefix {
                None => Ok((SIMULATIONS.into(), prefix_end(SIMULATIONS.as_bytes()))),
                Some(prefix) => Err(takes_no_prefix(&prefix)),
            };
        }

        let areas: Vec<_> = [("keys", None), ("projects", None)]
            .into_iter()
            .chain(Area::ALL.map(|(name, area)| (name, Some(area))))
            .chain([("simulations", None)])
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
    use quorate_core::state::RecordKey;

    #[test]
    fn the_right_to_a_project_is_that_to_its_key_alone() {
        let range = |name: &str| Things { area: "projects".into(), prefix: Some(name.into()) }.range().ok();

        assert_eq!(range("web"), Some((RecordKey::Project("web".into()).public_key(), Bytes::new())));
        assert_eq!(range(""), None);
    }
}
