//! Puts that share an entry. They have the effect that they would have in entries of their own, or none of them has any.

use super::Txn;
use crate::{
    key_error::KeyError,
    state::{
        feature::Outcome,
        rights::{self, Mode::Write, Rights, Verdict},
        store::Store,
    },
};
use quorate_proto::{v1 as pb, v2};

pub(super) fn apply(txn: &mut Txn<'_>, v2::PutBatch { puts, .. }: &v2::PutBatch) -> Outcome {
    if puts.iter().any(|put| put.lease != 0 && txn.tables().leases.get(put.lease).is_none()) {
        return Err(KeyError::LeaseNotFound.into());
    }
    txn.admit_keys(puts.iter().map(|put| (put.key.len() + put.value.len()) as u64).sum())?;

    let store = txn.user_keys_mut();
    for put in puts {
        store.put_at(store.revision().next(), &put.key, &put.value, put.lease);
    }

    let revision = store.revision().signed();
    Ok(pb::client_reply::Body::Keys(pb::KeysReply { revision, changed: true, cut: false, answer: None }))
}

pub(super) fn authorize(store: &Store, rights: &Rights<'_>, batch: &v2::PutBatch) -> Verdict {
    rights.user()?;
    batch
        .puts
        .iter()
        .try_for_each(|put| rights.key(Write, &put.key).and(rights.lease(Write, store, put.lease)))
}

pub(super) fn audit(batch: &v2::PutBatch) -> String {
    Vec::from_iter(batch.puts.iter().map(|put| format!("put {}", rights::shown(&put.key, b"")))).join(", ")
}
