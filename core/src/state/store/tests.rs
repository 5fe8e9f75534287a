//! The store against a copy of all keys at each revision. The simulator checks what clients are answered.

use super::{range::Budget, *};
use crate::{limits::REPLY_KEYS, random::Rng};
use prost::Message as _;
use quorate_proto::etcd::{KeyValue, RangeRequest, RangeResponse};
use std::collections::BTreeMap;

fn with_history() -> Store {
    let mut store = Store::new(Space::User);
    store.keep_history(true);
    store
}

fn key(number: u64) -> Bytes {
    format!("{number:04}").into()
}

fn whole(store: &Store, request: &RangeRequest) -> RangeResponse {
    store.range(request, &mut Budget::unlimited())
}

/// What a snapshot does.
fn restored(store: &Store) -> Store {
    let mut again = Store::at(Space::User, store.revision());
    again.keep_history(true);
    assert!(again.restore_history(store.history.compacted, store.history.complete_from));
    let copy = |again: &mut Store, version: &Version| {
        again.values.add(version.key(), &store.values.get(version).unwrap(), version.numbers())
    };
    for version in store.base() {
        let version = copy(&mut again, version);
        assert!(again.restore(version));
    }
    for change in store.history.since(Revision(0)) {
        let version = copy(&mut again, &change.version);
        assert!(again.restore_change(version));
    }
    assert_eq!(
        (again.sum(), again.history_digest(), again.bytes_in_use()),
        (store.sum(), store.history_digest(), store.bytes_in_use())
    );
    again
}

#[test]
fn every_revision_reads_and_counts_as_it_was_through_compactions_and_snapshots() {
    for seed in 0..20 {
        let mut draws = Rng::new(seed, 0);
        let mut store = with_history();
        let mut keys = BTreeMap::new();
        let mut past = BTreeMap::new();
        for step in 0..600 {
            // The tree grows for a while, and then shrinks to nothing.
            let revision = store.revision().next();
            let first = draws.range(0, 150);
            let deletes = draws.range(0, 200) < step % 300;
            for number in first..first + draws.range(1, 9) {
                let (old, known) = match deletes {
                    true => (store.delete_at(revision, &key(number)), keys.remove(&key(number))),
                    false => (
                        store.put_at(revision, &key(number), &key(step), (step % 3) as i64),
                        keys.insert(key(number), key(step)),
                    ),
                };
                assert_eq!(old.map(|old| store.values.get(&old).unwrap()), known);
            }
            past.insert(store.revision().0, (keys.clone(), store.clone()));
            store.compact(
                Revision(revision.0.saturating_sub(draws.range(0, 200))),
                draws.range(0, 12) as usize,
            );
            if step % 7 == 0 {
                store = restored(&store);
            }
            let (&old, (keys, clone)) =
                past.range(draws.range(store.history.compacted.0, store.revision().0)..).next().unwrap();
            let start = key(draws.range(0, 80));
            let end = key(draws.range(80, 170));
            let known: Vec<_> = keys.range(start.clone()..end.clone()).collect();
            let request =
                RangeRequest { range_end: end, revision: old as i64, limit: 5, ..RangeRequest::of(start) };
            for store in [&store, clone, &store.clone().rewound(Revision(old)).unwrap()] {
                let found = whole(store, &request);
                assert!(
                    found.kvs.iter().map(|it| (&it.key, &it.value)).eq(known.iter().copied().take(5)),
                    "seed {seed}"
                );
                assert_eq!((found.count as usize, found.more), (known.len(), known.len() > 5), "seed {seed}");
                assert!(store.is_consistent() && store.sum_at(Revision(old)) == clone.sum(), "seed {seed}");
            }
        }
    }
}

#[test]
fn pages_are_bounded_and_add_up_to_the_whole_answer() {
    let mut store = with_history();
    (0..5_000).for_each(|number| store.put(&key(number), &key(number % 97)));
    (1_000..3_500).for_each(|number| _ = store.delete(&key(number)));
    let all = || RangeRequest::prefix("");
    for request in [
        all(),
        RangeRequest { revision: 4_000, limit: 2 * REPLY_KEYS as i64, ..all() },
        RangeRequest { limit: 2_500, keys_only: true, ..all() },
        RangeRequest { min_mod_revision: 4_900, limit: 3, ..all() },
        RangeRequest { sort_target: 4, limit: 2_000, ..all() },
        RangeRequest { count_only: true, ..all() },
        RangeRequest::of(key(7)),
    ] {
        let pages: Vec<_> = Pages::new(store.clone(), request.clone()).unwrap().collect();
        assert!(pages.iter().all(|page| page.kvs.len() <= REPLY_KEYS));
        assert_eq!(pages.iter().position(|page| page.header.is_some()), Some(pages.len() - 1));
        let bytes: Vec<u8> = pages.iter().flat_map(RangeResponse::encode_to_vec).collect();
        assert!(RangeResponse::decode(&bytes[..]).unwrap() == whole(&store, &request), "{request:?}");
        assert_eq!(Pages::new(store.clone(), request).unwrap().encoded_len(), bytes.len());
    }
    let mut budget = Budget::reply();
    assert_eq!(
        store.range(&RangeRequest { limit: 10, ..all() }, &mut budget).count,
        2_500,
        "a count needs no scan"
    );
    assert!(store.range(&all(), &mut budget).kvs.is_empty() && budget.exceeded);
}

#[test]
fn without_a_history_a_key_has_one_version_and_keeps_its_create_revision() {
    let mut store = Store::new(Space::User);
    [b"a", b"b", b"a"].into_iter().for_each(|key| store.put(key, b"1"));
    assert_eq!(
        store.get(b"a").unwrap().numbers(),
        Numbers { created: Revision(1), revision: Revision(3), puts: 2, lease: 0 }
    );
    assert!(store.delete(b"a") && !store.delete(b"a"));
    assert_eq!((store.revision(), store.keys.from(&[]).flat_map(Slot::versions).count()), (Revision(4), 1));
}

#[test]
fn impossible_and_duplicate_versions_are_not_restored() {
    let version = |created, revision, puts| {
        Values::default().add(
            b"a",
            b"1",
            Numbers { created: Revision(created), revision: Revision(revision), puts, lease: 0 },
        )
    };
    let mut store = Store::at(Space::User, Revision(5));
    store.keep_history(true);
    assert!(
        [version(0, 5, 1), version(4, 3, 1), version(3, 6, 1), version(3, 4, 0)]
            .into_iter()
            .all(|it| !store.restore(it))
    );
    assert!(!store.restore_change(version(0, 4, 0)), "there is nothing to delete");
    assert!(store.restore(version(3, 4, 2)) && !store.restore(version(3, 4, 2)));
    assert!(!store.restore_change(version(3, 4, 3)) && store.restore_change(version(3, 5, 3)));
}

#[test]
fn the_history_of_the_records_stays_short() {
    let mut store = Store::new(Space::System);
    store.keep_history(true);
    (0..2 * FRAME_HISTORY).for_each(|_| store.put(b"a", b""));
    assert_eq!(store.history.len(), FRAME_HISTORY);
    (0..100).for_each(|_| store.put(b"a", &vec![0; 1 << 20]));
    assert!(store.history.bytes() <= FRAME_HISTORY_BYTES && store.is_consistent());
}

#[test]
fn a_deletion_at_the_compacted_revision_is_loaded_for_watchers() {
    let deletion = KeyValue { key: key(1), mod_revision: 4, ..Default::default() };
    let mut versions = vec![deletion.clone()];

    // The second round loads what a backup of the first holds.
    for _ in 0..2 {
        let mut loader = KeyLoader::new(4).unwrap();
        versions.iter().for_each(|version| loader.add(version).unwrap());
        let store = loader.finish().unwrap();

        assert!(store.is_consistent() && store.get(&key(1)).is_none() && store.readable(3).is_err());
        assert_eq!(store.history.complete_from, Revision(4));

        versions = store.versions_by_revision().map(|version| version.shown(&[], Bytes::new())).collect();
        assert_eq!(versions.last(), Some(&deletion));
    }
}
