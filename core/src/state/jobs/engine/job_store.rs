//! A job's part of the two stores. In the user store it has keys of its own, which count as one resource and are deleted like
//! one. In the system store it reads the records of itself and its workers.

use super::{Caller, Done, resources};
use crate::{
    limits::{SWEPT_KEYS, piece},
    state::{
        jobs::{
            lifecycle::progress::find,
            tables::{Tables, Txn},
        },
        page::Page,
        shared::View,
    },
    types::{Index, JobId},
};
use quorate_proto::v1 as pb;

/// The id of the resource that stands for all keys of a job.
const KEYS: &str = "/business";

/// The prefix of a job's keys in the user store. It contains the resource's serial, so no earlier job with the same id had it.
fn prefix(keys: &pb::Resource) -> String {
    format!("/_jobs/{}/{}/", keys.job, keys.serial)
}

/// Puts a key of the caller's job. The first put creates the resource for its keys.
pub(crate) fn put(txn: &mut Txn<'_>, caller: &Caller, entry: &pb::MetastoreEntry) -> Done {
    txn.admit_keys((entry.key.len() + entry.value.len()) as u64)?;

    let prefix = match txn.tables().resources.named(&caller.root, KEYS) {
        Some(keys) => prefix(keys),
        None => prefix(&resources::create(
            txn,
            caller,
            pb::Resource { id: KEYS.to_owned(), persisted: true, ..Default::default() },
        )?),
    };

    txn.user_keys_mut().put((prefix + &entry.key).as_bytes(), &entry.value);
    Ok(())
}

pub(crate) fn delete(txn: &mut Txn<'_>, caller: &Caller, key: &str) {
    if let Some(keys) = txn.tables().resources.named(&caller.root, KEYS) {
        let key = prefix(keys) + key;
        txn.user_keys_mut().delete(key.as_bytes());
    }
}

/// A page of entries, and whether there are more.
pub(crate) fn list(
    tables: &Tables,
    view: &View<'_>,
    root: &JobId,
    range: &pb::MetastoreRange,
) -> Result<(Vec<pb::MetastoreEntry>, bool), pb::Refusal> {
    let is_system = range.store() == pb::Metastore::Frame;
    // The store, the key prefix that is hidden from the job, and the folders to scan.
    let (store, hidden, folders) = match tables.resources.named(root, KEYS) {
        _ if is_system => {
            (view.records, String::new(), vec![format!("jobs/{root}"), format!("tasks/{root}")])
        }
        Some(keys) => (view.user_keys, prefix(keys), vec![String::new()]),
        None => return Ok((Vec::new(), false)),
    };

    // The folders of the system store also match other jobs whose ids begin with this job's.
    let is_own = |key: &str| {
        let job = key.split('/').nth(1).and_then(|id| find(tables, id).ok());
        job.is_some_and(|(id, job)| id == *root || job.progress().parent == root.as_str())
    };

    let mut page = Page::new(range.limit)?;
    let mut entries = Vec::new();
    for folder in &folders {
        let from = format!("{hidden}{}", folder.max(&range.prefix).max(&range.after));
        let items = store
            .from(from.as_bytes())
            .map_while(|item| Some((item.key().strip_prefix(hidden.as_bytes())?, item)));
        for (key, version) in items.take_while(|(key, _)| {
            key.starts_with(folder.as_bytes()) && key.starts_with(range.prefix.as_bytes())
        }) {
            let Some(key) =
                str::from_utf8(key).ok().filter(|key| *key != range.after && (!is_system || is_own(key)))
            else {
                continue;
            };

            let entry = pb::MetastoreEntry { key: key.to_owned(), value: store.values.get(version)? };
            if !page.takes(&entry) {
                return Ok((entries, true));
            }
            entries.push(entry);
        }
    }
    Ok((entries, false))
}

/// Deletes a batch of a deleted job's keys, and with the last batch their resource.
pub(crate) fn sweep(txn: &mut Txn<'_>) {
    let Some(garbage) = txn.tables().resources.unswept() else { return };
    let serial = Index(garbage.serial);
    let prefix = prefix(garbage);

    let own =
        txn.user_keys().from(prefix.as_bytes()).take_while(|item| item.key().starts_with(prefix.as_bytes()));
    let keys: Vec<_> = own.take(piece(SWEPT_KEYS)).map(|item| item.key().to_vec()).collect();
    keys.iter().for_each(|key| _ = txn.user_keys_mut().delete(key));

    if keys.len() < piece(SWEPT_KEYS) {
        txn.delete::<pb::Resource>(&serial);
    }
}
