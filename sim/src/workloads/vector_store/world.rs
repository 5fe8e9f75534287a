//! The row logs, the storage, and the invariants that express the store's guarantees.

use crate::oracle::{Invariant, Ledger};
use quorate_core::random::Rng;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const COLLECTION: &str = "store";
pub(super) const TENANT: &str = "acme";
pub(super) const CHANNELS: u32 = 4;
/// The label that names a query node's failure domain.
pub(super) const ZONE: &str = "zone";
/// How the locations of imported files begin. They have no rows that anybody reads.
pub(super) const IMPORTS: &str = "imports/";

/// Rows that a proxy has written at once into one segment. Its number among all batches names it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub(super) number: u64,
    pub(super) segment: u64,
    pub(super) rows: u64,
    pub(super) timestamp: u64,
}

/// How the store of one run is operated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Temper {
    pub(super) replicas: u32,
    /// Its collection belongs to a tenant with two query nodes.
    pub(super) has_tenant: bool,
    /// All query nodes but one have room for only a few segments.
    pub(super) is_tight: bool,
    /// Its collection is released now and then.
    pub(super) releases: bool,
    /// Its keeper also imports files into other collections.
    pub(super) imports: bool,
    /// The storage of a query node is away now and then.
    pub(super) has_outages: bool,
    /// `None`: the query nodes have no identities.
    pub(super) restart_grace_ms: Option<u64>,
}

impl Temper {
    pub(super) fn drawn(draws: &mut Rng) -> Self {
        let kind = draws.range(0, 3);
        Self {
            replicas: draws.range(1, 2) as u32,
            has_tenant: kind == 0,
            is_tight: kind == 1,
            releases: draws.range(0, 2) == 0,
            imports: draws.range(0, 2) > 0,
            has_outages: draws.range(0, 1) == 0,
            restart_grace_ms: [None, Some(400), Some(4_000)][draws.range(0, 2) as usize],
        }
    }
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) temper: Temper,
    /// The cluster has refused an option of feature level 11, so nobody uses those any more.
    pub(super) is_plain: bool,
    /// The collection's id, once it is created.
    pub(super) collection: Option<u64>,
    /// The row log of each channel.
    pub(super) logs: [Vec<Batch>; CHANNELS as usize],
    batches: u64,
    /// The files, by their locations.
    pub(super) storage: BTreeMap<String, Vec<Batch>>,
    /// The location of a file that a compaction has written wrongly. Nobody can read it until the keeper has mended it.
    pub(super) faulty: Option<String>,
    /// A deletion of that file's segment has got no answer, so far or for good.
    pub(super) is_deleting_faulty: bool,
    /// The location of each segment that somebody has asked about. It never changes.
    pub(super) locations: BTreeMap<u64, String>,
    /// The ids that processes have joined with.
    pub(super) participants: Vec<u64>,
    /// Whose removal would now be the worst: a proxy that has begun a slow write, or a writer that has stored a segment.
    pub(super) exposed: Option<u64>,

    /// When each batch was acknowledged, in nanoseconds. Those that the keeper has tried to delete are taken out.
    acknowledged: BTreeMap<u64, u64>,
    /// For each segment, the query nodes that have loaded it and were not told to release it.
    pub(super) holders: BTreeMap<u64, BTreeSet<u64>>,
    /// The query nodes that have answered a read of a segment since they loaded it, each with that segment.
    pub(super) served: BTreeSet<(u64, u64)>,
    /// The segments that the keeper has tried to delete or to replace.
    pub(super) ended: BTreeSet<u64>,
    /// The participants that the keeper has tried to remove.
    pub(super) removed: BTreeSet<u64>,
    /// Whether the keeper has tried to release the collection.
    pub(super) was_released: bool,

    /// The faults are over.
    pub(super) is_closing: bool,
    /// How many writers run since then.
    pub(super) writers: usize,
    /// What the store waits for.
    pub(super) awaited: String,
    /// When the keeper found everything flushed and placed, in nanoseconds.
    pub(super) settled_at: Option<u64>,
    /// The last read is done.
    pub(super) is_closed: bool,
}

impl World {
    pub(super) fn new(temper: Temper) -> Self {
        Self {
            temper,
            is_plain: false,
            collection: None,
            logs: Default::default(),
            batches: 0,
            storage: BTreeMap::new(),
            faulty: None,
            is_deleting_faulty: false,
            locations: BTreeMap::new(),
            participants: Vec::new(),
            exposed: None,
            acknowledged: BTreeMap::new(),
            holders: BTreeMap::new(),
            served: BTreeSet::new(),
            ended: BTreeSet::new(),
            removed: BTreeSet::new(),
            was_released: false,
            is_closing: false,
            writers: 0,
            awaited: "its keeper".to_owned(),
            settled_at: None,
            is_closed: false,
        }
    }

    /// Appends rows to the log of a channel. `acknowledged`: when their user is told that they are written, if ever.
    pub(super) fn append(
        &mut self,
        channel: u32,
        (segment, rows): (u64, u64),
        timestamp: u64,
        acknowledged: Option<u64>,
    ) {
        self.batches += 1;
        self.logs[channel as usize].push(Batch { number: self.batches, segment, rows, timestamp });
        self.acknowledged.extend(acknowledged.map(|time| (self.batches, time)));
    }

    pub(super) fn acknowledged_in(&self, channel: usize) -> impl Iterator<Item = &Batch> {
        self.logs[channel].iter().filter(|batch| self.acknowledged.contains_key(&batch.number))
    }

    /// The segment of a file may be gone from now on, with its rows.
    pub(super) fn give_up(&mut self, location: &str) {
        self.ended.extend(self.locations.iter().filter(|(_, at)| *at == location).map(|(id, _)| *id));

        for batch in self.storage.get(location).into_iter().flatten() {
            self.acknowledged.remove(&batch.number);
        }
    }

    /// Makes the faulty file readable. Once it is loaded, a deletion of its segment that is still under way may succeed.
    pub(super) fn mend(&mut self) {
        let is_deleting = core::mem::take(&mut self.is_deleting_faulty);
        if let Some(location) = self.faulty.take()
            && is_deleting
        {
            self.give_up(&location);
        }
    }

    pub(super) fn is_faulty(&self, location: &str) -> bool {
        self.faulty.as_deref() == Some(location)
    }

    /// Deletes a file that is called garbage. The rows that a faulty file should have must still be in others.
    pub(super) fn collect(&mut self, ledger: &mut Ledger, location: &str) {
        let deleted = self.storage.remove(location).unwrap_or_default();
        let Some(meant) = self.faulty.as_ref().and_then(|faulty| self.storage.get(faulty)) else { return };

        for batch in deleted.iter().filter(|batch| self.acknowledged.contains_key(&batch.number)) {
            let is_in = |file: &[Batch]| file.iter().any(|other| other.number == batch.number);
            let is_readable = self.storage.iter().any(|(other, file)| !self.is_faulty(other) && is_in(file));

            ledger.check(Invariant::FileKept, is_readable || !is_in(meant), || {
                format!("{location:?} is called garbage, and {batch:?} is in no other file that can be read")
            });
        }
    }

    /// Checks that some rows have each one once that was acknowledged before a time, and none twice.
    pub(super) fn check_rows(&self, ledger: &mut Ledger, rule: Invariant, before: u64, found: &[Batch]) {
        let mut numbers = BTreeSet::new();
        let twice = found.iter().find(|batch| !numbers.insert(batch.number));
        ledger.check(rule, twice.is_none(), || format!("{twice:?} is there twice"));

        let missing =
            self.acknowledged.iter().find(|(number, at)| **at < before && !numbers.contains(number));
        ledger.check(rule, missing.is_none(), || {
            let batch = self
                .logs
                .iter()
                .flatten()
                .find(|batch| missing.is_some_and(|(number, _)| *number == batch.number));
            format!("{batch:?} is missing; it was acknowledged before {before} ns")
        });
    }

    /// The file that a query node is told to load. `is_member`: it holds its lease, so the masters must know that it may load.
    pub(super) fn load(
        &mut self,
        ledger: &mut Ledger,
        (node, is_member): (u64, bool),
        segment: u64,
        location: &str,
    ) -> Option<Vec<Batch>> {
        if self.is_faulty(location) {
            return None;
        }
        let file =
            self.storage.get(location).cloned().or_else(|| location.starts_with(IMPORTS).then(Vec::new));

        let may_miss = !is_member || self.removed.contains(&node);
        ledger.check(Invariant::FileKept, file.is_some() || may_miss, || {
            format!("query node {node} is to load segment {segment} from {location:?}, which is not there")
        });
        if file.is_some() {
            self.holders.entry(segment).or_default().insert(node);
        }
        file
    }

    /// A query node is told to release a segment that it has loaded. A copy that no reader was sent to may go at any time.
    pub(super) fn release(&mut self, ledger: &mut Ledger, node: u64, segment: u64) {
        let holders = self.holders.entry(segment).or_default();
        holders.remove(&node);

        if !self.served.remove(&(node, segment)) {
            return;
        }

        let is_needless = self.was_released || self.ended.contains(&segment);
        ledger.check(Invariant::LoadedFirst, is_needless || !holders.is_empty(), || {
            format!("query node {node} is to release segment {segment}, which no other has loaded")
        });
    }
}
