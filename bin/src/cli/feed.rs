//! What all commands that watch a feed have in common.

use super::outage::patient;
use crate::{
    cluster::Client,
    failure::Failure,
    output::{self, Format, time},
};
use clap::Args;
use futures::TryStreamExt as _;
use quorate_core::types::Timestamp;
use quorate_proto::v1 as pb;
use serde_json::Value;

/// Where a watch begins and ends.
#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    /// Start after the event at this position; 0 starts at the oldest retained event. Each output line begins with the position of its event [default:
    /// only new events]
    #[arg(long, value_name = "POSITION")]
    after: Option<u64>,
    /// Exit after printing at least this many lines [default: run until you press Ctrl-C]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

impl WatchArgs {
    /// Prints what `lines` makes of each message: a text and a JSON object for each line.
    pub(super) async fn run(
        self,
        cluster: &Client,
        feed: pb::Feed,
        format: Format,
        lines: impl Fn(&pb::FeedMessage) -> Vec<(String, Value)>,
    ) -> Result<(), Failure> {
        let after = self.after.unwrap_or(0);
        let from_now = self.after.is_none();
        let mut replies =
            patient(cluster).watch_feed(pb::ReadFeedRequest { feed: feed.into(), after, from_now, limit: 0 });

        let mut printed = 0;
        while let Some(reply) = replies.try_next().await? {
            for message in &reply.messages {
                let at = time::utc(Timestamp(message.timestamp).unix_ms());
                for (text, mut json) in lines(message) {
                    json["position"] = message.position.into();
                    json["timestamp"] = message.timestamp.into();
                    json["timestamp_text"] = message.timestamp.to_string().into();
                    output::line(&match format {
                        Format::Table => format!("{}  {at}  {text}", message.position),
                        Format::Json => json.to_string(),
                    })?;
                    printed += 1;
                }

                // The count is checked only between messages: a watch that resumes after this position would miss the rest.
                if self.count.is_some_and(|count| printed >= count) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
