//! The replicated state with an application, driven as a leader would, but without Raft or a network.

use super::{Outcome, outcome_of_refusal, outcome_of_reply};
use quorate_application::Hosted;
use quorate_core::{
    command::{LogCommand, LogProposal, RequestId},
    level::APPLICATION_LEVEL,
    state::{ApplyContext, ApplyOutcome, RestoreParams, State},
    types::{ClusterTime, SessionId},
};
use quorate_proto::{
    message,
    v1::client_reply::Body,
    v2::{self, request::Body as Ask},
    wire::Wire as _,
};

/// The wall clock at cluster time 0, in Unix milliseconds.
const START_WALL_MS: u64 = 1_700_000_000_000;
const TIMERS: &str = "application-timers/";

/// The keys and the records of an application's timers and leases.
pub(crate) fn timers_of(state: &State) -> impl Iterator<Item = (String, v2::ApplicationTimer)> {
    state.records(TIMERS).map(|(key, value)| {
        let timer =
            v2::ApplicationTimer::decode(value.to_vec().into()).expect("a state has only valid records");
        (String::from_utf8_lossy(&key[TIMERS.len()..]).into_owned(), timer)
    })
}

pub(crate) struct Replica {
    pub(crate) state: State,
    application: Hosted,
    /// Ahead of the state's time while there are no entries.
    pub(crate) time: ClusterTime,
    /// The id of the last request.
    request: Option<RequestId>,
    /// The entries since this list was last emptied, each with the state after it.
    pub(crate) applied: Vec<(LogCommand, ApplyOutcome, State)>,
}

impl Replica {
    /// A new cluster, in which the application has started.
    pub(crate) fn start(application: Hosted) -> Self {
        let (name, version) = (application.name().to_owned(), application.version());
        let mut replica = Self::resume(State::default(), application);

        replica.apply(None, LogCommand::SetLevel { level: APPLICATION_LEVEL });
        replica.apply(None, LogCommand::SetApplication { name, version });
        assert!(replica.state.application().is_some(), "the start of the application exceeds a limit");
        replica
    }

    pub(crate) fn resume(mut state: State, application: Hosted) -> Self {
        state.host(Some(application.clone()));
        Self { time: state.time(), state, application, request: None, applied: Vec::new() }
    }

    fn wall_ms(&self) -> u64 {
        START_WALL_MS.saturating_add(self.time.0)
    }

    fn apply(&mut self, request: Option<RequestId>, command: LogCommand) -> ApplyOutcome {
        let mut proposal = LogProposal::new(self.time, self.wall_ms(), command.clone());
        proposal.request = request;

        let outcome = self.state.apply_proposal(&ApplyContext { index: self.state.index().next() }, proposal);
        assert_eq!(outcome.blocker, None, "the application cannot apply its own entry");
        self.applied.push((command, outcome.clone(), self.state.clone()));
        outcome
    }

    fn next_request_id(&mut self) -> RequestId {
        let (session, sequence) = match self.request {
            Some(last) => (last.session, last.sequence + 1),
            None => match self.apply(None, LogCommand::OpenSession { ttl_ms: 1 }).reply.body {
                Some(Body::OpenSession(opened)) => (SessionId(opened.session), 1),
                other => unreachable!("a session is refused: {other:?}"),
            },
        };
        *self.request.insert(RequestId { session, sequence, lowest_open: sequence })
    }

    /// Carries out a command or a query.
    pub(crate) fn serve(&mut self, request: &v2::Request) -> Outcome<String, String> {
        let mut request = request.clone();
        let id = request.id_field().is_some().then(|| self.next_request_id());
        if let Some((field, id)) = request.id_field_mut().zip(id) {
            *field = Some(message!(quorate_proto::v1::RequestId {
                session: id.session.0,
                sequence: id.sequence,
                lowest_open: id.sequence
            }));
        }

        let command = LogCommand::from_v2(&request).and_then(|command| match &request.body {
            Some(Ask::CallApplication(call)) => {
                self.state.try_application_call(call, "", self.time, self.wall_ms()).map(|()| command)
            }
            _ => Ok(command),
        });
        match command {
            Err(refusal) => outcome_of_refusal(refusal.code(), refusal.message),
            Ok(Some((id, command))) => outcome_of_reply(&self.apply(id, command).reply),
            Ok(None) => {
                // A query sees the leader's time, which only an entry can give to a state.
                if self.state.time() < self.time {
                    self.apply(
                        None,
                        LogCommand::FireApplicationTimers { due: Vec::new(), failed: Vec::new() },
                    );
                }
                outcome_of_reply(&self.state.query_v2(&request).0)
            }
        }
    }

    /// Advances time to the next timer or lease, and delivers those that are due. False if none is due by `until`.
    pub(crate) fn fire_next(&mut self, until: ClusterTime) -> bool {
        let next = timers_of(&self.state).map(|(_, timer)| ClusterTime(timer.due_ms)).min();
        let Some(due) = next.filter(|due| *due <= until) else { return false };

        self.time = self.time.max(due);
        let command = self.state.due_application_timers(self.time, self.wall_ms(), ClusterTime(0));
        command.map(|command| self.apply(None, command)).is_some()
    }

    /// Replaces the state with what its snapshot gives.
    pub(crate) fn reload(&mut self) {
        let mut loaded = State::decode(self.state.encode()).expect("a snapshot can be read");
        assert_eq!(loaded.hash(), self.state.hash(), "a snapshot holds the whole state");
        loaded.host(Some(self.application.clone()));
        self.state = loaded;
    }

    /// Continues as a new cluster that was restored from a backup of the present state.
    pub(crate) fn restore(&mut self) {
        self.reload();
        self.state = self.state.clone().inherited(&RestoreParams::default()).expect("no number is exhausted");
        self.request = None;
        self.fire_next(self.time);
    }
}
