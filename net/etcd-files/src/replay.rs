//! Applies the requests in etcd's log that its database does not include yet.
//!
//! etcd acknowledges a change before it writes its database, so after a crash these are acknowledged writes. A request that etcd
//! would refuse changes nothing here either. One that only Quorate would refuse is an error, and so is one
//! that some releases of etcd refuse and others apply: no file says which release has run.

use crate::{
    bolt::Reader,
    database::{self, keys_command},
    error::{Checked, Problem},
    members,
    schema::{self, bucket, key},
    users,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use pb::{change_users_request::Change, client_request::Body, keys_request::Call};
use prost::{Message, Oneof};
use quorate_core::{
    command::LogCommand, config::LeaseTimes, key_error::KeyError, limits::TXN_OPERATIONS, state::State,
};
use quorate_proto::{
    etcd::{self, AlarmMember, AlarmType, TxnRequest, alarm_request::AlarmAction, request_op},
    v1 as pb,
};
use std::collections::BTreeSet;

/// etcd's default, for the passwords that etcd 3.4 writes to its log as they are.
const BCRYPT_COST: u32 = 10;

/// The data of an entry.
#[derive(Clone, PartialEq, Message)]
struct LoggedRequest {
    #[prost(message, optional, tag = "100")]
    caller: Option<Caller>,
    #[prost(
        oneof = "Request",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011, 1012, 1013, 1100, 1101, 1102, 1103, 1104, 1105, 1106, 1107, \
                1200, 1201, 1202, 1203, 1204, 1300, 1301, 1302, 9900"
    )]
    request: Option<Request>,
}

#[derive(Clone, PartialEq, Message)]
struct Caller {
    #[prost(string, tag = "2")]
    user: String,
    /// The revision of users and roles at which the caller was checked.
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

/// A request of the v2 API. Members also publish their names and versions with these.
#[derive(Clone, PartialEq, Message)]
struct V2Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
}

#[derive(Clone, PartialEq, Oneof)]
#[rustfmt::skip]
enum Request {
    #[prost(message, tag = "2")] V2(V2Request),
    #[prost(message, tag = "3")] Range(()),
    #[prost(message, tag = "4")] Put(etcd::PutRequest),
    #[prost(message, tag = "5")] Delete(etcd::DeleteRangeRequest),
    #[prost(message, tag = "6")] Txn(TxnRequest),
    #[prost(message, tag = "7")] Compact(etcd::CompactionRequest),
    #[prost(message, tag = "8")] GrantLease(etcd::LeaseGrantRequest),
    #[prost(message, tag = "9")] RevokeLease(etcd::LeaseRevokeRequest),
    #[prost(message, tag = "10")] Alarm(etcd::AlarmRequest),
    #[prost(message, tag = "11")] LeaseCheckpoint(()),
    #[prost(message, tag = "1000")] EnableAuth(()),
    #[prost(message, tag = "1011")] DisableAuth(()),
    #[prost(message, tag = "1012")] Authenticate(()),
    #[prost(message, tag = "1013")] AuthStatus(()),
    #[prost(message, tag = "1100")] AddUser(etcd::AuthUserAddRequest),
    #[prost(message, tag = "1101")] DeleteUser(etcd::AuthUserDeleteRequest),
    #[prost(message, tag = "1102")] GetUser(()),
    #[prost(message, tag = "1103")] SetPassword(etcd::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")] GrantRole(etcd::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")] RevokeRole(etcd::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1106")] ListUsers(()),
    #[prost(message, tag = "1107")] ListRoles(()),
    #[prost(message, tag = "1200")] AddRole(etcd::AuthRoleAddRequest),
    #[prost(message, tag = "1201")] DeleteRole(etcd::AuthRoleDeleteRequest),
    #[prost(message, tag = "1202")] GetRole(()),
    #[prost(message, tag = "1203")] GrantPermission(etcd::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")] RevokePermission(etcd::AuthRoleRevokePermissionRequest),
    #[prost(message, tag = "1300")] SetClusterVersion(()),
    #[prost(message, tag = "1301")] PublishMember(()),
    #[prost(message, tag = "1302")] SetDowngrade(()),
    #[prost(message, tag = "9900")] TestDowngrade(()),
}

impl LoggedRequest {
    /// Decodes either form, as etcd does: requests of the v2 API may stand in an entry by themselves.
    fn read(data: &Bytes) -> Checked<Self> {
        Self::decode(data.clone()).or_else(|_| {
            Ok(Self { caller: None, request: Some(Request::V2(schema::decode("a request", data.clone())?)) })
        })
    }
}

/// Whether the data of an entry sets a key of the v2 API, which the database never includes.
pub(crate) fn sets_v2_key(data: &Bytes) -> bool {
    let Ok(LoggedRequest { request: Some(Request::V2(request)), .. }) = LoggedRequest::read(data) else {
        return false;
    };
    matches!(&*request.method, "PUT" | "POST") && members::is_v2_key(&request.path)
}

/// A state, and what else decides whether etcd accepts a request.
pub(crate) struct Replay {
    state: State,
    limits: pb::KeyLimits,
    /// Grows with each change of users or roles. etcd refuses a caller who was checked before the last one.
    auth_revision: u64,
    /// The kind of each alarm, and its member.
    alarms: BTreeSet<(i32, u64)>,
    /// The users who were added without a password. etcd gives them none later.
    passwordless: BTreeSet<String>,
}

impl Replay {
    /// Begins after the content of a database.
    pub(crate) fn new(database: &Reader<'_>) -> Checked<Self> {
        let (mut state, _) = database::read(database)?;
        let auth_revision =
            schema::number("the revision of users", database.all(bucket::AUTH)?.get(key::AUTH_REVISION))?;

        let mut alarms = BTreeSet::new();
        database.each(bucket::ALARMS, |key, _| {
            let AlarmMember { member_id, alarm } = schema::decode("an alarm", key)?;
            alarms.insert((alarm, member_id));
            Ok(())
        })?;

        let mut passwordless = BTreeSet::new();
        database.each(bucket::USERS, |_, value| {
            let user: schema::User = schema::decode("a user", value)?;
            passwordless.extend(user.options.is_some_and(|it| it.no_password).then_some(user.name));
            Ok(())
        })?;

        // etcd has checked its own limits before it logged a request.
        let limits = state.key_limits();
        let lifted = pb::KeyLimits { quota_bytes: 0, txn_operations: TXN_OPERATIONS.0, ..limits };
        database::require(&mut state, keys_command(Call::Limits(lifted)))?;
        database::disarm_alarms(&mut state)?;
        Ok(Self { state, limits, auth_revision, alarms, passwordless })
    }

    pub(crate) const fn state(&self) -> &State {
        &self.state
    }

    /// The state after the last request. Refuses data that etcd itself does not trust.
    pub(crate) fn finish(mut self) -> Checked<State> {
        if self.has_alarm(AlarmType::Corrupt) {
            let advice =
                "an alarm CORRUPT, so the members of the etcd differ: repair the etcd, and disarm the alarm";
            return Err(Problem::Unsupported(advice.to_owned()));
        }

        database::require(&mut self.state, keys_command(Call::Limits(self.limits)))?;
        Ok(self.state)
    }

    /// Applies the data of an entry.
    pub(crate) fn apply(&mut self, data: &Bytes) -> Checked<()> {
        // A new leader's first entry.
        if data.is_empty() {
            return Ok(());
        }

        let LoggedRequest { caller, request } = LoggedRequest::read(data)?;
        let caller = caller.unwrap_or_default();
        let request = request.ok_or_else(|| unsupported("etcd 3.4 to 3.7 have no such request"))?;

        let change = match request {
            Request::Put(put) => return self.change_keys(&caller, Call::Txn(TxnRequest::of(put))),
            Request::Delete(delete) => return self.change_keys(&caller, Call::Txn(TxnRequest::of(delete))),
            Request::Txn(txn) => {
                self.require_one_verdict(&caller, &txn)?;
                return self.change_keys(&caller, Call::Txn(txn));
            }
            Request::Compact(compact) => return self.change_keys(&caller, Call::Compact(compact)),
            Request::GrantLease(grant) => return self.change_keys(&caller, Call::Grant(grant)),
            Request::RevokeLease(revoke) => return self.revoke_lease(&caller, revoke),
            Request::Alarm(alarm) => {
                self.change_alarms(alarm);
                return Ok(());
            }

            Request::EnableAuth(()) => users::enable(),
            Request::DisableAuth(()) => Change::Disable(true),
            Request::AddUser(it) => return self.add_user(&caller, it),
            Request::SetPassword(it) => {
                let has_password = !self.passwordless.contains(&it.name);
                Change::SetPassword(password(it.name, has_password, &it.password, &it.hashed_password)?)
            }
            Request::DeleteUser(it) => Change::DeleteUser(it.name),
            Request::GrantRole(it) => Change::GrantRole(it),
            Request::RevokeRole(it) => Change::RevokeRole(it),
            Request::AddRole(it) => Change::AddRole(it.name),
            Request::DeleteRole(it) => Change::DeleteRole(it.role),
            Request::GrantPermission(it) => Change::Grant(it),
            Request::RevokePermission(it) => Change::Revoke(it),

            // Reads, and what members say about themselves. Leases get their whole time again.
            Request::V2(_)
            | Request::Range(())
            | Request::LeaseCheckpoint(())
            | Request::Authenticate(())
            | Request::AuthStatus(())
            | Request::GetUser(())
            | Request::ListUsers(())
            | Request::ListRoles(())
            | Request::GetRole(())
            | Request::SetClusterVersion(())
            | Request::PublishMember(())
            | Request::SetDowngrade(())
            | Request::TestDowngrade(()) => return Ok(()),
        };
        self.change_users(&caller, change).map(drop)
    }

    fn add_user(&mut self, caller: &Caller, request: etcd::AuthUserAddRequest) -> Checked<()> {
        let name = request.name;
        let has_password = !request.options.is_some_and(|options| options.no_password);
        let password = password(name.clone(), has_password, &request.password, &request.hashed_password)?;

        match (self.change_users(caller, Change::AddUser(password))?, has_password) {
            (true, true) => _ = self.passwordless.remove(&name),
            (true, false) => _ = self.passwordless.insert(name),
            (false, _) => {}
        }
        Ok(())
    }

    fn revoke_lease(&mut self, caller: &Caller, revoke: etcd::LeaseRevokeRequest) -> Checked<()> {
        let call = Call::Revoke(revoke);
        let is_accepted = self.is_accepted(caller, &pb::KeysRequest { call: Some(call.clone()) });
        if !is_accepted && self.is_root(caller) && !self.has_alarm(AlarmType::Corrupt) {
            return Err(unsupported("only newer releases let root revoke a lease with an outdated login"));
        }
        self.change_keys(caller, call)
    }

    /// Refuses a transaction that older releases apply: they check no nested one, and only the key of a put.
    fn require_one_verdict(&self, caller: &Caller, txn: &TxnRequest) -> Checked<()> {
        let mut as_checked = txn.clone();
        for operation in as_checked.success.iter_mut().chain(&mut as_checked.failure) {
            match &mut operation.request {
                Some(request_op::Request::RequestPut(put)) => (put.lease, put.prev_kv) = (0, false),
                Some(request_op::Request::RequestTxn(nested)) => *nested = TxnRequest::default(),
                Some(request_op::Request::RequestRange(_) | request_op::Request::RequestDeleteRange(_))
                | None => {}
            }
        }

        let is_accepted = |txn: TxnRequest| self.is_accepted(caller, &txn.into());
        if is_accepted(as_checked) && !is_accepted(txn.clone()) {
            return Err(unsupported(
                "only newer releases refuse this transaction for the rights of its user",
            ));
        }

        let puts = txn.has(&|it| matches!(it, request_op::Request::RequestPut(_)));
        if puts && self.has_alarm(AlarmType::Nospace) && is_accepted(txn.clone()) {
            return Err(unsupported("only newer releases refuse a nested put under the alarm NOSPACE"));
        }
        Ok(())
    }

    fn is_root(&self, caller: &Caller) -> bool {
        self.state.access().rights(&named(caller)).and_then(|rights| rights.root()).is_ok()
    }

    fn change_keys(&mut self, caller: &Caller, call: Call) -> Checked<()> {
        let request = pb::KeysRequest { call: Some(call) };
        if request.only_reads() || !self.is_accepted(caller, &request) {
            return Ok(());
        }

        // Quorate makes these checks before it logs a request, and has a few that etcd has not.
        let asked = pb::ClientRequest { body: Some(request.clone().into()) };
        match LogCommand::from_v1(&asked, &LeaseTimes::default()) {
            Ok(_) => self.run(LogCommand::Keys { request: Box::new(request), once: false }).map(drop),
            Err(refusal) if KeyError::of(&refusal.message) == Some(KeyError::LeaseTooLong) => Ok(()),
            Err(refusal) => Err(unsupported(&refusal.message)),
        }
    }

    /// Whether etcd's alarms and the caller's rights let a request through.
    fn is_accepted(&self, caller: &Caller, request: &pb::KeysRequest) -> bool {
        let (takes_room, needs_rights) = match &request.call {
            Some(Call::Txn(txn)) => (has_put(txn), true),
            Some(Call::Revoke(revoke)) => (false, self.state.has_keys_of_lease(revoke.id)),
            call => (matches!(call, Some(Call::Grant(_))), false),
        };
        if self.has_alarm(AlarmType::Corrupt) || (takes_room && self.has_alarm(AlarmType::Nospace)) {
            return false;
        }

        let is_current = caller.auth_revision >= self.auth_revision;
        let is_allowed = || self.state.may_ask(&named(caller), &Body::from(request.clone())).is_ok();
        !needs_rights || !self.state.access().settings().enabled || (is_current && is_allowed())
    }

    /// Returns false if etcd refuses the change.
    fn change_users(&mut self, caller: &Caller, change: Change) -> Checked<bool> {
        let is_nameless = matches!(&change, Change::AddRole(name) | Change::AddUser(pb::Password { user: name, .. }) if name.is_empty());
        if is_nameless || !self.is_root(caller) {
            return Ok(false);
        }

        if let Change::Grant(grant) = &change
            && !grant.perm.as_ref().is_some_and(has_keys)
        {
            return Err(unsupported("only newer releases refuse a permission without keys"));
        }

        if let Change::Grant(grant) = &change
            && self.may_add_twin(grant)
        {
            return Err(unsupported("etcd may replace this permission, or keep both"));
        }

        // etcd counts no change in these cases.
        let access = self.state.access();
        let counts = match &change {
            Change::Enable(_) => false,
            Change::Disable(_) => access.settings().enabled,
            Change::GrantRole(it) => !access.user(&it.user).is_ok_and(|user| user.roles.contains(&it.role)),
            _ => true,
        };
        let is_applied = self.run(users::command(change))?;
        if is_applied && counts {
            self.auth_revision = self.auth_revision.saturating_add(1);
        }
        Ok(is_applied)
    }

    /// Whether a grant changes one of several permissions that begin at one key. etcd looks only at the first of those, in an order
    /// that is not kept here.
    fn may_add_twin(&self, grant: &etcd::AuthRoleGrantPermissionRequest) -> bool {
        let Some(new) = &grant.perm else { return false };
        let roles = self.state.access().roles().filter(|role| role.name == grant.name);
        let at_key =
            Vec::from_iter(roles.flat_map(|role| &role.permissions).filter(|old| old.key == new.key));

        at_key.len() > 1
            && at_key.iter().any(|old| old.range_end == new.range_end && old.perm_type != new.perm_type)
    }

    fn change_alarms(&mut self, request: etcd::AlarmRequest) {
        let alarm = (request.alarm, request.member_id);
        match request.action() {
            AlarmAction::Get => {}
            AlarmAction::Activate => _ = self.alarms.insert(alarm),
            AlarmAction::Deactivate => _ = self.alarms.remove(&alarm),
        }
    }

    fn has_alarm(&self, kind: AlarmType) -> bool {
        self.alarms.iter().any(|(raised, _)| *raised == i32::from(kind))
    }

    /// Applies a command. Returns false if it fails with an error of etcd's own.
    fn run(&mut self, command: LogCommand) -> Checked<bool> {
        match self.state.apply_unlogged(command) {
            Ok(()) => Ok(true),
            Err(refusal) => match KeyError::of(&refusal.message) {
                None | Some(KeyError::TooManyOperations) => Err(unsupported(&refusal.message)),
                Some(_) => Ok(false),
            },
        }
    }
}

fn named(caller: &Caller) -> pb::Caller {
    pb::Caller { user: caller.user.clone(), ..Default::default() }
}

fn has_keys(etcd::Permission { key, range_end, .. }: &etcd::Permission) -> bool {
    !key.is_empty() && (range_end.is_empty() || key < range_end || *range_end == etcd::UNBOUNDED)
}

/// Whether a transaction counts as one that takes room. Older releases do not look into nested ones for that.
fn has_put(txn: &TxnRequest) -> bool {
    txn.success
        .iter()
        .chain(&txn.failure)
        .any(|it| matches!(it.request, Some(request_op::Request::RequestPut(_))))
}

/// The hash of a password in the log: since etcd 3.5 it is there in Base64, and before it is still to be made.
fn password(user: String, has_password: bool, plain: &str, encoded_hash: &str) -> Checked<pb::Password> {
    let hash = match encoded_hash {
        _ if !has_password => Some(String::new()),
        "" if plain.is_empty() => Some(String::new()),
        "" => bcrypt::hash(plain, BCRYPT_COST).ok(),
        _ => BASE64_STANDARD.decode(encoded_hash).ok().and_then(|hash| String::from_utf8(hash).ok()),
    };

    let hash = hash.ok_or_else(|| unsupported(&format!("the password of {user:?} has no hash")))?;
    Ok(pb::Password { user, hash })
}

fn unsupported(why: &str) -> Problem {
    Problem::Unsupported(format!(
        "a request that Quorate cannot apply ({why}): start the etcd once more, put any key, and stop it with SIGTERM"
    ))
}
