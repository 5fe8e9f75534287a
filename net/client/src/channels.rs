//! The cache of connections.

use crate::{
    dial::{Channel, Connection, Credentials},
    limits::CHANNELS,
    rt::{Duration, Instant, lock},
};
use std::{collections::BTreeMap, fmt, sync::Mutex};

/// Connections by address, opened at first use. When there are too many, the least recently used one is dropped.
pub struct Channels {
    connect: Duration,
    /// See [`keeping_handshakes`](Self::keeping_handshakes).
    handshake: Duration,
    pub(crate) credentials: Credentials,
    cached: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    /// Counts the look-ups, as a clock for "least recently used".
    uses: u64,
    by_address: BTreeMap<String, Entry>,
}

#[derive(Clone)]
struct Entry {
    channel: Channel,
    /// Distinguishes it from earlier and later connections to the same address.
    id: u64,
    /// Until when it is kept without an answer. The first answer ends that period.
    handshake_deadline: Instant,
    /// See [`Channels::note_delay`].
    late_since: Option<Instant>,
    /// The value of `uses` at its last look-up.
    used: u64,
}

/// The connection of a request stream, with the id of its entry in the cache.
pub(crate) struct StreamConnection {
    pub(crate) channel: Connection,
    pub(crate) id: u64,
}

impl fmt::Debug for Channels {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Channels").field("connect", &self.connect).finish_non_exhaustive()
    }
}

impl Channels {
    /// `connect`: how long opening a connection may take.
    pub fn new(connect: Duration, credentials: Credentials) -> Self {
        Self { connect, handshake: Duration::ZERO, credentials, cached: Mutex::default() }
    }

    /// Gives a server this long to answer on a new connection [for a request stream](Self::for_stream).
    ///
    /// After a failover, many clients connect at once, and their handshakes queue up. If each client replaced a late
    /// handshake with a new one, the queue would never drain.
    pub(crate) const fn keeping_handshakes(mut self, limit: Duration) -> Self {
        self.handshake = limit;
        self
    }

    /// The connection to `host:port`. Fails if the address is not valid.
    pub fn get(&self, address: &str) -> Result<Connection, String> {
        self.channel(address).map(|channel| self.credentials.connection(channel))
    }

    /// Like [`get`](Self::get), but calls on the channel carry no login.
    pub fn channel(&self, address: &str) -> Result<Channel, String> {
        self.entry(address, Duration::ZERO).map(|entry| entry.channel)
    }

    /// The connection for a request stream. Only a stream can wait for a slow handshake without delaying its callers.
    pub(crate) fn for_stream(&self, address: &str) -> Result<StreamConnection, String> {
        let Entry { channel, id, .. } = self.entry(address, self.handshake)?;
        Ok(StreamConnection { channel: self.credentials.connection(channel), id })
    }

    fn entry(&self, address: &str, handshake: Duration) -> Result<Entry, String> {
        let mut cached = lock(&self.cached);
        cached.uses += 1;
        let uses = cached.uses;

        if let Some(entry) = cached.by_address.get_mut(address) {
            entry.used = uses;
            return Ok(entry.clone());
        }

        let channel = self.credentials.patient_channel(address, self.connect, handshake)?;
        if cached.by_address.len() >= CHANNELS {
            let oldest = cached.by_address.iter().min_by_key(|(_, entry)| entry.used);
            if let Some(oldest) = oldest.map(|(address, _)| address.clone()) {
                cached.by_address.remove(&oldest);
            }
        }

        let handshake_deadline = Instant::now() + handshake;
        let entry = Entry { channel, id: uses, handshake_deadline, late_since: None, used: uses };
        cached.by_address.insert(address.to_owned(), entry.clone());
        Ok(entry)
    }

    /// The addresses of all cached connections.
    pub(crate) fn addresses(&self) -> Vec<String> {
        lock(&self.cached).by_address.keys().cloned().collect()
    }

    /// Whether the connection to this address is new, and its server still has time to answer.
    pub(crate) fn is_in_handshake(&self, address: &str) -> bool {
        lock(&self.cached)
            .by_address
            .get(address)
            .is_some_and(|entry| Instant::now() < entry.handshake_deadline)
    }

    /// Records that the server at this address is late. Returns how long ago it first was late without answering since.
    pub(crate) fn note_delay(&self, address: &str, answered_at: Option<Instant>) -> Option<Duration> {
        let mut cached = lock(&self.cached);
        let late_since = &mut cached.by_address.get_mut(address)?.late_since;

        late_since.take_if(|since| answered_at > Some(*since));
        Some(late_since.get_or_insert_with(Instant::now).elapsed())
    }

    /// Records that the server has answered on this connection.
    pub(crate) fn note_answer(&self, address: &str, id: u64) {
        if let Some(entry) = lock(&self.cached).by_address.get_mut(address).filter(|entry| entry.id == id) {
            entry.handshake_deadline = Instant::now();
        }
    }

    /// Whether a connection to this address is cached.
    pub fn contains(&self, address: &str) -> bool {
        lock(&self.cached).by_address.contains_key(address)
    }

    /// Drops a connection that does not answer, so that the next use opens another.
    pub fn forget(&self, address: &str) {
        lock(&self.cached).by_address.remove(address);
    }

    /// Like [`forget`](Self::forget), but keeps a connection that has already replaced this one.
    pub(crate) fn forget_connection(&self, address: &str, id: u64) {
        let mut cached = lock(&self.cached);
        if cached.by_address.get(address).is_some_and(|entry| entry.id == id) {
            cached.by_address.remove(address);
        }
    }
}
