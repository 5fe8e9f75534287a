//! Calls to executors.

use crate::{
    dial::Connection,
    errors::refusal_of,
    shared::{
        limits::{CALL_TIMEOUT, EXECUTOR_CONNECTS, REPLY_BYTES},
        rt::timeout,
    },
};
use quorate_client::Channels;
use quorate_core::types::Time;
use quorate_proto::{
    v1::{
        self as pb, executor_call::Body as Call, executor_call_reply::Body as Reply,
        executor_service_client::ExecutorServiceClient,
    },
    v2::{self, executor_client::ExecutorClient},
};
use tonic::Status;

/// A call of either package.
#[derive(Debug)]
pub(super) enum Outgoing {
    V1(Box<pb::ExecutorCall>),
    /// It is never made in `quorate.v1` instead: the attempt would run without its tail.
    PreDispatch(Box<v2::PreDispatchRequest>),
}

/// Limits how fast connections to executors are opened.
///
/// A large fleet does not fit into the cache of connections. Without a limit, nearly every task would then cost a TLS
/// handshake, and the handshakes would delay the heartbeats.
#[derive(Debug, Default)]
pub(super) struct ConnectRate {
    used_until: Time,
}

impl ConnectRate {
    /// Whether one more connection may be opened now.
    pub(super) fn admit(&mut self, now: Time) -> bool {
        let (burst, period) = EXECUTOR_CONNECTS;
        let until = self.used_until.max(now) + period;
        let is_admitted = until <= now + burst * period;
        if is_admitted {
            self.used_until = until;
        }
        is_admitted
    }
}

/// A client for the executor at the other end.
pub(crate) fn executor(channel: Connection) -> ExecutorServiceClient<Connection> {
    ExecutorServiceClient::new(channel).max_decoding_message_size(REPLY_BYTES)
}

/// Makes one call. `None`: it is not known whether the executor carried it out.
pub(super) async fn call(
    channels: &Channels,
    address: &str,
    channel: Connection,
    call: Outgoing,
) -> Option<pb::ExecutorCallReply> {
    match timeout(CALL_TIMEOUT, send(channel, call)).await {
        Some(Ok(body)) => Some(pb::ExecutorCallReply { body: Some(body) }),
        Some(Err(status)) => {
            let refused = refusal_of(&status);
            if refused.is_none() {
                tracing::debug!(address, error = %status, "a call to an executor failed");
            }
            refused.map(|refused| pb::ExecutorCallReply { body: Some(Reply::Refusal(refused)) })
        }
        None => {
            tracing::debug!(address, "a call to an executor was not answered in time");
            channels.forget(address);
            None
        }
    }
}

async fn send(channel: Connection, call: Outgoing) -> Result<Reply, Status> {
    match call {
        Outgoing::V1(call) => send_v1(channel, *call).await,
        Outgoing::PreDispatch(request) => {
            let reply = ExecutorClient::new(channel).pre_dispatch(*request).await?;
            Ok(Reply::PreDispatch(reply.into_inner()))
        }
    }
}

async fn send_v1(channel: Connection, call: pb::ExecutorCall) -> Result<Reply, Status> {
    let mut client = executor(channel);
    match call.body {
        Some(Call::PreDispatch(request)) => {
            client.pre_dispatch(request).await.map(|reply| Reply::PreDispatch(reply.into_inner()))
        }
        Some(Call::Confirm(request)) => {
            client.confirm(request).await.map(|reply| Reply::Confirm(reply.into_inner()))
        }
        Some(Call::Stop(request)) => client.stop(request).await.map(|reply| Reply::Stop(reply.into_inner())),
        None => Err(Status::invalid_argument("the call names nothing to do")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_opened_in_one_burst_and_then_at_a_fixed_rate() {
        let (burst, period) = EXECUTOR_CONNECTS;
        let mut rate = ConnectRate::default();

        for (periods, expected) in [(0, burst), (1, 1), (1, 0), (4, 3), (100 * burst, burst)] {
            let now = Time(0) + periods * period;
            let admitted = (0..10 * burst).filter(|_| rate.admit(now)).count();
            assert_eq!(admitted, expected as usize, "after {periods} periods");
        }
    }
}
