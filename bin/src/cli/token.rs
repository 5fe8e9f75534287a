//! `quorate token`: the tokens with which machines join a cluster.

use super::{Shared, kv::done};
use crate::{
    cluster::Client,
    config::values::{milliseconds, one_of, parse_period},
    failure::Failure,
    output::{self, Format, Table, time},
};
use clap::Subcommand;
use quorate_core::state::enrollment::role_name;
use quorate_maintenance::credentials::JoinToken;
use quorate_proto::{
    message,
    v2::{self, NodeRole},
};
use serde_json::{Value, json};
use std::time::Duration;

const EXAMPLES: &str = "\
A token lets any number of machines join in one role, until it expires or is revoked. Treat it as a password.

Examples:
  Create a token for executors, which is valid for an hour:
    quorate token create executor --ttl 1h
  List the tokens, and revoke one:
    quorate token list
    quorate token revoke 3f6c1a0b9d2e4f58";

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum TokenCommand {
    /// Create a token for `quorate join`, and print it
    #[command(after_help = EXAMPLES)]
    Create {
        /// `master`, `executor`, `worker` (a migration worker) or `admin` (a user with the root role)
        #[arg(value_parser = parse_role)]
        role: NodeRole,
        /// How long the token is valid [default: 24h]
        #[arg(long, value_name = "DURATION", value_parser = parse_period)]
        ttl: Option<Duration>,
    },
    /// List the tokens that are valid, without their secrets
    #[command(after_help = EXAMPLES)]
    List,
    /// Revoke a token. Machines that have already joined with it are not affected
    #[command(after_help = EXAMPLES)]
    Revoke {
        /// The token, or its ID
        token: String,
    },
}

pub(super) fn parse_role(text: &str) -> Result<NodeRole, String> {
    let roles = [NodeRole::Master, NodeRole::Executor, NodeRole::Worker, NodeRole::Admin];
    one_of(text, "role", &roles.map(|role| (role_name(role), role)))
}

pub(super) async fn create(
    cluster: &Client,
    role: NodeRole,
    ttl: Option<Duration>,
) -> Result<JoinToken, Failure> {
    let request =
        message!(v2::CreateTokenRequest { role: role.into(), lifetime_ms: ttl.map_or(0, milliseconds) });
    Ok(cluster.enrollment(|mut it| async move { it.create_token(request).await }).await?.into())
}

pub(super) async fn revoke(cluster: &Client, id: &str) -> Result<(), Failure> {
    let request = &message!(v2::RevokeTokenRequest { token: id.to_owned() });
    Ok(cluster.enrollment(|mut it| async move { it.revoke_token(request.clone()).await }).await.map(drop)?)
}

impl TokenCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;

        match self {
            Self::Create { role, ttl } => {
                let token = create(&cluster, role, ttl).await?;
                let value = json!({ "id": token.invitation.token, "role": role_name(role), "token": token.to_string() });
                done(shared.output, &value, &token.to_string())
            }
            Self::List => list(&super::node::status(&cluster).await?.tokens, shared.output),
            Self::Revoke { token } => {
                let id = token.parse::<JoinToken>().map_or(token, |it| it.invitation.token);
                revoke(&cluster, &id).await?;
                done(shared.output, &json!({ "revoked": id }), &format!("token {id} is revoked"))
            }
        }
    }
}

fn list(tokens: &[v2::JoinToken], format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        let each = |it: &v2::JoinToken| json!({ "id": it.id, "role": role_name(it.role()), "ends_wall_ms": it.ends_wall_ms });
        return output::json(&json!({ "tokens": tokens.iter().map(each).collect::<Value>() }));
    }

    let mut table = Table::new(["ID", "ROLE", "EXPIRES"]);
    for token in tokens {
        table.row([token.id.clone(), role_name(token.role()).to_owned(), time::utc(token.ends_wall_ms)]);
    }
    table.print()
}
