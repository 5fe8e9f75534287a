//! Damage that a master finds at its start. While the others are well, it must heal without an operator.

use super::{MILLISECOND, Simulation, World, damage::hot};
use crate::oracle::Invariant;
use quorate_core::{random::Rng, types::Revision};
use quorate_net::storage::{
    Disk as _, SnapshotStore, batch::BATCH_BYTES, record::HEADER_BYTES, scan::decode_segment, segment, values,
};
use quorate_proto::v1 as pb;

/// The most time that a start may take, and how often it is looked at, in milliseconds.
const START_MS: u64 = 5_000;
const LOOK_MS: u64 = 10;

impl World {
    /// Whether there are three masters or more, and each follows a leader, has a vote and has got back what it lost.
    pub(super) fn all_are_well(&self) -> bool {
        let takes_part = |status: &pb::StatusReply, decayed_at| {
            status.leader != 0 && status.role() != pb::Role::NoVote && status.commit_index > decayed_at
        };
        let mut masters = self.masters.iter();

        masters.len() >= 3
            && masters.all(|it| {
                let status = it.status.as_ref().filter(|_| it.up && it.handle.is_some());
                status.is_some_and(|(_, status)| takes_part(status, it.troubles.decayed_at))
            })
    }

    /// A master whose log needs a damaged value may stop, if its peers can have compacted that away. But only once: its next start
    /// must heal it.
    pub(super) fn may_be_stuck(&mut self, place: usize) -> bool {
        let has_compacted = self.commits.reference.state.key_status().compacted > Revision(1);
        let master = &mut self.masters[place];
        let has_left_note = master.disk.size("values.stuck").is_ok();

        master.troubles.rotten
            && has_compacted
            && has_left_note
            && !std::mem::replace(&mut master.troubles.was_stuck, true)
    }

    /// Overwrites or cuts off the last batches of the log. After a power loss, batches that vanish without a
    /// trace cannot be told from batches that were never written, so the first of them keeps its head.
    fn corrupt_tail(&mut self, place: usize, after_power_loss: bool, draws: &mut Rng) {
        let disk = &self.masters[place].disk;
        let Some((name, end)) = hot(disk) else { return };
        let Ok(log) = decode_segment(&disk.read(&name, 0, end as usize).unwrap_or_default()) else { return };
        let Some(batch) = log.batches.iter().rev().take(draws.range(1, 6) as usize).next_back() else {
            return;
        };

        let from = match draws.range(0, 1) {
            0 if !after_power_loss => batch.head.offset,
            _ => draws.range(batch.head.offset + (HEADER_BYTES + BATCH_BYTES) as u64, batch.head.end - 1),
        };
        let corrupted = match draws.range(0, 2) {
            0 => disk.truncate(&name, from),
            // The same bytes again would leave this batch intact, and the later ones would vanish without a trace.
            fill if disk.read(&name, from, 1).is_ok_and(|old| old == [(fill - 1) as u8]) => {
                disk.truncate(&name, from)
            }
            fill => disk.write_at(&name, from, &vec![(fill - 1) as u8; (end - from) as usize]),
        };
        if corrupted.and_then(|()| disk.sync(&name)).is_ok() {
            self.masters[place].troubles.rotten = true;
            self.count("the end of a log is corrupted");
            self.tell_master(place, "loses", || format!("{name} from byte {from} on"));
        }
    }

    /// Removes one of the newest files of a kind, or makes each read of it fail.
    fn lose_file(&mut self, place: usize, draws: &mut Rng) {
        let kind = draws.range(0, 2);
        let disk = &self.masters[place].disk;
        let mut names = disk.list().unwrap_or_default();
        names.retain(|name| match kind {
            0 => segment::parse_file_name(name).is_some(),
            1 => values::parse_file_name(name).is_some(),
            _ => SnapshotStore::is_snapshot(name),
        });

        let Some(name) = names.iter().rev().cycle().nth(draws.range(0, 1) as usize) else { return };
        let is_unreadable = draws.range(0, 2) == 0 && disk.fail_reads(name);
        if is_unreadable || disk.remove(name).and_then(|()| disk.sync_dir()).is_ok() {
            self.masters[place].troubles.rotten = true;
            self.tell_master(place, "loses", || name.clone());
        }
    }
}

impl Simulation {
    pub(super) async fn decay(&self, number: usize, place: usize, luck: u32, end_ms: u64) {
        let mut draws = Rng::new(luck.into(), 0);
        let flips = draws.range(0, 1) == 0 && self.world().rot(number, place, draws.range(0, 1) == 0);
        let loses_tail = !flips && draws.range(0, 1) == 0;
        let power = loses_tail && draws.range(0, 1) == 0;
        self.take_down(place, power).await;
        if !flips && !self.world().masters[place].up {
            if loses_tail {
                self.world().corrupt_tail(place, power, &mut draws);
            } else {
                self.world().lose_file(place, &mut draws);
            }
        }

        self.until(end_ms * MILLISECOND).await;
        let committed = self.world().commits.reference.state.index().0;
        self.world().masters[place].troubles.decayed_at = committed;
        self.bring_up(place);
        for _ in 0..START_MS / LOOK_MS {
            if self.world().masters[place].handle.is_some() {
                break;
            }
            self.wait_ms(LOOK_MS).await;
        }

        {
            let mut world = self.world();
            let is_excused = !world.plan.faults.is_empty() || !world.masters[place].up;
            let runs = world.masters[place].handle.is_some();
            world.ledger.check(Invariant::DirectoryHealed, runs || is_excused, || {
                format!("node {} does not start", place + 1)
            });
        }
        self.scrub(place).await;
    }
}
