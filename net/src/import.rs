//! Copies the keys and leases of a running etcd, with their revisions. It only reads there.

use crate::{Client, ClientError, ClientOptions, ClientStream, Credentials, Login, rt::select};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use quorate_proto::{
    etcd::{
        AuthenticateRequest, KeyValue, LeaseGrantRequest, LeaseTimeToLiveRequest, RangeRequest,
        RangeResponse, UNBOUNDED, WatchCreateRequest, WatchResponse, auth_client::AuthClient,
        kv_client::KvClient,
    },
    v1 as pb,
};
use std::{collections::BTreeSet, pin::pin};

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

/// Connects to the source and logs in. It is used repeatedly, because a token may expire before the import ends.
pub struct SourceConnector {
    /// The client addresses of the source.
    pub endpoints: Vec<String>,
    /// The time limits of its requests.
    pub options: ClientOptions,
    /// TLS. Its login is used unless `user` is given.
    pub credentials: Credentials,
    /// The user whose token is sent.
    pub user: Option<AuthenticateRequest>,
}

impl SourceConnector {
    async fn open(&self) -> Result<Client, ClientError> {
        let source = Client::with_credentials(&self.endpoints, self.options, self.credentials.clone())?;
        let Some(user) = &self.user else { return Ok(source) };

        let log_in = |channel| async { AuthClient::new(channel).authenticate(user.clone()).await };
        let login = Login::token(&source.call_etcd(log_in).await?.token);
        Client::with_credentials(
            &self.endpoints,
            self.options,
            Credentials { login, ..self.credentials.clone() },
        )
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
    connector: SourceConnector,
    source: Client,
    target: Client,
    batch: Batch,
    /// The revision of the source that is being copied.
    copied: i64,
    /// The revision of the target; 0 before the first write.
    written: i64,
    /// The leases of the keys that were copied.
    leases: BTreeSet<i64>,
}

async fn read(cluster: &Client, request: RangeRequest) -> Result<RangeResponse, ClientError> {
    let range = |channel| async {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
    };
    cluster.call_etcd(range).await
}

/// The number of keys at a revision (0 = the newest), and the newest revision.
async fn count(cluster: &Client, revision: i64) -> Result<(i64, i64), ClientError> {
    let counted =
        read(cluster, RangeRequest { count_only: true, revision, ..RangeRequest::prefix("") }).await?;
    Ok((counted.count, counted.header.unwrap_or_default().revision))
}

/// Whether a watch was canceled because its token is no longer valid. A real etcd says so only in the text of the reason.
fn lacks_login(response: &Result<WatchResponse, ClientError>) -> bool {
    matches!(response, Err(ClientError::Refused { message, .. }) if message.contains("invalid auth token"))
}

impl Import {
    /// Checks that the source answers and that the target is empty. Also returns the number of keys to copy.
    ///
    /// # Errors
    /// The source does not answer, or the target has keys or leases. Nothing was copied.
    pub async fn begin(
        connector: SourceConnector,
        target: Client,
        batch: Batch,
    ) -> Result<(Self, i64), ImportError> {
        let source = connector.open().await?;
        let (keys, copied) = count(&source, 0).await.map_err(ImportError::Unreadable)?;
        if let leases @ 1.. = target.leases().await?.len() {
            return Err(ImportError::HasLeases(leases));
        }

        let mut import =
            Self { connector, source, target, batch, copied, written: 0, leases: BTreeSet::new() };
        // An empty first write makes a target that has keys refuse the import before anything is copied.
        import.write(Vec::new()).await?;
        Ok((import, keys))
    }

    /// The revision of the source that is being copied.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.copied
    }

    /// Copies all keys, as they were when the import began.
    ///
    /// # Errors
    /// After an error of this or a later step, the target has a part of the keys.
    pub async fn copy(&mut self) -> Result<(), ImportError> {
        let limit = self.batch.keys as i64;
        let mut next = Some(UNBOUNDED);

        while let Some(key) = next {
            let page = RangeRequest { key, revision: self.copied, limit, ..RangeRequest::prefix("") };
            let page = read(&self.source, page).await?;
            next = page.kvs.last().filter(|_| page.more).map(|last| [&last.key[..], b"\0"].concat().into());
            self.write(page.kvs).await?;
        }
        Ok(())
    }

    /// Copies changes until `cut_over` resolves, and then up to the source's revision at that moment. That revision is reached,
    /// because every revision has an event. Calls `following` whenever a watch has begun.
    ///
    /// # Errors
    /// As [`copy`](Self::copy).
    pub async fn follow(
        &mut self,
        cut_over: impl Future<Output = ()>,
        following: impl Fn(),
    ) -> Result<(), ImportError> {
        let mut changes = self.changes().await?.ready_chunks(self.batch.keys);
        let mut cut_over = pin!(cut_over);
        let mut last = None;

        while last.is_none_or(|last| self.copied < last) {
            select! {
                biased;
                () = &mut cut_over, if last.is_none() => last = Some(count(&self.connector.open().await?, 0).await?.1),
                Some(responses) = changes.next() => {
                    if self.connector.user.is_some() && responses.iter().any(lacks_login) {
                        changes = self.changes().await?.ready_chunks(self.batch.keys);
                        continue;
                    }

                    let responses = responses.into_iter().collect::<Result<Vec<_>, _>>()?;
                    if responses.iter().any(|response| response.created) {
                        following();
                    }
                    let items: Vec<_> = responses.into_iter().flat_map(|it| it.events).filter_map(|event| event.kv).collect();
                    self.copied = items.last().map_or(self.copied, |item| item.mod_revision);
                    self.write(items).await?;
                }
            }
        }
        Ok(())
    }

    /// Compares the numbers of keys, and copies the leases.
    ///
    /// # Errors
    /// As [`copy`](Self::copy).
    pub async fn finish(&mut self) -> Result<Imported, ImportError> {
        self.source = self.connector.open().await?;
        let revision = self.copied;

        let (source_keys, _) = count(&self.source, revision).await?;
        let (target_keys, _) = count(&self.target, 0).await?;
        if source_keys != target_keys {
            return Err(ImportError::CountsDiffer { source_keys, revision, target_keys });
        }

        Ok(Imported { keys: target_keys, leases: self.copy_leases().await?, revision })
    }

    /// The newest revision of the source.
    ///
    /// # Errors
    /// The source does not answer.
    pub async fn source_revision(&self) -> Result<i64, ClientError> {
        Ok(count(&self.source, 0).await?.1)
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
            self.written = self.target.call(pb::KeysRequest::from(keys).once()).await?.revision;
            if items.is_empty() {
                return Ok(());
            }
        }
    }

    /// Watches all keys of the source, from the first revision that is not copied yet.
    async fn changes(&self) -> Result<ClientStream<WatchResponse>, ClientError> {
        let all = WatchCreateRequest {
            key: UNBOUNDED,
            range_end: UNBOUNDED,
            start_revision: self.copied + 1,
            ..Default::default()
        };
        Ok(self.connector.open().await?.watch(all))
    }

    /// Copies the leases, and returns how many are alive at the source.
    ///
    /// This is the last step, and each lease gets its whole time: until the switch, its owner renews it at the source. A lease
    /// that has ended there gets the shortest time, so that its keys expire here as well.
    async fn copy_leases(&mut self) -> Result<usize, ClientError> {
        let alive = self.source.leases().await?;
        self.leases.extend(&alive);

        let copies = stream::iter(self.leases.clone()).map(|id| self.copy_lease(id));
        copies.buffered(LEASES_AT_ONCE).try_collect::<()>().await?;
        Ok(alive.len())
    }

    async fn copy_lease(&self, id: i64) -> Result<(), ClientError> {
        let ttl = self.source.lease(LeaseTimeToLiveRequest { id, keys: false }).await?.granted_ttl;
        self.target.call(pb::KeysRequest::from(LeaseGrantRequest { id, ttl }).once()).await.map(drop)
    }
}
