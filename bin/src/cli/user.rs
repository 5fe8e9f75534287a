//! `quorate user` and `quorate auth`.

use super::{Shared, credentials::new_password, kv::done};
use crate::{
    config::values::parse_bool,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{ArgAction, Subcommand};
use pb::change_users_request::Change;
use quorate_core::{key_error::KeyError, state::ROOT};
use quorate_proto::{
    etcd::{AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest},
    v1 as pb,
};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Add an administrator who authenticates with the certificate root.pem:
    quorate user add root --role root --no-password
  Add a user with a password, which is read from a prompt or from stdin:
    quorate user add ann --role operator
  Grant the user another role:
    quorate user grant ann web";

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum UserCommand {
    /// Add a user
    #[command(after_help = EXAMPLES)]
    Add {
        /// The user name; for certificate authentication, the certificate's common name
        name: String,
        /// Comma-separated roles to grant to the user
        #[arg(long = "role", value_name = "LIST", value_delimiter = ',')]
        roles: Vec<String>,
        /// Set no password, so that the user can authenticate only with a certificate
        #[arg(long)]
        no_password: bool,
    },
    /// List users; without the root role, you see only yourself
    #[command(after_help = EXAMPLES)]
    List,
    /// Change a user's password, and revoke the user's tokens
    #[command(after_help = EXAMPLES)]
    Passwd {
        /// The user name
        name: String,
        /// Remove the password
        #[arg(long)]
        no_password: bool,
    },
    /// Grant a role to a user
    #[command(after_help = EXAMPLES)]
    Grant {
        /// The user name
        name: String,
        /// The role name
        role: String,
    },
    /// Revoke a role from a user
    #[command(after_help = EXAMPLES)]
    Revoke {
        /// The user name
        name: String,
        /// The role name
        role: String,
    },
    /// Delete a user; the user's tokens and certificates immediately lose all permissions
    #[command(after_help = EXAMPLES)]
    Delete {
        /// The user name
        name: String,
    },
}

const AUTH_EXAMPLES: &str = "\
Examples:
  Add an administrator who authenticates with the certificate root.pem, and enable access control:
    quorate user add root --role root --no-password
    quorate auth enable
  Record key writes in the audit log:
    quorate auth audit-keys true";

#[derive(Debug, Subcommand)]
#[command(after_help = AUTH_EXAMPLES)]
pub(super) enum AuthCommand {
    /// Enable access control
    ///
    /// The masters then reject every request that the caller's roles do not permit. Add the users for your executors first.
    #[command(after_help = AUTH_EXAMPLES)]
    Enable,
    /// Disable access control
    ///
    /// Every client that can connect then has full access. Users and roles are kept.
    #[command(after_help = AUTH_EXAMPLES)]
    Disable,
    /// Show whether access control is enabled, and which user you are
    #[command(after_help = AUTH_EXAMPLES)]
    Status,
    /// Choose whether the audit log includes key writes
    #[command(after_help = AUTH_EXAMPLES)]
    AuditKeys {
        /// `true` to include key writes, or `false` to omit them
        #[arg(value_name = "ENABLED", action = ArgAction::Set, value_parser = parse_bool)]
        wanted: bool,
    },
}

/// Makes changes one after the other, and prints `text` when all are made.
pub(super) async fn change(
    shared: &Shared,
    changes: impl IntoIterator<Item = Change>,
    text: &str,
) -> Result<(), Failure> {
    let cluster = shared.cluster()?;
    for change in changes {
        cluster.call(pb::ChangeUsersRequest { request_id: None, change: Some(change) }).await?;
    }
    done(shared.output, &json!({ "done": text }), text)
}

impl UserCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let password = |user: &String, none| {
            Ok::<_, Failure>(pb::Password {
                user: user.clone(),
                hash: if none { String::new() } else { new_password(user)? },
            })
        };
        let grant =
            |user: &String, role| Change::GrantRole(AuthUserGrantRoleRequest { user: user.clone(), role });

        let (text, changes) = match self {
            Self::List => return list(shared).await,
            Self::Add { name, roles, no_password } => {
                let known = shared.cluster()?.users().await?;
                let is_root = known
                    .users
                    .iter()
                    .all(|user| user.name != known.caller || user.roles.iter().any(|role| role == ROOT));
                // Roles are checked first, or the user would be added without one. Only root sees all roles, and any other
                // caller is refused anyway.
                if let Some(role) = roles
                    .iter()
                    .find(|role| is_root && *role != ROOT && known.roles.iter().all(|it| it.name != **role))
                {
                    return Err(Failure::refused(KeyError::RoleNotFound.about(role).message)
                        .with_next("create the role first, with `quorate role add`"));
                }

                let add = Change::AddUser(password(&name, no_password)?);
                (
                    format!("user {name} is added"),
                    [add].into_iter().chain(roles.into_iter().map(|role| grant(&name, role))).collect(),
                )
            }
            Self::Passwd { name, no_password } => (
                format!("the password of {name} is changed"),
                vec![Change::SetPassword(password(&name, no_password)?)],
            ),
            Self::Grant { name, role } => {
                (format!("user {name} has the role {role}"), vec![grant(&name, role)])
            }
            Self::Revoke { name, role } => (
                format!("user {name} has lost the role {role}"),
                vec![Change::RevokeRole(AuthUserRevokeRoleRequest { name, role })],
            ),
            Self::Delete { name } => (format!("user {name} is deleted"), vec![Change::DeleteUser(name)]),
        };

        change(shared, changes, &text).await
    }
}

async fn list(shared: &Shared) -> Result<(), Failure> {
    let users = shared.cluster()?.users().await?.users;
    if shared.output == Format::Json {
        let each = |it: &pb::User| json!({ "name": it.name, "password": !it.password_hash.is_empty(), "roles": it.roles });
        return output::json(&json!({ "users": users.iter().map(each).collect::<Value>() }));
    }

    let mut table = Table::new(["USER", "PASSWORD", "ROLES"]);
    for user in users {
        table.row([
            user.name,
            if user.password_hash.is_empty() { "no" } else { "yes" }.to_owned(),
            user.roles.join(","),
        ]);
    }
    table.print()
}

const fn enabled(it: bool) -> &'static str {
    if it {
        "authentication is enabled"
    } else {
        "authentication is disabled: whoever is let in may do everything"
    }
}

const fn audited(keys: bool) -> &'static str {
    if keys {
        "the audit log has the changes of keys"
    } else {
        "the audit log leaves the changes of keys out"
    }
}

impl AuthCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Enable => change(shared, [Change::Enable(bytes::Bytes::new())], enabled(true)).await,
            Self::Disable => change(shared, [Change::Disable(true)], enabled(false)).await,
            Self::AuditKeys { wanted } => change(shared, [Change::AuditKeys(wanted)], audited(wanted)).await,
            Self::Status => {
                let pb::ListUsersReply { settings, caller, .. } = shared.cluster()?.users().await?;
                let settings = settings.unwrap_or_default();
                let you = if caller.is_empty() { "not logged in" } else { &caller };
                let text = format!(
                    "{}\n{}\nyou are {}",
                    enabled(settings.enabled),
                    audited(settings.audits_keys),
                    you.escape_debug()
                );

                done(
                    shared.output,
                    &json!({ "enabled": settings.enabled, "audits_keys": settings.audits_keys, "user": caller }),
                    &text,
                )
            }
        }
    }
}
