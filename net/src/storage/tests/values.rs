//! Values in files: a real node on the real storage answers as one with all values in memory does.

mod master;
mod troubles;

use crate::storage::{
    Disk as _, Identity, MemoryDisk, SnapshotStore, StorageError,
    saved::read_saved_in_place,
    scrub::{Scrub, Step},
    snapshots, survivor,
    values::{FileSet, parse_file_name},
    verify,
};
use bytes::Bytes;
use master::{CHUNK_BYTES, IDENTITY, MEMORY, Master};
use quorate_core::{
    contract::{LogPosition, Snapshot, StopReason},
    level::VALUE_FILES_LEVEL,
    random::Rng,
    state::{Reach, State},
    types::StorageId,
    watch::{Polled, Watches},
};
use quorate_proto::{
    etcd::{
        CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
        WatchCreateRequest, WatchRequest,
        compare::{CompareResult, TargetUnion},
        prefix_end,
        watch_request::RequestUnion,
    },
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request},
};
use std::{sync::Arc, time::Duration};

fn key(number: u64) -> Bytes {
    format!("k{number:03}").into()
}

/// One of few values, so that comparisons often hold. Some are empty, and some larger than a block.
fn value(number: u64) -> Bytes {
    vec![b'a' + (number % 6) as u8; [0, 3, 40, 41, 200, 900][number as usize % 6]].into()
}

fn keys(txn: TxnRequest) -> Request {
    Request::Keys(txn.into())
}

fn put(master: &mut Master, number: u64, value: Bytes) {
    master.ask_both(keys(TxnRequest::of(PutRequest::of(key(number), value)))).unwrap();
    master.save();
}

fn get(number: u64) -> Request {
    Request::Get(pb::GetRequest { key: key(number), stale: false })
}

fn compact(master: &mut Master, behind: i64) {
    let revision = (master.node.state().revision().signed() - behind).max(1);
    master.ask(pb::KeysRequest::from(CompactionRequest { revision, physical: false }));
}

/// A master with so many keys, all in files.
fn filled(count: u64) -> Master {
    let mut master = Master::new();
    (0..count).for_each(|number| put(&mut master, number, value(number)));
    master.save_now();
    master
}

/// A request of any kind that reads or writes values. `id`: that of a change in a session.
fn any_request(draws: &mut Rng, id: pb::RequestId) -> Request {
    let one = key(draws.range(0, 40));
    let range_end = key(draws.range(0, 50));
    let new = value(draws.range(0, 5));
    let old = value(draws.range(0, 5));
    let put = PutRequest { prev_kv: draws.range(0, 1) == 0, ..PutRequest::of(one.clone(), new.clone()) };
    let range = RangeRequest {
        range_end: range_end.clone(),
        sort_target: [0, 4][draws.range(0, 1) as usize],
        limit: draws.range(0, 6) as i64,
        ..RangeRequest::of(one.clone())
    };
    let compare = Compare::of(one.clone(), CompareResult::Equal, TargetUnion::Value(old.clone()));
    let either = |compare| TxnRequest {
        compare: vec![compare],
        success: vec![put.clone().into()],
        failure: vec![range.clone().into()],
    };

    match draws.range(0, 13) {
        0..=3 => keys(TxnRequest::of(put)),
        4 => keys(TxnRequest::of(PutRequest { ignore_value: true, value: Bytes::new(), ..put })),
        5 => keys(either(compare)),
        6 => keys(either(Compare { range_end, result: CompareResult::NotEqual.into(), ..compare })),
        7 => Request::ChangeKeys(pb::ChangeKeysRequest {
            request_id: Some(id),
            change: Some(either(Compare::created(one, 0)).into()),
        }),
        8 => keys(TxnRequest::of(DeleteRangeRequest { prev_kv: true, ..DeleteRangeRequest::of(one) })),
        9 => keys(TxnRequest { compare: vec![compare], success: vec![range.into()], failure: Vec::new() }),
        10 => keys(TxnRequest::of(range)),
        11 => Request::Get(pb::GetRequest { key: one, stale: draws.range(0, 1) == 0 }),
        12 => {
            Request::List(pb::ListRequest { prefix: "k0".into(), after: one, limit: 5, ..Default::default() })
        }
        _ => Request::CompareAndSet(pb::CompareAndSetRequest {
            request_id: Some(id),
            key: one,
            new_value: new,
            expected: Some(pb::compare_and_set_request::Expected::Value(old)),
        }),
    }
}

/// Makes random requests, compactions and checkpoints, until the master stops.
fn work(master: &mut Master, draws: &mut Rng, requests: u64) {
    let Some(Reply::OpenSession(opened)) = master.ask(pb::OpenSessionRequest::default()) else { return };

    for sequence in 1..=requests {
        let id = pb::RequestId { session: opened.session, sequence, lowest_open: sequence };
        if master.ask_both(any_request(draws, id)).is_none() {
            return;
        }

        // A checkpoint takes a while, in which versions come and go.
        match draws.range(0, 19) {
            0 => compact(master, draws.range(0, 30) as i64),
            1..=5 => master.save(),
            _ => {}
        }
    }
}

#[test]
fn every_answer_and_the_state_are_as_with_all_values_in_memory() {
    for seed in 0..3 {
        let mut draws = Rng::new(seed, 0);
        let mut master = Master::new();
        for _ in 0..3 {
            work(&mut master, &mut draws, 250);
            assert_eq!(master.stopped, None);
            master.check_all_values();
            master = master.reopen().unwrap();
        }

        let (answers, entries) = master.cold_counts;
        assert!(answers > 50 && entries > 30, "only {answers} answers and {entries} entries needed the disk");
    }
}

#[test]
fn a_power_loss_at_any_moment_loses_no_value() {
    let mut draws = Rng::new(7, 0);
    let mut master = Master::new();

    for _ in 0..60 {
        master.disk.halt_after(draws.range(1, 120));
        work(&mut master, &mut draws, 100);
        match draws.range(0, 2) {
            0 => master.disk.crash(),
            _ => master.disk.power_loss(&mut draws),
        }

        master = master.reopen().unwrap();
        master.check_all_values();
    }
    assert!(!master.value_files().is_empty());
}

#[test]
fn a_read_that_waits_for_the_disk_holds_up_nothing_and_answers_as_of_its_moment() {
    let mut master = filled(10);

    let waiting = master.send(get(4));
    let change = master.send(keys(TxnRequest::of(PutRequest::of(key(4), "new"))));
    assert!(master.answer(change).is_some() && master.answer(waiting).is_none());

    master.read_values();
    let Some(Reply::Get(found)) = master.answer(waiting) else { panic!("no answer") };
    assert_eq!(found.item.unwrap().value, value(4));
}

#[test]
fn a_checkpoint_writes_only_what_has_changed() {
    let mut master = filled(200);
    let before = master.value_files();

    put(&mut master, 0, value(4));
    master.save_now();

    let written: u64 =
        master.value_files().iter().filter(|(name, _)| !before.contains_key(*name)).map(|it| it.1).sum();
    assert!(before.values().sum::<u64>() > 40_000 && written < 4_000, "{written} bytes");
}

#[test]
fn space_comes_back_without_any_further_request_but_not_while_a_state_reads_from_it() {
    let mut master = filled(300);
    let full: u64 = master.value_files().values().sum();
    let held = master.node.snapshot().unwrap().state;

    // One key in ten stays, so that no file is all garbage.
    for number in (0..300).step_by(10) {
        let delete = DeleteRangeRequest { range_end: key(number + 9), ..DeleteRangeRequest::of(key(number)) };
        master.ask(pb::KeysRequest::from(TxnRequest::of(delete)));
    }
    put(&mut master, 0, value(0));
    compact(&mut master, 0);
    master.run(Duration::from_secs(20));

    assert!(master.store.sweep().unwrap(), "files are kept for the old state");
    assert_eq!(State::decode(held.encode()).unwrap().hash(), held.hash());
    drop(held);

    assert!(!master.store.sweep().unwrap());
    let left: u64 = master.value_files().values().sum();
    assert!(left < full / 4, "{left} of {full} bytes are left");
    master.reopen().unwrap().check_all_values();
}

/// The chunks that a peer is sent of the newest snapshot, which are asked for from the last to the first.
fn chunks_for_a_peer(store: &SnapshotStore) -> (LogPosition, Vec<Bytes>) {
    let at = store.newest().unwrap().unwrap();
    let count = (0..).find(|number| store.read_chunk(at, *number).unwrap().unwrap().1).unwrap() + 1;
    assert_eq!(store.read_chunk(at, count).unwrap(), None);

    let mut chunks =
        Vec::from_iter((0..count).rev().map(|number| store.read_chunk(at, number).unwrap().unwrap().0));
    chunks.reverse();
    (at, chunks)
}

#[test]
fn a_peer_gets_a_whole_snapshot_and_stores_it_as_value_files() {
    let mut master = Master::new();
    work(&mut master, &mut Rng::new(3, 0), 400);
    master.save_now();
    let (at, chunks) = chunks_for_a_peer(&master.store);
    assert!(chunks.len() > 10 && chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES));
    assert_eq!(State::decode(chunks.iter().cloned()).unwrap().hash(), master.model.hash());

    let identity = Identity { storage: StorageId(6), ..IDENTITY };
    for (received_with, loaded_with) in [(Some(MEMORY), None), (None, Some(MEMORY))] {
        let disk = Arc::new(MemoryDisk::new());
        let store = |memory| SnapshotStore::with_values(Arc::<MemoryDisk>::clone(&disk), identity, memory);
        let receiver = store(received_with);
        for (number, chunk) in chunks.iter().enumerate() {
            receiver.store_chunk(at, number as u64, chunk, number + 1 == chunks.len()).unwrap();
        }
        let has_value_files = disk.list().unwrap().iter().any(|name| parse_file_name(name).is_some());
        assert_eq!(has_value_files, received_with.is_some());

        let state = store(loaded_with).load(at).unwrap().unwrap();
        assert!(state.value_files().is_some());
        assert_eq!(State::decode(state.encode()).unwrap().hash(), master.model.hash());
    }
}

#[test]
fn a_backup_and_a_checkpoint_are_read_without_taking_their_values_into_memory() {
    let mut master = Master::new();
    work(&mut master, &mut Rng::new(4, 0), 200);
    master.save_now();
    let at = master.store.newest().unwrap().unwrap();
    let name = snapshots::file_name(at);

    let backup = Arc::new(MemoryDisk::new());
    let whole = Snapshot { at, state: master.model.clone() };
    SnapshotStore::new(Arc::<MemoryDisk>::clone(&backup), IDENTITY).save_while(&whole, 300, || true).unwrap();
    let read = |disk: &Arc<MemoryDisk>, beside: &Arc<MemoryDisk>| {
        let disk = Arc::clone(disk);
        let file = name.clone();
        let read = move |offset, length| disk.read(&file, offset, length);
        read_saved_in_place(&name, read, Arc::<MemoryDisk>::clone(beside), 1_000)
    };

    for disk in [&backup, &master.disk] {
        let state = read(disk, disk).unwrap().state;
        assert!(state.value_files().is_some());
        assert_eq!(State::decode(state.encode()).unwrap().hash(), master.model.hash());
    }
    let alone = read(&master.disk, &backup).unwrap_err().to_string();
    assert!(alone.contains("checkpoint") && alone.contains("the file is missing"), "{alone}");
}

#[test]
fn a_watch_gets_old_values_from_the_files() {
    let mut master = filled(20);
    (0..20).for_each(|number| put(&mut master, number, value(number + 1)));

    let events = |state: &State| {
        let create = WatchCreateRequest {
            range_end: prefix_end(b"k"),
            key: "k".into(),
            start_revision: 2,
            prev_kv: true,
            ..Default::default()
        };
        let mut watches = Watches::default();
        watches.advance(state);
        let stream = watches.open();
        watches.request(stream, &WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        watches.poll(stream);

        let (Polled::Response(mut response), unread) = watches.poll_without_waiting(stream) else { panic!() };
        assert_eq!(unread.is_some(), state.value_files().is_some());
        unread.into_iter().for_each(|mut unread| unread.fill(&mut response, Reach::Disk).unwrap());
        response.events
    };

    assert_eq!(events(&master.model).len(), 40);
    assert_eq!(events(master.node.state()), events(&master.model));
}

fn hold(session: u64, sequence: u64, most: u32) -> pb::HoldLevelRequest {
    pb::HoldLevelRequest {
        request_id: Some(pb::RequestId { session, sequence, lowest_open: sequence }),
        most,
    }
}

#[test]
fn below_the_level_of_value_files_a_directory_needs_none() {
    let mut master = filled(60);
    let Some(Reply::OpenSession(opened)) = master.ask(pb::OpenSessionRequest::default()) else { panic!() };

    master.ask(hold(opened.session, 1, VALUE_FILES_LEVEL - 1));
    master.run(Duration::from_secs(2));
    assert_eq!(master.node.data_level(), VALUE_FILES_LEVEL - 1);
    let newest = master.store.load(master.store.newest().unwrap().unwrap()).unwrap().unwrap();
    assert_eq!(newest.feature_level(), VALUE_FILES_LEVEL - 1);
    assert!(newest.value_files().is_none());

    // The running master still reads from its files, and builds on them when the level rises again.
    (0..30).for_each(|number| put(&mut master, number, value(number + 1)));
    compact(&mut master, 0);
    master.ask(hold(opened.session, 2, 0));
    master.run(Duration::from_secs(2));
    master.save_now();
    master.check_all_values();
    master.reopen().unwrap().check_all_values();
}

#[test]
fn the_first_checkpoint_follows_an_upgrade_at_once() {
    let mut master = Master::new();
    let Some(Reply::OpenSession(opened)) = master.ask(pb::OpenSessionRequest::default()) else { panic!() };
    master.ask(hold(opened.session, 1, VALUE_FILES_LEVEL - 1));
    master.run(Duration::from_secs(2));
    (0..60).for_each(|number| put(&mut master, number, value(number)));
    master.save_now();

    let mut master = master.reopen().unwrap();
    master.save_now();
    assert!(master.node.state().value_files().is_none());

    master.ask(hold(opened.session, 2, 0));
    master.run(Duration::from_secs(2));
    assert!(master.node.state().value_files().is_some());
}

#[test]
fn a_full_disk_delays_a_checkpoint_and_keeps_none_of_its_files() {
    let mut master = filled(30);
    master.run(Duration::from_secs(5));
    master.ask_both(keys(TxnRequest::of(PutRequest::of(key(0), vec![1; 3_000]))));
    master.store.sweep().unwrap();
    let before = (master.store.list().unwrap(), master.value_files());

    let used: u64 = master.disk.list().unwrap().iter().map(|name| master.disk.size(name).unwrap()).sum();
    master.disk.set_capacity(Some(used + 2_000));
    master.save();
    assert_eq!((master.store.list().unwrap(), master.value_files()), before);

    master.disk.set_capacity(None);
    master.save();
    assert_ne!(master.store.list().unwrap(), before.0);
    master.reopen().unwrap().check_all_values();
}

fn scrub(store: &SnapshotStore) -> Vec<String> {
    findings(Scrub::new(store).unwrap())
}

/// The damaged files that the rest of a round finds.
fn findings(mut scrub: Scrub) -> Vec<String> {
    let steps = std::iter::from_fn(|| Some(scrub.step().unwrap()).filter(|step| *step != Step::Done));
    steps.filter_map(|step| if let Step::Found(found) = step { Some(found.file) } else { None }).collect()
}

#[test]
fn damage_to_any_byte_of_a_value_file_is_found_and_never_read_as_a_value() {
    let master = filled(5);
    let at = master.store.newest().unwrap().unwrap();
    assert_eq!(scrub(&master.store), [""; 0]);

    for (name, bytes) in master.value_files() {
        for bit in (0..bytes).map(|byte| byte * 8 + byte % 8) {
            master.disk.flip_bit(&name, bit);
            let store = SnapshotStore::new(Arc::<MemoryDisk>::clone(&master.disk), IDENTITY);
            assert_eq!(scrub(&store), [name.as_str()]);
            assert!(matches!(store.check(at), Err(StorageError::Damaged { file, .. }) if file == name));

            // No single bit keeps a master from starting.
            let state = store.load(at).unwrap().unwrap();
            let index = master
                .disk
                .read(&name, 0, bytes as usize)
                .unwrap()
                .windows(8)
                .position(|it| it == b"QRATVALS");
            if state.key_versions().any(|version| version.is_err()) {
                assert!(bit / 8 < index.unwrap() as u64, "bit {bit} is in no block");
                assert!(state.try_encode_in(CHUNK_BYTES).last().unwrap().is_err());
            } else {
                assert_eq!(State::decode(state.encode()).unwrap().hash(), state.hash(), "bit {bit}");
            }
            master.disk.flip_bit(&name, bit);
        }
    }
    assert_eq!(verify(master.disk).unwrap().damage(), None);
}

#[test]
fn a_lost_file_is_replaced_with_the_right_copies_of_its_values() {
    let mut master = filled(30);
    let state = master.node.snapshot().unwrap().state;
    let listed = &FileSet::of(&state).unwrap().files[0];
    master.disk.remove(&listed.name()).unwrap();

    let Some(Reply::Refusal(refusal)) = master.ask(get(1)) else { panic!("a lost value is read") };
    assert!(refusal.message.contains("k001") && refusal.message.contains(&listed.name()), "{refusal:?}");
    assert!(listed.needs_repair());

    for version in listed.lost(state.versions_in(listed.serials())) {
        let right = master.model.value_at(version.key(), version.revision()).unwrap().unwrap();
        assert!(!listed.give_back(&version, &vec![0; right.len()]) && listed.give_back(&version, &right));
    }
    listed.mark_repaired();
    master.ask_both(get(1));

    master.save_now();
    assert_eq!(scrub(&master.store), [""; 0]);
    master.reopen().unwrap().check_all_values();
}

/// A master whose key 1 has a value that is too large for the cache, and a transaction that compares it.
fn about_to_compare() -> (Master, Request) {
    let mut master = Master::new();
    put(&mut master, 1, vec![7; 2_000].into());
    master.save_now();

    let compare = Compare::of(key(1), CompareResult::Less, TargetUnion::Value(value(1)));
    (master, keys(TxnRequest { compare: vec![compare], ..TxnRequest::of(PutRequest::of(key(9), "x")) }))
}

#[test]
fn a_master_without_peers_refuses_a_change_whose_value_is_damaged() {
    let (mut master, txn) = about_to_compare();
    master.value_files().keys().for_each(|name| assert!(master.disk.flip_bit(name, 800)));

    let Some(Reply::Refusal(refusal)) = master.ask(txn.clone()) else { panic!("it is not refused") };
    assert!(refusal.message.contains("k001"), "{refusal:?}");

    let report = verify(Arc::<MemoryDisk>::clone(&master.disk)).unwrap();
    assert!(report.damage().unwrap().contains("values-"), "{report:?}");

    // The advice of the manual.
    let mut master = master.reopen().unwrap();
    put(&mut master, 1, value(2));
    assert!(matches!(master.ask_both(txn), Some(Reply::Keys(_))));
}

#[test]
fn a_master_stops_rather_than_decide_an_entry_without_its_value() {
    let (mut master, txn) = about_to_compare();
    let asked = master.send(txn);
    master.do_cold_work();

    master.value_files().keys().for_each(|name| assert!(master.disk.fail_reads(name)));
    master.read_values();
    assert_eq!(master.answer(asked), None);
    assert!(matches!(&master.stopped, Some(StopReason::WriteFailed { message }) if message.contains("k001")));
}

#[test]
fn a_new_file_is_not_read_from_the_cached_blocks_of_a_removed_one() {
    let mut master = Master::new();
    put(&mut master, 0, "old".into());
    master.save_now();

    let mut master = master.reopen().unwrap();
    master.ask_both(get(0));
    master.ask(pb::KeysRequest::from(TxnRequest::of(DeleteRangeRequest::of(key(0)))));
    let after = master.node.state().revision().signed();
    // An import leaves no version behind, and no history.
    master.ask(pb::KeysRequest::from(pb::ImportedKeys { after, revision: after + 1, items: Vec::new() }));
    for _ in 0..3 {
        master.ask(pb::OpenSessionRequest::default());
        master.save_now();
    }
    master.store.sweep().unwrap();
    assert_eq!(master.value_files(), [].into());

    put(&mut master, 1, "new".into());
    master.save_now();
    master.ask_both(get(1));
}

#[test]
fn puts_that_keep_their_values_make_a_checkpoint_due() {
    let mut master = filled(6);
    let before = master.store.newest().unwrap();

    for _ in 0..3 {
        master
            .ask_both(keys(TxnRequest::of(PutRequest { ignore_value: true, ..PutRequest::of(key(5), "") })));
    }
    master.save();
    assert_ne!(master.store.newest().unwrap(), before);
}

#[test]
fn a_checkpoint_that_is_written_again_during_its_check_is_no_damage() {
    let mut master = filled(5);
    let at = master.store.newest().unwrap().unwrap();

    for steps in 1..8 {
        let mut scrub = Scrub::new(&master.store).unwrap();
        (0..steps).for_each(|_| assert!(!matches!(scrub.step().unwrap(), Step::Found(_))));

        let state = master.node.state().clone();
        FileSet::of(&state).unwrap().files[0].mark_repaired();
        master.save_now();
        assert_eq!(master.store.newest().unwrap(), Some(at));
        assert_eq!(findings(scrub), [""; 0], "after {steps} steps");
    }
}

#[test]
fn a_transfer_that_was_given_up_leaves_no_files() {
    let (at, chunks) = chunks_for_a_peer(&filled(100).store);
    let mut master = Master::new();
    for (number, chunk) in (0..).zip(&chunks[..chunks.len() - 1]) {
        master.store.store_chunk(at, number, chunk, false).unwrap();
    }
    assert_ne!(master.value_files(), [].into());

    while master.node.state().index() < at.index {
        master.ask(pb::OpenSessionRequest::default());
    }
    master.save_now();
    assert_eq!(master.value_files(), [].into());
}

#[test]
fn a_recovered_directory_has_all_values_and_none_of_the_old_files() {
    let mut master = filled(60);
    let lost = pb::AddMember { id: 2, peer_address: "p:2".into(), client_address: "c:2".into() };
    let changes = vec![pb::MemberChange { change: Some(pb::member_change::Change::Add(lost)) }];
    let Some(Reply::OpenSession(opened)) = master.ask(pb::OpenSessionRequest::default()) else { panic!() };
    let request_id = Some(pb::RequestId { session: opened.session, sequence: 1, lowest_open: 1 });
    let added = master.ask(pb::ChangeMembersRequest { request_id, changes });
    assert!(matches!(added, Some(Reply::ChangeMembers(_))), "{added:?}");

    let disk: Arc<dyn crate::storage::Disk> = Arc::<MemoryDisk>::clone(&master.disk);

    let identity = survivor::examine(&disk).unwrap().recover(&*disk, StorageId(9), true).unwrap();
    assert!(master.value_files().is_empty());

    let store = SnapshotStore::new(disk, identity);
    let state = store.load(store.newest().unwrap().unwrap()).unwrap().unwrap();
    let values = |state: &State| {
        Vec::from_iter(state.pages(RangeRequest::prefix("k")).unwrap().flat_map(|page| page.kvs))
    };
    assert!(values(&state).len() == 60 && values(&state) == values(&master.model));
}
