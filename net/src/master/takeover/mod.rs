//! Turns the stopped members of an etcd cluster into one cluster of masters, without losing a committed write.
//!
//! Each member makes a data directory of its own files, with all of its log applied. Their logs may end at different entries, so
//! each [offers](pb::TakeoverOffer) what it has on its peer port, and replaces it by the newest offer of the others. The id
//! of the cluster follows from the offer, and a cluster begins only when all its founders have the same id. So it begins with the
//! newest data of all, or not at all. A member that has taken a newer offer cannot be missed by a cluster of the older one: that
//! one cannot begin, because the member from which the newer offer came never was in it.

mod choice;
mod exchange;
#[cfg(test)]
mod tests;

pub use choice::{Difference, Witness, continues, same_users};
pub(crate) use exchange::TakeoverService;
pub use exchange::{fetch, newer_offer, rehearse_offer};

use crate::{
    master::services::address_of_url,
    storage::{
        Disk, DiskError, Identity, OpenError, StorageError,
        disk::{read_all, remove_if_there},
        heir::{self, Heir},
        lineage::ClusterOrigin,
        recovery,
    },
};
use prost::Message as _;
use quorate_core::{
    contract::{LogPosition, Voters},
    limits::VOTERS,
    state::{InheritError, RestoreParams, State},
    types::{ClusterId, NodeId, StorageId, Term},
};
use quorate_etcd_files::directory::Content;
use quorate_proto::v1 as pb;
use sha2::{Digest as _, Sha256};

/// The file with a [`pb::TakeoverRecord`], followed by its CRC-32C.
pub const FILE: &str = "taken-over";
const FILE_ASIDE: &str = "taken-over.tmp";

/// Why a member cannot take over from etcd.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TakeoverError {
    /// The etcd cluster is not one that masters can found. The text says what to do.
    #[error("{0}")]
    Unfit(String),
    /// A master's files cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A master's files cannot be written.
    #[error(transparent)]
    Write(#[from] StorageError),
    /// The state has no numbers left.
    #[error(transparent)]
    Inherit(#[from] InheritError),
    /// The member with this address contradicts this one.
    #[error(
        "this member of the etcd and the one at {0} have diverged ({1}): ask each member while etcd runs, and replace the one that is \
         wrong; `etcdctl endpoint hashkv --cluster` compares their keys"
    )]
    Diverged(String, Difference),
    /// The cluster has begun, and this member has nothing but the files of etcd.
    #[error(
        "Quorate runs at the other members already, so etcd's files here are out of date: run `etcdctl member remove` and `member \
         add`, and start this member with an empty data directory and --initial-cluster-state existing"
    )]
    LeftBehind,
}

impl From<DiskError> for TakeoverError {
    fn from(error: DiskError) -> Self {
        Self::Open(error.into())
    }
}

/// A state with which the cluster could begin.
#[derive(Debug)]
pub struct Candidate {
    /// What other members are told about it.
    pub offer: pb::TakeoverOffer,
    state: State,
}

impl Candidate {
    /// Makes a candidate of what a member of etcd has.
    ///
    /// # Errors
    /// The members of the etcd cannot found a cluster.
    pub fn of(content: Content) -> Result<Self, TakeoverError> {
        let members = founders(&content).map_err(TakeoverError::Unfit)?;

        let mut state = content.state;
        if state.members().is_some() {
            // The etcd was restored from a backup of Quorate's, whose cluster may have gone on.
            state = state.inherited(&RestoreParams::default())?;
        }
        Ok(Self::new(content.cluster, content.last, members, state))
    }

    fn new(etcd_cluster: u64, last: LogPosition, members: Vec<pb::TakeoverMember>, mut state: State) -> Self {
        // Indexes go on from etcd's, and are equal on members whose databases lagged behind their logs by different amounts.
        state.skip(state.index().max(last.index));

        let mut offer = pb::TakeoverOffer {
            etcd_cluster,
            term: last.term.0,
            index: last.index.0,
            revision: state.revision().0,
            cluster: 0,
            members,
        };
        offer.cluster = cluster_id(&offer, &state).0;
        Self { offer, state }
    }

    /// Checks that a member would lose nothing if it took this state for its own.
    ///
    /// # Errors
    /// The first thing that it would lose.
    pub fn check_against(&self, own: &Witness) -> Result<(), Difference> {
        own.check(&self.offer, &self.state)
    }

    /// Checks that a node is among the founders.
    ///
    /// # Errors
    /// It is not.
    pub fn require_member(&self, node: NodeId) -> Result<(), TakeoverError> {
        if !self.offer.members.iter().any(|member| member.id == node.0) {
            return Err(TakeoverError::Unfit(format!(
                "the member {:x} is not in its etcd cluster: it was removed, or has not caught up since it was added",
                node.0
            )));
        }
        Ok(())
    }

    /// Makes the directory that of a founder with this state. `fingerprint`: of the etcd's files in it.
    ///
    /// # Errors
    /// The node is no member in this state, or the disk fails.
    pub fn install(
        self,
        disk: &dyn Disk,
        (node, storage): (NodeId, StorageId),
        fingerprint: u64,
    ) -> Result<pb::TakeoverRecord, TakeoverError> {
        self.require_member(node)?;
        let Self { offer, state } = self;

        let identity = Identity::new(ClusterId(offer.cluster), node, storage);
        let etcd_cluster = ClusterId(offer.etcd_cluster);
        let lineage = ClusterOrigin { configured: etcd_cluster, from: etcd_cluster };
        let at = position(&offer, &state);

        // The record comes first. If the rest is interrupted, it names another cluster than the directory has.
        let record = pb::TakeoverRecord { offer: Some(offer), fingerprint };
        store(disk, &record)?;
        heir::install(disk, &Heir { identity, lineage, at, state, voters: Voters::new() })?;
        Ok(record)
    }
}

/// Where the log of the new cluster starts.
fn position(offer: &pb::TakeoverOffer, state: &State) -> LogPosition {
    LogPosition { term: Term(offer.term), index: state.index() }
}

/// The id of the cluster that begins with a state and the rest of its offer.
fn cluster_id(offer: &pb::TakeoverOffer, state: &State) -> ClusterId {
    let rest = pb::TakeoverOffer { cluster: 0, ..offer.clone() }.encode_to_vec();
    let digest = Sha256::digest(rest);
    let salt = digest.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    state.heir(ClusterId(offer.etcd_cluster), ClusterId(offer.etcd_cluster), salt)
}

fn founders(content: &Content) -> Result<Vec<pb::TakeoverMember>, String> {
    let count = content.members.len();
    if count > VOTERS {
        return Err(format!(
            "the etcd has {count} members, and {VOTERS} is the limit: remove members while etcd is running"
        ));
    }

    let mut founders = Vec::new();
    for (&id, member) in &content.members {
        if member.is_learner {
            return Err(format!(
                "the member {id:x} is a learner: promote or remove it while etcd is running"
            ));
        }

        let url = member.peer_urls.first().map_or("", String::as_str);
        let peer_address =
            address_of_url(url).map_err(|why| format!("the peer URL of the member {id:x}: {why}"))?;
        founders.push(pb::TakeoverMember { id, peer_address });
    }
    Ok(founders)
}

/// What a data directory holds of a master, beside the files of an etcd.
#[derive(Clone, Debug, PartialEq)]
pub enum Progress {
    /// Nothing, or what an interrupted attempt has left.
    None,
    /// A master that was made of the etcd's files, and whose cluster has not begun as far as it knows.
    Offered(NodeId, pb::TakeoverRecord),
    /// Such a master in a cluster that has begun: its files must not be replaced.
    Begun(NodeId, pb::TakeoverRecord),
    /// A master that has another origin.
    Unrelated,
}

impl Progress {
    /// Reads a directory, after it has completed an interrupted installation.
    ///
    /// # Errors
    /// Damage, or an error of the disk.
    pub fn of(disk: &dyn Disk) -> Result<Self, TakeoverError> {
        heir::finish(disk)?;
        Self::as_it_is(disk)
    }

    /// Reads a directory without changing it.
    ///
    /// # Errors
    /// Damage, or an error of the disk.
    pub fn as_it_is(disk: &dyn Disk) -> Result<Self, TakeoverError> {
        let Some(identity) = Identity::load(disk)? else { return Ok(Self::None) };
        let Some(record) = load(disk)? else { return Ok(Self::Unrelated) };

        // A founder stores the voters before it takes any part.
        let log = match recovery::recover(disk, identity) {
            // It may have taken part. Its start rebuilds the log, or names the damage.
            Err(OpenError::Corrupt { .. }) => None,
            log => log?,
        };
        if log.is_none_or(|log| !log.content.voters.is_empty()) {
            return Ok(Self::Begun(identity.node, record));
        }

        let is_installed = record.offer.as_ref().is_some_and(|offer| offer.cluster == identity.cluster.0);
        Ok(if is_installed { Self::Offered(identity.node, record) } else { Self::None })
    }
}

/// The record of a directory. `None`: it was not made of an etcd's files.
///
/// # Errors
/// Damage, or an error of the disk.
pub fn load(disk: &dyn Disk) -> Result<Option<pb::TakeoverRecord>, OpenError> {
    let bytes = match read_all(disk, FILE) {
        Err(error) if error.is_missing() => return Ok(None),
        read => read?,
    };

    let checked =
        bytes.split_last_chunk().filter(|(body, sum)| crc32c::crc32c(body) == u32::from_le_bytes(**sum));
    let record = checked.and_then(|(body, _)| pb::TakeoverRecord::decode(body).ok());
    record.map(Some).ok_or_else(|| OpenError::Corrupt {
        directory: disk.location(),
        file: FILE.to_owned(),
        offset: 0,
        what: "its checksum is wrong".to_owned(),
    })
}

fn store(disk: &dyn Disk, record: &pb::TakeoverRecord) -> Result<(), DiskError> {
    let mut bytes = record.encode_to_vec();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());

    remove_if_there(disk, FILE_ASIDE)?;
    disk.create(FILE_ASIDE)?;
    disk.append(FILE_ASIDE, &bytes)?;
    disk.sync(FILE_ASIDE)?;
    disk.rename(FILE_ASIDE, FILE)?;
    disk.sync_dir()
}
