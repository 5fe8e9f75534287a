//! `quorate query-node`: the processes that hold flushed segments.

use super::Shared;
use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, Table},
};
use clap::Subcommand;
use quorate_net::limits::CATALOG_POLL;
use quorate_proto::{message, v2};
use serde_json::{Map, Value, json};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const EXAMPLES: &str = "\
A query node is a process that loads segments (groups of rows) into memory and serves queries. Query nodes register themselves. The masters then assign the flushed (stored) segments of each loaded collection to the query nodes.

Examples:
  Show each query node's segments and memory usage:
    quorate query-node list
  Wait until a query node can be restarted without blocking reads:
    quorate query-node can-stop 17 --wait 10m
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
    List {
        /// Also show each node's loaded replicas, host, identity and labels
        #[arg(long)]
        wide: bool,
    },
    /// Check whether a query node (a process that serves queries) can be stopped now without blocking reads
    ///
    /// Exits with code 0 if another node serves each of its segments (groups of rows), and with code 1 if not.
    #[command(after_help = EXAMPLES)]
    CanStop {
        /// ID, identity or name of the query node
        node: String,
        /// Wait up to this long for the answer to be yes
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        wait: Option<Duration>,
    },
    /// Move all segments (groups of rows) off a query node, a process that serves queries
    ///
    /// Each segment is loaded on another query node before the drained node releases it.
    #[command(after_help = EXAMPLES)]
    Drain {
        /// ID, identity or name of the query node
        id: String,
        /// End the drain, like `quorate query-node undrain`
        #[arg(long)]
        undo: bool,
    },
    /// Allow a drained query node (a process that serves queries) to load data again
    #[command(after_help = EXAMPLES)]
    Undrain {
        /// ID, identity or name of the query node
        id: String,
    },
}

impl QueryNodeCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::List { wide } => {
                let list = cluster.call_v2(v2::ListQueryNodesRequest::default()).await?;
                if json {
                    let nodes: Value = list.nodes.iter().map(to_json).collect();
                    let away: Value = list.away.iter().map(to_json).collect();
                    return output::json(&json!({
                        "nodes": nodes,
                        "away": away,
                        "lacking": list.lacking,
                        "under_replicated": list.under_replicated,
                        "unserved": list.unserved,
                    }));
                }
                print(&list, wide)
            }
            Self::CanStop { node, wait } => can_stop(&cluster, &node, wait.unwrap_or_default(), json).await,
            Self::Drain { id, undo } => drain(&cluster, &id, undo, json).await,
            Self::Undrain { id } => drain(&cluster, &id, true, json).await,
        }
    }
}

/// The query node that an operator means by an id, an identity or a name, in this order.
fn find<'a>(nodes: &'a [v2::QueryNodeStatus], wanted: &str) -> Result<&'a v2::QueryNodeStatus, Failure> {
    let keys: [fn(&v2::QueryNodeStatus) -> String; 3] =
        [|it| it.participant.to_string(), |it| it.identity.clone(), |it| it.name.clone()];

    for key in keys.into_iter().filter(|_| !wanted.is_empty()) {
        match Vec::from_iter(nodes.iter().filter(|node| key(node) == wanted))[..] {
            [] => {}
            [node] => return Ok(node),
            _ => {
                return Err(Failure::refused(format!("several query nodes are named {wanted:?}: use an ID")));
            }
        }
    }
    Err(Failure::refused(format!("no running query node has the ID, identity or name {wanted:?}"))
        .with_next("run `quorate query-node list --wide`"))
}

async fn can_stop(cluster: &Client, wanted: &str, wait: Duration, json: bool) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let list = cluster.call_v2(v2::ListQueryNodesRequest::default()).await?;
        let node = find(&list.nodes, wanted)?;
        let (id, last) = (node.participant, node.last_replicas);

        // Older masters leave out the counts, which must not read as a yes.
        if !list.counts_replicas {
            return Err(Failure::refused(
                "the masters are too old to say whether a query node can be stopped",
            )
            .with_next("upgrade all masters"));
        }
        let silent = list.nodes.iter().find(|it| it.silent && it.serving > 0 && it.participant != id);
        if last == 0 && !list.is_changing && silent.is_none() {
            return match json {
                true => output::json(&json!({ "id": id, "can_stop": true })),
                false => output::line(&format!(
                    "query node {id} can be stopped: other nodes serve all its segments"
                )),
            };
        }

        if began.elapsed() >= wait {
            let why = match (last, silent) {
                (0, Some(other)) => format!("query node {} has missed its heartbeats", other.participant),
                (0, None) => {
                    "the masters are still processing another node's departure or a collection's load"
                        .to_owned()
                }
                (last, _) => format!("no other node serves {last} of its segments"),
            };
            return Err(Failure::refused(format!("query node {id} cannot be stopped now: {why}")).with_next(format!(
                "add `--wait` while other replicas are loading, or run `quorate query-node drain {id}` first"
            )));
        }
        sleep(CATALOG_POLL).await;
    }
}

async fn drain(cluster: &Client, wanted: &str, undo: bool, json: bool) -> Result<(), Failure> {
    let id = if let Ok(id) = wanted.parse() {
        id
    } else {
        let list = cluster.call_v2(v2::ListQueryNodesRequest::default()).await?;
        let is_named = |node: &v2::QueryNodeStatus| node.identity == wanted || node.name == wanted;
        let is_away = !list.nodes.iter().any(is_named) && list.away.iter().any(is_named);
        find(if is_away { &list.away } else { &list.nodes }, wanted)?.participant
    };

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

fn print(list: &v2::ListQueryNodesReply, wide: bool) -> Result<(), Failure> {
    if wide { wide_table(list) } else { table(list) }.print()?;
    notes(list).iter().try_for_each(|note| output::line(note))
}

fn state(node: &v2::QueryNodeStatus) -> String {
    if node.draining { "draining" } else { "open" }.to_owned()
}

fn wide_table(list: &v2::ListQueryNodesReply) -> Table {
    let mut table =
        Table::new(["ID", "IDENTITY", "STATE", "SERVING", "LAST", "LOADING", "FAILING", "HOST", "LABELS"]);
    let nodes = list.nodes.iter().map(|node| (node, state(node)));
    for (node, state) in nodes.chain(list.away.iter().map(|node| (node, "away".to_owned()))) {
        table.row([
            node.participant.to_string(),
            node.identity.clone(),
            state,
            node.serving.to_string(),
            node.last_replicas.to_string(),
            node.loading.to_string(),
            node.failing.to_string(),
            node.host.clone(),
            Vec::from_iter(node.labels.iter().map(|it| format!("{}={}", it.name, it.value))).join(","),
        ]);
    }
    table
}

fn table(list: &v2::ListQueryNodesReply) -> Table {
    let mut table =
        Table::new(["ID", "NAME", "STATE", "SEGMENTS", "LOADING", "BYTES IN USE", "OF", "ADDRESS"]);
    for node in &list.nodes {
        table.row([
            node.participant.to_string(),
            node.name.clone(),
            state(node),
            node.segments.to_string(),
            node.loading.to_string(),
            node.used_bytes.to_string(),
            node.memory_bytes.to_string(),
            node.address.clone(),
        ]);
    }
    table
}

fn notes(list: &v2::ListQueryNodesReply) -> Vec<String> {
    let mut notes = Vec::new();
    if list.lacking > 0 {
        notes.push(format!("{} segments lack copies: no further query node has room for them", list.lacking));
    }
    if list.under_replicated > 0 {
        notes.push(format!("{} segments have fewer loaded replicas than requested", list.under_replicated));
    }

    for node in list.nodes.iter().filter(|node| node.suspect || node.failing > 0) {
        notes.push(format!("query node {} has trouble loading: {:?}", node.participant, node.failure));
    }
    for node in &list.away {
        notes.push(format!(
            "query node {} ({:?}) has stopped, and is expected back",
            node.participant, node.identity
        ));
    }
    notes
}

fn to_json(node: &v2::QueryNodeStatus) -> Value {
    let labels = Map::from_iter(node.labels.iter().map(|it| (it.name.clone(), it.value.clone().into())));
    json!({
        "id": node.participant,
        "name": node.name,
        "address": node.address,
        "draining": node.draining,
        "segments": node.segments,
        "loading": node.loading,
        "used_bytes": node.used_bytes,
        "memory_bytes": node.memory_bytes,
        "identity": node.identity,
        "host": node.host,
        "labels": labels,
        "serving": node.serving,
        "last_replicas": node.last_replicas,
        "failing": node.failing,
        "suspect": node.suspect,
        "silent": node.silent,
        "failure": node.failure,
    })
}
