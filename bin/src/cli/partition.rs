//! `quorate partition` and `quorate id`.

use super::{
    Shared,
    collection::{EXAMPLES, Totals},
    pages::{self, PAGE},
};
use crate::{
    failure::Failure,
    output::{self, Format, Table, catalog, time},
};
use clap::Subcommand;
use quorate_core::{limits::IDS, types::Timestamp};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

/// The subcommands of `quorate partition`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum PartitionCommand {
    /// Create a partition, which is a named subset of a collection whose rows are stored separately
    #[command(after_help = EXAMPLES)]
    Create {
        /// Name of the collection
        collection: String,
        /// Name of the partition, consisting of letters, digits and underscores
        name: String,
    },
    /// List the partitions of a collection
    #[command(after_help = EXAMPLES)]
    List {
        /// Name of the collection
        collection: String,
    },
    /// Show a partition (a named subset of a collection), and how many rows and segments (groups of rows) it has
    #[command(after_help = EXAMPLES)]
    Show {
        /// Name of the collection
        collection: String,
        /// Name of the partition
        name: String,
    },
    /// Drop a partition (a named subset of a collection) and all its rows
    #[command(after_help = EXAMPLES)]
    Drop {
        /// Name of the collection
        collection: String,
        /// Name of the partition
        name: String,
    },
}

impl PartitionCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let json = shared.output == Format::Json;

        match self {
            Self::Create { collection, name } => {
                let request = pb::CreatePartitionRequest { request_id: None, collection, name };
                let created = cluster.call(request.clone()).await?;
                if json {
                    return output::json(&catalog::partition(&created));
                }
                output::line(&format!("partition {} of {} is created", created.name, request.collection))
            }
            Self::List { collection } => {
                let request = |last: Option<&pb::Partition>| pb::ListPartitionsRequest {
                    collection: collection.clone(),
                    after: last.map_or(0, |last| last.id),
                    limit: PAGE,
                };
                let all = pages::all(&cluster, request, |reply| (reply.partitions, reply.more)).await?;

                if json {
                    let partitions: Vec<Value> = all.iter().map(catalog::partition).collect();
                    return output::json(&json!({ "partitions": partitions }));
                }
                print(all)
            }
            Self::Show { collection, name } => {
                let one = cluster.call(pb::GetPartitionRequest { collection, name }).await?;
                let totals = Totals::of(&cluster, one.collection, Some(one.id)).await?;
                if json {
                    return totals.print_in(catalog::partition(&one));
                }
                print(vec![one])?;
                totals.print()
            }
            Self::Drop { collection, name } => {
                let request = pb::DropPartitionRequest { request_id: None, collection, name: name.clone() };
                let id = cluster.call(request).await?.id;
                if json {
                    return output::json(&json!({ "id": id, "name": name, "dropped": true }));
                }
                output::line(&format!("partition {name} is dropped"))
            }
        }
    }
}

fn print(partitions: Vec<pb::Partition>) -> Result<(), Failure> {
    let mut table = Table::new(["NAME", "ID", "CREATED"]);
    for partition in partitions {
        let created = time::utc(Timestamp(partition.created).unix_ms());
        table.row([partition.name, partition.id.to_string(), created]);
    }
    table.print()
}

const ID_EXAMPLES: &str = "\
IDs are never reused, even after a crash, a recovery or a restore.

Examples:
  Allocate one ID:
    quorate id get
  Allocate 1,000 consecutive IDs, and print the first:
    quorate id get 1000";

/// The subcommands of `quorate id`.
#[derive(Debug, Subcommand)]
#[command(after_help = ID_EXAMPLES)]
pub(super) enum IdCommand {
    /// Allocate consecutive unique IDs, and print the first
    #[command(after_help = ID_EXAMPLES)]
    Get {
        /// Number of IDs to allocate
        #[arg(default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(IDS)))]
        count: u32,
    },
}

impl IdCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let Self::Get { count } = self;
        let reply = shared.cluster()?.call(pb::AllocateIdsRequest { count }).await?;

        if shared.output == Format::Json {
            return output::json(&json!({ "first": reply.first, "count": reply.count }));
        }
        output::line(&reply.first.to_string())
    }
}
