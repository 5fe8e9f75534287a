//! Compares the boxed tables with those of the standard library.

use super::{BoxedMap, BoxedSet};
use core::ops::Bound;
use proptest::{collection::vec, prelude::*};
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Change {
    Insert(u8),
    Remove,
    Increment,
    Snapshot,
}

/// Keys come from a small set, so that changes meet them again, but are enough for a tree of several nodes.
fn key() -> impl Strategy<Value = String> {
    (0..60_u8).prop_map(|number| number.to_string())
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        6 => any::<u8>().prop_map(Change::Insert),
        2 => Just(Change::Remove),
        2 => Just(Change::Increment),
        1 => Just(Change::Snapshot),
    ]
}

#[derive(Clone, Default)]
struct Tables {
    map: BoxedMap<String, u32>,
    set: BoxedSet<String>,
    model: BTreeMap<String, u32>,
}

impl Tables {
    fn assert_equal(&self, low: &str, high: &str) {
        let Self { map, set, model } = self;
        assert_eq!((map.len(), set.len()), (model.len(), model.len()));
        assert!(map.iter().eq(model) && set.iter().eq(model.keys()));
        assert_eq!((map.get(low), set.contains(low)), (model.get(low), model.contains_key(low)));
        assert_eq!((set.get_min(), set.get_max()), (model.keys().next(), model.keys().next_back()));
        assert_eq!((map.get_min(), map.get_max()), (model.first_key_value(), model.last_key_value()));
        assert_eq!(set.get_next(&low.to_owned()), model.keys().find(|key| key.as_str() >= low));

        for start in [Bound::Unbounded, Bound::Included(low), Bound::Excluded(low)] {
            for end in [Bound::Unbounded, Bound::Included(high), Bound::Excluded(high)] {
                let expected = model.range::<str, _>((start, end));
                assert!(map.range::<_, str>((start, end)).eq(expected.clone()));
                assert!(set.range::<_, str>((start, end)).rev().eq(expected.rev().map(|(key, _)| key)));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_tables_and_their_earlier_clones_equal_the_model(changes in vec((key(), change()), 0..150), a in key(), b in key()) {
        prop_assume!(a != b);
        let mut tables = Tables::default();
        let mut snapshots = Vec::new();

        for (key, change) in changes {
            match change {
                Change::Insert(value) => {
                    tables.set.insert(key.clone());
                    prop_assert_eq!(tables.map.insert(key.clone(), value.into()), tables.model.insert(key, value.into()));
                }
                Change::Remove => {
                    tables.set.remove(key.as_str());
                    prop_assert_eq!(tables.map.remove(key.as_str()), tables.model.remove(&key));
                }
                Change::Increment => {
                    tables.map.get_mut(&key).into_iter().chain(tables.model.get_mut(&key)).for_each(|it| *it += 1);
                }
                Change::Snapshot => snapshots.push(tables.clone()),
            }
        }

        tables.assert_equal((&a).min(&b), (&a).max(&b));
        for snapshot in snapshots {
            snapshot.assert_equal((&a).min(&b), (&a).max(&b));
            prop_assert_eq!(snapshot.map == tables.map, snapshot.model == tables.model);
            prop_assert_eq!(snapshot.set == tables.set, snapshot.model.keys().eq(tables.model.keys()));
        }
    }
}
