//! Persistent maps and sets that all share one instance of `imbl`'s tree, because their keys and values are boxed.
//!
//! Every `OrdMap` or `OrdSet` with its own types compiles that tree again, and these copies would be half of the core's code. So
//! a table is a [`BoxedMap`] or a [`BoxedSet`] by default. These behave like `imbl`'s types, and a clone takes constant time, but
//! each key and each value costs an allocation. Use `imbl` directly for a table that changes with every request, heartbeat or
//! task, or that has an entry for every key or segment.

mod map;
mod set;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use map::BoxedMap;
pub(crate) use set::BoxedSet;
pub(crate) use tree::{Key, Value};
