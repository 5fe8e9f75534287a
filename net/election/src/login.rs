//! The token that goes with each call, and when a new one is fetched.

use crate::{Channel, now};
use quorate_base::{key_error::KeyError, types::Time};
use quorate_election_core::PATIENCE;
use quorate_proto::etcd::{AuthenticateRequest, auth_client::AuthClient};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tonic::{
    Code, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
};

/// A channel to one member, whose calls carry the token.
pub type Connection = InterceptedService<Channel, Token>;

/// Empty if there is no user, or the etcd has no logins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Token(Option<AsciiMetadataValue>);

impl Token {
    pub(crate) fn on(self, channel: &Channel) -> Connection {
        InterceptedService::new(channel.clone(), self)
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        // With this header, a member without a leader refuses at once, and ends its watches.
        request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

#[derive(Default)]
pub(crate) struct Login {
    user: Option<AuthenticateRequest>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None`: the next call logs in first.
    token: Option<Token>,
    /// A new token was denied a call. Until this time a denial is believed, because each login costs the etcd a password's hash.
    denied_until: Time,
}

impl Login {
    pub(crate) fn of(user: AuthenticateRequest) -> Self {
        Self { user: Some(user), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn token(&self) -> Option<Token> {
        self.state().token.clone()
    }

    /// Has the next call log in, unless another has done so since this token was used.
    pub(crate) fn forget(&self, token: &Token) {
        self.state().token.take_if(|present| present == token);
    }

    /// Makes a call at one member. One that is refused for its token, and so not applied, is repeated after a new login.
    ///
    /// A user's first call does not wait for such a refusal: without a token, etcd would take the user of the client's certificate.
    pub(crate) async fn call<T, F: Future<Output = Result<T, Status>>>(
        &self,
        channel: &Channel,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Status> {
        if let Some(token) = self.token() {
            match call(token.clone().on(channel)).await {
                Err(status) if self.blames_token(&status) => self.forget(&token),
                answer => return answer,
            }
        }

        let token = self.log_in(channel).await?;
        self.state().token = Some(token.clone());

        let answer = call(token.on(channel)).await;
        if answer.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied) {
            self.state().denied_until = now() + *PATIENCE.end();
        }
        answer
    }

    async fn log_in(&self, channel: &Channel) -> Result<Token, Status> {
        let Some(user) = &self.user else { return Ok(Token::default()) };

        match AuthClient::new(Token::default().on(channel)).authenticate(user.clone()).await {
            Ok(answer) => match answer.into_inner().token.parse::<AsciiMetadataValue>() {
                Ok(mut token) => {
                    token.set_sensitive(true);
                    Ok(Token(Some(token)))
                }
                Err(_) => Err(Status::unauthenticated("the token of the login does not fit into a header")),
            },
            Err(status) if KeyError::of(status.message()) == Some(KeyError::AuthDisabled) => {
                Ok(Token::default())
            }
            Err(status) => Err(status),
        }
    }

    fn blames_token(&self, status: &Status) -> bool {
        // After a change of users or roles, older releases of etcd blame a permission, or have these words without a code.
        const TEXTS: [&str; 4] = [
            "user name is empty",
            "invalid auth token",
            "revision of auth store is old",
            "revision in header is old",
        ];

        match status.code() {
            Code::Unauthenticated => self.user.is_some(),
            Code::PermissionDenied => self.user.is_some() && now() >= self.state().denied_until,
            _ => TEXTS.iter().any(|text| status.message().contains(text)),
        }
    }
}
