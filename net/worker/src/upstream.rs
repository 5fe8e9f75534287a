//! Reads a source of any kind: a file, or the binary log of a server.

use super::{Outcome, Position, Record, Sender, UnitOutcome, about, binlog, blocking, file, mysql::Server};
use quorate_net::{
    rt::Tasks,
    worker::{UnitError, Work, WorkerError},
};
use quorate_proto::v1::source_config;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};
use tokio::sync::mpsc;

/// How many records are read ahead, and written with one sync.
const RECORDS: usize = 64;

/// Reads ahead until it is dropped.
pub(super) struct Reader {
    records: mpsc::Receiver<UnitOutcome<Record>>,
    /// The error that ended reading. It is returned after the records that were read before it.
    error: Option<UnitError>,
    _task: Tasks,
}

impl Reader {
    fn new<E, F>(read: impl FnOnce(Sender) -> F) -> Self
    where
        E: Into<UnitError>,
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        let (sender, records) = mpsc::channel(RECORDS);
        let mut task = Tasks::default();
        let reading = read(sender.clone());

        task.spawn(async move {
            let outcome: UnitOutcome = reading.await.map_err(Into::into);
            if let Err(error) = outcome {
                let _gone = sender.send(Err(error)).await;
            }
        });
        Self { records, error: None, _task: task }
    }

    pub(super) fn of_dump(path: PathBuf, from: Position) -> Self {
        Self::new(|sender| file::follow(path, from, false, sender))
    }

    /// Waits for records, and returns at least one.
    pub(super) async fn next(&mut self) -> UnitOutcome<Vec<Record>> {
        let mut read = Vec::new();
        let mut records = Vec::new();
        self.records.recv_many(&mut read, RECORDS).await;
        for record in read {
            match record {
                Ok(record) => records.push(record),
                Err(error) => self.error = Some(error),
            }
        }

        let ended = || WorkerError::Passing("the source has closed the connection".to_owned()).into();
        if records.is_empty() { Err(self.error.take().unwrap_or_else(ended)) } else { Ok(records) }
    }
}

pub(super) enum Upstream {
    File(PathBuf),
    Mysql(Server),
}

/// The path of a dump until it is complete.
pub(super) fn partial(dump: &Path) -> PathBuf {
    dump.with_added_extension("partial")
}

impl Upstream {
    pub(super) fn of(work: &Work, shared: &Path) -> Outcome<Self> {
        match work.source.upstream() {
            Some(source_config::Upstream::File(file)) => Ok(Self::File(shared.join(&file.path))),
            Some(it) if let Some(server) = Server::of(it, &work.password) => Ok(Self::Mysql(server)),
            _ => Err(WorkerError::Lasting(
                "this worker does not know the kind of the source: upgrade it".to_owned(),
            )),
        }
    }

    /// Parses and checks the position `from`. If `from` is empty: the start of a file, or the present end of a server's log.
    pub(super) async fn beginning(&self, from: &str) -> Outcome<Position> {
        let (log, offset) = from.rsplit_once(':').unwrap_or(("", from));
        let position = match (self, offset.parse()) {
            (Self::File(_), _) if from.is_empty() => Position::default(),
            (Self::Mysql(server), _) if from.is_empty() => server.position().await?,
            (_, Ok(offset)) if log.is_empty() == matches!(self, Self::File(_)) => {
                Position { log: log.to_owned(), offset, fingerprint: None }
            }
            _ => {
                return Err(WorkerError::Lasting(format!(
                    "the position is {from:?}: it must be a number of bytes for a file, and such as binlog.000007:4 for a server"
                )));
            }
        };
        self.identify(position).await
    }

    /// Checks that the source has this position, and returns it with its fingerprint.
    async fn identify(&self, position: Position) -> Outcome<Position> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                blocking(move || file::identify(&path, &position)).await
            }
            Self::Mysql(server) => Ok(server.log(&position).await?.1),
        }
    }

    /// Whether the source is a file that has been replaced since this position was read.
    pub(super) async fn was_replaced(&self, position: Position) -> bool {
        matches!(self, Self::File(_)) && matches!(self.identify(position).await, Err(WorkerError::Lasting(_)))
    }

    /// Starts to read after `from`. `skip`: the position of a transaction that is left out if it cannot be copied.
    pub(super) fn read(&self, from: Position, skip: Option<String>) -> Reader {
        match self {
            Self::File(path) => Reader::new(|sender| file::follow(path.clone(), from, true, sender)),
            Self::Mysql(server) => Reader::new(|sender| binlog::follow(server.clone(), from, skip, sender)),
        }
    }

    /// Copies all that the source has to this worker's disk, unless that was done.
    pub(super) async fn dump(&self, to: PathBuf) -> Outcome {
        let Self::File(source) = self else {
            return Err(WorkerError::Lasting(
                "this worker loads no tables: use task-mode incremental".to_owned(),
            ));
        };

        // A dump gets its name only when it is whole.
        if to.exists() {
            return Ok(());
        }

        let source = source.clone();
        let partial = partial(&to);
        let copy = partial.clone();
        blocking(move || {
            let mut from = file::open(&source)?;
            // A copy that was given up may still be running. Unlinking leaves it its own file, so that it cannot write into this
            // one.
            let _absent = fs::remove_file(&copy);
            let mut file = File::create_new(&copy).map_err(about(&copy))?;
            io::copy(&mut from, &mut file).and_then(|_| file.sync_all()).map_err(about(&copy))
        })
        .await?;

        fs::rename(&partial, &to).map_err(about(&to))
    }
}
