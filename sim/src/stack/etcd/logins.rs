//! Logins with real passwords and tokens: those of all clients in a plan with users, and a user who also tries wrong, old,
//! forged and expired ones.

use super::passwords::USER;
use crate::{
    plan::{Plan, UserStep},
    stack::{SECOND, SimulatedClient},
    workloads::users,
};
use pb::change_users_request::Change;
use quorate_core::{key_error::KeyError, random::Rng, state::ROOT};
use quorate_net::{Login, passwords, rt::Duration};
use quorate_proto::{
    etcd::{
        AuthUserGrantRoleRequest, AuthenticateRequest, RangeRequest, auth_client::AuthClient,
        kv_client::KvClient,
    },
    v1 as pb,
};

/// How long a token lasts after its last use.
pub(in crate::stack) const TOKEN_TTL: Duration = Duration::from_millis(500);
/// How many tokens the user keeps.
const TOKENS: usize = 8;

/// A token that the user was given.
pub(in crate::stack) struct Token {
    text: String,
    /// The number of the password with which it has logged in.
    password: usize,
    /// The true time after which no master may accept it. `None`: a call with it may still arrive, and prolong it.
    ends: Option<u64>,
}

/// The login of root or a guest, whose passwords never change their text. Without a name, it is nobody's.
pub(in crate::stack) fn login_of(user: &str) -> Login {
    if user.is_empty() { Login::default() } else { Login::password(user, &password_of(user)) }
}

/// The login of everybody in a plan who is no guest.
pub(in crate::stack) fn usual_login(plan: &Plan) -> Login {
    login_of(users::root(plan).as_ref().map_or("", |root| &root.user))
}

pub(in crate::stack) fn password_of(user: &str) -> String {
    format!("password of {user}")
}

fn hash(password: &str) -> String {
    passwords::hash(password).expect("the password is not empty")
}

/// The request of an administrator's step, with the hash of a real password.
pub(in crate::stack) fn change_users(step: UserStep, luck: u32) -> pb::ChangeUsersRequest {
    let mut request = users::change(step, luck);
    if let Some(Change::AddUser(new) | Change::SetPassword(new)) = &mut request.change {
        new.hash = hash(&password_of(&new.user));
    }
    request
}

/// When a token ends that was issued or used until now. Its expiry is rounded up to a second.
fn end_after(now: u64) -> u64 {
    now + TOKEN_TTL.as_nanos() as u64 + SECOND
}

impl SimulatedClient {
    async fn change_user(&mut self, change: Change) -> bool {
        self.asked(pb::ChangeUsersRequest { request_id: None, change: Some(change) }.into()).await.is_ok()
    }

    /// Gives the user a new password, and all rights. Adds the user if it is missing.
    pub(in crate::stack) async fn set_password(&mut self) {
        let number = self.simulation.world().commits.passwords.hashes.len();
        let password = pb::Password { user: USER.to_owned(), hash: hash(&number.to_string()) };
        self.simulation.world().commits.passwords.hashes.push(password.hash.clone());

        if self.change_user(Change::SetPassword(password.clone())).await {
            return self.simulation.world().commits.passwords.changed(Some(number));
        }
        if self.change_user(Change::AddUser(password)).await {
            self.simulation.world().commits.passwords.changed(Some(number));
            let grant = AuthUserGrantRoleRequest { user: USER.to_owned(), role: ROOT.to_owned() };
            self.change_user(Change::GrantRole(grant)).await;
        }
    }

    pub(in crate::stack) async fn delete_user(&mut self) {
        if self.change_user(Change::DeleteUser(USER.to_owned())).await {
            self.simulation.world().commits.passwords.changed(None);
        }
    }

    /// The number of the newest password, of the one before it, or of one that was never set.
    fn some_password(&self, draws: &mut Rng) -> usize {
        let count = self.simulation.world().commits.passwords.hashes.len();
        match draws.range(0, 9) {
            0 => usize::MAX,
            1 => count.saturating_sub(2),
            _ => count.saturating_sub(1),
        }
    }

    /// Asks for a token.
    pub(in crate::stack) async fn authenticate(&mut self, draws: &mut Rng) {
        let password = self.some_password(draws);
        let mut auth = AuthClient::new(self.connections.connection_as(Login::default()));
        let request = AuthenticateRequest { name: USER.to_owned(), password: password.to_string() };
        let Ok(given) = self.connections.answer(self.patience, auth.authenticate(request)).await else {
            return;
        };

        // Two logins within a second get the same token.
        let ends = Some(end_after(self.simulation.now()));
        if let Some(same) = self.tokens.iter_mut().find(|token| token.text == given.token) {
            same.ends = same.ends.and(ends);
            return;
        }

        if self.tokens.len() == TOKENS {
            self.tokens.remove(0);
        }
        self.tokens.push(Token { text: given.token, password, ends });
    }

    /// Reads with a password.
    pub(in crate::stack) async fn use_password(&mut self, draws: &mut Rng) {
        let password = self.some_password(draws);
        let login = Login::password(USER, &password.to_string());
        self.read_as(login, Some(password), &format!("password {password}")).await;
    }

    /// Reads with one of its tokens, or with a forgery of it.
    pub(in crate::stack) async fn use_token(&mut self, draws: &mut Rng) {
        let Some(place) = (draws.any() as usize).checked_rem(self.tokens.len()) else { return };
        let Token { text, password, ends } = &self.tokens[place];

        if draws.range(0, 9) == 0 {
            let signed = text.rsplit_once('.').map_or("", |(signed, _)| signed);
            let forged = Login::token(&format!("{signed}.{}", "A".repeat(43)));
            self.read_as(forged, None, "a token with a wrong signature").await;
            return;
        }

        let has_ended = ends.is_some_and(|end| end < self.simulation.now());
        let about = format!("a token of password {password} that ends at {ends:?}");
        let is_settled = self.read_as(Login::token(text), (!has_ended).then_some(*password), &about).await;

        let ends = &mut self.tokens[place].ends;
        if !has_ended {
            *ends = ends.filter(|_| is_settled).map(|_| end_after(self.simulation.now()));
        }
    }

    /// Makes a linearizable read with a login. Returns whether a master has decided it, so that it cannot arrive later.
    async fn read_as(&mut self, login: Login, password: Option<usize>, about: &str) -> bool {
        let since = self.simulation.world().commits.passwords.answered;
        let mut keys = KvClient::new(self.connections.connection_as(login));
        let read = self.connections.answer(self.patience, keys.range(RangeRequest::of(USER))).await;

        let mut world = self.simulation.world();
        let world = &mut *world;
        world.event(&self.name, "login", || {
            format!("{about}: {:?}", read.as_ref().err().map(|it| it.message()))
        });
        match read.map_err(|status| KeyError::of(status.message())) {
            Ok(_) => {
                world.count("a login was let in");
                world.commits.passwords.let_in(&mut world.ledger, since, password, about);
            }
            Err(Some(KeyError::InvalidToken | KeyError::WrongPassword)) => world.count("a login was refused"),
            Err(error) => return error.is_some(),
        }
        true
    }
}
