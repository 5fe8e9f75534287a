//! Events of masters: starts, writes, messages, answers and crashes. Their steps are in `steps`.

use super::{World, describe, stray};
use crate::{
    common::{
        endpoint::Endpoint,
        event::{DiskEvent, Event},
        random::{Purpose, again, draw, within},
        time::MILLISECOND,
        v1_form,
        wire::{self, Either},
    },
    machines::{bookkeeping::Asked, disk::StoredSnapshot},
    metrics::marks::SimMark,
    oracle::{Invariant, answers, raft::quorum_term, reading::RequestView},
};
use bytes::Bytes;
use quorate_core::{
    Input, Node, NodeInput, NodeOutput, Output,
    contract::{Lane, LogPosition, Snapshot, StopReason},
    level::HISTORIES_LEVEL,
    point::FaultPoint,
    raft::Role,
    tape::{StartRef, TapeWriter},
    trace::ClusterEvent,
    types::{Index, NodeId, RequestKey, Term},
};
use quorate_proto::{
    v1::{self as pb, client_reply::Body, envelope::Body as Peer},
    v2,
    wire::Wire,
};

fn lane_number(lane: Lane) -> u8 {
    match lane {
        Lane::Control => 0,
        Lane::Data => 1,
        Lane::Bulk => 2,
    }
}

impl World {
    pub(super) fn start_master(&mut self, place: u8, run: u64) {
        let at = usize::from(place);
        let master = &mut self.masters[at];
        if master.node.is_some() || master.run != run || master.gone || master.outside {
            return;
        }
        // A spare master waits until it is added.
        if at >= self.plan.masters.founding() && master.joins.is_none() {
            return;
        }
        if !self.storage_opens(at) {
            return;
        }
        let known = self.is_member(at);
        self.fit_program(at);
        let master = &mut self.masters[at];
        // The cluster knew the new directory before the master was told that it joins.
        if master.wiped && master.joins.is_some() && known {
            master.new_directory_known();
        }
        let new = master.joins.is_some() || master.intact();
        if new && master.disk.image.voters.is_empty() {
            master.joined_in = Some(master.run + 1);
        }
        let mut recovered = match master.disk.image.recover() {
            Ok(recovered) => recovered,
            Err(error) => {
                return self.ledger.report(Invariant::Contract, format!("node {}: {error}", master.id));
            }
        };
        master.run += 1;
        let seed = draw(self.plan.seed, Purpose::NodeSeed, &[u64::from(place), master.run]);
        let config = master.config(&self.plan);
        if let Err(error) = config.validate() {
            return self
                .ledger
                .report(Invariant::Contract, format!("the plan's configuration is refused: {error}"));
        }
        let now = master.clock.now(self.time);
        let run = master.run;
        let start = StartRef { config: &config, recovered: &recovered, seed, now };
        // A master with a tape keeps its values in memory, which would be another run.
        // A tape cannot be replayed without the master's application.
        let tapes =
            if self.has_value_files || self.application.is_some() { None } else { self.tapes.as_ref() };
        master.tape = tapes.map(|tapes| TapeWriter::start(tapes.sink(place, run), &start));

        recovered.snapshot =
            recovered.snapshot.map(|it| Snapshot { state: self.as_loaded(at, it.state), ..it });
        // The plan's own limits of the log decide when a checkpoint is due.
        let checkpoint_bytes = self.has_value_files.then_some(u64::MAX);
        crate::metrics::option_coverage::note_settings("master", &config);
        self.masters[at].started_from = recovered.snapshot.as_ref().map_or(Index(0), |it| it.at.index);
        self.masters[at].node =
            Some(Node::start_hosting(self.hosted_by(place), config, recovered, seed, now, checkpoint_bytes));
        self.mark(1, place, run, &[]);
        self.line(Endpoint::Master(place), "start", || format!("run {run}"));
        self.stepped(at);
        let master = &self.masters[at];
        if let Some(stored) = master.provenance.clone().filter(|_| master.program >= HISTORIES_LEVEL) {
            self.step_master(at, NodeInput::Provenance(stored));
        }
        self.started_from_older(at);
        for (point, _) in Vec::from_iter(self.masters[at].active_points()) {
            self.switch_point(at, point);
        }
        for peer in (0..self.masters.len() as u8).filter(|&peer| peer != place) {
            if self.masters[usize::from(peer)].node.is_some() {
                self.connect(place, peer);
            }
        }
    }

    /// Sets how often a fault point of a running node fires.
    pub(super) fn switch_point(&mut self, at: usize, point: FaultPoint) {
        let one_in = self.masters[at].point_rate(point);
        self.step_master(at, NodeInput::fault_point(point, one_in));
    }

    /// Reports the connection to both masters, if their link is open.
    pub(super) fn connect(&mut self, one: u8, other: u8) {
        let a = Endpoint::Master(one);
        let b = Endpoint::Master(other);
        if self.network.open(a, b) && self.network.open(b, a) {
            let at = self.time + 2 * MILLISECOND;
            self.queue.push(at, Event::Link { at: one, peer: other, up: true });
            self.queue.push(at, Event::Link { at: other, peer: one, up: true });
        }
    }

    /// Resets all connections of a master. Both ends notice that, and connect again.
    pub(super) fn reset_peers(&mut self, master: u8) -> bool {
        self.marks.hit(SimMark::PeersReset);
        for other in (0..self.masters.len() as u8).filter(|other| *other != master) {
            self.queue.push(self.time, Event::Link { at: master, peer: other, up: false });
            self.queue.push(self.time, Event::Link { at: other, peer: master, up: false });
            self.connect(master, other);
        }
        true
    }

    pub(super) fn link_changes(&mut self, at: u8, peer: u8, up: bool) {
        if !self.network.open(Endpoint::Master(peer), Endpoint::Master(at)) {
            return;
        }
        let node = NodeId(u64::from(peer) + 1);
        self.mark(2, at, u64::from(peer) << 1 | u64::from(up), &[]);
        self.line(Endpoint::Master(at), if up { "connected" } else { "reset" }, || format!("node {node}"));
        self.step_master(
            usize::from(at),
            if up { Input::PeerConnected(node) } else { Input::PeerLost(node) },
        );
    }

    /// Ends the process of a master. `power`: the machine loses its power as well.
    pub(super) fn stop_master(&mut self, place: u8, power: bool) -> bool {
        let at = usize::from(place);
        if self.masters[at].node.is_none() {
            return false;
        }
        let master = &mut self.masters[at];
        self.marks.hit_if(master.batch.is_some_and(|batch| batch.inputs > 0), SimMark::BatchLost);
        let waiting = master.stop();
        let luck = draw(self.plan.seed, Purpose::Survivors, &[u64::from(place), master.run]);
        let writes = master.disk.waiting.len();
        let mut survivors = within(again(luck, 1), 0, writes as u64) as usize;
        let mut parts =
            if power { within(again(luck, 2), 0, master.disk.parts(survivors) as u64) as usize } else { 0 };
        if power && self.lose_false_syncs(at, luck) {
            survivors = 0;
            parts = 0;
        }
        self.marks.hit(SimMark::CrashKilled);
        self.marks.hit_if(survivors < writes, SimMark::CrashUnsyncedLost);
        self.marks.hit_if(parts > 0, SimMark::PowerTorn);
        let master = &mut self.masters[at];
        let oracles = &mut self.oracles;
        let result = master.disk.crash(survivors, parts, |write| {
            if let Some(oracles) = oracles {
                oracles.consensus.durable(at, write);
            }
        });
        if let Err(error) = result {
            self.ledger.report(Invariant::DiskContract, format!("node {}: {error}", self.masters[at].id));
        }
        if power && self.masters[at].disk.lie.take().is_some() {
            self.masters[at].disk.begin_lie();
        }
        self.observe_role(at);
        self.mark(3, place, survivors as u64, &[parts as u8]);
        self.line(Endpoint::Master(place), if power { "power" } else { "crash" }, || {
            format!("{survivors} of {writes} waiting writes are on the disk, and {parts} parts of the next")
        });
        if power {
            return true;
        }
        // The system resets the connections of an ended process.
        for peer in (0..self.masters.len() as u8).filter(|&peer| peer != place) {
            self.queue.push(self.time + MILLISECOND, Event::Link { at: peer, peer: place, up: false });
        }
        for waiting in waiting.into_values() {
            self.answer(place, waiting.origin, None);
        }
        true
    }

    pub(super) fn handle_output(&mut self, at: usize, output: NodeOutput) {
        match output {
            NodeOutput::Released(output) => self.output(at, output),
            NodeOutput::Send { to, lane, envelope, .. } => {
                self.count("message of quorate.v2");
                self.send_envelope(at, (to, lane), &v1_form::of_envelope(&envelope), Some(&envelope));
            }
            NodeOutput::Reply { key, reply, tail, .. } => self.reply_to(at, key, *reply, *tail),
            NodeOutput::PreDispatch { key, address, request, .. } => {
                self.call(at, (key, &address), &v1_form::of_call(&request), Some(&request));
            }
            NodeOutput::Event(event) => self.trace(at as u8, &event),
            other => unreachable!("the simulator does not carry out {other:?}"),
        }
    }

    fn reply_to(&mut self, at: usize, key: RequestKey, reply: pb::ClientReply, tail: v2::ReplyTail) {
        if let Some(waiting) = self.masters[at].requests.remove(&key) {
            return self.reply(at, key, &waiting, (reply, tail));
        }

        let left = self.masters[at].left.remove(&key);
        self.ledger
            .check(Invariant::Contract, left, || format!("node {}: request {key} is answered twice", at + 1));
    }

    fn output(&mut self, at: usize, output: Output) {
        let place = at as u8;
        match output {
            Output::Send { to, lane, envelope } => self.send_envelope(at, (to, lane), &envelope, None),
            Output::Write(write) => self.write(at, write),
            Output::SaveSnapshot(snapshot) => {
                let master = &self.masters[at];
                if let Some(oracles) = &mut self.oracles {
                    let now = master.clock.local(self.time);
                    let patience = self.timing.election_max;
                    oracles.logs.saves(at);
                    oracles.retained_log.saves(
                        &mut self.ledger,
                        master,
                        (now, patience),
                        &self.plan.masters.log,
                    );
                }
                let commit = master.node.as_ref().map_or(Index(0), |node| node.raft().commit());
                self.masters[at].commit_at_save = commit;
                self.masters[at].started_from = Index(0);
                self.masters[at].saves = snapshot.at.index;
                self.disk_later(at, 20, DiskEvent::Saved(snapshot));
            }
            Output::StoreSnapshotChunk { at: position, number, data, last } => {
                let commit = self.masters[at].node.as_ref().map_or(Index(0), |node| node.raft().commit());
                self.ledger.check(Invariant::SnapshotAhead, position.index > commit, || {
                    format!("node {} stores a snapshot of {position:?}; {commit} is committed", at + 1)
                });
                let disk = &mut self.masters[at].disk;
                let behind =
                    |aside: &StoredSnapshot| aside.at == position && aside.chunks.len() as u64 == number;
                let follows = number == 0 || disk.aside.as_ref().is_some_and(behind);
                self.ledger.check(Invariant::SnapshotOrder, follows, || {
                    format!("node {} stores chunk {number} of {position:?} behind others", at + 1)
                });
                if number == 0 {
                    disk.aside = Some(StoredSnapshot { at: position, chunks: Vec::new() });
                }
                if let Some(aside) = disk.aside.as_mut().filter(|aside| aside.chunks.len() as u64 == number) {
                    aside.chunks.push(data);
                }
                self.disk_later(at, 10, DiskEvent::ChunkStored(position, number, last));
            }
            Output::ReadSnapshotChunk { peer, at: position, number } => {
                let master = &self.masters[at];
                if let Some(oracles) = &mut self.oracles {
                    let now = master.clock.local(self.time);
                    let timing = self.timing;
                    let chunk = (peer, position, number);
                    oracles.contact.reads(&mut self.ledger, master, now, chunk, &timing);
                    oracles.retained_log.reads(&mut self.ledger, master, now, &self.plan.masters.log);
                }
                self.disk_later(at, 5, DiskEvent::ChunkRead(peer, position, number));
            }
            Output::LoadSnapshot { at: position } => self.disk_later(at, 20, DiskEvent::Loaded(position)),
            Output::Reply { key, reply } => self.reply_to(at, key, *reply, v2::ReplyTail::default()),
            Output::Call { key, address, call } => self.call(at, (key, &address), &call, None),
            Output::DropState(_) | Output::Changed { .. } | Output::Members(_) => {}
            Output::Trace(event) => self.trace(place, &event.into()),
            Output::Stop(reason) => self.stop_output(place, &reason),
        }
    }

    fn trace(&mut self, place: u8, event: &ClusterEvent) {
        self.line(Endpoint::Master(place), "trace", || format!("{event:?}"));
        match event {
            ClusterEvent::LeaderElected { .. } => self.count("leader elected"),
            ClusterEvent::SteppedDown { .. } => self.count("stepped down"),
            ClusterEvent::SnapshotInstalled { .. } => self.count("snapshot installed"),
            ClusterEvent::Compacted { index } => {
                self.count("log compacted");
                let master = &self.masters[usize::from(place)];
                if let Some(oracles) = &mut self.oracles {
                    let now = master.clock.local(self.time);
                    let patience = self.timing.election_max;
                    let log = &self.plan.masters.log;
                    oracles.retained_log.cuts(&mut self.ledger, master, (now, patience), *index, log);
                }
            }
            ClusterEvent::TransferGivenUp { .. } => {
                let master = &self.masters[usize::from(place)];
                if let Some(oracles) = &mut self.oracles {
                    oracles.contact.transfer_given_up(
                        &mut self.ledger,
                        master,
                        master.clock.local(self.time),
                    );
                }
            }
            ClusterEvent::LeaseMissed { lease } => self.deliver_held_heartbeats(place, *lease),
            ClusterEvent::TaskMoved { .. } => self.count("task moved"),
            ClusterEvent::NoVote { message } => {
                let diverged = self.check_divergence(usize::from(place));
                let master = &self.masters[usize::from(place)];
                let wiped = master.wiped;
                let rolled = master.rolled;
                let stranger = !self.is_member(usize::from(place));
                self.marks.hit_if(wiped, SimMark::WipeDenied);
                self.marks.hit_if(rolled, SimMark::RestoreDenied);
                self.ledger.check(Invariant::Contract, wiped || rolled || stranger || diverged, || {
                    format!("node {} kept its disk, and takes no part: {message}", place + 1)
                });
            }
            _ => {}
        }
    }

    fn stop_output(&mut self, place: u8, reason: &StopReason) {
        self.line(Endpoint::Master(place), "stop", || reason.to_string());
        let old = matches!(reason, StopReason::TooOld { .. });
        let expected = old || matches!(reason, StopReason::WriteFailed { .. });
        self.ledger.check(Invariant::Stopped, expected, || format!("node {} stops: {reason}", place + 1));
        self.stop_master(place, false);
        if old {
            self.too_old(place);
        }
    }

    /// With `in_v2`, that is what is sent, and `envelope` is its form in `quorate.v1`.
    fn send_envelope(
        &mut self,
        at: usize,
        (to, lane): (NodeId, Lane),
        envelope: &pb::Envelope,
        in_v2: Option<&v2::Envelope>,
    ) {
        let place = at as u8;
        if let Some(oracles) = &mut self.oracles {
            let master = &self.masters[at];
            let now = master.clock.local(self.time);
            let timing = self.timing;
            oracles.consensus.send(&mut self.ledger, master, envelope);
            oracles.contact.sends(
                &mut self.ledger,
                master,
                now,
                envelope,
                &timing,
                &self.member_history.past,
            );
            oracles.promises.sends(&mut self.ledger, master, now, envelope, &timing);
        }
        match &envelope.body {
            Some(Peer::Forward(forward)) => self.forwarded_out(at, forward, in_v2),
            Some(
                Peer::ForwardReply(pb::ForwardReply { id, reply })
                | Peer::ForwardRefusal(pb::ForwardRefusal { id, reply, .. }),
            ) => {
                let from = self.masters[at].forwarded.remove(&(envelope.to, *id));
                if let (Some((true, quorum, asked)), Some(reply)) = (from, reply) {
                    self.deposed(at, (quorum, asked), reply);
                }
            }
            _ => {}
        }
        if let Some(Peer::TimeoutNow(_)) = &envelope.body {
            self.handed_whole(at, to);
        }
        self.promises(at, envelope);
        self.check_diverged_sends(at, envelope);
        let bytes = wire::encode(envelope, in_v2);
        if let Some(cost) = &mut self.cost {
            cost.message(self.time, envelope, bytes.len());
        }
        self.mark(5, place, to.0, &bytes);
        self.line(Endpoint::Master(place), "send", || {
            format!("-> {to} {}", describe::either_envelope(envelope, in_v2))
        });
        let Some(to) = u8::try_from(to.0).ok().and_then(|to| to.checked_sub(1)) else {
            return self.ledger.report(Invariant::Contract, format!("node {} sends to {to}", at + 1));
        };
        let from = Endpoint::Master(place);
        let kind = describe::kind(envelope);
        let times = self.network.send(self.time, from, Endpoint::Master(to), lane_number(lane), kind);
        if let Some(time) = times[1] {
            self.queue.push(time, Event::Envelope { to, from: place, bytes: bytes.clone() });
        }
        if let Some(time) = times[0] {
            self.queue.push(time, Event::Envelope { to, from: place, bytes });
        }
    }

    pub(super) fn envelope_arrives(&mut self, to: u8, from: u8, bytes: Bytes) {
        let at = usize::from(to);
        if !self.network.open(Endpoint::Master(from), Endpoint::Master(to)) {
            return;
        }
        if self.masters[at].node.is_none() {
            return self.stray_hears(to, bytes);
        }
        if !self.old_masters.is_empty() && self.masters[usize::from(from)].outside {
            self.mark(6, to, u64::from(from), &bytes);
            return self.hears_old_master(at, stray::as_input(bytes));
        }
        let (envelope, in_v2) = match Either::<pb::Envelope, v2::Envelope>::decode(bytes) {
            Ok(Either::V1(envelope)) => (envelope, None),
            Ok(Either::V2(in_v2)) => (v1_form::of_envelope(&in_v2), Some(in_v2)),
            Err(error) => {
                return self
                    .ledger
                    .report(Invariant::Contract, format!("an envelope does not decode: {error}"));
            }
        };
        // The hash of the run has included the bytes since they were sent.
        self.mark(6, to, u64::from(from), &[]);
        self.line(Endpoint::Master(to), "receive", || {
            format!("<- {} {}", from + 1, describe::either_envelope(&envelope, in_v2.as_ref()))
        });
        if let (Some(Peer::Forward(forward)), Some(_)) = (&envelope.body, &self.oracles) {
            let request = forward.request.as_ref().map(|request| forwarded(request, in_v2.as_ref()));
            let confirmed = request.is_none_or(answers::needs_confirmation);
            let (quorum, asked) = self.asked_now(at);
            self.masters[at]
                .forwarded
                .entry((envelope.from, forward.id))
                .or_insert((confirmed, quorum, asked));
        }
        match in_v2 {
            Some(in_v2) => self.step_master(at, NodeInput::Peer(Box::new(in_v2))),
            None => self.hears(at, envelope),
        }
    }

    /// Checks a transfer of the leadership: the new leader must have the whole log, unless it has lost it since.
    fn handed_whole(&mut self, at: usize, to: NodeId) {
        let Some(raft) = self.masters[at].node.as_ref().map(Node::raft) else { return };
        let last = raft.last_index();
        let Some(term) = raft.term_at(last) else { return };
        let place = to.0.checked_sub(1).and_then(|place| usize::try_from(place).ok());
        let Some(successor) = place.and_then(|place| self.masters.get(place)) else { return };
        // A leader that was cut off may not know that the directory was replaced.
        let node = self.masters[at].node.as_ref().map(Node::identity);
        let another = node.is_some_and(|identity| !identity.counts(to, successor.storage));
        let lost = another || successor.wiped || successor.rolled || successor.term_floor() > raft.term();
        let holds = successor.disk.image.holds(LogPosition { term, index: last });
        self.ledger.check(Invariant::HandedWhole, lost || holds, || {
            format!("leader {} tells {to} to lead, which does not hold {last}", at + 1)
        });
    }

    /// Checks that a node forwards only requests that it got from clients, and each only once.
    fn forwarded_out(&mut self, at: usize, forward: &pb::ForwardRequest, envelope: Option<&v2::Envelope>) {
        // Except that a node itself closes a session that was opened for a client that is gone.
        let own =
            |it: &&pb::ClientRequest| matches!(it.body, Some(pb::client_request::Body::CloseSession(_)));
        let Some(request) = forward.request.as_ref().filter(|it| !own(it)) else { return };
        let request = forwarded(request, envelope);
        let left = self.masters[at].direct.get_mut(&fingerprint_of(request));
        let direct = left.is_some_and(|left| {
            *left -= 1;
            *left >= 0
        });
        self.ledger.check(Invariant::ForwardedOnce, direct, || {
            format!("node {} forwards {:?} more often than clients asked it", at + 1, request.brief())
        });
    }

    /// Confirmations in lower terms than this are void.
    pub(super) fn quorum_term(&self) -> Term {
        quorum_term(&self.masters, self.membership(), self.plan.masters.read_lease_drift_ppm > 0)
    }

    /// What is known when a node is asked for what only a leader may answer.
    pub(super) fn asked_now(&self, at: usize) -> (Term, Asked) {
        let Some(oracles) = &self.oracles else { return Default::default() };
        (self.quorum_term(), oracles.promises.asked(&self.masters, at, self.time))
    }

    pub(super) fn deposed(&mut self, at: usize, (quorum, asked): (Term, Asked), reply: &pb::ClientReply) {
        let Some(node) = &self.masters[at].node else { return };
        let raft = node.raft();
        if raft.role() != Role::Leader || matches!(reply.body, Some(Body::Refusal(_))) {
            return;
        }
        if let Some(oracles) = &self.oracles {
            oracles.promises.answered(&mut self.ledger, (&self.masters, at, self.time), asked, reply);
        }
        self.ledger.check(Invariant::Deposed, raft.term() >= quorum, || {
            format!(
                "leader {} of term {} confirms {:?}; when it was asked, a quorum was in term {quorum}",
                at + 1,
                raft.term(),
                reply.body
            )
        });
    }
}

/// A forwarded request. `envelope`: its message, if that is of `quorate.v2`.
fn forwarded<'a>(v1: &'a pb::ClientRequest, envelope: Option<&'a v2::Envelope>) -> RequestView<'a> {
    match envelope.and_then(|it| it.body.as_ref()) {
        Some(v2::envelope::Body::Forward(forward)) => RequestView { v1, v2: forward.request.as_ref() },
        _ => v1.into(),
    }
}

/// Identifies a request. A master may forward it in either package, so its form in `quorate.v1` counts if it has one.
pub(super) fn fingerprint_of(request: RequestView<'_>) -> u64 {
    use core::hash::Hasher;
    let mut hasher = siphasher::sip::SipHasher13::new();
    hasher.write(&match (request.body(), request.v2) {
        (None, Some(v2)) => v2.encode_to_vec(),
        _ => request.v1.encode_to_vec(),
    });
    hasher.finish()
}
