//! `quorate source` and `quorate relay`.

use super::{Change, Shared, change, files, may_read, obeyed, or_dash, say, sources, start, stop, submit};
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use pb::{Stage, StageAction, source_config::Upstream};
use quorate_proto::v1 as pb;
use quorate_worker::operator::Server;
use serde_json::{Value, json};
use std::path::PathBuf;

const EXAMPLES: &str = "\
A source is an append-only file or a MySQL-compatible server. Each source is assigned to one worker, which runs the source's subtasks. A subtask is the part of a migration task that copies one source.

Examples:
  quorate source create orders.yaml --connect
  quorate source list
  quorate source transfer orders worker-2";

const FILE_EXAMPLES: &str = "\
Without --connect, the command does not contact the database servers, so it cannot detect a wrong address or password.

Examples:
  quorate source check orders.yaml --connect
  quorate source create orders.yaml --connect --worker worker-1
  quorate source update orders.yaml --connect";

const RELAY_EXAMPLES: &str = "\
A relay caches a source's most recent data on a worker's disk, and migration tasks read from that cache. \
A relay on a standby worker keeps the data available after a failover.

Examples:
  quorate relay start -s orders
  quorate relay start -s payments worker-1 worker-2
  quorate relay status
  quorate relay stop -s orders";

/// Manage the sources of migrations.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum SourceCommand {
    /// Create sources from their configuration files; if any source is rejected, none is created
    #[command(after_help = FILE_EXAMPLES)]
    Create {
        #[command(flatten)]
        files: SourceFiles,
        /// Assign the source to this worker, which must not have a source already
        #[arg(short, long)]
        worker: Option<String>,
    },
    /// Update sources from their configuration files; first pause their migration tasks and their relays (the local copies that workers keep of a source's changes)
    #[command(after_help = FILE_EXAMPLES)]
    Update(SourceFiles),
    /// Validate the configuration files of sources, without changing anything
    #[command(after_help = FILE_EXAMPLES)]
    Check(SourceFiles),
    /// List sources and the worker that each source is assigned to
    #[command(after_help = EXAMPLES, visible_alias = "show")]
    List {
        /// Show only this source
        name: Option<String>,
    },
    /// Delete a source. First stop its migration tasks, and any relay (a worker's local copy of the source's changes) that you started on a named worker
    #[command(after_help = EXAMPLES, visible_alias = "stop")]
    Delete {
        /// The name of the source
        name: String,
        /// Also remove the source from its migration tasks and delete its relays, without waiting until the worker has stopped writing
        #[arg(long)]
        force: bool,
    },
    /// Pause all migration tasks on a source, and prevent tasks from being started or resumed on that source
    #[command(after_help = EXAMPLES)]
    Disable {
        /// The name of the source
        name: String,
    },
    /// Allow migration tasks to be started and resumed on a disabled source; paused tasks stay paused
    #[command(after_help = EXAMPLES)]
    Enable {
        /// The name of the source
        name: String,
    },
    /// Move a source to a worker that has no source, and wait until the move is complete
    #[command(after_help = EXAMPLES)]
    Transfer {
        /// The name of the source
        name: String,
        /// The worker to move the source to
        worker: String,
    },
    /// Move each source to the worker that you chose for it. If you chose none, or that worker is unavailable, prefer a worker that keeps a local copy of the source's changes (a relay)
    #[command(after_help = EXAMPLES)]
    Rebalance {
        /// The maximum number of sources to move
        #[arg(long, default_value_t = 16)]
        limit: u32,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SourceFiles {
    /// The configuration files of the sources, in YAML, TOML or JSON; use - for stdin
    #[arg(required = true, value_name = "FILE")]
    paths: Vec<PathBuf>,
    /// Also connect to each database server from this machine, and check its settings and the user's privileges
    #[arg(long)]
    connect: bool,
}

impl SourceFiles {
    /// Reads and checks the files. Returns the sources, and a line about the check of each.
    async fn read(&self) -> Result<(Vec<pb::PutSource>, Vec<String>), Failure> {
        let sources =
            self.paths.iter().map(|path| files::sources(path)).collect::<Result<Vec<_>, _>>()?.concat();

        let mut notes = Vec::new();
        for (config, password) in sources.iter().filter_map(|it| Some((it.config.as_ref()?, &it.password))) {
            let found = match config.upstream.as_ref().and_then(|it| Server::of(it, password)) {
                Some(server) if self.connect => server.check().await,
                _ => Ok("its file is right".to_owned()),
            };

            let said = |what: String| output::harmless(&format!("source {}: {what}", config.name));
            if self.connect
                && config.upstream.as_ref().and_then(|it| it.server()).is_some_and(|it| it.enable_gtid)
            {
                output::stderr::note(&said(
                    "with enable-gtid, only tasks with a database target can use this source".to_owned(),
                ));
            }
            notes.push(found.map(said).map_err(|why| Failure::refused(said(why)))?);
        }
        Ok((sources, notes))
    }

    /// Makes a change to these sources, and says if their servers were not checked.
    async fn store(&self, shared: &Shared, sources: &[pb::PutSource], asked: Change) -> Result<(), Failure> {
        change(shared, asked).await?;

        let has_server = sources
            .iter()
            .any(|it| it.config.iter().flat_map(|it| &it.upstream).any(|it| it.server().is_some()));
        if has_server && !self.connect && shared.output != Format::Json {
            output::note(
                "note: the database connection was not tested; to test it, run `quorate source check FILE --connect`",
            );
        }
        Ok(())
    }
}

impl SourceCommand {
    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let asked = match self {
            Self::Create { files, worker } => {
                let (mut sources, _) = files.read().await?;
                sources.iter_mut().for_each(|source| source.worker = worker.clone().unwrap_or_default());
                return files
                    .store(shared, &sources.clone(), Change::Create(pb::PutSources { sources }))
                    .await;
            }
            Self::Update(files) => {
                for source in files.read().await?.0 {
                    files
                        .store(shared, std::slice::from_ref(&source), Change::Update(source.clone()))
                        .await?;
                }
                return Ok(());
            }
            Self::Check(files) => return say(shared, None, &files.read().await?.1),
            Self::List { name } => return list(shared, &name.unwrap_or_default()).await,
            Self::Delete { name, force } => Change::Delete(pb::DeleteSource { name, force }),
            Self::Disable { name } => {
                let chosen = pb::ControlTask { sources: vec![name.clone()], ..Default::default() };
                let reply = submit(shared, Change::Enable(pb::EnableSource { name, enabled: false })).await?;
                if may_read(shared).await? {
                    stop::paused(shared, &chosen).await?;
                }
                return say(shared, Some(reply.changed), &reply.notes);
            }
            Self::Enable { name } => Change::Enable(pb::EnableSource { name, enabled: true }),
            Self::Rebalance { limit } => Change::Rebalance(pb::Rebalance { limit }),
            Self::Transfer { name, worker } => {
                change(
                    shared,
                    Change::Transfer(pb::TransferSource { name: name.clone(), worker: worker.clone() }),
                )
                .await?;

                let behind = |it: &pb::SourceStatus| {
                    let has_arrived =
                        it.bound.as_ref().is_some_and(|bound| bound.worker == worker && !bound.releasing);
                    (!has_arrived).then(|| {
                        format!(
                            "source {name} has not moved to {worker} yet (current binding: {})",
                            place(it)
                        )
                    })
                };
                return obeyed(shared, &name, "source list", behind).await;
            }
        };
        change(shared, asked).await
    }
}

/// The migration worker that a source is bound to, or moves between, or why it has none.
fn place(status: &pb::SourceStatus) -> String {
    match &status.bound {
        None => format!("unbound: {}", status.waiting),
        Some(bound) if bound.releasing => format!("{} -> {}", bound.worker, or_dash(&bound.next)),
        Some(bound) => bound.worker.clone(),
    }
}

async fn list(shared: &Shared, name: &str) -> Result<(), Failure> {
    let mut table = Table::new(["SOURCE", "KIND", "FROM", "WORKER", "EPOCH", "RELAY", "TASKS"]);
    let mut all = Vec::new();
    for status in sources(&shared.cluster()?, name, "").await? {
        let source = status.source.clone().unwrap_or_default();
        let bound = status.bound.as_ref();
        let kind = source.upstream().map_or("", Upstream::kind);
        let tasks = Vec::from_iter(status.subtasks.iter().map(|it| it.task.as_str()));
        let relay = (source.relay != 0).then(|| source.relay().word());

        all.push(json!({
            "name": source.name(), "kind": kind, "from": source.address(), "disabled": source.disabled, "relay": relay,
            "worker": bound.map(|it| &it.worker), "epoch": bound.map(|it| it.epoch), "releasing": bound.is_some_and(|it| it.releasing),
            "waiting": status.waiting, "tasks": tasks,
        }));
        table.row([
            format!("{}{}", source.name(), if source.disabled { " (disabled)" } else { "" }),
            kind.to_owned(),
            source.address(),
            place(&status),
            or_dash(&bound.map(|it| it.epoch.to_string()).unwrap_or_default()),
            or_dash(relay.unwrap_or_default()),
            tasks.join(","),
        ]);
    }

    if shared.output == Format::Json { output::json(&json!({ "sources": all })) } else { table.print() }
}

/// Manage relays.
#[derive(Debug, Subcommand)]
#[command(after_help = RELAY_EXAMPLES)]
pub(crate) enum RelayCommand {
    /// Start a relay (a local copy of a source's changes) on the given workers, and wait until it is running. If you name no worker, the source's current worker is used
    #[command(after_help = RELAY_EXAMPLES)]
    Start(Relays),
    /// Pause all relays of a source (the workers' local copies of its changes), and wait until they have stopped reading
    #[command(after_help = RELAY_EXAMPLES)]
    Pause(Relays),
    /// Resume all relays of a source (the workers' local copies of its changes) after a pause or an error, and wait until they are running
    #[command(after_help = RELAY_EXAMPLES)]
    Resume(Relays),
    /// Stop a source's relays (local copies of its changes) on the given workers, or on all workers, and delete their cached data
    #[command(after_help = RELAY_EXAMPLES)]
    Stop(Relays),
    /// Show the status of each relay (a worker's local copy of a source's changes): its requested and actual state, its position in the source, and any error
    #[command(after_help = RELAY_EXAMPLES, visible_alias = "list")]
    Status {
        /// Show only the relays of this source
        #[arg(short, long)]
        source: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Relays {
    /// The name of the source [default: the source for which the given workers already have a relay]
    #[arg(short, long, required_unless_present = "workers")]
    source: Option<String>,
    /// The names of the workers
    #[arg(value_name = "WORKER")]
    workers: Vec<String>,
}

impl RelayCommand {
    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let (action, Relays { source, workers }) = match self {
            Self::Start(it) => (StageAction::Start, it),
            Self::Pause(it) => (StageAction::Pause, it),
            Self::Resume(it) => (StageAction::Resume, it),
            Self::Stop(it) => (StageAction::Stop, it),
            Self::Status { source } => return relays(shared, &source.unwrap_or_default()).await,
        };

        let request = pb::ControlRelay { action: action.into(), source: source.unwrap_or_default(), workers };
        let reply = submit(shared, Change::Relay(request.clone())).await?;
        if action != StageAction::Stop && may_read(shared).await? {
            wait_for_relays(shared, &request).await?;
        }
        say(shared, Some(reply.changed), &reply.notes)
    }
}

/// Waits until the workers have started, paused or resumed the relays of a request.
async fn wait_for_relays(shared: &Shared, request: &pb::ControlRelay) -> Result<(), Failure> {
    let is_named = |status: &pb::SourceStatus| {
        !request.source.is_empty() || status.relays.iter().any(|it| request.workers.contains(&it.name))
    };
    let status = sources(&shared.cluster()?, &request.source, "").await?.into_iter().find(is_named);
    let Some(source) = status.and_then(|it| it.source) else { return Ok(()) };
    let name = source.name();

    match request.action() {
        StageAction::Start => start::relays(shared, name, &request.workers).await,
        StageAction::Resume => start::relays(shared, name, &[]).await,
        _ => {
            let behind = |status: &pb::SourceStatus| {
                let is_running = |it: &&pb::Worker| {
                    it.relay_observed.as_ref().is_some_and(|it| it.stage() == Stage::Running)
                };
                let worker = status.relays.iter().find(is_running)?;
                Some(format!("the relay of {name} on {} has not paused yet", worker.name))
            };
            obeyed(shared, name, "relay status", behind).await
        }
    }
}

async fn relays(shared: &Shared, name: &str) -> Result<(), Failure> {
    let mut table = Table::new(["SOURCE", "WORKER", "EXPECTED", "STAGE", "POSITION", "ERROR"]);
    let mut all = Vec::<Value>::new();
    for status in sources(&shared.cluster()?, name, "").await? {
        let source = status.source.unwrap_or_default();
        for worker in status.relays {
            let observed = worker.relay_observed.unwrap_or_default();
            let expected = source.relay().word();
            let stage = observed.stage().word();

            all.push(json!({
                "source": source.name(), "worker": worker.name, "expected": expected, "stage": stage,
                "position": observed.position, "error": observed.error,
            }));
            table.row([
                source.name().to_owned(),
                worker.name,
                expected.to_owned(),
                stage.to_owned(),
                or_dash(&observed.position),
                observed.error,
            ]);
        }
    }

    if shared.output == Format::Json { output::json(&json!({ "relays": all })) } else { table.print() }
}
