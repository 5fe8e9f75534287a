//! `quorate etcd`, or the program under the name `etcd`: a master that is started as etcd is.

mod flags;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod members;
mod security;

use crate::{
    cli::configuration::files,
    cluster,
    config::{
        self,
        layer::{Layer, Origin},
        server::{ServerRole, ServerSettings},
        values::{format_members, milliseconds, one_of, parse_duration, parse_number},
    },
    failure::Failure,
    output, process,
};
use flags::{Given, HONOURED};
use pb::key_limits::History;
use quorate_core::limits::TXN_OPERATIONS;
use quorate_net::{
    Credentials, ETCD_VERSION, address_of_url, limits::STREAMS_PER_CONNECTION, rt::Listener,
    server::ServerOptions, tls::Acceptor,
};
use quorate_proto::v1 as pb;
use std::{num::NonZeroU32, path::Path, time::Duration};

/// The name of the command. A program file of this name runs only this command.
pub(super) const NAME: &str = "etcd";
/// etcd's default quota.
const QUOTA_BYTES: u64 = 2 << 30;

pub(super) fn run(arguments: Vec<String>) -> Result<(), Failure> {
    let asks = |flag: &str| {
        arguments.iter().any(|word| word.starts_with('-') && word.trim_start_matches('-') == flag)
    };
    if asks("version") {
        return output::line(&format!(
            "etcd Version: {ETCD_VERSION}\nQuorate Version: {}",
            env!("CARGO_PKG_VERSION")
        ));
    }
    if asks("help") || asks("h") {
        return help();
    }

    let variables = std::env::vars_os()
        .map(|(name, text)| (name.to_string_lossy().into(), text.to_string_lossy().into()));
    let given = Given::read(arguments, variables, files::settings_of)?;
    let limits = limits(&given)?;
    // In a file, a bare number counts nanoseconds.
    let period = |text: &str| text.parse().map(Duration::from_nanos).or_else(|_| parse_duration(text));
    let progress = given.parse("watch-progress-notify-interval", period)?;

    given.parse("advertise-client-urls", addresses)?;
    let urls: Vec<_> = list(given.text("advertise-client-urls")).map(str::to_owned).collect();
    let clients =
        [given.parse("listen-client-urls", addresses)?, given.parse("listen-client-http-urls", addresses)?]
            .concat();
    let probes = given.parse("listen-metrics-urls", addresses)?;
    let (first, others) =
        clients.split_first().ok_or_else(|| Failure::usage("listen-client-urls has no URL"))?;

    let (mut security, tls) = security::read(&given)?;
    security.clients = tls.clone().filter(|_| first.1);
    let settings = settings(&given, &first.0, &security.to_peers.clone().into())?;
    settings.logs.start();

    if let ignored @ [_, ..] = &given.ignored()[..] {
        tracing::warn!("not honoured: {}", ignored.join(", "));
    }

    let peer = (settings.listen_peer.clone(), security.peers.is_some());
    for (open, _) in clients
        .iter()
        .chain([&peer])
        .filter(|(address, tls)| config::check_loopback(&Layer::default(), "", address, *tls).is_err())
    {
        tracing::warn!(
            "there is no TLS at {open}: anyone on that network can read and change what passes there"
        );
    }
    security::warning(&given).inspect(|text| tracing::warn!("{text}"));

    let mut options = ServerOptions::default();
    options.security = security;
    options.max_streams = max_streams(&given)?;

    let stop = process::stop_signal(false);
    super::block_on(settings.threads, async {
        let others = listen(others, tls.as_ref()).await?;
        let probes = listen(&probes, tls.as_ref()).await?;
        let mut node = cluster::start_master(&settings, options).await?;

        others.into_iter().for_each(|listener| node.serve_clients(listener));
        probes.into_iter().for_each(|listener| node.serve_probes(listener));

        let etcd = node.etcd();
        let name = given.text("name").to_owned();
        if !progress.is_zero() {
            etcd.notify_progress_every(progress);
        }
        tokio::spawn(async move {
            etcd.announce(&name, &urls, limits).await;
            tracing::info!("ready to serve client requests");
        });

        cluster::run_master(node, &settings, config::known::files(&settings.data_dir, None), stop?).await
    })
}

fn help() -> Result<(), Failure> {
    output::line(
        "Run one master with etcd's flags, its ETCD_ variables or its configuration file\n\nUsage: quorate etcd [FLAGS]\n",
    )?;
    for (name, default, meaning) in HONOURED {
        let default = if default.is_empty() { String::new() } else { format!(" [{default}]") };
        output::line(&format!("  --{name:<32}{meaning}{default}"))?;
    }
    output::line(
        "\nFlags for discovery and automatic TLS are refused. etcd's others have no effect, and are named at the start.\n\
         The QUORATE_ variables of `quorate server` count as well, but for TLS, tokens and Kubernetes.\n\n\
         Examples:\n  A single member at localhost:2379:\n    quorate etcd --data-dir ./one",
    )
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|url| !url.is_empty())
}

/// Parses URLs into addresses, each with whether it has TLS. `localhost` becomes IPv4, as in Go: etcd's clients count on that.
fn addresses(urls: &str) -> Result<Vec<(String, bool)>, String> {
    list(urls)
        .map(|url| {
            Ok((address_of_url(&url.replace("//localhost:", "//127.0.0.1:"))?, security::has_tls(url)))
        })
        .collect()
}

async fn listen(addresses: &[(String, bool)], tls: Option<&Acceptor>) -> Result<Vec<Listener>, Failure> {
    let bind = async |(address, has_tls): &(String, bool)| {
        Ok(cluster::listen(address).await?.with_tls(tls.filter(|_| *has_tls).cloned()))
    };
    futures::future::try_join_all(addresses.iter().map(&bind)).await
}

/// The limit of open calls on one connection. `None` for 0, which etcd takes for no limit.
fn max_streams(given: &Given) -> Result<Option<NonZeroU32>, Failure> {
    let limit = given.parse("max-concurrent-streams", |text| parse_number(text, 0, u32::MAX.into()))? as u32;

    // No warning for the highest number, which is etcd's default.
    if (STREAMS_PER_CONNECTION + 1..u32::MAX).contains(&limit) {
        tracing::warn!(
            "max-concurrent-streams is {limit}: a connection takes at most {STREAMS_PER_CONNECTION}"
        );
    }
    Ok(NonZeroU32::new(limit))
}

/// The quota, the size of transactions and the kept history that etcd's flags ask for.
fn limits(given: &Given) -> Result<pb::KeyLimits, Failure> {
    let quota_bytes = given.parse("quota-backend-bytes", |text| match text.parse::<i64>() {
        Ok(0) => Ok(QUOTA_BYTES),
        Ok(bytes) => Ok(bytes.try_into().unwrap_or(0)),
        Err(_) => Err(format!("`{text}` is no number of bytes")),
    })?;
    let operations = given.parse("max-txn-ops", |text| parse_number(text, 1, TXN_OPERATIONS.0.into()))?;

    let by_time = given.parse("auto-compaction-mode", |text| {
        one_of(text, "mode", &[("periodic", true), ("revision", false)])
    })?;
    let kept = given.parse("auto-compaction-retention", |text| match text.parse::<u32>() {
        _ if !by_time => parse_number(text, 0, u64::MAX),
        Ok(hours) => Ok(milliseconds(Duration::from_hours(hours.into()))),
        Err(_) => parse_duration(text).map(milliseconds),
    })?;
    let history = match kept {
        0 => History::Everything(true),
        _ if by_time => History::AgeMs(kept),
        _ => History::Revisions(kept),
    };

    Ok(pb::KeyLimits { quota_bytes, txn_operations: operations as u32, history: Some(history) })
}

/// Translates etcd's flags into the settings of a master. May ask other members who this one is.
fn settings(
    given: &Given,
    listen_client: &str,
    credentials: &Credentials,
) -> Result<ServerSettings, Failure> {
    let mut layer = Layer::default();
    let mut set = |key, text: String, flag| layer.set(key, text, Origin::Flag(flag));

    let time = |name| {
        given.parse(name, |text| (!text.is_empty()).then(|| parse_number(text, 1, 50_000)).transpose())
    };
    let heartbeat = time("heartbeat-interval")?;
    heartbeat.inspect(|ms| set("timing.heartbeat", format!("{ms}ms"), "heartbeat-interval"));
    if let Some(ms) = time("election-timeout")?.or(heartbeat.map(|ms| 10 * ms)) {
        for (key, ms) in
            [("timing.election_min", ms), ("timing.election_max", 2 * ms), ("timing.disk_stall", ms)]
        {
            set(key, format!("{ms}ms"), "election-timeout");
        }
    }

    for (key, flag) in [("log.level", "log-level"), ("log.format", "log-format")] {
        match given.text(flag) {
            "" | "console" => {}
            "panic" | "fatal" => set(key, "error".to_owned(), flag),
            text => set(key, text.to_owned(), flag),
        }
    }

    let default = format!("{}.etcd", given.text("name"));
    set(
        "data_dir",
        Some(given.text("data-dir")).filter(|it| !it.is_empty()).map_or(default, str::to_owned),
        "data-dir",
    );
    // No refusal for want of TLS: whoever writes http:// has asked for none.
    set("insecure", true.to_string(), "listen-client-urls");

    let [(listen_peer, _)] = given.parse("listen-peer-urls", |urls| {
        addresses(urls)?
            .try_into()
            .map_err(|_| "a member listens at exactly one: http://0.0.0.0:PORT has all addresses".to_owned())
    })?;

    let mut layer = config::gather::<ServerRole>(None, layer)?;
    let directory = layer.read("data_dir", String::new(), |text| Ok(text.to_owned()))?;
    let (node, known) = super::block(members::find(given, credentials, Path::new(&directory)), false)?;
    layer.set("node", node.to_string(), Origin::Flag("name"));
    layer.set("members", format_members(&known.members), Origin::Flag("initial-cluster"));

    let resolved = ServerSettings::resolve(&layer, known.joined.then_some(known.cluster))?;
    if let Some((name, _)) = resolved.others.first() {
        return Err(Failure::usage(format!("{}{name} is for `quorate server`", layer.blame(name)))
            .with_next("see `quorate etcd --help`"));
    }
    Ok(ServerSettings {
        listen_peer,
        listen_client: listen_client.to_owned(),
        begun: Some(known),
        ..resolved
    })
}
