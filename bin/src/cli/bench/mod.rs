//! `quorate bench`: how many requests a cluster answers, how long each takes, and how much work that is for its masters.

mod etcd;
mod failover;
mod fleet;
mod load;
mod masters;
mod measure;
mod report;

use super::Shared;
use crate::{
    cluster::Client, config::values::parse_duration, failure::Failure, output, process::stop_signal,
};
use clap::{Args, Subcommand, ValueEnum};
use failover::FailoverArgs;
use fleet::FleetArgs;
use load::{Load, Pace};
use measure::Measure;
use quorate_net::rt::Listener;
use report::Report;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Measure the write throughput of one sequential client:
    quorate bench put
  Measure the write throughput of 256 clients on 16 connections, for 30 seconds:
    quorate bench put --clients 256 --duration 30s
  Measure read latency at 5,000 requests per second:
    quorate bench get --clients 64 --rate 5000
  Measure timestamp throughput with 10,000 callers that share one connection:
    quorate bench timestamp --clients 10000 --connections 1
  Measure job submission throughput. The jobs are canceled and deleted afterwards:
    quorate bench submit --clients 64 --count 5000
  Measure Kubernetes-style updates with 100 watchers, against etcd or Quorate:
    quorate bench txn --api etcd --endpoints 127.0.0.1:2379 --clients 64 --watchers 100
  Measure how long writes are unavailable after the leader is killed:
    quorate bench failover
  Measure what 500 executors cost the masters, and whether their tasks survive a failover:
    quorate bench fleet";

/// The upper limit of `--clients`, `--connections`, `--watchers` and `--leases`.
const CLIENTS_MAX: u32 = 10_000;
/// The default number of connections, if there are at least as many clients.
const CONNECTIONS: u32 = 16;

/// The kind of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Put,
    Get,
    Txn,
    List,
    KeepAlive,
    Submit,
    Timestamp,
    Assign,
    Call,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Txn => "txn",
            Self::List => "list",
            Self::KeepAlive => "keep-alive",
            Self::Submit => "submit",
            Self::Timestamp => "timestamp",
            Self::Assign => "assign",
            Self::Call => "call",
        }
    }
}

/// How keys are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Api {
    Quorate,
    Etcd,
}

/// The subcommands of `quorate bench`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum BenchCommand {
    /// Benchmark writes. Each client waits for a response before it sends its next request
    Put(LoadArgs),
    /// Benchmark reads, which are linearizable unless you pass --stale
    Get(LoadArgs),
    /// Benchmark Kubernetes-style updates over the etcd API: put a key if its revision matches, and otherwise read it
    Txn(LoadArgs),
    /// Benchmark Kubernetes-style list requests over the etcd API, with 500 keys per page
    List(LoadArgs),
    /// Benchmark lease renewals over the etcd API. Each client has its own lease and stream
    KeepAlive(LoadArgs),
    /// Benchmark job submission, with jobs that are too large to be placed on an executor
    Submit(LoadArgs),
    /// Benchmark timestamp allocation. The requests of clients that share a connection are sent in batches
    Timestamp(LoadArgs),
    /// Benchmark the requests that reserve space for new rows in the segments (groups of rows) of a vector database
    Assign(LoadArgs),
    /// Benchmark a command of your own application. Its effects are not undone afterwards
    Call {
        /// The command as JSON. Each `$KEY` in it is replaced with a number below --key-space
        #[arg(value_name = "JSON")]
        command: String,
        #[command(flatten)]
        load: LoadArgs,
    },
    /// Start three local masters, and measure how long writes are unavailable when the leader fails
    Failover(FailoverArgs),
    /// Start three local masters and many lightweight executors, and measure their load and their recovery from failures
    Fleet(FleetArgs),
    /// Run a server that responds immediately without doing any work, to measure the limits of the machine and HTTP/2
    Floor {
        /// Address to listen on, as HOST:PORT
        address: String,
    },
}

impl BenchCommand {
    /// How many threads the command needs.
    pub(super) const fn threads(&self) -> u16 {
        match self {
            Self::Put(load)
            | Self::Get(load)
            | Self::Txn(load)
            | Self::List(load)
            | Self::KeepAlive(load)
            | Self::Submit(load)
            | Self::Timestamp(load)
            | Self::Assign(load)
            | Self::Call { load, .. } => load.threads,
            Self::Fleet(fleet) => fleet.threads,
            Self::Failover(_) | Self::Floor { .. } => 1,
        }
    }

    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Put(load) => load.run(Kind::Put, shared).await,
            Self::Get(load) => load.run(Kind::Get, shared).await,
            Self::Txn(load) => LoadArgs { api: Api::Etcd, ..load }.run(Kind::Txn, shared).await,
            Self::List(load) => LoadArgs { api: Api::Etcd, ..load }.run(Kind::List, shared).await,
            Self::KeepAlive(load) => {
                let leases = load.leases.max(load.clients);
                LoadArgs { api: Api::Etcd, leases, ..load }.run(Kind::KeepAlive, shared).await
            }
            Self::Submit(load) => load.run(Kind::Submit, shared).await,
            Self::Timestamp(load) => load.run(Kind::Timestamp, shared).await,
            Self::Assign(load) => load.run(Kind::Assign, shared).await,
            Self::Call { command, load } => {
                super::application::checked_json("command", &command.replace(load::KEY, "0"))?;
                LoadArgs { command, ..load }.run(Kind::Call, shared).await
            }
            Self::Failover(failover) => failover.run(shared.output).await,
            Self::Fleet(fleet) => fleet.run(shared.output).await,
            Self::Floor { address } => floor(&address).await,
        }
    }
}

async fn floor(address: &str) -> Result<(), Failure> {
    let stop = stop_signal(false)?;
    let listener = Listener::bind(address)
        .await
        .map_err(|error| Failure::refused(format!("address is {address}: {error}")))?;

    output::line(&format!(
        "serving at {address}: measure it with `quorate bench put --api etcd --endpoints {address}`"
    ))?;
    quorate_net::serve_floor(listener, stop).await;
    Ok(())
}

/// How a cluster is asked.
#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Number of concurrent clients
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    clients: u32,
    /// Number of connections that the clients share. Each connection registers with the masters as a separate client [default: one per client, up to 16]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    connections: Option<u32>,
    /// Duration of the measurement
    #[arg(long, visible_alias = "for", value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    duration: Duration,
    /// Stop after this many responses, instead of after --duration
    #[arg(long, value_name = "NUMBER", conflicts_with = "duration", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Time to send requests before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    warm_up: Duration,
    /// Total requests per second across all clients. Latency is measured from each request's scheduled time, so it includes any
    /// backlog [default: unlimited]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Size of each value in bytes
    #[arg(long, visible_alias = "value", value_name = "BYTES", default_value_t = 256, value_parser = value_size)]
    value_size: usize,
    /// Number of distinct keys
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    key_space: u64,
    /// Access the keys sequentially instead of randomly
    #[arg(long)]
    in_order: bool,
    /// Use keys with this prefix, and do not delete them at the end. For a benchmark that reads keys, the keys must already exist [default: a new
    /// prefix]
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Distribute the connections across the endpoints in round-robin order. By default, all connections use one available
    /// endpoint
    #[arg(long)]
    spread: bool,
    /// Read each master's local state, which may be out of date, instead of making linearizable reads
    #[arg(long)]
    stale: bool,
    /// API to use. With `etcd`, you can also benchmark a real etcd cluster
    #[arg(long, value_enum, ignore_case = true, default_value_t = Api::Quorate)]
    api: Api,
    /// Number of additional clients that watch all keys during the benchmark
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=i64::from(CLIENTS_MAX)))]
    watchers: u32,
    /// Attach the keys to this many leases. Requires --api etcd
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=i64::from(CLIENTS_MAX)))]
    leases: u32,
    /// Keep the benchmark's data in the cluster afterwards
    #[arg(long)]
    keep: bool,
    /// Number of threads. With more than one, connection I/O runs on different threads than the clients
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
    /// For `bench call`.
    #[arg(skip)]
    command: String,
}

fn value_size(text: &str) -> Result<usize, String> {
    let limit = quorate_core::limits::VALUE_BYTES;
    let wrong = || format!("`{text}` is no size of a value: 0 to {limit} bytes");
    text.parse().ok().filter(|&size| size <= limit).ok_or_else(wrong)
}

impl LoadArgs {
    async fn run(self, kind: Kind, shared: &Shared) -> Result<(), Failure> {
        match (self.api, kind) {
            (Api::Etcd, Kind::Submit | Kind::Timestamp | Kind::Assign | Kind::Call) => {
                return Err(Failure::usage(format!(
                    "--api etcd does not support {}: use it with put, get, txn, list or keep-alive",
                    kind.name()
                )));
            }
            (Api::Quorate, _) if self.leases > 0 => return Err(Failure::usage("--leases needs --api etcd")),
            _ => {}
        }

        let connections = self.connections.unwrap_or(CONNECTIONS).min(self.clients);
        let endpoints = shared.endpoints()?;
        let connect = |number: u32| match self.spread {
            true => shared.cluster_at(&endpoints[number as usize % endpoints.len()..][..1]),
            false => shared.cluster(),
        };
        let clusters: Vec<Client> = (0..connections).map(connect).collect::<Result<_, Failure>>()?;
        let mut load = Load::new(kind, clusters, &self);
        output::note(&format!(
            "{}: {} client(s) on {connections} connection(s), at {}",
            kind.name(),
            self.clients,
            endpoints.join(",")
        ));

        load.prepare(self.leases).await?;
        let watchers = load.watch(self.watchers).await?;
        let pace = Pace::new(self.rate, self.count);
        let measure = Measure::new(self.warm_up, self.count.is_none().then_some(self.duration));
        let measured = measure.run(&load, &pace, self.clients).await;

        drop(watchers);
        let cleaned = if self.keep || self.prefix.is_some() { Ok(()) } else { load.clean_up().await };
        let measured = measured?;

        let report = Report {
            kind,
            clients: self.clients,
            connections,
            value_size: self.value_size,
            key_space: self.key_space,
            rate: self.rate,
            measured: &measured,
        };
        report.print(shared.output)?;
        cleaned
    }
}
