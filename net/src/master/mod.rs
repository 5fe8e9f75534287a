//! A master: the runtime around [`quorate_core::Node`]. Each group of modules below uses only the groups after it.

// Puts a master together, and keeps it among its peers in Kubernetes.
pub mod kubernetes;
pub mod server;

// Other homes of its state: an etcd that stores it, or one that it is taken from.
pub mod metastore;
#[doc(hidden)]
pub mod takeover;

// What callers reach at its ports.
mod dashboard;
pub(crate) mod services;

// The loop around the node.
pub(crate) mod driver;

// What the loop sends to.
mod peers;
pub mod tape;

// What the loop has in common with the tasks around it.
mod clock;
mod lanes;
mod messages;
mod quotas;
mod view;
mod work;

// Who a caller is.
pub mod passwords;
mod security;
pub mod tokens;
