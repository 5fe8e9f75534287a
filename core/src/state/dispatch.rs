//! Hands each command to the module that decides it.

use super::{
    Outcome, Turn, access, alarms, catalog, declared, engine, fleet,
    jobs::{job, placement, report, task},
    keys, lease, level, members,
    requests::{self, Requests},
    sources,
    store::{Store, keyvalue},
    timestamps,
};
use crate::{command::Command, limits::FREED_CHANGES, refuse::precondition};

/// `None`: no client asked for the command, so there is no answer.
pub(super) fn dispatch(
    turn: &mut Turn<'_>,
    business: &mut Store,
    requests: &mut Requests,
    command: Command,
) -> Option<Outcome> {
    // The leader may have proposed it before there was an alarm.
    if command.takes_room()
        && let Some(refusal) = alarms::refusal(turn.records.tables(), *turn.level)
    {
        return Some(Err(refusal));
    }
    if let Command::Put { key, value } | Command::CompareAndSet { key, value, .. } = &command
        && let Err(refusal) = keys::admit(turn, business, (key.len() + value.len()) as u64)
    {
        return Some(Err(refusal));
    }
    let outcome = match command {
        Command::OpenSession { ttl_ms } => requests::open(turn, requests, ttl_ms),
        Command::CloseSession { session } => requests::close(turn, requests, session),
        Command::Put { key, value } => keyvalue::put(business, &key, &value),
        Command::Delete { key } => keyvalue::delete(business, &key),
        Command::CompareAndSet { key, expected, value } => {
            keyvalue::compare_and_set(business, &key, &expected, &value)
        }
        Command::RegisterExecutor { request, ttl_ms, grace_ms } => {
            let outcome = fleet::register(turn, request, ttl_ms, grace_ms);
            placement::run(turn);
            outcome
        }
        Command::DeregisterExecutor { executor, incarnation } => {
            let outcome = fleet::deregister(turn, executor, incarnation);
            placement::run(turn);
            outcome
        }
        Command::RemoveExecutor { executor } => fleet::remove(turn, executor),
        Command::DrainExecutor { executor, drain, deadline_ms } => {
            fleet::drain(turn, executor, drain, deadline_ms)
        }
        Command::SubmitJob { id, specification } => job::submit(turn, id, specification),
        Command::CancelJob { id, timeout_ms } => job::cancel(turn, &id, timeout_ms),
        Command::DeleteJob { id } => job::delete(turn, &id),
        Command::ExpireLeases { leases } => {
            lease::expire(turn, requests, &leases);
            placement::run(turn);
            return None;
        }
        Command::ReportAttempts { executor, incarnation, reports } => {
            report::apply(turn, executor, incarnation, reports);
            return None;
        }
        Command::AttemptRefused { executor, attempt } => {
            task::refused(turn, executor, &attempt);
            placement::run(turn);
            return None;
        }
        Command::Jobs { request } => declared::change(turn, business, *request),
        Command::Sources { request } => sources::change(turn, *request),
        Command::StartRuns { runs } => {
            runs.iter().for_each(|due| declared::runs::come_due(turn, due));
            placement::run(turn);
            return None;
        }
        Command::Place => {
            engine::metastore::sweep(turn, business);
            placement::run(turn);
            return None;
        }
        Command::ForceCancel { jobs } => {
            job::force(turn, &jobs);
            return None;
        }
        Command::ForgetJobs { jobs } => {
            job::forget(turn, &jobs);
            return None;
        }
        Command::ChangeMembers { changes } => members::change(turn, &changes),
        Command::RefuseChange { reason } => Err(precondition(reason)),
        Command::FoundMembers { members } => {
            members::found(turn, &members);
            return None;
        }
        Command::KnowMember { node, storage } => {
            members::know(turn, node, storage);
            return None;
        }
        Command::LeaveJoint => {
            members::leave_joint(turn);
            return None;
        }
        Command::HoldLevel { most } => level::hold(turn, business, most),
        Command::SetLevel { level } => {
            level::set(turn, business, level);
            return None;
        }
        Command::RaiseAlarm { alarm } => alarms::raise(turn, alarm),
        Command::DisarmAlarm { node } => alarms::disarm(turn, node),
        Command::ClearAlarm { node } => alarms::clear(turn, node),
        Command::Catalog { request, at } => catalog::change(turn, *request, at),
        Command::CleanCatalog => {
            catalog::clean(turn);
            return None;
        }
        Command::Keys { request, .. } => keys::change(turn, business, *request),
        Command::Users { change } => access::change::apply(turn, *change),
        Command::As { .. } => Err(precondition("a command has at most one caller".to_owned())),
        Command::ExpireKeyLeases => {
            keys::expire(turn, business);
            return None;
        }
        Command::CompactKeys { revision } => {
            business.compact(revision, FREED_CHANGES);
            return None;
        }
        Command::RaiseTimestampBound { until_ms } => {
            timestamps::raise(turn, until_ms);
            return None;
        }
    };
    Some(outcome)
}
