//! `quorate status`: the status of each master.

use super::Shared;
use crate::{
    cluster::{Client, is_ready},
    failure::{Failure, Kind},
    output::{self, Format, Table, records},
};
use clap::Args;
use futures::future::join_all;
use quorate_net::ClientError;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  Show the status of all masters:
    quorate status
  Get one master's status as JSON:
    quorate status --only -o json --endpoints 127.0.0.1:7701
  Run a readiness probe against one master:
    quorate status --check --timeout 1s --endpoints 127.0.0.1:7701

Exit codes with --check:
  0  All masters in --endpoints are ready to serve requests
  1  A master responded but is not ready; the error gives the reason
  2  Usage error
  3  A master did not respond";

/// Shows what each master says of itself, from its own state.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct StatusArgs {
    /// Query only the masters in --endpoints, instead of all masters
    #[arg(long)]
    only: bool,
    /// Query only the masters in --endpoints, and exit with code 0 only if all are ready
    #[arg(long)]
    check: bool,
}

/// The answer of one endpoint.
pub(super) struct Answer {
    pub(super) endpoint: String,
    pub(super) status: Result<pb::StatusReply, Failure>,
}

/// The answers of the given endpoints and of the other masters that they know, sorted by node id.
pub(super) async fn ask_everybody(cluster: &Client) -> Vec<Answer> {
    let named = cluster.endpoints();
    let mut answers = ask(cluster, named.clone()).await;
    if answers.iter().all(|answer| answer.status.is_err()) {
        return answers;
    }

    // Without a leader, only the members that a master knows by itself can be listed before the timeout.
    let has_leader =
        answers.iter().any(|answer| answer.status.as_ref().is_ok_and(|status| status.leader != 0));
    let members = if has_leader { cluster.members().await } else { cluster.known_members().await };
    let others = members_or_note(members);
    let known =
        |id| answers.iter().any(|answer| answer.status.as_ref().is_ok_and(|status| status.node == id));
    let others = others.into_iter().filter(|member| !known(member.id)).map(|member| member.client_address);
    let others = others.filter(|address| !named.contains(address)).collect();

    answers.extend(ask(cluster, others).await);
    answers.sort_by_key(|answer| answer.status.as_ref().map_or(u64::MAX, |status| status.node));
    answers
}

/// The members in a reply. Without one, the named endpoints are still worth asking, but must not pass for the whole cluster.
pub(super) fn members_or_note(reply: Result<pb::ListMembersReply, ClientError>) -> Vec<pb::Member> {
    match reply {
        Ok(reply) => reply.members,
        Err(error) => {
            let why = output::harmless(&error.to_string());
            output::note(&format!(
                "note: only the named endpoints are asked; the members are not known: {why}"
            ));
            Vec::new()
        }
    }
}

impl StatusArgs {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let answers = if self.only || self.check {
            let mut answers = ask(&cluster, cluster.endpoints()).await;
            answers.sort_by_key(|answer| answer.status.as_ref().map_or(u64::MAX, |status| status.node));
            answers
        } else {
            ask_everybody(&cluster).await
        };

        let reached = answers.iter().any(|answer| answer.status.is_ok());
        let printed = if shared.output == Format::Json {
            output::json(&json!({ "masters": answers.iter().map(to_json).collect::<Vec<Value>>() }))
        } else {
            print_table(&answers)
        };

        if self.check {
            // This comes before errors of printing: the exit code must be right even if nobody reads the output.
            answers.iter().try_for_each(check)?;
        }
        printed?;

        if self.check {
            return Ok(());
        }
        match answers.into_iter().find_map(|answer| answer.status.err()).filter(|_| !reached) {
            Some(failure) => Err(failure),
            None => Ok(()),
        }
    }
}

/// Fails, with the reason, unless the master has answered and is ready.
fn check(answer: &Answer) -> Result<(), Failure> {
    let status = answer.status.as_ref().map_err(Failure::clone)?;
    if is_ready(status) {
        return Ok(());
    }

    let why = match status.alarms.join("; ") {
        alarms if !alarms.is_empty() => alarms,
        _ => format!("it knows no leader in term {}", status.term),
    };
    Err(Failure::refused(format!("master {} at {} is not ready: {why}", status.node, answer.endpoint)))
}

async fn ask(cluster: &Client, endpoints: Vec<String>) -> Vec<Answer> {
    join_all(endpoints.into_iter().map(async |endpoint| {
        let status = cluster.status(&endpoint).await.map_err(Failure::from);
        Answer { endpoint, status }
    }))
    .await
}

fn to_json(answer: &Answer) -> Value {
    match &answer.status {
        Ok(status) => records::status(&answer.endpoint, status),
        Err(failure) => {
            json!({ "endpoint": answer.endpoint, "error": failure.message, "kind": failure.kind.name() })
        }
    }
}

fn print_table(answers: &[Answer]) -> Result<(), Failure> {
    let mut table = Table::new([
        "NODE",
        "ENDPOINT",
        "ROLE",
        "TERM",
        "LEADER",
        "COMMIT",
        "APPLIED",
        "EXECUTORS",
        "JOBS",
        "KEYS",
        "ALARMS",
    ]);
    for answer in answers {
        let endpoint = answer.endpoint.clone();
        match &answer.status {
            Ok(status) => table.row([
                status.node.to_string(),
                endpoint,
                records::role(status.role).to_owned(),
                status.term.to_string(),
                if status.leader == 0 { "none".to_owned() } else { status.leader.to_string() },
                status.commit_index.to_string(),
                status.applied_index.to_string(),
                status.executors.to_string(),
                status.jobs.to_string(),
                status.keys.to_string(),
                status.alarms.join("; "),
            ]),
            Err(failure) => {
                let word = if failure.kind == Kind::Unreachable { "unreachable" } else { "failed" };
                let dash = || "-".to_owned();
                let node = dash();
                let role = word.to_owned();
                let message = failure.message.clone();
                table.row([
                    node,
                    endpoint,
                    role,
                    dash(),
                    dash(),
                    dash(),
                    dash(),
                    dash(),
                    dash(),
                    dash(),
                    message,
                ]);
            }
        }
    }
    table.print()
}
