//! Records that know more than their released messages have fields for.

use bytes::Bytes;
use core::ops::{Deref, DerefMut};
use quorate_proto::wire::Wire;

/// How a record becomes bytes, and bytes a record.
pub(crate) trait Coded: Sized {
    fn encoded(&self) -> Vec<u8>;
    fn decoded(bytes: &[u8]) -> Result<Self, String>;
}

impl<M: Wire> Coded for M {
    fn encoded(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    fn decoded(bytes: &[u8]) -> Result<Self, String> {
        Self::decode(Bytes::copy_from_slice(bytes)).map_err(|error| error.to_string())
    }
}

/// The typed facts about a released message. The `compat.rs` of their feature implements this, and no other code knows how the
/// message says them.
pub(crate) trait Facts<Released>: Sized {
    /// The facts that the message cannot say: a message with field numbers from 1000 up, or `()`. Its bytes follow those of the
    /// released message, whose readers skip them. An empty tail has none.
    type Tail: Wire + Default;

    /// Reads the facts from the fields in which earlier releases have encoded them.
    fn read(released: &Released) -> Self;

    /// The tail to store.
    fn tail(&self) -> Self::Tail {
        Self::Tail::default()
    }

    /// Adds what a stored tail says.
    fn with_tail(self, _: Self::Tail) -> Self {
        self
    }
}

/// A released message with its facts. It derefs to the message, which getters lend to other crates and clients read.
///
/// Only this type is a [`Record`](super::Record), not the message: so no put can lose the facts. `State::check` notices facts
/// that neither message nor tail has.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Stored<Released, F> {
    pub(crate) released: Released,
    pub(crate) facts: F,
}

impl<Released, F: Facts<Released>> From<Released> for Stored<Released, F> {
    fn from(released: Released) -> Self {
        Self { facts: F::read(&released), released }
    }
}

impl<Released, F> Deref for Stored<Released, F> {
    type Target = Released;

    fn deref(&self) -> &Released {
        &self.released
    }
}

impl<Released, F> DerefMut for Stored<Released, F> {
    fn deref_mut(&mut self) -> &mut Released {
        &mut self.released
    }
}

impl<Released: Wire, F: Facts<Released>> Coded for Stored<Released, F> {
    fn encoded(&self) -> Vec<u8> {
        let mut bytes = self.released.encoded();
        bytes.extend(self.facts.tail().encoded());
        bytes
    }

    fn decoded(bytes: &[u8]) -> Result<Self, String> {
        let released = Released::decoded(bytes)?;
        let facts = F::read(&released).with_tail(F::Tail::decoded(bytes)?);
        Ok(Self { released, facts })
    }
}
