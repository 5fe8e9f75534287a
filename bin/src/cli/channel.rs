//! `quorate channel`: the owners of channels.

use super::Shared;
use crate::{
    failure::Failure,
    output::{self, Format, Table, catalog},
};
use clap::Subcommand;
use quorate_proto::{message, v2};
use serde_json::{Value, json};

const EXAMPLES: &str = "\
A channel is one shard of a collection's writes. A writer is a process that reads the rows of a channel and stores them in groups called segments. The masters distribute the channels evenly across the registered writers.

Examples:
  Show which writer owns each channel of a collection:
    quorate channel list photos";

/// The subcommands of `quorate channel`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ChannelCommand {
    /// List channels (the shards of a collection's writes), with the process that stores each channel's rows (its writer) and the timestamp up to which that process has read
    #[command(after_help = EXAMPLES)]
    List {
        /// List only the channels of this collection
        collection: Option<String>,
    },
}

impl ChannelCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let Self::List { collection } = self;
        let cluster = shared.cluster()?;

        let mut request = message!(v2::ListChannelsRequest { collection: collection.unwrap_or_default() });
        let mut channels = Vec::new();
        loop {
            let reply = cluster.call_v2(request.clone()).await?;
            channels.extend(reply.channels);
            match channels.last().and_then(|last| last.ownership) {
                Some(last) if reply.more => request.after = last.collection,
                Some(_) | None => break,
            }
        }

        if shared.output == Format::Json {
            return output::json(
                &json!({ "channels": channels.iter().map(catalog::channel).collect::<Value>() }),
            );
        }

        let mut table = Table::new(["COLLECTION", "CHANNEL", "WRITER", "EPOCH", "READ UP TO", "CHECKPOINT"]);
        for status in channels {
            let ownership = status.ownership.unwrap_or_default();
            table.row([
                status.collection_name.clone(),
                ownership.channel.to_string(),
                catalog::owner(&status),
                ownership.epoch.to_string(),
                catalog::time_of(status.tick),
                if status.checkpoint.is_empty() { "-".to_owned() } else { output::word(&status.checkpoint) },
            ]);
        }
        table.print()
    }
}
