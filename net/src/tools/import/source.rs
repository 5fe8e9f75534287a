//! The etcd that an import reads. Its calls outlast the end of a token, an outage, and a slow link.

use crate::{
    Client, ClientError, ClientOptions, ClientStream, Credentials, Login,
    dial::Connection,
    shared::{
        limits::{IMPORT_PAGE, IMPORT_PAUSE},
        rt::{self, Duration, Instant, lock},
    },
};
use prost::Message as _;
use quorate_proto::{
    etcd::{
        AuthenticateRequest, RangeRequest, RangeResponse, UNBOUNDED, WatchCreateRequest, WatchResponse,
        auth_client::AuthClient, kv_client::KvClient,
    },
    v1::RefusalCode,
};
use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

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
    /// For how long a call is tried again while the source does not answer.
    pub patience: Duration,
    /// Hears of the first error of each outage.
    pub on_outage: fn(&ClientError),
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

/// Whether a token is no longer valid. For signed tokens a real etcd says so only in its text, and so it does when it cancels a
/// watch; older releases then blame a permission.
fn lacks_login(error: &ClientError) -> bool {
    const TEXTS: [&str; 3] = ["invalid auth token", "revision of auth store is old", "permission denied"];

    match error {
        ClientError::Refused { code: RefusalCode::Unauthenticated, .. } => true,
        ClientError::Refused { code: RefusalCode::Invalid, message } => {
            TEXTS.iter().any(|it| message.contains(it))
        }
        _ => false,
    }
}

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
    client: Mutex<Client>,
    /// An outage was reported, and no call has been answered since.
    is_down: AtomicBool,
}

impl Source {
    /// Also returns the count of all keys. Fails at once if the source does not answer.
    pub(super) async fn open(connector: SourceConnector) -> Result<(Self, RangeResponse), ClientError> {
        let client = connector.open().await?;
        let counted = range(&client, counting(0)).await?;
        Ok((Self { connector, client: Mutex::new(client), is_down: AtomicBool::new(false) }, counted))
    }

    /// Makes a call until it is answered, or the patience ends. `call` also gets the number of its tries that have failed.
    pub(super) async fn call<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn(Client, u32) -> F,
    ) -> Result<T, ClientError> {
        let until = Instant::now() + self.connector.patience;
        let mut failed = 0;
        loop {
            let client = lock(&self.client).clone();
            match call(client, failed).await {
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
        let needs_login = self.connector.user.is_some() && lacks_login(&error);
        if !(needs_login || error.retryable()) || Instant::now() >= until {
            return Err(error);
        }

        if !needs_login && !self.is_down.swap(true, Relaxed) {
            (self.connector.on_outage)(&error);
        }

        rt::sleep(IMPORT_PAUSE).await;
        if needs_login {
            match self.connector.open().await {
                Ok(client) => *lock(&self.client) = client,
                Err(error) if error.retryable() => {}
                Err(error) => return Err(error),
            }
        }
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
    pub(super) async fn call_etcd<T, F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send>(
        &self,
        call: impl Fn(Connection) -> F + Send + Sync,
    ) -> Result<T, ClientError> {
        let call = &call;
        self.call(|client, _| async move { client.call_etcd(call).await }).await
    }

    /// The number of keys at a revision (0 = the newest), and the newest revision.
    pub(super) async fn count(&self, revision: i64) -> Result<(i64, i64), ClientError> {
        let counted = self.call(|client, _| async move { range(&client, counting(revision)).await }).await?;
        Ok((counted.count, counted.header.unwrap_or_default().revision))
    }

    /// The first page of a range. After a failure it asks for a single key: the page may have been too large for the link.
    pub(super) async fn page(
        &self,
        request: &RangeRequest,
        size: &mut PageSize,
    ) -> Result<RangeResponse, ClientError> {
        let usual = size.keys;
        let read = |client, failed| async move {
            let keys = if failed == 0 { usual } else { 1 };
            let begun = Instant::now();
            let page = range(&client, RangeRequest { limit: keys as i64, ..request.clone() }).await?;
            Ok((page, keys, begun.elapsed()))
        };

        let (page, keys, took) = self.call(read).await?;
        size.keys = keys;
        size.adapt(&page, took);
        Ok(page)
    }

    /// Watches all keys, from a revision on.
    pub(super) fn changes(&self, start_revision: i64) -> ClientStream<WatchResponse> {
        let all =
            WatchCreateRequest { key: UNBOUNDED, range_end: UNBOUNDED, start_revision, ..Default::default() };
        lock(&self.client).watch(all)
    }
}
