//! Messages from the network, decoded, sent to a master that is in the middle of something.

use crate::{choices::Choices, cluster, mutate};
use prost::Message as _;
use quorate_core::{
    Input, Node, NodeInput, NodeOutput, Output,
    types::{NodeId, Now, Time, WriteId},
};
use quorate_proto::{v1 as pb, v2};
use std::sync::OnceLock;

/// Most messages of one input.
const MESSAGES: usize = 64;

/// A driver whose disk is fast, and which sends nothing.
struct Driver {
    node: Node,
    now: Now,
}

impl Driver {
    fn step(&mut self, input: impl Into<NodeInput>) {
        self.node.process(self.now, input.into());
        // A node asks for a bounded number of writes in one step, so this ends.
        while let Some(io) = self.carry_out() {
            self.node.process(self.now, Input::WriteDone { io }.into());
        }
    }

    fn carry_out(&mut self) -> Option<WriteId> {
        let mut written = None;
        let mut done = Vec::new();
        while let Some(output) = self.node.next_output() {
            if let NodeOutput::Send { to, envelope, .. } = &output {
                assert!(*to != NodeId(0), "a message to node 0: {envelope:?}");
            }
            let NodeOutput::Released(output) = output else { continue };

            match output {
                Output::Send { to, envelope, .. } => {
                    assert!(to != NodeId(0), "a message to node 0: {envelope:?}");
                }
                Output::Write(write) => written = Some(write.io),
                Output::SaveSnapshot(snapshot) => done.push(Input::SnapshotSaved { at: snapshot.at }),
                Output::StoreSnapshotChunk { at, number, last, .. } => {
                    done.push(Input::SnapshotChunkStored { at, number, last });
                }
                Output::LoadSnapshot { at } => done.push(Input::SnapshotLoaded { at, state: None }),
                Output::ReadSnapshotChunk { peer, at, number } => {
                    done.push(Input::SnapshotChunkRead { peer, at, number, chunk: None });
                }
                _ => {}
            }
        }
        for input in done {
            self.node.process(self.now, input.into());
        }
        written
    }
}

fn masters() -> &'static [Node; 3] {
    static MASTERS: OnceLock<[Node; 3]> = OnceLock::new();
    MASTERS.get_or_init(|| [0, 1, 2].map(cluster::example_master))
}

/// A message of either package.
enum Message {
    V1(Box<pb::Envelope>),
    V2(Box<v2::Envelope>),
}

impl Message {
    fn head(&mut self) -> &mut pb::Envelope {
        match self {
            Self::V1(envelope) => envelope,
            Self::V2(envelope) => envelope.head.get_or_insert_default(),
        }
    }

    fn input(&self) -> NodeInput {
        match self {
            Self::V1(envelope) => Input::Peer(envelope.clone()).into(),
            Self::V2(envelope) => NodeInput::Peer(envelope.clone()),
        }
    }
}

fn messages(bytes: &[u8]) -> Vec<Message> {
    let mut found = Vec::new();
    found.extend(pb::Envelope::decode(bytes).map(Box::new).map(Message::V1));
    found.extend(v2::Envelope::decode(bytes).map(Box::new).map(Message::V2));

    // That of `quorate.v1` has the same bytes.
    if let Ok(batch) = v2::PeerBatch::decode(bytes) {
        found.extend(batch.envelopes.into_iter().map(Box::new).map(Message::V1));
        found.extend(batch.added.into_iter().map(Box::new).map(Message::V2));
    }
    found.truncate(MESSAGES);
    found
}

pub(crate) fn run(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let kind = choices.byte();
    let node = masters()[usize::from(kind) % 3].clone();
    let status = node.status();
    let now = Now { time: Time(60_000_000_000), wall_ms: 60_000 };
    let mut driver = Driver { node, now };
    for mut message in messages(choices.rest()) {
        // As it came, from one peer to this node, and in this node's term.
        driver.step(message.input());

        let from = (status.node + message.head().from % 2) % 3 + 1;
        mutate::address(message.head(), from, status.node);
        driver.step(message.input());

        message.head().term = driver.node.raft().term().0;
        driver.step(message.input());

        driver.now.time = driver.now.time + core::time::Duration::from_millis(20);
        driver.step(Input::Deadline);
    }
}
