//! The state machines of segments, of their replicas on query nodes, and of their routes.
//!
//! Each has one pure function, `transition`, from a state and an event to the next state and an effect.
//! `docs/internals/state-machines.md` has the diagrams, and explains how to add an event.

pub(crate) mod replica;
pub(crate) mod route;
pub(crate) mod segment;
#[cfg(test)]
mod tests;
