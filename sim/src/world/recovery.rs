//! A cluster that has lost the majority of its masters for good. An operator recovers it from one directory: that master
//! continues alone, or the founders restore the newest snapshot in it. Executors and clients continue as before. Data that
//! no directory has is lost, but everything else must be kept, and no task may run twice at the same time.

use super::{World, members::MemberHistory, programs::Levels};
use crate::{
    common::time::MILLISECOND,
    machines::{
        disk::{Disk, Image, StoredSnapshot},
        master::WIPED_STORAGE,
    },
    metrics::marks::SimMark,
    oracle::{Duties, Invariant, Logs, Promises, Reference, RetainedLog, Timestamps, quorum::is_quorum},
    plan::{CorePlan, FaultKind, Plan, RecoveryPlan},
};
use crate::{plan::founders::CLUSTER, workloads::jobs::SCHEDULES};
use bytes::Bytes;
use quorate_core::state::State;
use quorate_core::{
    contract::{Entry, LogPosition},
    level::V2_LEVEL,
    state::{RecoverySource, RestoreParams, RestoredCluster},
    types::{Index, StorageId, Term},
};
use quorate_proto::{
    message,
    v1::{self as pb, ClientReply},
    v2,
};
use std::collections::BTreeSet;

/// The data for a new cluster, and its origin.
struct Start {
    /// The master whose directory is used.
    from: usize,
    /// The masters of the new cluster.
    masters: Vec<usize>,
    /// The last position of the old log that is included.
    last: LogPosition,
    /// Whether sessions are kept.
    sessions: bool,
    heir: RestoredCluster,
}

/// From when on the wall clocks of all masters are certain to be right, in nanoseconds.
fn clocks_agree_since(plan: &Plan) -> Option<u64> {
    let mut since_ms = 0;
    for fault in &plan.faults {
        match fault.kind {
            FaultKind::WallStep { .. } => since_ms = since_ms.max(fault.at_ms + fault.for_ms),
            FaultKind::Crash { .. } => {}
            _ => return None,
        }
    }

    let are_right = plan.masters.clocks.iter().all(|clock| clock.drift_ppb == 0 && clock.wall_error_ms == 0);
    are_right.then_some(since_ms * MILLISECOND)
}

impl World {
    /// Stops all masters and recovers the cluster, if the plan says so and some directory is fit for it.
    pub(super) fn give_up_cluster(&mut self) {
        let Some(recovery) = self.plan.recovery else { return };
        for place in 0..self.masters.len() as u8 {
            self.stop_master(place, true);
        }
        let planned = usize::from(recovery.master);
        let mut others: Vec<usize> = (0..self.masters.len()).filter(|at| *at != planned).collect();
        others.sort_by_key(|at| core::cmp::Reverse(self.masters[*at].disk.image.last()));
        let found = [planned].into_iter().chain(others).find_map(|at| self.start_of(at, recovery));
        self.marks.hit_if(found.as_ref().is_none_or(|start| start.from != planned), SimMark::RecoveryUnfit);
        let Some(start) = found else { return };
        self.note("gives up", || {
            format!("node {} goes on with what it has, up to {:?}", start.from + 1, start.last)
        });
        self.nothing_acknowledged_is_lost(&start);
        self.begin_anew(start);
    }

    /// The data for a new cluster. `None`: this directory is not fit for a recovery.
    fn start_of(&mut self, at: usize, recovery: RecoveryPlan) -> Option<Start> {
        let master = &self.masters[at];
        if master.disk.image.damage().is_some() {
            return None;
        }
        let recovered = match master.disk.image.recover() {
            Ok(recovered) => recovered,
            Err(error) => {
                self.ledger.report(Invariant::Contract, format!("node {}: {error}", at + 1));
                return None;
            }
        };
        let storage = StorageId(master.storage.0 + WIPED_STORAGE);
        let made = if recovery.snapshot {
            let snapshot = recovered.snapshot?;
            // As if the snapshot had been saved while the cluster still worked.
            snapshot.state.members()?;
            let last = snapshot.at;
            RestoredCluster::of_snapshot((master.cluster, CLUSTER), last.term, snapshot.state, 0)
                .map(|heir| (last, heir))
        } else {
            let survivor = match RecoverySource::hosting(
                self.hosted(),
                (master.cluster, master.id, master.storage),
                recovered,
            ) {
                Ok(survivor) => survivor,
                Err((index, error)) => {
                    self.ledger
                        .report(Invariant::Contract, format!("node {}, entry {index}: {error}", at + 1));
                    return None;
                }
            };
            survivor.check().ok()?;
            let last = survivor.last;
            survivor.alone(CLUSTER, storage).map(|heir| (last, heir))
        };
        let founders = self.plan.masters.founding();
        let masters = if recovery.snapshot { (0..founders).collect() } else { vec![at] };
        match made {
            Ok((last, heir)) => Some(Start { from: at, masters, last, sessions: !recovery.snapshot, heir }),
            Err(error) => {
                self.ledger.report(Invariant::Contract, format!("node {}: {error}", at + 1));
                None
            }
        }
    }

    /// Checks that the newest log of a majority of intact directories contains everything that was committed. That is the
    /// directory which operators are told to use.
    fn nothing_acknowledged_is_lost(&mut self, start: &Start) {
        let Some(oracles) = &self.oracles else { return };
        let own = &self.masters[start.from].disk.image;
        let newest = |place: usize| {
            let master = self.masters.get(place);
            let whole =
                master.is_some_and(|it| it.intact() && !it.disk.image.is_damaged() && self.is_member(place));
            whole
                && master.is_some_and(|it| {
                    let (its, ours) = (it.disk.image.last(), own.last());
                    (its.term, its.index) <= (ours.term, ours.index)
                })
        };
        let counts =
            start.sessions && self.masters[start.from].intact() && is_quorum(self.membership(), newest);
        let committed = oracles.consensus.entry(oracles.consensus.frontier()).map(Entry::position);
        let Some(committed) = committed else { return };
        let held = own.holds(committed) || own.whole().is_some_and(|it| it.at.index >= committed.index);
        self.ledger.check(Invariant::HeirComplete, !counts || held, || {
            format!("node {} has the newest log of a majority, and lacks {committed:?}", start.from + 1)
        });
        self.marks.hit_if(start.last.index < committed.index, SimMark::RecoveryLoses);
        self.marks.hit_if(start.last.index > committed.index, SimMark::RecoveryTail);
    }

    /// The log that led to the data of the new cluster, from the first entry on.
    fn log_of(&self, start: &Start) -> Vec<Entry> {
        let Some(oracles) = &self.oracles else { return Vec::new() };
        let image = &self.masters[start.from].disk.image;
        let own = |entry: &&Entry| entry.index <= start.last.index;
        let own: Vec<Entry> = image.entries.iter().filter(own).cloned().collect();
        // If its own log does not reach that far, it has a snapshot of committed entries.
        let fits = own.last().is_some_and(|entry| entry.position() == start.last);
        let own = if fits { own } else { Vec::new() };
        let before = own.first().map_or(start.last.index.0 + 1, |entry| entry.index.0);
        let committed = (1..before).filter_map(|index| oracles.consensus.entry(Index(index)).cloned());
        committed.chain(own).collect()
    }

    /// Drops the answers that clients got for lost entries; the clients know that these are lost. The new cluster may still
    /// contain their requests in entries that were never committed, which the new log shows.
    fn forget_lost(&mut self, log: &[Entry]) {
        let Some(oracles) = &self.oracles else { return };
        let committed = |entry: &&Entry| oracles.consensus.entry(entry.index) == Some(*entry);
        let kept = log.iter().take_while(committed).count() as u64;
        for client in &mut self.clients {
            let lost = |(_, reply): &mut (u64, ClientReply)| reply.index > kept;
            client.history.iter_mut().for_each(|it| drop(it.answer.take_if(lost)));
        }
    }

    fn begin_anew(&mut self, start: Start) {
        let log = self.log_of(&start);
        self.forget_lost(&log);
        self.begin_next_log(&start.heir.state);
        let index = start.heir.at.index;
        let hosted = self.hosted();
        self.application_awaited_ms = None;
        if let Some(oracles) = &mut self.oracles {
            let mut reference = Reference::of_hosting(&log, hosted);
            // Such a request may still be on its way.
            reference.reused_ids = core::mem::take(&mut oracles.reference.reused_ids);
            // Compared through hashes, which cover the whole state. The new state has changed since, so its conversion is repeated here.
            let held = reference.state.clone().inherited(&RestoreParams {
                revisions: 0,
                sessions: start.sessions,
                alone: start.heir.state.members().and_then(|it| it.get(self.masters[start.from].id)).cloned(),
            });
            let same = held.is_ok_and(|held| held.hash() == start.heir.state.hash());
            self.ledger.check(Invariant::HeirWhole, same, || {
                format!(
                    "node {} goes on, and does not hold what its log up to {:?} makes",
                    start.from + 1,
                    start.last
                )
            });
            let lost = lost_record(&reference.state, &start.heir.state);
            self.ledger
                .check(Invariant::HeirWhole, lost.is_none(), || format!("the new cluster has lost {lost:?}"));

            reference.inherits(start.heir.state.clone(), start.sessions);
            reference.host(self.application.clone());
            reference.stamps.recovered_at(self.ledger.time);
            oracles.consensus = oracles.consensus.heir(start.heir.at);
            oracles.reference = reference;
            (oracles.contact, oracles.logs, oracles.retained_log) =
                (oracles.contact.anew(), Logs::default(), RetainedLog::default());
            (oracles.promises, oracles.duties) = (Promises::default(), Duties::default());
            // Timestamps may repeat only if the clocks differ, or have jumped since the state's last one.
            let heir = &start.heir.state;
            let is_promised = clocks_agree_since(&self.plan)
                .is_some_and(|time| oracles.timestamps.was_raised_since(time, heir));
            if !is_promised || heir.feature_level() < V2_LEVEL {
                oracles.timestamps = Timestamps::default();
            }
            oracles.watchers = Default::default();
            self.marks.hit_if(oracles.process_rules.running() > 0, SimMark::RecoveryOrphans);
            oracles.process_rules.orphan_all(index);
        }
        for at in 0..self.masters.len() {
            let begins = start.masters.contains(&at);
            self.masters[at].gone = !begins;
            if begins {
                self.give_directory(at, &start.heir);
            }
        }
        self.recoveries += 1;
        self.member_history = MemberHistory::of(start.heir.state.members().cloned());
        self.levels = Levels::of(&start.heir.state, &start.masters);
        self.follows.fill((0, Index(0)));
        self.members_checked.fill(Default::default());
        self.wronged.clear();
        self.misjudged.clear();
        self.missing_alarms.clear();
        self.reported_hashes.clear();
        self.promised.clear();
        self.rows.lock().forget();
        if start.heir.state.feature_level() < quorate_core::level::TIMESTAMPS_LEVEL {
            self.rows.lock().restart_ids();
        }
        // The operator has stopped them.
        *self.rows.participants() = Default::default();
        self.rows.migration().give_up();
        *self.rows.election() = Default::default();
        let executors = match &self.plan.core {
            Some(core) => core.executors.clone(),
            None => (0..self.executors.len() as u8).collect(),
        };
        let masters: BTreeSet<u8> = start.masters.iter().map(|at| *at as u8).collect();
        self.core = Some(CorePlan { masters: masters.into_iter().collect(), executors });
        self.marks.hit(if start.sessions { SimMark::RecoveredAlone } else { SimMark::RecoveredSnapshot });
        self.mark(63, start.from as u8, index.0, &[]);
    }

    /// Gives a master the directory for the new cluster.
    fn give_directory(&mut self, at: usize, heir: &RestoredCluster) {
        let snapshot = StoredSnapshot { at: heir.at, chunks: heir.state.encode().collect() };
        let mut image = Image {
            hard_state: heir.hard_state(),
            voters: heir.voters.clone(),
            start: heir.at,
            ..Image::default()
        };
        image.store(snapshot);
        let master = &mut self.masters[at];
        let writes = master.disk.writes;
        master.disk = Disk { image, writes, ..Disk::default() };
        master.storage = StorageId(master.storage.0 + WIPED_STORAGE);
        if self.settings.old_masters_return {
            let ancestors = vec![CLUSTER.0, master.cluster.0];
            master.provenance = Some(Box::new(message!(v2::Provenance { ancestors: ancestors })));
        }
        master.cluster = heir.cluster;
        (master.wiped, master.rolled, master.broken) = (false, false, None);
        master.caught = 0;
        if heir.voters.is_empty() {
            // It founds a cluster, whatever it was before.
            master.joins = None;
        }
        (master.term_lost, master.forgot) = (Term(0), Term(0));
        master.copies.clear();
    }
}

/// A record of the old state that the new one lacks, of those that users have made. Ended runs may go with a schedule's history.
fn lost_record(old: &State, new: &State) -> Option<Bytes> {
    const FOLDERS: [&str; 10] = [
        "jobs",
        "collections",
        "partitions",
        "segments",
        "sources",
        "subtasks",
        "projects",
        "tenants",
        "configuration",
        "users",
    ];
    let keys = |state: &State, folder: &str| {
        let list = pb::ListRequest {
            prefix: format!("/_frame/{folder}/").into(),
            limit: 1_000,
            ..Default::default()
        };
        match state.query(&pb::ClientRequest { body: Some(list.into()) }).body {
            Some(pb::client_reply::Body::List(list)) => list.items.into_iter().map(|item| item.key).collect(),
            _ => BTreeSet::new(),
        }
    };

    FOLDERS.into_iter().find_map(|folder| {
        let kept = keys(new, folder);
        let is_run = |key: &Bytes| {
            SCHEDULES.iter().any(|it| key.starts_with(format!("/_frame/jobs/{it}.").as_bytes()))
        };
        keys(old, folder).into_iter().find(|key| !kept.contains(key) && !is_run(key))
    })
}
