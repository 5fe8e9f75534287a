//! Inspects the data directory of a stopped master: dumps and checks its log, and cuts off interrupted writes.

use super::{
    batch::Record,
    begun::{self, TailRecords},
    choice::begin,
    disk::Disk,
    error::{DiskError, OpenError},
    identity::{FORMAT, Identity},
    own::identity,
    record::{Corruption, ReadError},
    recovery::{Recovery, Torn, checked, recover},
    scan::Scan,
    segment::{SEGMENT_HEADER_BYTES, SegmentHeader, file_name, parse_file_name, segment_other_format},
    snapshots::SnapshotStore,
    survivor::{self, SurvivorError},
    values::Listed,
};
use bytes::Bytes;
use quorate_core::{
    contract::{HardState, LogPosition},
    types::{Index, NodeId, Term},
};
use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

/// One line of a dump: a record, or one of its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The file.
    pub file: String,
    /// The record's offset in the file, in bytes.
    pub offset: u64,
    /// The size in the file, in bytes; for an entry, the size of its data.
    pub size: u64,
    /// The kind of the line.
    pub kind: &'static str,
    /// The index: of an entry, or at which the log starts or ends according to the record.
    pub index: Option<Index>,
    /// Its term.
    pub term: Option<Term>,
    /// The remaining fields, as text.
    pub text: String,
    /// The data of an entry.
    pub data: Option<Bytes>,
}

impl Line {
    fn new(file: &str, offset: u64, size: u64, kind: &'static str, text: String) -> Self {
        Self { file: file.to_owned(), offset, size, kind, index: None, term: None, text, data: None }
    }

    fn at(self, at: LogPosition) -> Self {
        Self { index: Some(at.index), term: Some(at.term), ..self }
    }
}

/// Passes every record of every segment to `each`, in the order of the files, including records that are out of date.
/// Damage ends a file, but not the dump. With `only`, passes just the entries of these indexes.
///
/// # Errors
/// The directory is not a master's, an error of the disk, or an error of `each`.
pub fn dump<E: From<OpenError>>(
    disk: &dyn Disk,
    only: Option<RangeInclusive<Index>>,
    mut each: impl FnMut(Line) -> Result<(), E>,
) -> Result<(), E> {
    identity(disk)?;
    let failed = |error: DiskError| E::from(OpenError::Disk(error));

    for name in disk.list().map_err(failed)? {
        let Some(sequence) = parse_file_name(&name) else { continue };
        let read = |offset, length| disk.read(&name, offset, length);
        let begin = read(0, SEGMENT_HEADER_BYTES).map_err(failed)?;
        if let Some(found) = segment_other_format(&begin) {
            let directory = disk.location();
            let file = file_name(sequence);
            return Err(OpenError::OtherFormat { directory, file, found, known: FORMAT }.into());
        }

        let mut lines = Lines { file: &name, only: only.as_ref(), each: &mut each };
        let scan = Scan::begin(read, disk.size(&name).map_err(failed)?);
        let ended = match scan {
            Ok(scan) => lines.segment(scan)?,
            Err(_) if begin.iter().all(|&byte| byte == 0) => {
                let text = "made ready, and not begun".to_owned();
                lines.tell(Line::new(&name, 0, SEGMENT_HEADER_BYTES as u64, "ready", text))?;
                continue;
            }
            Err(error) => Err(error),
        };

        match ended {
            Ok(()) => {}
            Err(ReadError::Disk(error)) => return Err(failed(error)),
            Err(ReadError::Flaw(Corruption { offset, what, .. })) => {
                lines.tell(Line::new(
                    &name,
                    offset,
                    0,
                    "end",
                    format!("nothing whole from here on: {what}"),
                ))?;
            }
        }
    }
    Ok(())
}

/// Turns the records of one file into the lines of a dump.
struct Lines<'dump, F> {
    file: &'dump str,
    only: Option<&'dump RangeInclusive<Index>>,
    each: &'dump mut F,
}

impl<E, F: FnMut(Line) -> Result<(), E>> Lines<'_, F> {
    /// Passes a line on, unless `only` excludes it.
    fn tell(&mut self, line: Line) -> Result<(), E> {
        match (self.only, line.index) {
            (None, _) => (self.each)(line),
            (Some(only), Some(index)) if line.kind == "entry" && only.contains(&index) => (self.each)(line),
            _ => Ok(()),
        }
    }

    /// Dumps one segment. The outer error is the callback's; the inner one says why the file cannot be read further.
    fn segment(&mut self, mut scan: Scan<impl super::scan::Source>) -> Result<Result<(), ReadError>, E> {
        let SegmentHeader { sequence, first, previous, recycled, .. } = *scan.header();
        let text = format!(
            "segment {sequence} from entry {first}, behind segment {} byte {}{}",
            previous.sequence,
            previous.offset,
            if recycled { ", in a file that was another one" } else { "" }
        );
        self.tell(Line::new(self.file, 0, SEGMENT_HEADER_BYTES as u64, "segment", text))?;

        loop {
            let batch = match scan.next_batch() {
                Ok(Some(batch)) => batch,
                Ok(None) => break,
                Err(error) => return Ok(Err(error)),
            };

            let text = format!("{} records, durable before: {}", batch.records, batch.watermark);
            self.tell(Line::new(self.file, batch.offset, batch.end - batch.offset, "batch", text))?;
            for found in scan.records(&batch) {
                match found {
                    Ok(found) => self.record(found.offset, found.length as u64, found.record)?,
                    Err(corruption) => return Ok(Err(corruption.into())),
                }
            }
        }

        if scan.sealed() {
            let seen = scan.seen();
            let text = format!("entries {} to {}, {} records", seen.lowest, seen.highest, seen.records);
            let size = super::batch::FOOTER_BYTES as u64;
            self.tell(Line::new(self.file, scan.end().offset - size, size, "footer", text))?;
        }
        Ok(Ok(()))
    }

    fn record(
        &mut self,
        offset: u64,
        size: u64,
        record: Record<super::batch::EntriesIn<'_>>,
    ) -> Result<(), E> {
        let line = |kind, text| Line::new(self.file, offset, size, kind, text);
        let hard = |hard: HardState| {
            let vote = hard.vote.map_or_else(|| "nobody".to_owned(), |node| node.to_string());
            format!("term {}, vote for {vote}, committed {}", hard.term, hard.commit)
        };

        let line = match record {
            Record::Entries(entries) => {
                for entry in entries.flatten() {
                    let bytes = entry.data.len() as u64;
                    let line =
                        Line::new(self.file, offset, bytes, "entry", String::new()).at(entry.position());
                    self.tell(Line { data: Some(entry.data), ..line })?;
                }
                return Ok(());
            }
            Record::HardState(state) => Line { term: Some(state.term), ..line("hard-state", hard(state)) },
            Record::Voters(voters) => {
                let text: Vec<_> = voters.iter().map(|(node, storage)| format!("{node}={storage}")).collect();
                line("voters", text.join(" "))
            }
            Record::LogStart { at, dropped } => {
                let text = if dropped {
                    "the log begins behind it, and holds nothing"
                } else {
                    "the log begins behind it"
                };
                line("log-start", text.to_owned()).at(at)
            }
            Record::Checkpoint(checkpoint) => {
                let start = checkpoint.start.index;
                let state = hard(checkpoint.hard_state);
                let text = format!("{state}, log begins behind {start}, {} voters", checkpoint.voters.len());
                line("checkpoint", text).at(checkpoint.end)
            }
        };
        self.tell(line)
    }
}

/// The result of reading a whole snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotReport {
    /// The last entry that it includes.
    pub at: LogPosition,
    /// The hash of the state, as stored in it.
    pub hash: Option<u128>,
    /// The damage in it, or in one of its value files.
    pub damage: Option<String>,
}

/// The content of a data directory, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The owner of the directory.
    pub identity: Identity,
    /// The newest hard state.
    pub hard_state: HardState,
    /// The position before the log's first entry, and that of its last entry.
    pub log: (LogPosition, LogPosition),
    /// The names of the files from which the log was read.
    pub segments: Vec<String>,
    /// Interrupted writes, which are harmless.
    pub torn: Vec<Torn>,
    /// The snapshots, the oldest first.
    pub snapshots: Vec<SnapshotReport>,
}

impl Report {
    /// The damage of the first damaged snapshot.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.snapshots.iter().find_map(|snapshot| snapshot.damage.as_deref())
    }
}

/// Reads and checks the log of a master's directory.
fn read(disk: &Arc<dyn Disk>) -> Result<(Identity, Recovery), OpenError> {
    let identity = identity(&**disk)?;
    let recovery = recover(&**disk, identity)?;
    Ok((identity, checked(&SnapshotStore::new(Arc::clone(disk), identity), recovery)?))
}

/// Reads everything in a data directory, as [`Storage::open`](super::Storage::open) does, but changes nothing. A damaged
/// snapshot is no error if a server could start without it.
///
/// # Errors
/// Like [`Storage::open`](super::Storage::open). `NotFound` for a directory without a file `identity`.
pub fn verify(disk: Arc<dyn Disk>) -> Result<Report, OpenError> {
    let identity = identity(&*disk)?;
    let store = SnapshotStore::new(disk, identity);

    let mut checked = BTreeMap::new();
    let (recovery, _) = begin(&store, |store, at| {
        let hash = store.check_for_start(at);
        checked.insert(at, hash.clone());
        hash.map(Some)
    })?;

    // Checkpoints share most of their value files, so each is read once.
    let mut files = BTreeMap::new();
    let mut check_values = |at| {
        let check =
            |listed: &Listed| files.entry(listed.number()).or_insert_with(|| listed.check_all()).clone();
        store.value_files(at)?.iter().try_for_each(check)
    };

    let mut snapshots = Vec::new();
    for at in store.list()? {
        let (hash, damage) = match checked.remove(&at).unwrap_or_else(|| store.check_for_start(at)) {
            Ok(hash) => (hash, check_values(at).err()),
            Err(error) => (None, Some(error)),
        };
        snapshots.push(SnapshotReport { at, hash, damage: damage.map(|error| error.to_string()) });
    }

    let shape = &recovery.content.shape;
    Ok(Report {
        identity,
        hard_state: recovery.content.hard_state,
        log: (shape.start, shape.last()),
        segments: recovery.segments.iter().map(|kept| file_name(kept.sequence)).collect(),
        torn: recovery.torn,
        snapshots,
    })
}

/// Cuts off the remains of interrupted writes, which a start would skip. With `dry_run`, only returns where they are.
///
/// # Errors
/// Damage, which this does not repair; or an error of the disk.
pub fn repair(disk: &Arc<dyn Disk>, dry_run: bool) -> Result<Vec<Torn>, OpenError> {
    let (identity, recovery) = read(disk)?;
    if dry_run {
        return Ok(recovery.torn);
    }

    TailRecords { disk: &**disk, storage: identity.storage }.preserve_verdict(recovery.readable_end())?;
    for Torn { file, offset } in &recovery.torn {
        if *offset == 0 {
            disk.remove(file)?;
        } else {
            disk.truncate(file, *offset)?;
            disk.sync(file)?;
        }
    }
    disk.sync_dir()?;
    Ok(recovery.torn)
}

/// Declares that an uncertain end of the log was a torn write, so that its master votes again. If it was
/// corruption, acknowledged writes may be lost. Returns whether it was uncertain; `dry_run` changes nothing.
///
/// # Errors
/// Like [`repair`].
pub fn assume_torn(disk: &Arc<dyn Disk>, dry_run: bool) -> Result<bool, OpenError> {
    let (identity, recovery) = read(disk)?;
    let tail = TailRecords { disk: &**disk, storage: identity.storage };
    let is_uncertain = tail.is_uncertain(recovery.readable_end())?;

    if is_uncertain && !dry_run {
        repair(disk, false)?;
        tail.trust()?;
    }
    Ok(is_uncertain)
}

/// What is lost when a log continues without its newest file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The newest file of the log, which is missing.
    pub file: String,
    /// The last entry that is left; everything after it is lost.
    pub last: LogPosition,
}

/// Why a log must not continue without its newest file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LossError {
    /// The rest of the log cannot be read either.
    #[error(transparent)]
    Survivor(#[from] SurvivorError),
    /// There are other members. They have the lost data, and may rely on a vote that was in it.
    #[error(
        "this master is not the whole cluster: member {other} is of it, and holds what is lost here; move the directory away and \
         replace the member: `quorate member replace {node}`"
    )]
    Members {
        /// The node that owns the directory.
        node: NodeId,
        /// Another member.
        other: NodeId,
    },
}

/// Lets the log end before its newest file, which is missing. Only allowed for a master that is the whole cluster. With `dry_run`,
/// only returns what would be lost. `None`: nothing is missing.
///
/// Any master may give up a corrupt end of that file, because it keeps its vote and then has an uncertain tail.
///
/// # Errors
/// There are other members; the rest of the log is damaged; or an error of the disk.
pub fn accept_loss(disk: &Arc<dyn Disk>, dry_run: bool) -> Result<Option<Loss>, LossError> {
    let failed = |error: OpenError| LossError::Survivor(error.into());
    let file = match read(disk) {
        Ok(_) => return Ok(None),
        Err(OpenError::Lost { file, .. }) => file,
        Err(error) => return Err(failed(error)),
    };

    let identity = identity(&**disk).map_err(failed)?;
    let recovery = recover(&**disk, identity).map_err(failed)?;
    if let Some(log) = recovery.as_ref().filter(|log| file_name(log.end.sequence) == file) {
        if !dry_run {
            let tail = TailRecords { disk: &**disk, storage: identity.storage };
            tail.accept_loss().map_err(|error| failed(error.into()))?;
        }
        return Ok(Some(Loss { file, last: log.content.shape.last() }));
    }

    let store = SnapshotStore::new(Arc::clone(disk), identity).accepting_loss();
    let held = survivor::examine_beside(&store)?.held;

    let node = identity.node;
    let others = match held.state.members() {
        Some(members) => members.record().members.iter().map(|member| NodeId(member.id)).collect(),
        // The log ends before the first record of the members, so the founding voters are the members.
        None => recovery.map_or_else(Vec::new, |found| found.content.voters.into_keys().collect()),
    };
    if let Some(other) = others.into_iter().find(|other| *other != node) {
        return Err(LossError::Members { node, other });
    }

    if !dry_run {
        let removed = disk.remove(begun::FILE).and_then(|()| disk.sync_dir());
        removed.map_err(|error| failed(error.into()))?;
    }
    Ok(Some(Loss { file, last: held.last }))
}
