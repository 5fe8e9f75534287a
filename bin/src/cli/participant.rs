//! `quorate participant` and `quorate tick`: the processes of a vector database, and how far they are.

use super::{
    Shared,
    feed::WatchArgs,
    pages::{self, PAGE},
};
use crate::{
    cluster::{Client, ClientError},
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, Table, catalog::time_of, time},
};
use clap::Subcommand;
use pb::ParticipantRole as Role;
use quorate_proto::{message, v1 as pb, v2};
use serde_json::{Value, json};
use std::time::Duration;

const EXAMPLES: &str = "\
Proxies append rows to a message queue (the row log), writers read that log and store the rows, and query nodes serve queries. All three register themselves as participants. A tick is a watermark timestamp. All rows with a timestamp \
below the proxies' tick have been written to the row log, and all rows below the writers' tick have been read from that log.

Examples:
  Show both ticks, and the participants that they are waiting for:
    quorate tick show
  Watch the proxies' tick:
    quorate tick watch
  List the participants, and remove a participant that is delaying the ticks:
    quorate participant list
    quorate participant remove 17";

/// The subcommands of `quorate participant`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ParticipantCommand {
    /// List the processes that accept rows (proxies), store rows (writers) and serve queries (query nodes), with the timestamp that each has reached (its tick)
    #[command(after_help = EXAMPLES)]
    List,
    /// Show one participant, a registered process that accepts, stores or queries rows
    #[command(after_help = EXAMPLES)]
    Show {
        /// ID of the participant
        id: u64,
    },
    /// Reject further progress reports (ticks) from a participant, a process that accepts, stores or queries rows, so that it is removed when its lease expires
    #[command(after_help = EXAMPLES)]
    Remove {
        /// ID of the participant
        id: u64,
    },
}

/// The subcommands of `quorate tick`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum TickCommand {
    /// Show the timestamps (ticks) up to which all incoming rows have been logged and read back for storage, and the slowest process at each of these two steps
    #[command(after_help = EXAMPLES)]
    Show,
    /// Print the timestamp (tick) up to which all incoming rows have been logged, each time it advances
    #[command(after_help = EXAMPLES)]
    Watch {
        /// Instead, watch the timestamp up to which the processes that store rows (writers) have read the log
        #[arg(long)]
        writers: bool,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Show or change how often processes report their progress (ticks), and how long space stays reserved for new rows
    #[command(after_help = EXAMPLES)]
    Configure {
        /// Interval between the heartbeats of a process that accepts rows (a proxy) or stores them (a writer), from 10ms to 1s. A new cluster uses 50ms
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        interval: Option<Duration>,
        /// How long a process that accepts rows may use the space that it has reserved for them, from 500ms to 1m. A new cluster uses 2s
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        reservation: Option<Duration>,
    },
}

impl ParticipantCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::List => {
                let (all, _) = all(&cluster).await?;
                if json {
                    return output::json(
                        &json!({ "participants": all.iter().map(to_json).collect::<Value>() }),
                    );
                }
                print(&all)
            }
            Self::Show { id } => {
                let one = cluster.call(pb::GetParticipantRequest { id }).await?;
                if json { output::json(&to_json(&one)) } else { print(&[one]) }
            }
            Self::Remove { id } => {
                cluster.call(pb::RemoveParticipantRequest { request_id: None, id, stopped: false }).await?;
                if json {
                    return output::json(&json!({ "id": id, "removing": true }));
                }
                output::line(&format!("participant {id} is removed when its lease ends"))
            }
        }
    }
}

impl TickCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let (writers, watch) = match self {
            Self::Show => return show_ticks(&cluster, shared.output).await,
            Self::Configure { interval, reservation } => {
                return configure(&cluster, [interval, reservation], shared.output).await;
            }
            Self::Watch { writers, watch } => (writers, watch),
        };

        let (feed, of) =
            if writers { (pb::Feed::WriterTicks, "writers") } else { (pb::Feed::ProxyTicks, "proxies") };
        let line =
            |tick: &pb::FeedMessage| vec![(format!("{of} at {}", tick.timestamp), json!({ "of": of }))];
        watch.run(&cluster, feed, shared.output, line).await
    }
}

/// The ticks of all proxies and of all writers.
#[derive(Default)]
struct Ticks {
    proxies: u64,
    writers: u64,
}

/// All participants, and the ticks as of the last page.
async fn all(cluster: &Client) -> Result<(Vec<pb::Participant>, Ticks), Failure> {
    let mut ticks = Ticks::default();
    let request = |last: Option<&pb::Participant>| pb::ListParticipantsRequest {
        after: last.map_or(0, |last| last.id),
        limit: PAGE,
    };
    let page = |reply: pb::ListParticipantsReply| {
        ticks = Ticks { proxies: reply.proxies_tick, writers: reply.writers_tick };
        (reply.participants, reply.more)
    };
    Ok((pages::all(cluster, request, page).await?, ticks))
}

async fn show_ticks(cluster: &Client, format: Format) -> Result<(), Failure> {
    let (all, Ticks { proxies, writers }) = all(cluster).await?;

    let mut table = Table::new(["OF", "TICK", "TIME", "REGISTERED", "SLOWEST"]);
    let mut json = json!({});
    let mut remarks = Vec::new();
    let status = status(cluster).await?.unwrap_or_default();

    let barriers = [
        ("proxies", Role::Proxy, proxies, status.proxies),
        ("writers", Role::Writer, writers, status.writers),
    ];
    for (of, role, tick, barrier) in barriers {
        let own = || all.iter().filter(|participant| participant.role() == role);
        let count = own().count();
        let slowest = own().min_by_key(|participant| participant.tick);

        json[of] = json!({
            "tick": tick,
            "tick_text": tick.to_string(),
            "registered": count,
            "slowest": slowest.map(|it| it.id),
        });
        if let Some(barrier) = barrier {
            json[of]["lag_ms"] = barrier.lag_ms.into();
            json[of]["stuck"] = barrier.stuck.into();
            remarks.extend(remark(of, &barrier));
        }

        let slowest = slowest.map_or_else(|| "-".to_owned(), |it| format!("{} ({})", it.name, it.id));
        table.row([of.to_owned(), tick.to_string(), time_of(tick), count.to_string(), slowest]);
    }

    if format == Format::Json {
        return output::json(&json);
    }
    table.print()?;
    remarks.iter().try_for_each(|remark| output::line(remark))
}

/// What a leader of feature level 10 knows beyond the feeds. `None`: it is older.
async fn status(cluster: &Client) -> Result<Option<v2::TickStatus>, Failure> {
    match cluster.call_v2(v2::GetTicksRequest::default()).await {
        Err(ClientError::Refused { code: pb::RefusalCode::Invalid, .. }) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

/// What an operator has to know about a barrier, if anything.
fn remark(of: &str, barrier: &v2::Barrier) -> Option<String> {
    let lag = time::length(barrier.lag_ms);
    match barrier.unread {
        Some(it) => Some(format!("no writer reports on channel {} of collection {}: the {of} are {lag} behind", it.channel, it.collection)),
        None => barrier.stuck.then(|| {
            let name = output::harmless(&barrier.slowest_name);
            let only = match barrier.slowest_collections.join(", ") {
                names if names.is_empty() => names,
                names => format!(" for {}", output::harmless(&names)),
            };
            format!("the tick of the {of} is stuck{only}, {lag} behind: repair {name}, or run `quorate participant remove {}`", barrier.slowest)
        }),
    }
}

async fn configure(
    cluster: &Client,
    [interval, reservation]: [Option<Duration>; 2],
    format: Format,
) -> Result<(), Failure> {
    // In the request, 0 leaves a setting as it is.
    let ms = |flag: &str, time: Option<Duration>| match time.map(|time| time.as_millis()) {
        Some(0) => Err(Failure::usage(format!(
            "--{flag} is less than 1ms: see `quorate tick configure --help` for its range"
        ))),
        ms => Ok(u64::try_from(ms.unwrap_or(0)).unwrap_or(u64::MAX)),
    };
    let settings = message!(v2::TickSettings {
        interval_ms: ms("interval", interval)?,
        reservation_ms: ms("reservation", reservation)?
    });
    if settings != v2::TickSettings::default() {
        cluster.call_v2(message!(v2::ConfigureTicksRequest { settings: Some(settings) })).await?;
    }

    let status = cluster.call_v2(v2::GetTicksRequest::default()).await?;
    let v2::TickSettings { interval_ms, reservation_ms, .. } = status.settings.unwrap_or_default();
    if format == Format::Json {
        return output::json(&json!({ "interval_ms": interval_ms, "reservation_ms": reservation_ms }));
    }
    output::line(&format!("a heartbeat every {interval_ms} ms; room in a segment lasts {reservation_ms} ms"))
}

fn role(participant: &pb::Participant) -> &'static str {
    match participant.role() {
        Role::Unspecified => "unknown",
        Role::Proxy => "proxy",
        Role::Writer => "writer",
        Role::QueryNode => "query-node",
    }
}

fn print(participants: &[pb::Participant]) -> Result<(), Failure> {
    let mut table = Table::new(["ID", "ROLE", "NAME", "TICK", "LEASE", "ADDRESS", "RESULT CHANNELS"]);
    for it in participants {
        table.row([
            it.id.to_string(),
            role(it).to_owned(),
            it.name.clone(),
            time_of(it.tick),
            if it.removing { "ending".to_owned() } else { time::length(it.ttl_ms) },
            it.address.clone(),
            it.result_channels.join(","),
        ]);
    }
    table.print()
}

fn to_json(participant: &pb::Participant) -> Value {
    json!({
        "id": participant.id,
        "role": role(participant),
        "name": participant.name,
        "address": participant.address,
        "result_channels": participant.result_channels,
        "tick": participant.tick,
        "tick_text": participant.tick.to_string(),
        "ttl_ms": participant.ttl_ms,
        "removing": participant.removing,
    })
}
