//! `quorate segment`: how full the segments of collections are.

use super::{
    Shared,
    collection::{self, EXAMPLES},
    pages::{self, PAGE},
};
use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, Table, catalog, time},
};
use clap::Subcommand;
use quorate_core::types::Timestamp;
use quorate_proto::{message, v1 as pb, v2};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

/// The subcommands of `quorate segment`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum SegmentCommand {
    /// List segments (groups of rows) and show how full they are. In each segment's bar, `#` marks written rows and `+` marks space that is reserved for rows
    #[command(after_help = EXAMPLES)]
    List {
        /// List only the segments of this collection
        collection: Option<String>,
    },
    /// Show statistics on a collection's segments (groups of rows) and indexes, as reported by the processes that serve queries
    #[command(after_help = EXAMPLES)]
    Statistics {
        /// Name of the collection
        collection: String,
    },
    /// Stop reserving space for new rows in a collection's segments (groups of rows), so that the segments are stored before they are full
    #[command(after_help = EXAMPLES)]
    Seal {
        /// Name of the collection
        collection: String,
        /// Seal only the segments of this partition
        #[arg(long, value_name = "NAME", default_value_t)]
        partition: String,
        /// Wait up to this long for the sealed segments to be stored, and fail on timeout
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        wait: Option<Duration>,
    },
    /// Show the state, timestamps and storage location of a segment (a group of rows), and the processes that have loaded it for queries
    #[command(after_help = EXAMPLES)]
    Show {
        /// ID of the segment
        id: u64,
    },
    /// Add an existing file to a collection as a stored segment (a group of rows), for a bulk import or a repair
    #[command(after_help = EXAMPLES)]
    Register {
        /// Name of the collection
        collection: String,
        /// Location of the file, as the processes that serve queries expect it
        location: String,
        /// Number of rows in the file
        #[arg(long, value_name = "COUNT")]
        rows: u64,
        /// Channel (shard of the collection's writes) that the rows belong to
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        channel: u32,
        /// Partition that the rows belong to, instead of the default partition
        #[arg(long, value_name = "NAME", default_value_t, hide_default_value = true)]
        partition: String,
    },
    /// Delete a segment (a group of rows) that has been written to storage
    #[command(after_help = EXAMPLES)]
    Delete {
        /// ID of the segment
        id: u64,
    },
    /// List the removed segments (groups of rows) whose files are no longer in use and can be deleted
    #[command(after_help = EXAMPLES)]
    Garbage,
    /// Remove segments (groups of rows) from the list that `segment garbage` prints, after you have deleted their files
    #[command(after_help = EXAMPLES)]
    Forget {
        /// IDs of the segments
        #[arg(required = true)]
        ids: Vec<u64>,
    },
}

impl SegmentCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        match self {
            Self::List { collection } => list(&cluster, collection, shared.output).await,
            Self::Statistics { collection } => statistics(&cluster, collection, shared.output).await,
            Self::Seal { collection, partition, wait } => {
                seal(&cluster, pb::SealSegmentsRequest { collection, partition }, wait, shared.output).await
            }
            Self::Show { id } => show(&cluster, id, shared.output).await,
            Self::Register { collection, location, rows, channel, partition } => {
                let request = message!(v2::RegisterSegmentRequest {
                    collection: collection,
                    partition: partition,
                    channel: channel,
                    rows: rows,
                    location: location,
                });
                register(&cluster, request, shared.output).await
            }
            Self::Delete { id } => {
                cluster.call_v2(message!(v2::DeleteSegmentRequest { id: id })).await?;
                if shared.output == Format::Json {
                    return output::json(&json!({ "id": id, "deleted": true }));
                }
                output::line(&format!(
                    "segment {id} is deleted; `quorate segment garbage` lists it when its file can go"
                ))
            }
            Self::Garbage => garbage(&cluster, shared.output).await,
            Self::Forget { ids } => {
                for some in ids.chunks(PAGE as usize) {
                    cluster.call_v2(message!(v2::ForgetGarbageRequest { segments: some.to_vec() })).await?;
                }
                if shared.output == Format::Json {
                    return output::json(&json!({ "forgotten": ids }));
                }
                output::line("the list of garbage has none of those segments now")
            }
        }
    }
}

async fn list(cluster: &Client, collection: Option<String>, format: Format) -> Result<(), Failure> {
    let found = match collection {
        Some(name) => vec![cluster.call(pb::GetCollectionRequest { name, id: 0 }).await?],
        None => collection::all(cluster).await?,
    };

    let one = if let [collection] = found.as_slice() { collection.id } else { 0 };
    let request = |last: Option<&pb::Segment>| pb::ListSegmentsRequest {
        collection: one,
        after: last.map_or(0, |last| last.id),
        limit: PAGE,
    };
    let segments = pages::all(cluster, request, |reply| (reply.segments, reply.more)).await?;

    if format == Format::Json {
        let segments: Vec<Value> = segments.iter().map(catalog::segment).collect();
        return output::json(&json!({ "segments": segments }));
    }

    let of: BTreeMap<u64, pb::Collection> = found.into_iter().map(|it| (it.id, it)).collect();
    let mut table =
        Table::new(["ID", "COLLECTION", "PARTITION", "CHANNEL", "STATE", "ROWS", "OF", "FULL", "OPENED"]);
    for segment in segments {
        // The segment's collection may have been created since the collections were listed.
        let Some(collection) = of.get(&segment.collection) else { continue };
        table.row([
            segment.id.to_string(),
            collection.name.clone(),
            if segment.partition == segment.collection {
                "_default".to_owned()
            } else {
                segment.partition.to_string()
            },
            segment.channel.to_string(),
            catalog::segment_state(&segment).to_owned(),
            segment.rows.to_string(),
            collection.segment_rows.to_string(),
            catalog::bar(&segment, collection.segment_rows),
            time::utc(Timestamp(segment.opened).unix_ms()),
        ]);
    }
    table.print()
}

async fn statistics(cluster: &Client, name: String, format: Format) -> Result<(), Failure> {
    let collection = cluster.call(pb::GetCollectionRequest { name, id: 0 }).await?.id;
    let request = |last: Option<&pb::SegmentStatistics>| pb::GetStatisticsRequest {
        collection,
        after: last.map_or(0, |last| last.segment),
        limit: PAGE,
    };

    let mut indexes = Vec::new();
    let page = |reply: pb::GetStatisticsReply| {
        indexes = reply.indexes;
        (reply.segments, reply.more)
    };
    let segments = pages::all(cluster, request, page).await?;

    if format == Format::Json {
        let segments: Value = segments.iter().map(catalog::statistics).collect();
        let indexes: Value = indexes.iter().map(catalog::index).collect();
        return output::json(&json!({ "segments": segments, "indexes": indexes }));
    }

    let mut table = Table::new(["SEGMENT", "ROWS", "BYTES IN MEMORY", "QUERY NODE"]);
    for it in segments {
        table.row([it.segment, it.rows, it.memory_bytes, it.participant].map(|number| number.to_string()));
    }
    table.print()?;

    indexes.iter().try_for_each(|index| {
        let parameters = output::word(index.parameters.as_bytes());
        output::line(&format!("index {parameters} of {}: {} segments", index.field, index.segments))
    })
}

async fn show(cluster: &Client, id: u64, format: Format) -> Result<(), Failure> {
    let found = cluster.call_v2(message!(v2::GetSegmentRequest { id: id })).await?;
    if format == Format::Json {
        return output::json(&catalog::whole_segment(&found));
    }

    let segment = found.segment.unwrap_or_default();
    let pb::Segment { collection, partition, channel, rows, .. } = segment;
    let state = catalog::segment_state(&segment);
    output::line(&format!(
        "segment {id} of collection {collection}, partition {partition}, channel {channel}: {state}, {rows} rows"
    ))?;
    output::line(&format!(
        "opened {}; closed {}",
        catalog::time_of(segment.opened),
        catalog::time_of(found.closed)
    ))?;

    if !found.location.is_empty() {
        output::line(&format!("stored at {}", output::word(found.location.as_bytes())))?;
    }
    if let Some(pb::SegmentStatistics { participant, memory_bytes, .. }) = found.statistics {
        let at = catalog::time_of(found.statistics_at);
        output::line(&format!("{memory_bytes} bytes in memory, as query node {participant} said at {at}"))?;
    }
    found.copies.iter().try_for_each(|copy| {
        output::line(&format!("query node {}: {}", copy.node, catalog::copy_state(copy)))
    })
}

async fn register(
    cluster: &Client,
    request: v2::RegisterSegmentRequest,
    format: Format,
) -> Result<(), Failure> {
    let location = request.location.clone();
    let pb::Segment { id, rows, .. } = cluster.call_v2(request).await?;
    if format == Format::Json {
        return output::json(&json!({ "id": id, "rows": rows, "location": location }));
    }
    output::line(&format!("segment {id} is registered with {rows} rows at {location:?}"))
}

async fn garbage(cluster: &Client, format: Format) -> Result<(), Failure> {
    let mut request = message!(v2::ListGarbageRequest { limit: PAGE });
    let mut all = Vec::new();
    loop {
        let reply = cluster.call_v2(request).await?;
        all.extend(reply.garbage);
        match all.last() {
            Some(last) if reply.more => request.after = last.segment,
            Some(_) | None => break,
        }
    }

    if format == Format::Json {
        let one = |it: &v2::Garbage| json!({ "segment": it.segment, "collection": it.collection, "location": it.location });
        return output::json(&json!({ "garbage": all.iter().map(one).collect::<Value>() }));
    }

    let mut table = Table::new(["SEGMENT", "COLLECTION", "LOCATION"]);
    for it in all {
        table.row([it.segment.to_string(), it.collection.to_string(), output::word(it.location.as_bytes())]);
    }
    table.print()
}

async fn seal(
    cluster: &Client,
    request: pb::SealSegmentsRequest,
    wait: Option<Duration>,
    format: Format,
) -> Result<(), Failure> {
    let mut sealed = Vec::new();
    loop {
        let reply = cluster.call(request.clone()).await?;
        sealed.extend(reply.sealed);
        if !reply.more {
            break;
        }
    }

    // A later page names those of earlier pages again, as long as they are not flushed.
    sealed.sort_unstable();
    sealed.dedup();

    if let Some(wait) = wait {
        let flushed = cluster.flush(request.clone(), wait).await;
        flushed.map_err(|error| {
            Failure::from(error)
                .with_next("run `quorate tick show` to see which participant is delaying the ticks")
        })?;
    }

    if format == Format::Json {
        return output::json(&json!({ "sealed": sealed }));
    }
    if wait.is_some() {
        return output::line(&format!("all rows that {} had are stored", request.collection));
    }
    output::line(&format!(
        "{} segments of {} get no more room, and are flushed when no row can come",
        sealed.len(),
        request.collection
    ))
}
