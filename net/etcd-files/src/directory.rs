//! The data directory of a stopped member of etcd.
//!
//! ```text
//! member/snap/db                     the database
//! member/snap/TERM-INDEX.snap        the members at that entry
//! member/snap/INDEX.snap.db          a leader's database that was received, and is not in place yet
//! member/wal/NUMBER-INDEX.wal        the log
//! ```

pub use crate::members::Member;

use crate::{
    bolt::Reader,
    database,
    error::{Checked, Error, Problem},
    log::{Entry, Log},
    members::{self, Members},
    replay::{self, Replay},
    source::Source,
};
use bytes::Bytes;
use quorate_core::{
    contract::LogPosition,
    state::State,
    types::{Index, Term},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
};

/// Where a member keeps its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    snapshots: PathBuf,
    log: PathBuf,
}

/// What a member has when its whole log is applied.
///
/// The last entries may not be committed. The member whose log ends at the highest position of all could be elected, and would
/// commit them; so its content has every committed write, and is one that the cluster could have come to.
#[derive(Debug)]
#[non_exhaustive]
pub struct Content {
    /// The id of the cluster.
    pub cluster: u64,
    /// The id of this member.
    pub member: u64,
    /// All members, by their ids.
    pub members: BTreeMap<u64, Member>,
    /// The last entry of the log.
    pub last: LogPosition,
    /// How many entries the database did not include.
    pub replayed: usize,
    /// The keys with their history, leases, users and roles.
    pub state: State,
    /// The same at the last entry that this member knows to be committed.
    pub committed: State,
    /// See [`Directory::fingerprint`].
    pub fingerprint: u64,
}

/// What a database says about the log.
#[derive(Default)]
struct Included {
    /// The last entry that it includes.
    index: u64,
    /// All members that were ever added.
    members: BTreeSet<u64>,
}

impl Directory {
    /// The files for etcd's settings `--data-dir` and `--wal-dir`.
    #[must_use]
    pub fn new(data_dir: &Path, wal_dir: Option<&Path>) -> Self {
        let member = data_dir.join("member");
        Self {
            snapshots: member.join("snap"),
            log: wal_dir.map_or_else(|| member.join("wal"), Path::to_owned),
        }
    }

    /// Whether there is a database. One that cannot be looked at counts, so that reading it reports why.
    #[must_use]
    pub fn has_database(&self) -> bool {
        !matches!(self.database().try_exists(), Ok(false))
    }

    /// Whether there is a log.
    #[must_use]
    pub fn has_log(&self) -> bool {
        self.log_files().is_ok_and(|files| !files.is_empty())
    }

    /// A number that differs once etcd has run on these files again. A copy of them has the same.
    ///
    /// # Errors
    /// The database is in use, or cannot be read.
    pub fn fingerprint(&self) -> Result<u64, Error> {
        let path = self.database();
        let file = open_locked(&path)?;
        about(&path, || Ok(Reader::open(&file)?.fingerprint()))
    }

    /// Reads the database and the log.
    ///
    /// # Errors
    /// A file is in use, missing, cut short or damaged, or holds what Quorate cannot keep.
    pub fn read(&self) -> Result<Content, Error> {
        // The lock is held to the end: no etcd starts meanwhile.
        let mut path = self.database();
        let file = open_locked(&path)?;
        let mut database = about(&path, || Reader::open(&file))?;
        let fingerprint = database.fingerprint();
        let mut applied = about(&path, || database::applied_index(&database))?;

        let log = self.read_log(applied)?;

        // The member has stopped before it could put a leader's database in the place of its own.
        let received;
        if applied < log.snapshot.index {
            path = self.snapshots.join(format!("{:016x}.snap.db", log.snapshot.index));
            if !path.exists() {
                let what =
                    format!("it ends at entry {applied}, and the log begins after {}", log.snapshot.index);
                return Err(Problem::damaged(what).of(self.database().display()));
            }

            received = open_locked(&path)?;
            database = about(&path, || Reader::open(&received))?;
            applied = about(&path, || database::applied_index(&database))?.max(log.snapshot.index);
        }

        Ok(Content { fingerprint, ..self.content(&path, &database, applied, &log)? })
    }

    /// Reads what [`read`](Self::read) would find if a member that still runs were stopped in good order. Its database changes under
    /// a reader, so a `backup` of that member stands in for it. The keys are those of the backup.
    ///
    /// # Errors
    /// As `read`.
    pub fn read_while_running(&self, backup: &dyn Source) -> Result<Content, Error> {
        let path = self.database();
        let database = about(&path, || Reader::open(backup))?;

        let log = self.read_log(u64::MAX)?;
        self.content(&path, &database, log.last().index, &log)
    }

    /// Applies the entries after `applied` to the database at a path.
    fn content(&self, path: &Path, database: &Reader<'_>, applied: u64, log: &Log) -> Result<Content, Error> {
        let identity =
            log.identity.ok_or_else(|| Problem::damaged("it names no member").of(self.log.display()))?;
        let mut members = self.read_members(log)?;
        let included = Included { index: applied, members: about(path, || members::ever_added(database))? };
        let mut replay = about(path, || Replay::new(database))?;

        let mut committed = None;
        for entry in &log.entries {
            if entry.index > log.commit {
                committed.get_or_insert_with(|| replay.state().clone());
            }
            let place = || format!("{} at entry {}", self.log.display(), entry.index);
            apply(entry, &included, &mut members, &mut replay).map_err(|problem| problem.of(place()))?;
        }

        // A leader may apply an entry before its own log has it.
        let last = log.last();
        Ok(Content {
            cluster: identity.cluster,
            member: identity.member,
            members: members.by_id,
            last: LogPosition { term: Term(last.term), index: Index(last.index.max(applied)) },
            replayed: log.entries.iter().filter(|entry| entry.index > applied).count(),
            committed: committed.unwrap_or_else(|| replay.state().clone()),
            state: about(path, || replay.finish())?,
            fingerprint: database.fingerprint(),
        })
    }

    /// The path of the database.
    #[must_use]
    pub fn database(&self) -> PathBuf {
        self.snapshots.join("db")
    }

    /// The files of the log, in order.
    fn log_files(&self) -> Checked<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.log)? {
            files.extend(Some(entry?.path()).filter(|path| path.extension().is_some_and(|it| it == "wal")));
        }
        files.sort();
        Ok(files)
    }

    /// Reads the log, without the data of those requests that the database includes.
    fn read_log(&self, applied: u64) -> Result<Log, Error> {
        // A restore without `--wal-dir` has left the old cluster's log there, whose entries would be applied to its data.
        let usual = Self { log: self.snapshots.with_file_name("wal"), ..self.clone() };
        if usual.has_log() && fs::canonicalize(&usual.log).ok() != fs::canonicalize(&self.log).ok() {
            let what = format!(
                "a log, and --wal-dir is {}: give the one that belongs to this data",
                self.log.display()
            );
            return Err(Problem::Unsupported(what).of(usual.log.display()));
        }

        let trim = |entry: &mut Entry| {
            if entry.kind == Entry::REQUEST && entry.index <= applied && !replay::sets_v2_key(&entry.data) {
                entry.data = Bytes::new();
            }
        };

        let mut log = Log::default();
        let files = about(&self.log, || self.log_files())?;
        for path in &files {
            about(path, || log.read_file(&File::open(path)?, files.last() == Some(path), trim))?;
        }

        about(&self.log, || log.check())?;
        Ok(log)
    }

    /// The members before the first entry of the log.
    fn read_members(&self, log: &Log) -> Result<Members, Error> {
        if log.snapshot.index == 0 {
            return Ok(Members::default());
        }

        let path = self.snapshots.join(members::snapshot_name(log.snapshot));
        about(&path, || Members::of_snapshot(fs::read(&path)?.into()))
    }
}

/// For the fuzzer: applies the only file of a log to a database.
#[doc(hidden)]
pub fn replay_log(database: &dyn Source, file: &dyn Source) -> Checked<State> {
    let mut log = Log::default();
    log.read_file(file, true, |_| ())?;
    log.check()?;

    let mut members = Members::default();
    let mut replay = Replay::new(&Reader::open(database)?)?;
    log.entries.iter().try_for_each(|entry| apply(entry, &Included::default(), &mut members, &mut replay))?;
    replay.finish()
}

/// For the fuzzer: applies the data of entries to a database.
#[doc(hidden)]
pub fn replay_requests<'data>(
    database: &dyn Source,
    mut requests: impl Iterator<Item = &'data [u8]>,
) -> Checked<State> {
    let mut replay = Replay::new(&Reader::open(database)?)?;
    requests.try_for_each(|data| replay.apply(&Bytes::copy_from_slice(data)))?;
    replay.finish()
}

/// Applies an entry to the members, or to the state unless the database includes it.
fn apply(entry: &Entry, included: &Included, members: &mut Members, replay: &mut Replay) -> Checked<()> {
    match entry.kind {
        Entry::MEMBER_CHANGE => members.apply(entry.data.clone(), &included.members),
        Entry::REQUEST if replay::sets_v2_key(&entry.data) => Err(members::v2_keys()),
        Entry::REQUEST if entry.index <= included.index => Ok(()),
        Entry::REQUEST => replay.apply(&entry.data),
        kind => Err(Problem::damaged(format!("it is of the kind {kind}, which etcd does not write"))),
    }
}

/// Opens a database for reading, with the lock that bbolt's own readers take.
fn open_locked(path: &Path) -> Result<File, Error> {
    about(path, || {
        let file = File::open(path)?;
        match file.try_lock_shared() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(Problem::InUse),
            Err(TryLockError::Error(error)) => Err(error.into()),
        }
    })
}

/// Names a file in the problem of some work on it.
fn about<T>(path: &Path, work: impl FnOnce() -> Checked<T>) -> Result<T, Error> {
    work().map_err(|problem| problem.of(path.display()))
}
