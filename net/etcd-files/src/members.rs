//! The members of an etcd cluster.
//!
//! The bucket `members` does not decide: in etcd 3.4 and 3.5 it may keep members that are long gone. What counts there is the tree of
//! the old v2 store, which a `.snap` file holds as JSON and which etcd 3.7 still writes, with the changes in the log after it.

use crate::{
    bolt::Reader,
    error::{Checked, Problem},
    log::Position,
    schema::{self, bucket},
};
use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The folder of the v2 store for the keys of clients. That of the cluster is `0`.
const V2_KEYS: &str = "1";

/// A member of an etcd cluster.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Where the other members reach it.
    #[serde(rename = "peerURLs", default)]
    pub peer_urls: Vec<String>,
    /// Whether it has no vote.
    #[serde(rename = "isLearner", default)]
    pub is_learner: bool,
}

/// The members, as the log has left them.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(crate) by_id: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    v2_store: Bytes,
}

#[derive(Deserialize)]
struct V2Store {
    #[serde(rename = "Root")]
    root: V2Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Node {
    #[serde(default)]
    value: String,
    children: Option<BTreeMap<String, Self>>,
}

/// The data of an entry that changes the members.
#[derive(Clone, PartialEq, Message)]
struct MemberChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    /// A [`Context`] as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

impl MemberChange {
    const ADD: i32 = 0;
    const REMOVE: i32 = 1;
    const UPDATE: i32 = 2;
    const ADD_LEARNER: i32 = 3;
}

#[derive(Deserialize)]
struct Context {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner", default)]
    is_learner: bool,
    #[serde(rename = "isPromote", default)]
    is_promotion: bool,
}

/// The name of the file that holds the v2 store at a position.
pub(crate) fn snapshot_name(Position { index, term }: Position) -> String {
    format!("{term:016x}-{index:016x}.snap")
}

/// The ids of all members that a database knows or has known.
pub(crate) fn ever_added(database: &Reader<'_>) -> Checked<BTreeSet<u64>> {
    let keys =
        database.all(bucket::MEMBERS)?.into_keys().chain(database.all(bucket::REMOVED_MEMBERS)?.into_keys());
    keys.map(|key| parse_id(&String::from_utf8_lossy(&key))).collect()
}

/// Whether a path of the v2 store is that of a client's key.
pub(crate) fn is_v2_key(path: &str) -> bool {
    path.split('/').nth(1) == Some(V2_KEYS)
}

pub(crate) fn v2_keys() -> Problem {
    Problem::Unsupported(
        "keys of etcd's v2 API, which Quorate does not have: move their clients to v3; then `etcdctl snapshot save` and \
         `snapshot restore` make a directory without them"
            .to_owned(),
    )
}

impl Members {
    /// The members in the bytes of a `.snap` file.
    pub(crate) fn of_snapshot(bytes: Bytes) -> Checked<Self> {
        let SnapshotFile { checksum, snapshot } = schema::decode("its frame", bytes)?;
        if crc32c::crc32c(&snapshot) != checksum {
            return Err(Problem::damaged("it does not match its checksum"));
        }

        let Snapshot { v2_store } = schema::decode("its snapshot", snapshot)?;
        let V2Store { root } = json(&v2_store)?;
        if root.below(&[V2_KEYS]).next().is_some() {
            return Err(v2_keys());
        }

        let mut members = Self::default();
        for (id, node) in root.below(&["0", "members"]) {
            let attributes = node.child("raftAttributes").map_or("", |it| &it.value);
            members.by_id.insert(parse_id(id)?, json(attributes.as_bytes())?);
        }
        for (id, _) in root.below(&["0", "removed_members"]) {
            members.removed.insert(parse_id(id)?);
        }
        Ok(members)
    }

    /// Applies an entry that changes the members. Like etcd, it does nothing if the change is not possible.
    ///
    /// Whether there was room for a second learner depends on a setting, so `ever_added` tells.
    pub(crate) fn apply(&mut self, data: Bytes, ever_added: &BTreeSet<u64>) -> Checked<()> {
        let MemberChange { kind, member: id, context } = schema::decode("a change of the members", data)?;
        let has_learner = self.by_id.values().any(|member| member.is_learner);
        let had_no_room = kind == MemberChange::ADD_LEARNER && has_learner && !ever_added.contains(&id);
        if had_no_room || self.removed.contains(&id) {
            return Ok(());
        }

        if kind == MemberChange::REMOVE {
            self.removed.extend(self.by_id.remove(&id).map(|_| id));
            return Ok(());
        }

        let Context { peer_urls, is_learner, is_promotion } = json(&context)?;
        let peer_urls = peer_urls.unwrap_or_default();
        let mut others = self.by_id.iter().filter(|(other, _)| **other != id);
        let is_free = !others.any(|(_, other)| other.peer_urls.iter().any(|url| peer_urls.contains(url)));

        match (kind, self.by_id.get_mut(&id)) {
            (MemberChange::ADD, Some(member)) if is_promotion => member.is_learner = false,
            (MemberChange::ADD | MemberChange::ADD_LEARNER, None) if !is_promotion && is_free => {
                self.by_id.insert(id, Member { peer_urls, is_learner });
            }
            (MemberChange::UPDATE, Some(member)) if is_free => member.peer_urls = peer_urls,
            (MemberChange::ADD | MemberChange::ADD_LEARNER | MemberChange::UPDATE, _) => {}
            _ => return Err(Problem::damaged(format!("a change of the members is of the kind {kind}"))),
        }
        Ok(())
    }
}

impl V2Node {
    fn child(&self, name: &str) -> Option<&Self> {
        self.children.as_ref()?.get(name)
    }

    /// The children of the node at a path.
    fn below(&self, path: &[&str]) -> impl Iterator<Item = (&String, &Self)> {
        let node = path.iter().try_fold(self, |node, name| node.child(name));
        node.into_iter().flat_map(|node| node.children.iter().flatten())
    }
}

fn json<'bytes, T: Deserialize<'bytes>>(bytes: &'bytes [u8]) -> Checked<T> {
    serde_json::from_slice(bytes)
        .map_err(|error| Problem::damaged(format!("the description of its members: {error}")))
}

fn parse_id(text: &str) -> Checked<u64> {
    u64::from_str_radix(text, 16).map_err(|_| Problem::damaged(format!("{text:?} is no id of a member")))
}
