//! Faults of masters' disks that do not concern single writes: full, hanging, unreadable or damaged disks, and the background
//! check that finds damage.

use super::{SECOND, Simulation, World};
use crate::{
    common::random::{Purpose, again, within},
    oracle::Invariant,
};
use quorate_core::types::Index;
use quorate_net::{
    scrub_round,
    storage::{
        Disk, MemoryDisk, SnapshotStore,
        scan::decode_segment,
        scrub::{Finding, Scrub, Step},
        segment::{SEGMENT_HEADER_BYTES, SegmentHeader, file_name, parse_file_name},
        values,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How often a hanging disk is checked, in milliseconds.
const HANGS_MS: u64 = 5;
/// The time in which a running node must replace damaged data that it was told about.
const MEND: u64 = 5 * SECOND;
/// More than any directory needs, but small enough to compute with.
const ROOMY: u64 = 1 << 50;

/// The present faults of a master's disk.
#[derive(Default)]
pub(super) struct Troubles {
    /// Faults that fill the disk.
    pub(super) full: BTreeSet<usize>,
    /// Faults that make the disk hang.
    pub(super) hangs: BTreeSet<usize>,
    /// Faults that make the disk unreadable.
    pub(super) unreadable: BTreeSet<usize>,
    /// Whether a bit was flipped, and the data was not found to be intact since.
    pub(super) rotten: bool,
    /// Whether the master has stopped at a value that it could not get back.
    pub(super) was_stuck: bool,
    /// The commit index when it last returned with damaged files.
    pub(super) decayed_at: u64,
    /// Whether the master has last started with an uncertain end of its log.
    pub(super) has_uncertain_tail: bool,
    /// For each damaged file its correct and its present content.
    damaged_files: BTreeMap<String, DamagedFile>,
    /// The damage that the master was told about.
    told: Option<Told>,
}

struct Told {
    run: u64,
    time: u64,
    /// The end of the log at that time.
    last: Index,
    files: BTreeSet<String>,
}

#[derive(Default)]
struct DamagedFile {
    right: Vec<u8>,
    wrong: Vec<u8>,
}

impl Troubles {
    /// The directory was replaced, so its damage is gone.
    pub(super) fn new_disk(&mut self) {
        (self.rotten, self.told) = (false, None);
        self.damaged_files.clear();
        // A new disk is not full.
        self.full.clear();
    }

    /// Whether the master may notice an error of its disk.
    pub(super) fn may_fail(&self) -> bool {
        !self.full.is_empty() || !self.unreadable.is_empty()
    }
}

/// Checks all files that are no longer written, and returns the damage.
pub(super) fn findings(store: &SnapshotStore) -> Result<Vec<Finding>, String> {
    let mut scrub = Scrub::new(store).map_err(|error| error.to_string())?;
    let mut found = Vec::new();
    loop {
        match scrub.step().map_err(|error| error.to_string())? {
            Step::Read(_) => {}
            Step::Found(finding) => found.push(finding),
            Step::Done => return Ok(found),
        }
    }
}

/// Files that are no longer written and in which every bit matters, with their sizes: the newest snapshot, or the complete
/// segments.
fn cold(disk: &MemoryDisk, snapshot: bool) -> Vec<(String, u64)> {
    let names = disk.list().unwrap_or_default();
    if snapshot {
        let newest = names.into_iter().rfind(|name| SnapshotStore::is_snapshot(name));
        let size = |name: &String| disk.size(name).unwrap_or(0);
        return newest.into_iter().map(|name| (name.clone(), size(&name))).collect();
    }
    let mut ends = BTreeMap::new();
    for name in names.iter().filter(|name| parse_file_name(name).is_some()) {
        let header = disk.read(name, 0, SEGMENT_HEADER_BYTES).ok();
        if let Some((header, _)) = header.and_then(|bytes| SegmentHeader::decode(&bytes)) {
            ends.insert(file_name(header.previous.sequence), header.previous.offset);
        }
    }
    ends.into_iter().filter(|(name, end)| names.contains(name) && *end > 0).collect()
}

/// The value files that the newest checkpoint lists, with their sizes.
fn value_files(disk: &MemoryDisk, store: Option<&OpenStore>) -> Vec<(String, u64)> {
    let names = store.and_then(|store| store.newest_value_files().ok()).unwrap_or_default();
    names.into_iter().filter_map(|name| Some((name.clone(), disk.size(&name).ok()?))).collect()
}

/// The valid bytes of a file.
fn content(disk: &MemoryDisk, name: &str, bytes: u64) -> Vec<u8> {
    disk.read(name, 0, usize::try_from(bytes).unwrap_or(usize::MAX)).unwrap_or_default()
}

/// The current segment, and the end of its last batch.
pub(super) fn hot(disk: &MemoryDisk) -> Option<(String, u64)> {
    let names = disk.list().ok()?.into_iter().filter(|name| parse_file_name(name).is_some());
    // Skips a segment that was only prepared.
    let (segment, name) =
        names.rev().find_map(|name| Some((decode_segment(&content(disk, &name, u64::MAX)).ok()?, name)))?;
    Some((name, segment.end))
}

impl Troubles {
    /// Whether a file still has the damaged content.
    fn is_damaged(&self, disk: &MemoryDisk) -> bool {
        self.damaged_files.iter().any(|(name, DamagedFile { right, wrong })| {
            right != wrong && content(disk, name, wrong.len() as u64) == *wrong
        })
    }
}

impl World {
    /// A master starts from an older state because a snapshot is damaged. It counts as told, and must write a new snapshot.
    pub(super) fn starts_from_older(&mut self, place: usize, store: &SnapshotStore, last: Index) {
        if store.damaged().is_empty() {
            return;
        }
        let (run, time) = (self.masters[place].run, self.ledger.time);
        let files = findings(store).unwrap_or_default().into_iter().map(|it| it.file).collect();
        self.masters[place].troubles.told = Some(Told { run, time, last, files });
        self.count("a master starts from an older snapshot");
        self.tell_master(place, "start", || "a snapshot is damaged".to_owned());
    }

    /// Checks that the background check has found all present damage in its files.
    fn check_damage_found(&mut self, place: usize, found: &[Finding]) {
        let Troubles { damaged_files, .. } = &self.masters[place].troubles;
        let disk = &self.masters[place].disk;
        let values = value_files(disk, self.masters[place].store.as_ref());
        let cold: BTreeMap<String, u64> =
            [cold(disk, false), cold(disk, true), values].into_iter().flatten().collect();
        let damaged = |name: &String, it: &DamagedFile| {
            it.right != it.wrong
                && cold.get(name).is_some_and(|&bytes| content(disk, name, bytes) == it.wrong)
        };
        let seen = |name: &String| found.iter().any(|finding| finding.file == *name);
        let missed =
            damaged_files.iter().find(|(name, it)| damaged(name, it) && !seen(name)).map(|(name, _)| name);
        self.ledger.check(Invariant::DamageFound, missed.is_none(), || {
            format!(
                "node {} reads all that it has stored; a bit in {missed:?} is wrong, and it finds {found:?}",
                place + 1
            )
        });
    }

    /// Leaves little or no free space on a master's disk.
    pub(super) fn fill(&mut self, fault: usize, place: usize) -> bool {
        let luck = self.draw(Purpose::Fault, &[fault as u64]);
        let master = &mut self.masters[place];
        master.disk.set_capacity(Some(ROOMY));
        let used = master.disk.space().ok().flatten().map_or(0, |space| space.total - space.free);
        let more = [0, 0, 300, 3_000, 30_000, 300_000][(luck % 6) as usize];
        master.disk.set_capacity(Some(used + within(again(luck, 1), 0, more)));
        master.troubles.full.insert(fault);
        master.may_stop = true;
        true
    }

    /// Ends a fault of a disk. Returns whether the master has stopped because of it.
    pub(super) fn relieve(&mut self, fault: usize, place: usize) -> bool {
        let master = &mut self.masters[place];
        let troubles = &mut master.troubles;
        let was = troubles.full.remove(&fault) | troubles.unreadable.remove(&fault);
        troubles.hangs.remove(&fault);
        if troubles.full.is_empty() {
            master.disk.set_capacity(None);
        }
        was && master.stopped && !master.gone
    }

    /// Ends all faults of a disk that can be repaired.
    pub(super) fn relieve_all(&mut self, place: usize) {
        let master = &mut self.masters[place];
        master.slow.clear();
        (master.troubles.full, master.troubles.unreadable) = (BTreeSet::new(), BTreeSet::new());
        master.troubles.hangs.clear();
        master.disk.set_capacity(None);
    }

    /// Flips a bit in durable data of a snapshot, a value file or the log.
    pub(super) fn rot(&mut self, fault: usize, place: usize, snapshot: bool) -> bool {
        if !self.joined_by_all() || !self.begun() || self.masters[place].wiped || !self.may_lose(place) {
            return false;
        }
        let luck = self.draw(Purpose::Fault, &[fault as u64]);
        let master = &mut self.masters[place];
        let mut files = cold(&master.disk, snapshot);
        files.extend(hot(&master.disk).filter(|_| !snapshot));
        files.extend(value_files(&master.disk, master.store.as_ref()));
        let Some(chosen) = (luck as usize).checked_rem(files.len()) else { return false };
        let (name, bytes) = &files[chosen];
        let right = content(&master.disk, name, *bytes);
        if !master.disk.flip_bit(name, within(again(luck, 1), 0, bytes * 8 - 1)) {
            return false;
        }
        let wrong = content(&master.disk, name, *bytes);
        let file = master.troubles.damaged_files.entry(name.clone()).or_default();
        // Another bit of the file may already be wrong.
        if file.wrong != right {
            file.right = right;
        }
        file.wrong = wrong;
        master.troubles.rotten = true;
        if let Some(told) = &mut master.troubles.told {
            told.files.remove(name);
        }

        let name = name.clone();
        if values::parse_file_name(&name).is_some() {
            self.count("a value file rots");
        }
        self.tell_master(place, "rots", || name);
        true
    }

    /// Checks that a running node has replaced the damaged data that it was told about, if it had enough time.
    pub(super) fn damage_is_mended(&mut self, place: usize) {
        let (now, master) = (self.ledger.time, &mut self.masters[place]);
        let (Some(told), Some(store)) = (&master.troubles.told, &master.store) else { return };
        // The repair of a value file needs a peer.
        let needs_peer = told.files.iter().any(|name| values::parse_file_name(name).is_some());
        let hindered = master.pauses > 0
            || (needs_peer
                && (!self.settling || master.status.as_ref().is_none_or(|(_, it)| it.leader == 0)))
            || !master.slow.is_empty()
            || master.troubles.may_fail()
            || !master.troubles.hangs.is_empty()
            || master.may_stop;
        // The log up to that point must be applied first, which can take longer for a master that is cut off.
        let carried = master.status.as_ref().is_some_and(|(_, status)| status.applied_index >= told.last.0);
        if hindered || !carried {
            // Its time begins when nothing keeps it from writing.
            master.troubles.told.iter_mut().for_each(|told| told.time = now);
            return;
        }
        if !master.up || told.run != master.run || now.saturating_sub(told.time) < MEND {
            return;
        }

        let found = findings(store).unwrap_or_default();
        let left = found.iter().find(|finding| told.files.contains(&finding.file));
        self.ledger.check(Invariant::DamageMended, left.is_none(), || {
            format!("node {} was told that its disk is damaged; it still is: {left:?}", place + 1)
        });
        if found.is_empty() {
            (master.troubles.rotten, master.troubles.told) = (master.troubles.is_damaged(&master.disk), None);
            self.count("what was damaged is written anew");
        }
    }
}

impl Simulation {
    /// Waits while a disk hangs.
    pub(super) async fn disk_moves(&self, place: usize) {
        while !self.world().masters[place].troubles.hangs.is_empty() {
            self.wait_ms(HANGS_MS).await;
        }
    }

    /// Runs the background check of a master, as its server does regularly.
    pub(super) async fn scrub(&self, place: usize) -> bool {
        let (store, handle) = {
            let mut world = self.world();
            let (now, master) = (world.time(), &mut world.masters[place]);
            let still = master.pauses > 0 || !master.troubles.hangs.is_empty();
            let (Some(store), Some(handle)) = (master.store.clone(), master.handle.clone()) else {
                return false;
            };
            if !master.up || still || !master.troubles.unreadable.is_empty() {
                return false;
            }
            let found = findings(&store).unwrap_or_default();
            world.check_damage_found(place, &found);
            let master = &world.masters[place];
            if !found.is_empty() {
                let (run, files) = (master.run, found.iter().map(|it| it.file.clone()).collect());
                let last = world.commits.image(place).last().index;
                world.masters[place].troubles.told = Some(Told { run, time: now, last, files });
                world.count("damage is found while its master runs");
                world.tell_master(place, "scrub", || format!("finds {found:?}"));
            }
            (store, handle)
        };
        // Without a rate limit, because the check does not slow down a simulated disk.
        scrub_round(&store, u64::MAX, &handle).await.is_ok()
    }
}

/// The store with a master's files, while it runs.
pub(super) type OpenStore = Arc<SnapshotStore>;
