//! Gets the values of a damaged file back from the other masters. A version is named by its key and its revision, which are the
//! same everywhere, and its digest tells whether a copy is right. Then a checkpoint replaces the file.

use super::scrub::wait;
use crate::{
    errors::describe,
    master::driver::{Channels, NodeHandle},
    shared::{
        limits::{BATCH_BYTES, REPAIR_BATCH_BYTES, REPAIR_RETRY, REPAIR_TIMEOUT},
        rt::{select, timeout},
    },
    storage::{
        SnapshotStore,
        values::{FileSet, Listed},
    },
};
use bytes::Bytes;
use quorate_core::{Input, state::KeyVersion};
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
    /// The damaged files that the operator was told of, and those of which no master had all values.
    told: BTreeSet<u64>,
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

        let mut is_done = true;
        for (listed, damage) in files.iter().filter_map(|listed| Some((listed, listed.damage()?))) {
            let file = listed.name();
            if self.told.insert(listed.number()) {
                self.node.work().damaged_files.fetch_add(1, Relaxed);
                tracing::error!(%file, %damage, "a value file is damaged: the other masters are asked for what it has lost; look at the disk");
            }

            let lost =
                self.ask_peers(listed, listed.lost(snapshot.state.versions_in(listed.serials()))).await;
            let Some(first) = lost.first() else {
                listed.mark_repaired();
                tracing::info!(%file, "a damaged value file is written anew");
                self.node.lanes().control(Input::DiskDamaged).await;
                continue;
            };

            is_done = false;
            if self.told_lost.insert(listed.number()) {
                tracing::error!(
                    %file, values = lost.len(), first = %first.key().escape_ascii(),
                    "no other master has given these values back, so far: reads of them fail; if there is no other master, \
                     restore a backup, or put these keys again and compact"
                );
            }
        }
        is_done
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
