//! What etcd keeps in its database: the names of buckets and keys, and the messages in their values.

use crate::error::{Checked, Problem};
use bytes::{Buf as _, Bytes};
use prost::Message;
use quorate_proto::etcd::{Permission, UserAddOptions};

/// The buckets, in the order of their names.
pub(crate) mod bucket {
    /// Each key is an `AlarmMember`.
    pub(crate) const ALARMS: &str = "alarm";
    pub(crate) const AUTH: &str = "auth";
    pub(crate) const ROLES: &str = "authRoles";
    pub(crate) const USERS: &str = "authUsers";
    pub(crate) const CLUSTER: &str = "cluster";
    /// Each version of a key, as a `KeyValue` under its [`Position`](super::Position).
    pub(crate) const KEYS: &str = "key";
    pub(crate) const LEASES: &str = "lease";
    pub(crate) const MEMBERS: &str = "members";
    pub(crate) const REMOVED_MEMBERS: &str = "members_removed";
    pub(crate) const META: &str = "meta";
    /// Quorate's own, which etcd carries along without a look: a header, and the chunks of a state without its keys.
    pub(crate) const QUORATE: &str = "quorate";

    pub(crate) const ALL: [&str; 11] =
        [ALARMS, AUTH, ROLES, USERS, CLUSTER, KEYS, LEASES, MEMBERS, REMOVED_MEMBERS, META, QUORATE];
}

/// Keys of the buckets `auth`, `meta` and `quorate`.
pub(crate) mod key {
    pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
    pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";

    /// The last entry of the log that the database includes.
    pub(crate) const APPLIED_INDEX: &[u8] = b"consistent_index";
    pub(crate) const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
    pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
    /// Written since etcd 3.6.
    pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";

    /// The chunks are before it, under their numbers.
    pub(crate) const QUORATE_HEADER: &[u8] = b"header";
}

/// The place of a change in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) revision: i64,
    /// How many changes of the same revision come before it.
    pub(crate) step: i64,
    pub(crate) is_deletion: bool,
}

impl Position {
    const SEPARATOR: u8 = b'_';
    const DELETION: u8 = b't';

    pub(crate) fn encode(self) -> Vec<u8> {
        let mark: &[u8] = if self.is_deletion { &[Self::DELETION] } else { &[] };
        [&self.revision.to_be_bytes()[..], &[Self::SEPARATOR], &self.step.to_be_bytes(), mark].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Checked<Self> {
        let mut rest = bytes;
        let revision = rest.try_get_i64();
        let separator = rest.try_get_u8();
        let step = rest.try_get_i64();

        match (revision, separator, step, rest) {
            (Ok(revision @ 0..), Ok(Self::SEPARATOR), Ok(step), [] | [Self::DELETION]) => {
                Ok(Self { revision, step, is_deletion: !rest.is_empty() })
            }
            _ => Err(Problem::damaged(format!("`{}` is no revision", bytes.escape_ascii()))),
        }
    }
}

/// A value of the bucket `lease`. What is left of the lease's time, which etcd may store too, is not read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl: i64,
}

/// A value of the bucket `authUsers`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct User {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) password_hash: String,
    #[prost(string, repeated, tag = "3")]
    pub(crate) roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub(crate) options: Option<UserAddOptions>,
}

/// A value of the bucket `authRoles`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Role {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(crate) permissions: Vec<Permission>,
}

/// Decodes a message; `what` names it in the error.
pub(crate) fn decode<M: Message + Default>(what: &str, bytes: Bytes) -> Checked<M> {
    M::decode(bytes).map_err(|error| Problem::damaged(format!("{what}: {error}")))
}

/// A number that etcd stores in eight bytes; 0 if it is missing.
pub(crate) fn number(what: &str, bytes: Option<&Bytes>) -> Checked<u64> {
    let Some(bytes) = bytes else { return Ok(0) };
    let bytes =
        bytes[..].try_into().map_err(|_| Problem::damaged(format!("{what} has {} bytes", bytes.len())))?;
    Ok(u64::from_be_bytes(bytes))
}
