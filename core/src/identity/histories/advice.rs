//! What operators are told when two histories meet. No text advises to delete data.

use super::{Cause, lists};
use crate::{identity::HISTORIES_RUNBOOK, types::ClusterId};
use quorate_proto::v2::History;

/// Why a master serves nothing, and how it becomes a member of the cluster that continues.
pub(crate) fn fence_reason(cause: Cause, own: &History, other: &History) -> String {
    let node = own.node;
    let peer = other.node;
    let why = match cause {
        Cause::BootstrappedAgain => {
            format!(
                "it has bootstrapped a second cluster, but node {peer} knows it with another data directory"
            )
        }
        Cause::OldCopy => {
            format!("its data directory is an old copy, from before the voters that node {peer} knows")
        }
        Cause::Abandoned => format!(
            "cluster {} was given up, and node {peer} continues it as cluster {}",
            ClusterId(own.cluster),
            ClusterId(other.cluster)
        ),
        Cause::Overruled => format!(
            "it was restored or recovered, but cluster {} of node {peer} still has a quorum",
            ClusterId(other.cluster)
        ),
    };
    format!("node {node} is fenced: {why}; {}; {HISTORIES_RUNBOOK}", rejoin(own, other))
}

/// The alarm of a master that continues.
pub(crate) fn alarm(own: &History, other: &History) -> String {
    let peer = other.node;
    let is_waiting_backup = |it: &History| it.members.is_none() && !it.ancestors.is_empty() && !it.joined;
    let sides = [(other, own), (own, other)];

    let what = if other.fenced {
        format!("node {peer} has another history, and is fenced; {}", rejoin(other, own))
    } else if let Some((waiting, rest)) = sides.iter().find(|(it, _)| is_waiting_backup(it)) {
        format!(
            "node {} holds a restored backup, which serves nothing until all of its members are restored; \
             if only that master has lost its data, {}",
            waiting.node,
            rejoin(waiting, rest)
        )
    } else if let Some((empty, rest)) = sides.iter().find(|(it, _)| it.members.is_none()) {
        format!(
            "node {} has no data, and its settings are from before a restore or a recovery; {}",
            empty.node,
            rejoin(empty, rest)
        )
    } else {
        format!(
            "node {peer} has another history than node {}, and neither is fenced; keep the data directories of \
             both sides, and stop the side that should not continue",
            own.node
        )
    };
    format!("{what}; {HISTORIES_RUNBOOK}")
}

fn rejoin(stray: &History, cluster: &History) -> String {
    let node = stray.node;
    let verb = if lists(cluster, node) || cluster.members.is_none() { "replace" } else { "add" };
    format!(
        "stop node {node}, move its data directory aside, run `quorate member {verb} {node}` in the cluster that \
         continues, and start it with --join"
    )
}
