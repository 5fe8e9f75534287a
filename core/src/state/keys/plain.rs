//! Quorate's own requests about keys: get, list, put, delete, and compare-and-set.

use super::Txn;
use crate::{
    command::Expected,
    limits::{FRAME_PREFIX, KEY_BYTES, SECRET_RECORDS},
    mark::{self, CodePath},
    refuse::invalid,
    state::{
        feature::Outcome,
        page::Page,
        rights::Rights,
        shared::View,
        store::{Space, Store, ValueError, Version},
    },
};
use bytes::Bytes;
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

/// Sets a key.
pub(crate) fn put(txn: &mut Txn<'_>, key: &Bytes, value: &Bytes) -> Outcome {
    txn.admit_keys((key.len() + value.len()) as u64)?;

    let store = txn.user_keys_mut();
    store.put_at(store.revision().next(), key, value, 0);
    Ok(Body::Put(pb::PutReply { revision: store.revision().0 }))
}

/// Deletes a key.
pub(crate) fn delete(store: &mut Store, key: &Bytes) -> Outcome {
    let deleted = store.delete(key);
    mark::reach_if(!deleted, CodePath::DeleteNothing);
    Ok(Body::Delete(pb::DeleteReply { revision: store.revision().0, deleted }))
}

/// Sets a key if it is as expected.
pub(crate) fn compare_and_set(txn: &mut Txn<'_>, key: &Bytes, expected: &Expected, value: &Bytes) -> Outcome {
    txn.admit_keys((key.len() + value.len()) as u64)?;

    let store = txn.user_keys_mut();
    let item = store.get(key);
    let succeeded = match expected {
        Expected::Absent => item.is_none(),
        Expected::Value(value) => {
            item.map(|item| store.values.equals(item, value)).transpose()? == Some(true)
        }
        Expected::ModRevision(revision) => item.is_some_and(|item| item.revision().0 == *revision),
    };
    mark::reach_if(!succeeded, CodePath::CompareFailed);
    mark::reach_if(succeeded && matches!(expected, Expected::ModRevision(_)), CodePath::CompareRevision);

    if succeeded {
        store.put_at(store.revision().next(), key, value, 0);
    }

    let current = store.get(key).map(|item| key_value(store, item, b"", false)).transpose()?;
    Ok(Body::CompareAndSet(pb::CompareAndSetReply { revision: store.revision().0, succeeded, current }))
}

/// A version as clients of `quorate.v1` see it, with `prefix` in front of its key.
fn key_value(
    store: &Store,
    version: &Version,
    prefix: &[u8],
    keys_only: bool,
) -> Result<pb::KeyValue, ValueError> {
    let numbers = version.numbers();
    Ok(pb::KeyValue {
        key: [prefix, version.key()].concat().into(),
        value: if keys_only { Bytes::new() } else { store.values.get(version)? },
        create_revision: numbers.created.0,
        mod_revision: numbers.revision.0,
        version: numbers.puts,
    })
}

/// The store that a key belongs to, the prefix that the store's own keys lack, and the key without that prefix.
fn locate<'a, 'b>(view: &View<'b>, key: &'a [u8]) -> (&'b Store, &'static [u8], &'a [u8]) {
    match key.strip_prefix(FRAME_PREFIX) {
        Some(rest) => {
            mark::reach(CodePath::RecordsRead);
            (view.records, FRAME_PREFIX, rest)
        }
        None => (view.user_keys, b"", key),
    }
}

/// Reads one key, of the user store or of the system store.
pub(crate) fn get(view: &View<'_>, request: &pb::GetRequest) -> Outcome {
    let (store, lacks, key) = locate(view, &request.key);
    let longest = KEY_BYTES + FRAME_PREFIX.len();
    if request.key.is_empty() || request.key.len() > longest {
        return Err(invalid(format!("key has {} bytes: it must have 1 to {KEY_BYTES}", request.key.len())));
    }

    let version = store.get(key).filter(|_| !is_secret(lacks, key));
    let item = version.map(|version| key_value(store, version, lacks, false)).transpose()?;
    Ok(Body::Get(pb::GetReply { revision: store.revision().0, item }))
}

/// Lists one page of the keys with a prefix, leaving out those that the caller may not read.
pub(crate) fn list(view: &View<'_>, rights: &Rights<'_>, request: &pb::ListRequest) -> Outcome {
    let mut page = Page::new(request.limit)?;
    let (store, lacks, prefix) = locate(view, &request.prefix);
    let mut reply = pb::ListReply { revision: store.revision().0, items: Vec::new(), more: false };

    let after = match request.after.strip_prefix(lacks) {
        _ if request.after.is_empty() || request.after < request.prefix => None,
        Some(after) => Some(after),
        // `after` sorts behind all keys of the system store.
        None => return Ok(Body::List(reply)),
    };

    let space = if lacks.is_empty() { Space::User } else { Space::System };
    let later =
        rights.readable(store, space, after.unwrap_or(prefix)).skip_while(|item| Some(item.key()) == after);
    let later = later.take_while(|item| !is_secret(lacks, item.key()));
    for item in later.take_while(|item| item.key().starts_with(prefix)) {
        let item = key_value(store, item, lacks, request.keys_only)?;
        if !page.takes(&item) {
            reply.more = true;
            break;
        }
        reply.items.push(item);
    }

    Ok(Body::List(reply))
}

/// Whether a key is that of a record which no read may show, such as a password.
fn is_secret(prefix: &[u8], key: &[u8]) -> bool {
    prefix == FRAME_PREFIX && key >= SECRET_RECORDS
}
