//! Decides when a master takes a backup, and reports the result.

use super::{
    Destination, Recipients,
    manifest::{Entry, Manifest},
};
use crate::{
    limits::{BACKUP_POLL, BACKUP_RETRY, BACKUP_RETRY_MAX},
    wall_ms,
};
use futures::StreamExt as _;
use quorate_core::state::State;
use quorate_net::server::Backups;
use quorate_proto::{message, v1 as pb, v2};
use sha2::{Digest as _, Sha256};
use std::{convert::Infallible, io, time::Duration};
use tokio::{runtime::Handle, task::spawn_blocking, time::sleep};

/// The settings of a master's scheduled backups.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Schedule {
    /// Where they are stored.
    pub destination: Destination,
    /// The time between two of them.
    pub period: Duration,
    /// How many are kept.
    pub keep: usize,
    /// `None`: they are not encrypted.
    pub recipients: Option<Recipients>,
}

/// A hash of what a restore in place depends on: the voters and the CA. `None`: the CA is being replaced.
fn topology(state: &State) -> Option<String> {
    let authorities = state.enrollment().authorities();
    if authorities.is_some_and(|all| all.next.is_some()) {
        return None;
    }

    let mut hash = Sha256::new();
    hash.update(authorities.and_then(|all| all.current.as_ref()).map_or("", |it| &it.name));
    for (id, member) in state.members()?.iter().filter(|(_, it)| it.part() == pb::MemberPart::Voter) {
        hash.update(format!("\n{id} {}", member.peer_address));
    }
    Some(hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}")).collect())
}

impl Schedule {
    /// Backups without encryption.
    #[must_use]
    pub const fn new(destination: Destination, period: Duration, keep: usize) -> Self {
        Self { destination, period, keep, recipients: None }
    }

    /// Takes backups for as long as the master runs.
    pub async fn run(self, master: Backups) -> Infallible {
        let identity = master.node().identity();
        let owner = format!("master{}-{:016x}", identity.node, identity.storage.0);
        let period_ms = self.period.as_millis() as u64;

        let mut status = message!(v2::BackupSchedule { period_ms: period_ms, verified_wall_ms: wall_ms() });
        let mut newest = None;
        let mut retry = BACKUP_RETRY;

        loop {
            master.report(status.clone());
            sleep(BACKUP_POLL).await;

            // Without a leader there is no current state, and other findings say so.
            let state = master.node().snapshot().await.ok().filter(|_| master.node().leader().is_some());
            let Some(topology) = state.map(|it| topology(&it.state)) else { continue };
            if !self.is_due(newest.as_ref(), topology.as_deref()) {
                continue;
            }

            match self.take(&master, &owner, topology).await {
                Ok(entry) => {
                    (status.verified_wall_ms, status.failure) = (entry.wall_ms, String::new());
                    (newest, retry) = (Some(entry), BACKUP_RETRY);
                }
                Err(error) => {
                    status.failure = match &self.destination {
                        Destination::Directory(path, _) => format!("{}: {error}", path.display()),
                        Destination::Bucket(_) => error.to_string(),
                    };
                    tracing::warn!(error = status.failure, "a scheduled backup has failed");
                    master.report(status.clone());
                    sleep(retry.min(self.period)).await;
                    retry = BACKUP_RETRY_MAX.min(retry * 2);
                }
            }
        }
    }

    /// A clock that was set back must not suspend the backups, so the distance counts in both directions.
    fn is_due(&self, newest: Option<&Entry>, topology: Option<&str>) -> bool {
        newest.is_none_or(|it| {
            u128::from(wall_ms().abs_diff(it.wall_ms)) >= self.period.as_millis()
                || topology.is_some_and(|now| now != it.topology)
        })
    }

    /// Takes a backup, unless the destination has a recent one from before a restart. Returns the newest backup.
    async fn take(&self, master: &Backups, owner: &str, topology: Option<String>) -> io::Result<Entry> {
        let (schedule, master, owner, runtime) =
            (self.clone(), master.clone(), owner.to_owned(), Handle::current());

        let take = move || {
            let mut manifest = Manifest::load(&schedule.destination, &owner)?;

            if schedule.is_due(manifest.newest(), topology.as_deref()) {
                let begun_ms = wall_ms();
                let failed = |message: &str| io::Error::other(message.to_owned());
                let mut stream = runtime.block_on(master.stream()).map_err(|it| failed(it.message()))?;
                let parts = std::iter::from_fn(|| runtime.block_on(stream.next()));

                let mut parts = parts.map(|part| part.map_err(|it| failed(it.message()))).fuse();
                manifest.add(
                    begun_ms,
                    topology.as_deref().unwrap_or("-"),
                    schedule.recipients.as_ref(),
                    &mut parts,
                )?;
                runtime.block_on(master.record());
                tracing::info!(
                    file = manifest.newest().map(|it| it.name.as_str()),
                    "a scheduled backup is verified"
                );
            }

            manifest.retain(schedule.keep)?;
            manifest.newest().cloned().ok_or_else(|| io::Error::other("no backup is kept"))
        };
        spawn_blocking(take).await.map_err(io::Error::other)?
    }
}
