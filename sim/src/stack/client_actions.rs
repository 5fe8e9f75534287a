//! Sends the requests of client actions through the client library, for both protobuf packages.

use super::{MILLISECOND, SimulatedClient, actions::client_of, executors::output::OUTPUT_LIMIT_BYTES};
use crate::{
    common::{
        v1_form,
        wire::{Answer, Request},
    },
    oracle::reading::RequestView,
    plan::{Action, ActionKind},
    workloads::actions::ActionRequest,
};
use quorate_core::random::Rng;
use quorate_net::ClientError;
use quorate_proto::{
    v1::{self as pb, client_request::Body as Ask},
    v2::{self, request::Body as AskV2},
};
use std::collections::VecDeque;

/// The oracles of this level count on one output limit for all jobs, and on tasks that end with their leases.
fn fit_for_stack(mut request: Request) -> Request {
    match &mut request {
        Request::V1(Ask::ApplyJob(pb::ApplyJobRequest { specification: Some(job), .. })) => {
            job.output_limit_bytes = OUTPUT_LIMIT_BYTES;
        }
        Request::V2(v2::Request { body: Some(AskV2::ApplyJob(apply)), .. }) => {
            let definition = apply.definition.get_or_insert_default();
            definition.output_limit_bytes = OUTPUT_LIMIT_BYTES;
            definition.disconnect = None;
        }
        _ => {}
    }
    request
}

impl SimulatedClient {
    /// The actions of this client, in the order of their times.
    pub(super) fn own_actions(&self) -> VecDeque<Action> {
        let mut actions = self.simulation.world().actions.clone();
        actions.retain(|action| client_of(&action.kind).map(usize::from) == Some(self.place));
        actions.sort_by_key(|action| action.at_ms);
        actions.into()
    }

    /// Carries out the actions up to this time, in milliseconds, unless the faults are over.
    pub(super) async fn act_until(&mut self, actions: &mut VecDeque<Action>, until_ms: u64) {
        while let Some(action) = actions.pop_front_if(|action| action.at_ms <= until_ms) {
            self.simulation.until(action.at_ms * MILLISECOND).await;
            if self.simulation.world().settling {
                continue;
            }

            match action.kind {
                ActionKind::Tls { step, luck, .. } => self.use_tls(step, &mut Rng::new(luck.into(), 0)).await,
                ActionKind::BreakStreams { luck, .. } => {
                    self.break_streams(&mut Rng::new(luck.into(), 0)).await;
                }
                ActionKind::Defragment { master, .. } => {
                    let mut connections = self.connections.clone();
                    connections.place = usize::from(master);
                    self.simulation.defragment(&self.client, &connections).await;
                }
                ActionKind::UseApplication { luck, .. } => self.take_application_turn(luck).await,
                kind => self.run_action_requests(ActionRequest::of(&kind)).await,
            }
        }
    }

    /// Makes a request and those that follow from its answer, until the faults are over.
    async fn run_action_requests(&self, first: ActionRequest) {
        let mut next = Some(first);
        while let Some(action_request) = next {
            if self.simulation.world().settling {
                return;
            }

            let answer = self.ask_and_check(fit_for_stack(action_request.request.clone())).await;
            next = answer.ok().and_then(|answer| action_request.next(&answer));
        }
    }

    /// Makes a request, and lets the oracles check the answer.
    pub(super) async fn ask_and_check(&self, request: Request) -> Result<Answer, ClientError> {
        let (v1, v2) = match request {
            Request::V1(ask) => (pb::ClientRequest { body: Some(ask) }, None),
            Request::V2(request) => (v1_form::of_request(&request), Some(request)),
        };
        let request = RequestView { v1: &v1, v2: v2.as_ref() };
        let asked = {
            let mut world = self.simulation.world();
            world.event(&self.name, "asks", || request.brief());
            world.history.begins(world.time(), v1.clone())
        };

        let full: v2::AnyRequest = v2.clone().map_or_else(|| v1.clone().into(), Into::into);
        let ended = self.client.call_with_tail(full).await.map(v2::Reply::into_parts);

        let mut world = self.simulation.world();
        let world = &mut *world;
        world.event(&self.name, "answered", || format!("{}: {ended:?}", request.brief()));
        let (reply, tail) = match ended {
            Ok(parts) => parts,
            Err(error) => {
                world.history.ended(&mut world.ledger, &world.commits, asked, &Err(error.clone()));
                return Err(error);
            }
        };

        // A request that only `quorate.v2` has is answered in the tail.
        if let Some(body) = reply.body.clone() {
            world.history.ended(&mut world.ledger, &world.commits, asked, &Ok(body));
        }

        // All masters of this level know tails.
        let answer = Answer { reply, tail: Some(tail), ..Answer::default() };
        world.commits.reference.definitions.answered(&mut world.ledger, request, &answer);
        Ok(answer)
    }
}
