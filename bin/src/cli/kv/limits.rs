//! `quorate kv limits`: the quota of the keys, and how much of their history is kept.

use super::{change, done};
use crate::{
    cluster::Client,
    config::values::{format_duration, milliseconds, parse_period, parse_size},
    failure::Failure,
    output::Format,
};
use clap::Args;
use pb::key_limits::History;
use quorate_core::{limits::TXN_OPERATIONS, state::RecordId};
use quorate_proto::{v1 as pb, wire::Wire as _};
use serde_json::json;
use std::time::Duration;

/// Without options, the limits are shown.
#[derive(Debug, Args)]
pub(crate) struct LimitsArgs {
    /// Maximum size of all keys and their history, such as 8GiB, or 0 for no quota. Puts are rejected above the quota
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| if text == "0" { Ok(0) } else { parse_size(text) })]
    quota: Option<u64>,
    /// How much history to keep: a duration such as 1h, a number of revisions, `all` (until a client compacts it) or `default` (64MiB)
    #[arg(long, value_name = "AMOUNT")]
    history: Option<String>,
    /// Maximum number of conditions in a transaction. The same limit applies to the operations in each of its two branches
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(TXN_OPERATIONS.0)))]
    txn_operations: Option<u32>,
}

fn parse_history(text: &str) -> Result<Option<History>, Failure> {
    Ok(match (text.to_ascii_lowercase().as_str(), text.parse(), parse_period(text)) {
        ("default", ..) => None,
        ("all", ..) => Some(History::Everything(true)),
        (_, Ok(revisions), _) => Some(History::Revisions(revisions)),
        (_, _, Ok(age)) => Some(History::AgeMs(milliseconds(age))),
        _ => {
            return Err(Failure::usage(format!(
                "--history is `{text}`: write a time such as 1h, a number of revisions, all or default"
            )));
        }
    })
}

impl LimitsArgs {
    pub(super) async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let history = self.history.as_deref().map(parse_history).transpose()?;
        let stored = cluster.get(RecordId::KeyLimits.public_key()).await?.item.unwrap_or_default();
        let old = pb::KeyLimits::decode(stored.value)
            .map_err(|error| Failure::refused(format!("the limits: {error}")))?;

        let new = pb::KeyLimits {
            quota_bytes: self.quota.unwrap_or(old.quota_bytes),
            txn_operations: self.txn_operations.unwrap_or(old.txn_operations),
            history: history.unwrap_or(old.history),
        };
        if new != old {
            change(cluster, new).await?;
        }

        let history = match new.history {
            None => "default".to_owned(),
            Some(History::Everything(_)) => "all".to_owned(),
            Some(History::Revisions(count)) => count.to_string(),
            Some(History::AgeMs(age)) => format_duration(Duration::from_millis(age)),
        };
        let operations = if new.txn_operations == 0 { TXN_OPERATIONS.1 } else { new.txn_operations };
        let quota =
            if new.quota_bytes == 0 { "none".to_owned() } else { format!("{} bytes", new.quota_bytes) };

        let value =
            json!({ "quota_bytes": new.quota_bytes, "history": history, "txn_operations": operations });
        done(
            format,
            &value,
            &format!("quota           {quota}\nhistory         {history}\ntxn-operations  {operations}"),
        )
    }
}
