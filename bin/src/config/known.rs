//! What a data directory knows about its cluster. The settings name the members only for the first start; afterwards `quorate
//! member` changes them.

use super::{
    identity::cluster_id,
    values::{Members, format_members, parse_members},
};
use crate::failure::Failure;
use quorate_core::{
    contract::MemberAddress,
    types::{ClusterId, NodeId},
};
use quorate_net::{
    metastore::Metastore,
    storage::{
        Disk, DiskError, FileDisk, Identity,
        disk::{read_all, remove_if_there},
        lineage::ClusterOrigin,
        survivor::examine,
    },
};
use std::{path::Path, sync::Arc};

/// The file with the cluster's id and members, as a master was told them when it joined.
const JOINED: &str = "joined";
/// The file with the cluster's id and members, as a master founded it.
const FOUNDED: &str = "founded";

/// The cluster as the master knew it at its first start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    /// The cluster id that follows from the master's settings.
    pub(crate) cluster: ClusterId,
    /// The masters.
    pub(crate) members: Members,
    /// Whether the master joined an existing cluster; otherwise it was one of the founders.
    pub(crate) joined: bool,
}

/// Opens the files of a master without a lock. Reading needs none: a file is renamed into place when it is complete.
pub(crate) fn files(directory: &Path, metastore: Option<&Metastore>) -> Arc<dyn Disk> {
    metastore.map_or_else(|| Arc::new(FileDisk::unlocked(directory)) as _, Metastore::disk)
}

/// Reads what the directory knows. `None`: its cluster has not begun, and the settings must name the members.
pub(crate) fn read(directory: &Path) -> Option<Known> {
    read_from(&*files(directory, None))
}

/// Like [`read`], for the files on any [`Disk`].
pub(crate) fn read_from(disk: &dyn Disk) -> Option<Known> {
    let own = Identity::load(disk).ok()??;
    let origin = ClusterOrigin::load(disk).ok()?;
    let is_own = |id: ClusterId| own.cluster == id || origin.is_some_and(|origin| origin.configured == id);

    [(JOINED, true), (FOUNDED, false)].into_iter().find_map(|(file, joined)| {
        let (cluster, members) = read_file(disk, file).filter(|(cluster, _)| is_own(*cluster))?;
        Some(Known { cluster, members, joined })
    })
}

impl From<quorate_proto::v1::ListMembersReply> for Known {
    /// What a joining master learns from a member's reply.
    fn from(reply: quorate_proto::v1::ListMembersReply) -> Self {
        let members = reply
            .members
            .into_iter()
            .map(|it| (NodeId(it.id), MemberAddress { peer: it.peer_address, client: it.client_address }));
        Self { cluster: ClusterId(reply.cluster), members: members.collect(), joined: true }
    }
}

impl Known {
    /// Refuses settings of another cluster. Returns a notice for the operator if only the members differ.
    ///
    /// # Errors
    /// Refused: the token differs, or none of the members in the settings is known.
    pub(crate) fn compare(
        &self,
        files: &Arc<dyn Disk>,
        members: &Members,
        token: &str,
    ) -> Result<Option<String>, Failure> {
        let place = files.location();
        let known = format_members(&self.members);

        if !self.joined && cluster_id(&self.members, token) != self.cluster {
            return Err(Failure::refused(format!(
                "{place} is the data directory of another cluster: its cluster is {}, and has another cluster_token than `{token}`",
                self.cluster
            ))
            .with_next("use the token that the cluster was bootstrapped with, or choose another directory"));
        }

        let common = |(node, address): (&NodeId, _)| self.members.get(node) == Some(address);
        if !members.iter().any(common) && !has_moved_to(files, members) {
            return Err(Failure::refused(format!(
                "the masters have moved, or {place} is the data directory of another cluster: its cluster is {}, with the masters {known}, and the settings name \
                 none of these",
                self.cluster
            ))
            .with_next("if the masters have moved to new addresses, see \"All addresses have changed\" in docs/operations/recovery.md; otherwise choose another directory, or leave `members` as they were at the first start"));
        }

        Ok((*members != self.members).then(|| {
            format!(
                "the settings name other members than those that this master began with ({known}): members come and go by \
                 `quorate member`, and the directory knows them"
            )
        }))
    }

    /// Stores the members with which the cluster began for this master.
    ///
    /// # Errors
    /// The system's error.
    pub(crate) fn keep(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        let file = if self.joined { JOINED } else { FOUNDED };
        let text = format!("{}\n{}\n", self.cluster, format_members(&self.members));
        if read_all(disk, file).is_ok_and(|kept| kept == text.as_bytes()) {
            return Ok(());
        }

        // A master removes an incomplete `.tmp` file when it starts.
        let aside = format!("{file}.tmp");
        remove_if_there(disk, &aside)?;
        disk.create(&aside)?;
        disk.append(&aside, text.as_bytes())?;
        disk.sync(&aside)?;
        disk.rename(&aside, file)?;
        disk.sync_dir()
    }
}

/// Whether the stored state has one of `members` at the given addresses: `member update` may have moved every member that the
/// cluster began with. Reads the whole directory.
fn has_moved_to(files: &Arc<dyn Disk>, members: &Members) -> bool {
    let Ok(examined) = examine(files) else { return false };
    let present = examined.held.state.members();

    members.iter().any(|(node, address)| {
        let record = present.and_then(|present| present.get(*node));
        record.is_some_and(|it| it.peer_address == address.peer && it.client_address == address.client)
    })
}

/// Whether a directory was made from a backup.
pub(crate) fn is_restored(disk: &dyn Disk) -> bool {
    ClusterOrigin::load(disk).is_ok_and(|origin| origin.is_some())
}

/// What a joining master was told, whether it has started since or not.
pub(super) fn told(disk: &dyn Disk) -> Option<Known> {
    let (cluster, members) = read_file(disk, JOINED)?;
    Some(Known { cluster, members, joined: true })
}

fn read_file(disk: &dyn Disk, file: &str) -> Option<(ClusterId, Members)> {
    let text = String::from_utf8(read_all(disk, file).ok()?).ok()?;
    let (cluster, members) = text.trim_end().split_once('\n')?;
    Some((ClusterId(u64::from_str_radix(cluster, 16).ok()?), parse_members(members).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::StorageId;
    use std::fs;

    struct Directory(std::path::PathBuf);

    impl Directory {
        fn new(name: &str) -> Self {
            Self(std::env::temp_dir().join(format!("quorate-known-{name}-{}", std::process::id())))
        }

        fn disk(&self) -> FileDisk {
            FileDisk::open(&self.0).unwrap()
        }

        /// Leaves the directory as after a first start in that cluster.
        fn begin(&self, cluster: ClusterId) {
            Identity::new(cluster, NodeId(1), StorageId(5)).store(&self.disk()).unwrap();
        }
    }

    impl Drop for Directory {
        fn drop(&mut self) {
            let _left = fs::remove_dir_all(&self.0);
        }
    }

    fn members(text: &str) -> Members {
        parse_members(text).unwrap()
    }

    #[test]
    fn saved_members_are_read_back_and_malformed_files_ignored() {
        let directory = Directory::new("told");
        let known = Known { cluster: ClusterId(0x77), members: members("1=a:1/a:2,4=b:1/b:2"), joined: true };
        known.keep(&directory.disk()).unwrap();
        assert_eq!(told(&directory.disk()), Some(known.clone()));
        assert_eq!(read(&directory.0), None, "no master has begun there");
        directory.begin(ClusterId(0x77));
        assert_eq!(read(&directory.0), Some(known));
        for wrong in ["", "77", "xyz\n1=a:1/a:2\n", "77\n1=a\n"] {
            fs::write(directory.0.join(JOINED), wrong).unwrap();
            assert_eq!(told(&directory.disk()), None, "{wrong:?}");
        }
    }

    #[test]
    fn members_that_differ_from_the_saved_ones_give_a_warning_or_an_error() {
        let directory = Directory::new("founders");
        let first = members("1=a:1/a:2");
        let edited = members("1=a:1/a:2,2=b:1/b:2,3=c:1/c:2");
        directory.begin(cluster_id(&first, "t"));
        assert_eq!(read(&directory.0), None, "it has not begun: the settings may still be corrected");
        let known = Known { cluster: cluster_id(&first, "t"), members: first.clone(), joined: false };
        known.keep(&directory.disk()).unwrap();
        assert_eq!(read(&directory.0), Some(known.clone()));
        assert_eq!(known.compare(&files(&directory.0, None), &first, "t"), Ok(None));
        let said = known.compare(&files(&directory.0, None), &edited, "t").unwrap().unwrap();
        assert!(said.contains("1=a:1/a:2") && said.contains("quorate member"), "{said}");
        for (list, token, part) in [("1=a:1/a:2", "u", "cluster_token"), ("1=z:1/z:2", "t", "none of these")]
        {
            let failure = known.compare(&files(&directory.0, None), &members(list), token).unwrap_err();
            assert!(failure.message.contains(part), "{failure}");
        }
    }
}
