//! Simulated clients, and the applications that they run against the cluster.
//!
//! A [`client`] sends one request at a time. [`requests`] builds the requests for a plan's operations, and
//! [`actions`] builds those for its actions. The other modules each exercise one part of the API:
//!
//! | Module | Workload |
//! |---|---|
//! | [`jobs`] | Services, batch jobs, schedules and custom job types. |
//! | [`variations`] | Any request about the jobs that exist, with values from the schema. |
//! | [`website`] | A service that must stay available in a cluster with no spare capacity. |
//! | [`etcd_client`] | Keys, transactions, leases and locks of the etcd API. |
//! | [`election`] | Candidates that use the leader election library. |
//! | [`segments`] | Proxies and writers that fill segments with rows. |
//! | [`vector_store`] | A small vector database, with compaction and queries. |
//! | [`migration`] | Database migration workers and their operator. |
//! | [`application`] | A hosted state machine with timers, leases and two versions. |
//! | [`users`] | Changes to users, roles and permissions. |
//! | [`rare_requests`], [`invalid_requests`] | Requests that no other workload sends. |
//!
//! A workload checks the invariants that depend on its private state. The others are in [`crate::oracle`].

pub(crate) mod actions;
pub(crate) mod application;
pub mod client;
pub(crate) mod election;
mod enrollment;
pub(crate) mod etcd_client;
pub mod invalid_requests;
pub(crate) mod jobs;
pub(crate) mod migration;
pub(crate) mod rare_requests;
mod releases;
pub mod requests;
pub mod segments;
pub(crate) mod stateful_jobs;
pub(crate) mod users;
pub(crate) mod variations;
pub(crate) mod vector_store;
pub(crate) mod website;
