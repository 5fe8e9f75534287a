//! The writers and query nodes of the demo. They share nothing but the row log and the storage, as real ones would.

use super::{lock, log::Log};
use crate::{cli::demo::screen::Screen, cluster::Client, failure::Failure};
use quorate_proto::{
    message,
    v1::{self as pb, ParticipantRole},
    v2,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;

/// Short, so that the demo need not wait long for the end of a lease.
const LEASE_MS: u64 = 2_000;
const QUERY_NODE_BYTES: u64 = 64 << 20;

/// What one process is started with.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) cluster: Client,
    pub(super) log: Arc<Mutex<Log>>,
    pub(super) screen: Arc<Screen>,
}

/// A channel that a writer owns.
#[derive(Default)]
struct Owned {
    ownership: v2::Ownership,
    /// Where it goes on reading.
    position: usize,
    tick: u64,
    /// How many rows it has of each segment.
    rows: BTreeMap<u64, u64>,
}

impl Process {
    async fn join(&self, role: ParticipantRole, memory_bytes: u64) -> Result<u64, Failure> {
        let request = message!(v2::JoinRequest {
            role: role.into(),
            name: self.name.clone(),
            ttl_ms: LEASE_MS,
            memory_bytes: memory_bytes,
        });
        Ok(self.cluster.call_v2(request).await?.id)
    }

    /// Runs a writer until it is dropped.
    pub(super) async fn write(self) -> Result<(), Failure> {
        let participant = self.join(ParticipantRole::Writer, 0).await?;
        let mut owned: BTreeMap<u32, Owned> = BTreeMap::new();

        loop {
            let progress = |it: &Owned| {
                message!(v2::ChannelProgress {
                    ownership: Some(it.ownership),
                    tick: it.tick,
                    segments: it.rows.len() as u32
                })
            };
            let channels = owned.values().map(progress).collect();
            let beat =
                message!(v2::ParticipantHeartbeatRequest { participant: participant, channels: channels });
            let answer = self.cluster.call_v2(beat).await?;

            owned.retain(|_, it| !answer.give_up.contains(&it.ownership));
            for assignment in answer.take {
                let ownership = assignment.ownership.unwrap_or_default();
                let position = String::from_utf8_lossy(&assignment.checkpoint).parse().unwrap_or(0);
                self.screen.say(&format!(
                    "{} owns channel {}, and reads from position {position}",
                    self.name, ownership.channel
                ));
                owned.insert(ownership.channel, Owned { ownership, position, ..Owned::default() });
            }

            for channel in owned.values_mut() {
                channel.position =
                    lock(&self.log).read(channel.ownership.channel, channel.position, &mut channel.rows);
                channel.tick = channel.tick.max(answer.proxies_tick);
                if answer.report.contains(&channel.ownership) {
                    self.report(participant, channel).await?;
                }
            }
            sleep(Duration::from_millis(answer.interval_ms)).await;
        }
    }

    /// Reports on a channel, and stores the segments that the answer names.
    async fn report(&self, participant: u64, channel: &mut Owned) -> Result<(), Failure> {
        let mut stored = Vec::new();

        loop {
            let request = message!(v2::ReportChannelRequest {
                participant: participant,
                ownership: Some(channel.ownership),
                tick: channel.tick,
                position: channel.position.to_string().into(),
                segments: channel
                    .rows
                    .iter()
                    .map(|(&segment, &rows)| pb::SegmentRows { segment, rows })
                    .collect(),
                stored: core::mem::take(&mut stored),
            });
            let reply = match self.cluster.call_v2(request).await {
                // The next heartbeat says that the channel has moved.
                Err(crate::cluster::ClientError::Refused { code: pb::RefusalCode::Stale, .. }) => {
                    return Ok(());
                }
                reply => reply?,
            };

            channel.rows.retain(|segment, _| !reply.forget.contains(segment));
            for segment in reply.store {
                let rows = channel.rows.get(&segment).copied().unwrap_or(0);
                lock(&self.log).flush(segment);
                self.screen.say(&format!("{} has stored segment {segment}, with {rows} rows", self.name));

                let location = format!("{segment}-{}", channel.ownership.epoch);
                stored.push(message!(v2::StoredSegment { segment: segment, location: location }));
            }
            if stored.is_empty() {
                return Ok(());
            }
        }
    }

    /// Runs a query node until it is dropped. Nobody searches in the demo, so it only takes and gives back its segments.
    pub(super) async fn serve(self) -> Result<(), Failure> {
        let participant = self.join(ParticipantRole::QueryNode, QUERY_NODE_BYTES).await?;

        loop {
            let answer = self
                .cluster
                .call_v2(message!(v2::ParticipantHeartbeatRequest { participant: participant }))
                .await?;

            if !answer.load.is_empty() || !answer.release.is_empty() {
                let loaded =
                    answer.load.iter().map(|it| message!(v2::LoadedCopy { copy: it.copy })).collect();
                let report = message!(v2::ReportCopiesRequest {
                    participant: participant,
                    loaded: loaded,
                    released: answer.release
                });
                self.cluster.call_v2(report).await?;
            }
            sleep(Duration::from_millis(answer.interval_ms)).await;
        }
    }
}
