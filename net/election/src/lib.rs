//! Leadership for any program, on Quorate or on etcd 3.4 and later. It needs tokio, and nothing of Quorate's server.
//!
//! ```no_run
//! use quorate_election::{Config, Election, Etcd, Member, etcd::{PutRequest, TxnRequest}};
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let etcd = Etcd::connect(["127.0.0.1:2379"])?;
//! let mut election = Election::join(etcd, Config::new("scheduler", Member::new("one", "10.0.0.7:80")))?;
//! let leadership = election.elected().await;
//! leadership.guarded(TxnRequest::of(PutRequest::of("plan", "mine"))).await?;
//! drop(leadership);
//! election.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Leadership`] is the right to work: stop when [`Leadership::ending`] resolves, and drop it then. [`Election::run`] does
//! that with [`Callbacks`], each time the member is elected. A member that only asks [`Election::leader`] never campaigns.
//!
//! Every decision is made by [`quorate_election_core`]; this crate carries its requests.

mod client;
#[cfg(not(madsim))]
mod clock;
mod driver;
mod election;
mod embedded;
mod login;
mod members;
mod reign;
mod view;

pub use client::Etcd;
pub use election::{Callbacks, Election};
pub use embedded::Embedded;
pub use quorate_election_core::{
    Config, Error, Holder, Leader, LeadershipChecker, Member, NoPreference, NoPreference as Anybody,
    Preferred,
};
/// The messages of etcd's API.
pub use quorate_proto::etcd;
pub use reign::{Leadership, Leadership as Reign, WriteError};
// For the calls of `Etcd::read`.
#[doc(hidden)]
pub use {
    client::{held_open, words},
    login::{Connection, Token},
};

#[cfg(not(madsim))]
use clock::now;
#[cfg(madsim)]
use quorate_client::clock::time as now;
#[cfg(madsim)]
use quorate_client::dial::Channel;
#[cfg(not(madsim))]
use tonic::transport::Channel;
