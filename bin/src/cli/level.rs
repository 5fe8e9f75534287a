//! `quorate level`: the feature level, which says what formats the cluster may write.

use super::{
    Shared,
    status::{Answer, ask_everybody},
};
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const EXAMPLES: &str = "\
The feature level is a number that determines which features and data formats a cluster uses. A cluster runs at the highest level that the binaries of all its masters support. Upgrade the masters one at a time, in any \
order. The level rises automatically after the last master is upgraded. Until then, you can downgrade any master.

Examples:
  Show the level of the cluster and of each master's binary and data:
    quorate level show
  Hold the cluster at level 10 before an upgrade, so that you can still downgrade:
    quorate level hold 10
  Lower the level from 10 to 9, before you downgrade the binaries one at a time:
    quorate level hold 9
  Remove the hold, so that the level can rise:
    quorate level release";

/// How often to check whether the masters have followed.
const POLL: Duration = Duration::from_millis(200);

/// The subcommands of `quorate level`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum LevelCommand {
    /// Show the cluster's feature level (the version of its features and data formats). For each master, show which levels its binary supports and which level its data requires
    #[command(after_help = EXAMPLES)]
    Show,
    /// Limit the cluster to a feature level (a version of its features and data formats), and wait up to --timeout until every master's data is compatible with that level
    #[command(after_help = EXAMPLES)]
    Hold(Level),
    /// Remove the limit that `level hold` set, so that the cluster moves to the highest feature level (version of its features and data formats) that all masters support
    #[command(after_help = EXAMPLES)]
    Release,
}

/// A level.
#[derive(Debug, Args)]
pub(super) struct Level {
    /// Highest feature level that the cluster may use
    #[arg(value_name = "LEVEL", value_parser = clap::value_parser!(u32).range(1..))]
    level: u32,
}

impl LevelCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        match self {
            Self::Show => {}
            Self::Hold(Level { level }) => {
                cluster.hold_level(Some(level)).await?;
                return wait_until_followed(&cluster, shared, level).await;
            }
            Self::Release => _ = cluster.hold_level(None).await?,
        }

        let held_at = cluster.level().await?.most;
        print(held_at, &ask_everybody(&cluster).await, shared.output)
    }
}

/// Waits until the data of every master can be read at this level.
async fn wait_until_followed(cluster: &Client, shared: &Shared, level: u32) -> Result<(), Failure> {
    let until = Instant::now() + shared.timeout;
    let mut held_by = None;

    loop {
        let behind = match cluster.members().await {
            Ok(reply) => {
                let answers = ask_everybody(cluster).await;
                match behind(&reply.members, &answers, level, &mut held_by) {
                    None => return print(level, &answers, shared.output),
                    Some(behind) => behind,
                }
            }
            Err(error) => format!("the member list is unavailable ({error})"),
        };

        if Instant::now() >= until {
            return Err(Failure::refused(format!("the cluster is held at level {level}, but {behind}"))
                .with_next(
                    "wait for the master or repair it, and run this command again before you replace any binary",
                ));
        }
        sleep(POLL).await;
    }
}

/// Describes the first member that has not followed yet. `held_by` is an index at or after the entry that holds the level: a
/// master that has not applied so far may still have entries of a higher level to apply.
fn behind(
    members: &[pb::Member],
    answers: &[Answer],
    level: u32,
    held_by: &mut Option<u64>,
) -> Option<String> {
    let status = |id: u64| {
        answers.iter().find_map(|answer| answer.status.as_ref().ok().filter(|status| status.node == id))
    };
    if let Some(silent) = members.iter().find(|member| status(member.id).is_none()) {
        return Some(format!("master {} at {} does not answer", silent.id, silent.client_address));
    }

    let all = || members.iter().filter_map(|member| status(member.id));
    let held_by = *held_by.get_or_insert_with(|| all().map(|it| it.applied_index).max().unwrap_or(0));
    let late =
        all().find(|it| it.applied_index < held_by || it.feature_level > level || it.data_level > level)?;
    let node = late.node;
    if late.applied_index < held_by || late.feature_level > level {
        return Some(format!(
            "master {node} is at level {}, and has applied {} of {held_by} entries",
            late.feature_level, late.applied_index
        ));
    }
    Some(format!(
        "the data of master {node} needs level {} until it has written a snapshot, which takes long for a large state",
        late.data_level
    ))
}

/// Prints the level of the cluster and of each master. `held_at` is 0 if the level may rise.
fn print(held_at: u32, answers: &[Answer], format: Format) -> Result<(), Failure> {
    let statuses = || answers.iter().filter_map(|answer| answer.status.as_ref().ok());
    let level = statuses().map(|status| status.feature_level).max().unwrap_or(0);
    if format == Format::Json {
        let masters: Vec<Value> = answers.iter().map(to_json).collect();
        return output::json(
            &json!({ "level": level, "held_at": (held_at > 0).then_some(held_at), "masters": masters }),
        );
    }

    let may = if held_at == 0 { "it may rise".to_owned() } else { format!("held at {held_at}") };
    output::line(&format!("The cluster is at feature level {level}; {may}."))?;
    let mut table = Table::new(["NODE", "ENDPOINT", "VERSION", "LEVEL", "PROGRAM KNOWS", "DATA NEEDS"]);
    for answer in answers {
        table.row(match &answer.status {
            Ok(status) => row(&answer.endpoint, status),
            Err(failure) => {
                let dash = || "-".to_owned();
                [dash(), answer.endpoint.clone(), failure.message.clone(), dash(), dash(), dash()]
            }
        });
    }
    table.print()
}

fn row(endpoint: &str, status: &pb::StatusReply) -> [String; 6] {
    [
        status.node.to_string(),
        endpoint.to_owned(),
        status.version.clone(),
        status.feature_level.to_string(),
        status.program_level.to_string(),
        status.data_level.to_string(),
    ]
}

fn to_json(answer: &Answer) -> Value {
    match &answer.status {
        Ok(status) => json!({
            "node": status.node, "endpoint": answer.endpoint, "version": status.version,
            "level": status.feature_level, "program_level": status.program_level,
            "data_level": status.data_level,
        }),
        Err(failure) => json!({ "endpoint": answer.endpoint, "error": failure.message }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> pb::Member {
        pb::Member { id, client_address: format!("h{id}:1"), ..pb::Member::default() }
    }

    fn answer(node: u64, applied_index: u64, feature_level: u32, data_level: u32) -> Answer {
        let status = pb::StatusReply { node, applied_index, feature_level, data_level, ..Default::default() };
        Answer { endpoint: format!("h{node}:1"), status: Ok(status) }
    }

    #[test]
    fn a_level_is_reached_when_every_member_has_applied_it_and_needs_no_higher_one() {
        let members = [member(1), member(2)];
        let mut held_by = None;
        // The second one has not applied the entry that raised the level, so it reports the old one.
        let lags = [answer(1, 30, 1, 1), answer(2, 8, 1, 1)];
        let said = behind(&members, &lags, 1, &mut held_by).unwrap_or_default();
        assert!(said.contains("master 2") && said.contains("applied 8 of 30"), "{said}");
        let needs = [answer(1, 31, 1, 1), answer(2, 31, 1, 2)];
        assert!(behind(&members, &needs, 1, &mut held_by).is_some_and(|said| said.contains("needs level 2")));
        let silent = [answer(1, 31, 1, 1)];
        assert!(behind(&members, &silent, 1, &mut held_by).is_some_and(|said| said.contains("h2:1")));
        // Masters that are not members do not matter.
        let all = [answer(1, 31, 1, 1), answer(2, 30, 1, 1), answer(9, 3, 2, 2)];
        assert_eq!((behind(&members, &all, 1, &mut held_by), held_by), (None, Some(30)));
    }
}
