//! `quorate wal`: inspects and repairs the data directory of a stopped master.

use crate::{
    cluster::storage::{
        Disk, FileDisk, OpenError, Report,
        disk::read_all,
        inspect::{self, Line, Loss, LossError},
        recovery::Torn,
        scan::decode_segment,
        survivor::SurvivorError,
    },
    failure::Failure,
    output::{self, Format, records::hex},
};
use clap::{Args, Subcommand};
use quorate_core::{codec, level::FEATURE_LEVEL, types::Index};
use serde_json::{Value, json};
use std::{path::PathBuf, sync::Arc};

const EXAMPLES: &str = "\
Stop the master first. A running master locks its data directory.

Examples:
  Check a data directory for corruption:
    quorate wal verify --data-dir ./master-1
  Print log entries 100 to 120:
    quorate wal dump --data-dir ./master-1 --from 100 --to 120
  Show the torn write that a crash left at the end of the log, and then truncate it:
    quorate wal repair --data-dir ./master-1 --dry-run
    quorate wal repair --data-dir ./master-1
  Let a single-member cluster continue after losing its newest log file:
    quorate wal repair --data-dir ./master-1 --accept-loss
  After a power loss, let a master vote without waiting for a voter that is permanently lost:
    quorate wal repair --data-dir ./master-1 --assume-torn

Exit codes of verify and repair:
  0  The directory is intact, or has only a torn write that the master skips at startup
  1  The directory is corrupt, is in use, or is not a master's data directory";

/// The subcommands of `quorate wal`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum WalCommand {
    /// Print the records of the write-ahead log, one per line
    #[command(after_help = EXAMPLES)]
    Dump(DumpArgs),
    /// Check the log and snapshots for corruption and torn (partly completed) writes
    #[command(after_help = EXAMPLES)]
    Verify(Place),
    /// Remove a torn (partly completed) write from the end of the log. By default, a corrupt log is left unchanged
    #[command(after_help = EXAMPLES)]
    Repair(RepairArgs),
}

/// The data directory to inspect.
#[derive(Debug, Args)]
pub(super) struct Place {
    /// Data directory of a stopped master
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

/// The arguments of `wal dump`.
#[derive(Debug, Args)]
pub(super) struct DumpArgs {
    #[command(flatten)]
    place: Place,
    /// Index of the first entry to print
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Index of the last entry to print
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
}

/// The arguments of `wal repair`.
#[derive(Debug, Args)]
pub(super) struct RepairArgs {
    #[command(flatten)]
    place: Place,
    /// Show what would be repaired, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Truncate the log if its end is corrupt, or let a single-member cluster continue after it has lost its newest log file. Acknowledged
    /// writes may be lost
    #[arg(long)]
    accept_loss: bool,
    /// Treat unreadable data at the end of the log as a torn write, so that this master can vote without waiting for all other voters. If that data was in fact a completed write that became corrupt, acknowledged writes may be lost
    #[arg(long, conflicts_with = "accept_loss")]
    assume_torn: bool,
}

impl WalCommand {
    pub(super) fn run(self, format: Format) -> Result<(), Failure> {
        match self {
            Self::Dump(args) => args.run(format),
            Self::Verify(place) => place.verify(format),
            Self::Repair(args) => args.run(format),
        }
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        let next = match &error {
            OpenError::Corrupt { .. } => {
                "a start rebuilds it while the other masters run; if that fails, move the directory away, then `quorate member replace ID`, and start \
                 the master with --join and an empty directory (`quorate etcd`: with --initial-cluster-state existing); it gets everything from the others"
            }
            OpenError::Locked { .. } => "stop the master that uses it, or look at a copy of it",
            _ => return Self::refused(error.to_string()),
        };
        Self::refused(error.to_string()).with_next(next)
    }
}

impl Place {
    fn open(&self) -> Result<Arc<dyn Disk>, Failure> {
        Ok(Arc::new(FileDisk::existing(&self.data_dir)?))
    }

    fn verify(&self, format: Format) -> Result<(), Failure> {
        let report = inspect::verify(self.open()?)?;
        print_report(&report, format)?;
        match report.damage() {
            None => Ok(()),
            Some(damage) => Err(Failure::refused(format!("a snapshot is damaged: {damage}")).with_next(
                "start the master: it begins with one that is whole, and with its log, and writes another one in the \
                     place of this one; it asks the other masters for damaged values",
            )),
        }
    }
}

impl DumpArgs {
    fn run(&self, format: Format) -> Result<(), Failure> {
        let from = self.from.unwrap_or(0);
        let to = self.to.unwrap_or(u64::MAX);
        if from > to {
            return Err(Failure::usage(format!(
                "--from is {from}, and --to is {to}: the first must not be the greater"
            )));
        }

        let all = self.from.is_none() && self.to.is_none();
        let only = (!all).then_some(Index(from)..=Index(to));
        let disk = self.place.open()?;
        inspect::dump(&*disk, only, |line| match format {
            Format::Json => output::line(&as_json(&line).to_string()),
            Format::Table => output::line(&as_text(&line)),
        })
    }
}

/// The name of the command in an entry. Its fields are left out: they hold users' values and statements.
fn command(line: &Line) -> Option<String> {
    let data = line.data.as_ref()?;
    if data.is_empty() {
        return Some("(first of a term)".to_owned());
    }

    let proposal = codec::decode_proposal(data, FEATURE_LEVEL);
    Some(proposal.map_or("(not known)", |proposal| proposal.command.name()).to_owned())
}

fn as_text(line: &Line) -> String {
    let Line { file, offset, size, kind, .. } = line;
    let index = line.index.map_or_else(|| "-".to_owned(), |index| index.to_string());
    let term = line.term.map_or_else(|| "-".to_owned(), |term| term.to_string());
    let rest = command(line).unwrap_or_else(|| line.text.clone());
    format!("{file}  offset {offset}  size {size}  {kind}  index {index}  term {term}  {rest}")
        .trim_end()
        .to_owned()
}

fn as_json(line: &Line) -> Value {
    json!({
        "file": line.file, "offset": line.offset, "size": line.size, "kind": line.kind,
        "index": line.index.map(|index| index.0), "term": line.term.map(|term| term.0),
        "command": command(line), "text": line.text,
    })
}

fn torn_json(torn: &[Torn]) -> Vec<Value> {
    torn.iter().map(|torn| json!({ "file": torn.file, "offset": torn.offset })).collect()
}

fn print_report(report: &Report, format: Format) -> Result<(), Failure> {
    let Report { identity, hard_state, log, segments, torn, snapshots } = report;
    let state = match report.damage() {
        Some(_) => "damaged",
        None if torn.is_empty() => "whole",
        None => "torn",
    };

    if format == Format::Json {
        let snapshots: Vec<Value> = snapshots
            .iter()
            .map(|snapshot| {
                json!({
                    "index": snapshot.at.index.0, "term": snapshot.at.term.0,
                    "hash": snapshot.hash.map(|hash| format!("{hash:032x}")), "damage": snapshot.damage,
                })
            })
            .collect();
        return output::json(&json!({
            "state": state, "cluster": hex(identity.cluster.0), "node": identity.node.0,
            "storage": hex(identity.storage.0), "format": identity.format, "term": hard_state.term.0,
            "vote": hard_state.vote.map(|node| node.0), "commit": hard_state.commit.0,
            "first": log.0.index.0 + 1, "last": log.1.index.0, "segments": segments,
            "torn": torn_json(torn), "snapshots": snapshots,
        }));
    }

    let mut lines = vec![
        format!("cluster {}, node {}, format {}", hex(identity.cluster.0), identity.node, identity.format),
        format!(
            "log: entries {} to {} in {} segments, term {}, committed {}",
            log.0.index.next(),
            log.1.index,
            segments.len(),
            hard_state.term,
            hard_state.commit
        ),
    ];

    for snapshot in snapshots {
        let hash = snapshot.hash.map_or_else(|| "none".to_owned(), |hash| format!("{hash:032x}"));
        let state = snapshot.damage.as_ref().map_or("whole", |_| "DAMAGED");
        lines.push(format!(
            "snapshot up to entry {} of term {}: {state}, state hash {hash}",
            snapshot.at.index, snapshot.at.term
        ));
    }

    lines.extend(torn.iter().map(|torn| {
        format!("torn tail: {} from byte {} on; a start passes over it", torn.file, torn.offset)
    }));
    lines.push(state.to_owned());
    output::line(&lines.join("\n"))
}

const REUSED_REVISIONS: &str = "the revisions of lost writes may be used again; to prevent that on a single-member cluster, \
    run `quorate recover --data-dir DIRECTORY --node ID --force-new-cluster --bump-revision 1000000000` after the repair, \
    and before you start the master";

fn accept_loss(disk: &Arc<dyn Disk>, dry_run: bool) -> Result<Option<Loss>, Failure> {
    inspect::accept_loss(disk, dry_run).map_err(|error| match error {
        LossError::Survivor(SurvivorError::Open(error)) => error.into(),
        other => Failure::refused(other.to_string()),
    })
}

fn assume_torn(disk: &Arc<dyn Disk>, dry_run: bool, format: Format) -> Result<(), Failure> {
    let was_uncertain = inspect::assume_torn(disk, dry_run)?;
    if format == Format::Json {
        return output::json(&json!({ "dry_run": dry_run, "assumed_torn": was_uncertain }));
    }

    output::line(match (was_uncertain, dry_run) {
        (false, _) => "the end of the log is not uncertain: nothing is changed",
        (true, true) => "the end of the log is uncertain, and would count as a torn write",
        (true, false) => "the end of the log now counts as a torn write: this master votes at its next start",
    })
}

/// Whether the log still continues into this file.
fn is_readable(disk: &dyn Disk, file: &str) -> bool {
    read_all(disk, file).is_ok_and(|bytes| decode_segment(&bytes).is_ok())
}

impl RepairArgs {
    fn run(&self, format: Format) -> Result<(), Failure> {
        let disk = self.place.open()?;
        if self.assume_torn {
            return assume_torn(&disk, self.dry_run, format);
        }
        let lost = if self.accept_loss { accept_loss(&disk, self.dry_run)? } else { None };

        if let Some(loss) = lost.as_ref().filter(|_| format == Format::Table) {
            let what = if self.dry_run { "would go on" } else { "goes on" };
            let (file, last) = (&loss.file, loss.last.index);
            output::line(&if is_readable(&*disk, file) {
                format!(
                    "{file} is corrupt at its end: the log {what} after entry {last}; later entries are lost unless \
                     another master has them"
                )
            } else {
                format!(
                    "{file} is gone: the log {what} behind entry {last}; whatever was written behind it is lost. Members that came \
                     behind it are not known here: if there are any, replace this master instead"
                )
            })?;
        }

        if lost.is_some() {
            output::note(REUSED_REVISIONS);
        }

        // After a dry run the log still cannot be opened, so nothing can be said about interrupted writes.
        let torn =
            if lost.is_some() && self.dry_run { Vec::new() } else { inspect::repair(&disk, self.dry_run)? };

        if format == Format::Json {
            let mut said = json!({ "dry_run": self.dry_run, "cut": torn_json(&torn) });
            if let Some(loss) = lost {
                said["lost"] = json!({ "file": loss.file, "last": loss.last.index.0 });
            }
            return output::json(&said);
        }

        if lost.is_some() && torn.is_empty() {
            return Ok(());
        }
        if torn.is_empty() {
            return output::line("there is nothing to cut off");
        }

        let what = if self.dry_run { "would cut" } else { "cut" };
        let text: Vec<String> = torn
            .iter()
            .map(|torn| match torn.offset {
                0 => format!("{what} off all of {}: it was not begun", torn.file),
                offset => format!("{what} off {} from byte {offset} on", torn.file),
            })
            .collect();
        output::line(&text.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::{
        command::{LogCommand, LogProposal},
        types::ClusterTime,
    };
    use quorate_proto::message;
    use quorate_proto::{v1 as pb, v2};

    #[test]
    fn an_order_is_named_without_its_statements() {
        let order = message!(v2::SkipRequest {
            request_id: Some(pb::RequestId { session: 1, sequence: 1, lowest_open: 1 }),
            task: "shop".into(),
            source: "orders".into(),
            at: "log.1:4".into(),
            replace: vec!["DELETE FROM shop.secrets".into()],
        });
        let (request, skip) = LogCommand::from_v2(&order.into()).unwrap().unwrap();
        let mut proposal = LogProposal::new(ClusterTime(0), 0, skip);
        proposal.request = request;

        let line = Line {
            file: "wal".into(),
            offset: 0,
            size: 0,
            kind: "entry",
            index: None,
            term: None,
            text: String::new(),
            data: Some(codec::encode_proposal(&proposal, FEATURE_LEVEL)),
        };
        assert_eq!(command(&line).as_deref(), Some("Skip"));
    }
}
