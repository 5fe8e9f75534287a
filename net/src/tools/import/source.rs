//! The etcd that an import reads. Its calls outlast the end of a token, an outage, and a slow link.

use super::{
    ImportError,
    members::{Connection, Members, SourceConnector},
};
use crate::{
    Client, ClientError, ClientStream,
    shared::{
        limits::{IMPORT_PAGE, IMPORT_PAUSE},
        rt::{self, Duration, Instant},
    },
};
use quorate_proto::{
    etcd::{
        RangeRequest, RangeResponse, SnapshotRequest, UNBOUNDED, WatchCreateRequest, WatchResponse,
        kv_client::KvClient, maintenance_client::MaintenanceClient,
    },
    v1::RefusalCode,
    wire::Wire as _,
};
use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use tonic::{Response, Status};

/// Whether even a new token was refused, because the source has restarted or changed its users just after the login.
fn has_lost_token(error: &ClientError) -> bool {
    const TEXTS: [&str; 2] = ["invalid auth token", "revision of auth store is old"];

    matches!(error, ClientError::Refused { code: RefusalCode::Unauthenticated | RefusalCode::Invalid, message }
        if TEXTS.iter().any(|text| message.contains(text)))
}

/// Reads keys of the target.
pub(super) async fn range(cluster: &Client, request: RangeRequest) -> Result<RangeResponse, ClientError> {
    let range = |channel| async {
        KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request.clone()).await
    };
    cluster.call_etcd(range).await
}

/// Counts the keys at a revision; 0 = the newest.
pub(super) fn counting(revision: i64) -> RangeRequest {
    RangeRequest { count_only: true, revision, ..RangeRequest::prefix("") }
}

/// How many keys the next page has. It starts small, and follows the time and the size of the answers.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    keys: usize,
    most: usize,
}

impl PageSize {
    pub(super) const fn up_to(most: usize) -> Self {
        Self { keys: 1, most }
    }

    fn adapt(&mut self, page: &RangeResponse, took: Duration) {
        let (time, bytes) = IMPORT_PAGE;
        let length = page.encoded_len();

        if took > time || length > bytes {
            self.keys = self.keys.div_ceil(2);
        } else if took < time / 2 && length < bytes / 2 && page.kvs.len() >= self.keys {
            self.keys = self.most.min(2 * self.keys);
        }
    }
}

pub(super) struct Source {
    connector: SourceConnector,
    members: Members,
    /// An outage was reported, and no call has been answered since.
    is_down: AtomicBool,
}

impl Source {
    /// Also returns the count of all keys. It waits for that only as long as for one request, because the endpoints may be wrong.
    pub(super) async fn open(connector: SourceConnector) -> Result<(Self, RangeResponse), ClientError> {
        let members = Members::of(&connector)?;
        let until = Instant::now() + connector.options.deadline;

        let counted = loop {
            match members.range(counting(0)).await {
                Err(error) if error.retryable() && Instant::now() < until => rt::sleep(IMPORT_PAUSE).await,
                counted => break counted?,
            }
        };
        Ok((Self { connector, members, is_down: AtomicBool::new(false) }, counted))
    }

    /// Makes a call until it is answered, or the patience ends. `call` also gets the number of its tries that have failed.
    async fn call<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn(u32) -> F,
    ) -> Result<T, ClientError> {
        let until = Instant::now() + self.connector.patience;
        let mut failed = 0;
        loop {
            match call(failed).await {
                Ok(answer) => {
                    self.has_answered();
                    return Ok(answer);
                }
                Err(error) => self.recover(error, until).await?,
            }
            failed += 1;
        }
    }

    /// Prepares the next try after an error. Fails if another try is of no use, or too late.
    pub(super) async fn recover(&self, error: ClientError, until: Instant) -> Result<(), ClientError> {
        let needs_login = self.connector.user.is_some() && has_lost_token(&error);
        if !(needs_login || error.retryable()) || Instant::now() >= until {
            return Err(error);
        }

        if !needs_login && !self.is_down.swap(true, Relaxed) {
            (self.connector.on_outage)(&error);
        }

        rt::sleep(IMPORT_PAUSE).await;
        Ok(())
    }

    pub(super) fn has_answered(&self) {
        self.is_down.store(false, Relaxed);
    }

    /// When an outage that begins now has lasted too long.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.connector.patience
    }

    /// Makes any call of etcd's API.
    pub(super) async fn call_etcd<T: Send, F: Future<Output = Result<Response<T>, Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        Ok(self.call(|_| self.members.read(&call)).await?.into_inner())
    }

    /// The number of keys at a revision (0 = the newest), and the newest revision.
    pub(super) async fn count(&self, revision: i64) -> Result<(i64, i64), ClientError> {
        let counted = self.call(|_| self.members.range(counting(revision))).await?;
        Ok((counted.count, counted.header.unwrap_or_default().revision))
    }

    /// The first page of a range. After a failure it asks for a single key: the page may have been too large for the link.
    pub(super) async fn page(
        &self,
        request: &RangeRequest,
        size: &mut PageSize,
    ) -> Result<RangeResponse, ClientError> {
        let usual = size.keys;
        let read = |failed| async move {
            let keys = if failed == 0 { usual } else { 1 };
            let begun = Instant::now();
            let page = self.members.range(RangeRequest { limit: keys as i64, ..request.clone() }).await?;
            Ok((page, keys, begun.elapsed()))
        };

        let (page, keys, took) = self.call(read).await?;
        size.keys = keys;
        size.adapt(&page, took);
        Ok(page)
    }

    /// Writes a backup to a file.
    pub(super) async fn save(&self, file: &mut impl io::Write) -> Result<(), ImportError> {
        let open = |channel| async { MaintenanceClient::new(channel).snapshot(SnapshotRequest {}).await };
        let mut parts = self.call_etcd(open).await?;

        while let Some(part) =
            parts.message().await.map_err(|it| ImportError::Backup(it.message().to_owned()))?
        {
            file.write_all(&part.blob).map_err(|error| ImportError::Backup(error.to_string()))?;
        }
        Ok(())
    }

    /// Watches all keys, from a revision on, until the first error.
    pub(super) fn changes(&self, start_revision: i64) -> ClientStream<WatchResponse> {
        let all =
            WatchCreateRequest { key: UNBOUNDED, range_end: UNBOUNDED, start_revision, ..Default::default() };
        self.members.watch(all)
    }
}
