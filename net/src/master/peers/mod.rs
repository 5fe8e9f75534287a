//! One outgoing stream to each peer, with priorities and batches. A broken one is replaced.

mod codec;
mod links;
mod outbox;

pub(crate) use codec::BatchCodec;
pub(crate) use links::{Directory, IncomingPeer, Known, Links};
pub(crate) use outbox::Outbox;

use crate::{
    dial::Credentials,
    errors::describe,
    master::{lanes::Lanes, messages::PeerMessage, work::WorkDone},
    shared::{
        limits::{BATCH_BYTES, PEER_BACKOFF_MAX, PEER_BACKOFF_MIN, PEER_CONNECT, PEER_SILENCE, PEER_STABLE},
        problem_log::ProblemLog,
        rt::{self, Instant, select, timeout},
    },
};
use futures::{
    FutureExt as _, StreamExt as _,
    channel::oneshot,
    future::{self, BoxFuture, Either},
    stream,
};
use quorate_core::{Input, types::NodeId};
use quorate_proto::v2::{self, histories_client::HistoriesClient};
use std::{pin::pin, sync::Arc};
use tonic::{Request, Status, Streaming, client::Grpc, codegen::http::uri::PathAndQuery};

/// The route of the streams between masters, which every version serves. They carry [`v2::PeerBatch`], whose bytes are those of
/// `quorate.v1` until both ends know more. The generated client and server take only the latter, so neither is used.
pub(crate) const EXCHANGE: &str = "/quorate.v1.Peer/Exchange";

/// The connection to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) peer: NodeId,
    pub(crate) address: String,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) lanes: Lanes,
    pub(crate) credentials: Credentials,
    pub(crate) work: Arc<WorkDone>,
}

/// An open stream to a peer.
struct Exchange {
    answers: Streaming<v2::PeerBatch>,
    /// Dropping it ends the messages to the peer, which then ends its answers.
    sending: oneshot::Sender<()>,
    /// Resolves when the certificates with which the stream was opened are replaced.
    renewal: BoxFuture<'static, ()>,
}

impl Link {
    /// Keeps a stream open until the driver ends.
    pub(crate) async fn run(self) {
        let mut backoff = PEER_BACKOFF_MIN;
        let mut last_logged = String::new();
        let mut away = ProblemLog::default();

        loop {
            let opened = Instant::now();
            let why = match self.open().await {
                Ok(exchange) => {
                    tracing::debug!(peer = %self.peer, address = %self.address, "a stream to a peer is open");
                    if let Some(so_long) = away.is_over(Instant::now()) {
                        tracing::info!(peer = %self.peer, for_s = so_long.as_secs(), "a peer is back");
                    }
                    if !self.lanes.control(Input::PeerConnected(self.peer)).await {
                        return;
                    }

                    self.outbox.set_flows(true);
                    self.work.peer(self.peer, |it| it.connected = true);
                    let why = self.keep(exchange).await;
                    self.outbox.set_flows(false);

                    if !self.lanes.control(Input::PeerLost(self.peer)).await {
                        return;
                    }
                    why
                }
                Err(status) => status,
            };

            self.work.peer(self.peer, |traffic| {
                traffic.connected = false;
                traffic.failures += 1;
            });
            self.tell(&why, &mut last_logged, &mut away);
            if why.code() == tonic::Code::FailedPrecondition {
                timeout(self.credentials.patience(PEER_SILENCE), self.compare_histories()).await;
                let refused = Input::PeerRefused { peer: self.peer, message: describe(&why) };
                if !self.lanes.control(refused).await {
                    return;
                }
            }

            if opened.elapsed() >= PEER_STABLE {
                backoff = PEER_BACKOFF_MIN;
            }
            self.outbox.clear();
            // Waits at least this long even if the peer has just sent something: two nodes that refuse each other must not loop without a
            // pause.
            rt::sleep(PEER_BACKOFF_MIN).await;
            select! {
                biased;
                () = self.lanes.closed() => return,
                () = self.outbox.kicked() => backoff = PEER_BACKOFF_MIN,
                () = rt::sleep(backoff - PEER_BACKOFF_MIN) => backoff = (backoff * 2).min(PEER_BACKOFF_MAX),
            }
        }
    }

    /// Lets this node and a peer that has refused it judge each other. The next refusal repeats a failed call.
    async fn compare_histories(&self) -> Option<()> {
        let mut peer = HistoriesClient::new(self.credentials.channel(&self.address, PEER_CONNECT).ok()?);
        let mut own = self.lanes.history(None).await?;

        // The second call tells the peer what this node has concluded from the first.
        for _ in 0..2 {
            let other = peer.compare(own).await.ok()?.into_inner();
            own = self.lanes.history(Some(other)).await?;
        }
        Some(())
    }

    /// Listens to the peer until it is lost, and returns why.
    ///
    /// After new certificates, a new stream takes over before the old one ends. Otherwise the removal of the old authority would
    /// break the stream, and the changes that were forwarded on it would have no known outcome.
    async fn keep(&self, mut exchange: Exchange) -> Status {
        loop {
            let Exchange { answers, sending, renewal } = exchange;
            let successor = async {
                renewal.await;
                loop {
                    match self.open().await {
                        Ok(successor) => return successor,
                        Err(_) => rt::sleep(PEER_BACKOFF_MAX).await,
                    }
                }
            };

            let listening = pin!(self.listen(answers));
            match future::select(listening, pin!(successor)).await {
                Either::Left((why, _)) => return why,
                Either::Right((successor, listening)) => {
                    drop(sending);
                    timeout(PEER_SILENCE, listening).await;
                    exchange = successor;
                }
            }
        }
    }

    /// Opens a stream that sends the outbox's batches.
    async fn open(&self) -> Result<Exchange, Status> {
        let renewal = self.credentials.renewal().boxed();
        let (sending, replaced) = oneshot::channel();
        let channel =
            self.credentials.channel(&self.address, PEER_CONNECT).map_err(Status::invalid_argument)?;

        let opening = async {
            let peer = self.peer;
            let way = (Arc::clone(&self.outbox), Arc::clone(&self.work));
            let batches = stream::unfold(way, move |(outbox, work)| async move {
                let batch = outbox.next_batch().await;
                work.peer_batch(outbox::count(&batch));
                work.peer(peer, |it| it.sent_bytes += quorate_proto::wire::Wire::encoded_len(&batch) as u64);
                Some((batch, (outbox, work)))
            });

            let mut client = Grpc::new(channel).max_decoding_message_size(BATCH_BYTES);
            client
                .ready()
                .await
                .map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
            let request = Request::new(batches.take_until(replaced));
            let route = PathAndQuery::from_static(EXCHANGE);
            let answers = client.streaming(request, route, BatchCodec).await?.into_inner();
            Ok(Exchange { answers, sending, renewal })
        };

        // `PEER_CONNECT` bounds the connection. The stream needs further round trips, which may be long.
        timeout(self.credentials.patience(PEER_SILENCE), opening)
            .await
            .unwrap_or_else(|| Err(Status::unavailable("connecting took too long")))
    }

    /// Passes on what the peer sends, until it ends the stream or is silent for too long. A peer that does not know this node
    /// sends its messages here.
    async fn listen(&self, mut answers: Streaming<v2::PeerBatch>) -> Status {
        loop {
            let batch = match timeout(PEER_SILENCE, answers.message()).await {
                Some(Ok(Some(batch))) => batch,
                Some(Ok(None)) => return Status::unavailable("the peer ended the stream"),
                Some(Err(status)) => return status,
                None => return Status::unavailable("the peer is silent"),
            };

            for message in PeerMessage::all_in(batch) {
                let is_of_peer = message.head().is_some_and(|head| head.from == self.peer.0);
                if is_of_peer && !self.lanes.peer(message).await {
                    return Status::unavailable("this node has stopped");
                }
            }
        }
    }

    /// Logs why the stream ended. An error that an operator has to correct is logged once, until it changes; a peer that is down
    /// is logged soon, then rarely.
    fn tell(&self, why: &Status, last_logged: &mut String, away: &mut ProblemLog) {
        let text = describe(why);
        let wrong = matches!(why.code(), tonic::Code::FailedPrecondition | tonic::Code::InvalidArgument);

        if wrong && *last_logged != text {
            tracing::warn!(peer = %self.peer, address = %self.address, %text, "a peer refuses this node");
        } else if !wrong && let Some(so_long) = away.is_so(Instant::now()) {
            let for_s = so_long.as_secs();
            tracing::warn!(peer = %self.peer, address = %self.address, %text, for_s, "a peer is away");
        } else {
            tracing::debug!(peer = %self.peer, address = %self.address, %text, "no stream to a peer");
        }
        *last_logged = text;
    }
}
