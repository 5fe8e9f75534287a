//! `quorate alarm`: the reasons why the cluster takes no more data, or a master does not serve.

use super::Shared;
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
A `space` alarm means that a master is low on disk space. If too few masters have enough space, the cluster rejects puts, \
compare-and-set requests and new jobs. Reads and deletes still work, and running tasks continue.

A `differs` alarm means that a master's state has diverged from the state of the other masters. That master has stopped serving. Replace it with \
`quorate member replace`.

A `quota` alarm means that the keys and their history have reached the storage quota, which you set with `quorate kv limits`.

Examples:
  List the active alarms:
    quorate alarm list
  Clear all alarms after you have freed disk space:
    quorate alarm disarm
  Clear only the alarms of master 2:
    quorate alarm disarm 2";

/// The subcommands of `quorate alarm`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum AlarmCommand {
    /// List the active alarms
    #[command(after_help = EXAMPLES)]
    List,
    /// Clear alarms after you have fixed their cause. A master that is still low on disk space raises its alarm again
    #[command(after_help = EXAMPLES)]
    Disarm(Which),
}

/// Whose alarm.
#[derive(Debug, Args)]
pub(super) struct Which {
    /// ID of the master whose alarms to clear [default: all masters]
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    id: Option<u64>,
}

impl AlarmCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let alarms = match self {
            Self::List => cluster.alarms().await?,
            Self::Disarm(which) => cluster.disarm_alarm(which.id).await?,
        };
        print(&alarms, shared.output)
    }
}

const fn kind(alarm: &pb::Alarm) -> &'static str {
    match alarm.kind {
        1 => "space",
        2 => "differs",
        3 => "quota",
        _ => "unknown",
    }
}

fn print(alarms: &[pb::Alarm], format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        let json = |alarm: &pb::Alarm| {
            json!({
                "node": alarm.node, "kind": kind(alarm), "message": alarm.message,
                "raised_wall_ms": alarm.raised_wall_ms, "index": alarm.index,
            })
        };
        let alarms: Vec<Value> = alarms.iter().map(json).collect();
        return output::json(&json!({ "alarms": alarms }));
    }

    if alarms.is_empty() {
        // To stderr, because scripts count the lines of stdout.
        output::note("no alarms: the cluster accepts writes");
    }

    let mut table = Table::new(["NODE", "KIND", "MESSAGE"]);
    for alarm in alarms {
        table.row([alarm.node.to_string(), kind(alarm).to_owned(), alarm.message.clone()]);
    }
    table.print()
}
