//! Sends the requests of an application's workload through the client library.

use super::SimulatedClient;
use crate::common::{
    application::{Outcome, outcome_of_refusal, outcome_of_reply},
    wire::Request,
};
use core::time::Duration;
use quorate_core::random::Rng;
use quorate_net::ClientError;

impl SimulatedClient {
    pub(super) async fn take_application_turn(&self, luck: u32) {
        let Some(session) = self.simulation.world().commits.reference.application.clone() else { return };
        let (client, now) = (self.place as u8, || Duration::from_nanos(self.simulation.now()));

        let mut draws = Rng::new(luck.into(), 0);
        let Some(request) = session.next(client, now(), &mut |below| draws.range(0, below - 1)) else {
            return;
        };

        let outcome = match self.ask_and_check(Request::V2(request)).await {
            Ok(answer) => outcome_of_reply(&answer.reply),
            Err(ClientError::Refused { code, message }) => outcome_of_refusal(code, message),
            Err(_) => Outcome::Unknown,
        };
        session.ended(client, now(), outcome);
    }
}
