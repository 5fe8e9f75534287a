//! The cache of connections.

use crate::{
    dial::{Channel, Connection, Credentials},
    limits::CHANNELS,
    rt::{Duration, lock},
};
use std::{collections::BTreeMap, fmt, sync::Mutex};

/// Connections by address, opened at first use. When there are too many, the least recently used one is dropped.
pub struct Channels {
    connect: Duration,
    pub(crate) credentials: Credentials,
    cached: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    /// Counts the look-ups, as a clock for "least recently used".
    uses: u64,
    /// Each connection, with the value of `uses` at its last look-up.
    by_address: BTreeMap<String, (Channel, u64)>,
}

impl fmt::Debug for Channels {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Channels").field("connect", &self.connect).finish_non_exhaustive()
    }
}

impl Channels {
    /// `connect`: how long opening a connection may take.
    pub fn new(connect: Duration, credentials: Credentials) -> Self {
        Self { connect, credentials, cached: Mutex::default() }
    }

    /// The connection to `host:port`. Fails if the address is not valid.
    pub fn get(&self, address: &str) -> Result<Connection, String> {
        self.channel(address).map(|channel| self.credentials.connection(channel))
    }

    /// Like [`get`](Self::get), but calls on the channel carry no login.
    pub fn channel(&self, address: &str) -> Result<Channel, String> {
        let mut cached = lock(&self.cached);
        cached.uses += 1;
        let uses = cached.uses;

        if let Some((channel, used)) = cached.by_address.get_mut(address) {
            *used = uses;
            return Ok(channel.clone());
        }

        let channel = self.credentials.channel(address, self.connect)?;
        if cached.by_address.len() >= CHANNELS {
            let oldest = cached.by_address.iter().min_by_key(|(_, (_, used))| *used);
            if let Some(oldest) = oldest.map(|(address, _)| address.clone()) {
                cached.by_address.remove(&oldest);
            }
        }

        cached.by_address.insert(address.to_owned(), (channel.clone(), uses));
        Ok(channel)
    }

    /// Whether a connection to this address is cached.
    pub fn contains(&self, address: &str) -> bool {
        lock(&self.cached).by_address.contains_key(address)
    }

    /// Drops a connection that does not answer, so that the next use opens another.
    pub fn forget(&self, address: &str) {
        lock(&self.cached).by_address.remove(address);
    }
}
