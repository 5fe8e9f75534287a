//! `quorate bench`: how many requests a cluster answers, how long each takes, and how much work that is for its masters.

mod etcd;
mod failover;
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
use load::{Load, Pace};
use measure::Measure;
use quorate_net::rt::Listener;
use report::Report;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  How many keys a second can one client set, one after the other?
    quorate bench put
  And 256 of them, over 16 connections, for half a minute?
    quorate bench put --clients 256 --duration 30s
  How long do reads wait at 5,000 a second?
    quorate bench get --clients 64 --rate 5000
  How many timestamps a second do 10,000 callers in one process get?
    quorate bench timestamp --clients 10000 --connections 1
  How many jobs a second can be submitted? They are canceled and deleted afterwards.
    quorate bench submit --clients 64 --count 5000
  How many of Kubernetes' updates does an etcd take, or Quorate in its place, while 100 clients watch?
    quorate bench txn --api etcd --endpoints 127.0.0.1:2379 --clients 64 --watchers 100
  How long do writes wait when a leader is killed?
    quorate bench failover";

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
        }
    }
}

/// How keys are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Api {
    Quorate,
    Etcd,
}

/// Measure a cluster.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum BenchCommand {
    /// Set keys: each client asks, waits for the answer, and asks again
    Put(LoadArgs),
    /// Read keys, linearizable
    Get(LoadArgs),
    /// Update keys as Kubernetes does, over etcd's API: compare the revision, put, or else read
    Txn(LoadArgs),
    /// Read pages of 500 keys as Kubernetes does, over etcd's API
    List(LoadArgs),
    /// Renew leases over etcd's API: each client has a lease and a stream of its own
    KeepAlive(LoadArgs),
    /// Submit jobs that no executor has room for
    Submit(LoadArgs),
    /// Get timestamps; clients of one connection share requests
    Timestamp(LoadArgs),
    /// Get room for rows in segments of a collection
    Assign(LoadArgs),
    /// Start three masters here, and measure how long writes wait when the leader goes
    Failover(FailoverArgs),
    /// Answer every call at once and do nothing, to see what the machine and HTTP/2 alone allow
    Floor {
        /// Where to listen, as HOST:PORT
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
            | Self::Assign(load) => load.threads,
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
            Self::Failover(failover) => failover.run(shared.output).await,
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
    /// How many clients ask at the same time
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    clients: u32,
    /// Connections, each with a session, that the clients share [default: one for each client, 16 at most]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    connections: Option<u32>,
    /// For how long
    #[arg(long, visible_alias = "for", value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    duration: Duration,
    /// Until so many were answered; the duration does not count then
    #[arg(long, value_name = "NUMBER", conflicts_with = "duration", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Asked for so long before anything is measured
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    warm_up: Duration,
    /// Requests a second of all clients together, whether or not answers come; how long one waits is counted from when it
    /// was due [default: as many as are answered]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Bytes of a value
    #[arg(long, visible_alias = "value", value_name = "BYTES", default_value_t = 256, value_parser = value_size)]
    value_size: usize,
    /// Different keys
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    key_space: u64,
    /// Take the keys one after the other, and not at random
    #[arg(long)]
    in_order: bool,
    /// Use the keys with this prefix, and leave them in the cluster; reads do not write them first [default: a new prefix]
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Give each connection one of the endpoints, in turn; without this, all go to one that answers
    #[arg(long)]
    spread: bool,
    /// Read whatever the asked master has
    #[arg(long)]
    stale: bool,
    /// With `etcd`, the endpoints may be those of a real etcd
    #[arg(long, value_enum, ignore_case = true, default_value_t = Api::Quorate)]
    api: Api,
    /// Clients that watch all keys meanwhile
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=i64::from(CLIENTS_MAX)))]
    watchers: u32,
    /// Leases that the keys are spread over; needs --api etcd
    #[arg(long, value_name = "NUMBER", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=i64::from(CLIENTS_MAX)))]
    leases: u32,
    /// Leave what was written in the cluster
    #[arg(long)]
    keep: bool,
    /// Threads; with more than one, the connections are carried by others than the clients
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
}

fn value_size(text: &str) -> Result<usize, String> {
    let limit = quorate_core::limits::VALUE_BYTES;
    let wrong = || format!("`{text}` is no size of a value: 0 to {limit} bytes");
    text.parse().ok().filter(|&size| size <= limit).ok_or_else(wrong)
}

impl LoadArgs {
    async fn run(self, kind: Kind, shared: &Shared) -> Result<(), Failure> {
        match (self.api, kind) {
            (Api::Etcd, Kind::Submit | Kind::Timestamp | Kind::Assign) => {
                return Err(Failure::usage(format!(
                    "--api etcd has no {}: it goes with put, get and txn",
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
