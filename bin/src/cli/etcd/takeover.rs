//! Starts a master on the data directory of an etcd. The master's files are made beside etcd's, which stay as they are.

use super::{flags::Given, stale::Safeguards};
use crate::{
    cluster::{
        self,
        storage::{Disk, FileDisk, Identity},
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
use quorate_etcd_files::directory::{Content, Directory};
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

/// A data directory in which an etcd may have run.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) directory: PathBuf,
    pub(super) etcd: Directory,
    safeguards: Safeguards,
}

/// What a start has to do about the files of an etcd.
pub(super) enum Start {
    /// There are none.
    WithoutEtcd,
    /// The master's cluster runs.
    TakenOver,
    /// A master was made of them. `is_open`: its cluster has not begun, as far as it knows.
    Resume {
        node: NodeId,
        record: pb::TakeoverRecord,
        is_open: bool,
    },
    Convert,
}

/// A master that was made of an etcd's files, and does not know yet that its cluster has begun.
#[derive(Debug)]
pub(super) struct Takeover {
    files: Files,
    pub(super) node: NodeId,
    offer: pb::TakeoverOffer,
    fingerprint: u64,
    /// Whether newer data of another member may still replace its own.
    is_open: bool,
    /// The others have begun without this directory, so etcd must not start on its files.
    is_left_behind: bool,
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

impl Files {
    pub(super) fn new(given: &Given, directory: &Path) -> Self {
        let wal_dir = Some(given.text("wal-dir")).filter(|it| !it.is_empty()).map(Path::new);
        let etcd = Directory::new(directory, wal_dir);
        let safeguards = Safeguards { directory: directory.to_owned(), database: etcd.database() };
        Self { directory: directory.to_owned(), etcd, safeguards }
    }

    /// Whether a member of either program has run here. Like etcd, it then ignores the flags that found a cluster.
    pub(super) fn has_member(&self) -> bool {
        let has_master = || matches!(Identity::load(&FileDisk::unlocked(&self.directory)), Ok(Some(_)));
        self.etcd.has_database() || (known::read(&self.directory).is_some() && has_master())
    }

    /// Decides how to start. `fingerprint` gives that of etcd's files, or `None` while they change. `progress` reads the master's.
    /// `alone`: the other members of the etcd are given up.
    pub(super) fn survey(
        &self,
        fingerprint: impl FnOnce() -> Result<Option<u64>, Failure>,
        progress: impl FnOnce() -> Result<Progress, Failure>,
        alone: bool,
    ) -> Result<Start, Failure> {
        let directory = &self.directory;
        let has_begun = known::read(directory).is_some();
        // A log in a directory of its own stays when `member` is moved away.
        if !self.etcd.has_database() && (has_begun || !self.etcd.has_log()) {
            return Ok(Start::WithoutEtcd);
        }

        let fingerprint = fingerprint()?;
        let is_replaced = self.safeguards.is_seal_broken()?;
        let is_current =
            |record: &pb::TakeoverRecord| Some(record.fingerprint) == fingerprint && !is_replaced;
        if has_begun {
            let record = takeover::load(&FileDisk::unlocked(directory))?;
            return if record.as_ref().is_some_and(is_current) {
                Ok(Start::TakenOver)
            } else {
                Err(two_histories(directory))
            };
        }

        Ok(match progress()? {
            Progress::Offered(node, record) if is_current(&record) && !alone => {
                Start::Resume { node, record, is_open: true }
            }
            Progress::Begun(node, record) if is_current(&record) => {
                Start::Resume { node, record, is_open: false }
            }
            Progress::Begun(..) | Progress::Unrelated => return Err(two_histories(directory)),
            Progress::None | Progress::Offered(..) => Start::Convert,
        })
    }

    /// Makes a master's files of etcd's.
    fn convert(&self, disk: &FileDisk, alone: bool) -> Result<(NodeId, pb::TakeoverRecord), Failure> {
        tracing::info!(directory = disk.location(), "reads the files of etcd");
        let content = self.etcd.read()?;
        tracing::info!(
            member = format!("{:x}", content.member), members = content.members.len(), keys = content.state.sizes().2,
            revision = %content.state.revision(), index = %content.last.index, replayed = content.replayed,
            "takes over from etcd, whose files stay as they are"
        );

        let node = NodeId(content.member);
        let fingerprint = content.fingerprint;
        let record =
            candidate(content, alone)?.install(disk, (node, StorageId(random_id()?)), fingerprint)?;
        self.safeguards.seal()?;
        Ok((node, record))
    }

    /// Gives a directory that version 0.3.0 has taken over what it lacks. It has started without that, so a failure stops nothing.
    fn add_safeguards(&self) {
        let sealed = if self.safeguards.has_seal() { Ok(()) } else { self.safeguards.seal() };
        if let Err(error) = self.safeguards.fence().and(sealed) {
            tracing::warn!(%error, "the old files of etcd are not guarded: move member/ out of the data directory");
        }
    }
}

impl Takeover {
    /// Makes a master's files of etcd's, unless that is done. `None`: there is no etcd here, or the master's cluster runs.
    /// `alone`: the other members of the etcd are given up.
    pub(super) fn prepare(files: Files, alone: bool) -> Result<Option<Self>, Failure> {
        // The lock is a file, and none is made beside an etcd that still runs.
        let mut locked = None;
        let progress = || Ok(Progress::of(locked.insert(FileDisk::open(&files.directory)?))?);

        let (node, record, is_open) =
            match files.survey(|| Ok(Some(files.etcd.fingerprint()?)), progress, alone)? {
                Start::WithoutEtcd => return Ok(None),
                Start::TakenOver => {
                    files.add_safeguards();
                    return Ok(None);
                }
                Start::Resume { node, record, is_open } => {
                    files.add_safeguards();
                    (node, record, is_open)
                }
                Start::Convert => {
                    let disk = locked
                        .as_ref()
                        .expect("a survey reads the master's files before it has them replaced");
                    let (node, record) = files.convert(disk, alone)?;
                    (node, record, true)
                }
            };

        // From its first moment in a cluster, the master may take writes that etcd's files lack.
        files.safeguards.fence()?;

        let pb::TakeoverRecord { offer, fingerprint } = record;
        Ok(Some(Self {
            files,
            node,
            offer: offer.unwrap_or_default(),
            fingerprint,
            is_open,
            is_left_behind: false,
        }))
    }

    /// The cluster that this master founds.
    pub(super) fn known(&self) -> Known {
        founders(&self.offer)
    }

    /// Offers this master's data to the others until the cluster has a leader. Returns early if one has newer data, with
    /// its address and that data.
    pub(super) async fn agree(
        &mut self,
        master: &RunningNode,
        credentials: &Credentials,
    ) -> Result<Option<(String, Candidate)>, Failure> {
        if !self.is_open {
            return Ok(None);
        }

        let disk: Arc<dyn Disk> = Arc::new(FileDisk::unlocked(&self.files.directory));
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
                    Ok(candidate) => return Ok(Some((address, candidate))),
                    Err(why) => tracing::warn!(from = address, why, "the data did not arrive"),
                }
                sleep(TAKEOVER_POLL).await;
            }
        };

        let handle = master.handle();
        let agreed = tokio::select! {
            () = cluster::has_leader(&handle) => Ok(None),
            () = handle.excluded() => Err(TakeoverError::LeftBehind),
            // The caller reports why.
            () = handle.stopped() => Ok(None),
            newer = newer => newer,
        };
        master.offer(None);
        self.is_left_behind = matches!(agreed, Err(TakeoverError::LeftBehind));
        Ok(agreed?)
    }

    /// Replaces the files of this master, which has stopped, by newer data.
    pub(super) fn replace(&mut self, from: String, newer: Candidate) -> Result<(), Failure> {
        let disk = FileDisk::open(&self.files.directory)?;
        if let Progress::Begun(..) = Progress::of(&disk)? {
            tracing::warn!(
                "another member has newer data of the etcd, but this one has begun a cluster, and keeps its own"
            );
            self.is_open = false;
            return Ok(());
        }

        // The master's own files may be those of a third member by now.
        let own = self.files.etcd.read()?.into();
        newer.check_against(&own).map_err(|difference| TakeoverError::Diverged(from, difference))?;

        let record = newer.install(&disk, (self.node, StorageId(random_id()?)), self.fingerprint)?;
        self.offer = record.offer.unwrap_or_default();
        Ok(())
    }
}

impl Drop for Takeover {
    /// Lets etcd start again, if the master has stopped before it took part in a cluster.
    fn drop(&mut self) {
        // A master that runs holds the lock.
        let Ok(disk) = FileDisk::existing(&self.files.directory) else { return };

        if !self.is_left_behind
            && matches!(Progress::as_it_is(&disk), Ok(Progress::None | Progress::Offered(..)))
            && let Err(error) = self.files.safeguards.remove_fence()
        {
            tracing::warn!(%error, "etcd cannot start here again");
        }
    }
}

/// The cluster that begins with an offer.
pub(super) fn founders(offer: &pb::TakeoverOffer) -> Known {
    let member = |it: &pb::TakeoverMember| {
        let node = NodeId(it.id);
        (node, MemberAddress { peer: it.peer_address.clone(), client: unknown_address(node) })
    };
    Known {
        cluster: ClusterId(offer.etcd_cluster),
        members: offer.members.iter().map(member).collect(),
        joined: false,
    }
}

/// What a member with this content offers.
pub(super) fn candidate(mut content: Content, alone: bool) -> Result<Candidate, Failure> {
    if alone {
        content.members.retain(|id, _| *id == content.member);
        content.members.values_mut().for_each(|own| own.is_learner = false);
    }

    let users = content.state.access().users();
    for user in users.filter(|it| is_bcrypt(&it.password_hash) && !is_affordable_bcrypt(&it.password_hash)) {
        tracing::warn!(
            user = user.name,
            "cannot log in: the cost of its password's hash is too high, so set the password again"
        );
    }

    let node = NodeId(content.member);
    let candidate = Candidate::of(content)?;
    candidate.require_member(node)?;
    Ok(candidate)
}

fn two_histories(directory: &Path) -> Failure {
    let directory = directory.display();
    Failure::refused(format!("{directory} holds Quorate's data, and other data of etcd: etcd has run here since, or was restored here"))
        .with_next(format!(
            "to keep Quorate's data, move {directory}/member away; to keep etcd's data, move everything else in {directory} away, on every member"
        ))
}
