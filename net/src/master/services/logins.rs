//! Finds the user behind a password or a token. Credentials that were checked once are remembered by their digest.

use super::{Api, Link, refuse};
use crate::{
    master::{
        driver::audit,
        passwords::Scheme,
        quotas::CallerQuota,
        tokens::{Claims, Tokens},
    },
    shared::{
        limits::{CALL_BYTES, ETCD_CATCH_UP, ETCD_TIMEOUT, HASHES, KNOWN_LOGINS, WRONG_PASSWORD_PAUSE},
        rt::{self, Semaphore, lock, timeout},
    },
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use quorate_core::{key_error::KeyError, node::Refused, state::Access, throttle::Traffic};
use quorate_proto::{v1 as pb, v2};
use ring::digest::{Context, SHA256};
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tonic::{Request, Response, Status};

type Checked<T> = Result<T, Refused>;

#[derive(Debug)]
pub(super) struct Logins {
    api: Api,
    tokens: Tokens,
    /// The claims of checked credentials, by [`digest`].
    known: Mutex<HashMap<Vec<u8>, Claims>>,
    /// Limits the passwords that are hashed at the same time.
    hashes: Arc<Semaphore>,
    pub(super) wrong_passwords: AtomicU64,
    /// How new passwords are hashed, if not in the default way.
    pub(super) scheme: OnceLock<Scheme>,
}

/// The digest of an `Authorization` value. It includes the cluster's key, so that a new key invalidates all remembered logins.
fn digest(access: &Access, header: &str) -> Vec<u8> {
    let mut digest = Context::new(&SHA256);
    digest.update(&access.settings().token_key);
    digest.update(header.as_bytes());
    digest.finish().as_ref().to_vec()
}

/// Whether claims are still valid: authentication is enabled, the user's login stands, and they have not expired.
fn is_valid(access: &Access, claims: &Claims) -> bool {
    let caller =
        pb::Caller { user: claims.user.clone(), password_since: claims.password_since, ..Default::default() };
    let has_ended = claims.login.is_some_and(|login| access.has_ended(&claims.user, login));
    access.settings().enabled
        && !has_ended
        && access.rights(&caller).is_ok()
        && rt::wall_ms() < claims.ends_ms
}

fn is_enabled(access: &Access) -> Result<(), pb::Refusal> {
    if access.settings().enabled { Ok(()) } else { Err(KeyError::AuthDisabled.into()) }
}

fn busy() -> Refused {
    Refused::busy("too many passwords wait to be checked; try later")
}

/// A password check in progress. Dropping this records a failed login, unless `turn` was taken out first. A guard is needed,
/// because a client that guesses passwords does not wait for its refusal.
struct LoginAttempt<'a> {
    /// The login lock of the caller's address. After a failure it is held for [`WRONG_PASSWORD_PAUSE`] longer.
    turn: Option<tokio::sync::OwnedMutexGuard<()>>,
    /// The name for the log. Empty if there is no such user: a wrong name may be a password.
    user: String,
    quota: &'a CallerQuota,
    failures: &'a AtomicU64,
}

impl Drop for LoginAttempt<'_> {
    fn drop(&mut self) {
        let Some(turn) = self.turn.take() else { return };

        self.failures.fetch_add(1, Relaxed);
        tracing::warn!(user = self.user, address = self.quota.caller.address, "a login has failed");
        rt::spawn_detached(|| async move { drop((rt::sleep(WRONG_PASSWORD_PAUSE).await, turn)) });
    }
}

#[tonic::async_trait]
impl v2::logins_server::Logins for Logins {
    async fn log_out(&self, request: Request<v2::LogOutRequest>) -> Result<Response<v2::Done>, Status> {
        let claims = self.tokens.check(&self.api.access().settings().token_key, &request.get_ref().token);
        let Some(Claims { user, login: Some(login), .. }) = claims else {
            return Err(refuse(pb::RefusalCode::Precondition, "token is none that this cluster has issued"));
        };

        let mut end = v2::EndLoginRequest::default();
        end.user.clone_from(&user);
        end.login = login;
        let (_, done) = self.api.as_master().ask_v2(end).await?;
        audit(&pb::Caller { user, ..self.api.of(&request).caller().clone() }, "log out", None, None);

        // So that at least this master refuses the token's very next call.
        drop(self.api.catch_up(ETCD_CATCH_UP).await);
        Ok(Response::new(done))
    }
}

impl Logins {
    pub(super) fn new(api: Api, tokens: Tokens) -> Self {
        Self {
            tokens: tokens.of_cluster(api.node.identity().cluster),
            api,
            known: Mutex::default(),
            hashes: Arc::new(Semaphore::new(HASHES)),
            wrong_passwords: AtomicU64::new(0),
            scheme: OnceLock::new(),
        }
    }

    /// The user that the value of `Authorization` names. `None`: authentication is not enabled, so the value is ignored.
    pub(super) async fn identify(&self, link: &Link, header: &str) -> Checked<Option<Claims>> {
        let (scheme, text) = header.split_once(' ').unwrap_or(("", header));
        let quota = &link.quota;
        let is_password = scheme.eq_ignore_ascii_case("basic");
        let digest = digest(&self.api.node.view().access.borrow(), header);

        // A remembered password counts only on a connection that has proven it.
        // Otherwise guesses would bypass the pause after wrong ones.
        if (!is_password || *lock(&link.proven) == digest)
            && let Some(claims) = self.remembered(&digest)
        {
            return Ok(Some(claims));
        }

        quota.may_call(Traffic::Request)?;
        let _waiting = quota.hold(CALL_BYTES.0);
        if self.api.decide(is_enabled).await.is_err() {
            return Ok(None);
        }
        quota.pace(Traffic::Request).await?;

        if is_password {
            let pair = String::from_utf8(BASE64_STANDARD.decode(text.trim()).unwrap_or_default())
                .unwrap_or_default();
            let (user, password) = pair.split_once(':').unwrap_or_default();
            let claims = Box::pin(self.check_password(quota, user, password, Some(header))).await?;
            *lock(&link.proven) = digest;
            return Ok(Some(claims));
        }

        let check = |access: &Access| {
            let claims = self
                .tokens
                .check(&access.settings().token_key, text.trim())
                .filter(|it| is_valid(access, it));
            claims.inspect(|it| self.remember(access, header, it)).ok_or_else(|| {
                KeyError::InvalidToken.about("it has ended, or is not of this cluster; log in again")
            })
        };
        Ok(Some(self.api.decide(check).await?))
    }

    fn remembered(&self, digest: &[u8]) -> Option<Claims> {
        let access = self.api.node.view().access.borrow();
        let mut known = lock(&self.known);
        let claims = known.get_mut(digest).filter(|claims| is_valid(&access, claims))?;
        self.extend_life(claims);
        Some(claims.clone())
    }

    /// Extends the life of a login, if tokens last while they are used.
    fn extend_life(&self, claims: &mut Claims) {
        if self.tokens.last_while_used() {
            claims.ends_ms = self.tokens.end_ms();
        }
    }

    fn remember(&self, access: &Access, header: &str, claims: &Claims) {
        let mut known = lock(&self.known);
        let now = rt::wall_ms();
        if known.len() >= KNOWN_LOGINS {
            // A token that is forgotten is checked again, and at worst ends sooner.
            let mut places = 0..KNOWN_LOGINS / 2;
            known.retain(|_, claims| now < claims.ends_ms && places.next().is_some());
        }

        self.extend_life(known.entry(digest(access, header)).insert_entry(claims.clone()).get_mut());
    }

    /// Checks a password, and issues a token.
    pub(super) async fn log_in(&self, quota: &CallerQuota, user: &str, password: &str) -> Checked<String> {
        self.api.decide(is_enabled).await?;
        let claims = self.check_password(quota, user, password, None).await?;
        let token = self.tokens.issue(&self.api.access().settings().token_key, user, claims.password_since);
        token.ok_or_else(|| KeyError::AuthDisabled.into())
    }

    /// Checks a password, one at a time for each address. This needs no leader: an operator must get in when there is none.
    async fn check_password(
        &self,
        quota: &CallerQuota,
        user: &str,
        password: &str,
        header: Option<&str>,
    ) -> Checked<Claims> {
        drop(self.api.catch_up(ETCD_CATCH_UP).await);
        let turn =
            timeout(ETCD_TIMEOUT, Arc::clone(&quota.address().login).lock_owned()).await.ok_or_else(busy)?;

        let access = self.api.access();
        let password = password.to_owned();
        // Another call may have checked the same password while this one waited for the lock.
        if let Some(claims) = header.and_then(|header| self.remembered(&digest(&access, header))) {
            return Ok(claims);
        }

        let pb::User { name, password_hash, since, .. } = access.user(user).cloned().unwrap_or_default();
        let mut attempt =
            LoginAttempt { turn: Some(turn), user: name.clone(), quota, failures: &self.wrong_passwords };
        let scheme = self.scheme.get().copied().unwrap_or_default();
        if !self.hashing(move || scheme.matches(&password, &password_hash)).await? {
            return Err(KeyError::WrongPassword.about("check both").into());
        }

        let _turn = attempt.turn.take();
        let claims = Claims { user: name, password_since: since, ends_ms: self.tokens.end_ms(), login: None };
        header.inspect(|header| self.remember(&access, header, &claims));
        Ok(claims)
    }

    /// Runs a password hash on another thread, at most [`HASHES`] at a time.
    pub(super) async fn hashing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Checked<T> {
        let permit =
            timeout(ETCD_TIMEOUT, Arc::clone(&self.hashes).acquire_owned()).await.ok_or_else(busy)?;
        rt::blocking(move || (work(), permit).0).await.ok_or_else(busy)
    }
}
