//! `quorate application`: calls the state machine that a user has built into the masters.

use super::{Shared, kv::read_value};
use crate::{
    config::encoding,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use quorate_proto::{
    message,
    v2::{self, application_reply::Outcome},
};
use serde_json::{Value, json, value::RawValue};
use std::ffi::OsString;

const EXAMPLES: &str = "\
Examples:
  Show which application the cluster runs, and which version each master has:
    quorate application status
  Send a command and a query, in the JSON that your application defines:
    quorate application call '{\"deposit\": {\"account\": \"alice\", \"amount\": 100}}'
    quorate application query '{\"balance\": \"alice\"}'";

/// The subcommands of `quorate application`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ApplicationCommand {
    /// Show the application's version, the version of each master, and any events that fail
    #[command(after_help = EXAMPLES)]
    Status,
    /// Apply a command, and print the reply as JSON
    #[command(after_help = EXAMPLES)]
    Call {
        /// The command as JSON, or `-` to read it from stdin
        #[arg(value_name = "JSON", allow_negative_numbers = true)]
        command: OsString,
    },
    /// Send a query, and print the answer as JSON
    #[command(after_help = EXAMPLES)]
    Query {
        /// The query as JSON, or `-` to read it from stdin
        #[arg(value_name = "JSON", allow_negative_numbers = true)]
        query: OsString,
    },
}

impl ApplicationCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let reply = match self {
            Self::Status => {
                let status = shared.cluster()?.call_v2(v2::ApplicationStatusRequest::default()).await?;
                return print_status(&status, shared.output);
            }
            Self::Call { command } => {
                let request =
                    message!(v2::CallApplicationRequest { command: read_json("command", command)? });
                shared.cluster()?.call_v2(request).await?
            }
            Self::Query { query } => {
                let request = message!(v2::QueryApplicationRequest { query: read_json("query", query)? });
                shared.cluster()?.call_v2(request).await?
            }
        };
        output::line(&accepted(reply)?)
    }
}

fn read_json(what: &str, argument: OsString) -> Result<String, Failure> {
    let text = encoding::decode(&read_value(argument)?)
        .map_err(|why| Failure::usage(format!("the {what}: {why}")))?;
    checked_json(what, &text)
}

pub(super) fn checked_json(what: &str, text: &str) -> Result<String, Failure> {
    let json = serde_json::from_str::<&RawValue>(text).map_err(|error| {
        Failure::usage(format!("the {what} is not JSON: {error}")).with_next(
            "put it in single quotes for the shell; a plain word needs double quotes too, as in '\"reset\"'",
        )
    })?;
    Ok(json.get().to_owned())
}

/// The JSON of a reply. A rejection is a failure.
pub(super) fn accepted(reply: v2::ApplicationReply) -> Result<String, Failure> {
    match reply.outcome {
        Some(Outcome::Reply(json)) => Ok(json),
        Some(Outcome::Rejection(json)) => {
            let failure = Failure::refused(format!("the application rejected the request: {json}"));
            Err(Failure { rejection: Some(json), ..failure })
        }
        _ => Err(Failure::refused("the response has neither a reply nor a rejection")),
    }
}

fn status_json(status: &v2::ApplicationStatus) -> Value {
    let masters = status.masters.iter().map(|master| {
        let application = master.application.as_ref();
        json!({ "node": master.node, "name": application.map(|it| &it.name), "version": application.map(|it| it.version) })
    });
    let failing = status.failing.iter().map(|it| json!({ "event": it.key, "failure": it.failure }));

    json!({
        "name": status.running.as_ref().map(|it| &it.name),
        "version": status.running.as_ref().map(|it| it.version),
        "masters": masters.collect::<Value>(),
        "timers": status.timers,
        "failing": failing.collect::<Value>(),
        "upgrade_failure": Some(&status.upgrade_failure).filter(|it| !it.is_empty()),
    })
}

/// Whether all masters that the leader has heard from have a newer version than the cluster.
fn awaits_silent_member(status: &v2::ApplicationStatus) -> bool {
    let versions = status.masters.iter().map(|master| master.application.as_ref().map(|it| it.version));
    versions.min().flatten() > status.running.as_ref().map(|it| it.version)
}

fn print_status(status: &v2::ApplicationStatus, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&status_json(status));
    }

    let mut lines = vec![status.running.as_ref().map_or_else(
        || "the cluster runs no application".to_owned(),
        |it| format!("application {}, version {}; timers and leases: {}", it.name, it.version, status.timers),
    )];
    if !status.upgrade_failure.is_empty() {
        lines.push(format!("the next version cannot start: {}", status.upgrade_failure));
    } else if awaits_silent_member(status) {
        lines.push(
            "the next version waits until all members have answered: see `quorate member list`".to_owned(),
        );
    }
    lines.extend(status.failing.iter().map(|it| format!("the event {} fails: {}", it.key, it.failure)));
    lines.iter().try_for_each(|line| output::line(&output::harmless(line)))?;

    let mut table = Table::new(["MASTER", "APPLICATION", "VERSION"]);
    for master in &status.masters {
        let (name, version) = master
            .application
            .as_ref()
            .map_or(("none", String::new()), |it| (&it.name, it.version.to_string()));
        table.row([master.node.to_string(), name.to_owned(), version]);
    }
    if status.masters.is_empty() { Ok(()) } else { table.print() }
}
