//! One master, and what its driver does.

use super::{
    Disk, Event, MASTERS, World,
    event::{Asker, Call, DiskWork},
    id_of,
};
use crate::CLUSTER;
use prost::Message as _;
use quorate_core::{
    Config, Input, Node, NodeInput, NodeOutput, Output,
    contract::{FlowControl, LeaseTimes, MemberAddress, Timing},
    raft::Role,
    types::{NodeId, StorageId},
};
use quorate_proto::v2;
use std::{fmt::Debug, time::Duration};

/// One master: its process may be down, but its disk stays.
#[derive(Clone, Debug)]
pub(crate) struct Master {
    pub(crate) node: Option<Node>,
    pub(crate) disk: Disk,
    /// The run of the process: work that an earlier run asked for is lost.
    pub(crate) run: u64,
    /// It was told that a write failed, so it must stop.
    pub(crate) must_stop: bool,
    id: NodeId,
    /// How often the disk was replaced.
    replaced: u64,
}

/// The shortest leases that are safe.
pub(crate) const fn lease_times() -> LeaseTimes {
    LeaseTimes {
        ttl: Duration::from_millis(1_000),
        grace: Duration::from_millis(160),
        check: Duration::from_millis(50),
        kill: Duration::from_millis(100),
        drift_ppm: 1_000,
    }
}

fn config(node: NodeId, replaced: u64) -> Config {
    let address = |id: NodeId| MemberAddress { peer: format!("p{id}:1"), client: format!("c{id}:1") };
    let config = Config {
        cluster: CLUSTER,
        node,
        storage: StorageId(node.0 * 11 + replaced * 100),
        members: (0..MASTERS).map(|index| (id_of(index), address(id_of(index)))).collect(),
        joins: replaced > 0,
        timing: Timing { request_timeout: Duration::from_secs(2), ..Timing::default() },
        executor_lease: lease_times(),
        snapshot_entries: 8,
        trailing_entries: 2,
        log_bytes: quorate_core::contract::LogBytes::default(),
        snapshot_rate: 0,
        flow: FlowControl::default(),
        level: quorate_core::level::SHIPPED_LEVEL,
    };
    config.validate().expect("it is valid");
    config
}

impl Master {
    pub(crate) fn new(index: usize) -> Self {
        Self { node: None, disk: Disk::default(), run: 0, must_stop: false, id: id_of(index), replaced: 0 }
    }

    pub(crate) fn leads(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.raft().role() == Role::Leader)
    }
}

impl World {
    /// Starts the process of a master, if it is down.
    pub(crate) fn start_master(&mut self, index: usize) {
        if self.masters[index].node.is_some() {
            return;
        }
        let seed = self.next_serial();
        let now = self.now;
        let master = &mut self.masters[index];
        master.run += 1;
        master.must_stop = false;
        let durable = master.disk.hard_state.term;
        let application = self.is_hosting.then(crate::requests::application::hosted);
        let node = Node::start_hosting(
            application,
            config(master.id, master.replaced),
            master.disk.recovered(),
            seed,
            now,
            None,
        );
        assert!(self.hostile || node.raft().term() >= durable, "a node came up without its term");
        master.node = Some(node);
        self.oracle.restarted(id_of(index));
        self.drain_master(index);
    }

    /// Starts a master. If the leader awaits a new data directory of it, the master stops first and gets an empty disk.
    pub(crate) fn start_replaced(&mut self, index: usize) {
        let leader = self.leader().and_then(|leader| self.masters[leader].node.as_ref());
        let members = leader.and_then(|node| node.state().members());

        if members.is_some_and(|members| members.awaits(id_of(index), StorageId(u64::MAX))) {
            self.crash(index, 0);
            self.masters[index].disk = Disk::default();
            self.masters[index].replaced += 1;
        }
        self.start_master(index);
    }

    /// The process has ended. The first `kept` writes in flight have reached the disk.
    pub(crate) fn crash(&mut self, index: usize, kept: u64) {
        if self.masters[index].node.is_none() {
            return;
        }
        for _ in 0..kept % (self.masters[index].disk.pending.len() as u64 + 1) {
            self.complete(index);
        }
        self.masters[index].node = None;
        self.masters[index].disk.crash();
        let lost: Vec<_> = self.askers.keys().filter(|(master, _)| *master == index).copied().collect();
        for key in lost {
            if let Some(Asker::Executor { executor, run, key }) = self.askers.remove(&key) {
                self.events.push_back(Event::Answer { executor, run, key, reply: None });
            }
        }
    }

    fn complete(&mut self, index: usize) -> Option<quorate_core::contract::Write> {
        match self.masters[index].disk.complete() {
            Ok(write) => write,
            // A lying peer can make a node accept a log that storage refuses.
            Err(_) if self.hostile => None,
            Err(why) => panic!("node {} asked its disk for what it must not: {why}", id_of(index)),
        }
    }

    /// The oldest write of a master is done.
    pub(crate) fn write_done(&mut self, index: usize) {
        if let Some(write) = self.complete(index) {
            self.step_master(index, Input::WriteDone { io: write.io });
        }
    }

    pub(crate) fn write_failed(&mut self, choices: &mut crate::choices::Choices<'_>) {
        let (index, often) = (choices.pick(MASTERS), choices.byte());
        if self.masters[index].disk.pending.is_empty() || !often.is_multiple_of(4) {
            return;
        }
        self.masters[index].must_stop = true;
        self.step_master(index, Input::WriteFailed { message: "told to".to_owned() });
        assert!(self.masters[index].node.is_none(), "a node goes on after a write failed");
    }

    pub(crate) fn request_gone(&mut self, index: usize) {
        let client = self.askers.iter().find(|((master, _), asker)| *master == index && asker.is_client());
        if let Some((&(_, key), _)) = client {
            self.askers.remove(&(index, key));
            self.step_master(index, Input::RequestGone { key });
        }
    }

    /// The one mutation of a master.
    pub(crate) fn step_master(&mut self, index: usize, input: impl Into<NodeInput>) {
        let now = self.now;
        let Some(node) = &mut self.masters[index].node else { return };
        node.process(now, input.into());
        self.drain_master(index);
    }

    fn drain_master(&mut self, index: usize) {
        if let Some(node) = self.masters[index].node.as_ref().filter(|_| !self.hostile) {
            let disks: Vec<_> = self.masters.iter().map(|master| &master.disk).collect();
            self.oracle.observe(id_of(index), node, &disks, &self.masters[index].disk);
        }
        self.show_models();
        while let Some(output) = self.masters[index].node.as_mut().and_then(Node::next_output) {
            self.carry_out(index, output);
        }
    }

    /// The master that gets a message of master `from`. `None`: there is none, and need not be.
    fn receiver(&self, from: usize, to: NodeId, message: &dyn Debug) -> Option<usize> {
        // Not even a forged message may cause this: on the disk, a vote for node 0 is no vote.
        assert!(to != NodeId(0), "a message to node 0: {message:?}");
        let to = usize::try_from(to.0 - 1).unwrap_or(usize::MAX);

        // A node may answer the sender that a forged message names, and calls a new member that never starts.
        if (self.hostile && to == from) || (to >= MASTERS && (self.hostile || self.oracle.members_change)) {
            return None;
        }
        assert!(to < MASTERS && to != from, "a message to nobody: {message:?}");
        Some(to)
    }

    fn carry_out(&mut self, index: usize, output: NodeOutput) {
        match output {
            NodeOutput::Released(output) => self.carry_out_released(index, output),
            NodeOutput::Send { to, envelope, .. } => {
                if let Some(to) = self.receiver(index, to, &envelope) {
                    self.events.push_back(Event::PeerV2 {
                        from: index,
                        to,
                        bytes: envelope.encode_to_vec().into(),
                    });
                }
            }
            NodeOutput::Reply { key, reply, tail, .. } => self.replied(index, key, *reply, *tail),
            NodeOutput::PreDispatch { key, address, request, .. } => {
                let run = self.masters[index].run;
                self.events.push_back(Event::Call {
                    master: index,
                    run,
                    key,
                    address,
                    call: Call::PreDispatch(request),
                });
            }
            NodeOutput::Event(_) => {}
            other => unreachable!("this driver does not carry out {other:?}"),
        }
    }

    fn carry_out_released(&mut self, index: usize, output: Output) {
        let run = self.masters[index].run;
        let work = |work| Event::Disk { master: index, run, work: Box::new(work) };
        let event = match output {
            Output::Send { to, envelope, .. } => {
                if !self.hostile {
                    self.oracle.sent(id_of(index), to, &envelope, &self.masters[index].disk);
                }

                let Some(to) = self.receiver(index, to, &envelope) else { return };
                Event::Peer { from: index, to, bytes: envelope.encode_to_vec().into() }
            }
            Output::Write(write) => {
                self.masters[index].disk.pending.push_back(write);
                return;
            }
            Output::SaveSnapshot(snapshot) => work(DiskWork::Save(snapshot)),
            Output::StoreSnapshotChunk { at, number, data, last } => {
                work(DiskWork::Store { at, number, data, last })
            }
            Output::ReadSnapshotChunk { peer, at, number } => work(DiskWork::Read { peer, at, number }),
            Output::LoadSnapshot { at } => work(DiskWork::Load { at }),
            Output::Reply { key, reply } => {
                self.replied(index, key, *reply, v2::ReplyTail::default());
                return;
            }
            Output::Call { key, address, call } => {
                Event::Call { master: index, run, key, address, call: Call::V1(call) }
            }
            Output::Stop(reason) => {
                let expected = self.masters[index].must_stop || self.hostile || self.oracle.members_change;
                assert!(expected, "node {} stopped: {reason}", id_of(index));
                self.crash(index, 0);
                return;
            }
            Output::DropState(_) | Output::Changed { .. } | Output::Members(_) | Output::Trace(_) => return,
        };
        self.events.push_back(event);
    }
}
