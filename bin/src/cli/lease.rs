//! `quorate lease`: leases, whose keys are deleted when their owner stops renewing them.

use super::{
    Shared,
    kv::{change, done},
};
use crate::{
    config::values::{parse_lease_id, parse_period},
    failure::Failure,
    output, process,
};
use clap::{Args, Subcommand};
use quorate_net::client::LockError;
use quorate_proto::etcd::{
    LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

const EXAMPLES: &str = "\
Examples:
  Register a service under a key that is deleted within 10 seconds after keep-alive stops:
    lease=$(quorate lease grant 10s)
    quorate kv put services/web 10.0.0.7 --lease $lease
    quorate lease keep-alive $lease";

/// The subcommands of `quorate lease`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum LeaseCommand {
    /// Create a lease, and print its ID
    #[command(after_help = EXAMPLES)]
    Grant {
        /// Time to live, such as 30s. A time below the minimum of 2s is rounded up
        #[arg(value_parser = parse_seconds)]
        ttl: i64,
    },
    /// Keep renewing a lease until you press Ctrl-C
    #[command(after_help = EXAMPLES)]
    KeepAlive(Which),
    /// Revoke a lease, and delete the keys attached to it
    Revoke(Which),
    /// Show a lease's remaining time and attached keys
    Show(Which),
    /// List the IDs of all leases
    List,
}

/// One lease.
#[derive(Debug, Args)]
pub(super) struct Which {
    /// Lease ID in hexadecimal
    #[arg(value_parser = parse_lease_id)]
    id: i64,
}

/// A duration in whole seconds, rounded up. A bare number counts as seconds, as with `etcdctl`.
pub(super) fn parse_seconds(text: &str) -> Result<i64, String> {
    let time = text.parse().map(Duration::from_secs).or_else(|_| parse_period(text))?;
    Ok(i64::try_from(time.as_millis().div_ceil(1_000)).unwrap_or(i64::MAX))
}

impl LeaseCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let format = shared.output;
        let hex = |id: i64| format!("{id:016x}");
        let show = async |id, keys| {
            Some(cluster.lease(LeaseTimeToLiveRequest { id, keys }).await?)
                .filter(|it| it.ttl >= 0)
                .ok_or_else(|| Failure::from(LockError::LeaseGone(id)))
        };

        match self {
            Self::Grant { ttl } => {
                let lease = change(&cluster, LeaseGrantRequest { ttl, id: 0 }).await?.into_lease();
                done(format, &json!({ "id": hex(lease.id), "ttl_s": lease.ttl }), &hex(lease.id))
            }
            Self::KeepAlive(Which { id }) => {
                let seconds = show(id, false).await?.granted_ttl;
                tokio::select! {
                    lost = cluster.keep_lease(id, Instant::now(), seconds) => Err(lost.into()),
                    () = process::interrupt() => Ok(()),
                }
            }
            Self::Revoke(Which { id }) => {
                super::kv::revised(format, change(&cluster, LeaseRevokeRequest { id }).await?.revision)
            }
            Self::Show(Which { id }) => {
                let LeaseTimeToLiveResponse { ttl, granted_ttl, keys, .. } = show(id, true).await?;
                let texts: Vec<_> = keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
                let value = json!({ "id": hex(id), "ttl_s": granted_ttl, "remaining_s": ttl, "keys": texts });
                let lines: String = keys.iter().map(|key| "\n".to_owned() + &output::word(key)).collect();
                done(format, &value, &format!("{ttl}s of {granted_ttl}s left, {} key(s){lines}", keys.len()))
            }
            Self::List => {
                let ids: Vec<_> = cluster.leases().await?.into_iter().map(hex).collect();
                if format == output::Format::Json {
                    output::json(&json!({ "leases": ids }))
                } else {
                    ids.iter().try_for_each(|id| output::line(id))
                }
            }
        }
    }
}
