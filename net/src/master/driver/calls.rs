//! Calls to executors.

use crate::{
    dial::Connection,
    errors::refusal_of,
    shared::{
        limits::{CALL_TIMEOUT, REPLY_BYTES},
        rt::timeout,
    },
};
use quorate_client::Channels;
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

/// A client for the executor at the other end.
pub(crate) fn executor(channel: Connection) -> ExecutorServiceClient<Connection> {
    ExecutorServiceClient::new(channel).max_decoding_message_size(REPLY_BYTES)
}

/// Makes one call. `None`: it is not known whether the executor carried it out.
pub(super) async fn call(
    channels: &Channels,
    address: &str,
    call: Outgoing,
) -> Option<pb::ExecutorCallReply> {
    let channel =
        channels.get(address).inspect_err(|why| tracing::warn!(%why, "an executor's address")).ok()?;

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
