//! Backups over etcd's API, in both formats, and the rule for what they hold.

use super::connection::Connections;
use crate::{
    oracle::Invariant,
    stack::{Simulation, World},
};
use futures::TryStreamExt as _;
use quorate_core::state::State;
use quorate_net::{
    Client,
    rt::random,
    storage::{etcd_backup, saved::read_saved},
};
use quorate_proto::{
    etcd::{RangeRequest, SnapshotRequest, TxnRequest, maintenance_client::MaintenanceClient},
    v1 as pb,
};

const FILE: &str = "backup";

impl World {
    /// Often the running master that is furthest behind, which must not answer from what it has. Otherwise any.
    fn place_for_backup(&self) -> usize {
        let applied = |place: usize| {
            let master = &self.masters[place];
            let (_, status) = master.status.as_ref()?;
            (master.up && master.pauses == 0).then_some((status.applied_index, place))
        };

        match (0..self.masters.len()).filter_map(applied).min() {
            Some((_, last)) if random().is_multiple_of(2) => last,
            _ => random() as usize % self.masters.len(),
        }
    }
}

impl Simulation {
    /// Reads the revision at any master, and then saves a backup at one of them. A backup that fails proves nothing.
    pub(in crate::stack) async fn back_up(self, client: Client, mut connections: Connections) {
        let Ok(read) = client.call(pb::KeysRequest::from(TxnRequest::of(RangeRequest::of("any")))).await
        else {
            return;
        };

        connections.place = self.world().place_for_backup();
        let Some(file) = save(&connections).await else { return };

        let mut world = self.world();
        let world = &mut *world;
        let fault = match read_back(&file) {
            Ok(saved) => fault_of(&saved, read.revision, &world.commits.reference.state),
            Err(why) => Some(why),
        };

        world.count(if etcd_backup::begins_as_database(&file) { "a backup for etcd" } else { "a backup" });
        world.ledger.check(Invariant::BackupWhole, fault.is_none(), || fault.clone().unwrap_or_default());
    }
}

async fn save(connections: &Connections) -> Option<Vec<u8>> {
    let parts = MaintenanceClient::new(connections.connection()).snapshot(SnapshotRequest {}).await.ok()?;
    parts.into_inner().map_ok(|part| part.blob.to_vec()).try_concat().await.ok()
}

fn read_back(file: &Vec<u8>) -> Result<State, String> {
    if etcd_backup::begins_as_database(file) {
        return etcd_backup::read(FILE, file)
            .map(|backup| backup.saved.state)
            .map_err(|error| error.to_string());
    }

    let read = |offset: u64, length| Ok(file.iter().skip(offset as usize).take(length).copied().collect());
    read_saved(FILE, read).map(|saved| saved.state).map_err(|error| error.to_string())
}

/// What is wrong with a backup that was asked for after the revision `seen` was read.
fn fault_of(saved: &State, seen: i64, committed: &State) -> Option<String> {
    let revision = saved.revision().signed();
    if revision < seen {
        return Some(format!("a backup ends at revision {revision}, and {seen} was read before"));
    }

    // The committed state may have compacted that revision since.
    let expected = committed.hash_of_keys(revision).ok();
    let differs = expected.is_some_and(|expected| saved.hash_of_keys(revision) != Ok(expected));
    saved
        .check()
        .err()
        .or_else(|| differs.then(|| format!("a backup has other keys at revision {revision} than the log")))
}
