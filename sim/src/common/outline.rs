//! The *outline* of a request, a message or a command of feature level 10 or higher: the released one that comes closest to it.
//!
//! Most rules need no more than that, so each of them sees an added request as it sees a released one. The rules about what is new
//! get the added form beside it. The product never gets an outline. Whatever has none here stops the run, and is never skipped.

use bytes::Bytes;
use pb::{client_request::Body as Ask, envelope::Body as Peer};
use quorate_core::{
    FullInput, Input,
    agent::{AgentInput, FullAgentInput},
    codec,
    command::{AddedCommand, Command, FullCommand, FullProposal, Proposal},
    level::FEATURE_LEVEL,
    types::Incarnation,
};
use quorate_proto::{
    etcd::{PutRequest, TxnRequest, request_op},
    message, v1 as pb,
    v2::{self, added_request::Body as Added},
};
use std::borrow::Cow;

/// Where a master may carry a request out in `quorate.v1`, this is that very request.
pub(crate) fn of_request(request: &v2::AddedRequest) -> pb::ClientRequest {
    let specification = |definition: Option<v2::JobDefinition>| {
        let parts = definition.map(|it| it.split().expect("simulated users send valid definitions"));
        parts.map(|(specification, _)| specification)
    };

    let body: Ask = match request.body.clone() {
        Some(Added::ApplyJob(v2::ApplyJobRequest { request_id, id, definition, only_new, .. })) => {
            pb::ApplyJobRequest { request_id, id, specification: specification(definition), only_new }.into()
        }
        Some(Added::PlanJob(v2::PlanJobRequest { id, definition, with, .. })) => {
            pb::PlanJobRequest { id, specification: specification(definition), with }.into()
        }
        Some(Added::Skip(skip)) => {
            pb::ChangeSourcesRequest { request_id: skip.request_id, change: None }.into()
        }
        Some(Added::Heartbeat(beat)) => beat.released.unwrap_or_default().into(),
        Some(Added::WorkerHeartbeat(beat)) => beat.released.unwrap_or_default().into(),
        Some(Added::PutBatch(batch)) => of_puts(&batch.puts).into(),
        other => of_catalog_request(other),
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

/// The batch of several puts whose outline this is, if there is one.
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

fn of_catalog_request(request: Option<Added>) -> Ask {
    match request {
        Some(Added::Join(join)) => join.registration().into(),
        Some(Added::ParticipantHeartbeat(beat)) => {
            pb::TickRequest { participant: beat.participant, tick: beat.tick }.into()
        }
        Some(Added::ReportChannel(report)) => {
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
        // These need a session, and change nothing that the released rules follow.
        Some(
            Added::ConfigureTicks(v2::ConfigureTicksRequest { request_id, .. })
            | Added::Load(v2::LoadRequest { request_id, .. })
            | Added::Release(v2::ReleaseRequest { request_id, .. })
            | Added::DrainQueryNode(v2::DrainQueryNodeRequest { request_id, .. })
            | Added::ReplaceSegments(v2::ReplaceSegmentsRequest { request_id, .. })
            | Added::DeleteSegment(v2::DeleteSegmentRequest { request_id, .. }),
        ) => pb::ConfigureRequest { request_id, ..Default::default() }.into(),
        // The same without a session.
        Some(
            Added::ReportCopies(_)
            | Added::ForgetGarbage(_)
            | Added::NoteBackup(_)
            | Added::EndLogin(_)
            | Added::FreeCompacted(_),
        ) => pb::ReportStatisticsRequest::default().into(),
        // A linearizable read, whose answer has no released body.
        Some(
            Added::ListChannels(_)
            | Added::GetVersion(_)
            | Added::GetTicks(_)
            | Added::Describe(_)
            | Added::GetSegment(_)
            | Added::ListQueryNodes(_)
            | Added::GetRoutes(_)
            | Added::ListGarbage(_),
        ) => pb::ListCollectionsRequest::default().into(),
        other => unreachable!("no oracle knows the request {other:?}"),
    }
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
        other => unreachable!("no oracle knows the message {other:?}"),
    };
    pb::Envelope { body: Some(body), ..envelope.head.clone().unwrap_or_default() }
}

pub(crate) fn of_call(request: &v2::PreDispatchRequest) -> pb::ExecutorCall {
    pb::ExecutorCall { body: request.released.clone().map(pb::executor_call::Body::PreDispatch) }
}

pub(crate) fn of_input(input: &FullInput) -> Cow<'_, Input> {
    match input {
        FullInput::Released(input) => Cow::Borrowed(input),
        FullInput::Peer(envelope) => Cow::Owned(Input::Peer(Box::new(of_envelope(envelope)))),
        FullInput::Request(key, caller, request) => {
            let request = Box::new(of_request(request));
            Cow::Owned(match caller.clone() {
                Some(caller) => Input::RequestAs { key: *key, caller, request },
                None => Input::Request { key: *key, request },
            })
        }
        // These promise nothing.
        FullInput::History(_) | FullInput::Provenance(_) | FullInput::FaultPoint { .. } => {
            Cow::Owned(Input::Peer(Box::default()))
        }
        other => unreachable!("no oracle knows the input {other:?}"),
    }
}

pub(crate) fn of_agent_input(input: &FullAgentInput) -> Cow<'_, AgentInput> {
    match input {
        FullAgentInput::Released(input) => Cow::Borrowed(input),
        FullAgentInput::Reply { key, reply } => {
            let reply = reply.as_ref().and_then(|reply| reply.released.clone()).map(Box::new);
            Cow::Owned(AgentInput::Reply { key: *key, reply })
        }
        FullAgentInput::PreDispatch { key, request } => {
            Cow::Owned(AgentInput::Call { key: *key, call: Box::new(of_call(request)) })
        }
        // Neither starts nor stops an attempt.
        FullAgentInput::Fetched { .. } | FullAgentInput::Measured(_) => Cow::Owned(AgentInput::Deadline),
        other => unreachable!("no oracle knows the input {other:?}"),
    }
}

/// The outline of a proposal, and its command if that is an added one.
pub(crate) fn of_proposal(proposal: FullProposal) -> (Proposal, Option<Box<AddedCommand>>) {
    let FullProposal { time, wall_ms, request, command, .. } = proposal;

    let (command, added) = match command {
        FullCommand::Released(command) => (command, None),
        FullCommand::Added(added, None) => (of_command(&added), Some(added)),
        FullCommand::Added(added, Some(caller)) => {
            (Command::As { caller, command: Box::new(of_command(&added)) }, Some(added))
        }
        other => unreachable!("no oracle knows the command {other:?}"),
    };
    (Proposal { time, wall_ms, request, command }, added)
}

fn of_command(command: &AddedCommand) -> Command {
    let request = |body: Ask| Box::new(pb::ClientRequest { body: Some(body) });

    match command {
        AddedCommand::ApplyJob { request: apply, .. } => {
            Command::Jobs { request: request(apply.clone().into()) }
        }
        AddedCommand::Skip { .. } => {
            Command::Sources { request: request(pb::ChangeSourcesRequest::default().into()) }
        }
        // Both record what a heartbeat has said, and then place tasks.
        AddedCommand::KnowExecutor { executor, incarnation, .. } => {
            Command::ReportAttempts { executor: *executor, incarnation: *incarnation, reports: Vec::new() }
        }
        AddedCommand::ReportImages { executor, .. } => {
            Command::ReportAttempts { executor: *executor, incarnation: Incarnation(0), reports: Vec::new() }
        }
        AddedCommand::Catalog { request, at, .. } => {
            Command::Catalog { request: Box::new(of_request(request)), at: *at }
        }
        AddedCommand::NoteBackup | AddedCommand::EndLogin(_) => Command::ForgetJobs { jobs: Vec::new() },
        AddedCommand::FreeCompacted | AddedCommand::RenewKeyLeases { .. } => {
            Command::ForgetJobs { jobs: Vec::new() }
        }
        AddedCommand::PutBatch(batch) => {
            Command::Keys { request: Box::new(of_puts(&batch.puts)), once: false }
        }
        AddedCommand::PublishTicks { .. } => Command::RaiseTimestampBound { until_ms: 0 },
        AddedCommand::TendCatalog | AddedCommand::PlaceSegments => Command::CleanCatalog,
        other => unreachable!("no oracle knows the command {other:?}"),
    }
}

/// Like [`of_proposal`], for the bytes of an entry. `None`: it has no command. Bytes that do not decode break a rule when they are
/// committed.
pub(crate) fn of_entry(data: &Bytes) -> Option<(Proposal, Option<Box<AddedCommand>>)> {
    if data.is_empty() {
        return None;
    }
    codec::decode_full(data, FEATURE_LEVEL).ok().map(of_proposal)
}

/// The outline alone.
pub(crate) fn proposal_in(data: &Bytes) -> Option<Proposal> {
    of_entry(data).map(|(proposal, _)| proposal)
}
