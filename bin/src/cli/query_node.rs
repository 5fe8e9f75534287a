//! `quorate query-node`: the processes that hold flushed segments.

use super::Shared;
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use quorate_proto::{message, v2};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Query nodes join by themselves. The masters give them the flushed segments of the collections that are loaded.

Examples:
  See how full they are:
    quorate query-node list
  Have the segments of one moved to others; stop it when it has none left:
    quorate query-node drain 17";

/// What can be done with query nodes.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum QueryNodeCommand {
    /// List the query nodes, with their segments and their memory
    #[command(after_help = EXAMPLES)]
    List,
    /// Move the segments of a query node to others; each is loaded there before it is released here
    #[command(after_help = EXAMPLES)]
    Drain {
        /// Its id
        id: u64,
        /// Let it take segments again
        #[arg(long)]
        undo: bool,
    },
}

impl QueryNodeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::List => {
                let list = cluster.call_added(v2::ListQueryNodesRequest::default()).await?;
                if json {
                    let nodes: Value = list.nodes.iter().map(to_json).collect();
                    return output::json(&json!({ "nodes": nodes, "lacking": list.lacking }));
                }
                print(&list)
            }
            Self::Drain { id, undo } => {
                cluster
                    .call_added(message!(v2::DrainQueryNodeRequest { participant: id, undo: undo }))
                    .await?;
                if json {
                    return output::json(&json!({ "id": id, "draining": !undo }));
                }
                output::line(&if undo {
                    format!("query node {id} takes segments again")
                } else {
                    format!(
                        "query node {id} is being drained: stop it when `quorate query-node list` shows no segment on it"
                    )
                })
            }
        }
    }
}

fn print(list: &v2::ListQueryNodesReply) -> Result<(), Failure> {
    let mut table =
        Table::new(["ID", "NAME", "STATE", "SEGMENTS", "LOADING", "BYTES IN USE", "OF", "ADDRESS"]);
    for node in &list.nodes {
        table.row([
            node.participant.to_string(),
            node.name.clone(),
            if node.draining { "draining" } else { "open" }.to_owned(),
            node.segments.to_string(),
            node.loading.to_string(),
            node.used_bytes.to_string(),
            node.memory_bytes.to_string(),
            node.address.clone(),
        ]);
    }
    table.print()?;

    match list.lacking {
        0 => Ok(()),
        lacking => {
            output::line(&format!("{lacking} segments lack copies: no further query node has room for them"))
        }
    }
}

fn to_json(node: &v2::QueryNodeStatus) -> Value {
    json!({
        "id": node.participant,
        "name": node.name,
        "address": node.address,
        "draining": node.draining,
        "segments": node.segments,
        "loading": node.loading,
        "used_bytes": node.used_bytes,
        "memory_bytes": node.memory_bytes,
    })
}
