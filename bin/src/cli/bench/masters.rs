//! Compares the masters' own counters before and after a measurement.

use crate::{cli::status::members_or_note, cluster::Client, output::records};
use futures::future::join_all;
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// The status of each master, by its id.
pub(super) type Statuses = BTreeMap<u64, pb::StatusReply>;

/// Asks all masters that can be reached.
pub(super) async fn ask(cluster: &Client) -> Statuses {
    let mut endpoints = cluster.endpoints();
    let members = members_or_note(cluster.members().await);
    endpoints.extend(members.into_iter().map(|member| member.client_address));
    endpoints.sort();
    endpoints.dedup();

    let answers = join_all(endpoints.iter().map(|endpoint| cluster.status(endpoint))).await;
    answers.into_iter().flatten().map(|status| (status.node, status)).collect()
}

/// What one master did between two times.
#[derive(Clone, Debug)]
pub(super) struct Difference {
    pub(super) node: u64,
    pub(super) role: &'static str,
    pub(super) seconds: f64,
    pub(super) work: pb::Work,
}

/// The difference of two statuses. Leaves out masters that restarted in between, or are missing in one of them.
pub(super) fn difference(before: &Statuses, after: &Statuses) -> Vec<Difference> {
    let one = |(node, after): (&u64, &pb::StatusReply)| {
        let old = before.get(node)?.work?;
        let new = after.work?;
        let since = |field: fn(&pb::Work) -> u64| field(&new).checked_sub(field(&old));

        let work = pb::Work {
            syncs: since(|it| it.syncs)?,
            sync_us: since(|it| it.sync_us)?,
            entries: since(|it| it.entries)?,
            bytes: since(|it| it.bytes)?,
            turns: since(|it| it.turns)?,
            inputs: since(|it| it.inputs)?,
            peer_batches: since(|it| it.peer_batches)?,
            peer_messages: since(|it| it.peer_messages)?,
            answers: since(|it| it.answers)?,
            cpu_us: since(|it| it.cpu_us)?,
            uptime_us: since(|it| it.uptime_us)?,
        };

        let seconds = work.uptime_us as f64 / 1e6;
        Some(Difference { node: *node, role: records::role(after.role), seconds, work })
    };
    after.iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_of_a_run_leaves_out_restarted_masters() {
        let told = |numbers: &[(u64, u64)]| -> Statuses {
            let status = |&(node, syncs)| {
                let work = Some(pb::Work { syncs, uptime_us: syncs * 1_000_000, ..Default::default() });
                (node, pb::StatusReply { node, work, ..Default::default() })
            };
            numbers.iter().map(status).collect()
        };
        let found = difference(&told(&[(1, 3), (2, 9)]), &told(&[(1, 5), (2, 1), (3, 1)]));
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].node, found[0].work.syncs), (1, 2));
        assert!((found[0].seconds - 2.0).abs() < 1e-9);
    }
}
