//! The orders that only real guards take. Like the messages of `launch::protocol`, none may change.

pub(crate) use crate::executor::agent::launch::protocol::{Mode, Report, Terms};
use crate::executor::agent::machine::Order;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};
use std::{ffi::OsString, time::Duration};

/// What a guard needs to know to survive.
#[derive(Serialize, Deserialize)]
pub(in crate::executor::agent) struct SurvivalTerms {
    pub(in crate::executor::agent) directory: OsString,
    /// Whether the end of the task is a result, which must not be computed again.
    pub(in crate::executor::agent) keeps_result: bool,
    /// How long the task has to stop after an orphan has got SIGTERM.
    pub(in crate::executor::agent) stop_timeout: Duration,
}

/// Tells a guard the first process of its container. It is written among the orders, and has their size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Adoption(pub(crate) Pid);

impl Adoption {
    pub(crate) fn encode(self) -> [u8; Order::BYTES] {
        let mut bytes = [b'A'; Order::BYTES];
        bytes[1..].copy_from_slice(&i64::from(self.0.as_raw_nonzero().get()).to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: [u8; Order::BYTES]) -> Option<Self> {
        let [b'A', value @ ..] = bytes else { return None };
        Pid::from_raw(u64::from_le_bytes(value).try_into().ok()?).map(Self)
    }
}

/// Tells a guard whether to outlive its executor. It is written among the orders, as one with the length of what follows.
/// Guards of earlier releases would take it for an order to kill.
pub(in crate::executor::agent) enum Survive {
    /// With the deposit for the next executor. The guard confirms it by reporting its start again.
    Begin(SurvivalTerms, Vec<u8>),
    /// The task is being stopped by other means than an order.
    Cancel,
}

impl Survive {
    pub(in crate::executor::agent) fn encode(&self) -> Vec<u8> {
        let payload = match self {
            Self::Begin(terms, deposit) => {
                [&serde_json::to_vec(terms).expect("terms are plain data")[..], b"\n", deposit].concat()
            }
            Self::Cancel => Vec::new(),
        };
        [&b"S"[..], &(payload.len() as u64).to_le_bytes(), &payload].concat()
    }

    /// How many bytes follow the order, if it is of this kind.
    pub(super) fn payload_bytes(order: [u8; Order::BYTES]) -> Option<usize> {
        let [b'S', length @ ..] = order else { return None };
        u64::from_le_bytes(length).try_into().ok()
    }

    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        if payload.is_empty() {
            return Some(Self::Cancel);
        }
        let (terms, rest) = payload.split_at(payload.iter().position(|byte| *byte == b'\n')?);
        Some(Self::Begin(serde_json::from_slice(terms).ok()?, rest[1..].to_vec()))
    }
}

impl Mode {
    pub(super) const fn is_transparent(self) -> bool {
        matches!(self, Self::Transparent(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::Time;

    #[test]
    fn an_adoption_is_decoded_as_it_was_encoded() {
        let adoption = Adoption(rustix::process::getpid());
        assert_eq!(Adoption::decode(adoption.encode()), Some(adoption));
        assert_eq!(Adoption::decode(Order::Deadline(Time(7)).encode()), None);
    }
}
