//! The file server on which workers keep their targets, and the rules for the bytes there.

use crate::{
    oracle::Invariant,
    stack::{Simulation, World},
};
use quorate_core::random::Rng;
use quorate_net::{
    rt::{Duration, lock, random, sleep},
    storage::{Disk, DiskError, MemoryDisk},
    worker::Files,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, ErrorKind},
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The longest time of one call, in microseconds.
const LATENCY_US: u64 = 8_000;
/// How many power losses are rehearsed after each call of a claim: of a target that no epoch has changed yet, and of others.
const REHEARSALS_OF_NEW: usize = 6;
const REHEARSALS: usize = 1;
/// The same when a claim is done.
const REHEARSALS_OF_CLAIMED: usize = 3;

/// These bytes of the source: lines that each have their own number.
pub(super) fn source_text(range: Range<u64>) -> Vec<u8> {
    range.map(|offset| format!("{:07}\n", offset / 8).as_bytes()[(offset % 8) as usize]).collect()
}

#[derive(Default)]
pub(in crate::stack) struct FileServer {
    directories: BTreeMap<PathBuf, Arc<MemoryDisk>>,
    locked: BTreeSet<PathBuf>,
    /// For each target, the highest epoch that has changed it.
    epochs: BTreeMap<PathBuf, u64>,
    /// For each target, its size at its last sync.
    synced: BTreeMap<PathBuf, u64>,
}

impl FileServer {
    /// The highest epoch that has changed a target.
    pub(super) fn epoch_of(&self, path: &Path) -> Option<u64> {
        self.epochs.get(path).copied()
    }

    /// What a power loss could leave of one directory.
    fn after_power_loss(&self, directory: &Path) -> Self {
        let copy = MemoryDisk::clone(&self.directories[directory]);
        copy.power_loss(&mut Rng::new(random(), 0));

        Self {
            directories: [(directory.to_owned(), Arc::new(copy))].into(),
            locked: BTreeSet::new(),
            epochs: self.epochs.clone(),
            synced: self.synced.clone(),
        }
    }

    /// Loses some of what was not synced.
    pub(super) fn power_loss(&self, draws: &mut Rng) {
        self.directories.values().for_each(|directory| directory.power_loss(draws));
    }
}

/// The file server, as one subtask uses it.
#[derive(Clone)]
pub(super) struct SharedFiles {
    pub(super) simulation: Simulation,
    server: Arc<Mutex<FileServer>>,
    epoch: u64,
    /// Whose checkpoint the subtask has read last.
    pub(super) owner: Arc<Mutex<Option<Owner>>>,
    /// What power losses would have left after the changes so far. `None`: none are rehearsed any more.
    copies: Arc<Mutex<Option<Vec<FileServer>>>>,
}

/// Who has written a checkpoint.
#[derive(serde::Deserialize)]
pub(super) struct Owner {
    pub(super) task: String,
    pub(super) epoch: u64,
}

/// The lock on a target, which ends with its process.
pub(super) struct Locked {
    server: Arc<Mutex<FileServer>>,
    path: PathBuf,
}

impl Drop for Locked {
    fn drop(&mut self) {
        lock(&self.server).locked.remove(&self.path);
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Creates a file unless it exists.
fn touch(directory: &MemoryDisk, name: &str) -> Result<(), DiskError> {
    directory.size(name).map(drop).or_else(|_| directory.create(name))
}

fn whole(directory: &MemoryDisk, name: &str) -> Result<Vec<u8>, DiskError> {
    directory.read(name, 0, directory.size(name)? as usize)
}

impl SharedFiles {
    pub(super) fn new(simulation: Simulation, server: Arc<Mutex<FileServer>>, epoch: u64) -> Self {
        let copies = Arc::new(Mutex::new(Some(Vec::new())));
        Self { simulation, server, epoch, owner: Arc::default(), copies }
    }

    /// Ends the rehearsals of power losses, and returns the files that each has left.
    pub(super) fn take_copies(&self) -> Vec<Self> {
        let copies = lock(&self.copies).take().unwrap_or_default();
        copies.into_iter().map(|server| self.on(server)).collect()
    }

    /// What power losses would leave of a directory now.
    pub(super) fn copies_of(&self, directory: &Path) -> Vec<Self> {
        let server = lock(&self.server);
        (0..REHEARSALS_OF_CLAIMED).map(|_| self.on(server.after_power_loss(directory))).collect()
    }

    fn on(&self, server: FileServer) -> Self {
        let server = Arc::new(Mutex::new(server));
        Self { server, owner: Arc::default(), copies: Arc::default(), ..self.clone() }
    }

    /// Makes one call on a file, after some time in which its process may be paused or killed.
    async fn call<T>(
        &self,
        path: &Path,
        call: impl FnOnce(&MemoryDisk, &str) -> Result<T, DiskError>,
    ) -> io::Result<T> {
        sleep(Duration::from_micros(random() % LATENCY_US)).await;

        let parent = path.parent().unwrap_or(path);
        let directory = Arc::clone(lock(&self.server).directories.entry(parent.to_owned()).or_default());
        let changes = directory.operations();
        let result = call(&directory, name(path));

        if directory.operations() > changes {
            self.rehearse_power_losses(parent);
        }
        result.map_err(
            |error| {
                if error.is_missing() { ErrorKind::NotFound.into() } else { io::Error::other(error) }
            },
        )
    }

    fn rehearse_power_losses(&self, directory: &Path) {
        let server = lock(&self.server);
        let is_new = !server.epochs.keys().any(|path| path.parent() == Some(directory));
        let count = if is_new { REHEARSALS_OF_NEW } else { REHEARSALS };

        if let Some(copies) = &mut *lock(&self.copies) {
            copies.extend((0..count).map(|_| server.after_power_loss(directory)));
        }
    }

    /// Checks that a checkpoint counts only bytes that would outlast a power loss, whether or not one comes.
    fn check_checkpoint(&self, path: &Path, text: &[u8]) {
        let source = name(path).trim_start_matches('.').trim_end_matches(".checkpoint");
        let synced = lock(&self.server).synced.get(&path.with_file_name(source)).copied().unwrap_or(0);
        let counted =
            serde_json::from_slice(text).ok().and_then(|it: serde_json::Value| it["bytes"].as_u64());

        self.simulation.world().ledger.check(
            Invariant::TargetWhole,
            counted.is_some_and(|it| it <= synced),
            || format!("{} counts {counted:?} bytes, and {synced} are synced", path.display()),
        );
    }

    /// Changes a target, and checks that it is the beginning of the source, and that no later epoch has changed it before.
    async fn change(
        &self,
        file: &Locked,
        change: impl FnOnce(&MemoryDisk, &str) -> Result<(), DiskError>,
    ) -> io::Result<()> {
        let path = &file.path;
        let bytes = self
            .call(path, |directory, name| change(directory, name).and_then(|()| whole(directory, name)))
            .await?;
        let before = lock(&self.server).epochs.insert(path.clone(), self.epoch);

        let World { ledger, .. } = &mut *self.simulation.world();
        ledger.check(Invariant::OneWriter, before <= Some(self.epoch), || {
            format!("epoch {} changes {} after epoch {before:?}", self.epoch, path.display())
        });
        ledger.check(Invariant::TargetWhole, bytes == source_text(0..bytes.len() as u64), || {
            format!("{} has {:?}", path.display(), String::from_utf8_lossy(&bytes))
        });
        Ok(())
    }
}

impl Files for SharedFiles {
    type Locked = Locked;

    async fn exists(&self, path: &Path) -> bool {
        self.call(path, |directory, name| directory.size(name)).await.is_ok()
    }

    async fn touch(&self, path: &Path) -> io::Result<()> {
        self.call(path, touch).await
    }

    async fn lock(&self, path: &Path, create: bool) -> io::Result<Locked> {
        self.call(
            path,
            |directory, name| if create { touch(directory, name) } else { directory.size(name).map(drop) },
        )
        .await?;

        if !lock(&self.server).locked.insert(path.to_owned()) {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(Locked { server: Arc::clone(&self.server), path: path.to_owned() })
    }

    async fn size(&self, file: &Locked) -> io::Result<u64> {
        self.call(&file.path, |directory, name| directory.size(name)).await
    }

    async fn write_at(&self, file: &Locked, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.change(file, |directory, name| directory.write_at(name, offset, bytes)).await
    }

    async fn truncate(&self, file: &Locked, size: u64) -> io::Result<()> {
        self.change(file, |directory, name| directory.truncate(name, size)).await
    }

    async fn sync(&self, file: &Locked) -> io::Result<()> {
        let size = self
            .call(&file.path, |directory, name| directory.sync(name).and_then(|()| directory.size(name)))
            .await?;
        lock(&self.server).synced.insert(file.path.clone(), size);
        Ok(())
    }

    async fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let checkpoint = self.call(path, whole).await?;

        // A checkpoint that cannot be read has no owner, and so excuses no refusal.
        *lock(&self.owner) = serde_json::from_slice(&checkpoint).ok();
        Ok(checkpoint)
    }

    async fn write_synced(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.call(path, |directory, name| touch(directory, name).and_then(|()| directory.truncate(name, 0)))
            .await?;
        self.call(path, |directory, name| directory.append(name, bytes)).await?;
        self.call(path, |directory, name| directory.sync(name)).await
    }

    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let rename = |directory: &MemoryDisk, from: &str| {
            directory.rename(from, name(to)).and_then(|()| whole(directory, name(to)))
        };
        let checkpoint = self.call(from, rename).await?;
        self.check_checkpoint(to, &checkpoint);
        Ok(())
    }

    async fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.call(&path.join("any"), |directory, _| directory.sync_dir()).await
    }
}
