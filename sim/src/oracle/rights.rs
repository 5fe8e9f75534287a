//! The rules of users and roles: a plain model says for each entry of the log who may do what.

pub use super::reading::is_denial;

use super::keys::{Keys, within};
use crate::common::v1_form;
use bytes::Bytes;
use pb::{change_users_request::Change, client_request::Body as Ask, keys_request::Call};
use quorate_core::{
    command::LogCommand,
    level::V2_LEVEL,
    state::{ROOT, State},
    types::{Index, SessionId},
};
use quorate_proto::{
    etcd::{TxnRequest, permission::Type, request_op::Request},
    v1 as pb,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) enabled: bool,
    /// With the entry that set the password, and the roles.
    users: BTreeMap<String, (u64, BTreeSet<String>)>,
    /// By role, key and end.
    permissions: BTreeMap<(String, Bytes, Bytes), Type>,
    pub(super) owners: BTreeMap<u64, String>,
    /// Whose sessions are limited.
    limited: BTreeSet<Limited>,
    /// The users that have logged out since their passwords were set.
    logged_out: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Limited {
    User(String),
    EachUser,
    EachAddress,
}

/// A right to keys.
type Need = (Type, Bytes, Bytes);

impl Model {
    pub(super) fn change(&mut self, index: u64, change: Change) {
        match change {
            Change::Enable(_) => self.enabled = true,
            Change::Disable(_) => self.enabled = false,
            Change::AddUser(it) | Change::SetPassword(it) => {
                self.logged_out.remove(&it.user);
                self.users.entry(it.user).or_default().0 = index;
            }
            Change::DeleteUser(name) => {
                self.users.remove(&name);
                self.logged_out.remove(&name);
                self.limited.remove(&Limited::User(name));
            }
            Change::GrantRole(it) => _ = self.users.entry(it.user).or_default().1.insert(it.role),
            Change::RevokeRole(it) => _ = self.users.entry(it.name).or_default().1.remove(&it.role),
            Change::DeleteRole(role) => {
                self.permissions.retain(|(of, ..), _| *of != role);
                self.users.values_mut().for_each(|(_, roles)| _ = roles.remove(&role));
            }
            Change::Grant(it) => {
                let new = it.perm.unwrap_or_default();
                self.permissions.insert((it.name, new.key.clone(), new.range_end.clone()), new.perm_type());
            }
            Change::Revoke(it) => _ = self.permissions.remove(&(it.role, it.key, it.range_end)),
            Change::Limit(new) => self.limit(new),
            Change::AddRole(_) | Change::AuditKeys(_) => {}
        }
    }

    fn limit(&mut self, new: pb::NewLimits) {
        let whose = match new.of.expect("a limit of nobody is refused") {
            pb::new_limits::Of::User(name) => Limited::User(name),
            pb::new_limits::Of::EachUser(_) => Limited::EachUser,
            pb::new_limits::Of::EachAddress(_) => Limited::EachAddress,
        };

        if new.limits.is_some_and(|limits| limits.sessions > 0) {
            self.limited.insert(whose);
        } else {
            self.limited.remove(&whose);
        }
    }

    /// Whether a session that this caller opens counts against a limit. It then has its owner even without authentication.
    pub(super) fn counts_sessions(&self, caller: &pb::Caller) -> bool {
        let is_root = self.users.get(&caller.user).is_some_and(|(_, roles)| roles.contains(ROOT));
        let is_one_of_all = self.limited.contains(&Limited::EachAddress)
            || (self.limited.contains(&Limited::EachUser) && !caller.user.is_empty());

        self.limited.contains(&Limited::User(caller.user.clone()))
            || (is_one_of_all && !is_root && !caller.master)
    }

    /// `needs`: `None` for the role root.
    pub(super) fn allows(
        &self,
        caller: &pb::Caller,
        session: Option<u64>,
        needs: impl FnOnce() -> Option<Vec<Need>>,
    ) -> bool {
        if !self.enabled || caller.master || caller.user == ROOT {
            return true;
        }
        self.users.get(&caller.user).is_some_and(|(since, roles)| {
            !(1..*since).contains(&caller.password_since)
                && session.and_then(|it| self.owners.get(&it)).is_none_or(|owner| *owner == caller.user)
                && needs().is_some_and(|needs| needs.iter().all(|need| self.covers(roles, need)))
        })
    }

    /// A gap would begin with the first key, or where a permission ends.
    fn covers(&self, roles: &BTreeSet<String>, (mode, key, end): &Need) -> bool {
        let held = || {
            self.permissions
                .iter()
                .filter(|((role, ..), has)| roles.contains(role) && [*mode, Type::Readwrite].contains(has))
        };
        let ends = held().flat_map(|((_, from, to), _)| [to.clone(), [from, &b"\0"[..]].concat().into()]);
        ends.chain([key.clone()])
            .filter(|it| within(it, key, end))
            .all(|it| held().any(|((_, from, to), _)| within(&it, from, to)))
    }
}

/// What the requests of users need, after an entry.
pub(super) struct Needs<'a>(pub(super) &'a Keys, pub(super) Index);

pub(super) fn one(mode: Type, key: &Bytes) -> Need {
    (mode, key.clone(), Bytes::new())
}

impl Needs<'_> {
    pub(super) fn of_request(&self, ask: &Ask) -> Option<Vec<Need>> {
        let job = |id| Bytes::from(format!("/_frame/jobs/{id}"));
        Some(match ask {
            Ask::OpenSession(_) => Vec::new(),
            Ask::Put(it) => vec![one(Type::Write, &it.key)],
            Ask::Delete(it) => vec![one(Type::Write, &it.key)],
            Ask::Get(it) => vec![one(Type::Read, &it.key)],
            Ask::CompareAndSet(it) => vec![one(Type::Read, &it.key), one(Type::Write, &it.key)],
            Ask::SubmitJob(it) => vec![one(Type::Write, &job(it.id.as_str()))],
            Ask::CancelJob(it) => vec![one(Type::Read, &job(&it.id)), one(Type::Write, &job(&it.id))],
            Ask::GetJob(it) => vec![one(Type::Read, &job(&it.id))],
            Ask::ListJobs(_) => vec![(Type::Read, job(""), "/_frame/jobs0".into())],
            Ask::Keys(it) => self.of_call(it)?,
            Ask::ChangeKeys(it) => self.of_call(it.change.as_ref()?)?,
            _ => return None,
        })
    }

    pub(super) fn of_command(&self, command: &LogCommand) -> Option<Vec<Need>> {
        self.of_request(&match command.clone() {
            LogCommand::OpenSession { .. } | LogCommand::CloseSession { .. } => {
                pb::OpenSessionRequest::default().into()
            }
            LogCommand::Put { key, .. } => pb::PutRequest { key, ..Default::default() }.into(),
            LogCommand::Delete { key } => pb::DeleteRequest { key, ..Default::default() }.into(),
            LogCommand::CompareAndSet { key, .. } => {
                pb::CompareAndSetRequest { key, ..Default::default() }.into()
            }
            LogCommand::SubmitJob { id, .. } => {
                pb::SubmitJobRequest { id: id?.to_string(), ..Default::default() }.into()
            }
            LogCommand::CancelJob { id, .. } => {
                pb::CancelJobRequest { id: id.to_string(), ..Default::default() }.into()
            }
            LogCommand::Keys { request, .. } => (*request).into(),
            LogCommand::PutBatch { batch } => v1_form::of_puts(&batch.puts).into(),
            _ => return None,
        })
    }

    fn of_call(&self, request: &pb::KeysRequest) -> Option<Vec<Need>> {
        Some(match request.call.as_ref()? {
            Call::Txn(txn) => self.of_txn(txn),
            Call::Grant(_) => Vec::new(),
            Call::KeepAlive(it) => self.of_lease(Type::Write, it.id),
            Call::Renew(it) => it.ids.iter().flat_map(|id| self.of_lease(Type::Write, *id)).collect(),
            Call::Revoke(it) => self.of_lease(Type::Write, it.id),
            Call::TimeToLive(it) => self.of_lease(Type::Read, it.id),
            _ => return None,
        })
    }

    fn of_lease(&self, mode: Type, lease: i64) -> Vec<Need> {
        self.0.of_lease(self.1, lease).iter().map(|key| one(mode, key)).collect()
    }

    fn of_txn(&self, txn: &TxnRequest) -> Vec<Need> {
        let mut needs: Vec<_> =
            txn.compare.iter().map(|it| (Type::Read, it.key.clone(), it.range_end.clone())).collect();
        for operation in txn.success.iter().chain(&txn.failure).filter_map(|it| it.request.clone()) {
            match operation {
                Request::RequestRange(it) => needs.push((Type::Read, it.key, it.range_end)),
                Request::RequestDeleteRange(it) => {
                    needs.extend(it.prev_kv.then(|| (Type::Read, it.key.clone(), it.range_end.clone())));
                    needs.push((Type::Write, it.key, it.range_end));
                }
                Request::RequestPut(it) => {
                    needs.extend(it.prev_kv.then(|| one(Type::Read, &it.key)));
                    needs.extend(self.of_lease(Type::Write, it.lease));
                    needs.push(one(Type::Write, &it.key));
                }
                Request::RequestTxn(nested) => needs.extend(self.of_txn(&nested)),
            }
        }
        needs
    }
}

/// The model, from which entry on.
#[derive(Default)]
pub struct Rights(BTreeMap<Index, Model>);

impl Rights {
    pub(super) fn at(&self, index: Index) -> &Model {
        static NONE: Model = Model {
            enabled: false,
            users: BTreeMap::new(),
            permissions: BTreeMap::new(),
            owners: BTreeMap::new(),
            limited: BTreeSet::new(),
            logged_out: BTreeSet::new(),
        };
        self.0.range(..=index).next_back().map_or(&NONE, |(_, model)| model)
    }

    pub(super) fn from(&mut self, index: Index) -> &mut Model {
        let model = self.at(index).clone();
        self.0.entry(index).or_insert(model)
    }

    /// Whether lists may leave out what their callers may not read.
    pub(super) fn are_enabled(&self, index: Index) -> bool {
        self.at(index).enabled
    }

    pub(super) fn may_watch(&self, index: Index, caller: &pb::Caller, key: &Bytes, end: &Bytes) -> bool {
        self.at(index).allows(caller, None, || Some(vec![(Type::Read, key.clone(), end.clone())]))
    }

    /// A token that was logged out never counts again. Below feature level 10, that takes the end of all tokens of its user.
    pub(super) fn follow_logouts(&mut self, state: &State, accepted: Option<&LogCommand>) {
        let index = state.index();
        if let Some(LogCommand::EndLogin { request }) = accepted {
            self.from(index).logged_out.insert(request.user.clone());
        }

        if state.feature_level() < V2_LEVEL && !self.at(index).logged_out.is_empty() {
            let model = self.from(index);
            for user in std::mem::take(&mut model.logged_out) {
                model.users.entry(user).and_modify(|(since, _)| *since = index.0);
            }
        }
    }

    /// Sessions that have ended have no owner.
    pub(super) fn follow_sessions(&mut self, state: &State) {
        let is_open = |session: &u64| state.session_lease(SessionId(*session)).is_some();
        if !self.at(state.index()).owners.keys().all(is_open) {
            self.from(state.index()).owners.retain(|session, _| is_open(session));
        }
    }
}
