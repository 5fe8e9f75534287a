//! `quorate recover`: makes a cluster of one master from a surviving data directory.

mod dropping;

use crate::{
    cluster::storage::{
        Disk, FileDisk, Identity, OpenError, differs, heir,
        salvage::Salvage,
        survivor::{Survivor, SurvivorError},
    },
    config::{
        self,
        identity::{self, random_id},
        layer::Layer,
        server::{self, ServerRole},
    },
    failure::Failure,
    output::{self, Format, records},
};
use clap::Args;
use quorate_core::{
    state,
    types::{Index, StorageId},
};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::{
    io::{IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};

/// Clients of the etcd API read revisions as signed numbers. This leaves them half of their range.
const LARGEST_BUMP: u64 = 1 << 62;

const EXAMPLES: &str = "\
Use this command only if a majority of the masters is permanently lost, or if a log entry crashes every master. If you can \
restore quorum by repairing a master, do that instead: recovery permanently loses the writes that reached only the lost masters.

Examples:
  Inspect each surviving master, and choose the one whose last entry has the highest term. If terms are equal, choose the highest index:
    quorate recover --data-dir ./master-1 --node 1 --dry-run
  Convert the chosen master to a single-member cluster:
    quorate recover --data-dir ./master-1 --node 1 --force-new-cluster
  Start the master with its existing settings, and then add new masters:
    quorate member add 2 --peer 127.0.0.1:7712 --client 127.0.0.1:7711
    quorate server --node 2 --join 127.0.0.1:7701 --data-dir ./new-2
    quorate member promote 2
  If every master crashes at entry 1204, preview a recovery that drops that entry and all later entries:
    quorate recover --data-dir ./master-1 --node 1 --before 1204 --dry-run";

/// Recovers from permanent quorum loss with one surviving master.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RecoverArgs {
    /// Read the node ID and data directory from this `quorate server` configuration file [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of the surviving master, which must be stopped
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Node ID of the surviving master
    #[arg(long, visible_alias = "id", value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
    /// Create a new cluster with this master as its only member. This cannot be undone
    #[arg(long)]
    force_new_cluster: bool,
    /// Show what the directory contains and what would be lost, without changing anything
    #[arg(long, visible_alias = "show")]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
    /// As a last resort, recover from a master that is not a voter, or that was removed or replaced
    #[arg(long)]
    not_a_voter: bool,
    /// Discard the keys whose values are corrupt, and the history of all keys. Use --dry-run first to list the keys that would be lost
    #[arg(long)]
    accept_loss: bool,
    /// Drop the log entry at this index and all later entries. The old files are kept in a subdirectory
    #[arg(long, value_name = "INDEX", value_parser = clap::value_parser!(u64).range(1..))]
    before: Option<u64>,
    /// Increase the revision by this amount, to avoid reusing the revisions and fencing tokens of lost writes
    #[arg(long, value_name = "NUMBER", conflicts_with = "before", value_parser = clap::value_parser!(u64).range(1..=LARGEST_BUMP))]
    bump_revision: Option<u64>,
}

impl From<SurvivorError> for Failure {
    fn from(error: SurvivorError) -> Self {
        let next = match &error {
            SurvivorError::Open(OpenError::Corrupt { .. } | OpenError::Lost { .. }) => {
                "`quorate wal verify` names all that is wrong; take another survivor, or restore a snapshot: a log that is damaged \
                 does not say what it lacks"
            }
            SurvivorError::Open(OpenError::Locked { .. }) => {
                "stop the master first; if it runs and others answer, nothing is lost yet"
            }
            SurvivorError::Open(OpenError::Differs { .. }) => {
                "take another survivor; if none is left, remove that file, and know that what it holds may be wrong"
            }
            SurvivorError::Unfit(unfit) if unfit.may_insist() => {
                "take the directory of a voter; if none is left, give --not-a-voter"
            }
            _ => return Self::refused(error.to_string()),
        };
        Self::refused(error.to_string()).with_next(next)
    }
}

impl RecoverArgs {
    /// The node id and its data directory: from the flags, or else from the master's settings.
    fn master(&self) -> Result<(u64, PathBuf), Failure> {
        if let (Some(node), Some(directory)) = (self.node, &self.data_dir) {
            return Ok((node, directory.clone()));
        }

        let layer = config::gather::<ServerRole>(self.config.as_deref(), Layer::default())?;
        let node = self.node.map_or_else(|| identity::node(&layer).map(|node| node.0), Ok)?;
        let directory = self.data_dir.clone().map_or_else(|| server::data_dir(&layer), Ok)?;
        Ok((node, directory))
    }

    pub(super) fn run(self, format: Format) -> Result<(), Failure> {
        let (node, directory) = self.master()?;
        if !self.force_new_cluster && !self.dry_run {
            let message = "--force-new-cluster is missing: without it, a cluster is never given up";
            return Err(Failure::usage(message).with_next("give --dry-run to see what would be lost"));
        }

        let disk: Arc<dyn Disk> = Arc::new(FileDisk::existing(&directory).map_err(SurvivorError::from)?);
        let was_interrupted = !self.dry_run && heir::finish(&*disk).map_err(SurvivorError::from)?;
        // The interrupted recovery may not have skipped any revisions. Skipping them twice does no harm.
        if was_interrupted && self.bump_revision.is_none() {
            return finished(&directory, &*disk, format);
        }

        let mut salvage = dropping::examine(&disk, self.before.map(Index))?;
        salvage.survivor.skip_revisions(self.bump_revision.unwrap_or(0));
        let found = salvage.survivor.identity.node.0;
        if found != node {
            return Err(Failure::refused(format!(
                "--node is {}, but {} is the directory of node {found}",
                node,
                directory.display()
            ))
            .with_next("correct one of both"));
        }

        if salvage.has_loss() && !self.accept_loss {
            report(&directory, &salvage, None, format)?;
            return Err(Failure::refused(format!("{} has damaged values", directory.display()))
                .with_next("take another survivor, or restore a backup; --accept-loss goes on without what is listed as lost"));
        }
        if self.dry_run {
            report(&directory, &salvage, None, format)?;
            return salvage.check_room(&*disk).map_err(|error| Failure::refused(error.to_string()));
        }

        if let Err(unfit) = salvage.check()
            && !(self.not_a_voter && unfit.may_insist())
        {
            return Err(SurvivorError::Unfit(unfit).into());
        }
        differs::check(&*disk).map_err(SurvivorError::from)?;
        self.confirm(&directory, &salvage, format)?;

        let storage = StorageId(random_id()?);
        if !salvage.survivor.dropped().is_empty() {
            dropping::keep_old_files(&directory, &*disk, &salvage.survivor)?;
        }
        let made = salvage.clone().recover(&*disk, storage, self.not_a_voter)?;
        report(&directory, &salvage, Some(made), format)
    }

    /// Continues only if the user says yes.
    fn confirm(&self, directory: &Path, salvage: &Salvage, format: Format) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }

        let refused = |why: &str| {
            Err(Failure::refused(format!("{why}: nothing was changed"))
                .with_next("`--dry-run` shows what would be lost; --yes goes on without a question"))
        };
        if format == Format::Json || !std::io::stdin().is_terminal() {
            return refused("this cannot be undone, and nobody said yes");
        }

        let text = describe(directory, salvage).join("\n");
        // If stderr is closed, no answer will come.
        let _gone = write!(std::io::stderr().lock(), "{text}\n\nThis cannot be undone. Type yes to go on: ");
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        if answer.trim() == "yes" { Ok(()) } else { refused("the answer was not yes") }
    }
}

/// Reports a recovery that an earlier call had decided on before it was interrupted, and that this call has completed.
fn finished(directory: &Path, disk: &dyn Disk, format: Format) -> Result<(), Failure> {
    let made = Identity::load(disk)?.ok_or_else(|| Failure::refused("the directory is of nobody"))?;
    let cluster = records::hex(made.cluster.0);
    let node = made.node;
    match format {
        Format::Json => {
            output::json(&json!({ "node": node.0, "recovered": { "cluster": cluster, "finished": true } }))
        }
        Format::Table => output::line(&format!(
            "{}: what was cut off is done: node {node} is of the new cluster {cluster}",
            directory.display()
        )),
    }
}

fn report(
    directory: &Path,
    salvage: &Salvage,
    made: Option<Identity>,
    format: Format,
) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&as_json(directory, salvage, made));
    }

    let mut lines = describe(directory, salvage);
    match made {
        Some(made) => {
            let node = made.node;
            let cluster = records::hex(made.cluster.0);
            lines.push(format!("done: node {node} is the only member of the new cluster {cluster}"));
            lines.push(
                    "next: start it as before, with the settings that it had; what belongs to the old cluster is refused \
                     from now on"
                        .to_owned(),
                );
            if !salvage.survivor.knows_own_address() {
                lines.push(format!(
                    "then say where it is: quorate member update {node} --peer HOST:PORT --client HOST:PORT"
                ));
            }
        }
        None => lines.push("nothing was changed".to_owned()),
    }
    output::line(&lines.join("\n"))
}

fn member(record: &pb::MemberRecord) -> String {
    format!("{} ({}, {})", record.id, records::part(record.part()), record.peer_address)
}

/// The content of a surviving directory, and what may be lost, as lines of text.
fn describe(directory: &Path, salvage: &Salvage) -> Vec<String> {
    let survivor = &salvage.survivor;
    let Survivor { identity, held, snapshot, torn, .. } = survivor;
    let state::RecoverySource { hard_state, last, state, .. } = held;
    let (executors, jobs, keys) = state.sizes();
    let commit = hard_state.commit;
    let open = last.index.0.saturating_sub(commit.0);
    let forgotten: Vec<String> = survivor.forgotten().iter().map(member).collect();
    let snapshot =
        snapshot.map_or_else(|| "none".to_owned(), |at| format!("index {}, term {}", at.index, at.term));

    let mut lines = vec![
        format!(
            "{}: node {} of cluster {}",
            directory.display(),
            identity.node,
            records::hex(identity.cluster.0)
        ),
        format!("last entry: term {}, index {}; it has seen term {}", last.term, last.index, hard_state.term),
        format!(
            "known to be committed: index {commit}; entries after it: {open}; they may have been acknowledged, and are kept"
        ),
        format!("newest snapshot: {snapshot}"),
        format!("holds: revision {}, {keys} keys, {jobs} jobs, {executors} executors", state.revision().0),
        format!(
            "forgets: members {}",
            if forgotten.is_empty() { "none".to_owned() } else { forgotten.join(", ") }
        ),
        format!(
            "lost: whatever other members acknowledged after index {}, and what executors run: it starts anew",
            last.index
        ),
    ];

    lines.extend(
        torn.iter().map(|torn| {
            format!("torn: {} from byte {} on, which a start passes over", torn.file, torn.offset)
        }),
    );
    lines.extend(dropping::describe(directory, survivor));
    if let skipped @ 1.. = survivor.skipped_revisions() {
        lines.push(format!("skips: {skipped} revisions, and discards the history of all keys"));
    }
    lines.extend(losses(salvage));
    lines.extend(salvage.check().err().map(|unfit| format!("unfit: {unfit}")));
    lines.extend(survivor.differs.as_ref().map(|said| format!("unfit: its file `differs` says: {said}")));
    lines
}

fn losses(salvage: &Salvage) -> Vec<String> {
    let mut lines = Vec::new();
    if salvage.lost_values > 0 {
        lines.push(format!("damaged values: {}; the history of all keys is given up", salvage.lost_values));
    }
    if let Some(entries) = &salvage.lost_entries {
        let (first, last) = entries.clone().into_inner();
        lines.push(format!("lost entries: {first} to {last}, because the first depends on a damaged value"));
    }

    lines.extend(salvage.lost_keys.iter().map(|key| format!("lost key: {}", key.escape_ascii())));
    lines
}

fn as_json(directory: &Path, salvage: &Salvage, made: Option<Identity>) -> Value {
    let survivor = &salvage.survivor;
    let Survivor { identity, held, snapshot, torn, .. } = survivor;
    let state::RecoverySource { hard_state, last, state, .. } = held;
    let (executors, jobs, keys) = state.sizes();
    let member = |it: &pb::MemberRecord| {
        json!({
            "id": it.id, "part": records::part(it.part()), "peer_address": it.peer_address,
            "client_address": it.client_address,
        })
    };
    let forgotten: Vec<Value> = survivor.forgotten().iter().map(member).collect();

    json!({
        "node": identity.node.0, "cluster": records::hex(identity.cluster.0), "term": hard_state.term.0,
        "last_term": last.term.0, "last_index": last.index.0, "commit": hard_state.commit.0,
        "snapshot": snapshot.map(|at| json!({ "index": at.index.0, "term": at.term.0 })),
        "revision": state.revision().0, "keys": keys, "jobs": jobs, "executors": executors, "forgets": forgotten,
        "torn": torn.len(), "unfit": salvage.check().err().map(|unfit| unfit.to_string()), "differs": survivor.differs,
        "lost_values": salvage.lost_values,
        "lost_keys": Vec::from_iter(salvage.lost_keys.iter().map(|key| key.escape_ascii().to_string())),
        "lost_entries": salvage.lost_entries.as_ref().map(|it| json!({ "first": it.start().0, "last": it.end().0 })),
        "bump_revision": survivor.skipped_revisions(),
        "dropped": dropping::as_json(directory, survivor),
        "recovered": made.map(|made| json!({
            "cluster": records::hex(made.cluster.0), "storage": records::hex(made.storage.0),
        })),
    })
}
