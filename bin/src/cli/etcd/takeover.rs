//! Starts a master on the data directory of an etcd. The master's files are made beside etcd's, which stay as they are.

use super::flags::Given;
use crate::{
    cluster::{
        self,
        storage::{Disk, FileDisk},
    },
    config::{
        identity::random_id,
        known::{self, Known},
    },
    failure::Failure,
};
use quorate_core::{
    command::is_bcrypt,
    contract::MemberAddress,
    types::{ClusterId, NodeId, StorageId},
};
use quorate_etcd_files::directory::Directory;
use quorate_net::{
    Credentials, RunningNode,
    limits::TAKEOVER_POLL,
    passwords::is_affordable_bcrypt,
    takeover::{self, Candidate, Progress, TakeoverError},
    unknown_address,
};
use quorate_proto::v1 as pb;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::time::sleep;

/// A master that was made of an etcd's files, and does not know yet that its cluster has begun.
#[derive(Debug)]
pub(super) struct Takeover {
    directory: PathBuf,
    pub(super) node: NodeId,
    offer: pb::TakeoverOffer,
    fingerprint: u64,
    /// Whether newer data of another member may still replace its own.
    is_open: bool,
}

impl From<quorate_etcd_files::Error> for Failure {
    fn from(error: quorate_etcd_files::Error) -> Self {
        Self::refused(error.to_string())
    }
}

impl From<TakeoverError> for Failure {
    fn from(error: TakeoverError) -> Self {
        match error {
            TakeoverError::Open(error) => error.into(),
            other => Self::refused(other.to_string()),
        }
    }
}

impl Takeover {
    /// Makes a master's files of etcd's, unless that is done. `None`: there is no etcd here, or the master's cluster runs.
    /// `alone`: the other members of the etcd are given up.
    pub(super) fn prepare(given: &Given, directory: &Path, alone: bool) -> Result<Option<Self>, Failure> {
        let wal_dir = Some(given.text("wal-dir")).filter(|it| !it.is_empty()).map(Path::new);
        let etcd = Directory::new(directory, wal_dir);
        let has_begun = known::read(directory).is_some();
        // A log in a directory of its own stays when `member` is moved away.
        if !etcd.has_database() && (has_begun || !etcd.has_log()) {
            return Ok(None);
        }

        let fingerprint = etcd.fingerprint()?;
        let is_current = |record: &pb::TakeoverRecord| record.fingerprint == fingerprint;
        if has_begun {
            let record = takeover::load(&FileDisk::unlocked(directory))?;
            return if record.as_ref().is_some_and(is_current) {
                Ok(None)
            } else {
                Err(two_histories(directory))
            };
        }

        let disk = FileDisk::open(directory)?;
        let (node, record, is_open) = match Progress::of(&disk)? {
            Progress::Offered(node, record) if is_current(&record) && !alone => (node, record, true),
            Progress::Begun(node, record) if is_current(&record) => (node, record, false),
            Progress::Begun(..) | Progress::Unrelated => return Err(two_histories(directory)),
            Progress::None | Progress::Offered(..) => {
                let (node, record) = convert(&etcd, &disk, alone)?;
                (node, record, true)
            }
        };

        let pb::TakeoverRecord { offer, fingerprint } = record;
        let offer = offer.unwrap_or_default();
        Ok(Some(Self { directory: directory.to_owned(), node, offer, fingerprint, is_open }))
    }

    /// The cluster that this master founds.
    pub(super) fn known(&self) -> Known {
        let member = |it: &pb::TakeoverMember| {
            let node = NodeId(it.id);
            (node, MemberAddress { peer: it.peer_address.clone(), client: unknown_address(node) })
        };
        let members = self.offer.members.iter().map(member).collect();
        Known { cluster: ClusterId(self.offer.etcd_cluster), members, joined: false }
    }

    /// Offers this master's data to the others until the cluster has a leader. Returns early with newer data, if one has some.
    pub(super) async fn agree(
        &self,
        master: &RunningNode,
        credentials: &Credentials,
    ) -> Result<Option<Candidate>, Failure> {
        if !self.is_open {
            return Ok(None);
        }

        let disk: Arc<dyn Disk> = Arc::new(FileDisk::unlocked(&self.directory));
        master.offer(Some(self.offer.clone()));
        let newer = async {
            loop {
                let (address, offer) = takeover::newer_offer(self.node, &self.offer, credentials).await?;
                tracing::info!(
                    from = address,
                    revision = offer.revision,
                    "fetches the newer data of another member"
                );
                match takeover::fetch(&address, credentials, offer, &disk).await {
                    Ok(candidate) => return Ok(Some(candidate)),
                    Err(why) => tracing::warn!(from = address, why, "the data did not arrive"),
                }
                sleep(TAKEOVER_POLL).await;
            }
        };

        let handle = master.handle();
        let agreed = tokio::select! {
            () = cluster::has_leader(&handle) => Ok(None),
            // The caller reports why.
            () = handle.excluded() => Ok(None),
            () = handle.stopped() => Ok(None),
            newer = newer => newer,
        };
        master.offer(None);
        agreed
    }

    /// Replaces the files of this master, which has stopped, by newer data.
    pub(super) fn replace(&mut self, newer: Candidate) -> Result<(), Failure> {
        let disk = FileDisk::open(&self.directory)?;
        if let Progress::Begun(..) = Progress::of(&disk)? {
            tracing::warn!(
                "another member has newer data of the etcd, but this one has begun a cluster, and keeps its own"
            );
            self.is_open = false;
            return Ok(());
        }

        let record = newer.install(&disk, (self.node, StorageId(random_id()?)), self.fingerprint)?;
        self.offer = record.offer.unwrap_or_default();
        Ok(())
    }
}

fn convert(etcd: &Directory, disk: &FileDisk, alone: bool) -> Result<(NodeId, pb::TakeoverRecord), Failure> {
    tracing::info!(directory = disk.location(), "reads the files of etcd");
    let mut content = etcd.read()?;
    if alone {
        content.members.retain(|id, _| *id == content.member);
        content.members.values_mut().for_each(|own| own.is_learner = false);
    }

    tracing::info!(
        member = format!("{:x}", content.member), members = content.members.len(), keys = content.state.sizes().2,
        revision = %content.state.revision(), index = %content.last.index, replayed = content.replayed,
        "takes over from etcd, whose files stay as they are"
    );

    let users = content.state.access().users();
    for user in users.filter(|it| is_bcrypt(&it.password_hash) && !is_affordable_bcrypt(&it.password_hash)) {
        tracing::warn!(
            user = user.name,
            "cannot log in: the cost of its password's hash is too high, so set the password again"
        );
    }

    let node = NodeId(content.member);
    let fingerprint = content.fingerprint;
    Ok((node, Candidate::of(content)?.install(disk, (node, StorageId(random_id()?)), fingerprint)?))
}

fn two_histories(directory: &Path) -> Failure {
    let directory = directory.display();
    Failure::refused(format!("{directory} holds Quorate's data, and other data of etcd: etcd has run here since, or was restored here"))
        .with_next(format!(
            "to keep Quorate's, move {directory}/member away; to keep etcd's, move all else in {directory} away, on every member"
        ))
}
