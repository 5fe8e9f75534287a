//! Features that say what clients ask for. They use few keys and names, so that their requests conflict.

pub(crate) mod application;
pub(crate) mod applied_jobs;
pub(crate) mod election;
pub(crate) mod etcd;
pub(crate) mod keys;
pub(crate) mod migration;
pub(crate) mod segments;
pub(crate) mod services;
pub(crate) mod submitted_jobs;
pub(crate) mod users;
pub(crate) mod website;
