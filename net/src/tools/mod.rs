//! What the command line does by itself, without being a master, an executor or a worker.

#[cfg(not(madsim))]
#[doc(hidden)]
pub mod certificates;
pub(crate) mod floor;
#[doc(hidden)]
pub mod import;
#[cfg(not(madsim))]
pub mod ports;
