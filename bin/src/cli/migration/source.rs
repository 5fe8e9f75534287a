//! `quorate source` and `quorate relay`.

use super::{Change, Shared, change, files, obeyed, or_dash, say, sources};
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use pb::{StageAction, source_config::Upstream};
use quorate_proto::v1 as pb;
use quorate_worker::operator::Server;
use serde_json::{Value, json};
use std::path::PathBuf;

const EXAMPLES: &str = "\
A source is a file or a MySQL server. It is bound to one worker, which runs its tasks.

Examples:
  Try a server as a worker would, and add it:
    quorate source create orders.yaml --connect
  See where each source is, and move one:
    quorate source list
    quorate source transfer orders worker-2";

const RELAY_EXAMPLES: &str = "\
A relay keeps a copy of the newest part of a source on a worker's disk, from which its tasks read.

Examples:
  Relay a source wherever it is bound:
    quorate relay start -s orders
  Or on two workers, so that the second has it when it takes over:
    quorate relay start -s orders worker-1 worker-2";

/// What can be done with sources.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum SourceCommand {
    /// Add the sources of these files: all of them, or none
    #[command(after_help = EXAMPLES)]
    Create {
        #[command(flatten)]
        files: SourceFiles,
        /// Bind it to this worker, which must be free
        #[arg(short, long)]
        worker: Option<String>,
    },
    /// Change sources whose tasks and relays are paused
    #[command(after_help = EXAMPLES)]
    Update(SourceFiles),
    /// Say what is wrong in these files, and change nothing
    #[command(after_help = EXAMPLES)]
    Check(SourceFiles),
    /// List sources with their workers
    #[command(after_help = EXAMPLES, visible_alias = "show")]
    List {
        /// Only this one
        name: Option<String>,
    },
    /// Delete a source that has no tasks and no relays on named workers
    #[command(after_help = EXAMPLES, visible_alias = "stop")]
    Delete {
        /// Its name
        name: String,
        /// Stop those with it
        #[arg(long)]
        force: bool,
    },
    /// Pause the tasks of a source, and refuse to start any
    #[command(after_help = EXAMPLES)]
    Disable {
        /// Its name
        name: String,
    },
    /// Let its tasks be started and resumed again
    #[command(after_help = EXAMPLES)]
    Enable {
        /// Its name
        name: String,
    },
    /// Move a source to a free worker, as soon as its present one has stopped
    #[command(after_help = EXAMPLES)]
    Transfer {
        /// Its name
        name: String,
        /// The worker
        worker: String,
    },
    /// Move sources back to the workers that were chosen for them, or to those with their relay logs
    #[command(after_help = EXAMPLES)]
    Rebalance {
        /// Move at most so many
        #[arg(long, default_value_t = 16)]
        limit: u32,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SourceFiles {
    /// YAML, TOML or JSON; - for stdin
    #[arg(required = true, value_name = "FILE")]
    paths: Vec<PathBuf>,
    /// Also connect to each server from here, and check its settings and the user's rights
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
                output::stderr::note(&said("with enable-gtid, it is copied only into a database".to_owned()));
            }
            notes.push(found.map(said).map_err(|why| Failure::refused(said(why)))?);
        }
        Ok((sources, notes))
    }
}

impl SourceCommand {
    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let asked = match self {
            Self::Create { files, worker } => {
                let (mut sources, _) = files.read().await?;
                sources.iter_mut().for_each(|source| source.worker = worker.clone().unwrap_or_default());
                Change::Create(pb::PutSources { sources })
            }
            Self::Update(files) => {
                for source in files.read().await?.0 {
                    change(shared, Change::Update(source)).await?;
                }
                return Ok(());
            }
            Self::Check(files) => return say(shared, None, &files.read().await?.1),
            Self::List { name } => return list(shared, &name.unwrap_or_default()).await,
            Self::Delete { name, force } => Change::Delete(pb::DeleteSource { name, force }),
            Self::Disable { name } => Change::Enable(pb::EnableSource { name, enabled: false }),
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
                    (!has_arrived).then(|| format!("source {name} is not at {worker}, but {}", place(it)))
                };
                return obeyed(shared, (&name, ""), behind).await;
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

/// What can be done with relays.
#[derive(Debug, Subcommand)]
#[command(after_help = RELAY_EXAMPLES)]
pub(crate) enum RelayCommand {
    /// Start the relay of a source on these workers, or wherever it is bound
    #[command(after_help = RELAY_EXAMPLES)]
    Start(Relays),
    /// Pause all relays of a source
    #[command(after_help = RELAY_EXAMPLES)]
    Pause(Relays),
    /// Let them go on, also after an error
    #[command(after_help = RELAY_EXAMPLES)]
    Resume(Relays),
    /// Stop it on these workers, or everywhere, and delete its log
    #[command(after_help = RELAY_EXAMPLES)]
    Stop(Relays),
    /// Show what each relay is expected to do, and does
    #[command(after_help = RELAY_EXAMPLES, visible_alias = "list")]
    Status {
        /// Only those of this source
        #[arg(short, long)]
        source: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Relays {
    /// The source; without it, the one that the workers relay
    #[arg(short, long, required_unless_present = "workers")]
    source: Option<String>,
    /// Workers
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

        change(
            shared,
            Change::Relay(pb::ControlRelay {
                action: action.into(),
                source: source.unwrap_or_default(),
                workers,
            }),
        )
        .await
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
