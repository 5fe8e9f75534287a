//! Streams a copy of the state to a client, as the bytes of a snapshot file, encoded on the fly.

use super::{Api, BoxStream, refuse};
use crate::{
    errors::status_of,
    master::driver::{NodeHandle, audit},
    shared::{
        limits::{BACKUP_POLL, BACKUP_STALL, BACKUP_WAIT, BACKUPS, CALL_TIMEOUT, STREAM_QUEUE},
        rt::{self, Instant, OwnedSemaphorePermit, mpsc, oneshot, select, timeout},
    },
    storage::{
        Identity,
        frames::{BackupLabel, FrameWriter, SnapshotHeader},
    },
};
use futures::{StreamExt as _, TryStreamExt as _};
use quorate_core::{
    command::is_bcrypt,
    contract::Snapshot,
    level::{KEYS_LEVEL, V2_LEVEL},
    limits::SNAPSHOT_CHUNK_BYTES,
    state::{State, ValueError},
    types::Index,
};
use quorate_proto::{
    v1::{self as pb, RefusalCode},
    v2,
};
use std::{fmt, sync::Arc};
use tonic::{Request, Response, Status};

/// The kind of file that a client gets.
#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    /// For a caller that can check files up to this feature level.
    Own {
        reads_level: u32,
    },
    /// Without a label, because the padding for etcd's tools is to follow.
    Bare,
    /// Of this master's state as it is.
    Stale,
    Etcd,
    /// For this master's own schedule, which tells the cluster of it only after reading it back.
    Scheduled,
}

impl Format {
    /// Whether a backup of this feature level counts as made. A caller that is too old to check the file does not keep it.
    pub(super) fn counts_at(self, level: u32) -> bool {
        match self {
            Self::Own { reads_level } => reads_level >= level,
            Self::Bare | Self::Etcd => true,
            Self::Stale | Self::Scheduled => false,
        }
    }
}

/// The next bytes of a file.
pub(super) struct Part {
    pub(super) data: Vec<u8>,
    /// How many bytes follow. Only known for [`Format::Etcd`].
    pub(super) remaining: u64,
}

/// Streams a snapshot file of Quorate's own.
pub(super) async fn start(api: &Api, format: Format) -> Result<BoxStream<pb::SnapshotPart>, Status> {
    Ok(start_as(api, format).await?.map_ok(|part| pb::SnapshotPart { data: part.data.into() }).boxed())
}

/// Takes the state with everything committed so far, and streams it. The node keeps running: its state is shared, not locked.
pub(super) async fn start_as(api: &Api, format: Format) -> Result<BoxStream<Part>, Status> {
    let is_stale = matches!(format, Format::Stale);
    // Unless the read is stale, everything acknowledged before it is at or below this index.
    let (index, _) = api.ask(pb::ListMembersRequest { stale: is_stale }).await?;
    let snapshot = caught_up(api, Index(index)).await?;

    let encryptor = authorize(api, &snapshot.state, format)?;

    if matches!(format, Format::Etcd) && snapshot.state.feature_level() < KEYS_LEVEL {
        let message = format!("etcd's format needs feature level {KEYS_LEVEL}: use `quorate snapshot save`");
        return Err(refuse(RefusalCode::Precondition, message));
    }

    let permit = Arc::clone(&api.backups).try_acquire_owned().map_err(|_| {
        let message =
            format!("BACKUPS: this master streams {BACKUPS} snapshots already; try later, or another one");
        refuse(RefusalCode::Exhausted, message)
    })?;
    if !api.caller().user.is_empty() {
        audit(api.caller(), "save a snapshot", None, None);
    }

    // Programs of lower levels refuse a label, and must be able to restore the current backups of their level.
    let level = snapshot.state.feature_level();
    let is_recent = level >= V2_LEVEL;
    let has_label = is_stale
        || (is_recent && matches!(format, Format::Own { reads_level: V2_LEVEL.. } | Format::Scheduled));
    let label = has_label.then(|| BackupLabel { wall_ms: rt::wall_ms(), is_stale });
    let recorder = (is_recent && format.counts_at(level)).then(|| api.as_master());

    let me = api.node.identity();
    let identity = Identity::new(me.cluster, me.node, me.storage);
    let (sender, stream) = mpsc::channel(STREAM_QUEUE);
    let mut upload = Upload { api: api.clone(), sender, encryptor, _permit: permit };
    let (tell, sent) = oneshot::channel();
    let send = async move {
        let header = SnapshotHeader { identity, at: snapshot.at };
        let is_whole = match format {
            Format::Own { .. } | Format::Bare | Format::Stale | Format::Scheduled => {
                upload.send_own(header, &snapshot.state, label).await
            }
            Format::Etcd => upload.send_as_etcd(header, &snapshot.state).await,
        };
        drop(upload);
        _ = tell.send(is_whole);
    };
    // On its own thread, because a single chunk may take seconds: it skips all keys that come later, with the history.
    rt::dedicated("quorate-backup", send)
        .map_err(|error| refuse(RefusalCode::Exhausted, format!("cannot start a thread: {error}")))?;

    let end = futures::stream::once(finish(sent, recorder))
        .filter_map(|ended| std::future::ready(ended.err().map(Err)));
    Ok(rt::stream_of(stream).chain(end).boxed())
}

/// A backup has the keys that sign tokens and certificates, so whoever reads one can become root. A caller with only
/// `read backups` therefore gets it encrypted.
fn authorize(api: &Api, state: &State, format: Format) -> Result<Option<Box<dyn Encryptor>>, Status> {
    let rights = state.access().rights(api.caller()).map_err(|refused| status_of(&refused))?;
    let Err(not_root) = rights.root() else { return Ok(None) };
    if !matches!(format, Format::Own { .. } | Format::Stale) || rights.backups().is_err() {
        return Err(status_of(&not_root));
    }

    let message =
        "a user without the role root gets only encrypted backups: set backup.recipients on this master";
    let encryption = api.encryption.get().ok_or_else(|| refuse(RefusalCode::Precondition, message))?;
    Ok(Some(encryption.begin()))
}

/// Encrypts backups to the keys of their readers.
pub trait Encryption: fmt::Debug + Send + Sync {
    /// Begins one file.
    fn begin(&self) -> Box<dyn Encryptor>;
}

/// Encrypts one file.
pub trait Encryptor: Send {
    /// Takes the next bytes, and returns as much of the encrypted file as is ready.
    fn encrypt(&mut self, bytes: &[u8]) -> Vec<u8>;
    /// Returns the rest of the encrypted file.
    fn finish(self: Box<Self>) -> Vec<u8>;
}

/// Lets the process of a master take backups on a schedule.
#[derive(Clone, Debug)]
pub struct Backups(Api);

impl Backups {
    pub(crate) fn new(api: &Api) -> Self {
        Self(api.as_master())
    }

    /// The master.
    #[must_use]
    pub fn node(&self) -> &NodeHandle {
        &self.0.node
    }

    /// Enables backups by callers without the role root. Only the first call has an effect.
    pub fn encrypt_with(&self, encryption: Box<dyn Encryption>) {
        self.0.encryption.get_or_init(|| encryption);
    }

    /// Streams the bytes of a backup with all that is committed now.
    ///
    /// # Errors
    /// There is no leader, or this master is behind or streams too many backups.
    pub async fn stream(&self) -> Result<BoxStream<Vec<u8>>, Status> {
        Ok(start_as(&self.0, Format::Scheduled).await?.map_ok(|part| part.data).boxed())
    }

    /// Tells the cluster that a backup is complete.
    pub async fn record(&self) {
        record(&self.0).await;
    }

    /// Shows the state of the schedule to `doctor` and in the metrics.
    pub fn report(&self, schedule: v2::BackupSchedule) {
        *rt::lock(&self.0.node.view().backup_schedule) = Some(schedule);
    }
}

async fn record(api: &Api) {
    if !matches!(timeout(CALL_TIMEOUT, api.ask_v2(v2::NoteBackupRequest::default())).await, Some(Ok(_))) {
        tracing::warn!("a backup is whole, but the cluster could not be told of it");
    }
}

/// Runs when the client has taken the last part, and tells the cluster of the backup.
async fn finish(is_whole: oneshot::Receiver<bool>, recorder: Option<Api>) -> Result<(), Status> {
    // A snapshot that is cut off must end in an error, because etcd's tools cannot see that the trailer is missing.
    if !is_whole.await.unwrap_or(false) {
        return Err(refuse(RefusalCode::Unavailable, "the snapshot was cut off: save it again"));
    }

    if let Some(api) = recorder {
        record(&api).await;
    }
    Ok(())
}

#[tonic::async_trait]
impl v2::backups_server::Backups for Api {
    type SaveStaleStream = BoxStream<pb::SnapshotPart>;

    async fn save_stale(
        &self,
        request: Request<pb::SaveSnapshotRequest>,
    ) -> Result<Response<Self::SaveStaleStream>, Status> {
        Ok(Response::new(start(&self.of(&request), Format::Stale).await?))
    }
}

/// The node's state once it has applied everything up to an index. A follower may need a moment.
pub(super) async fn caught_up(api: &Api, index: Index) -> Result<Snapshot, Status> {
    let until = Instant::now() + BACKUP_WAIT;
    loop {
        let snapshot = api.node.snapshot().await.map_err(|refused| status_of(&refused))?;
        if snapshot.at.index >= index {
            return Ok(snapshot);
        }

        if Instant::now() >= until {
            let at = snapshot.at.index;
            let message =
                format!("{index} is committed, and this master has only applied {at}: ask another one");
            return Err(refuse(RefusalCode::Unavailable, message));
        }
        rt::sleep(BACKUP_POLL).await;
    }
}

/// Sends one snapshot to its client, and holds one of the [`BACKUPS`] permits meanwhile.
struct Upload {
    api: Api,
    sender: mpsc::Sender<Result<Part, Status>>,
    encryptor: Option<Box<dyn Encryptor>>,
    _permit: OwnedSemaphorePermit,
}

impl Upload {
    /// Sends the whole snapshot. Returns false if it ends without its trailer: the client accepted nothing for
    /// too long, or the node stopped.
    async fn send_own(&mut self, header: SnapshotHeader, state: &State, label: Option<BackupLabel>) -> bool {
        let (mut writer, bytes) = FrameWriter::begin(&header);
        if !self.send(bytes, 0).await {
            return false;
        }

        for chunk in state.try_encode_in(SNAPSHOT_CHUNK_BYTES) {
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(error) => return self.fail(error).await,
            };
            let Some(bytes) = writer.chunk(&chunk) else { return false };
            if !self.send(bytes, 0).await {
                return false;
            }
        }

        let mut end = writer.finish();
        end.extend(label.into_iter().flat_map(BackupLabel::encode));
        if !self.send(end, 0).await {
            return false;
        }

        match self.encryptor.take() {
            Some(encryptor) => self.send(encryptor.finish(), 0).await,
            None => true,
        }
    }

    /// Like [`send_own`](Self::send_own), for a file that etcd restores.
    async fn send_as_etcd(&mut self, header: SnapshotHeader, state: &State) -> bool {
        let mut hashes = state.access().users().filter(|it| !it.password_hash.is_empty());
        if let Some(user) = hashes.find(|it| !is_bcrypt(&it.password_hash)) {
            tracing::warn!(
                user = user.name,
                "etcd could not check a password in this backup: set it again with etcdctl"
            );
        }

        let (header, _) = header.encode();
        let (mut remaining, parts) = quorate_etcd_files::backup::write(state, &header);
        for part in parts {
            let part = match part {
                Ok(part) => part,
                Err(error) => return self.fail(error).await,
            };
            remaining -= part.len() as u64;
            if !self.send(part, remaining).await {
                return false;
            }
        }
        true
    }

    /// Tells the client why the snapshot ends here. Returns false.
    async fn fail(&mut self, error: ValueError) -> bool {
        timeout(BACKUP_STALL, self.sender.send(Err(status_of(&error.into())))).await;
        false
    }

    async fn send(&mut self, mut data: Vec<u8>, remaining: u64) -> bool {
        if let Some(encryptor) = &mut self.encryptor {
            data = encryptor.encrypt(&data);
        }

        let part = self.sender.send(Ok(Part { data, remaining }));
        let sent = select! {
            biased;
            () = self.api.node.stopped() => None,
            sent = timeout(BACKUP_STALL, part) => sent,
        };
        matches!(sent, Some(Ok(())))
    }
}
