//! Corruption at the end of the log is never mistaken for a torn write, however the last run has ended.

use super::*;
use crate::storage::{
    Disk, begun,
    inspect::{accept_loss, assume_torn, repair},
    scan::decode_segment,
    segment::file_name,
};
use quorate_core::random::Rng;

const SEGMENT: u64 = 8 << 10;

/// A log of six entries, the last four in term 2, and the offsets at which their batches begin and end.
fn written() -> (Arc<MemoryDisk>, Vec<(u64, u64)>) {
    let disk = Arc::new(MemoryDisk::new());
    let (mut storage, _) = open_sized(&disk, SEGMENT).unwrap();
    for index in 1..=6 {
        storage.write(&[entries(1 + u64::from(index > 2), index, index, 90)]).unwrap();
    }

    let batches = decode_segment(&disk.read(&file_name(1), 0, 1 << 20).unwrap()).unwrap().batches;
    let bounds = batches[1..].iter().map(|batch| (batch.head.offset, batch.head.end)).collect();
    (disk, bounds)
}

const CORRUPTIONS: [fn(&MemoryDisk, u64); 4] = [
    |disk, at| disk.write_at(&file_name(1), at, &[0; 4096]).unwrap(),
    |disk, at| disk.write_at(&file_name(1), at, &[0xA5; 4096]).unwrap(),
    |disk, at| disk.truncate(&file_name(1), at).unwrap(),
    |disk, at| assert!(disk.flip_bit(&file_name(1), at * 8)),
];

/// A log whose last batch is broken, without the record that would explain it.
fn uncertain() -> Arc<MemoryDisk> {
    let (disk, batches) = written();
    CORRUPTIONS[0](&disk, batches[5].0 + 60);
    disk.remove(begun::FILE).unwrap();
    disk
}

fn opens_uncertain(disk: &Arc<MemoryDisk>) -> bool {
    open_sized(disk, SEGMENT).unwrap().0.is_tail_uncertain
}

#[test]
fn after_the_process_has_ended_any_corruption_of_synced_batches_is_refused() {
    for (kind, corrupt) in CORRUPTIONS.iter().enumerate() {
        for at in written().1.into_iter().flat_map(|(begin, end)| [begin, begin + 8, begin + 60, end - 24]) {
            let (disk, _) = written();
            corrupt(&disk, at);

            let opened = open_sized(&disk, SEGMENT).map(drop);
            assert!(
                matches!(opened, Err(OpenError::Lost { .. } | OpenError::Corrupt { .. })),
                "{kind} at {at}"
            );
        }
    }
}

#[test]
fn after_a_power_loss_corruption_is_refused_or_uncertain_and_loses_no_vote() {
    let mut opened = 0;
    for seed in 0..200 {
        let mut draws = Rng::new(seed, 0);
        let (disk, batches) = written();
        disk.power_loss(&mut draws);
        CORRUPTIONS[seed as usize % 4](&disk, batches[draws.range(0, 5) as usize].0 + draws.range(8, 150));

        if let Ok((storage, recovered)) = open_sized(&disk, SEGMENT) {
            opened += 1;
            assert!(storage.is_tail_uncertain, "seed {seed}");
            assert_eq!(Some(recovered.hard_state), entries(2, 1, 1, 0).hard_state, "seed {seed}");
        }
    }
    assert!(opened > 10, "{opened}");
}

#[cfg(not(madsim))]
#[test]
fn batches_that_vanish_in_a_power_loss_are_missed_once_the_helper_has_synced_the_record() {
    use crate::shared::{limits::TAIL_SYNC, rt::timeout};

    let disk = Arc::new(MemoryDisk::new());
    let (mut storage, _) = open_sized(&disk, SEGMENT).unwrap();
    let helper = storage.helper().unwrap();
    let begin = decode_segment(&disk.read(&file_name(1), 0, 1 << 20).unwrap()).unwrap().end;
    for index in 1..=3 {
        storage.write(&[entries(1, index, index, 90)]).unwrap();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { timeout(2 * TAIL_SYNC, helper.run()).await });

    for seed in 0..50 {
        let copy = Arc::new(MemoryDisk::clone(&disk));
        copy.power_loss(&mut Rng::new(seed, 0));
        CORRUPTIONS[0](&copy, begin);
        assert!(matches!(open_sized(&copy, SEGMENT).map(drop), Err(OpenError::Lost { .. })), "seed {seed}");
    }
}

#[test]
fn a_write_that_a_kill_has_torn_is_skipped_without_doubt() {
    let (disk, _) = written();
    let (mut storage, _) = open_sized(&disk, SEGMENT).unwrap();
    disk.halt_after(0);
    storage.write(&[entries(2, 7, 7, 900)]).unwrap_err();
    disk.crash();

    let (storage, recovered) = open_sized(&disk, SEGMENT).unwrap();
    assert!(storage.torn.is_some() && !storage.is_tail_uncertain);
    assert_eq!(recovered.entries.len(), 6);
}

#[test]
fn uncertainty_survives_a_power_loss_at_any_step_of_the_next_start() {
    for step in 0..30 {
        let disk = uncertain();
        disk.sync(&file_name(1)).and_then(|()| disk.sync_dir()).unwrap();
        disk.halt_after(step);
        drop(open_sized(&disk, SEGMENT));
        disk.power_loss(&mut Rng::new(step, 0));
        assert!(opens_uncertain(&disk), "step {step}");
    }
}

#[test]
fn uncertainty_ends_with_an_entry_of_the_current_term() {
    let disk = uncertain();
    let older = Write { entries: vec![entry(2, 6, 9)], ..entries(3, 1, 1, 0) };
    open_sized(&disk, SEGMENT).unwrap().0.write(&[older]).unwrap();
    assert!(opens_uncertain(&disk));

    open_sized(&disk, SEGMENT).unwrap().0.write(&[entries(3, 7, 7, 9)]).unwrap();
    assert!(!opens_uncertain(&disk));
}

#[test]
fn only_an_explicit_assumption_of_the_operator_ends_uncertainty() {
    let (proven, batches) = written();
    CORRUPTIONS[0](&proven, batches[5].0);

    for disk in [proven, uncertain()] {
        let shared: Arc<dyn Disk> = Arc::<MemoryDisk>::clone(&disk);
        accept_loss(&shared, false).unwrap();
        repair(&shared, false).unwrap();
        assert!(assume_torn(&shared, true).unwrap() && opens_uncertain(&disk));
        assert!(assume_torn(&shared, false).unwrap() && !opens_uncertain(&disk));
    }
}

#[test]
fn a_broken_batch_is_told_from_the_old_bytes_of_a_recycled_file() {
    let disk = Arc::new(MemoryDisk::new());
    let (mut storage, _) = open_sized(&disk, 1_000).unwrap();
    let recycled = (1..100).find_map(|index| {
        let at = position(1, index);
        storage.write(&[entries(1, index, index, 90)]).unwrap();
        storage.snapshots().save_chunks(at, chunks(at).into_iter()).unwrap();
        storage.write(&[Write { start: Some(at), ..nothing() }]).unwrap();

        let file = file_name(begun::noted(&*disk, IDENTITY.storage).unwrap()?);
        let segment = decode_segment(&disk.read(&file, 0, 1 << 20).unwrap()).unwrap();
        segment.header.recycled.then_some((file, segment.end, index + 1))
    });
    let (file, begin, index) = recycled.unwrap();
    storage.write(&[entries(1, index, index, 90)]).unwrap();
    disk.remove(begun::FILE).unwrap();

    assert!(!opens_uncertain(&Arc::new(MemoryDisk::clone(&disk))));
    for byte in begin..begin + 200 {
        let copy = Arc::new(MemoryDisk::clone(&disk));
        assert!(copy.flip_bit(&file, byte * 8) && opens_uncertain(&copy), "byte {byte}");
    }
}
