//! The file of `etcdctl snapshot save`: a database, followed by its SHA-256.

use crate::{
    bolt::{Bucket, Reader, Writer},
    database,
    error::{Checked, Problem},
    schema::{Lease, Position, bucket, key},
    source::{Source, Window},
    users::Accounts,
};
use bytes::Bytes;
use prost::Message as _;
use quorate_core::state::{State, ValueError};
use quorate_proto::{etcd::KeyValue, v1::change_users_request::Change};
use sha2::{Digest as _, Sha256};
use std::{
    iter,
    sync::{Arc, OnceLock},
};

const CHECKSUM_BYTES: u64 = 32;
/// The size of a database is a multiple of this, so the size of a file tells whether it has a checksum.
const BLOCK_BYTES: u64 = 512;
/// How much is read at a time to compute the checksum.
const READ_BYTES: u64 = 1 << 20;

/// What a file holds.
#[derive(Debug)]
#[non_exhaustive]
pub struct Backup {
    /// Keys with their history, leases, users and roles; from a backup of Quorate's, all else too.
    pub state: State,
    /// What [`write`] was given. `None`: the data never was in Quorate.
    pub header: Option<Bytes>,
    /// False for a copy of a member's `member/snap/db`, in which a changed value would go unnoticed.
    pub has_checksum: bool,
}

/// Reads a file, and checks its checksum if it has one.
///
/// # Errors
/// The file is cut short or damaged, or holds what Quorate cannot keep.
pub fn read(source: &dyn Source) -> Result<Backup, Problem> {
    let database = Reader::open(source)?;

    let file = Window::new(source)?;
    let has_checksum = match file.size % BLOCK_BYTES {
        0 => false,
        CHECKSUM_BYTES => true,
        rest => {
            return Err(Problem::damaged(format!(
                "it ends with {rest} bytes that are no page and no checksum"
            )));
        }
    };
    if has_checksum {
        verify(file)?;
    }

    let (state, header) = database::read(&database)?;
    Ok(Backup { state, header, has_checksum })
}

/// The changes that add the roles and users of a whole file with its checksum. Its keys are not read.
///
/// # Errors
/// The file is cut short or damaged.
pub fn read_users(source: &dyn Source) -> Result<Vec<Change>, Problem> {
    let database = Reader::open(source)?;
    verify(Window::new(source)?)?;
    Ok(Accounts::read(&database)?.additions())
}

fn verify(file: Window<'_>) -> Checked<()> {
    let end = file.size - CHECKSUM_BYTES;
    let mut checksum = Sha256::new();
    for offset in (0..end).step_by(READ_BYTES as usize) {
        checksum.update(file.read(offset, READ_BYTES.min(end - offset) as usize)?);
    }

    if checksum.finalize()[..] == file.read(end, CHECKSUM_BYTES as usize)? {
        Ok(())
    } else {
        Err(Problem::damaged("its SHA-256 differs from the one at its end"))
    }
}

/// The size of a state's file, and its bytes in parts. `header` is kept in it for [`read`]. Passes over the whole state before it
/// returns. The state must be of a feature level that has etcd's API. If a value cannot be read, the last item is that error.
pub fn write<'state>(
    state: &'state State,
    header: &'state [u8],
) -> (u64, impl Iterator<Item = Result<Vec<u8>, ValueError>> + Send + 'state) {
    let records = Vec::from_iter(state.clone().without_keys().encode());
    let failure = Arc::new(OnceLock::new());
    let mut database = Writer::new(|| buckets(state, header, records.clone(), Arc::clone(&failure)));
    let bytes = database.bytes() + CHECKSUM_BYTES;

    let mut checksum = Some(Sha256::new());
    let parts = iter::from_fn(move || {
        let part = database.next();
        if let Some(error) = failure.get() {
            return checksum.take().map(|_| Err(error.clone()));
        }

        match part {
            Some(part) => {
                checksum.as_mut()?.update(&part);
                Some(Ok(part))
            }
            None => Some(Ok(checksum.take()?.finalize().to_vec())),
        }
    });
    (bytes, parts)
}

/// The content of a database. It names no members and no version, so that etcd 3.4 to 3.6 all restore it.
fn buckets<'state>(
    state: &'state State,
    header: &[u8],
    records: Vec<Bytes>,
    failure: Arc<OnceLock<ValueError>>,
) -> Vec<Bucket<'state>> {
    let Accounts { enabled, users, roles } = Accounts::of(state.access());
    let auth_revision = state.access().settings().changes.saturating_add(1);
    let auth = [
        (key::AUTH_ENABLED, vec![enabled.into()]),
        (key::AUTH_REVISION, auth_revision.to_be_bytes().to_vec()),
    ];

    let compacted = Position { revision: state.key_status().compacted.signed(), ..Position::default() };
    let compactions = [key::FINISHED_COMPACTION, key::SCHEDULED_COMPACTION].into_iter();
    let compactions =
        compactions.filter(move |_| compacted.revision > 0).map(move |key| (key, compacted.encode()));

    // A negative id comes last.
    let mut leases = Vec::from_iter(state.key_leases().map(|it| Lease { id: it.id, ttl: it.ttl }));
    leases.sort_by_key(|lease| lease.id.cast_unsigned());

    let chunks =
        (0_u64..).zip(records).map(|(number, chunk)| (number.to_be_bytes().to_vec(), chunk.to_vec()));
    let none = || iter::empty::<(Vec<u8>, _)>();
    vec![
        filled(bucket::ALARMS, none()),
        filled(bucket::AUTH, auth.into_iter()),
        filled(bucket::ROLES, roles.into_iter().map(|role| (role.name.clone(), role.encode_to_vec()))),
        filled(bucket::USERS, users.into_iter().map(|user| (user.name.clone(), user.encode_to_vec()))),
        filled(bucket::CLUSTER, none()),
        filled(bucket::KEYS, versions(state, failure)),
        filled(
            bucket::LEASES,
            leases.into_iter().map(|lease| (lease.id.to_be_bytes(), lease.encode_to_vec())),
        ),
        filled(bucket::MEMBERS, none()),
        filled(bucket::REMOVED_MEMBERS, none()),
        filled(bucket::META, compactions),
        filled(bucket::QUORATE, chunks.chain([(key::QUORATE_HEADER.to_vec(), header.to_vec())])),
    ]
}

fn filled<'state>(
    name: &'static str,
    pairs: impl Iterator<Item = (impl Into<Vec<u8>>, Vec<u8>)> + Send + 'state,
) -> Bucket<'state> {
    (name, Box::new(pairs.map(|(key, value)| (key.into(), value))))
}

/// Each version of each key, under its position. They end at a value that cannot be read, and `failure` says why.
fn versions(
    state: &State,
    failure: Arc<OnceLock<ValueError>>,
) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + Send {
    let mut last = Position::default();
    let readable = state.key_versions().map_while(move |read| read.map_err(|error| failure.set(error)).ok());

    readable.map(Some).chain([None]).filter_map(move |version| {
        let Some(version) = version else {
            // etcdutl bumps from the last position. So revisions that were skipped end with an empty value, as its own do.
            let revision = state.revision().signed();
            let is_skipped =
                revision > last.revision.max(1) && revision == state.key_status().compacted.signed();
            return is_skipped.then(|| (Position { revision, ..Position::default() }.encode(), Vec::new()));
        };

        let revision = version.mod_revision;
        let step = if revision == last.revision { last.step + 1 } else { 0 };
        last = Position { revision, step, is_deletion: version.version == 0 };

        let stored =
            if last.is_deletion { KeyValue { key: version.key, ..Default::default() } } else { version };
        Some((last.encode(), stored.encode_to_vec()))
    })
}
