//! Copies the keys and leases of a running etcd, with their revisions. It only reads there.
//!
//! While an import is unfinished, its target has a mark, by which a later import knows that it may go on.

mod compat;
mod copy;
mod members;
mod resume;
#[cfg(not(madsim))]
mod running;
mod source;

pub use members::SourceConnector;
#[cfg(not(madsim))]
pub use running::RunningMember;

use crate::{
    Client, ClientError,
    shared::{
        limits::{IMPORT_LAST_EVENT, IMPORT_PASSES},
        rt::{self, select},
    },
};
use compat::Mark;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use quorate_core::{key_error::KeyError, limits::REQUEST_BYTES};
use quorate_proto::{
    etcd::{
        AuthRoleListRequest, AuthUserListRequest, KeyValue, LeaseGrantRequest, LeaseLeasesRequest,
        LeaseTimeToLiveRequest, auth_client::AuthClient, lease_client::LeaseClient,
    },
    v1 as pb,
    wire::Wire as _,
};
use source::{Source, counting, range};
use std::{collections::BTreeSet, io, pin::pin};

/// Leases that are copied at the same time.
const LEASES_AT_ONCE: usize = 64;

/// Why an import has failed.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The first read of the source has failed.
    #[error(transparent)]
    Unreadable(ClientError),
    /// Another request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The target is in use.
    #[error("the cluster has {0} leases: an import needs one without any")]
    HasLeases(usize),
    /// The target has an unfinished import, and is no longer as that has left it.
    #[error("the cluster has an unfinished import, but {0}: begin again with a new one")]
    NotResumable(&'static str),
    /// No pass has ended before its revision was compacted.
    #[error(
        "the etcd was compacted {IMPORT_PASSES} times before its keys were read: let it keep more history"
    )]
    CompactedTooOften,
    /// The source's backup, which has the passwords, did not arrive.
    #[error("the etcd's backup, which has its users, was not received: {0}")]
    Backup(String),
    /// The copy is wrong.
    #[error("the etcd has {source_keys} keys at revision {revision}, and the cluster has {target_keys}")]
    CountsDiffer {
        /// The keys of the source.
        source_keys: i64,
        /// The revision that was copied.
        revision: i64,
        /// The keys of the target.
        target_keys: i64,
    },
}

/// How much is read or written at once.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    /// The most keys.
    pub keys: usize,
    /// The most bytes of one write; a larger key is written alone.
    pub bytes: usize,
}

impl Default for Batch {
    fn default() -> Self {
        Self { keys: 2_000, bytes: 512 * 1024 }
    }
}

/// What a finished import has copied.
#[derive(Clone, Copy, Debug)]
pub struct Imported {
    /// The number of keys.
    pub keys: i64,
    /// The number of leases that are alive at the source.
    pub leases: usize,
    /// The revision of the source whose keys the target has.
    pub revision: i64,
}

/// An import. Its steps are [`begin`](Self::begin), [`copy`](Self::copy), optionally [`follow`](Self::follow), and
/// [`finish`](Self::finish).
pub struct Import {
    source: Source,
    mark: Mark,
    target: Client,
    batch: Batch,
    /// The revision of the source that is being copied.
    copied: i64,
    /// The revision of the target; 0 before the first write.
    written: i64,
    /// The leases of the keys that were copied.
    leases: BTreeSet<i64>,
}

/// Whether a read or a watch has failed because its revision is compacted.
fn is_compacted(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code, message }
        if *code == pb::RefusalCode::Stale || KeyError::of(message) == Some(KeyError::Compacted))
}

/// An error after which no further try can succeed.
const fn hopeless(message: String) -> ClientError {
    ClientError::Refused { code: pb::RefusalCode::Invalid, message }
}

/// The error of a write that is larger than every master takes.
fn not_taken(large: &KeyValue, error: &ClientError) -> ClientError {
    hopeless(format!(
        "the key `{}` has {} bytes, and was not taken ({error}): give the new cluster the etcd's --max-request-bytes, and run this again",
        shown(&large.key),
        large.encoded_len()
    ))
}

/// A key, for a message.
fn shown(key: &[u8]) -> String {
    format!("{:.200}", key.escape_ascii().to_string())
}

impl Import {
    /// Checks that the source answers, and that the target is empty or has an unfinished import of this source. Also returns the
    /// number of the source's keys.
    ///
    /// # Errors
    /// The source does not answer, or the target has other keys or leases. Nothing was copied.
    pub async fn begin(
        connector: SourceConnector,
        target: Client,
        batch: Batch,
    ) -> Result<(Self, i64), ImportError> {
        let (source, counted) = Source::open(connector).await.map_err(ImportError::Unreadable)?;
        let header = counted.header.unwrap_or_default();
        let mark = Mark::of_source(header.cluster_id);

        let written = resume::Target::read(&target, mark).await?.revision_to_go_on_from(header.revision)?;
        let mut import =
            Self { source, mark, target, batch, copied: header.revision, written, leases: BTreeSet::new() };

        // An empty first write makes a target that has keys refuse the import before anything is copied.
        if written == 0 {
            import.write(Vec::new()).await?;
            mark.set(&import.target).await?;
        }
        Ok((import, counted.count))
    }

    /// The revision of the source that is being copied.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.copied
    }

    /// Copies all keys as they are at one revision: that at which the import began, or a later one if that is compacted.
    ///
    /// # Errors
    /// After an error of this or a later step, the target has a part of the keys.
    pub async fn copy(&mut self) -> Result<(), ImportError> {
        for _ in 0..IMPORT_PASSES {
            match self.pass().await {
                Err(error) if is_compacted(&error) => self.copied = self.later_revision().await?,
                done => return Ok(done?),
            }
        }
        Err(ImportError::CompactedTooOften)
    }

    /// Copies the newest keys, after the changes since the copied revision were compacted.
    async fn catch_up(&mut self) -> Result<(), ImportError> {
        self.copied = self.later_revision().await?;
        self.copy().await
    }

    /// Copies changes until `cut_over` resolves, and then up to the source's revision at that moment. Calls `following`
    /// whenever a watch has begun before the cut-over.
    ///
    /// # Errors
    /// As [`copy`](Self::copy).
    pub async fn follow(
        &mut self,
        cut_over: impl Future<Output = ()>,
        following: impl Fn(),
    ) -> Result<(), ImportError> {
        let mut changes = self.source.changes(self.copied + 1).ready_chunks(self.batch.keys);
        let mut cut_over = pin!(cut_over);
        let mut last = None;
        let mut failing_until = None;

        while last.is_none_or(|last| self.copied < last) {
            let responses = select! {
                biased;
                () = &mut cut_over, if last.is_none() => {
                    last = Some(self.later_revision().await?);
                    // The writers wait from now on, and the watch may be at a member that hangs. This one has just answered.
                    changes = self.source.changes(self.copied + 1).ready_chunks(self.batch.keys);
                    continue;
                }
                Some(responses) = changes.next() => responses,
                // Older releases of etcd lose a deletion at the compacted revision, so the last event may never come.
                () = rt::sleep(IMPORT_LAST_EVENT), if last.is_some() => return self.catch_up().await,
            };

            match responses.into_iter().collect::<Result<Vec<_>, _>>() {
                Ok(responses) => {
                    failing_until = None;
                    self.source.has_answered();
                    if last.is_none() && responses.iter().any(|response| response.created) {
                        following();
                    }

                    let items = Vec::from_iter(
                        responses.into_iter().flat_map(|it| it.events).filter_map(|event| event.kv),
                    );
                    self.copied = items.last().map_or(self.copied, |item| item.mod_revision);
                    self.write(items).await?;
                    continue;
                }
                Err(error) if is_compacted(&error) => self.catch_up().await?,
                Err(error) => {
                    let until = *failing_until.get_or_insert_with(|| self.source.deadline());
                    self.source.recover(error, until).await?;
                }
            }
            changes = self.source.changes(self.copied + 1).ready_chunks(self.batch.keys);
        }
        Ok(())
    }

    /// Compares all keys with their values, and copies the leases.
    ///
    /// # Errors
    /// As [`copy`](Self::copy).
    pub async fn finish(&mut self) -> Result<Imported, ImportError> {
        let source_keys = self.verify_copied().await?;
        let target_keys = range(&self.target, counting(0)).await?.count;
        let revision = self.copied;
        if source_keys != target_keys {
            return Err(ImportError::CountsDiffer { source_keys, revision, target_keys });
        }

        Ok(Imported { keys: target_keys, leases: self.copy_leases().await?, revision })
    }

    /// Compares the keys at the copied revision, and returns how many the source has. If that is compacted, a newer one is copied.
    async fn verify_copied(&mut self) -> Result<i64, ImportError> {
        self.later_revision().await?;

        for _ in 0..IMPORT_PASSES {
            match self.verify().await {
                Err(error) if is_compacted(&error) => self.catch_up().await?,
                counted => return Ok(counted?),
            }
        }
        Err(ImportError::CompactedTooOften)
    }

    /// The newest revision of the source, unless that is below the copied one.
    async fn later_revision(&self) -> Result<i64, ImportError> {
        let revision = self.source_revision().await?;
        if revision < self.copied { Err(resume::WENT_BACK) } else { Ok(revision) }
    }

    /// The newest revision of the source.
    ///
    /// # Errors
    /// The source does not answer.
    pub async fn source_revision(&self) -> Result<i64, ClientError> {
        Ok(self.source.count(0).await?.1)
    }

    /// Whether the source has users or roles.
    ///
    /// # Errors
    /// The source does not answer, or tells that only to root.
    pub async fn source_has_users(&self) -> Result<bool, ClientError> {
        let users = |channel| async { AuthClient::new(channel).user_list(AuthUserListRequest {}).await };
        let roles = |channel| async { AuthClient::new(channel).role_list(AuthRoleListRequest {}).await };
        Ok(!self.source.call_etcd(users).await?.users.is_empty()
            || !self.source.call_etcd(roles).await?.roles.is_empty())
    }

    /// Writes a backup of the source to a file. No other call of etcd's gives out the hashes of passwords.
    ///
    /// # Errors
    /// The backup is refused or breaks off, or the file cannot be written.
    pub async fn save_source(&self, file: &mut impl io::Write) -> Result<(), ImportError> {
        self.source.save(file).await
    }

    /// Writes keys to the target in batches; at least one, even if it is empty.
    async fn write(&mut self, mut items: Vec<KeyValue>) -> Result<(), ClientError> {
        self.leases.extend(items.iter().map(|item| item.lease).filter(|lease| *lease != 0));

        loop {
            let mut bytes = 0;
            let fitting = items.iter().take(self.batch.keys).take_while(|item| {
                bytes += item.encoded_len();
                bytes <= self.batch.bytes
            });
            let batch = fitting.count().max(1).min(items.len());

            let keys = pb::ImportedKeys {
                after: self.written,
                revision: self.copied,
                items: items.drain(..batch).collect(),
            };
            let large = keys.items.iter().find(|item| item.encoded_len() > REQUEST_BYTES).cloned();
            self.written = match (self.target.call(pb::KeysRequest::from(keys).once()).await, large) {
                (Err(error), Some(large)) => return Err(not_taken(&large, &error)),
                (written, _) => written?.revision,
            };
            if items.is_empty() {
                return Ok(());
            }
        }
    }

    /// Copies the leases, and returns how many are alive at the source.
    ///
    /// This is the last step, and each lease gets its whole time: until the switch, its owner renews it at the source. A lease
    /// that has ended there gets the shortest time, so that its keys expire here as well.
    async fn copy_leases(&mut self) -> Result<usize, ImportError> {
        let list = |member| async {
            LeaseClient::new(member)
                .max_decoding_message_size(usize::MAX)
                .lease_leases(LeaseLeasesRequest {})
                .await
        };
        let alive =
            Vec::from_iter(self.source.call_etcd(list).await?.leases.into_iter().map(|lease| lease.id));
        self.leases.extend(&alive);

        // All is read before the first grant: an import that has granted leases cannot be resumed.
        let grants = stream::iter(self.leases.clone()).map(|id| self.grant_for(id));
        let grants: Vec<_> = grants.buffered(LEASES_AT_ONCE).try_collect().await?;

        let granted = stream::iter(grants).map(|grant| self.grant(grant)).buffered(LEASES_AT_ONCE);
        if let Err(error) = self.mark.clear(&self.target).and_then(|()| granted.try_collect::<()>()).await {
            tracing::warn!(%error, "the leases were not granted");
            return Err(ImportError::NotResumable("it has failed while it granted the leases"));
        }
        Ok(alive.len())
    }

    /// The grant that copies a lease of the source.
    async fn grant_for(&self, id: i64) -> Result<LeaseGrantRequest, ClientError> {
        let ask = |member| async move {
            LeaseClient::new(member).lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }).await
        };
        Ok(LeaseGrantRequest { id, ttl: self.source.call_etcd(ask).await?.granted_ttl })
    }

    async fn grant(&self, grant: LeaseGrantRequest) -> Result<(), ClientError> {
        self.target.call(pb::KeysRequest::from(grant).once()).await.map(drop)
    }
}
