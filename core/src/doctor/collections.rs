//! Judges the collections of a vector database: their replicas, query nodes and ticks.

use super::findings::Findings;
use crate::state::State;
use quorate_proto::v2;
use std::collections::BTreeMap;

pub(super) fn segments(findings: &mut Findings, state: &State) {
    let v2::ListQueryNodesReply { nodes, unserved, under_replicated, lacking, .. } = state.query_nodes();
    if unserved > 0 {
        findings.critical(
            "segments-unserved", "collections/",
            format!("reads are blocked because no query node serves {unserved} of the segments"),
            "run `quorate query-node list`; add a node if all nodes are full, or check the log of any node that is stuck loading",
        );
    }
    if under_replicated > unserved {
        findings.warning(
            "segments-under-replicated",
            "collections/",
            format!(
                "{} of the segments have fewer loaded replicas than requested",
                under_replicated - unserved
            ),
            match lacking {
                0 => "stop no query node until they are loaded; `quorate query-node list` shows the progress",
                _ => "add query nodes or memory, or load the collection with fewer replicas",
            },
        );
    }
    if lacking > 0 && under_replicated == 0 && !nodes.iter().any(|node| node.loading > 0) {
        findings.warning(
            "segments-unassigned",
            "collections/",
            format!("no eligible query node can take a replica of {lacking} of the segments"),
            "add query nodes or memory, or check the drains and the collections' `--required` selectors",
        );
    }

    if !nodes.iter().any(|node| node.loading > 0) {
        spread(findings, state, &nodes);
    }
    failed_loads(findings, &nodes);

    // While loads are under way, a node is still giving up replicas.
    for node in nodes.iter().filter(|it| it.used_bytes > it.memory_bytes && it.segments == it.last_replicas) {
        findings.warning(
            "query-node-overfull",
            "collections/",
            format!(
                "{} holds {} bytes in {} bytes of memory",
                name(node),
                node.used_bytes,
                node.memory_bytes
            ),
            "add a query node: no other node has memory for the last replicas that this one holds",
        );
    }
}

fn name(node: &v2::QueryNodeStatus) -> String {
    format!("query node {} ({})", node.participant, node.name)
}

fn spread(findings: &mut Findings, state: &State, nodes: &[v2::QueryNodeStatus]) {
    // Whoever runs all nodes on one host knows that the replicas share it.
    let has_one_host = nodes.windows(2).all(|pair| pair[0].host == pair[1].host);

    for v2::Description { collection, statistics, spread, .. } in state.colocated_collections() {
        let is_labeled = nodes.iter().flat_map(|node| &node.labels).any(|label| label.name == spread);
        let next = match spread.as_str() {
            "" if has_one_host => continue,
            "" => "add query nodes or memory on another host".to_owned(),
            _ if is_labeled => format!("add query nodes or memory on another host with another `{spread}`"),
            _ => format!("no query node has the label `{spread}`: add it, or correct `--spread`"),
        };
        let name = collection.unwrap_or_default().name;
        let cause = format!(
            "{} of the segments of collection {name} have all their replicas in one failure domain",
            statistics.unwrap_or_default().colocated
        );
        findings.warning("segments-colocated", &format!("collections/{name}"), cause, &next);
    }
}

/// Nodes with the same failure make one finding, because the cause is then likely to be in the storage.
fn failed_loads(findings: &mut Findings, nodes: &[v2::QueryNodeStatus]) {
    let mut by_failure = BTreeMap::<_, Vec<_>>::new();
    for node in nodes.iter().filter(|node| node.suspect || node.failing > 0) {
        by_failure.entry(&node.failure).or_default().push(node);
    }

    for (failure, nodes) in by_failure {
        let (who, next) = match nodes[..] {
            [node] => (
                format!("{} has", name(node)),
                "check its log and its access to the storage; if loads are only slow, raise `--load-timeout` of `quorate collection load`",
            ),
            _ => (
                format!("{} query nodes have the same", nodes.len()),
                "check their logs, the storage and the file that the failure names; if loads are only slow, raise `--load-timeout`",
            ),
        };
        findings.warning(
            "query-node-failing",
            "collections/",
            format!("{who} trouble loading: {failure}"),
            next,
        );
    }
}

pub(super) fn ticks(findings: &mut Findings, status: &v2::TickStatus) {
    for (of, barrier) in [("proxies", &status.proxies), ("writers", &status.writers)] {
        let Some(v2::Barrier { lag_ms, slowest, slowest_name, slowest_collections, unread, .. }) =
            barrier.as_ref().filter(|it| it.stuck)
        else {
            continue;
        };
        let reads = match slowest_collections.join(", ") {
            names if names.is_empty() => "reads".to_owned(),
            names => format!("reads of {names}"),
        };
        let cause =
            format!("{reads} are blocked because the time tick of the {of} is {} s behind", lag_ms / 1_000);
        let next = match unread {
            Some(_) => {
                "start a writer; `quorate channel list` shows which channel is not being read".to_owned()
            }
            None => format!("restart {slowest_name}, or run `quorate participant remove {slowest}`"),
        };
        findings.critical("tick-stuck", "collections/", cause, &next);
    }
}
