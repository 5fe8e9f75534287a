//! The rules by which an attempt is started: its user, its variables, its volumes, its container's arguments, and the
//! messages of its guard. They make no system call, so the simulator runs them too.

pub(crate) mod arguments;
pub(crate) mod environment;
pub(crate) mod protocol;
#[cfg(madsim)]
pub(crate) mod simulated;
pub(crate) mod user_pool;
pub(crate) mod variables;
pub(crate) mod volumes;
