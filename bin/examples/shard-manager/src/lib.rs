//! A shard manager: it spreads shards over the servers that send heartbeats, and never lets two serve the same shard.
//!
//! A shard is handed over only when its owner has released it, or when the owner's lease has ended. Each grant has a
//! higher epoch than the one before, so that storage can reject the late writes of a former owner.
//!
//! This is an example to copy from. It is not part of Quorate's API.

use quorate_application::{Application, Event, Record, Transaction, View};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// How long the masters wait for a server's next heartbeat.
pub const LEASE: Duration = Duration::from_secs(2);
/// How long a server may serve after it has sent a heartbeat. The difference covers clock drift.
pub const SERVING_TIME: Duration = Duration::from_millis(1_600);
/// The most shards. Every change looks at all of them.
pub const MAX_SHARDS: u32 = 4_096;

/// What operators and servers ask for.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Raises the number of shards.
    Grow(u32),
    /// The server with this name is alive. Each process must have a name of its own.
    Heartbeat(String),
    /// The owner no longer serves a shard.
    Release(Grant),
}

/// The right to serve a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The shard's number.
    pub shard: u32,
    /// The fencing token.
    pub epoch: u64,
}

/// The reply to a heartbeat. It replaces all earlier orders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    /// Serve these, for [`SERVING_TIME`].
    pub serve: Vec<Grant>,
    /// Stop serving these, and then send [`Command::Release`].
    pub release: Vec<Grant>,
}

/// Why a request is declined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rejection {
    /// The number of shards can only grow, and only up to [`MAX_SHARDS`].
    InvalidCount,
    /// There is no such shard.
    UnknownShard,
    /// The grant has ended already.
    StaleEpoch,
}

/// The state of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The server that may be serving it.
    pub owner: Option<String>,
    /// The epoch of its latest grant.
    pub epoch: u64,
    /// The owner has been told to release it.
    pub is_moving: bool,
}

impl Record for Shard {
    const TABLE: &str = "shards";
    type Key = u32;
}

/// A server that has a lease.
#[derive(Debug, Serialize, Deserialize)]
pub struct Server {}

impl Record for Server {
    const TABLE: &str = "servers";
    type Key = String;
}

/// The application.
#[derive(Debug)]
pub struct ShardManager;

type State<'a> = Transaction<'a, ShardManager>;

impl Application for ShardManager {
    const NAME: &str = "shard-manager";
    type Command = Command;
    type Reply = Orders;
    type Query = u32;
    type Answer = Shard;
    type Rejection = Rejection;
    type Timer = ();

    fn apply(state: &mut State<'_>, command: Command) -> Result<Orders, Rejection> {
        match command {
            Command::Grow(count) => grow(state, count)?,
            Command::Release(grant) => release(state, grant)?,
            Command::Heartbeat(server) => return Ok(heartbeat(state, &server)),
        }
        Ok(Orders::default())
    }

    fn query(state: &View<'_>, shard: u32) -> Result<Shard, Rejection> {
        state.get(&shard).ok_or(Rejection::UnknownShard)
    }

    fn on_event(state: &mut State<'_>, event: Event<()>) {
        match event {
            Event::LeaseExpired(server) => remove(state, &server),
            // The old cluster may have granted higher epochs, and to other servers, whose leases must run out first.
            Event::Restored => {
                state.put(&(), &Frozen {});
                state.set_timer(&(), LEASE);
                for (number, shard) in Vec::from_iter(state.iter::<Shard>()) {
                    state.put(&number, &Shard { epoch: shard.epoch, ..Shard::default() });
                }
            }
            Event::Timer(()) => {
                state.delete::<Frozen>(&());
                rebalance(state);
            }
            _ => {}
        }
    }
}

/// Exists while no shard may be granted.
#[derive(Serialize, Deserialize)]
struct Frozen {}

impl Record for Frozen {
    const TABLE: &str = "frozen";
    type Key = ();
}

fn grow(state: &mut State<'_>, count: u32) -> Result<(), Rejection> {
    let present = state.iter::<Shard>().count() as u32;
    if !(present..=MAX_SHARDS).contains(&count) {
        return Err(Rejection::InvalidCount);
    }

    for number in present..count {
        state.put(&number, &Shard::default());
    }
    rebalance(state);
    Ok(())
}

fn heartbeat(state: &mut State<'_>, server: &str) -> Orders {
    state.renew_lease(server, LEASE);
    if state.get::<Server>(server).is_none() {
        state.put(server, &Server {});
        rebalance(state);
    }

    let mut orders = Orders::default();
    for (number, shard) in owned_by(state, server) {
        let list = if shard.is_moving { &mut orders.release } else { &mut orders.serve };
        list.push(Grant { shard: number, epoch: shard.epoch });
    }
    orders
}

fn release(state: &mut State<'_>, Grant { shard: number, epoch }: Grant) -> Result<(), Rejection> {
    let shard = state.get::<Shard>(&number).ok_or(Rejection::UnknownShard)?;
    if shard.epoch != epoch || shard.owner.is_none() {
        return Err(Rejection::StaleEpoch);
    }

    state.put(&number, &Shard { epoch, ..Shard::default() });
    rebalance(state);
    Ok(())
}

fn remove(state: &mut State<'_>, server: &str) {
    state.delete::<Server>(server);
    for (number, shard) in owned_by(state, server) {
        state.put(&number, &Shard { epoch: shard.epoch, ..Shard::default() });
    }
    rebalance(state);
}

fn owned_by(state: &View<'_>, server: &str) -> Vec<(u32, Shard)> {
    state.iter::<Shard>().filter(|(_, shard)| shard.owner.as_deref() == Some(server)).collect()
}

/// Grants each free shard to the server that has the fewest, and asks servers that have too many to release some.
fn rebalance(state: &mut State<'_>) {
    let mut loads = BTreeMap::from_iter(state.iter::<Server>().map(|(name, _)| (name, 0)));
    if loads.is_empty() || state.get::<Frozen>(&()).is_some() {
        return;
    }

    let shards = Vec::from_iter(state.iter::<Shard>());
    let fair_share = shards.len().div_ceil(loads.len());

    for (number, shard) in shards.iter().filter(|(_, shard)| !shard.is_moving) {
        let Some(load) = shard.owner.as_ref().and_then(|owner| loads.get_mut(owner)) else { continue };
        if *load < fair_share {
            *load += 1;
        } else {
            state.put(number, &Shard { is_moving: true, ..shard.clone() });
        }
    }

    for (number, _) in shards.iter().filter(|(_, shard)| shard.owner.is_none()) {
        let Some((server, load)) = loads.iter_mut().min_by_key(|(_, load)| **load) else { return };
        *load += 1;
        state.put(number, &Shard { owner: Some(server.clone()), epoch: state.index(), is_moving: false });
    }
}
