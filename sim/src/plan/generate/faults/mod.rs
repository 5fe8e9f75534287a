//! Features that say what goes wrong. [`storms`] draw single faults of the [`kinds`] at random. The other modules add
//! faults that must come in a certain order, or together with certain requests, to have an effect.

pub(crate) mod disks;
pub(crate) mod executors;
pub(crate) mod hardware;
mod kinds;
pub(crate) mod leaders;
pub(crate) mod levels;
pub(crate) mod members;
pub(crate) mod reads;
pub(crate) mod recovery;
pub(crate) mod storms;

use crate::plan::{FaultKind, MessageKind, Way};

const LEADER_CUT_OFF: FaultKind = FaultKind::IsolateLeader { one_way: false, deaf: false };
const LEADER_MUTED: FaultKind = FaultKind::IsolateLeader { one_way: true, deaf: false };

const fn isolated(master: u8) -> FaultKind {
    FaultKind::Isolate { master, way: Way::Both }
}

const fn deaf(master: u8) -> FaultKind {
    FaultKind::Isolate { master, way: Way::In }
}

/// Messages of one kind are lost. Without receivers, all of them are.
fn lost(what: MessageKind, from: &[u8], to: &[u8]) -> FaultKind {
    FaultKind::Filter { from: from.to_vec(), to: to.to_vec(), what }
}

/// The master takes the rare branch of a fault point every time.
fn point(master: u8, name: &str) -> FaultKind {
    FaultKind::Point { master, point: name.to_owned(), one_in: 1 }
}
