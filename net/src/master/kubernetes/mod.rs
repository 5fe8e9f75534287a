//! Keeps the members of a cluster equal to the pods of its StatefulSet. The pod with the ordinal 0 is node 1.

#[doc(hidden)]
pub mod scaling;
#[cfg(not(madsim))]
mod stateful_set;

#[doc(inline)]
pub use scaling::address_of;
#[cfg(not(madsim))]
pub use stateful_set::StatefulSet;
