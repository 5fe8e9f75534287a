//! `quorate tso`: timestamps by which clients order their data.

use super::Shared;
use crate::{
    failure::Failure,
    output::{self, Format, time},
};
use clap::Subcommand;
use quorate_core::{limits::TIMESTAMPS, types::Timestamp};
use quorate_proto::v1 as pb;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
A timestamp is given only once, and is higher than all that were given before it was asked for. Its upper 46 bits are Unix milliseconds, its \
lower 18 bits count.

Examples:
  Get one:
    quorate tso get
  Get 1,000 in a row, and print the first:
    quorate tso get 1000
  See when a timestamp was given:
    quorate tso show 471859200000000000";

/// What can be done with timestamps.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum TsoCommand {
    /// Get timestamps in a row, and print the first
    #[command(after_help = EXAMPLES)]
    Get {
        /// How many
        #[arg(default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(TIMESTAMPS)))]
        count: u32,
    },
    /// Print the time and the counter of a timestamp; asks no master
    #[command(after_help = EXAMPLES)]
    Show {
        /// The timestamp
        timestamp: u64,
    },
}

impl TsoCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let (first, count) = match self {
            Self::Get { count } => {
                let reply = shared.cluster()?.call(pb::AllocateTimestampsRequest { count }).await?;
                (Timestamp(reply.first), reply.count)
            }
            Self::Show { timestamp } => (Timestamp(timestamp), 1),
        };

        if shared.output == Format::Json {
            return output::json(&to_json(first, count));
        }
        output::line(&format!("{first}  {} +{}", time::utc(first.unix_ms()), first.counter()))
    }
}

fn to_json(first: Timestamp, count: u32) -> Value {
    json!({
        "first": first.0,
        // Parsers that read numbers as doubles, such as jq, round a timestamp.
        "first_text": first.0.to_string(),
        "count": count,
        "unix_ms": first.unix_ms(),
        "counter": first.counter(),
    })
}
