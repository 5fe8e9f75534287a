//! Hosts a user's own state machine.
//!
//! The application is a function from its records and one input to a list of changes (`quorate_base::host`). This
//! feature checks those changes against the limits, and stores them. The code itself is not replicated: each master
//! [is given](crate::state::State::host) its own, and the record `application-version/` says which one it needs.
//!
//! A leader first runs every command and event as a *trial*, whose result it discards. What fails the trial stays out of
//! the log, so that a panic in the application seldom reaches the other masters.

mod bounds;
mod changes;
mod execution;
mod stored;
mod tables;
mod timers;

pub(crate) use execution::{Execution, mismatch};
pub(crate) use tables::{Json, Tables};

use super::{
    feature::{Feature, Handled, Outcome, QueryOutcome, Restore, RestoreStep, not_mine},
    rights::{Mode, Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{LogCommand, Purpose},
    level::APPLICATION_LEVEL,
    mark::{self, CodePath},
    query::Query,
    refuse::precondition,
    trace::ClusterEvent,
    types::ClusterTime,
};
use execution::Failure;
use quorate_base::host::{Input, Output};
use quorate_proto::{message, v1 as pb, v2};
use stored::Stored;

/// An entry as this feature's rules see it.
type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        let txn = &mut txn.with(self);

        match command {
            LogCommand::CallApplication { request, user } => {
                return Handled::Answered(call(txn, &request.command, &user));
            }
            LogCommand::RefuseApplicationCall { refusal } => return Handled::Answered(Err(refusal)),
            LogCommand::SetApplication { name, version } => set_version(txn, name, version),
            LogCommand::FireApplicationTimers { due, failed } => timers::fire(txn, &due, failed),
            other => not_mine(&other),
        }
        Handled::Done
    }

    fn query(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        now: ClusterTime,
        query: Query<'_>,
        tail: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        match query {
            Query::QueryApplication(request) => {
                let execution = Execution { user: rights.name, ..Execution::trial(self, view, now, 0) };
                let output = execution.serve(&request.application, Input::Query(&request.query));
                Some(output.map(|output| Some(reply(output))))
            }
            Query::ApplicationStatus(_) => {
                tail.application = Some(Box::new(self.status()));
                Some(Ok(None))
            }
            _ => None,
        }
    }

    fn authorize_command(&self, _: &View<'_>, rights: &Rights<'_>, command: &LogCommand) -> Option<Verdict> {
        is_call(command).then(|| rights.application(Mode::Write))
    }

    fn authorize_query(&self, _: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        matches!(query, Query::QueryApplication(_) | Query::ApplicationStatus(_))
            .then(|| rights.application(Mode::Read))
    }

    /// Programs send commands all the time, as they do changes of keys. The content may be secret.
    fn audit(&self, command: &LogCommand, with_keys: bool) -> Option<String> {
        (with_keys && is_call(command)).then(|| "call the application".to_owned())
    }

    /// Leases have no deadline, because the leader may hold their expiry back.
    fn next_deadline(&self, _: &View<'_>, is_free: &dyn Fn(Purpose) -> bool) -> Option<ClusterTime> {
        self.next_timer().filter(|_| is_free(Purpose::ApplicationTimers))
    }

    fn downgrade_blocker(&self, _: &View<'_>, level: u32) -> Option<pb::Refusal> {
        let running = self.running.as_ref().filter(|_| level < APPLICATION_LEVEL)?;
        Some(precondition(format!(
            "the application {} needs feature level {APPLICATION_LEVEL}",
            running.name
        )))
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, _: &Restore<'_>) {
        if step == RestoreStep::Resume && self.running.is_some() {
            timers::restore(&mut txn.with(self));
        }
    }
}

const fn is_call(command: &LogCommand) -> bool {
    matches!(command, LogCommand::CallApplication { .. } | LogCommand::RefuseApplicationCall { .. })
}

/// A session keeps only replies of `quorate.v1`, so the one with a flag and a value stands for `v2::ApplicationReply`.
fn reply(output: Output) -> pb::client_reply::Body {
    let current = Some(pb::KeyValue { value: output.json.into(), ..Default::default() });
    pb::client_reply::Body::CompareAndSet(pb::CompareAndSetReply {
        succeeded: !output.is_rejected,
        current,
        revision: 0,
    })
}

/// Runs the application for a committed entry. `None`: this master cannot, and must stop.
///
/// # Panics
/// If the application does. Catching that would make the panic a part of the application's behaviour, and a master with
/// a fix would then diverge from the others when it applies its log again.
fn run(txn: &mut Txn<'_>, version: u32, user: &str, input: Input<'_>) -> Option<Result<Output, pb::Refusal>> {
    let view = txn.view();
    let execution = Execution { version, user, ..Execution::of(txn.tables(), &view, txn.wall_ms) };

    match execution.run(input) {
        Ok(output) => Some(Ok(output)),
        Err(Failure::OverLimit(refusal)) => Some(Err(refusal)),
        Err(Failure::Panic(message)) => panic!("the application panicked: {message}"),
        Err(other) => {
            txn.cannot_apply(other.to_string());
            None
        }
    }
}

fn call(txn: &mut Txn<'_>, command: &str, user: &str) -> Outcome {
    let version = txn.tables().running.as_ref().ok_or_else(execution::no_application)?.version;
    let mut output =
        run(txn, version, user, Input::Command(command)).ok_or_else(execution::no_application)??;

    mark::reach_if(output.is_rejected, CodePath::ApplicationRejects);
    changes::store(txn, &mut output);
    Ok(reply(output))
}

/// Starts the application, or switches to a higher version of it.
fn set_version(txn: &mut Txn<'_>, name: String, version: u32) {
    let running = txn.tables().running.as_ref();
    let from = running.map_or(0, |it| it.version);
    let is_other = running.is_some_and(|it| it.name != name);
    if is_other || version <= from || txn.view().require_level(APPLICATION_LEVEL).is_err() {
        return;
    }

    let record = message!(v2::ApplicationVersion { name: name, version: version });
    if let Some(why) = mismatch(txn.view().application, &record) {
        return txn.cannot_apply(why);
    }

    // Over a limit, nothing changes, and the leader's next trial reports why.
    if let Some(Ok(mut output)) = run(txn, version, "", Input::Upgraded(from)) {
        mark::reach_if(from > 0, CodePath::ApplicationUpgraded);
        changes::store(txn, &mut output);
        txn.trace(ClusterEvent::ApplicationUpgraded(Box::new(record.clone())));
        txn.put(&(), record);
    }
}
