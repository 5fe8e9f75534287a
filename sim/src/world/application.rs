//! Runs the clients of an application, and gives each master its version of it.

use super::World;
use crate::{
    common::{
        application::{Outcome, outcome_of_reply, timers_of},
        endpoint::Endpoint,
        time::MILLISECOND,
    },
    workloads::{actions::ActionRequest, application::program_of},
};
use core::time::Duration;
use quorate_core::{
    Node,
    host::{Hosted, LEASE},
    random::Rng,
};
use quorate_proto::{
    v1 as pb,
    v2::{self, request::Body},
};

/// A client that has been held up makes up for at most so many turns.
const QUEUED_TURNS: usize = 2;
/// One of so many turns of the built-in workload asks for the status instead.
const STATUS_ONE_IN: u32 = 64;
/// A run lasts until the timers are delivered that are due this long after the faults, in milliseconds of cluster time.
const AWAITED_MS: u64 = 1_000;

impl World {
    /// The newest version of the application, if the plan has one.
    pub(super) fn hosted(&self) -> Option<Hosted> {
        self.application.as_ref().map(|it| it.application.clone())
    }

    /// The version with which a master starts now.
    pub(super) fn hosted_by(&self, master: u8) -> Option<Hosted> {
        Some(program_of(self.application.as_ref()?, &self.actions, master, self.time / MILLISECOND))
    }

    pub(super) fn queue_application_turn(&mut self, place: u8, luck: u32) {
        let turns = &mut self.clients[usize::from(place)].application_turns;
        if turns.len() < QUEUED_TURNS {
            turns.push_back(luck);
        }
    }

    /// Asks the workload for the next request of a client that has a turn and nothing else to do.
    pub(super) fn take_application_turn(&mut self, place: u8) {
        let Some(session) = self.application.as_ref().filter(|_| !self.settling) else { return };
        let client = &mut self.clients[usize::from(place)];

        while client.action_requests.is_empty()
            && client.urgent.is_empty()
            && let Some(luck) = client.application_turns.pop_front()
        {
            let mut draws = Rng::new(luck.into(), 0);
            let request = if luck.is_multiple_of(STATUS_ONE_IN) && session.is_built_in {
                Some(v2::ApplicationStatusRequest::default().into())
            } else {
                session.next(place, Duration::from_nanos(self.time), &mut |below| draws.range(0, below - 1))
            };
            client
                .action_requests
                .extend(request.map(|it| (ActionRequest::of_application(it), client.target)));
        }
    }

    /// Tells the workload how a client's request has ended, if it is for the application. `None`: the client gave up.
    pub(super) fn application_request_ends(&mut self, place: u8, reply: Option<&pb::ClientReply>) {
        let request = self.clients[usize::from(place)].v2_request.as_ref().and_then(|it| it.body.as_ref());
        let (Some(session), Some(Body::CallApplication(_) | Body::QueryApplication(_))) =
            (self.application.clone(), request)
        else {
            return;
        };

        let outcome = reply.map_or(Outcome::Unknown, outcome_of_reply);
        self.line(Endpoint::Client(place), "learns", || format!("{outcome:?}").replace('\\', ""));
        session.ended(place, Duration::from_nanos(self.time), outcome);
    }

    /// What the masters have yet to do for the application before the run may end.
    pub(super) fn application_waits(&mut self) -> Option<String> {
        self.application.as_ref()?;
        let state = self.newest().map(Node::state)?.clone();
        let until_ms = *self.application_awaited_ms.get_or_insert(state.time().0 + AWAITED_MS);

        let has_space = state.out_of_space().is_none();
        let (key, _) = timers_of(&state).find(|(key, timer)| {
            timer.due_ms <= until_ms && timer.failure.is_empty() && (has_space || !key.starts_with(LEASE))
        })?;
        Some(format!("the application's {key} is not delivered"))
    }
}
