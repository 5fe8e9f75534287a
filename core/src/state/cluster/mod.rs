//! The cluster itself: its masters, their alarms, and the sessions of its clients.
//!
//! Other features read all three, so the tables are in `shared`; the commands that change them are here.

mod alarms;
mod members;
mod permissions;
mod sessions;

use super::{
    RecordId,
    feature::{Feature, Handled, LeaseClaim, Restore, RestoreStep, not_mine},
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::LogCommand,
    level::V2_LEVEL,
    mark::{self, CodePath},
    query::Query,
    refuse::precondition,
    state::{feature::done, records::Record},
    types::SessionId,
};
use pb::lease::Holder;
use quorate_proto::{v1 as pb, v2};

/// What no other feature reads.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    pub(crate) last_backup: Option<v2::LastBackup>,
}

impl Record for v2::LastBackup {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.last_backup = new;
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.last_backup
    }
}

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        match command {
            LogCommand::OpenSession { ttl_ms } => return Handled::Answered(sessions::open(txn, ttl_ms)),
            LogCommand::CloseSession { session } => return Handled::Answered(sessions::close(txn, session)),
            LogCommand::ChangeMembers { changes } => {
                return Handled::Answered(members::change(txn, &changes));
            }
            LogCommand::RefuseChange { reason } => return Handled::Answered(Err(precondition(reason))),
            LogCommand::RaiseAlarm { alarm } => return Handled::Answered(alarms::raise(txn, alarm)),
            LogCommand::DisarmAlarm { node } => return Handled::Answered(alarms::disarm(txn, node)),
            LogCommand::ClearAlarm { node } => return Handled::Answered(alarms::clear(txn, node)),

            LogCommand::FoundMembers { members } => members::found(txn, &members),
            LogCommand::KnowMember { node, storage } => members::know(txn, node, storage),
            LogCommand::LeaveJoint => members::leave_joint(txn),
            LogCommand::NoteBackup => {
                let mut backup = v2::LastBackup::default();
                backup.wall_ms = txn.wall_ms;
                txn.with(self).put(&(), backup);
                return Handled::Answered(Ok(done()));
            }
            other => not_mine(&other),
        }
        Handled::Done
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == V2_LEVEL && self.last_backup.is_some() {
            txn.with(self).delete::<v2::LastBackup>(&());
        }
    }

    fn authorize_command(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        command: &LogCommand,
    ) -> Option<Verdict> {
        permissions::authorize_command(view, rights, command)
    }

    fn authorize_query(&self, view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        permissions::authorize_query(view, rights, query)
    }

    fn audit(&self, command: &LogCommand, _: bool) -> Option<String> {
        permissions::audit(command)
    }

    fn lease_claim(&self, command: &LogCommand) -> Option<LeaseClaim> {
        matches!(command, LogCommand::OpenSession { .. }).then_some(LeaseClaim::Session)
    }

    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {
        if let Some(Holder::Session(session)) = lease.holder {
            mark::reach(CodePath::SessionExpired);
            txn.contents_mut().sessions.close(SessionId(session));
        }
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, restore: &Restore<'_>) {
        if step == RestoreStep::Resume {
            members::forget_all(txn, restore.only_master);
        }
    }

    fn carry_over_lease(&mut self, _: &mut ApplyTxn<'_>, lease: &pb::Lease, restore: &Restore<'_>) -> bool {
        restore.keeps_sessions && matches!(lease.holder, Some(Holder::Session(_)))
    }

    fn check_record(&self, view: &View<'_>, key: &RecordId) -> Result<(), String> {
        if let RecordId::Lease(id) = *key
            && let Some(Holder::Session(session)) = view.shared.leases.holder(id)
            && view.sessions.lease(SessionId(session)) != Some(id)
        {
            return Err(format!("lease {id}: session {session} does not know it"));
        }
        Ok(())
    }

    fn check(&self, view: &View<'_>) -> Result<(), String> {
        for (id, session) in view.sessions.iter() {
            if view.shared.leases.holder(session.lease) != Some(Holder::Session(id.0)) {
                return Err(format!("session {id}: its lease {} is not there", session.lease));
            }
        }
        Ok(())
    }
}
