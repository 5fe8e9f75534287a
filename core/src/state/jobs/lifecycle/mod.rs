//! The single steps in the life of a job and its tasks. The controller, placement and the fleet decide when to take them.

pub(crate) mod adoption;
pub(crate) mod holdovers;
pub(crate) mod job;
pub(crate) mod ports;
pub(crate) mod progress;
pub(crate) mod readiness;
pub(crate) mod reservations;
pub(crate) mod resources;
pub(crate) mod task;
pub(crate) mod versions;
pub(crate) mod volumes;
