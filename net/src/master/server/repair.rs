//! Gets the values of a damaged file back from the other masters. A version is named by its key and its revision, which are the
//! same everywhere, and its digest tells whether a copy is right. Then a checkpoint replaces the file.

use super::scrub::wait;
use crate::{
    errors::describe,
    master::{
        driver::{Channels, NodeHandle},
        lanes::Work,
    },
    shared::{
        limits::{BATCH_BYTES, REPAIR_BATCH_BYTES, REPAIR_RETRY, REPAIR_TIMEOUT},
        rt::{lock, select, timeout},
    },
    storage::{
        SnapshotStore,
        values::{FileSet, Listed},
    },
};
use bytes::Bytes;
use quorate_core::{Input, limits::SHOWN_KEY_BYTES, state::KeyVersion};
use quorate_proto::v1::{self as pb, values_client::ValuesClient};
use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tonic::Status;

/// Repairs the value files of one master.
pub(super) struct Repairs {
    node: NodeHandle,
    peers: Arc<Channels>,
    /// The damaged files that the operator was told of.
    told: BTreeSet<u64>,
    /// The same for the versions that no master had, by their serials.
    told_lost: BTreeSet<u64>,
}

impl Repairs {
    pub(super) const fn new(node: NodeHandle, peers: Arc<Channels>) -> Self {
        Self { node, peers, told: BTreeSet::new(), told_lost: BTreeSet::new() }
    }

    /// Repairs each file that is found damaged, until the node has stopped. Blocks its thread while it reads.
    pub(super) async fn run(mut self, snapshots: SnapshotStore) {
        loop {
            select! {
                biased;
                () = self.node.stopped() => return,
                () = snapshots.value_file_damaged() => {}
            }

            let mut pause = REPAIR_RETRY.0;
            while !self.repair_all().await && wait(&self.node, pause).await {
                pause = (pause * 2).min(REPAIR_RETRY.1);
            }
        }
    }

    /// Returns whether no value is lost any more.
    async fn repair_all(&mut self) -> bool {
        let Ok(snapshot) = self.node.snapshot().await else { return false };
        let files = FileSet::of(&snapshot.state).map_or(&[][..], |set| &set.files);

        let mut all_lost = Vec::new();
        let mut waits_for_memory = false;
        for (listed, damage) in files.iter().filter_map(|listed| Some((listed, listed.damage()?))) {
            let file = listed.name();
            let is_new = self.told.insert(listed.number());
            if is_new {
                self.node.work().damaged_files.fetch_add(1, Relaxed);
                tracing::error!(%file, %damage, "a value file is damaged: the other masters are asked for what it has lost; look at the disk");
            }

            // Copies stay in memory until a checkpoint has replaced their file. Meanwhile only small losses are made up for.
            let is_full = self.node.view().values().is_some() && Listed::spares_fill_memory(files);
            let lost =
                (is_new || !is_full).then(|| listed.lost(snapshot.state.versions_in(listed.serials())));
            let Some(lost) = lost.filter(|lost| !is_full || batches(lost).count() <= 1) else {
                waits_for_memory = true;
                continue;
            };

            let lost = self.ask_peers(listed, lost).await;
            if lost.is_empty() {
                listed.mark_repaired();
                tracing::info!(%file, "a damaged value file is written anew");
                self.node.lanes().control(Input::DiskDamaged).await;
            }
            all_lost.extend(lost);
        }

        self.tell_lost(&all_lost);
        if waits_for_memory {
            self.node.lanes().urgent(Work::CheckpointWanted).await;
        }
        all_lost.is_empty() && !waits_for_memory
    }

    /// Logs each lost value once, and raises or ends the alarm.
    fn tell_lost(&mut self, lost: &[KeyVersion]) {
        let news = Vec::from_iter(lost.iter().filter(|version| !self.told_lost.contains(&version.serial())));
        if !news.is_empty() {
            tracing::error!(
                values = news.len(),
                "no other master has given these values back, so far: reads of them fail; if there is no other master, \
                 restore a backup, or put these keys again, compact and defragment"
            );
        }
        for version in news {
            tracing::error!(key = %version.key().escape_ascii(), revision = %version.revision(), "a value is lost");
        }
        self.told_lost = lost.iter().map(KeyVersion::serial).collect();

        let first = lost.first().map(|version| &version.key()[..version.key().len().min(SHOWN_KEY_BYTES)]);
        lock(&self.node.view().troubles).lost_values =
            first.map(|key| (lost.len(), key.escape_ascii().to_string()));
    }

    /// Asks one member after the other for lost values. Returns those that are still lost.
    async fn ask_peers(&self, listed: &Listed, mut lost: Vec<KeyVersion>) -> Vec<KeyVersion> {
        let own = self.node.identity().node;
        for (peer, address) in self.node.members().into_iter().filter(|(member, _)| *member != own) {
            let mut given = BTreeSet::new();
            for batch in batches(&lost) {
                let found = match self.ask(&address.peer, batch).await {
                    Ok(found) => found,
                    Err(status) => {
                        tracing::debug!(%peer, why = describe(&status), "a peer gives no values");
                        self.peers.forget(&address.peer);
                        break;
                    }
                };

                let answers = found.iter().filter_map(|it| Some((batch.get(it.place as usize)?, &it.value)));
                let right = answers.filter(|(version, value)| listed.give_back(version, value));
                given.extend(right.map(|(version, _)| version.serial()));
            }
            lost.retain(|version| !given.contains(&version.serial()));
        }
        lost
    }

    async fn ask(&self, address: &str, versions: &[KeyVersion]) -> Result<Vec<pb::FoundValue>, Status> {
        let wanted = |version: &KeyVersion| pb::WantedValue {
            key: Bytes::copy_from_slice(version.key()),
            revision: version.revision().0,
        };
        let cluster = self.node.identity().cluster.0;
        let request = pb::ReadValuesRequest { cluster, wanted: versions.iter().map(wanted).collect() };

        let connection = self.peers.get(address).map_err(Status::invalid_argument)?;
        let mut peer = ValuesClient::new(connection).max_decoding_message_size(BATCH_BYTES);
        let reply = timeout(REPAIR_TIMEOUT, peer.read(request)).await;
        Ok(reply.ok_or_else(|| Status::unavailable("no answer in time"))??.into_inner().found)
    }
}

/// Cuts versions into lists of at most [`REPAIR_BATCH_BYTES`], or of one version.
fn batches(mut versions: &[KeyVersion]) -> impl Iterator<Item = &[KeyVersion]> {
    std::iter::from_fn(move || {
        let sums = versions.iter().scan(0, |bytes, version| {
            *bytes += version.snapshot_bytes();
            Some(*bytes)
        });
        let count = sums.take_while(|bytes| *bytes <= REPAIR_BATCH_BYTES as u64).count();
        versions.split_off(..count.max(1))
    })
}
