//! Value files on a disk that is full or damaged.

use super::*;
use crate::storage::{
    Disk, Storage, StorageOptions,
    disk::read_all,
    frames::SnapshotHeader,
    heir,
    restore::{RestoreOptions, restore},
    salvage::Salvage,
    saved::Saved,
};
use prost::Message as _;
use quorate_core::watch::EventPieces;

/// A value that fills a block by itself, and can be searched for.
fn marked(number: u64) -> Bytes {
    format!("<{number:03}>").repeat(120).into()
}

fn with_marked(count: u64) -> Master {
    let mut master = Master::new();
    (0..count).for_each(|number| put(&mut master, number, marked(number)));
    master.save_now();
    master
}

/// The value file with this value, and the first bit of it.
fn place_of(master: &Master, number: u64) -> Option<(String, u64)> {
    let value = marked(number);
    master.value_files().into_keys().find_map(|name| {
        let offset =
            read_all(&*master.disk, &name).unwrap().windows(value.len()).position(|it| it == value)?;
        Some((name, 8 * offset as u64))
    })
}

fn damage(master: &Master, number: u64) {
    let (name, bit) = place_of(master, number).unwrap();
    assert!(master.disk.flip_bit(&name, bit));
}

fn swap(number: u64, result: CompareResult, operand: Bytes) -> Request {
    let compare = vec![Compare::of(key(number), result, TargetUnion::Value(operand))];
    keys(TxnRequest { compare, ..TxnRequest::of(PutRequest::of(key(number), "new")) })
}

fn values_of(state: &State) -> Vec<Bytes> {
    state.pages(RangeRequest::prefix("k")).unwrap().flat_map(|page| page.kvs).map(|it| it.value).collect()
}

#[test]
fn a_purge_of_a_full_disk_leaves_no_deleted_value() {
    let mut master = with_marked(60);
    master.disk.set_capacity(Some(1 << 30));
    master.store.value_directory().keep_ballast(u64::MAX, 0).unwrap();

    for number in (0..60).step_by(5) {
        master.ask(keys(TxnRequest::of(DeleteRangeRequest::of(key(number)))));
    }
    put(&mut master, 99, value(1));
    compact(&mut master, 0);
    master.run(Duration::from_secs(5));
    assert!((0..60).step_by(5).any(|number| place_of(&master, number).is_some()));

    let space = master.disk.space().unwrap().unwrap();
    master.disk.set_capacity(Some(space.total - space.free));
    assert!(master.purge(), "{:?}", master.store.value_directory().purge());

    assert!((0..60).all(|number| place_of(&master, number).is_none() == (number % 5 == 0)));
    master.reopen().unwrap().check_all_values();
}

#[test]
fn a_start_replays_equalities_without_their_damaged_values() {
    let mut master = with_marked(3);
    master.ask_both(swap(1, CompareResult::Equal, marked(2)));
    master.ask_both(swap(1, CompareResult::Equal, marked(1)));
    damage(&master, 1);

    let mut master = master.reopen().unwrap();
    assert_eq!(master.stopped, None);
    assert!(
        matches!(master.ask_both(get(1)), Some(Reply::Get(found)) if found.item.as_ref().unwrap().value == "new")
    );
}

#[test]
fn a_master_alone_soon_covers_an_entry_that_has_read_a_file() {
    let mut master = with_marked(3);
    master.ask_both(swap(1, CompareResult::Less, marked(2)));
    master.run(Duration::from_secs(11));
    damage(&master, 1);

    assert_eq!(master.reopen().unwrap().stopped, None);
}

#[test]
fn a_salvage_names_what_is_lost_and_keeps_the_rest() {
    let mut master = with_marked(60);
    put(&mut master, 7, "newer".into());
    master.ask_both(swap(9, CompareResult::Less, marked(10)));
    let last = master.node.state().index();
    [7, 9, 40].into_iter().for_each(|number| damage(&master, number));

    let disk = master.disk.shared().unwrap();
    let salvage = Salvage::of(&disk).unwrap();
    assert_eq!(salvage.lost_keys, [key(9), key(40)]);
    assert_eq!((salvage.lost_values, salvage.lost_entries.clone()), (3, Some(last..=last)));
    assert!(salvage.survivor.held.state.revision().0 > master.model.revision().0 + 1_000);

    let identity = salvage.recover(&*disk, StorageId(9), false).unwrap();
    let (log, recovered) = Storage::open(disk, identity, StorageOptions { segment_bytes: 4_096 }).unwrap();
    let kept = (0..60)
        .filter(|it| ![9, 40].contains(it))
        .map(|it| if it == 7 { "newer".into() } else { marked(it) });
    assert_eq!(values_of(&recovered.snapshot.unwrap().state), Vec::from_iter(kept));
    assert_eq!(scrub(&log.snapshots()), [""; 0]);
}

const RESTORE: RestoreOptions =
    RestoreOptions { node: IDENTITY.node, configured: IDENTITY.cluster, storage: StorageId(9), revisions: 0 };

fn backup() -> Saved {
    let Snapshot { at, state } = with_marked(60).node.snapshot().unwrap();
    Saved { header: SnapshotHeader { identity: IDENTITY, at }, state }
}

#[test]
fn a_large_restore_writes_each_value_once_and_can_be_repeated_after_any_power_loss() {
    let saved = backup();
    let whole = MemoryDisk::new();
    restore(&whole, saved.clone(), RESTORE).unwrap();

    for operations in 0..=whole.operations() {
        let disk = Arc::new(MemoryDisk::new());
        disk.halt_after(operations);
        drop(restore(&*disk, saved.clone(), RESTORE));
        disk.power_loss(&mut Rng::new(operations, 0));

        heir::finish(&*disk).unwrap();
        let identity = Identity::load(&*disk)
            .unwrap()
            .unwrap_or_else(|| restore(&*disk, saved.clone(), RESTORE).unwrap());
        let options = StorageOptions { segment_bytes: 1_000 };
        let (_, recovered) =
            Storage::open_with_values(disk.shared().unwrap(), identity, options, Some(MEMORY)).unwrap();

        assert!(values_of(&recovered.snapshot.unwrap().state) == values_of(&saved.state), "{operations}");
        let used: u64 = disk.list().unwrap().iter().map(|name| disk.size(name).unwrap()).sum();
        assert!(used < saved.state.bytes() * 4 / 3, "{used} bytes after {operations} operations");
    }
}

#[test]
fn a_restore_that_cannot_fit_says_so_before_it_writes() {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(20_000));

    let refusal = restore(&disk, backup(), RESTORE).unwrap_err().to_string();
    assert!(refusal.contains("bytes of disk space, and 20000 are free"), "{refusal}");
    assert_eq!(disk.list().unwrap(), [""; 0]);
}

#[test]
fn the_pieces_of_a_large_delete_are_the_bytes_of_its_response() {
    let mut master = Master::new();
    (0..40).for_each(|number| {
        put(&mut master, number, vec![7; [100_000, 0, 110, 16_370][number as usize % 4]].into());
    });
    put(&mut master, 40, value(2));
    master.ask(keys(TxnRequest::of(DeleteRangeRequest {
        range_end: prefix_end(b"k"),
        ..DeleteRangeRequest::of("k")
    })));

    let poll = |state: &State| {
        let start_revision = state.revision().signed();
        let create = WatchCreateRequest {
            range_end: prefix_end(b"k"),
            key: "k".into(),
            start_revision,
            prev_kv: true,
            ..Default::default()
        };
        let mut watches = Watches::default();
        watches.advance(state);
        let stream = watches.open();
        watches.request(stream, &WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        watches.poll(stream);

        let (Polled::Response(response), unread) = watches.poll_without_waiting(stream) else { panic!() };
        (response, unread)
    };

    let (mut head, mut unread) = poll(master.node.state());
    let events = EventPieces::take_from(&mut head, &mut unread).unwrap();
    let mut bytes = head.encode_to_vec();
    for (mut piece, unread) in events.pieces {
        unread.unwrap().fill(&mut piece, Reach::Disk).unwrap();
        assert!(piece.encoded_len() < 250_000);
        bytes.extend(piece.encode_to_vec());
    }

    assert_eq!(bytes.len(), head.encoded_len() + events.bytes);
    assert!(bytes == poll(&master.model).0.encode_to_vec());
}
