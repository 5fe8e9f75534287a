//! Runs the relays and the subtasks of a worker. Those into a directory are here; `database` has those into a database.

use crate::{
    OpenError, Outcome, POLL, UnitOutcome, about, binlog, blocking,
    config::{self, GTID_NEEDS_DATABASE},
    database, order,
    relay::{self, RelayLog},
    shared_directory::SharedDirectory,
    upstream::{self, Reader, Upstream},
};
use quorate_migration::task::Order;
use quorate_net::{
    agent::remove_tree,
    rt::lock,
    worker::{Position, Record, SkippableMigration, Target, TargetKind, Unit, UnitError, WorkerError},
};
use quorate_proto::{v1 as pb, v2};
use std::{
    fs::{self, DirBuilder, File},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The folder of dumps and relay logs in the data directory. The worker may delete anything in it.
const OWN: &str = "quorate-worker";

/// Runs the relays and the subtasks that the cluster assigns to this worker.
pub(crate) struct Copier {
    shared: PathBuf,
    own: PathBuf,
    relay_bytes: u64,
    /// The open relay log, with the name of its folder.
    relay: Mutex<Option<(String, Arc<Mutex<RelayLog>>)>>,
    /// Keeps other workers out of `own`.
    _lock: File,
}

/// Runs `work`, or returns `None` if the unit is told to stop first. Only for work that writes nothing, since it is dropped.
async fn unless_stopped<T, E>(unit: &Unit, work: impl Future<Output = Result<T, E>>) -> Result<Option<T>, E> {
    tokio::select! {
        biased;
        () = unit.stopped() => Ok(None),
        done = work => done.map(Some),
    }
}

/// Reports the position of a unit, in the form with which the `at` of an order is compared. `text` is for people.
async fn report(unit: &Unit, position: &Position, text: String, loaded: bool) {
    let mut measured = v2::Progress::default();
    measured.position = position.to_string();
    unit.report(measured, text, loaded).await;
}

fn relay_name(source: &pb::Source) -> String {
    format!("relay-{}-{}", source.name(), source.version)
}

fn dump_name(subtask: &pb::Subtask) -> String {
    format!("dump-{}-{}", subtask.source, subtask.serial)
}

impl Copier {
    /// # Errors
    /// A directory cannot be used, or another worker has it.
    pub(crate) fn new(shared: &Path, data: &Path, relay_bytes: u64) -> Result<Self, OpenError> {
        fs::read_dir(shared).map_err(OpenError::SharedDirectory)?;

        let own = data.join(OWN);
        let opened =
            DirBuilder::new().recursive(true).mode(0o700).create(&own).and_then(|()| File::open(&own));
        let folder = opened.map_err(OpenError::DataDirectory)?;
        folder.try_lock().map_err(|_| OpenError::DataDirectoryInUse)?;

        Ok(Self { shared: shared.to_owned(), own, relay_bytes, relay: Mutex::new(None), _lock: folder })
    }

    /// Copies the source into the relay log until the unit is told to stop.
    async fn relay(&self, unit: &Unit, upstream: &Upstream) -> Outcome {
        let name = relay_name(&unit.work.source);
        let folder = self.own.join(&name);
        let bytes = self.relay_bytes;

        // Subtasks may be reading a log that is open, so it is not opened a second time.
        let log = if let Some(log) = self.relay_log(&unit.work.source) {
            log
        } else {
            let opened = blocking(move || RelayLog::open(folder, bytes));
            let Some(log) = unless_stopped(unit, opened).await? else { return Ok(()) };
            Arc::new(Mutex::new(log))
        };
        *lock(&self.relay) = Some((name, Arc::clone(&log)));

        let relayed = async {
            let end = lock(&log).end().cloned();
            let mut at = match end {
                Some(end) => end,
                None => upstream.beginning("").await?,
            };
            let mut reader = upstream.read(at.clone(), None);
            let mut records = vec![Record { end: at.clone(), bytes: Vec::new() }];
            loop {
                let log = Arc::clone(&log);
                at = blocking(move || lock(&log).append(records)).await?.unwrap_or(at);
                report(unit, &at, at.to_string(), false).await;
                // Orders are for subtasks, each of which meets the same transaction in the source.
                records = reader.next().await.map_err(UnitError::into_released)?;
            }
        };

        lock(&log).is_fed = true;
        let ended: Outcome<Option<()>> = unless_stopped(unit, relayed).await;
        lock(&log).is_fed = false;
        ended.map(drop)
    }

    /// The relay log of this version of the source, if it is open.
    fn relay_log(&self, source: &pb::Source) -> Option<Arc<Mutex<RelayLog>>> {
        lock(&self.relay).clone().filter(|(name, _)| *name == relay_name(source)).map(|(_, log)| log)
    }

    /// Runs a subtask: claims its target, obeys an order to skip, loads the dump if there is one, and then follows the source.
    ///
    /// Told to stop, it returns `Ok` from its next wait. The target has its position, so a later run goes on from there.
    async fn subtask(&self, unit: &Unit, upstream: &Upstream, subtask: &pb::Subtask) -> UnitOutcome {
        if matches!(upstream, Upstream::Mysql(server) if server.enable_gtid) {
            return Err(WorkerError::Lasting(GTID_NEEDS_DATABASE.to_owned()).into());
        }
        config::check_for_directory(subtask)?;
        let order = order::last(unit.order(), subtask)?;

        let dump = self.own.join(dump_name(subtask));
        if subtask.is_loading() && unless_stopped(unit, upstream.dump(dump.clone())).await?.is_none() {
            return Ok(());
        }

        let mut target = Target::new(SharedDirectory, &self.shared, subtask, unit);
        let beginning = async {
            if target.is_claimed().await {
                Ok(Position::default())
            } else {
                upstream.beginning(&subtask.from).await
            }
        };
        let Some(beginning) = unless_stopped(unit, beginning).await? else { return Ok(()) };
        target.claim(beginning).await?;

        let order =
            order.filter(|order| order.at == target.position().to_string() && !target.has_obeyed(order.id));
        if let Some(order @ Order { at, to: Some(to), .. }) = &order {
            // If `to` is wrong, the operator needs the position for a better order, also from a worker that has just begun.
            report(unit, &target.position(), at.clone(), false).await;
            let Some(end) = unless_stopped(unit, upstream.beginning(to)).await? else { return Ok(()) };
            tracing::warn!(from = at, to, "{} goes on elsewhere, as an operator has said", unit.work);
            let bytes = if end.log.is_empty() {
                Vec::new()
            } else {
                binlog::skipped(at, to, "an operator has said so")
            };
            target.jump(Record { end, bytes }, order.id).await?;
        }

        if subtask.is_loading() {
            let size = fs::metadata(&dump).map_err(about(&dump))?.len();
            let mut reader = Reader::of_dump(dump, target.position());
            while target.position().offset < size {
                report(unit, &target.position(), format!("{} of {size}", target.position()), false).await;
                let Some(records) = unless_stopped(unit, reader.next()).await? else { return Ok(()) };
                target.append(records).await?;
            }
        }

        // An order that has moved the position is done, even if the place in another log has the same name.
        let skip = order.filter(|order| order.to.is_none()).map(|order| order.at);
        let mut state = ReadState { skip, ..ReadState::default() };
        loop {
            report(unit, &target.position(), target.position().to_string(), true).await;

            // A full copy ends with its dump.
            if subtask.mode() == pb::TaskMode::Full {
                return Ok(());
            }
            let Some(records) =
                unless_stopped(unit, self.next(unit, upstream, &target.position(), &mut state)).await?
            else {
                return Ok(());
            };
            target.append(records).await?;
        }
    }

    /// Reads the records after a position: from the relay log if that has them or is about to, and otherwise from the source.
    async fn next(
        &self,
        unit: &Unit,
        upstream: &Upstream,
        after: &Position,
        state: &mut ReadState,
    ) -> UnitOutcome<Vec<Record>> {
        loop {
            if let Some(log) = self.relay_log(&unit.work.source)
                && (state.cursor.is_some() || has_same_file(upstream, &log, after).await)
            {
                let position = after.clone();
                let cursor = state.cursor.take();
                if let Some((records, cursor)) = blocking(move || lock(&log).read(&position, cursor)).await? {
                    state.reader = None;
                    state.cursor = Some(cursor);

                    if !records.is_empty() {
                        return Ok(records);
                    }

                    // The relay is about to bring more, which spares the source a second reader.
                    tokio::time::sleep(POLL).await;
                    continue;
                }
            }

            return state
                .reader
                .get_or_insert_with(|| upstream.read(after.clone(), state.skip.clone()))
                .next()
                .await;
        }
    }
}

/// Whether the relay log and the subtask have read the same file. If it was replaced after either read from it, their offsets do
/// not mean the same.
async fn has_same_file(upstream: &Upstream, log: &Mutex<RelayLog>, after: &Position) -> bool {
    // An empty log has read nothing that could have been replaced.
    let end = lock(log).end().cloned().unwrap_or_default();
    !upstream.was_replaced(end).await && !upstream.was_replaced(after.clone()).await
}

/// Where a subtask reads: the source, or the relay log.
#[derive(Default)]
struct ReadState {
    /// The position of a transaction that is left out if it cannot be copied.
    skip: Option<String>,
    reader: Option<Reader>,
    cursor: Option<relay::Cursor>,
}

impl SkippableMigration for Copier {
    async fn run(&self, unit: Unit) -> UnitOutcome {
        let upstream = Upstream::of(&unit.work, &self.shared)?;
        let Some(subtask) = &unit.work.subtask else { return Ok(self.relay(&unit, &upstream).await?) };

        match TargetKind::of(subtask) {
            TargetKind::Directory => self.subtask(&unit, &upstream, subtask).await,
            TargetKind::Database => database::run(&unit, upstream, subtask).await,
            _ => {
                let why = "its target is no directory and no database: that needs a worker of your own";
                Err(WorkerError::Lasting(why.to_owned()).into())
            }
        }
    }

    /// Closes the relay log, and removes the dumps and relay logs, that the assignment no longer needs.
    fn assigned(&self, assignment: &pb::WorkerAssignment) {
        let relay = assignment.source.as_deref().filter(|_| assignment.relay != 0).map(relay_name);
        lock(&self.relay).take_if(|(name, _)| relay.as_ref() != Some(name));

        let loads = assignment.subtasks.iter().flat_map(|it| &it.subtask).filter(|it| it.is_loading());
        let kept: Vec<_> = loads.map(dump_name).chain(relay).map(|name| self.own.join(name)).collect();
        let is_kept = |path: &PathBuf| kept.iter().any(|it| path == it || *path == upstream::partial(it));
        let stale: Vec<_> = fs::read_dir(&self.own)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
            .filter(|it| !is_kept(it))
            .collect();

        tokio::task::spawn_blocking(move || {
            for path in stale {
                // A dump is a file, and a relay log a folder.
                if fs::remove_file(&path).is_ok() {
                    continue;
                }
                for left in remove_tree(&path) {
                    tracing::warn!("not removed: {left}");
                }
            }
        });
    }
}
