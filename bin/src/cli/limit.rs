//! `quorate limit`: how much each user and each address may take.

use super::{Shared, user::change};
use crate::{
    config::values::parse_size,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{ArgGroup, Args, Subcommand};
use pb::{change_users_request::Change, new_limits::Of};
use quorate_net::limits::{CLIENT_MEMORY, CLIENTS_MEMORY};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
A value of 0 means unlimited. Session and executor limits apply to the whole cluster. All other limits apply to each master separately. \
Users with the root role are subject only to connection limits and to limits set with user=NAME.

Examples:
  Set the default limits for every user:
    quorate limit set users --requests 2000 --bytes 16MiB --watches 1000
  Give the user web a higher request rate:
    quorate limit set user=web --requests 10000
  Limit the number of connections from each client IP address:
    quorate limit set addresses --connections 500";

const NAMES: [&str; 7] = ["requests", "bytes", "watches", "sessions", "executors", "connections", "memory"];

#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum LimitCommand {
    /// Show all limits
    #[command(after_help = EXAMPLES)]
    Show,
    /// Set the specified limits, and leave the others unchanged
    #[command(after_help = EXAMPLES)]
    Set(SetArgs),
    /// Remove limits. If you remove one user's limits, the default limits (scope `users`) apply to that user again
    #[command(after_help = EXAMPLES)]
    Clear {
        /// Scope of the limits: `users` for every user, `addresses` for every client IP address, or `user=NAME` for one user
        #[arg(value_parser = whose)]
        whose: Of,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").args(NAMES).required(true).multiple(true))]
pub(super) struct SetArgs {
    /// Scope of the limits: `users` for every user, `addresses` for every client IP address, or `user=NAME` for one user
    #[arg(value_parser = whose)]
    whose: Of,
    /// Maximum requests per second
    #[arg(long, value_name = "NUMBER")]
    requests: Option<u64>,
    /// Maximum request and response bytes per second
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| size(text, 1024))]
    bytes: Option<u64>,
    /// Maximum number of key watches
    #[arg(long, value_name = "NUMBER")]
    watches: Option<u64>,
    /// Maximum number of open sessions. A client opens a session so that the masters can detect its retried writes
    #[arg(long, value_name = "NUMBER")]
    sessions: Option<u64>,
    /// Maximum number of registered executors
    #[arg(long, value_name = "NUMBER")]
    executors: Option<u64>,
    /// Maximum number of open connections. Applies only to `addresses`
    #[arg(long, value_name = "NUMBER")]
    connections: Option<u64>,
    /// Maximum memory for pending requests and unread responses. 0 selects the default of 256MiB
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| size(text, CLIENTS_MEMORY.1 as u64))]
    memory: Option<u64>,
}

fn size(text: &str, least: u64) -> Result<u64, String> {
    match if text.trim() == "0" { 0 } else { parse_size(text)? } {
        bytes if (1..least).contains(&bytes) => {
            Err(format!("this limit is too low for most requests: it must be at least {least} bytes, or 0"))
        }
        bytes => Ok(bytes),
    }
}

fn whose(text: &str) -> Result<Of, String> {
    match text.strip_prefix("user=") {
        Some(name) => Ok(Of::User(name.to_owned())),
        None if text.eq_ignore_ascii_case("users") => Ok(Of::EachUser(true)),
        None if text.eq_ignore_ascii_case("addresses") => Ok(Of::EachAddress(true)),
        None => Err("write users, addresses, or user=NAME".to_owned()),
    }
}

fn label(of: &Of) -> String {
    match of {
        Of::User(name) => format!("user={name}"),
        Of::EachUser(_) => "users".to_owned(),
        Of::EachAddress(_) => "addresses".to_owned(),
    }
}

/// All limits. The first are those for each user, from which a user without limits of its own starts.
async fn all(shared: &Shared) -> Result<Vec<(Of, pb::Limits)>, Failure> {
    let listed = shared.cluster()?.users().await?;
    let settings = listed.settings.unwrap_or_default();
    let of_each = [
        (Of::EachUser(true), settings.user_limits.unwrap_or_default()),
        (Of::EachAddress(true), settings.address_limits.unwrap_or_default()),
    ];
    Ok(of_each
        .into_iter()
        .chain(listed.users.into_iter().filter_map(|user| Some((Of::User(user.name), user.limits?))))
        .collect())
}

impl LimitCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let (of, limits) = match self {
            Self::Show => return show(&all(shared).await?, shared.output),
            Self::Clear { whose } => (whose, None),
            Self::Set(new) => {
                let all = all(shared).await?;
                let (_, old) = all.iter().find(|(of, _)| *of == new.whose).unwrap_or(&all[0]);
                let limits = pb::Limits {
                    requests: new.requests.unwrap_or(old.requests),
                    bytes: new.bytes.unwrap_or(old.bytes),
                    watches: new.watches.unwrap_or(old.watches),
                    sessions: new.sessions.unwrap_or(old.sessions),
                    executors: new.executors.unwrap_or(old.executors),
                    connections: new.connections.unwrap_or(old.connections),
                    memory: new.memory.unwrap_or(old.memory),
                };
                (new.whose, Some(limits))
            }
        };

        let text =
            format!("the limits of {} are {}", label(&of), if limits.is_some() { "set" } else { "removed" });
        change(shared, [Change::Limit(pb::NewLimits { of: Some(of), limits })], &text).await
    }
}

fn show(all: &[(Of, pb::Limits)], format: Format) -> Result<(), Failure> {
    let numbers = |it: &pb::Limits| {
        [
            it.requests,
            it.bytes,
            it.watches,
            it.sessions,
            it.executors,
            it.connections,
            if it.memory == 0 { CLIENT_MEMORY as u64 } else { it.memory },
        ]
    };

    if format == Format::Json {
        let each = all
            .iter()
            .map(|(of, limits)| (label(of), NAMES.into_iter().zip(numbers(limits)).collect::<Value>()));
        return output::json(&json!({ "limits": each.collect::<Value>() }));
    }

    let mut table = Table::new([
        "OF",
        "REQUESTS/S",
        "BYTES/S",
        "WATCHES",
        "SESSIONS",
        "EXECUTORS",
        "CONNECTIONS",
        "MEMORY",
    ]);
    for (of, limits) in all {
        let [requests, bytes, watches, sessions, executors, connections, memory] =
            numbers(limits).map(|number| if number == 0 { "-".to_owned() } else { number.to_string() });
        table.row([label(of), requests, bytes, watches, sessions, executors, connections, memory]);
    }
    table.print()
}
