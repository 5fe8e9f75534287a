//! etcd's database and log, as a backup or a data directory may have them.

use crate::choices::Choices;
use prost::Message as _;
use quorate_core::state::State;
use quorate_etcd_files::{
    backup,
    bolt::{Bucket, Writer},
    directory,
};
use quorate_proto::etcd::KeyValue;
use std::collections::BTreeMap;

const BUCKETS: [&str; 7] = ["alarm", "auth", "authRoles", "authUsers", "key", "lease", "meta"];
/// Most keys of one input.
const PAIRS: usize = 64;

type Content = BTreeMap<&'static str, BTreeMap<Vec<u8>, Vec<u8>>>;

/// Reads a database or a log. After a first byte of 0, the others are a file of the log; after 1, the requests in a log, each
/// behind its length. Otherwise they choose the content of a database, and then bytes of its file to change.
///
/// # Panics
/// When a reader does, when it accepts an inconsistent state, or when a backup of that state holds other keys.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let state = match choices.byte() {
        0 => directory::replay_log(&database(&Content::new()), &choices.rest().to_vec()),
        1 => {
            let requests = std::iter::from_fn(|| (!choices.is_empty()).then(|| choices.block()));
            directory::replay_requests(&database(&Content::new()), requests)
        }
        _ => {
            let mut file = database(&content(&mut choices));
            while !choices.is_empty() {
                // All that is not a value stands at the beginning of a page.
                let page = choices.pick(file.len() / 4096);
                file[page * 4096 + usize::from(choices.byte())] = choices.byte();
            }
            backup::read(&file).map(|backup| backup.state)
        }
    };

    if let Ok(state) = state {
        check(&state);
    }
}

fn content(choices: &mut Choices<'_>) -> Content {
    let mut content = Content::new();
    for step in 0..choices.pick(PAIRS) {
        let revision = i64::from(choices.byte() % 16);
        let position = [&revision.to_be_bytes()[..], b"_", &(step as u64).to_be_bytes()].concat();
        let key = vec![b'a' + choices.byte() % 4].into();

        let (bucket, key, value) = match choices.pick(6) {
            0 => (
                BUCKETS[choices.pick(BUCKETS.len())],
                [b"k", choices.block()].concat(),
                choices.block().to_vec(),
            ),
            1 => ("meta", b"scheduledCompactRev".to_vec(), position),
            2 => (
                "key",
                [&position[..], b"t"].concat(),
                KeyValue { key, ..Default::default() }.encode_to_vec(),
            ),
            _ => {
                let create_revision = revision - i64::from(choices.byte() % 3);
                let lease = i64::from(choices.byte() % 2);
                let put = KeyValue {
                    key,
                    create_revision,
                    mod_revision: revision,
                    version: 1,
                    lease,
                    ..Default::default()
                };
                ("key", position, put.encode_to_vec())
            }
        };
        content.entry(bucket).or_default().insert(key, value);
    }
    content
}

fn database(content: &Content) -> Vec<u8> {
    let bucket = |name| (name, Box::new(content.get(name).cloned().unwrap_or_default().into_iter()) as _);
    Writer::new(|| BUCKETS.into_iter().map(bucket).collect::<Vec<Bucket<'_>>>()).collect::<Vec<_>>().concat()
}

fn check(state: &State) {
    state.check().expect("a state that was read is consistent");
    let decoded = State::decode(state.encode()).expect("its snapshot can be read");
    assert_eq!(decoded.hash(), state.hash());

    let file = backup::write(state, b"header").1.collect::<Result<Vec<_>, _>>();
    let file = file.expect("all values are in memory").concat();
    let again = backup::read(&file).expect("its backup can be read").state;
    let compacted = state.key_status().compacted;
    assert_eq!((again.revision(), again.key_status().compacted), (state.revision(), compacted));
    for revision in compacted.signed().max(1)..=state.revision().signed().min(compacted.signed() + 32) {
        assert_eq!(
            again.hash_of_keys(revision),
            state.hash_of_keys(revision),
            "the keys at revision {revision}"
        );
    }
    assert!(again.access() == state.access() && again.key_leases().eq(state.key_leases()));
}
