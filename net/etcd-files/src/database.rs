//! Makes a state of etcd's database.
//!
//! Keys, leases, users and roles always come from etcd's buckets. All else comes from Quorate's bucket, if the database began as
//! a backup of Quorate's; etcd may have run on it since.

use crate::{
    bolt::Reader,
    error::{Checked, Problem},
    in_place::InPlace,
    schema::{self, Lease, Position, bucket, key},
    users::Accounts,
};
use bytes::Bytes;
use pb::{key_limits::History, keys_request::Call};
use quorate_core::{
    command::LogCommand,
    level::{KEYS_LEVEL, LARGE_REQUESTS_LEVEL, VALUE_FILES_LEVEL},
    limits::KEY_LEASE_TTL,
    state::{KeyLoader, State},
};
use quorate_proto::{
    etcd::{KeyValue, LeaseGrantRequest, LeaseRevokeRequest},
    v1 as pb,
};
use std::collections::BTreeMap;

/// The versions of etcd's storage that are known. Before 3.6, a database names none. 3.7 has the schema of 3.6; 3.8 no longer
/// writes its members into `.snap` files.
const STORAGE_VERSIONS: [&str; 4] = ["3.4.", "3.5.", "3.6.", "3.7."];

/// The state that a database holds, and the header of Quorate's bucket if there is one.
pub(crate) fn read(database: &Reader<'_>) -> Checked<(State, Option<Bytes>)> {
    let meta = database.all(bucket::META)?;
    check_format(database, &meta)?;

    let mut own = database.all(bucket::QUORATE)?;
    let header = own.remove(key::QUORATE_HEADER);
    let mut state = if header.is_some() { decode_own(own)? } else { new_state()? };

    // Before the keys are there, so that a lease that is revoked deletes none.
    write_leases(database, &mut state)?;

    let accounts = Accounts::read(database)?;
    if accounts != Accounts::of(state.access()) {
        raise_level(&mut state)?;
    }
    accounts.write_to(&mut state)?;

    let mut state = state.with_keys(read_keys(database, &meta)?)?;
    if state.feature_level() < LARGE_REQUESTS_LEVEL && state.has_large_keys() {
        raise_level(&mut state)?;
    }
    Ok((state, header))
}

/// The last entry of etcd's log that the database includes.
pub(crate) fn applied_index(database: &Reader<'_>) -> Checked<u64> {
    schema::number("the applied index", database.all(bucket::META)?.get(key::APPLIED_INDEX))
}

pub(crate) fn keys_command(call: Call) -> LogCommand {
    LogCommand::Keys { request: Box::new(pb::KeysRequest { call: Some(call) }), once: false }
}

/// Applies a command that the content of the database calls for.
pub(crate) fn require(state: &mut State, command: LogCommand) -> Checked<()> {
    state
        .apply_unlogged(command)
        .map_err(|it| Problem::Unsupported(format!("what Quorate refuses: {}", it.message)))
}

fn check_format(database: &Reader<'_>, meta: &BTreeMap<Bytes, Bytes>) -> Checked<()> {
    let version =
        meta.get(key::STORAGE_VERSION).map(|text| String::from_utf8_lossy(text)).unwrap_or_default();
    if !version.is_empty() && !STORAGE_VERSIONS.iter().any(|known| version.starts_with(known)) {
        return Err(Problem::Unsupported(format!(
            "the data of etcd {}, and Quorate reads that of 3.4 to 3.7: downgrade the etcd, or use `quorate import etcd`",
            version.escape_debug()
        )));
    }

    if !database.buckets().any(|name| name == bucket::KEYS.as_bytes()) {
        return Err(Problem::Unsupported(
            "no bucket `key`: it is the database of another program than etcd".to_owned(),
        ));
    }
    match database.buckets().find(|name| !bucket::ALL.iter().any(|known| known.as_bytes() == *name)) {
        None => Ok(()),
        Some(name) => Err(Problem::Unsupported(format!(
            "the bucket `{}`, which etcd 3.4 to 3.7 do not make: use `quorate import etcd`",
            name.escape_ascii()
        ))),
    }
}

fn decode_own(chunks: BTreeMap<Bytes, Bytes>) -> Checked<State> {
    let state = State::decode(chunks.into_values()).map_err(|error| {
        Problem::Unsupported(format!("records of Quorate that are damaged, or of a newer version: {error}"))
    })?;

    if state.feature_level() < KEYS_LEVEL {
        return Err(Problem::damaged(format!(
            "Quorate's records are of feature level {}",
            state.feature_level()
        )));
    }
    Ok(state)
}

/// An empty state that keeps all history, as etcd does unless it is told otherwise.
fn new_state() -> Checked<State> {
    let mut state = State::default();
    raise_level(&mut state)?;

    let limits = pb::KeyLimits { history: Some(History::Everything(true)), ..Default::default() };
    require(&mut state, keys_command(Call::Limits(limits)))?;
    Ok(state)
}

/// Raises the feature level to one at which all members can check etcd's hashes of passwords, and hold its large values.
///
/// It is the level of version 0.3.0, not the newest. The id of a cluster follows from its first state, so members with different
/// programs must make the same one. The cluster raises the level further by itself.
fn raise_level(state: &mut State) -> Checked<()> {
    if state.feature_level() >= VALUE_FILES_LEVEL {
        return Ok(());
    }

    require(state, LogCommand::HoldLevel { most: 0 })?;
    require(state, LogCommand::SetLevel { level: VALUE_FILES_LEVEL })
}

/// Makes the database's leases those of the state.
fn write_leases(database: &Reader<'_>, state: &mut State) -> Checked<()> {
    let mut missing = BTreeMap::new();
    database.each(bucket::LEASES, |_, value| {
        let Lease { id, ttl } = schema::decode("a lease", value)?;
        if id == 0 || ttl > KEY_LEASE_TTL.1 {
            return Err(Problem::damaged(format!("a lease has the id {id:x} and {ttl} s to live")));
        }
        missing.insert(id, ttl.max(KEY_LEASE_TTL.0));
        Ok(())
    })?;

    for pb::KeyLease { id, ttl, .. } in Vec::from_iter(state.key_leases().copied()) {
        if missing.get(&id) == Some(&ttl) {
            missing.remove(&id);
        } else {
            require(state, keys_command(Call::Revoke(LeaseRevokeRequest { id })))?;
        }
    }

    if !missing.is_empty() {
        disarm_alarms(state)?;
    }
    let grant = |(id, ttl)| keys_command(Call::Grant(LeaseGrantRequest { id, ttl }));
    missing.into_iter().try_for_each(|lease| require(state, grant(lease)))
}

/// Takes back the alarms that a backup of Quorate's had, which would refuse what etcd has accepted since.
pub(crate) fn disarm_alarms(state: &mut State) -> Checked<()> {
    if state.alarms().next().is_none() {
        return Ok(());
    }

    require(state, keys_command(Call::QuotaAlarm(false)))?;
    require(state, LogCommand::DisarmAlarm { node: None })
}

fn read_keys(database: &Reader<'_>, meta: &BTreeMap<Bytes, Bytes>) -> Checked<KeyLoader> {
    // A compaction counts from the moment that it is scheduled.
    let mut compacted = 0;
    for bytes in [key::SCHEDULED_COMPACTION, key::FINISHED_COMPACTION].iter().filter_map(|key| meta.get(*key))
    {
        compacted = compacted.max(Position::decode(bytes)?.revision);
    }

    let mut keys = KeyLoader::new(compacted)?;
    let mut in_place = InPlace::of(database.source())?;
    database.each_with_offset(bucket::KEYS, |position, value, offset| {
        let bytes = value.len();
        let Position { revision, is_deletion, .. } = Position::decode(&position)?;
        let stored: KeyValue = schema::decode("a version of a key", value)?;

        // `etcdutl snapshot restore --bump-revision` leaves an empty value at the revision that it marks as compacted.
        if stored.key.is_empty() && revision <= compacted {
            return Ok(());
        }

        if is_deletion {
            return Ok(keys.add(&KeyValue {
                key: stored.key,
                mod_revision: revision,
                ..Default::default()
            })?);
        }
        if stored.mod_revision != revision || stored.version < 1 {
            let KeyValue { mod_revision, version, .. } = stored;
            let what =
                format!("the put at revision {revision} says revision {mod_revision}, version {version}");
            return Err(Problem::damaged(what));
        }

        if let Some((in_place, offset)) = in_place.as_mut().zip(offset) {
            in_place.note_next(&mut keys, offset, bytes);
        }
        Ok(keys.add(&stored)?)
    })?;
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup;

    #[test]
    fn a_storage_version_is_read_or_refused_by_its_name() {
        let state = new_state().unwrap();
        let file = Vec::from_iter(backup::write(&state, b"").1.flat_map(Result::unwrap));
        let database = Reader::open(&file).unwrap();
        let check = |version: &'static str| {
            check_format(&database, &[(key::STORAGE_VERSION.into(), version.into())].into())
        };

        check("3.7.0").unwrap();
        assert!(check("3.8.0").unwrap_err().to_string().contains("the data of etcd 3.8.0"));
    }
}
