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
Each timestamp is unique, and is higher than every timestamp that the cluster issued before your request. The upper 46 bits are a Unix \
time in milliseconds, and the lower 18 bits are a counter.

Examples:
  Allocate one timestamp:
    quorate tso get
  Allocate 1,000 consecutive timestamps, and print the first:
    quorate tso get 1000
  Show the time at which a timestamp was issued:
    quorate tso show 471859200000000000";

/// The subcommands of `quorate tso`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum TsoCommand {
    /// Allocate consecutive timestamps, and print the first
    #[command(after_help = EXAMPLES)]
    Get {
        /// Number of timestamps to allocate
        #[arg(default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(TIMESTAMPS)))]
        count: u32,
    },
    /// Decode a timestamp into its time and counter, without contacting the cluster
    #[command(after_help = EXAMPLES)]
    Show {
        /// Timestamp to decode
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
