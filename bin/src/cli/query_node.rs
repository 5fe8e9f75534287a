//! `quorate query-node`: the processes that hold flushed segments.

use super::Shared;
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use quorate_proto::{message, v2};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
A query node is a process that loads segments (groups of rows) into memory and serves queries. Query nodes register themselves. The masters then assign the flushed (stored) segments of each loaded collection to the query nodes.

Examples:
  Show each query node's segments and memory usage:
    quorate query-node list
  Move all segments off a query node before you stop it:
    quorate query-node drain 17
  Return the query node to service:
    quorate query-node undrain 17";

/// What can be done with query nodes.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum QueryNodeCommand {
    /// List query nodes (the processes that serve queries), with their memory usage and the number of segments (groups of rows) that they hold
    #[command(after_help = EXAMPLES)]
    List,
    /// Move all segments (groups of rows) off a query node, a process that serves queries
    ///
    /// Each segment is loaded on another query node before the drained node releases it.
    #[command(after_help = EXAMPLES)]
    Drain {
        /// ID of the query node
        id: u64,
        /// End the drain, like `quorate query-node undrain`
        #[arg(long)]
        undo: bool,
    },
    /// Allow a drained query node (a process that serves queries) to load data again
    #[command(after_help = EXAMPLES)]
    Undrain {
        /// ID of the query node
        id: u64,
    },
}

impl QueryNodeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::List => {
                let list = cluster.call_v2(v2::ListQueryNodesRequest::default()).await?;
                if json {
                    let nodes: Value = list.nodes.iter().map(to_json).collect();
                    return output::json(&json!({ "nodes": nodes, "lacking": list.lacking }));
                }
                print(&list)
            }
            Self::Drain { id, undo } => drain(&cluster, id, undo, json).await,
            Self::Undrain { id } => drain(&cluster, id, true, json).await,
        }
    }
}

async fn drain(cluster: &Client, id: u64, undo: bool, json: bool) -> Result<(), Failure> {
    cluster.call_v2(message!(v2::DrainQueryNodeRequest { participant: id, undo: undo })).await?;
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
