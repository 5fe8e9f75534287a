//! What more than one program builds on. Nothing here knows a master, an executor or a worker.

pub mod issuing;
pub mod limits;
pub(crate) mod listener;
pub(crate) mod problem_log;
pub mod progress;
pub mod rt;
pub(crate) mod serving;
pub(crate) mod table_rules;
#[cfg(all(madsim, not(feature = "simulated-tls")))]
pub(crate) mod without_tls;
