//! What a message of `quorate.v2` has in common with its counterpart in `quorate.v1`.
//!
//! A heartbeat, for example, exists in both packages, and most oracles need only the fields that both have.
//! A message without a counterpart has a form without a body. The product never gets these forms.

use pb::{client_request::Body as Ask, envelope::Body as Peer};
use quorate_core::{
    Input, NodeInput,
    agent::{AgentInput, ExecutorInput},
};
use quorate_proto::{
    etcd::{PutRequest, TxnRequest, request_op},
    message, v1 as pb,
    v2::{self, request::Body as AskV2},
};
use std::borrow::Cow;

/// Where a master may carry a request out in `quorate.v1`, this is that very request.
pub(crate) fn of_request(request: &v2::Request) -> pb::ClientRequest {
    let specification = |definition: Option<v2::JobDefinition>| {
        let parts = definition.map(|it| it.split().expect("simulated users send valid definitions"));
        parts.map(|(specification, _)| specification)
    };

    let body: Ask = match request.body.clone() {
        Some(AskV2::ApplyJob(v2::ApplyJobRequest { request_id, id, definition, only_new, .. })) => {
            pb::ApplyJobRequest { request_id, id, specification: specification(definition), only_new }.into()
        }
        Some(AskV2::PlanJob(v2::PlanJobRequest { id, definition, with, .. })) => {
            pb::PlanJobRequest { id, specification: specification(definition), with }.into()
        }
        Some(AskV2::Heartbeat(beat)) => beat.released.unwrap_or_default().into(),
        Some(AskV2::RegisterExecutor(join)) => {
            pb::RegisterExecutorRequest { request_id: join.request_id, ..join.released.unwrap_or_default() }
                .into()
        }
        Some(AskV2::WorkerHeartbeat(beat)) => beat.released.unwrap_or_default().into(),
        Some(AskV2::PutBatch(batch)) => of_puts(&batch.puts).into(),
        Some(AskV2::Join(join)) => join.registration().into(),
        Some(AskV2::ParticipantHeartbeat(beat)) => {
            pb::TickRequest { participant: beat.participant, tick: beat.tick }.into()
        }
        Some(AskV2::ReportChannel(report)) => {
            let v2::Ownership { collection, channel, .. } = report.ownership.unwrap_or_default();
            let flushed = report.stored.iter().map(|it| it.segment).collect();
            pb::ReportRowsRequest {
                collection,
                channel,
                read_below: report.tick,
                segments: report.segments,
                flushed,
            }
            .into()
        }
        _ => return pb::ClientRequest::default(),
    };
    pb::ClientRequest { body: Some(body) }
}

/// The transaction with the same puts. Only the revisions that they get are others.
pub(crate) fn of_puts(puts: &[v2::BatchedPut]) -> pb::KeysRequest {
    let success = puts
        .iter()
        .map(|it| PutRequest { lease: it.lease, ..PutRequest::of(it.key.clone(), it.value.clone()) }.into());
    TxnRequest { success: success.collect(), ..Default::default() }.into()
}

/// The batch of several puts whose form this is, if there is one.
pub(crate) fn put_batch(request: &pb::KeysRequest) -> Option<v2::PutBatch> {
    let Some(pb::keys_request::Call::Txn(txn)) = &request.call else { return None };

    let mut batch = v2::PutBatch::default();
    for operation in &txn.success {
        let Some(request_op::Request::RequestPut(put)) = &operation.request else { return None };
        batch.puts.push(message!(v2::BatchedPut {
            key: put.key.clone(),
            value: put.value.clone(),
            lease: put.lease
        }));
    }
    (batch.puts.len() > 1 && of_puts(&batch.puts) == *request).then_some(batch)
}

pub(crate) fn of_envelope(envelope: &v2::Envelope) -> pb::Envelope {
    let body = match &envelope.body {
        Some(v2::envelope::Body::Forward(forward)) => Peer::Forward(pb::ForwardRequest {
            id: forward.id,
            request: forward.request.as_ref().map(of_request),
            caller: forward.caller.clone(),
        }),
        Some(v2::envelope::Body::ForwardReply(answer)) => Peer::ForwardReply(pb::ForwardReply {
            id: answer.id,
            reply: answer.reply.as_ref().and_then(|reply| reply.released.clone()),
        }),
        // It promises nothing. A fence that follows from it is judged as any other loss of the vote.
        Some(v2::envelope::Body::History(_)) => return envelope.head.clone().unwrap_or_default(),
        Some(v2::envelope::Body::ApplicationProbe(_)) => return envelope.head.clone().unwrap_or_default(),
        other => unreachable!("no oracle knows the message {other:?}"),
    };
    pb::Envelope { body: Some(body), ..envelope.head.clone().unwrap_or_default() }
}

pub(crate) fn of_call(request: &v2::PreDispatchRequest) -> pb::ExecutorCall {
    pb::ExecutorCall { body: request.released.clone().map(pb::executor_call::Body::PreDispatch) }
}

pub(crate) fn of_input(input: &NodeInput) -> Cow<'_, Input> {
    match input {
        NodeInput::Released(input) => Cow::Borrowed(input),
        NodeInput::Peer(envelope) => Cow::Owned(Input::Peer(Box::new(of_envelope(envelope)))),
        NodeInput::Request(key, caller, request) => {
            let request = Box::new(of_request(request));
            Cow::Owned(match caller.clone() {
                Some(caller) => Input::RequestAs { key: *key, caller, request },
                None => Input::Request { key: *key, request },
            })
        }
        // These promise nothing.
        NodeInput::History(_) | NodeInput::Provenance(_) | NodeInput::FaultPoint { .. } => {
            Cow::Owned(Input::Peer(Box::default()))
        }
        other => unreachable!("no oracle knows the input {other:?}"),
    }
}

pub(crate) fn of_agent_input(input: &ExecutorInput) -> Cow<'_, AgentInput> {
    match input {
        ExecutorInput::Released(input) => Cow::Borrowed(input),
        ExecutorInput::Reply { key, reply } => {
            let reply = reply.as_ref().and_then(|reply| reply.released.clone()).map(Box::new);
            Cow::Owned(AgentInput::Reply { key: *key, reply })
        }
        ExecutorInput::PreDispatch { key, request } => {
            Cow::Owned(AgentInput::Call { key: *key, call: Box::new(of_call(request)) })
        }
        ExecutorInput::ShutdownForRestart => Cow::Owned(AgentInput::Shutdown),
        // None of these starts or stops an attempt.
        ExecutorInput::Fetched { .. }
        | ExecutorInput::Measured(_)
        | ExecutorInput::ReadinessChecked { .. }
        | ExecutorInput::VolumeDeleted { .. } => Cow::Owned(AgentInput::Deadline),
        other => unreachable!("no oracle knows the input {other:?}"),
    }
}
