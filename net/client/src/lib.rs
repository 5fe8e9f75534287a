//! The client library of Quorate. It needs tokio, and nothing of Quorate's server.
//!
//! ```no_run
//! # async fn example() -> Result<(), quorate_client::ClientError> {
//! let client = quorate_client::Client::connect(["127.0.0.1:7701"], None).await?;
//! client.put("color", "green").await?;
//! let color = client.get("color").await?.item.map(|item| item.value);
//! assert_eq!(color.as_deref(), Some(&b"green"[..]));
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Client`] finds a master that answers, and retries until the deadline in its [`ClientOptions`]; a change is applied at most
//! once even so. Common requests have a method, such as [`Client::submit_job`] and [`Client::watch_job`]; [`Client::call`] takes any
//! request of [`api`].
//!
//! [`client::Writer`] and [`client::QueryNode`] run the processes of a vector database from a few callbacks.
//!
//! The feature `tls` adds the module `tls`, for clusters whose ports have certificates.
//!
//! `quorate-net` re-exports this crate. Log lines have their targets below `quorate_net`, so that one filter selects those of both.
//! Hidden items are for `quorate-net` alone, and may change in any release.

pub mod client;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod dial;
pub mod errors;
pub mod limits;
pub mod rt;
#[cfg(madsim)]
#[doc(hidden)]
pub mod simulated;
#[cfg(all(feature = "tls", any(not(madsim), feature = "simulated-tls")))]
pub mod tls;

mod channels;
mod released;
#[cfg(any(not(feature = "tls"), all(madsim, not(feature = "simulated-tls"))))]
#[doc(hidden)]
#[path = "without_tls.rs"]
pub mod tls;

#[doc(hidden)]
pub use channels::Channels;
#[doc(inline)]
pub use client::{Client, ClientError, ClientOptions, ClientStream, Expected};
#[doc(inline)]
pub use dial::{Connection, Credentials, Login};
#[doc(inline)]
pub use quorate_base::routes::Routes;
#[doc(inline)]
pub use quorate_proto::calls::{Call, CallV2};
/// The messages of etcd's API: ranges, transactions, watches and leases.
#[doc(inline)]
pub use quorate_proto::etcd;
/// The messages of Quorate's own requests and replies.
#[doc(inline)]
pub use quorate_proto::v1 as api;
/// The messages of `quorate.v2`, which can grow, and the macro that makes them.
#[doc(inline)]
pub use quorate_proto::{message, v2};

// A former name.
#[doc(no_inline)]
pub use quorate_proto::calls::AddedCall;
