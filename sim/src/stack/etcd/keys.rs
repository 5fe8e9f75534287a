//! Sends a call on keys or leases with the method of etcd's API that carries it, and has the answer checked.

use super::answers::Call;
use crate::{common::v1_form, oracle::reading::short, stack::SimulatedClient};
use futures::{TryStreamExt as _, future::join_all, stream};
use quorate_net::Connection;
use quorate_proto::{
    etcd::{
        LeaseKeepAliveRequest, LeaseTimeToLiveResponse, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
        kv_client::KvClient, lease_client::LeaseClient, request_op::Request, response_op::Response as Done,
    },
    v1::{self as pb, client_reply::Body, keys_reply::Answer, keys_request::Call as Kind},
    v2,
};
use tonic::{Response, Status};

const PUTS_AT_ONCE: usize = 4;

impl SimulatedClient {
    /// Makes a call over etcd's API, once.
    pub(in crate::stack) async fn call_etcd(&mut self, request: pb::KeysRequest) {
        if let Some(batch) = v1_form::put_batch(&request) {
            // Round after round, so that faults often strike while a batch is under way.
            for puts in batch.puts.chunks(PUTS_AT_ONCE) {
                if !self.put_at_once(puts).await {
                    break;
                }
            }
            return;
        }

        let request = simplified(request);
        let server = self.connections.server();
        let call = {
            let mut world = self.simulation.world();
            world.event(&self.name, "calls", || format!("m{} {}", server.place + 1, short(&request)));
            Call::begin(&mut world, request.clone(), server)
        };

        let sent = send(self.connections.connection(), request.clone());
        let answer = self.connections.answer(self.patience, sent).await;

        if let Ok(reply) = &answer {
            let request = pb::ClientRequest { body: Some(request.into()) };
            self.request_builder.learn(&request, &Body::Keys(reply.clone()));
        }
        let mut world = self.simulation.world();
        world.count(if answer.is_ok() { "etcd: done" } else { "etcd: failed" });
        world.event(&self.name, "answered", || short(&answer.as_ref().map_err(Status::message)));
        call.end(&mut world, &answer);
    }

    /// Sends some puts without waiting for their answers, so that the master may make a batch of them. Returns whether all are made.
    async fn put_at_once(&mut self, puts: &[v2::BatchedPut]) -> bool {
        let server = self.connections.server();
        let requests = Vec::from_iter(puts.chunks(1).map(v1_form::of_puts));
        let calls = Vec::from_iter(
            requests.iter().map(|it| Call::begin(&mut self.simulation.world(), it.clone(), server)),
        );

        let connection = self.connections.connection();
        let all = join_all(requests.into_iter().map(|request| send(connection.clone(), request)));
        let answers = self.connections.answer(self.patience, async { Ok(Response::new(all.await)) }).await;
        let are_made = answers.as_ref().is_ok_and(|all| all.iter().all(Result::is_ok));

        let mut world = self.simulation.world();
        for (call, answer) in calls.into_iter().zip(answers.into_iter().flatten()) {
            let answer = answer.map(Response::into_inner);
            world.event(&self.name, "put at once", || short(&answer.as_ref().map_err(Status::message)));
            call.end(&mut world, &answer);
        }
        are_made
    }
}

/// Drops the branch that a transaction without comparisons never takes, so that one with a single operation is a plain call.
fn simplified(mut request: pb::KeysRequest) -> pb::KeysRequest {
    if let Some(Kind::Txn(txn)) = &mut request.call
        && txn.compare.is_empty()
    {
        txn.failure.clear();
    }
    request
}

/// The answer in the form that the log gives it.
fn reply(header: Option<ResponseHeader>, answer: Option<Answer>) -> pb::KeysReply {
    pb::KeysReply { revision: header.unwrap_or_default().revision, answer, ..Default::default() }
}

fn lease(header: Option<ResponseHeader>, id: i64, ttl: i64) -> pb::KeysReply {
    let lease = LeaseTimeToLiveResponse { id, ttl, granted_ttl: ttl, ..Default::default() };
    reply(header, Some(Answer::Lease(lease)))
}

async fn send(connection: Connection, request: pb::KeysRequest) -> Result<Response<pb::KeysReply>, Status> {
    let mut keys = KvClient::new(connection.clone());
    let mut leases = LeaseClient::new(connection.clone());

    Ok(match request.call {
        Some(Kind::Txn(txn)) => Response::new(transact(keys, txn).await?),
        Some(Kind::Compact(it)) => keys.compact(it).await?.map(|done| reply(done.header, None)),
        Some(Kind::Grant(it)) => leases.lease_grant(it).await?.map(|it| lease(it.header, it.id, it.ttl)),
        Some(Kind::Revoke(it)) => leases.lease_revoke(it).await?.map(|done| reply(done.header, None)),
        Some(Kind::KeepAlive(it)) => Response::new(keep_alive(connection, it).await?),
        Some(Kind::Renew(it)) => Response::new(renew(connection, it.ids).await?),
        Some(Kind::TimeToLive(it)) => {
            leases.lease_time_to_live(it).await?.map(|it| reply(it.header, Some(Answer::Lease(it))))
        }
        other => unreachable!("etcd's API has no method for {other:?}"),
    })
}

async fn keep_alive(connection: Connection, request: LeaseKeepAliveRequest) -> Result<pb::KeysReply, Status> {
    let answers = LeaseClient::new(connection).lease_keep_alive(stream::iter([request])).await?;
    let renewed = answers.into_inner().try_next().await?;

    let renewed = renewed.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    Ok(lease(renewed.header, renewed.id, renewed.ttl))
}

/// Sends the keep-alives of several leases on one stream without waiting, so that the master may renew them together.
async fn renew(connection: Connection, ids: Vec<i64>) -> Result<pb::KeysReply, Status> {
    let requests = stream::iter(ids.clone().into_iter().map(|id| LeaseKeepAliveRequest { id }));
    let answers = LeaseClient::new(connection).lease_keep_alive(requests).await?;
    let answers: Vec<_> = answers.into_inner().try_collect().await?;
    assert!(answers.iter().map(|answer| answer.id).eq(ids), "each keep-alive is answered in its turn");
    assert!(answers.iter().all(|answer| answer.id != 0 || answer.ttl == 0), "no lease has the id 0");

    let header = answers.iter().filter_map(|answer| answer.header).max_by_key(|header| header.revision);
    let ttls = answers.iter().map(|answer| answer.ttl).collect();
    Ok(reply(header, Some(Answer::Renewed(pb::RenewedLeases { ttls }))))
}

/// Sends a transaction; or its only operation, if it has nothing else.
async fn transact(mut keys: KvClient<Connection>, txn: TxnRequest) -> Result<pb::KeysReply, Status> {
    let only = match (&txn.compare[..], &txn.success[..]) {
        ([], [only]) => only.request.clone(),
        _ => None,
    };

    // The ids in a header are those of the master that answers: the log has only the revision.
    let strip = |header: &mut Option<ResponseHeader>| {
        *header = ResponseHeader::at(header.unwrap_or_default().revision);
        *header
    };
    let (header, done) = match only {
        Some(Request::RequestRange(range)) => {
            let mut done = keys.range(range).await?.into_inner();
            (strip(&mut done.header), Done::ResponseRange(done))
        }
        Some(Request::RequestPut(put)) => {
            let mut done = keys.put(put).await?.into_inner();
            (strip(&mut done.header), Done::ResponsePut(done))
        }
        Some(Request::RequestDeleteRange(delete)) => {
            let mut done = keys.delete_range(delete).await?.into_inner();
            (strip(&mut done.header), Done::ResponseDeleteRange(done))
        }
        Some(Request::RequestTxn(_)) | None => {
            let done = keys.txn(txn).await?.into_inner();
            return Ok(reply(
                done.header,
                Some(Answer::Txn(TxnResponse { header: ResponseHeader::at(0), ..done })),
            ));
        }
    };

    let responses = vec![ResponseOp { response: Some(done) }];
    let txn = TxnResponse { header: ResponseHeader::at(0), succeeded: true, responses };
    Ok(reply(header, Some(Answer::Txn(txn))))
}
