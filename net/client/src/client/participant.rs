//! A proxy, writer or query node that is registered: drives a [`Ticker`] in the background.

use super::{Client, ClientError};
use crate::{
    clock::time,
    limits::TICK_PERIOD,
    rt::{self, Duration, Tasks, lock},
};
use quorate_base::{
    ticker::{Hold, Ticker},
    types::Time,
};
use quorate_proto::{message, v1 as pb, v2};
use std::sync::{Arc, Mutex};

/// A registered process of a vector database. It sends its ticks until it [leaves](Self::leave) or is dropped; a dropped one
/// holds its barrier until its lease has ended.
#[derive(Debug)]
pub struct Participant {
    client: Client,
    id: u64,
    shared: Arc<Mutex<Shared>>,
    _ticks: Tasks,
}

#[derive(Debug)]
struct Shared {
    ticker: Ticker,
    /// Why the cluster takes no more ticks.
    refused: Option<ClientError>,
}

/// Releases a hold on the tick when it is dropped, so also if the caller cancels its write.
struct Holding<'a>(&'a Mutex<Shared>, Hold);

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        lock(self.0).ticker.release(self.1);
    }
}

impl Client {
    /// Registers this process as a proxy, or as a writer or a query node that chooses its work by itself. One that is to be given
    /// its work is a [`Writer`](super::Writer) or a [`QueryNode`](super::QueryNode).
    ///
    /// ```no_run
    /// # async fn append(_: u64) {}
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::api::{ParticipantRole, RegisterParticipantRequest};
    ///
    /// let (role, name) = (ParticipantRole::Proxy.into(), "proxy-1".into());
    /// let proxy = client.participate(RegisterParticipantRequest { role, name, ..Default::default() }).await?;
    /// proxy.write(|timestamp| append(timestamp)).await?;
    /// proxy.leave().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn participate(
        &self,
        request: pb::RegisterParticipantRequest,
    ) -> Result<Participant, ClientError> {
        let sent = time();
        Ok(self.start_ticks(&self.call(request).await?, sent))
    }

    /// Joins as a proxy, whatever the role in `request`. A proxy that names its `collections` holds back only their ticks,
    /// and must not write to any other collection.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::{message, v2};
    ///
    /// let request = message!(v2::JoinRequest { name: "proxy-1".into(), collections: vec!["photos".into()] });
    /// let proxy = client.join_as_proxy(request).await?;
    /// # proxy.leave().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ClientError`]. `collections` needs feature level 11.
    pub async fn join_as_proxy(&self, mut request: v2::JoinRequest) -> Result<Participant, ClientError> {
        request.set_role(pb::ParticipantRole::Proxy);
        let sent = time();
        Ok(self.start_ticks(&self.call_v2(request).await?, sent))
    }

    fn start_ticks(&self, registered: &pb::Participant, sent: Time) -> Participant {
        let shared = Arc::new(Mutex::new(Shared { ticker: Ticker::new(registered, sent), refused: None }));
        let mut ticks = Tasks::default();
        ticks.spawn(send_ticks(self.clone(), registered.role(), Arc::clone(&shared)));
        Participant { client: self.clone(), id: registered.id, shared, _ticks: ticks }
    }
}

/// The task that sends a tick in each period, until the cluster refuses one for good.
async fn send_ticks(client: Client, role: pb::ParticipantRole, shared: Arc<Mutex<Shared>>) {
    let mut period = TICK_PERIOD;
    loop {
        let request = lock(&shared).ticker.request();
        let sent = time();
        match send_tick(&client, role, request).await {
            Ok((reply, next)) => {
                lock(&shared).ticker.acknowledged(&reply, sent);
                period = next;
            }
            // A participant stays registered while the masters are away.
            Err(error) if error.retryable() => {}
            Err(error) => {
                lock(&shared).refused = Some(error);
                return;
            }
        }

        rt::sleep(period.saturating_sub(time().since(sent))).await;
    }
}

/// Sends one tick, and returns its reply with the period until the next. Only that of a writer needs an entry of the log.
async fn send_tick(
    client: &Client,
    role: pb::ParticipantRole,
    request: pb::TickRequest,
) -> Result<(pb::TickReply, Duration), ClientError> {
    if role == pb::ParticipantRole::Writer {
        return Ok((client.call(request).await?, TICK_PERIOD));
    }

    let beat =
        message!(v2::ParticipantHeartbeatRequest { participant: request.participant, tick: request.tick });
    let reply = client.call_v2(beat).await?;
    let tick = pb::TickReply { proxies_tick: reply.proxies_tick, writers_tick: 0, now: reply.now };
    Ok((tick, Duration::from_millis(reply.interval_ms)))
}

impl Participant {
    /// The participant's id in the cluster.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Checks that the participant holds its lease.
    ///
    /// # Errors
    /// `Unavailable`: no tick was acknowledged for a whole lease; the next one may be. `NotFound`: the participant was removed,
    /// and must register again.
    pub fn check(&self) -> Result<(), ClientError> {
        let shared = lock(&self.shared);
        match &shared.refused {
            Some(error) => Err(error.clone()),
            None if shared.ticker.is_leased(time()) => Ok(()),
            None => Err(ClientError::Refused {
                code: pb::RefusalCode::Unavailable,
                message: format!("participant {}: no tick was acknowledged within its lease", self.id),
            }),
        }
    }

    /// For a proxy: gets a timestamp, and keeps the proxies' tick from passing it until `write` has ended. Any number of writes
    /// may run at the same time. A write whose future is dropped holds the tick no longer: if its rows still reach the log,
    /// writers may discard them.
    ///
    /// # Errors
    /// As [`check`](Self::check), and then `write` was not called. [`ClientError::Deadline`]: no timestamp came, or the lease ran
    /// out during `write`, so that writers may have passed its rows: do not acknowledge them.
    pub async fn write<F: Future>(&self, write: impl FnOnce(u64) -> F) -> Result<F::Output, ClientError> {
        let _holding = Holding(&self.shared, lock(&self.shared).ticker.hold());
        let timestamp = self.client.timestamp().await?;
        self.check()?;

        let written = write(timestamp).await;
        self.check().map(|()| written).map_err(|lost| ClientError::Deadline { last: lost.to_string() })
    }

    /// For a writer: reports that it has read all its channels up to this tick of the proxies.
    pub fn has_read(&self, tick: u64) {
        lock(&self.shared).ticker.reach(tick);
    }

    /// Ends the registration, so that the participant's barrier goes on at once.
    ///
    /// # Errors
    /// See [`ClientError`]. The participant is then removed when its lease ends.
    pub async fn leave(self) -> Result<(), ClientError> {
        self.client
            .call(pb::RemoveParticipantRequest { request_id: None, id: self.id, stopped: true })
            .await?;
        Ok(())
    }
}
