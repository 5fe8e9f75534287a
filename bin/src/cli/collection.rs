//! `quorate collection`: the collections of a vector database.

use super::{
    Shared,
    feed::WatchArgs,
    load::{self, LoadArgs, StatisticsArgs},
    pages::{self, PAGE},
};
use crate::{
    cluster::Client,
    config::values::parse_duration,
    failure::Failure,
    output::{
        self, Format, Table,
        catalog::{self, FIELD_TYPES},
        time,
    },
};
use clap::{Args, Subcommand};
use quorate_core::types::Timestamp;
use quorate_proto::v1::{self as pb, FieldType};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  Create a collection with a primary key, a string and a vector:
    quorate collection create photos --field id:int64:key --field title:string:200 --field vector:float_vector:128
  List all collections, and show the fields of one collection:
    quorate collection list
    quorate collection show photos
  Show how full the collection's segments (groups of rows) are:
    quorate segment list photos
  Create a partition:
    quorate partition create photos y2026
  Close the collection's segments to new rows, so that they are stored before they are full:
    quorate segment seal photos
  Load each stored segment on two query nodes (processes that serve queries), and show which nodes serve it:
    quorate collection load photos --replicas 2
    quorate collection routes photos
  Drop the collection and all its segments:
    quorate collection drop photos";

/// The subcommands of `quorate collection`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum CollectionCommand {
    /// Create a collection with the specified fields
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List all collections
    #[command(after_help = EXAMPLES)]
    List,
    /// Show a collection's fields, and how many rows and segments (groups of rows) it has
    #[command(after_help = EXAMPLES)]
    Show {
        /// Name of the collection
        name: String,
    },
    /// Show a collection's row counts, how many of its segments (groups of rows) are in each state, and how much of it is loaded for queries
    #[command(after_help = EXAMPLES)]
    Statistics(StatisticsArgs),
    /// Load a collection's stored segments (groups of rows) on query nodes, the processes that serve queries, or change the number of replicas
    #[command(after_help = EXAMPLES)]
    Load(LoadArgs),
    /// Wait until query nodes (the processes that serve queries) have loaded all replicas of a collection, without changing how it is loaded
    #[command(after_help = EXAMPLES)]
    Wait {
        /// Name of the collection
        name: String,
        /// Fail if the replicas are not loaded after this long
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
        within: Duration,
    },
    /// Unload a collection from the memory of the processes that serve queries (query nodes)
    #[command(after_help = EXAMPLES)]
    Release {
        /// Name of the collection
        name: String,
    },
    /// Show which processes serve each segment (group of rows) of a collection that is loaded for queries
    #[command(after_help = EXAMPLES)]
    Routes {
        /// Name of the collection
        name: String,
    },
    /// Drop a collection and all its rows
    #[command(after_help = EXAMPLES)]
    Drop {
        /// Name of the collection
        name: String,
    },
    /// Print an event each time a collection or partition is created or dropped
    #[command(after_help = EXAMPLES)]
    Watch(WatchArgs),
}

/// A new collection.
#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the collection, consisting of letters, digits and underscores
    name: String,
    /// Field definition as NAME:TYPE. Append `:SIZE` for a string or vector, and `:key` for the primary key. Repeat for each
    /// field
    #[arg(long = "field", value_name = "FIELD", required = true, value_parser = parse_field)]
    fields: Vec<pb::Field>,
    /// Description of the collection
    #[arg(long, value_name = "TEXT", default_value_t)]
    description: String,
    /// Number of channels (shards) across which the rows are distributed [default: 1]
    #[arg(long, value_name = "COUNT", default_value_t, hide_default_value = true)]
    channels: u32,
    /// Size at which a segment (a group of rows that are stored together) is full, in MiB [default: 512]
    #[arg(long, value_name = "MIB", default_value_t, hide_default_value = true)]
    segment_mib: u64,
}

/// Parses `NAME:TYPE`, which a size and `key` may follow in any order.
fn parse_field(text: &str) -> Result<pb::Field, String> {
    let types: Vec<&str> = FIELD_TYPES.iter().map(|(name, _)| *name).collect();
    let mut parts = text.split(':');
    let name = parts.next().unwrap_or_default();
    let kind = parts.next().unwrap_or_default();

    let known = FIELD_TYPES.iter().find(|(known, _)| known.eq_ignore_ascii_case(kind));
    let (_, kind) = known.ok_or_else(|| format!("type {kind:?}: it must be one of {}", types.join(", ")))?;

    let mut field = pb::Field { name: name.to_owned(), r#type: (*kind).into(), ..Default::default() };
    for part in parts {
        match (part.parse(), kind) {
            _ if part.eq_ignore_ascii_case("key") => field.primary_key = true,
            (Ok(bytes), FieldType::String) => field.max_bytes = bytes,
            (Ok(dimension), _) => field.dimension = dimension,
            (Err(_), _) => {
                return Err(format!("{part:?}: it must be the size of a string or vector, or `key`"));
            }
        }
    }
    Ok(field)
}

impl CollectionCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::Create(args) => {
                let created = cluster.call(args.request()?).await?;
                if json {
                    return output::json(&catalog::collection(&created));
                }

                output::line(&format!(
                    "collection {} is created; a segment has room for {} rows",
                    created.name, created.segment_rows
                ))
            }
            Self::List => list(&cluster, shared.output).await,
            Self::Statistics(args) => args.run(&cluster, shared.output).await,
            Self::Load(args) => args.run(&cluster, shared.output).await,
            Self::Wait { name, within } => {
                load::report_progress(&cluster, &name, Some(within), shared.output).await
            }
            Self::Release { name } => load::release(&cluster, name, shared.output).await,
            Self::Routes { name } => load::routes(&cluster, name, shared.output).await,
            Self::Watch(watch) => watch.run(&cluster, pb::Feed::Definitions, shared.output, definition).await,
            Self::Show { name } => {
                let collection = cluster.call(pb::GetCollectionRequest { name, id: 0 }).await?;
                let totals = Totals::of(&cluster, collection.id, None).await?;
                if json {
                    return totals.print_in(catalog::collection(&collection));
                }

                show(&collection)?;
                totals.print()
            }
            Self::Drop { name } => {
                let request = pb::DropCollectionRequest { request_id: None, name: name.clone() };
                let id = cluster.call(request).await?.id;
                if json {
                    return output::json(&json!({ "id": id, "name": name, "dropped": true }));
                }

                output::line(&format!("collection {name} is dropped"))
            }
        }
    }
}

impl CreateArgs {
    fn request(self) -> Result<pb::CreateCollectionRequest, Failure> {
        let segment_bytes = self.segment_mib.checked_mul(1024 * 1024);
        Ok(pb::CreateCollectionRequest {
            request_id: None,
            name: self.name,
            description: self.description,
            fields: self.fields,
            channels: self.channels,
            segment_bytes: segment_bytes.ok_or_else(|| {
                Failure::usage(format!("--segment-mib {}: it is too large", self.segment_mib))
            })?,
        })
    }
}

/// How many segments a collection or one of its partitions has, and how many rows their writers have read.
#[derive(Default, serde::Serialize)]
pub(super) struct Totals {
    segments: u64,
    rows: u64,
}

impl Totals {
    /// Counts the segments and rows of a collection, or of one of its partitions.
    pub(super) async fn of(
        cluster: &Client,
        collection: u64,
        partition: Option<u64>,
    ) -> Result<Self, Failure> {
        let request = |last: Option<&pb::Segment>| pb::ListSegmentsRequest {
            collection,
            after: last.map_or(0, |last| last.id),
            limit: PAGE,
        };
        let segments = pages::all(cluster, request, |reply| (reply.segments, reply.more)).await?;

        let own = segments.iter().filter(|segment| partition.is_none_or(|id| segment.partition == id));
        Ok(own.fold(Self::default(), |sum, segment| Self {
            segments: sum.segments + 1,
            rows: sum.rows + segment.rows,
        }))
    }

    /// Prints a JSON object, with the totals added as its `statistics`.
    pub(super) fn print_in(&self, mut object: Value) -> Result<(), Failure> {
        object["statistics"] = json!(self);
        output::json(&object)
    }

    /// Prints the totals as a line of text.
    pub(super) fn print(&self) -> Result<(), Failure> {
        output::line(&format!("segments: {}; rows: {}", self.segments, self.rows))
    }
}

/// All collections, page by page.
pub(super) async fn all(cluster: &Client) -> Result<Vec<pb::Collection>, Failure> {
    let request = |last: Option<&pb::Collection>| pb::ListCollectionsRequest {
        after: last.map_or(0, |last| last.id),
        limit: PAGE,
    };
    pages::all(cluster, request, |reply| (reply.collections, reply.more)).await
}

async fn list(cluster: &Client, format: Format) -> Result<(), Failure> {
    let collections = all(cluster).await?;
    if format == Format::Json {
        let collections: Vec<Value> = collections.iter().map(catalog::collection).collect();
        return output::json(&json!({ "collections": collections }));
    }

    let mut table = Table::new(["NAME", "FIELDS", "CHANNELS", "ROWS IN A SEGMENT", "CREATED"]);
    for collection in collections {
        table.row([
            collection.name,
            collection.fields.len().to_string(),
            collection.channels.to_string(),
            collection.segment_rows.to_string(),
            time::utc(Timestamp(collection.created).unix_ms()),
        ]);
    }
    table.print()
}

/// The line that `collection watch` prints for a message of the feed, as text and as JSON.
fn definition(message: &pb::FeedMessage) -> Vec<(String, Value)> {
    let (what, dropped, mut json) = match &message.body {
        Some(pb::feed_message::Body::Collection(it)) => {
            let json = json!({ "collection": catalog::collection(it) });
            (format!("collection {} ({})", it.name, it.id), it.dropped, json)
        }
        Some(pb::feed_message::Body::Partition(it)) => {
            let json = json!({ "partition": catalog::partition(it) });
            (format!("partition {} of collection {}", it.name, it.collection), it.dropped, json)
        }
        _ => return Vec::new(),
    };

    json["dropped"] = dropped.into();
    vec![(format!("{what} is {}", if dropped { "dropped" } else { "created" }), json)]
}

fn show(collection: &pb::Collection) -> Result<(), Failure> {
    let description = match collection.description.as_str() {
        "" => String::new(),
        description => format!(": {}", output::short(description, 1_000)),
    };

    output::line(&format!("collection {} ({}){description}", collection.name, collection.id))?;
    output::line(&format!(
        "created {}; {} channels; a segment has room for {} rows",
        time::utc(Timestamp(collection.created).unix_ms()),
        collection.channels,
        collection.segment_rows
    ))?;
    collection.fields.iter().try_for_each(|field| output::line(&format!("  {}", catalog::field(field))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_read_as_it_is_shown() {
        for text in ["id:int64:key", "title:string:200", "vector:float_vector:128", "code:string:9:key"] {
            assert_eq!(catalog::field(&parse_field(text).unwrap()), text);
        }
        assert_eq!(parse_field("id:INT64:Key"), parse_field("id:int64:key"));
        for (wrong, says) in [("id", "one of bool"), ("id:text", "\"text\""), ("id:int64:ky", "\"ky\"")] {
            assert!(parse_field(wrong).unwrap_err().contains(says), "{wrong}");
        }
    }
}
