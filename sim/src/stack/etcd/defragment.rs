//! etcd's way to give space back, and the rule for what is left in the value files.

use super::connection::Connections;
use crate::{
    oracle::Invariant,
    stack::{Simulation, World},
};
use prost::bytes::Bytes;
use quorate_net::{
    Client,
    rt::{Duration, timeout},
    storage::{Disk as _, disk::read_all, values},
};
use quorate_proto::{
    etcd::{CompactionRequest, DefragmentRequest, maintenance_client::MaintenanceClient},
    v1 as pb,
};
use std::collections::BTreeSet;

/// How long the operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(5);

impl World {
    /// The values that keys have had, and have no more.
    fn replaced_values(&self) -> Vec<Bytes> {
        let all = self.commits.reference.state.pages(quorate_proto::etcd::RangeRequest::prefix(""));
        let present =
            BTreeSet::from_iter(all.into_iter().flatten().flat_map(|page| page.kvs).map(|it| it.value));
        self.commits.values.keys().filter(|value| !present.contains(*value)).cloned().collect()
    }

    /// A value file of a master that has one of these values, behind its length.
    fn file_with(&self, place: usize, values: &[Bytes]) -> Option<(String, Bytes)> {
        let disk = &*self.masters[place].disk;
        let mut names = disk.list().ok()?.into_iter().filter(|name| values::parse_file_name(name).is_some());

        names.find_map(|name| {
            let bytes = read_all(disk, &name).ok()?;
            let is_there = |value: &&Bytes| {
                bytes
                    .windows(1 + value.len())
                    .any(|it| usize::from(it[0]) == value.len() && it[1..] == **value)
            };
            Some((name, values.iter().find(is_there)?.clone()))
        })
    }
}

impl Simulation {
    /// Compacts at the newest revision, and defragments one master. A call that fails proves nothing.
    pub(in crate::stack) async fn defragment(&self, client: &Client, connections: &Connections) {
        let place = connections.place;
        let replaced = self.world().replaced_values();
        let revision = self.world().commits.reference.revision().cast_signed();
        if client.call(pb::KeysRequest::from(CompactionRequest { revision, physical: false })).await.is_err()
        {
            return;
        }

        // A master without a leader cannot learn of the compaction, and rewrites its files as they are.
        let is_cut_off =
            self.world().masters[place].status.as_ref().is_some_and(|(_, status)| status.leader == 0);

        let mut master = MaintenanceClient::new(connections.connection());
        if let Some(Ok(_)) = timeout(PATIENCE, master.defragment(DefragmentRequest {})).await {
            let mut world = self.world();
            let left = world.file_with(place, &replaced);
            world.ledger.check(Invariant::ValuesPurged, left.is_none() || is_cut_off, || {
                format!("node {} still has {left:?}", place + 1)
            });
        }
    }
}
