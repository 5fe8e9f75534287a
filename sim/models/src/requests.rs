//! Calm masters answer every request, whichever of them is asked. Clients retry, and would hide a master that does not.

use crate::{
    election::Election,
    judge::{Judge, Promise},
    observation::Scope,
};
use quorate_core::types::Time;

/// After a fault or an election, followers get this many election timeouts to reconnect and catch up.
const RECOVERY_TIMEOUTS: u32 = 4;

/// A try of a client has failed, with a request to try again or without any response.
pub(crate) fn check_failure(
    judge: &mut Judge<'_>,
    election: &Election,
    (client, sent): (u8, Time),
    refusal: Option<&str>,
) {
    let others = [Scope::Clients, Scope::Leadership, Scope::WallClock].map(|it| judge.calm.undisturbed(it));
    let calm = others.into_iter().fold(judge.calm.of_masters(), Time::max);
    if sent.since(calm) < judge.settings.election_timeout * RECOVERY_TIMEOUTS || election.may_hand_over(sent)
    {
        return;
    }

    match refusal {
        Some(message) => judge.check(Promise::RequestAnswered, false, || {
            format!("client {client} is told to try again, although the masters are healthy: {message}")
        }),
        None => {
            // A request may have to wait for one entry before it gets its own.
            let waited = judge.now.since(sent);
            judge.check(Promise::RequestAnswered, waited <= 2 * judge.commit_time(), || {
                format!("client {client} gets no response for {waited:?}, although the masters are healthy")
            });
        }
    }
}
