//! A leader whose reads of values do not return lets another master lead.
//!
//! It hands over, and does not just step down: if all disks are slow, nobody takes over, and it goes on renewing leases.

use super::Node;
use crate::{
    mark::{self, CodePath},
    trace::ClusterEvent,
    types::Time,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// How often a master hands over for reads that only their clients wait for. They may be as slow at the next leader.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(60);

/// The work that the driver has not done yet.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenReads {
    /// Since when the disk is to blame for each, by its token.
    since: BTreeMap<u64, Time>,
    /// Before this time, only the log's own reads cause a hand-over.
    patient_until: Time,
}

impl OpenReads {
    pub(super) fn begun(&mut self, token: u64, now: Time) {
        self.since.insert(token, now);
    }

    pub(super) fn done(&mut self, token: u64, now: Time) {
        self.since.remove(&token);

        // A long queue does not mean that the disk hangs, so the time of the next one begins now.
        if let Some(mut next) = self.since.first_entry().filter(|next| *next.key() > token) {
            next.insert(now);
        }
    }

    /// The node did not run for so long, which is not counted against its disk.
    pub(super) fn excuse(&mut self, late: Duration) {
        for since in self.since.values_mut() {
            *since = *since + late;
        }
    }
}

impl Node {
    /// How much longer a read has taken than a slow disk explains. Raft knows whether other disks are faster.
    fn excess_wait(&self, since: Time) -> Duration {
        self.now.time.since(since).saturating_sub(self.raft.allowance())
    }

    fn read_hangs(&self) -> bool {
        let oldest = self.values.open.since.values().next();
        oldest.is_some_and(|since| self.excess_wait(*since) > self.config.timing.election_max)
    }

    fn log_hangs(&self) -> bool {
        let oldest =
            self.values.fetches.under_way.first().and_then(|token| self.values.open.since.get(token));
        oldest.is_some_and(|since| self.excess_wait(*since) > self.config.timing.disk_stall)
    }

    pub(super) fn hand_over_for_reads(&mut self) {
        if self.lead.is_none() || self.raft.transferring().is_some() {
            return;
        }

        let (gives_way, why) = if self.log_hangs() {
            (self.raft.give_way(), ClusterEvent::ReadsHang)
        } else if self.now.time < self.values.open.patient_until {
            return;
        } else if self.read_hangs() {
            (self.raft.transfer(None).is_ok(), ClusterEvent::ReadsHang)
        } else {
            // A checkpoint reads the files that it rewrites, and meanwhile this leader refuses all puts.
            (self.is_checkpoint_behind() && self.raft.transfer(None).is_ok(), ClusterEvent::CheckpointBehind)
        };

        if gives_way {
            mark::reach_if(matches!(why, ClusterEvent::ReadsHang), CodePath::TransferForHungRead);
            self.values.open.patient_until = self.now.time + HAND_OVER_PAUSE;
            self.trace(why);
        }
    }

    pub(super) fn alarm_for_reads(&self) -> Option<String> {
        self.read_hangs().then(|| "a read of a value file does not return: look at the disk".to_owned())
    }
}
