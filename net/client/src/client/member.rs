//! What writers and query nodes share: they send heartbeats in the background, and join again after a removal.

use super::{Client, ClientError};
use crate::{
    limits::{MEMBER_PAUSE, MEMBER_RETRY, TICK_PERIOD},
    rt::{self, AsyncMutex, Duration, Instant, Notify, Tasks, lock, select},
};
use futures::FutureExt as _;
use quorate_proto::{message, v1 as pb, v2};
use std::{
    error::Error,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex},
};

pub(super) const LOG: &str = "quorate_net::client::member";

/// What the callbacks of writers and query nodes return.
pub(super) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Why a writer or query node has rejected a read. The reader should refresh its routes and retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct NotServed(pub(super) String);

/// The part of the protocol that depends on the role. No method waits for a callback.
pub(super) trait Duties: Send + 'static {
    fn progress(&self) -> Vec<v2::ChannelProgress> {
        Vec::new()
    }

    /// Acts on the response to a heartbeat.
    fn follow(
        &mut self,
        joined: &pb::Participant,
        reply: v2::ParticipantHeartbeatReply,
    ) -> impl Future<Output = ()> + Send;

    /// Resolves when the next heartbeat should be sent early.
    fn news(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Stops serving, because the registration has ended.
    fn discard(&mut self);
}

#[derive(Debug)]
pub(super) struct Member {
    shared: Arc<Shared>,
    heartbeats: AsyncMutex<Tasks>,
}

#[derive(Debug)]
struct Shared {
    client: Client,
    /// The latest id, and the outcome of the latest heartbeat or attempt to join.
    status: Mutex<(u64, Result<(), ClientError>)>,
    leaving: Notify,
}

impl Member {
    pub(super) async fn join(
        client: &Client,
        request: v2::JoinRequest,
        duties: impl Duties,
    ) -> Result<Self, ClientError> {
        let joined = client.call_v2(request.clone()).await?;
        let status = Mutex::new((joined.id, Ok(())));
        let shared = Arc::new(Shared { client: client.clone(), status, leaving: Notify::new() });

        let mut heartbeats = Tasks::default();
        let own = Arc::clone(&shared);
        heartbeats.spawn(async move {
            select! {
                biased;
                () = own.leaving.notified() => {}
                () = own.serve(request, joined, duties) => {}
            }
        });
        Ok(Self { shared, heartbeats: AsyncMutex::new(heartbeats) })
    }

    pub(super) fn id(&self) -> u64 {
        lock(&self.shared.status).0
    }

    pub(super) fn check(&self) -> Result<(), ClientError> {
        lock(&self.shared.status).1.clone()
    }

    pub(super) async fn leave(&self) -> Result<(), ClientError> {
        // The heartbeats end first, or they would join again.
        self.shared.leaving.notify_one();
        self.heartbeats.lock().await.join().await;

        let id = self.id();
        let message = format!("participant {id} has left");
        lock(&self.shared.status).1 = Err(ClientError::Refused { code: pb::RefusalCode::NotFound, message });

        let request = pb::RemoveParticipantRequest { request_id: None, id, stopped: true };
        match self.shared.client.call(request).await {
            Err(error) if !is_removal(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

impl Shared {
    async fn serve(
        &self,
        mut request: v2::JoinRequest,
        mut joined: pb::Participant,
        mut duties: impl Duties,
    ) {
        loop {
            self.send_heartbeats(&joined, &mut duties).await;
            duties.discard();

            // With the former id, the request cannot take the identity from a process that has replaced this one.
            if !request.identity.is_empty() {
                request.previous = joined.id;
            }
            joined = loop {
                match self.client.call_v2(request.clone()).await {
                    Ok(joined) => break joined,
                    Err(error) => self.note(error, "cannot join again"),
                }
                rt::sleep(MEMBER_RETRY).await;
            };
            *lock(&self.status) = (joined.id, Ok(()));
        }
    }

    /// Returns when the participant has been removed.
    async fn send_heartbeats(&self, joined: &pb::Participant, duties: &mut impl Duties) {
        loop {
            let sent = Instant::now();
            let channels = duties.progress();
            let beat =
                message!(v2::ParticipantHeartbeatRequest { participant: joined.id, channels: channels });

            match self.client.call_v2(beat).await {
                Ok(reply) => {
                    lock(&self.status).1 = Ok(());
                    let due = sent + Duration::from_millis(reply.interval_ms);
                    duties.follow(joined, reply).await;

                    select! {
                        biased;
                        () = rt::sleep_until(due) => {}
                        () = duties.news() => rt::sleep_until(sent + MEMBER_PAUSE).await,
                    }
                }
                Err(error) if is_removal(&error) => return self.note(error, "was removed"),
                // A participant stays registered while the masters are away.
                Err(error) => {
                    let pause = if error.retryable() { TICK_PERIOD } else { MEMBER_RETRY };
                    self.note(error, "has missed a heartbeat");
                    rt::sleep_until(sent + pause).await;
                }
            }
        }
    }

    fn note(&self, error: ClientError, what: &str) {
        let status = &mut *lock(&self.status);
        if status.1.as_ref() != Err(&error) {
            tracing::warn!(target: LOG, participant = status.0, %error, "a participant {what}");
        }
        status.1 = Err(error);
    }
}

fn is_removal(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code: pb::RefusalCode::NotFound, .. })
}

/// Runs a callback. A panic counts as a failure, or else its work would never be tried again.
pub(super) async fn guarded<T>(callback: impl Future<Output = Outcome<T>>) -> Result<T, String> {
    match AssertUnwindSafe(callback).catch_unwind().await {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => Err("the callback has panicked".to_owned()),
    }
}
