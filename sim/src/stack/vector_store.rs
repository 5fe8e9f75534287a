//! Runs the processes of the simulated vector store on the client library.

use super::{MILLISECOND, SimulatedClient};
use crate::{
    common::wire::Answer,
    plan::{ActionKind, FaultKind},
    workloads::vector_store::Turn,
};
use quorate_net::ClientError;
use quorate_proto::v1::{self as pb, client_reply::Body};

/// A process that has been started is noticed within so many milliseconds.
const POLL_MS: u64 = 50;

impl SimulatedClient {
    /// Runs one process after the other, as the plan's actions start and kill them, until the store is closed.
    pub(super) async fn run_store_processes(&self) {
        let place = self.place as u8;
        let is_own = |kind: &ActionKind| matches!(*kind, ActionKind::Store { client, .. } if client == place);
        if !self.simulation.world().actions.iter().any(|action| is_own(&action.kind)) {
            return;
        }

        loop {
            self.wait_out_stalls().await;
            let (turn, is_settling) = {
                let world = &mut *self.simulation.world();
                (world.store.turn(&mut world.ledger, place), world.settling)
            };

            match turn {
                None if is_settling => return,
                None => self.simulation.wait_ms(POLL_MS).await,
                Some(Turn::Wait(until)) => {
                    let wait_ms = until.saturating_sub(self.simulation.now()).div_ceil(MILLISECOND);
                    self.simulation.wait_ms(wait_ms.clamp(1, POLL_MS)).await;
                }
                Some(Turn::Ask(run, request)) => {
                    let answer = match self.ask_and_check(*request).await {
                        Ok(answer) => answer,
                        Err(ClientError::Refused { code, message }) => refusal(code, message),
                        // At its next turn, the process learns that no answer came.
                        Err(_) => continue,
                    };

                    self.wait_out_stalls().await;
                    let world = &mut *self.simulation.world();
                    world.store.answered(&mut world.ledger, place, run, &answer);
                }
            }
        }
    }

    /// Waits for as long as the plan freezes this client.
    async fn wait_out_stalls(&self) {
        let stall = FaultKind::ClientStall { client: self.place as u8 };

        loop {
            let end_ms = {
                let world = self.simulation.world();
                let now_ms = world.time() / MILLISECOND;
                let stalls =
                    world.plan.faults.iter().filter(|fault| fault.at_ms <= now_ms && fault.kind == stall);
                let ends = stalls.map(|fault| (fault.at_ms + fault.for_ms).min(world.plan.duration_ms));
                ends.max().filter(|end_ms| *end_ms > now_ms)
            };
            let Some(end_ms) = end_ms else { return };
            self.simulation.until(end_ms * MILLISECOND).await;
        }
    }
}

fn refusal(code: pb::RefusalCode, message: String) -> Answer {
    let body = Some(Body::Refusal(pb::Refusal { code: code.into(), message, leader: 0 }));
    Answer { reply: pb::ClientReply { body, ..Default::default() }, ..Answer::default() }
}
