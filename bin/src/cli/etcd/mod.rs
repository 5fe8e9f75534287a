//! `quorate etcd`, or the program under the name `etcd`: a master that is started as etcd is.

mod auto_tls;
mod flags;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod member;
mod members;
mod rehearsal;
mod restore;
mod security;
mod stale;
mod table;
mod takeover;
mod urls;

pub(super) use restore::RestoreFlags;

use crate::{
    cli::configuration::files,
    config::{
        self,
        known::Known,
        layer::{Layer, Origin},
        logs::Logs,
        server::{ServerRole, ServerSettings},
        values::{format_members, milliseconds, one_of, parse_bool, parse_duration, parse_number},
    },
    failure::Failure,
    output, process,
};
use flags::Given;
use member::Member;
use pb::key_limits::History;
use quorate_core::{
    limits::{LARGE_REQUEST_BYTES, TXN_OPERATIONS},
    types::NodeId,
};
use quorate_net::{
    Credentials, ETCD_VERSION,
    limits::{BCRYPT_COST, STREAMS_PER_CONNECTION},
    rt::UNIX_PREFIX,
};
use quorate_proto::v1 as pb;
use std::{num::NonZeroU32, path::PathBuf, time::Duration};
use table::HONOURED;
use takeover::{Files, Takeover};
use urls::{Address, Schemes, addresses};

/// The name of the command. A program file of this name runs only this command.
pub(super) const NAME: &str = "etcd";
/// etcd's default quota.
const QUOTA_BYTES: u64 = 2 << 30;
/// Heartbeats wait behind a large entry. With requests above this size, the election timeout grows by default: by the second
/// number of milliseconds for each MiB, which is enough for four followers at 1 Gbit/s.
const SLOW_REQUESTS: (u64, u64) = (4 << 20, 64);

pub(super) fn run(mut arguments: Vec<String>) -> Result<(), Failure> {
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

    let is_rehearsal = arguments.extract_if(.., |word| word == "--check" || word == "-check").count() > 0;
    let variables = std::env::vars_os()
        .map(|(name, text)| (name.to_string_lossy().into(), text.to_string_lossy().into()));
    let mut given = Given::read(arguments, variables, files::settings_of)?;
    let layer = layer(&given)?;

    let logs = Logs::resolve(&layer)?;
    // The warnings of a start are a part of a rehearsal's report, whatever the unit logs.
    if is_rehearsal { Logs { json: false, level: "warn".to_owned() } } else { logs }.start();

    let directory = layer.read("data_dir", PathBuf::new(), |text| Ok(PathBuf::from(text)))?;
    let files = Files::new(&given, &directory);
    if files.has_member() {
        given.forget_founding();
    }
    given.refuse_unsafe()?;

    let clients = urls::listened(&given, &["listen-client-urls", "listen-client-http-urls"])?;
    let peers = urls::listened(&given, &["listen-peer-urls"])?;
    let [(listen_client, more_clients), (listen_peer, more_peers)] =
        [first_and_others("listen-client-urls", &clients)?, first_and_others("listen-peer-urls", &peers)?];

    let makes_certificates = security::is_automatic(&given, "")? || security::is_automatic(&given, "peer-")?;
    let scratch = (is_rehearsal && makes_certificates).then(super::temporary::Folder::new).transpose()?;
    let for_certificates = scratch.as_ref().map_or(&directory, |scratch| &scratch.0);
    let (mut security, client_tls) = security::read(&given, for_certificates)?;
    security.clients = listen_client.1.acceptor(client_tls.as_ref());
    let credentials = Credentials::from(security.to_peers.clone());

    // In a file, a bare number counts nanoseconds.
    let period = |text: &str| text.parse().map(Duration::from_nanos).or_else(|_| parse_duration(text));
    given.parse("advertise-client-urls", addresses)?;
    let member = Member {
        name: given.text("name").to_owned(),
        client_urls: list(given.text("advertise-client-urls")).map(str::to_owned).collect(),
        more_clients,
        more_peers,
        probes: urls::listened(&given, &["listen-metrics-urls"])?,
        client_tls,
        security,
        max_streams: max_streams(&given)?,
        limits: limits(&given)?,
        progress_period: given.parse("watch-progress-notify-interval", period)?,
        pings: (
            given.parse("grpc-keepalive-interval", period)?,
            given.parse("grpc-keepalive-timeout", period)?,
        ),
        request_bytes: request_bytes(&given)?.min(LARGE_REQUEST_BYTES as u64) as usize,
        bcrypt_cost: bcrypt_cost(&given)?,
    };

    warn(&given, clients.iter().chain(&peers));
    if is_rehearsal {
        return rehearsal::run(&given, layer, &files, &member);
    }

    if layer.get("tls.directory").is_some() {
        return Err(Failure::usage(format!(
            "{}tls.directory is only for `quorate server`",
            layer.blame("tls.directory")
        )));
    }
    let (mut settings, takeover) = settings(&given, layer.clone(), files, &credentials)?;
    let duties = crate::maintenance::MasterDuties::resolve(&layer, &settings)?;
    settings.listen_client = listen_client.0;
    settings.listen_peer = listen_peer.0;

    let stop = process::stop_signal(false)?;
    super::block_on(settings.threads, member.run(settings, takeover, duties, stop))
}

/// Logs what has no effect, and what is not protected.
fn warn<'a>(given: &Given, addresses: impl Iterator<Item = &'a Address>) {
    if let ignored @ [_, ..] = &given.ignored()[..] {
        tracing::warn!("not honoured: {}", ignored.join(", "));
    }
    if !given.text("wal-dir").is_empty() {
        tracing::warn!(
            "wal-dir is only read, to take over from etcd: Quorate writes its own log into the data directory"
        );
    }

    if request_bytes(given).is_ok_and(|bytes| bytes > LARGE_REQUEST_BYTES as u64) {
        tracing::warn!(
            "max-request-bytes is {}: a request has at most {LARGE_REQUEST_BYTES}",
            given.text("max-request-bytes")
        );
    }
    if let urls @ [_, _, ..] = &Vec::from_iter(list(given.text("initial-advertise-peer-urls")))[..] {
        match urls::peer_address(urls.iter().copied()) {
            Ok(used) => {
                tracing::warn!("initial-advertise-peer-urls has several URLs: other members use only {used}");
            }
            Err(why) => {
                tracing::warn!("initial-advertise-peer-urls has several URLs, and the first is wrong: {why}");
            }
        }
    }

    for (open, _) in
        addresses.filter(|(address, _)| !address.starts_with(UNIX_PREFIX)).filter(|(address, schemes)| {
            config::check_loopback(&Layer::default(), "", address, *schemes == Schemes::Tls).is_err()
        })
    {
        tracing::warn!(
            "there is no TLS at {open}: anyone on that network can read and change what passes there"
        );
    }
    security::warnings(given).iter().for_each(|text| tracing::warn!("{text}"));
}

fn help() -> Result<(), Failure> {
    output::line(
        "Run one master with etcd's flags, ETCD_ variables or configuration file\n\nUsage: quorate etcd [FLAGS]\n",
    )?;
    output::line(&format!(
        "  --{:<32}Check whether Quorate can take over from this etcd member, without changing anything",
        "check"
    ))?;
    for (name, default, meaning) in HONOURED {
        let default = if default.is_empty() { String::new() } else { format!(" [default: {default}]") };
        output::line(&format!("  --{name:<32}{meaning}{default}"))?;
    }
    output::line(
        "\nDiscovery flags are rejected in a new cluster. All other etcd flags are ignored, with a warning at startup.\n\
         The QUORATE_ variables of `quorate server` also apply, except those for TLS, tokens and Kubernetes.\n\n\
         Examples:\n  Start a single member at localhost:2379:\n    quorate etcd --data-dir ./one\n  \
         Check a running etcd member before you replace its binary:\n    quorate etcd --check --config-file /etc/etcd/etcd.yml",
    )
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|url| !url.is_empty())
}

fn request_bytes(given: &Given) -> Result<u64, Failure> {
    given.parse("max-request-bytes", |text| parse_number(text, 1, u64::MAX))
}

fn first_and_others(flag: &str, addresses: &[Address]) -> Result<(Address, Vec<Address>), Failure> {
    let (first, others) =
        addresses.split_first().ok_or_else(|| Failure::usage(format!("{flag} has no URL")))?;
    Ok((first.clone(), others.to_vec()))
}

/// The cost of new passwords. Like etcd, it takes the default for one that bcrypt does not have.
fn bcrypt_cost(given: &Given) -> Result<u32, Failure> {
    const DEFAULT: u32 = 10;
    let (least, most) = BCRYPT_COST;

    let cost = given.parse("bcrypt-cost", |text| parse_number(text, 0, u32::MAX.into()))? as u32;
    if (least..=most).contains(&cost) {
        return Ok(cost);
    }
    tracing::warn!("bcrypt-cost is {cost}: it must be {least} to {most}, so {DEFAULT} is used");
    Ok(DEFAULT)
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
        Err(_) => Err(format!("`{text}` is not a number of bytes")),
    })?;

    let asked = given.parse("max-txn-ops", |text| parse_number(text, 1, u64::MAX))?;
    let operations = asked.min(TXN_OPERATIONS.0.into());
    if operations < asked {
        tracing::warn!("max-txn-ops is {asked}: a transaction has at most {operations}");
    }

    let by_time = given.parse("auto-compaction-mode", |text| {
        one_of(text, "mode", &[("periodic", true), ("revision", false)])
    })?;
    let kept = given.parse("auto-compaction-retention", |text| match text.parse::<u32>() {
        _ if !by_time => kept_revisions(text),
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

/// Like etcd, it takes a duration for as many revisions as that has nanoseconds.
fn kept_revisions(text: &str) -> Result<u64, String> {
    parse_number(text, 0, u64::MAX).or_else(|why| {
        let revisions = parse_duration(text).ok().and_then(|it| u64::try_from(it.as_nanos()).ok()).ok_or(why)?;
        tracing::warn!("auto-compaction-retention is {text} in the mode revision: as in etcd, that keeps {revisions} revisions");
        Ok(revisions)
    })
}

/// Translates etcd's flags into the settings of a master, but for its members and addresses.
fn layer(given: &Given) -> Result<Layer, Failure> {
    let mut layer = Layer::default();
    let mut set = |key, text: String, flag| layer.set(key, text, Origin::Flag(flag));

    let time = |name| {
        given.parse(name, |text| (!text.is_empty()).then(|| parse_number(text, 1, 50_000)).transpose())
    };
    let heartbeat = time("heartbeat-interval")?;
    heartbeat.inspect(|ms| set("timing.heartbeat", format!("{ms}ms"), "heartbeat-interval"));

    let bytes = request_bytes(given)?.min(LARGE_REQUEST_BYTES as u64);
    let for_requests = (bytes > SLOW_REQUESTS.0).then_some((bytes >> 20) * SLOW_REQUESTS.1);
    if let Some(ms) = time("election-timeout")?.or(heartbeat.map(|ms| 10 * ms).max(for_requests)) {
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

    config::gather::<ServerRole>(None, layer)
}

/// Finds out which member this is, and completes its settings. That may read the files of an etcd, or ask other members.
fn settings(
    given: &Given,
    layer: Layer,
    files: Files,
    credentials: &Credentials,
) -> Result<(ServerSettings, Option<Takeover>), Failure> {
    let is_forced = given.parse("force-new-cluster", parse_bool)?;
    let directory = &files.directory.clone();
    config::small_files::mend(directory);
    let takeover = Takeover::prepare(files, is_forced)?;
    if is_forced {
        members::force_new_cluster(directory)?;
    }

    let (node, known) = match &takeover {
        Some(takeover) => (takeover.node, takeover.known()),
        None => super::block(members::find(given, credentials, directory), false)?,
    };
    Ok((settings_of_member(layer, node, known)?, takeover))
}

fn settings_of_member(mut layer: Layer, node: NodeId, known: Known) -> Result<ServerSettings, Failure> {
    layer.set("node", node.to_string(), Origin::Flag("name"));
    layer.set("members", format_members(&known.members), Origin::Flag("initial-cluster"));

    let resolved = ServerSettings::resolve(&layer, known.joined.then_some(known.cluster))?;
    if let Some((name, _)) = resolved.others.first() {
        return Err(Failure::usage(format!("{}{name} is for `quorate server`", layer.blame(name)))
            .with_next("see `quorate etcd --help`"));
    }
    Ok(ServerSettings { begun: Some(known), ..resolved })
}
