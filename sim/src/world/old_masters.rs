//! After a recovery or a restore, the masters that the new cluster does not use return with their old settings, and
//! most of them with their old directories. They may regain a quorum and commit writes before they meet the new cluster.
//!
//! The oracles follow the new log, so the old masters are [`Stray`]s at the addresses of their machines. They start only
//! after the new cluster has had a leader, because until then either side may be the one that continues.

use super::{World, stray::Stray};
use crate::{
    common::{
        endpoint::Endpoint,
        event::Event,
        random::{OLD_MASTERS, again, draw_for, within},
        time::MILLISECOND,
        v1_form,
    },
    machines::{disk::Image, master::WIPED_STORAGE},
    oracle::Invariant,
};
use core::time::Duration;
use quorate_core::{
    Config, Input, Node, NodeInput,
    identity::HISTORIES_RUNBOOK,
    level::{FEATURE_LEVEL, HISTORIES_LEVEL},
    types::{Now, RequestKey, Time},
};
use quorate_proto::{
    message,
    v1::{self as pb, envelope::Body},
    v2,
};

/// Limits the rounds in which a return is timed, so that it ends well within the time to settle.
const LONGEST_ROUND: u64 = 2_000 * MILLISECOND;

/// A master of the cluster that was given up. Its times are true ones, in nanoseconds.
pub(super) struct OldMaster {
    config: Config,
    stray: Stray,
    wake: u64,
    /// When it first reaches the new cluster.
    meets: u64,
    /// When the operator switches it off again.
    ends: u64,
    /// Whether it has met a new cluster with a leader, and so must be fenced from now on.
    is_due: bool,
}

/// Whether a node knows the members and the leader of its cluster.
fn is_led(node: &Node) -> bool {
    node.raft().leader().is_some() && node.state().members().is_some()
}

impl World {
    /// Starts the old masters when it is time. Returns what is left of their return.
    pub(super) fn old_masters_return(&mut self) -> Option<String> {
        if self.recoveries == 0 || !self.settings.old_masters_return {
            return None;
        }

        let mut has_leader = true;
        let mut alarm = None;
        for master in self.masters.iter().filter(|it| !it.outside) {
            has_leader &= master.node.as_ref().is_some_and(is_led);
            let alarms = master.node.as_ref().map(Node::alarms).unwrap_or_default();
            let is_fenced = alarms.iter().any(|it| it.contains("is fenced:"));
            self.ledger.check(Invariant::OldFenced, !is_fenced, || {
                format!("node {} of the new cluster raises {alarms:?}", master.id)
            });
            alarm = alarms.into_iter().find(|it| it.ends_with(HISTORIES_RUNBOOK)).or(alarm);
        }

        if has_leader && self.old_masters.is_empty() {
            self.old_masters = (0..self.masters.len()).map(|at| self.old_master(at)).collect();
        }
        let is_running = self.old_masters.iter().any(Option::is_some);
        alarm.or_else(|| is_running.then(|| "old masters still run".to_owned()))
    }

    /// The old master at a place, if one returns there.
    fn old_master(&mut self, at: usize) -> Option<Box<OldMaster>> {
        let master = &self.masters[at];
        // A backup that is restored on a single master yields to an old quorum, and the oracles could not follow that.
        let may_yield = self.plan.recovery?.snapshot && self.plan.masters.founding() == 1;
        if !master.outside || master.run == 0 || master.disk.image.damage().is_some() || may_yield {
            return None;
        }

        let luck = draw_for(self.plan.seed, OLD_MASTERS, &[at as u64]);
        // With the newest program, because older ones are never fenced.
        let mut config = Config { level: FEATURE_LEVEL, ..master.config(&self.plan) };
        let mut image = master.disk.image.clone();
        if luck.is_multiple_of(8) {
            config.storage.0 += WIPED_STORAGE;
            image = Image::default();
        }

        // In three runs of four, the old masters have the time to elect a leader among themselves.
        let round = LONGEST_ROUND.min(self.timing.election_max.as_nanos() as u64);
        let apart = draw_for(self.plan.seed, OLD_MASTERS, &[]) % 4 * 2 * round;
        let wake = self.time + within(again(luck, 1), round, 2 * round);
        let meets = wake + apart + within(again(luck, 2), 0, round);

        let stray = Stray::start(self.hosted(), config.clone(), image, luck, self.true_now(at));
        self.queue.push(wake, Event::Wake { master: at as u8 });
        self.count("old master returned");
        Some(Box::new(OldMaster { config, stray, wake, meets, ends: meets + 4 * round, is_due: false }))
    }

    /// A clock without drift: with a fast one, an old cluster could seem to have served since before the recovery.
    fn true_now(&self, at: usize) -> Now {
        Now { time: Time(self.time), ..self.masters[at].clock.now(self.time) }
    }

    /// An old master does what is due. At times a client asks it, it restarts, or it dials the new cluster.
    pub(super) fn old_master_wakes(&mut self, at: usize) {
        let time = self.time;
        let Some(slot) = self.old_masters.get_mut(at) else { return };
        let Some(mut old) = slot.take_if(|it| it.wake <= time).filter(|it| time < it.ends) else { return };
        let luck = draw_for(self.plan.seed, OLD_MASTERS, &[at as u64, time]);

        if old.is_due && luck.is_multiple_of(16) {
            let Stray { image, provenance, .. } = old.stray;
            old.stray = Stray::start(self.hosted(), old.config.clone(), image, luck, self.true_now(at));
            old.stray.provenance = provenance.clone();
            self.step_old(at, &mut old, NodeInput::Provenance(Box::new(provenance)));
            self.count("old master restarted");
        }
        self.step_old(at, &mut old, Input::Deadline.into());

        let body = match again(luck, 1) % 8 {
            0 => Some(v1_form::of_puts(&[message!(v2::BatchedPut { key: "old".into() })]).into()),
            1 => Some(pb::GetRequest { key: "old".into(), stale: true }.into()),
            _ => None,
        };
        if body.is_some() {
            let request = Box::new(pb::ClientRequest { body });
            self.step_old(at, &mut old, Input::Request { key: RequestKey(time), request }.into());
        }

        for new in 0..self.masters.len() {
            let dials = time >= old.meets && again(luck, 4 + new as u64).is_multiple_of(3);
            if dials && old.stray.peers.contains(&self.masters[new].id) {
                self.compare_histories(at, &mut old, new, luck);
            }
        }

        old.wake = time + within(again(luck, 2), 1, self.timing.heartbeat.as_nanos() as u64);
        self.queue.push(old.wake, Event::Wake { master: at as u8 });
        self.old_masters[at] = Some(old);
    }

    /// What the drivers do after a master of another cluster has refused a stream.
    fn compare_histories(&mut self, at: usize, old: &mut OldMaster, new: usize, luck: u64) {
        let master = &self.masters[new];
        let Some(has_leader) = master.node.as_ref().map(is_led) else { return };
        let (here, there) = (Endpoint::Master(at as u8), Endpoint::Master(new as u8));
        self.network.heal_link(here, there);
        self.network.heal_link(there, here);
        if master.program < HISTORIES_LEVEL {
            return;
        }

        self.line(here, "stray", || format!("compares its history with that of node {}", new + 1));
        for _ in 0..2 {
            self.hears_old_master(new, NodeInput::History(Box::new(old.stray.node.history())));
            let Some(history) = self.masters[new].node.as_ref().map(Node::history) else { return };

            // A directory that knows no members is not fenced, because it has no history yet.
            if !old.is_due && has_leader && old.stray.node.identity().newest_members().is_some() {
                let had_quorum = old.stray.node.raft().leader().is_some();
                self.count(if had_quorum { "old master met with a quorum" } else { "old master met" });
                old.is_due = true;
            }
            self.step_old(at, old, NodeInput::History(Box::new(history)));
        }

        // The new cluster must also prevail after a restart, and go on serving its clients.
        if again(luck, 3).is_multiple_of(32) {
            self.stop_master(new as u8, true);
        } else if let Some(client) = self.clients.first_mut().filter(|it| it.urgent.is_empty()) {
            client.queue_final_operations();
            self.queue.push(self.time, Event::ClientNext { client: 0 });
        }
    }

    /// Gives a master of the new cluster an input from the old one, which must not affect it.
    pub(super) fn hears_old_master(&mut self, at: usize, input: NodeInput) {
        let standing = |world: &Self| {
            let node = world.masters[at].node.as_ref();
            node.map(|it| (it.raft().term(), it.raft().leader(), it.is_serving()))
        };
        let before = standing(self);
        self.step_master(at, input);

        let after = standing(self);
        self.ledger.check(Invariant::OldFenced, before == after, || {
            format!("an old master takes node {} from {before:?} to {after:?}", at + 1)
        });
    }

    /// A message arrives at an address where an old master may run.
    pub(super) fn old_master_hears(&mut self, at: usize, input: NodeInput) {
        let Some(mut old) = self.old_masters.get_mut(at).and_then(Option::take) else { return };
        if old.stray.has_stepped {
            self.step_old(at, &mut old, input);
        }
        self.old_masters[at] = Some(old);
    }

    fn step_old(&mut self, at: usize, old: &mut OldMaster, input: NodeInput) {
        let was_fenced = old.is_due && !matches!(input, NodeInput::History(_));
        let served = old.stray.served;
        old.stray.now = self.true_now(at);
        let sent = old.stray.step(Duration::ZERO, input);

        let node = &old.stray.node;
        if old.is_due {
            let only_greets =
                sent.iter().all(|(it, _)| matches!(it.body, None | Some(Body::Hello(_) | Body::Denied(_))));
            let is_quiet = !was_fenced || (only_greets && old.stray.served == served);
            let says_why = node.alarms().iter().any(|it| it.contains("is fenced:"));
            let holds = is_quiet && says_why && !node.raft().has_vote();
            self.ledger.check(Invariant::OldFenced, holds, || {
                format!("old node {} has met the new cluster, and is not fenced: {:?}", at + 1, node.alarms())
            });
        }
        self.send_for_stray(at as u8, sent);
    }
}
