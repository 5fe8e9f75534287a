//! The paths at the root of the crate under which releases have offered what now lies in the folder of a program.
//!
//! They are the only public paths of these items, so the folders can change again. Code of this crate names the folders.

pub use crate::{
    executor::{agent, engine},
    master::{
        driver::{AUDIT, Change, Identity, LoadError, LogWriter, NodeHandle, SnapshotFiles},
        kubernetes, metastore, passwords, server,
        services::{ETCD_VERSION, Etcd, address_of_url, is_ready, unknown_address},
        tape, tokens,
    },
    shared::{limits, rt},
};

#[cfg(not(madsim))]
pub use crate::tools::ports;

#[cfg(not(madsim))]
#[doc(hidden)]
pub use crate::tools::certificates;
#[doc(hidden)]
pub use crate::{master::takeover, tools::import};

// Documented in `server`.
#[doc(hidden)]
pub use crate::master::server::{
    NodeParts, RunningNode, SCRUB_PAUSE, SCRUB_RATE, ScrubOptions, ServerError, scrub_round, start_node,
};
#[cfg(not(madsim))]
#[doc(hidden)]
pub use crate::master::server::{ServerConfig, run_server, start_server};
