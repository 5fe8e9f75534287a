//! What is in flight, and what becomes of it.

use super::{World, address_of, id_of};
use crate::requests::AnyRequest;
use bytes::Bytes;
use prost::Message as _;
use quorate_core::{
    Input, NodeInput,
    contract::{LogPosition, Snapshot},
    types::{CallKey, NodeId, RequestKey},
};
use quorate_proto::{v1 as pb, v2};

/// The most events in flight: beyond that, the oldest message is lost.
const EVENTS: usize = 512;
/// The most events at one moment; more mean that something loops.
const MOMENT: usize = 20_000;

/// Work for a master's disk, besides writes to the log.
#[derive(Clone, Debug)]
pub(crate) enum DiskWork {
    Save(Box<Snapshot>),
    Store { at: LogPosition, number: u64, data: Bytes, last: bool },
    Read { peer: NodeId, at: LogPosition, number: u64 },
    Load { at: LogPosition },
}

/// What a master asks of an executor.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    V1(Box<pb::ExecutorCall>),
    /// Hands over an attempt with a tail.
    PreDispatch(Box<v2::PreDispatchRequest>),
}

/// Something in flight.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// From a master to a master.
    Peer { from: usize, to: usize, bytes: Bytes },
    /// The same in `quorate.v2`.
    PeerV2 { from: usize, to: usize, bytes: Bytes },
    /// Between a master and its disk.
    Disk { master: usize, run: u64, work: Box<DiskWork> },
    /// From an executor to any master.
    Ask { executor: usize, run: u64, key: RequestKey, request: AnyRequest },
    /// The answer to an `Ask`. `None`: there will be none.
    Answer { executor: usize, run: u64, key: RequestKey, reply: Option<Box<v2::Reply>> },
    /// From a master to an executor.
    Call { master: usize, run: u64, key: CallKey, address: String, call: Call },
    /// How a `Call` ended.
    Called { master: usize, run: u64, key: CallKey, reply: Option<Box<pb::ExecutorCallReply>> },
}

impl Event {
    /// A copy, if the network may repeat it.
    pub(crate) fn copy(&self) -> Option<Self> {
        match self {
            Self::Peer { .. } | Self::PeerV2 { .. } | Self::Ask { .. } | Self::Call { .. } => {
                Some(self.clone())
            }
            Self::Disk { .. } | Self::Answer { .. } | Self::Called { .. } => None,
        }
    }
}

impl World {
    /// The event arrives. `to`: the master that an executor asks; `None` = the leader.
    pub(crate) fn deliver(&mut self, event: Event, to: Option<usize>) {
        match event {
            Event::Peer { from, to, bytes } => {
                if !self.cuts.links[from][to] {
                    let envelope = pb::Envelope::decode(bytes).expect("a node sends what it can read");
                    self.step_master(to, Input::Peer(Box::new(envelope)));
                }
            }
            Event::PeerV2 { from, to, bytes } => {
                if !self.cuts.links[from][to] {
                    let envelope = v2::Envelope::decode(bytes).expect("a node sends what it can read");
                    self.step_master(to, NodeInput::Peer(Box::new(envelope)));
                }
            }
            Event::Disk { master, run, work } => {
                if self.runs(master, run) {
                    self.work(master, *work);
                }
            }
            Event::Ask { executor, run, key, request } => {
                let to = to.or_else(|| self.leader()).unwrap_or(0);
                let cut = self.cuts.executors[executor] || self.masters[to].node.is_none();
                if !self.executors[executor].waits(run, key) {
                    return;
                }
                if cut {
                    self.answer_executor(executor, run, key, None);
                } else {
                    self.request(to, request, Asker::Executor { executor, run, key }, None);
                }
            }
            Event::Answer { executor, run, key, reply } => {
                let reply = reply.filter(|_| !self.cuts.executors[executor]);
                self.answer_executor(executor, run, key, reply);
            }
            Event::Call { .. } if let Some(held) = &mut self.held_calls => held.push(event),
            Event::Call { master, run, key, address, call } => {
                let to = (0..self.executors.len()).find(|index| address_of(*index) == address);
                let to = to.filter(|index| !self.cuts.executors[*index] && self.executors[*index].is_up());
                match to {
                    Some(executor) => self.call(executor, (master, run, key), call),
                    None => self.called(master, run, key, None),
                }
            }
            Event::Called { master, run, key, reply } => self.called(master, run, key, reply),
        }
    }

    /// The event is lost. A disk loses nothing while its process runs.
    pub(crate) fn lose(&mut self, event: Event) {
        match event {
            Event::Peer { .. } | Event::PeerV2 { .. } => {}
            Event::Disk { .. } => self.deliver(event, None),
            Event::Ask { executor, run, key, .. } | Event::Answer { executor, run, key, .. } => {
                self.answer_executor(executor, run, key, None);
            }
            Event::Call { master, run, key, .. } | Event::Called { master, run, key, .. } => {
                self.called(master, run, key, None);
            }
        }
    }

    fn runs(&self, master: usize, run: u64) -> bool {
        self.masters[master].node.is_some() && self.masters[master].run == run
    }

    fn work(&mut self, master: usize, work: DiskWork) {
        let disk = &mut self.masters[master].disk;
        let input = match work {
            DiskWork::Save(snapshot) => {
                disk.save(&snapshot);
                Input::SnapshotSaved { at: snapshot.at }
            }
            DiskWork::Store { at, number, data, last } => match disk.store(at, number, data, last) {
                Ok(()) => Input::SnapshotChunkStored { at, number, last },
                Err(why) => {
                    assert!(self.hostile, "node {}: {why}", id_of(master));
                    Input::SnapshotChunkRefused { at, number }
                }
            },
            DiskWork::Read { peer, at, number } => {
                Input::SnapshotChunkRead { peer, at, number, chunk: disk.piece(at, number) }
            }
            DiskWork::Load { at } => {
                let state = disk.load(at);
                assert!(self.hostile || state.is_some(), "the snapshot at {at:?} does not load");
                Input::SnapshotLoaded { at, state: state.map(Box::new) }
            }
        };
        self.step_master(master, input);
    }

    fn called(&mut self, master: usize, run: u64, key: CallKey, reply: Option<Box<pb::ExecutorCallReply>>) {
        if self.runs(master, run) {
            self.step_master(master, Input::CallDone { key, reply });
        }
    }

    /// Delivers everything in flight, and finishes all writes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..MOMENT {
            if let Some(writer) = (0..self.masters.len()).find(|index| {
                self.masters[*index].node.is_some() && !self.masters[*index].disk.pending.is_empty()
            }) {
                self.write_done(writer);
            } else if let Some(event) = self.events.pop_front() {
                self.deliver(event, None);
            } else if !self.hear_processes() {
                return;
            }
        }
        assert!(self.hostile, "after {MOMENT} events at one moment there are still more");
    }

    /// Bounds what is in flight: messages may be lost.
    pub(crate) fn bound_events(&mut self) {
        while self.events.len() > EVENTS {
            let Some(event) = self.events.pop_front() else { return };
            self.lose(event);
        }
    }
}

/// The receiver of an answer.
#[derive(Clone, Debug)]
pub(crate) enum Asker {
    Executor { executor: usize, run: u64, key: RequestKey },
    Client { id: Option<(u64, u64)>, fresh: bool, least: u64 },
}

impl Asker {
    pub(crate) const fn is_client(&self) -> bool {
        matches!(self, Self::Client { .. })
    }
}
