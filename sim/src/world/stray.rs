//! The only founder of a cluster that has grown starts with an empty directory and its old settings, so it
//! bootstraps a second cluster with the same id.
//!
//! The oracles follow one log, so this *stray* is not among the masters. It responds at the founder's address while
//! the real founder is down. The oracles see all that it does to the others, and it is judged here.
//!
//! Few plans grow from a single master, so in every plan with spare masters the first one counts as that founder.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::Event,
        random::{Purpose, draw},
        time::MILLISECOND,
        v1_form,
        wire::{self, Either},
    },
    machines::disk::Image,
    oracle::Invariant,
    plan::founders::member,
};
use bytes::Bytes;
use core::time::Duration;
use quorate_application::Hosted;
use quorate_core::{
    Config, Input, Node, NodeInput, NodeOutput, Output,
    level::HISTORIES_LEVEL,
    types::{NodeId, Now, StorageId, Time},
};
use quorate_proto::{v1 as pb, v2};

const FOUNDER: u8 = 0;
/// Above the ids of all other directories.
const STRAY_STORAGE: u64 = 1 << 60;

/// A node of another history. Its disk takes no time and stores no snapshots, and its clock advances only with its inputs.
#[derive(Debug)]
pub(super) struct Stray {
    pub(super) node: Node,
    pub(super) now: Now,
    pub(super) image: Image,
    pub(super) provenance: v2::Provenance,
    /// The masters whose addresses it knows.
    pub(super) peers: Vec<NodeId>,
    /// How many requests it has not refused.
    pub(super) served: u64,
    pub(super) has_stepped: bool,
}

impl Stray {
    pub(super) fn start(
        application: Option<Hosted>,
        config: Config,
        image: Image,
        seed: u64,
        now: Now,
    ) -> Self {
        let recovered = image.recover().expect("the directory is not damaged");
        let node = Node::start_hosting(application, config, recovered, seed, now, None);
        let provenance = v2::Provenance::default();
        Self { node, now, image, provenance, peers: Vec::new(), served: 0, has_stepped: false }
    }

    /// Returns the messages that the node sends: each one's form in `quorate.v1`, and its bytes.
    pub(super) fn step(&mut self, after: Duration, input: NodeInput) -> Vec<(pb::Envelope, Bytes)> {
        self.has_stepped = true;
        self.now.time = self.now.time + after;
        let mut inputs = vec![input];
        let mut sent = Vec::new();

        loop {
            while let Some(output) = self.node.next_output() {
                let (envelope, in_v2) = match output {
                    NodeOutput::Released(Output::Send { envelope, .. }) => (*envelope, None),
                    NodeOutput::Send { envelope, .. } => (v1_form::of_envelope(&envelope), Some(*envelope)),
                    NodeOutput::Released(Output::Write(write)) => {
                        self.image.apply(&write).expect("a write follows the log");
                        inputs.insert(0, Input::WriteDone { io: write.io }.into());
                        continue;
                    }
                    NodeOutput::Released(Output::Members(members)) => {
                        self.peers = members.keys().copied().collect();
                        continue;
                    }
                    NodeOutput::Released(Output::Reply { reply, .. }) | NodeOutput::Reply { reply, .. } => {
                        let is_refused = matches!(reply.body, Some(pb::client_reply::Body::Refusal(_)));
                        self.served += u64::from(!is_refused);
                        continue;
                    }
                    _ => continue,
                };
                let bytes = wire::encode(&envelope, in_v2.as_ref());
                sent.push((envelope, bytes));
            }

            if let Some(provenance) = self.node.poll_provenance() {
                self.provenance = provenance;
            }

            let Some(input) = inputs.pop() else { return sent };
            self.node.process(self.now, input);
        }
    }
}

/// The input for a message between masters.
pub(super) fn as_input(bytes: Bytes) -> NodeInput {
    match Either::decode(bytes).expect("a master's message decodes") {
        Either::V1(envelope) => Input::Peer(Box::new(envelope)).into(),
        Either::V2(envelope) => NodeInput::Peer(Box::new(envelope)),
    }
}

impl World {
    /// The stray of the founder's present downtime. Half of them have one, until the faults end.
    fn take_stray(&mut self) -> Option<Stray> {
        let run = self.masters[usize::from(FOUNDER)].run;
        let luck = draw(self.plan.seed, Purpose::Operator, &[STRAY_STORAGE, run]);
        let has_faults = self.time < self.plan.duration_ms * MILLISECOND;
        if !has_faults
            || luck.is_multiple_of(2)
            || self.plan.masters.program(FOUNDER.into()) < HISTORIES_LEVEL
        {
            return None;
        }

        let storage = StorageId(STRAY_STORAGE + run);
        self.stray.take().filter(|(its_run, _)| *its_run == run).map(|(_, stray)| stray).or_else(|| {
            let members = [member(FOUNDER.into())].into();
            let config = Config { storage, members, ..self.plan.config_of(FOUNDER) };
            let mut stray = Stray::start(
                self.hosted(),
                config,
                Image::default(),
                luck,
                Now { time: Time(1), wall_ms: 1 },
            );

            // The first contact comes before or after it has elected itself.
            for _ in 0..luck % 3 {
                stray.step(self.timing.election_max, Input::Deadline.into());
            }
            Some(stray)
        })
    }

    /// Whether an alarm truly reports a stray. It outlasts the stray by some seconds.
    pub(super) fn reports_stray(&self, alarm: &str) -> bool {
        self.stray.is_some() && alarm.starts_with("node 1 has another history")
    }

    /// A message arrives at the address of a master that is down.
    pub(super) fn stray_hears(&mut self, place: u8, bytes: Bytes) {
        if self.recoveries > 0 {
            return self.old_master_hears(place.into(), as_input(bytes));
        }
        if place != FOUNDER || self.plan.masters.founders == 0 || !self.known_to_all() {
            return;
        }
        let Some(mut stray) = self.take_stray() else { return };
        let input = as_input(bytes);

        let is_told = stray.node.state().members().is_some()
            && matches!(&input, NodeInput::Peer(envelope)
                if matches!(&envelope.body, Some(v2::envelope::Body::History(it)) if it.members.is_some()));
        let mut sent = stray.step(self.timing.heartbeat, input);

        let raft = stray.node.raft();
        let only_greets =
            sent.iter().all(|(it, _)| matches!(it.body, None | Some(pb::envelope::Body::Hello(_))));
        self.ledger.check(
            Invariant::NoVoteWiped,
            only_greets && raft.leader().is_none_or(|it| it == NodeId(1)),
            || "a founder that has bootstrapped again takes part in another history".to_owned(),
        );
        self.ledger.check(Invariant::NoVoteWiped, !is_told || !raft.has_vote(), || {
            "a founder that has bootstrapped again has met its cluster, and is not fenced".to_owned()
        });
        if is_told {
            self.count("stray founder fenced");
        }

        sent.extend(stray.step(Duration::ZERO, Input::Deadline.into()));
        self.stray = Some((self.masters[usize::from(FOUNDER)].run, stray));
        self.send_for_stray(FOUNDER, sent);
    }

    pub(super) fn send_for_stray(&mut self, from: u8, sent: Vec<(pb::Envelope, Bytes)>) {
        for (envelope, bytes) in sent {
            let to = (envelope.to - 1) as u8;
            let kind = super::describe::kind(&envelope);
            self.line(Endpoint::Master(from), "stray", || format!("-> {} {kind:?}", envelope.to));

            let times = self.network.send(self.time, Endpoint::Master(from), Endpoint::Master(to), 0, kind);
            for time in times.into_iter().flatten() {
                self.queue.push(time, Event::Envelope { to, from, bytes: bytes.clone() });
            }
        }
    }
}
