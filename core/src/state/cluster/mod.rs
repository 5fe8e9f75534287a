//! The cluster itself: its masters, their alarms, and the sessions of its clients.
//!
//! Other features read all three, so the tables are in `shared`; the commands that change them are here.

mod alarms;
mod members;
mod permissions;
mod sessions;

use super::{
    RecordKey,
    feature::{Feature, Handled, LeaseClaim, Restore, RestoreStep},
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{AddedCommand, Command},
    level::V2_LEVEL,
    mark::{self, CoverageMark},
    refuse::precondition,
    state::{feature::done, records::Record},
    types::SessionId,
};
use pb::{client_request::Body as Request, lease::Holder};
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
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: Command) -> Handled {
        match command {
            Command::OpenSession { ttl_ms } => return Handled::Answered(sessions::open(txn, ttl_ms)),
            Command::CloseSession { session } => return Handled::Answered(sessions::close(txn, session)),
            Command::ChangeMembers { changes } => return Handled::Answered(members::change(txn, &changes)),
            Command::RefuseChange { reason } => return Handled::Answered(Err(precondition(reason))),
            Command::RaiseAlarm { alarm } => return Handled::Answered(alarms::raise(txn, alarm)),
            Command::DisarmAlarm { node } => return Handled::Answered(alarms::disarm(txn, node)),
            Command::ClearAlarm { node } => return Handled::Answered(alarms::clear(txn, node)),

            Command::FoundMembers { members } => members::found(txn, &members),
            Command::KnowMember { node, storage } => members::know(txn, node, storage),
            Command::LeaveJoint => members::leave_joint(txn),
            other => return Handled::Passed(other),
        }
        Handled::Done
    }

    fn apply_added(
        &mut self,
        txn: &mut ApplyTxn<'_>,
        command: Box<AddedCommand>,
    ) -> Handled<Box<AddedCommand>> {
        let AddedCommand::NoteBackup = *command else { return Handled::Passed(command) };

        let mut backup = v2::LastBackup::default();
        backup.wall_ms = txn.wall_ms;
        txn.with(self).put(&(), backup);
        Handled::Answered(Ok(done()))
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == V2_LEVEL && self.last_backup.is_some() {
            txn.with(self).delete::<v2::LastBackup>(&());
        }
    }

    fn authorize_command(&self, view: &View<'_>, rights: &Rights<'_>, command: &Command) -> Option<Verdict> {
        permissions::authorize_command(view, rights, command)
    }

    fn authorize_request(&self, view: &View<'_>, rights: &Rights<'_>, request: &Request) -> Option<Verdict> {
        permissions::authorize_request(view, rights, request)
    }

    fn audit(&self, command: &Command, _: bool) -> Option<String> {
        permissions::audit(command)
    }

    fn lease_claim(&self, command: &Command) -> Option<LeaseClaim> {
        matches!(command, Command::OpenSession { .. }).then_some(LeaseClaim::Session)
    }

    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {
        if let Some(Holder::Session(session)) = lease.holder {
            mark::hit(CoverageMark::SessionExpired);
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

    fn check_record(&self, view: &View<'_>, key: &RecordKey) -> Result<(), String> {
        if let RecordKey::Lease(id) = *key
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
