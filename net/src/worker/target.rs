//! The file that a subtask writes, `TARGET/SOURCE`, with its checkpoint beside it.
//!
//! The checkpoint says how much of the file counts, up to where in the source that is, and under which epoch. It is replaced after
//! the bytes are synced, so whoever takes over cuts off the bytes after it, and goes on there. Writing and taking over happen
//! under a lock on the file, and a write only if the checkpoint is the one that this worker left: a worker that wakes up after it
//! has lost the source writes nothing.

use super::{Files, Position, Record, Unit, WorkerError};
use crate::shared::rt;
use quorate_proto::v1 as pb;
use serde::{Deserialize, Serialize};
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

type Outcome<T = ()> = Result<T, WorkerError>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Checkpoint {
    version: u32,
    task: String,
    /// The address of the file or the server that the position refers to. It counts only if the position has no fingerprint.
    origin: String,
    epoch: u64,
    bytes: u64,
    position: Position,
    /// The id of the last order to skip that has moved the position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    skipped: Option<u64>,
}

const VERSION: u32 = 1;

/// The target of one run of a subtask.
#[derive(Clone, Debug)]
pub struct Target<F> {
    files: F,
    directory: PathBuf,
    file: PathBuf,
    checkpoint_file: PathBuf,
    checkpoint: Checkpoint,
    /// Whether the cluster knows that the subtask has begun, so that the target must exist.
    begun: bool,
    unit: Unit,
}

/// Turns an I/O error into a passing error that names `path`.
fn about(path: &Path) -> impl Fn(io::Error) -> WorkerError {
    move |error| WorkerError::Passing(format!("{}: {error}", path.display()))
}

impl<F: Files> Target<F> {
    /// The target of a subtask, below the directory that all workers share. Touches no file.
    pub fn new(files: F, shared: &Path, subtask: &pb::Subtask, unit: &Unit) -> Self {
        let directory = shared.join(&subtask.target);
        Self {
            files,
            file: directory.join(&subtask.source),
            checkpoint_file: directory.join(format!(".{}.checkpoint", subtask.source)),
            directory,
            checkpoint: Checkpoint {
                version: VERSION,
                task: subtask.task.clone(),
                origin: unit.work.source.address(),
                epoch: unit.work.epoch,
                ..Default::default()
            },
            begun: subtask.begun,
            unit: unit.clone(),
        }
    }

    /// Whether the target has a checkpoint.
    pub async fn is_claimed(&self) -> bool {
        self.files.exists(&self.checkpoint_file).await
    }

    /// Up to where in the source the target counts.
    pub fn position(&self) -> Position {
        self.checkpoint.position.clone()
    }

    /// Takes the target over at its checkpoint, or makes one that begins at this position.
    ///
    /// # Errors
    /// The target is another task's or a later worker's, is damaged, or cannot be used now.
    pub async fn claim(&mut self, beginning: Position) -> Outcome {
        let this = self.clone();
        self.advance(async move { this.take_over(beginning).await }).await
    }

    /// Appends records.
    ///
    /// # Errors
    /// As [`claim`](Self::claim).
    pub async fn append(&mut self, records: Vec<Record>) -> Outcome {
        let this = self.clone();
        self.advance(async move { this.write(records, this.checkpoint.skipped).await }).await
    }

    /// Whether the order to skip with this id was the last to move the position.
    pub fn has_obeyed(&self, order: u64) -> bool {
        self.checkpoint.skipped == Some(order)
    }

    /// Appends a record whose end may be anywhere, because an operator has given the order with this id.
    ///
    /// # Errors
    /// As [`claim`](Self::claim).
    pub async fn jump(&mut self, record: Record, order: u64) -> Outcome {
        let this = self.clone();
        self.advance(async move { this.write(vec![record], Some(order)).await }).await
    }

    /// Runs work on the files to its end, on a thread that may block, and keeps the checkpoint that it leaves.
    async fn advance(&mut self, work: impl Future<Output = Outcome<Checkpoint>> + Send + 'static) -> Outcome {
        let done = rt::blocking_future(work).await;
        self.checkpoint =
            done.ok_or_else(|| WorkerError::Passing("writing the target has panicked".to_owned()))??;
        Ok(())
    }

    fn lasting(&self, why: &str) -> WorkerError {
        WorkerError::Lasting(format!("the target {} {why}", self.file.display()))
    }

    fn foreign(&self) -> WorkerError {
        self.lasting("exists, and no task has written it: choose another")
    }

    /// Where a new checkpoint is written before it is renamed into place.
    fn next_checkpoint(&self) -> PathBuf {
        self.checkpoint_file.with_added_extension("new")
    }

    fn gone(&self) -> WorkerError {
        self.lasting("is gone, or has lost bytes or its checkpoint: put it back and resume; or remove both, and start the task anew")
    }

    async fn take_over(&self, beginning: Position) -> Outcome<Checkpoint> {
        let is_new = !self.begun && !self.is_claimed().await;
        if is_new {
            // The checkpoint is begun before the file is made, so a file without it is somebody else's, even if it is empty.
            // Another worker may rename it into place meanwhile, so that place is looked at last.
            let begun = self.next_checkpoint();
            if self.files.exists(&self.file).await
                && !self.files.exists(&begun).await
                && !self.is_claimed().await
            {
                return Err(self.foreign());
            }

            let directory = &self.directory;
            self.files.touch(&begun).await.map_err(about(directory))?;
            self.files.sync_directory(directory).await.map_err(about(directory))?;
        }

        let (file, size) = self.locked(is_new).await?;
        if is_new {
            // Otherwise a power loss could keep the checkpoint without the file, which would then seem to be lost.
            self.files.sync_directory(&self.directory).await.map_err(about(&self.file))?;
        }

        let checkpoint = match self.read().await? {
            None if !is_new => return Err(self.gone()),
            None if size > 0 => return Err(self.foreign()),
            None => Checkpoint { position: beginning, ..self.checkpoint.clone() },
            Some(found) if found.task != self.checkpoint.task => {
                return Err(self.lasting(&format!("is that of task {}: choose another", found.task)));
            }
            Some(found) if found.origin != self.checkpoint.origin && found.position.fingerprint.is_none() => {
                return Err(self.lasting(&format!(
                    "is a copy of {}: choose another; or if {} has the same data, make it the `origin` in {}",
                    found.origin,
                    self.checkpoint.origin,
                    self.checkpoint_file.display()
                )));
            }
            Some(found) if found.epoch > self.checkpoint.epoch => return Err(self.fenced(&found)),
            Some(found) if found.bytes > size => return Err(self.gone()),
            Some(found) => {
                Checkpoint { epoch: self.checkpoint.epoch, origin: self.checkpoint.origin.clone(), ..found }
            }
        };

        self.save(&checkpoint).await?;
        self.files.sync_directory(&self.directory).await.map_err(about(&self.directory))?;
        self.files.truncate(&file, checkpoint.bytes).await.map_err(about(&self.file))?;
        Ok(checkpoint)
    }

    /// Appends records and syncs them, and only then saves the checkpoint that counts them.
    async fn write(&self, records: Vec<Record>, skipped: Option<u64>) -> Outcome<Checkpoint> {
        let (file, size) = self.locked(false).await?;
        let mut checkpoint = match self.read().await? {
            Some(found) if found.epoch > self.checkpoint.epoch => return Err(self.fenced(&found)),
            Some(found) if found == self.checkpoint && found.bytes <= size => Checkpoint { skipped, ..found },
            _ => return Err(self.gone()),
        };

        for Record { end, bytes } in records {
            self.files.write_at(&file, checkpoint.bytes, &bytes).await.map_err(about(&self.file))?;
            checkpoint.bytes += bytes.len() as u64;
            checkpoint.position = end;
        }

        self.files.sync(&file).await.map_err(about(&self.file))?;
        self.save(&checkpoint).await.map(|()| checkpoint)
    }

    fn fenced(&self, found: &Checkpoint) -> WorkerError {
        let newer = found.epoch;
        let own = self.checkpoint.epoch;
        self.lasting(&format!(
            "was written under epoch {newer}, and this is {own}: another worker, or another cluster, has it"
        ))
    }

    /// Opens and locks the file, and returns it with its size. It is opened by name each time, to notice when it is gone.
    async fn locked(&self, create: bool) -> Outcome<(F::Locked, u64)> {
        let file = self.files.lock(&self.file, create).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => self.gone(),
            ErrorKind::WouldBlock => WorkerError::Passing(format!(
                "{} is locked; a worker may be frozen in the middle of a write",
                self.file.display()
            )),
            _ => about(&self.file)(error),
        })?;

        if !self.unit.may_write() {
            return Err(WorkerError::Passing("the lease has ended".to_owned()));
        }

        let size = self.files.size(&file).await.map_err(about(&self.file))?;
        Ok((file, size))
    }

    async fn read(&self) -> Outcome<Option<Checkpoint>> {
        let text = match self.files.read(&self.checkpoint_file).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(about(&self.checkpoint_file))?,
        };

        let found = serde_json::from_slice::<Checkpoint>(&text).ok().filter(|it| it.version == VERSION);
        found.map(Some).ok_or_else(|| self.lasting("has a checkpoint that is damaged, or of a newer program"))
    }

    async fn save(&self, checkpoint: &Checkpoint) -> Outcome {
        let new = self.next_checkpoint();
        let text = serde_json::to_vec(checkpoint)?;

        self.files.write_synced(&new, &text).await.map_err(about(&self.checkpoint_file))?;
        self.files.rename(&new, &self.checkpoint_file).await.map_err(about(&self.checkpoint_file))
    }
}
