//! `quorate snapshot`: saves the state of a cluster to a file, and creates a new cluster from it.

use super::{
    Shared,
    snapshot_file::{self, Checked, Purpose},
};
use crate::{
    cluster::storage::{
        FileDisk, OpenError,
        restore::{RestoreError, RestoreOptions, restore},
        saved::{Saved, SavedError},
    },
    config::{
        self, identity,
        known::Known,
        layer::{Layer, Origin},
        server::ServerRole,
        values::{Members, format_members, parse_members, parse_number},
    },
    failure::Failure,
    output::{self, Format, records},
};
use clap::{Args, Subcommand};
use quorate_core::{
    contract::MemberAddress,
    limits,
    types::{NodeId, StorageId},
};
use quorate_net::metastore::Metastore;
use quorate_proto::v1 as pb;
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const EXAMPLES: &str = "\
Examples:
  Back up all committed data to a file, or to stdout:
    quorate snapshot save backup.snapshot
    quorate snapshot save - | gzip > backup.snapshot.gz
  Verify a backup, and show a summary of its contents:
    quorate snapshot status backup.snapshot
  Restore a backup to a new cluster. Run both commands on each master, with that master's --node and --data-dir:
    quorate snapshot restore backup.snapshot --node 1 --members 1=127.0.0.1:7702/127.0.0.1:7701 --data-dir ./new-1
    quorate server --node 1 --members 1=127.0.0.1:7702/127.0.0.1:7701 --data-dir ./new-1";

const STALE: &str = "stale: no majority has confirmed it, so it may lack acknowledged changes";

/// The subcommands of `quorate snapshot`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum SnapshotCommand {
    /// Back up all committed data to a snapshot file
    #[command(after_help = EXAMPLES)]
    Save(SaveArgs),
    /// Verify a snapshot file, and show a summary of its contents
    #[command(after_help = EXAMPLES)]
    Status(StatusArgs),
    /// Restore a snapshot file to the data directory of one master in a new cluster
    #[command(after_help = EXAMPLES)]
    Restore(Box<RestoreArgs>),
}

/// The arguments of `snapshot save`.
#[derive(Debug, Args)]
pub(super) struct SaveArgs {
    /// File, pipe or device to write to, or `-` for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Overwrite the file if it exists
    #[arg(long)]
    overwrite: bool,
    /// Back up one master's local state, which works without a quorum. The backup may lack acknowledged writes, and is marked as
    /// stale
    #[arg(long)]
    stale: bool,
}

/// The arguments of `snapshot status`.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Backup from `quorate snapshot save` or `etcdctl snapshot save`, a `snapshot-...` file from a data directory, or `-` for
    /// stdin
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File from `age-keygen` with the private key of an encrypted backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
}

/// The arguments of `snapshot restore`. All masters of the new cluster need the same file, members, token and revision.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// Backup from `quorate snapshot save` or `etcdctl snapshot save`, a `snapshot-...` file from a data directory, or `-` for
    /// stdin
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File from `age-keygen` with the private key of an encrypted backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Read the node ID, members, cluster token and data directory from this `quorate server` configuration file [env:
    /// QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Node ID of this master, which must be one of the members
    #[arg(long, visible_alias = "id", value_name = "ID")]
    node: Option<String>,
    /// All masters of the new cluster, in the same format as for `quorate server`: 1=host:peerport/host:clientport,2=...
    #[arg(long, value_name = "LIST")]
    members: Option<String>,
    /// Cluster token that you will pass to `quorate server`. Use a new token each time you restore the same file with the same
    /// members
    #[arg(long, value_name = "TEXT")]
    cluster_token: Option<String>,
    /// Data directory to create. It must be empty or not exist
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<String>,
    /// Restore to this etcd cluster instead of a data directory, for a master that stores its log in etcd (external mode)
    #[arg(long, value_name = "URL")]
    metastore: Option<String>,
    /// Increase the revision by this amount, to avoid reusing revisions that the old cluster issued after the snapshot
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    bump_revision: u64,
    #[command(flatten)]
    etcd: super::etcd::RestoreFlags,
}

impl SnapshotCommand {
    pub(super) fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Save(args) => super::block(args.run(shared), true),
            Self::Status(args) => args.run(shared.output),
            Self::Restore(args) => args.run(shared.output, shared.timeout),
        }
    }
}

impl From<SavedError> for Failure {
    fn from(error: SavedError) -> Self {
        Self::refused(error.to_string())
    }
}

impl SaveArgs {
    async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let Self { file, overwrite, stale } = self;
        let stream = snapshot_file::stream(&file)?;
        if stream.is_none() && !overwrite && file.exists() {
            return Err(Failure::refused(format!("{} already exists", file.display()))
                .with_next("choose another name, or pass --overwrite"));
        }

        let cluster = shared.cluster()?;
        let parts =
            if stale { cluster.save_stale_snapshot().await? } else { cluster.save_snapshot().await? };
        let checked = match stream {
            Some(mut out) => snapshot_file::copy(parts, &mut *out, &file).await?,
            None => snapshot_file::save(parts, &file, overwrite).await?,
        };

        let name = file.display().to_string();
        let text = match (checked, shared.output) {
            (Some(checked), format) => describe(&file, &checked, format),
            (None, Format::Json) => format!("{:#}", json!({ "file": name, "encrypted": true })),
            (None, Format::Table) => {
                format!("{name}: saved, and encrypted to the master's backup.recipients")
            }
        };
        if snapshot_file::is_standard(&file) {
            output::note(&text);
            return Ok(());
        }
        output::line(&text)
    }
}

impl StatusArgs {
    fn read(&self) -> Result<Checked, Failure> {
        snapshot_file::read_with(&self.file, Purpose::Check, self.identity.as_deref())
    }

    fn run(self, format: Format) -> Result<(), Failure> {
        output::line(&describe(&self.file, &self.read()?, format))
    }
}

fn describe(
    file: &Path,
    Checked { saved: Saved { header, state }, size, label }: &Checked,
    format: Format,
) -> String {
    let members = state.members().map(|members| members.record().members).unwrap_or_default();
    let (executors, jobs, keys) = state.sizes();
    let (sessions, tasks) = state.sessions_and_tasks();
    let leases = state.leases().count();
    let key_leases = state.key_leases().count();
    let alarms = state.alarms().count();
    let identity = header.identity;
    let at = header.at;
    let revision = state.revision().0;
    let hash = format!("{:032x}", state.hash().0);
    let is_stale = label.is_some_and(|it| it.is_stale);
    let application = state.application().map(|it| {
        let records = state.read_application(|context| context.records.from("").count());
        (it, records, state.application_status().timers)
    });

    if format == Format::Json {
        let member = |it: &pb::MemberRecord| {
            json!({
                "id": it.id, "part": records::part(it.part()), "peer_address": it.peer_address,
                "client_address": it.client_address,
            })
        };
        let members: Vec<Value> = members.iter().map(member).collect();
        let mut value = json!({
            "file": file.display().to_string(), "whole": true, "format": identity.format,
            "cluster": records::hex(identity.cluster.0), "node": identity.node.0, "index": at.index.0,
            "term": at.term.0, "revision": revision, "hash": hash, "bytes": size, "members": members,
            "keys": keys, "jobs": jobs, "tasks": tasks, "executors": executors, "leases": leases,
            "sessions": sessions, "alarms": alarms, "saved_wall_ms": label.map(|it| it.wall_ms), "stale": is_stale,
            "key_leases": key_leases,
        });
        if let Some((it, records, timers)) = application {
            value["application"] =
                json!({ "name": it.name, "version": it.version, "records": records, "timers": timers });
        }
        return format!("{value:#}");
    }

    let member = |it: &pb::MemberRecord| {
        format!("{} ({}, {}/{})", it.id, records::part(it.part()), it.peer_address, it.client_address)
    };
    let members: Vec<String> = members.iter().map(member).collect();
    let date = label.map_or_else(String::new, |it| format!(" at {}", output::time::utc(it.wall_ms)));
    let application = application.map_or_else(String::new, |(it, records, timers)| {
        format!(
            "\napplication {}, version {}: {records} records, {timers} timers and leases",
            it.name, it.version
        )
    });
    let lines = [
        format!("{}: {size} bytes, format {}, state hash {hash}", file.display(), identity.format),
        format!("cluster {}, written by node {}{date}", records::hex(identity.cluster.0), identity.node),
        format!("index {}, term {}, revision {revision}", at.index, at.term),
        format!("{keys} keys, {jobs} jobs with {tasks} tasks, {executors} executors{application}"),
        format!("{sessions} sessions, {leases} leases, {alarms} alarms, {key_leases} leases of keys"),
        format!("members: {}", if members.is_empty() { "none".to_owned() } else { members.join(", ") }),
        if is_stale { format!("whole, but {STALE}") } else { "whole".to_owned() },
    ];
    lines.join("\n")
}

impl RestoreArgs {
    /// Gathers the new master's settings from flags, environment and file, and checks that none is missing.
    fn layer(&self) -> Result<Layer, Failure> {
        let mut flags = Layer::default();
        let given = [
            ("node", "node", &self.node),
            ("members", "members", &self.members),
            ("cluster_token", "cluster-token", &self.cluster_token),
            ("data_dir", "data-dir", &self.data_dir),
            ("metastore", "metastore", &self.metastore),
        ];
        for (name, flag, text) in given {
            if let Some(text) = text {
                flags.set(name, text.clone(), Origin::Flag(flag));
            }
        }
        self.etcd.translate(&mut flags)?;
        let layer = config::gather::<ServerRole>(self.config.as_deref(), flags)?;

        let place = if layer.get("metastore").is_some_and(|it| !it.text.is_empty()) {
            "metastore"
        } else {
            "data_dir"
        };

        // A master that has joined gets its members from the backup.
        let is_needed = |name: &str| {
            name == "node" || name == place || (name == "members" && layer.get("join").is_none())
        };
        for (name, flag, _) in given.into_iter().filter(|(name, ..)| is_needed(name)) {
            if layer.get(name).is_none_or(|setting| setting.text.is_empty()) {
                return Err(Failure::usage(format!("{name} is missing: it is required to restore a master"))
                    .with_next(format!(
                        "pass --{flag} with the value that you will use for `quorate server`"
                    )));
            }
        }
        Ok(layer)
    }

    /// The cluster token of the settings, which a flag may have replaced for the new cluster.
    fn configured_token(&self) -> Result<String, Failure> {
        let layer = config::gather::<ServerRole>(self.config.as_deref(), Layer::default())?;
        Ok(layer.get("cluster_token").map(|it| it.text.clone()).unwrap_or_default())
    }

    fn run(self, format: Format, timeout: Duration) -> Result<(), Failure> {
        let layer = self.layer()?;
        let members = layer.read("members", Default::default(), parse_members)?;
        let node = NodeId(layer.read("node", 0, |text| parse_number(text, 1, u64::MAX))?);

        // Flags say what the new cluster is to be. Settings may only say how the old one began.
        let is_meant = layer.get("members").is_some_and(|it| matches!(it.origin, Origin::Flag(_)));
        if is_meant {
            require_member(&layer, &members, node)?;
        }
        if members.len() > limits::VOTERS {
            let blame = layer.blame("members");
            let count = members.len();
            let limit = limits::VOTERS;
            return Err(Failure::usage(format!("{blame}{count} members: there must be 1 to {limit}"))
                .with_next("restore with fewer members, and add learners later"));
        }

        let token = layer.read("cluster_token", String::new(), |text| Ok(text.to_owned()))?;
        let directory = layer.read("data_dir", PathBuf::new(), |text| Ok(PathBuf::from(text)))?;
        let Checked { saved, label, .. } =
            snapshot_file::read_with(&self.file, Purpose::Restore, self.identity.as_deref())?;
        if label.is_some_and(|it| it.is_stale) {
            output::note(&format!("note: the backup is {STALE}"));
        }

        let keys = saved.state.sizes().2;
        let from = saved.header.identity.cluster;
        let tokens = [token.clone(), self.configured_token()?, String::new()];
        let members = if is_meant { members } else { newest_members(members, &saved, node, &tokens) };
        require_member(&layer, &members, node)?;

        let options = RestoreOptions {
            node,
            configured: identity::cluster_id(&members, &token),
            storage: StorageId(identity::random_id()?),
            revisions: self.bump_revision,
        };

        let (made, directory) = match config::metastore::resolve(&layer)? {
            None => {
                let disk = FileDisk::open(&directory)?;
                let made = restore(&disk, saved, options)?;

                // So the directory starts under `quorate etcd` too, whatever its flags say about the first members.
                let founders = Known { cluster: options.configured, members: members.clone(), joined: false };
                founders.keep(&disk).map_err(OpenError::from)?;
                (made, directory)
            }
            Some(external) => {
                let fill = async {
                    let busy = || {
                        Failure::unreachable("the metastore is not responding, or a master with this node ID is still using it")
                            .with_next("a killed master keeps its lease for metastore_ttl: pass a longer --timeout to wait for the lease to expire")
                    };
                    let opened = Metastore::open_unless(external, tokio::time::sleep(timeout)).await;
                    let metastore = opened.map_err(Failure::refused)?.ok_or_else(busy)?;

                    let made = restore(&*metastore.disk(), saved, options);
                    let location = metastore.disk().location();
                    // If closing fails, the metastore's lease expires by itself.
                    drop(metastore.close().await);
                    Ok((made?, location.into()))
                };
                super::block(fill, false)?
            }
        };

        let revision = self.bump_revision;
        if format == Format::Json {
            return output::json(&json!({
                "data_dir": directory.display().to_string(), "cluster": records::hex(made.cluster.0), "node": node.0,
                "storage": records::hex(made.storage.0), "from": records::hex(from.0), "keys": keys,
                "bump_revision": revision,
            }));
        }

        let others = members.len() - 1;
        let rest = match others {
            0 => "start it with the same --members and --cluster-token".to_owned(),
            _ => format!(
                "do the same for the {others} other members, then start all with the same --members and --cluster-token"
            ),
        };
        output::line(&format!(
            "{}: node {node} of the new cluster {}, made of cluster {} with {keys} keys\nnext: {rest}",
            directory.display(),
            records::hex(made.cluster.0),
            records::hex(from.0),
        ))
    }
}

fn require_member(layer: &Layer, members: &Members, node: NodeId) -> Result<(), Failure> {
    if !members.contains_key(&node) {
        let known: Vec<String> = members.keys().map(ToString::to_string).collect();
        let blame = layer.blame("node");
        return Err(Failure::usage(format!(
            "{blame}node is {node}, but the members are {}",
            known.join(", ")
        )));
    }
    Ok(())
}

/// The voters of a backup, if the settings have the old cluster's founders, name a master that it has removed, or lack this one.
/// Otherwise those of the settings. `tokens` are the cluster tokens that the old cluster may have had.
fn newest_members(configured: Members, saved: &Saved, node: NodeId, tokens: &[String]) -> Members {
    let records = saved.state.members().into_iter().flat_map(|members| members.iter());
    let voters: Members = records
        .filter(|(_, it)| it.part() == pb::MemberPart::Voter)
        .map(|(id, it)| {
            (id, MemberAddress { peer: it.peer_address.clone(), client: it.client_address.clone() })
        })
        .collect();
    if voters.is_empty() || voters == configured {
        return configured;
    }

    let are_founders =
        tokens.iter().any(|token| identity::cluster_id(&configured, token) == saved.header.identity.cluster);

    // The id of a cluster that was itself restored does not follow from its founders.
    let removed = saved.state.members().map(|members| members.record().former).unwrap_or_default();
    let name_removed = removed
        .iter()
        .map(|it| NodeId(it.id))
        .any(|id| configured.contains_key(&id) && !voters.contains_key(&id));

    // Such a cluster has also forgotten whom its predecessors added and removed. A master in common shows that
    // the settings are not those of a new site.
    let are_of_predecessor = saved.state.index().0 >= limits::INHERITED_INDEXES
        && configured.keys().ne(voters.keys())
        && configured.iter().any(|(id, address)| voters.get(id) == Some(address));
    let are_outdated = are_founders
        || are_of_predecessor
        || match configured.get(&node) {
            Some(own) => name_removed && voters.get(&node) == Some(own),
            None => voters.contains_key(&node),
        };
    let (taken, whose) = if are_outdated { (&voters, "backup") } else { (&configured, "settings") };

    output::note(&format!(
        "note: the backup has the masters {}, and the settings {}: the new cluster gets those of the {whose}, unless you give --members",
        format_members(&voters),
        if configured.is_empty() { "none".to_owned() } else { format_members(&configured) }
    ));
    taken.clone()
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Open(error) => error.into(),
            RestoreError::NotEmpty { .. } | RestoreError::Write(_) | RestoreError::Inherit(_) => {
                Self::refused(error.to_string())
            }
        }
    }
}
