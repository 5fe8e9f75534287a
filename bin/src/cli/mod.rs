//! The command line: all commands, and the exit codes of their results.

mod agent;
mod alarm;
mod application;
mod arguments;
mod bench;
mod ca;
mod certs;
mod channel;
mod collection;
pub(crate) mod configuration;
pub(crate) mod credentials;
mod demo;
mod doctor;
mod elect;
mod endpoints;
pub(crate) mod etcd;
mod executor;
mod executor_name;
mod feed;
mod guesses;
mod help;
mod import;
mod import_node;
mod import_users;
pub(crate) mod job;
mod job_type;
mod kv;
mod learners;
mod lease;
mod leased;
mod level;
mod limit;
mod load;
mod lock;
mod manual;
mod member;
pub(crate) mod migration;
mod node;
mod outage;
mod pages;
mod participant;
mod partition;
mod project;
mod query_node;
mod recover;
#[cfg(test)]
mod reference;
mod role;
mod segment;
mod server;
mod setup;
mod simulate;
mod snapshot;
mod snapshot_file;
mod standby;
mod status;
mod synonyms;
mod temporary;
mod tenant;
mod token;
mod tso;
mod user;
mod volume;
mod wal;

use crate::{
    cluster::{self, Client},
    config::{
        layer::Layer,
        values::{parse_duration, parse_endpoints},
    },
    connect::client_with,
    dev,
    failure::Failure,
    init,
    output::{self, Format},
};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, error::ErrorKind};
use futures::{
    FutureExt as _,
    future::{LocalBoxFuture, join_all},
};
use quorate_maintenance::credentials::CredentialsDirectory;
use std::{
    env::VarError,
    future::Future,
    path::Path,
    process::ExitCode,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};

/// The default endpoint: the address at which a master listens for clients.
const ENDPOINT_DEFAULT: &str = "127.0.0.1:7701";
const EXAMPLES: &str = "\
Examples:
  Watch a demo cluster survive the loss of its leader and an executor:
    quorate demo
  Start a local cluster, which runs until you press Ctrl-C:
    quorate dev
  In another terminal, run a job with three tasks and wait for the result:
    quorate job submit --tasks 3 --watch -- echo hello

Exit codes:
  0  Success
  1  The cluster rejected the request, or the operation failed
  2  Usage error: a flag, an argument or an input file is invalid
  3  No master responded in time; the error says whether a change may have been applied
  4  `quorate task verify` could not determine whether the data matches";

/// Quorate is a fault-tolerant cluster master for jobs, keys, locks and leader election.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, after_help = EXAMPLES, arg_required_else_help = true)]
struct Cli {
    #[command(flatten)]
    shared: Shared,
    #[command(subcommand)]
    command: Command,
}

/// What every command takes.
#[derive(Clone, Debug, Args)]
pub(crate) struct Shared {
    /// Comma-separated client addresses of the masters; one reachable master is enough [env: QUORATE_ENDPOINTS] [default: 127.0.0.1:7701]
    #[arg(long, global = true, value_name = "LIST", help_heading = "Global options")]
    pub(crate) endpoints: Option<String>,
    /// Output format for results and errors
    #[arg(
        short,
        long,
        global = true,
        env = "QUORATE_OUTPUT",
        hide_env_values = true,
        value_enum,
        value_name = "FORMAT",
        ignore_case = true,
        default_value_t,
        help_heading = "Global options"
    )]
    pub(crate) output: Format,
    /// Time limit for each request to the cluster, including retries
    #[arg(long, global = true, env = "QUORATE_TIMEOUT", hide_env_values = true, value_name = "DURATION", default_value = "10s", value_parser = parse_duration, help_heading = "Global options")]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    credentials: credentials::CredentialArgs,
    /// Loaded once: a password may have to be typed.
    #[arg(skip)]
    loaded: OnceLock<Result<quorate_net::Credentials, Failure>>,
    /// The clients that the command has made.
    #[arg(skip)]
    clients: Arc<Mutex<Vec<Client>>>,
}

impl Shared {
    /// The endpoints of the flag, the environment variable, the credentials directory, or the default.
    fn endpoints(&self) -> Result<Vec<String>, Failure> {
        let (text, origin) = match (&self.endpoints, std::env::var("QUORATE_ENDPOINTS")) {
            (Some(text), _) => (text.clone(), "flag --endpoints"),
            (None, Ok(text)) => (text, "environment variable QUORATE_ENDPOINTS"),
            (None, Err(VarError::NotPresent)) => match self.credentials.directory(&[])? {
                Some(directory) => return Ok(directory.endpoints()?),
                None => (ENDPOINT_DEFAULT.to_owned(), "default"),
            },
            (None, Err(VarError::NotUnicode(_))) => {
                return Err(Failure::usage("environment variable QUORATE_ENDPOINTS: its value is not UTF-8"));
            }
        };
        parse_endpoints(&text).map_err(|why| Failure::usage(format!("{origin}: {why}")))
    }

    /// The same options, with those of a settings file where neither a flag nor a variable is given.
    fn over_settings(&self, layer: &Layer) -> Result<Self, Failure> {
        let endpoints = layer.read("endpoints", None, |text| Ok(Some(parse_endpoints(text)?.join(","))))?;
        Ok(Self {
            endpoints: self.endpoints.clone().or(endpoints),
            credentials: self.credentials.over_settings(layer)?,
            ..self.clone()
        })
    }

    fn credentials(&self) -> Result<quorate_net::Credentials, Failure> {
        self.loaded.get_or_init(|| self.credentials.load(self.endpoints()?)).clone()
    }

    fn credentials_directory(&self) -> Result<Option<CredentialsDirectory>, Failure> {
        self.credentials.directory(&self.endpoints()?)
    }

    /// A client that needs no more than etcd's API.
    fn etcd(&self) -> Result<quorate_election::Etcd, Failure> {
        self.credentials.access(self.endpoints()?)?.client().map_err(Failure::usage)
    }

    /// A client for the endpoints.
    ///
    /// # Errors
    /// Wrong use: an endpoint is not an address.
    pub(crate) fn cluster(&self) -> Result<Client, Failure> {
        self.cluster_at(&self.endpoints()?)
    }

    /// Like [`cluster`](Self::cluster), for a client that begins with these endpoints.
    fn cluster_at(&self, endpoints: &[String]) -> Result<Client, Failure> {
        let cluster = client_with(endpoints, self.timeout, self.credentials()?)?;
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).push(cluster.clone());
        Ok(cluster)
    }

    fn has_tls(&self) -> Result<bool, Failure> {
        Ok(self.credentials()?.tls.is_some())
    }

    /// Adds advice to a client's failure if one of the endpoints is a peer address.
    fn explained(&self, failure: Failure) -> Failure {
        let (Some(Ok(credentials)), Ok(all)) = (self.loaded.get(), self.endpoints()) else { return failure };
        let Some(address) = endpoints::suspect(&failure, &all) else { return failure };

        // A peer port needs no login, so it is not sent one.
        let credentials = quorate_net::Credentials { tls: credentials.tls.clone(), ..Default::default() };
        block(endpoints::explain(failure.clone(), address, &credentials).map(Ok), false).unwrap_or(failure)
    }

    /// Runs a command, then closes the sessions that it opened in the cluster.
    async fn closing(&self, command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        let result = command.await;
        let clients = std::mem::take(&mut *self.clients.lock().unwrap_or_else(PoisonError::into_inner));
        join_all(clients.iter().map(Client::close)).await;
        result
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Watch a demo cluster survive the loss of its leader and an executor
    Demo(demo::DemoArgs),
    /// Run a local development cluster with three masters and two executors
    Dev(dev::DevArgs),
    /// Simulate failures and deployments against your own jobs and machines
    Simulate(Box<simulate::SimulateArgs>),
    /// Create a secure cluster, with this machine as its first master
    Init(setup::InitArgs),
    /// Add this machine to a cluster that `quorate init` created
    Join(setup::JoinArgs),
    /// Run a master
    Server(Box<server::ServerArgs>),
    /// Run a master as a drop-in replacement for etcd
    #[command(disable_help_flag = true)]
    Etcd {
        /// Flags in etcd's syntax; `quorate etcd --help` lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run an executor, which runs tasks on this machine
    Agent(Box<agent::AgentArgs>),
    /// Apply, submit, inspect and cancel jobs, and read their logs
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Register programs as custom job types
    #[command(subcommand)]
    JobType(job_type::JobTypeCommand),
    /// Manage projects, which give groups of jobs a quota and a priority
    #[command(subcommand)]
    Project(project::ProjectCommand),
    /// List, inspect, drain and remove executors
    #[command(subcommand)]
    Executor(executor::ExecutorCommand),
    /// List and delete volumes, the directories that tasks keep across restarts and updates
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Manage the databases and files that migrations copy from
    #[command(subcommand)]
    Source(migration::SourceCommand),
    /// Run, list and remove migration workers
    #[command(subcommand)]
    Worker(migration::WorkerCommand),
    /// Manage relays, which buffer a source's changes on a worker's disk
    #[command(subcommand)]
    Relay(migration::RelayCommand),
    /// Start, monitor, verify and stop migration tasks
    #[command(subcommand)]
    Task(migration::TaskCommand),
    /// Read and write the key-value store
    #[command(subcommand)]
    Kv(kv::KvCommand),
    /// Call your own state machine, if the masters were built with one
    #[command(subcommand)]
    Application(application::ApplicationCommand),
    /// Grant, renew and revoke leases, which make keys expire
    #[command(subcommand)]
    Lease(lease::LeaseCommand),
    /// Run a command while holding a distributed lock
    Lock(lock::LockArgs),
    /// Run a command only on the elected leader, using Quorate or etcd
    Elect(elect::ElectArgs),
    /// Join or observe an election that is compatible with `etcdctl elect`
    #[command(subcommand)]
    Election(lock::ElectionCommand),
    /// Import data from etcd, or convert a configuration file of the su225/raft store
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Create, load and drop collections, the tables of a vector database
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// Create, list and drop the partitions of a collection
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Inspect, seal (close) and delete segments, the groups of rows in a collection
    #[command(subcommand)]
    Segment(segment::SegmentCommand),
    /// Show which process stores each shard (channel) of a collection, and its progress
    #[command(subcommand)]
    Channel(channel::ChannelCommand),
    /// List and drain query nodes, the processes that serve vector queries
    #[command(subcommand)]
    QueryNode(query_node::QueryNodeCommand),
    /// List and remove the processes that accept, store and query a collection's rows
    #[command(subcommand)]
    Participant(participant::ParticipantCommand),
    /// Show and configure ticks, the timestamps up to which all rows are written or read
    #[command(subcommand)]
    Tick(participant::TickCommand),
    /// Create, list and drop tenants, which own collections in a vector database
    #[command(subcommand)]
    Tenant(tenant::TenantCommand),
    /// Manage the shared configuration of your applications
    #[command(subcommand)]
    Config(configuration::ConfigCommand),
    /// Allocate unique IDs
    #[command(subcommand)]
    Id(partition::IdCommand),
    /// Allocate and decode cluster-wide timestamps
    #[command(subcommand)]
    Tso(tso::TsoCommand),
    /// List, add, remove and replace masters, and transfer leadership
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// Create, list and revoke the tokens with which machines join
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// List and remove the machines and admins that have joined with a token
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Inspect and rotate the cluster's own certificate authority (CA)
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Create a CA and TLS certificates for masters, executors and users
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Manage users, their passwords and their roles
    #[command(subcommand)]
    User(user::UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Enable or disable access control, and configure the audit log
    #[command(subcommand)]
    Auth(user::AuthCommand),
    /// Set rate and resource limits for users and client addresses
    #[command(subcommand)]
    Limit(limit::LimitCommand),
    /// List and clear alarms
    #[command(subcommand)]
    Alarm(alarm::AlarmCommand),
    /// Show or limit the version of the cluster's features and data formats (its feature level)
    #[command(subcommand)]
    Level(level::LevelCommand),
    /// Show the role, log position and alarms of each master
    Status(status::StatusArgs),
    /// Diagnose problems in the cluster, and recommend fixes
    Doctor(doctor::DoctorArgs),
    /// Save, inspect and restore backups
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Recover from permanent quorum loss with one surviving master
    Recover(recover::RecoverArgs),
    /// Inspect, verify or repair the write-ahead log of a stopped master
    #[command(subcommand)]
    Wal(wal::WalCommand),
    /// Measure throughput, latency and failover time
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Print a shell completion script
    Completions(manual::CompletionsArgs),
    /// Write man pages to a directory
    Man(manual::ManArgs),
    /// Print the version of this binary
    Version,
}

/// The whole command line, as it is parsed.
fn definition() -> clap::Command {
    let command = synonyms::with_synonyms(Cli::command());
    let Some(application) = cluster::APPLICATION.get() else { return command };

    let version: &'static str = full_version().leak();
    command.version(version).about(format!("A Quorate master with the application {}", application.name()))
}

/// Quorate's version, and that of the user's application, which tells programs apart in a rolling upgrade.
fn full_version() -> String {
    let application = cluster::APPLICATION.get().map(|it| format!(", with {it:?}"));
    format!("{}{}", env!("CARGO_PKG_VERSION"), application.unwrap_or_default())
}

/// The hidden command that an agent starts for each attempt. Clap does not parse it, because all arguments are for the guard.
const GUARD: &str = "task-guard";

/// Parses the arguments and runs the command.
pub(crate) fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|command| command == GUARD) {
        // The guard has one thread and no runtime, so that it can kill the task whatever else fails.
        return cluster::run_guard(&Vec::from_iter(arguments));
    }

    let mut words: Vec<_> = std::env::args_os().collect();
    if words.first().is_some_and(|program| Path::new(program).ends_with(etcd::NAME)) {
        words.insert(1, etcd::NAME.into());
    }

    let matches = help::with_headings(definition()).try_get_matches_from(&words);
    let cli = match matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches)) {
        Ok(cli) => cli,
        Err(error) => return wrong_arguments(error),
    };

    let format = cli.shared.output;
    let is_daemon = matches!(
        cli.command,
        Command::Server(_) | Command::Etcd { .. } | Command::Agent(_) | Command::Dev(_)
    );
    let ended = if is_daemon && init::is_first() {
        init::run(&words[1..])
    } else {
        run(cli).map(|()| ExitCode::SUCCESS)
    };

    match ended {
        Ok(code) => code,
        Err(failure) => {
            output::failure::print(&failure, format);
            ExitCode::from(&failure)
        }
    }
}

fn run(Cli { shared, command }: Cli) -> Result<(), Failure> {
    dispatch(command, &shared).map_err(|failure| shared.explained(failure))
}

fn dispatch(command: Command, shared: &Shared) -> Result<(), Failure> {
    match command {
        Command::Server(_) | Command::Agent(_) | Command::Etcd { .. } | Command::Dev(_)
            if shared.credentials != Default::default() =>
        {
            Err(Failure::usage("--credentials, --cacert, --cert, --key and --user are for clients")
                .with_next("`server` and `agent` take --tls-ca, --tls-cert and --tls-key"))
        }
        Command::Init(_) | Command::Join(_) if shared.credentials != Default::default() => {
            Err(Failure::usage("--credentials, --cacert, --cert, --key and --user are for clients")
                .with_next("`init` and `join` create their own credentials; --dir chooses where"))
        }
        Command::Init(args) => block(args.run(shared), true),
        Command::Join(args) => block(args.run(shared), false),
        Command::Token(command) => block(shared.closing(command.run(shared)), false),
        Command::Node(command) => block(shared.closing(command.run(shared)), false),
        Command::Ca(command) => block(shared.closing(command.run(shared)), false),
        Command::Demo(args) => block(demo::run(args, shared.output), true),
        Command::Dev(args) => block(dev::run(args, shared.output), true),
        Command::Simulate(args) => block(simulate::run(*args, shared), false),
        Command::Server(args) => args.run(shared.output),
        Command::Etcd { flags } => etcd::run(flags),
        Command::Agent(args) => args.run(shared),
        Command::Job(command) => block(shared.closing(command.run(shared)), false),
        Command::Executor(command) => block(shared.closing(command.run(shared)), false),
        Command::Source(command) => block(shared.closing(command.run(shared)), false),
        Command::Relay(command) => block(shared.closing(command.run(shared)), false),
        Command::Task(command) => block(shared.closing(command.run(shared)), false),
        Command::Worker(command) => {
            block_on(1 + u16::from(command.lasts()), shared.closing(command.run(shared)))
        }
        Command::Kv(command) => block(shared.closing(command.run(shared)), false),
        Command::Application(command) => block(shared.closing(command.run(shared)), false),
        Command::Lease(command) => block(shared.closing(command.run(shared)), false),
        Command::Elect(args) => block(args.run(shared), false),
        Command::Election(command) => block(shared.closing(command.run(shared)), false),
        Command::Import(command) => block(shared.closing(command.run(shared)), false),
        Command::Lock(args) => block(shared.closing(args.run(shared, bytes::Bytes::new())), false),
        Command::Collection(command) => block(shared.closing(command.run(shared)), false),
        Command::Partition(command) => block(shared.closing(command.run(shared)), false),
        Command::Id(command) => block(shared.closing(command.run(shared)), false),
        Command::Segment(command) => block(shared.closing(command.run(shared)), false),
        Command::Channel(command) => block(shared.closing(command.run(shared)), false),
        Command::QueryNode(command) => block(shared.closing(command.run(shared)), false),
        Command::Participant(command) => block(shared.closing(command.run(shared)), false),
        Command::Tick(command) => block(shared.closing(command.run(shared)), false),
        Command::JobType(command) => block(shared.closing(command.run(shared)), false),
        Command::Project(command) => block(shared.closing(command.run(shared)), false),
        Command::Volume(command) => block(shared.closing(command.run(shared)), false),
        Command::Tenant(command) => block(shared.closing(command.run(shared)), false),
        Command::Config(command) => block(shared.closing(command.run(shared)), false),
        Command::Tso(command) => block(shared.closing(command.run(shared)), false),
        Command::Member(command) => block(shared.closing(command.run(shared)), false),
        Command::Certs(command) => command.run(shared.output),
        Command::User(command) => block(shared.closing(command.run(shared)), false),
        Command::Role(command) => block(shared.closing(command.run(shared)), false),
        Command::Auth(command) => block(shared.closing(command.run(shared)), false),
        Command::Limit(command) => block(shared.closing(command.run(shared)), false),
        Command::Alarm(command) => block(shared.closing(command.run(shared)), false),
        Command::Level(command) => block(shared.closing(command.run(shared)), false),
        Command::Status(args) => block(args.run(shared), false),
        Command::Doctor(args) => block(args.run(shared), false),
        Command::Snapshot(command) => command.run(shared),
        Command::Recover(args) => args.run(shared.output),
        Command::Wal(command) => command.run(shared.output),
        Command::Bench(command) => block_on(command.threads(), shared.closing(command.run(shared))),
        Command::Completions(args) => args.run(Cli::command()),
        Command::Man(args) => args.run(Cli::command()),
        Command::Version => print_version(shared.output),
    }
}

fn print_version(format: Format) -> Result<(), Failure> {
    let mut json = serde_json::json!({ "version": env!("CARGO_PKG_VERSION") });
    if let Some(application) = cluster::APPLICATION.get() {
        json["application"] =
            serde_json::json!({ "name": application.name(), "version": application.version() });
    }
    kv::done(format, &json, &format!("quorate {}", full_version()))
}

/// Runs a command's future on a runtime of its own, which is multi-threaded if `threads` is set.
fn block<T>(command: impl Future<Output = Result<T, Failure>>, threads: bool) -> Result<T, Failure> {
    let mut builder = if threads {
        tokio::runtime::Builder::new_multi_thread()
    } else {
        tokio::runtime::Builder::new_current_thread()
    };
    finish(&mut builder, command.boxed_local())
}

/// Like [`block`], on this many threads.
fn block_on(threads: u16, command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    /// More than all of a master's bounded blocking work takes at once. Without a limit, a burst of short work starts hundreds.
    const BLOCKING_THREADS: usize = 48;

    let mut builder = if threads < 2 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    builder.worker_threads(threads.max(1).into()).max_blocking_threads(BLOCKING_THREADS);
    finish(&mut builder, command.boxed_local())
}

/// Builds the runtime and runs the command, which is boxed so that the runtime's loop is compiled only once.
fn finish<T>(
    builder: &mut tokio::runtime::Builder,
    command: LocalBoxFuture<'_, Result<T, Failure>>,
) -> Result<T, Failure> {
    let runtime = builder
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("the runtime cannot be started: {error}")))?;

    let result = runtime.block_on(command);
    // The shutdown does not wait: a thread that still reads stdin would keep the process alive.
    runtime.shutdown_background();
    result
}

/// Prints what clap returns: help and version go to stdout with exit code 0, everything else is wrong use.
fn wrong_arguments(mut error: clap::Error) -> ExitCode {
    let shows_help = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    let json = std::env::var("QUORATE_OUTPUT").is_ok_and(|format| format.eq_ignore_ascii_case("json"));
    let default = if json { Format::Json } else { Format::Table };
    let arguments = || std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());

    if shows_help && let Some(flag) = arguments::help_behind_a_value(&definition(), arguments().skip(1)) {
        let failure = Failure::usage(format!("{flag} asks for help, so the command was not run"))
            .with_next(format!("to pass it as a value, put it after `--`, as in `-- {flag}`"));
        output::failure::print(&failure, arguments::wanted(arguments(), default));
        return ExitCode::from(&failure);
    }

    let tips = match shows_help {
        true => Vec::new(),
        false => guesses::improve(&mut error, &definition(), &Vec::from_iter(arguments().skip(1))),
    };
    if shows_help || arguments::wanted(arguments(), default) == Format::Table {
        // If the stream is closed, there is nobody to tell.
        let _gone = error.print();
        return ExitCode::from(if shows_help { 0 } else { 2 });
    }

    let text = error.render().to_string();
    let message = text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned();
    let next = if tips.is_empty() { "see --help".to_owned() } else { tips.join("; ") };
    let failure = Failure::usage(message).with_next(next);
    output::failure::print(&failure, Format::Json);
    ExitCode::from(&failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        definition().debug_assert();
    }

    #[test]
    fn a_help_flag_that_may_be_a_value_is_detected() {
        let found =
            |text: &str| arguments::help_behind_a_value(&definition(), text.split(' ').map(str::to_owned));
        for text in
            ["--help", "kv put --help", "-o json kv put -h", "kv --timeout 5s put --help", "kv put k -- -h"]
        {
            assert_eq!(found(text), None, "{text}");
        }
        assert_eq!(found("kv put motd --help"), Some("--help".to_owned()));
        assert_eq!(found("kv --timeout=5s put motd -h"), Some("-h".to_owned()));
    }
}
