//! The phase after the faults. A quorum of masters, some executors and all clients are repaired. All other faults stay
//! forever: cut links, stopped or paused processes, slow or full disks. Faults that end would heal by luck; only
//! permanent ones show that the cluster does not wait for the broken machines. Within a time limit every accepted job
//! must have ended, all replicas of the core must agree, and clients must be served.

use super::{World, recoverable::recoverable};
use crate::{
    common::{endpoint::Endpoint, event::Event, time::MILLISECOND},
    machines::{executor::Executor, master::Master},
    metrics::marks::SimMark,
    oracle::{Invariant, keys::unswept_key, pages::kept_room, reading::job_ended, stall::Stall},
    plan::{CorePlan, FaultKind, Operation, between, both_ways},
    workloads::client::Client,
};
use quorate_core::{
    Node,
    level::V2_LEVEL,
    types::{ExecutorId, Index, JobId},
};
use quorate_proto::v1::{self as pb, client_reply::Body, client_request::Body as Ask};
use std::collections::BTreeSet;

/// The time between two checks.
const LOOK: u64 = 100 * MILLISECOND;
/// While new entries are being added, replicas need only have those of this long ago.
const LOOK_BACK: u64 = 30_000 * MILLISECOND;
/// How often services are canceled.
const CANCEL_EVERY: u64 = 1_500 * MILLISECOND;

impl World {
    /// The machines that are repaired. A cluster that has not begun everywhere needs all of them.
    pub(super) fn core(&self) -> CorePlan {
        if let Some(core) = &self.core {
            return core.clone();
        }
        match &self.plan.core {
            Some(core) if self.known_to_all() && self.changes_members() => self.core_of_members(core.clone()),
            Some(core) if self.known_to_all() => core.clone(),
            _ => CorePlan {
                masters: (0..self.masters.len() as u8).collect(),
                executors: (0..self.executors.len() as u8).collect(),
            },
        }
    }

    pub(super) fn settle(&mut self) {
        self.give_up_cluster();
        let core = self.core();
        self.core = Some(core.clone());
        let leader = self.leader();
        self.damage_is_mended();
        self.settling = true;
        if let Some(cost) = &mut self.cost {
            cost.stop();
        }
        self.note("settle", || format!("the faults are over for {core:?}"));
        self.mark(60, 0, 0, &[]);
        self.marks
            .hit_if(leader.is_some_and(|leader| !core.masters.contains(&leader)), SimMark::SettleOutsideLed);
        self.heal_links(&core);
        let mut left_out = if self.begun() { self.plan.left_out.clone() } else { Vec::new() };
        left_out.retain(|place| !core.masters.contains(place) && self.may_lose(*place));
        for place in left_out {
            self.masters[usize::from(place)].gone = true;
            self.stop_master(place, true);
        }
        for at in 0..self.masters.len() {
            let outside = !core.masters.contains(&(at as u8));
            self.masters[at].outside = outside;
            if !outside {
                self.heal_master(at);
            }
        }
        for one in 0..self.masters.len() as u8 {
            for other in 0..one {
                self.connect(other, one);
            }
        }
        for at in 0..self.executors.len() {
            let outside = !core.executors.contains(&(at as u8));
            self.executors[at].outside = outside;
            if !outside {
                self.heal_executor(at);
            }
        }
        self.store.settle();
        self.availability.settle();
        for place in 0..self.clients.len() {
            let client = &mut self.clients[place];
            client.doubles.clear();
            client.action_requests.clear();
            client.stalls = client.stalls.min(1);
            if self.plan.core.is_some() {
                client.queue_final_operations();
            }
            self.client_goes_on(place as u8);
            self.queue.push(self.time, Event::ClientNext { client: place as u8 });
        }
        self.still_broken();
        self.queue.push(self.time + LOOK, Event::SettleCheck);
    }

    /// Marks runs in which something outside of the core is broken, which must have no effect on the core.
    fn still_broken(&mut self) {
        let dead = |master: &Master| master.outside && (master.node.is_none() || master.pauses > 0);
        let lost = |executor: &Executor| {
            executor.outside && (executor.agent.is_none() || executor.pauses > 0 || executor.freezes > 0)
        };
        let (masters, executors) = (self.masters.iter().any(dead), self.executors.iter().any(lost));
        self.marks.hit_if(masters || executors, SimMark::SettleCrippled);
        self.marks.hit_if(executors, SimMark::SettleExecutorLost);
    }

    /// Repairs the links among the core, and from clients to all masters. All other links stay as they are.
    fn heal_links(&mut self, core: &CorePlan) {
        if self.plan.core.is_none() {
            self.cuts.clear();
            return self.network.heal();
        }
        self.network.hold_for_ever();
        for &fault in &self.active {
            // Ends filters everywhere: a leader whose heartbeats arrive, while its appends never do, would lead forever without committing.
            // No real network does that.
            if matches!(self.plan.faults[fault].kind, FaultKind::Filter { .. }) {
                self.network.calm(fault);
            }
        }
        let masters = core.masters.iter().map(|&place| Endpoint::Master(place));
        let executors = core.executors.iter().map(|&place| Endpoint::Executor(place));
        let clients = (0..self.clients.len() as u8).map(Endpoint::Client);
        let all: Vec<Endpoint> = masters.chain(executors).chain(clients).collect();
        for &from in &all {
            for &to in &all {
                self.network.heal_link(from, to);
            }
        }
        for client in (0..self.clients.len() as u8).map(Endpoint::Client) {
            for master in (0..self.masters.len() as u8).map(Endpoint::Master) {
                self.network.heal_link(client, master);
                self.network.heal_link(master, client);
            }
        }
    }

    /// Cuts off a leader outside of the core, so that the core must elect its own.
    fn cut_outside_leader(&mut self) {
        let Some(leader) = self.leader().filter(|&leader| self.masters[usize::from(leader)].outside) else {
            return;
        };
        let inside: Vec<u8> =
            self.masters.iter().filter(|master| !master.outside).map(|master| master.place).collect();
        let own = Endpoint::Master(leader);
        if inside.iter().any(|&place| self.network.open(own, Endpoint::Master(place))) {
            self.note("cut off", || format!("node {} leads outside of the core", leader + 1));
            self.mark(62, leader, 0, &[]);
            for (from, to) in both_ways(&between(&[leader], &inside)) {
                self.network.cut(from, to);
            }
        }
    }

    fn heal_master(&mut self, at: usize) {
        let master = &mut self.masters[at];
        master.slow.clear();
        master.steps.clear();
        (master.full, master.unreadable, master.joins_syncs) = (0, 0, 0);
        master.disk.lie = None;
        master.disk.failing &= master.gone;
        if master.clock.is_frozen() {
            master.clock.freeze(self.time, false);
        }
        master.stalls = master.stalls.min(1);
        self.unstall(at);
        if self.masters[at].pauses > 0 {
            self.masters[at].pauses = 0;
            self.resume_master(at);
        }
        for (point, _) in self.masters[at].take_points() {
            self.switch_point(at, point);
        }
        let run = self.masters[at].run;
        self.start_master(at as u8, run);
    }

    fn heal_executor(&mut self, at: usize) {
        self.executors[at].drains.clear();
        self.executors[at].heartbeat_holds = 0;
        self.executors[at].unable = 0;
        self.executors[at].held_heartbeats.clear();
        if self.executors[at].freezes > 0 {
            self.executors[at].freezes = 1;
            self.thaw(at as u8);
        }
        if self.executors[at].pauses > 0 {
            self.executors[at].pauses = 0;
            self.resume_agent(at);
        }
    }

    pub(super) fn settle_check(&mut self) {
        self.mark(61, 0, 0, &[]);
        for place in 0..self.executors.len() {
            // An agent that was asked to end may have ended only now.
            let run = self.executors[place].run;
            self.start_agent(place as u8, run);
        }
        self.cut_outside_leader();
        self.operator_tidies();
        self.restart_diverged();
        let open = self.open_jobs();
        let since = self.time - self.plan.duration_ms * MILLISECOND;
        if since % CANCEL_EVERY < LOOK {
            self.cancel_services(&open);
            self.disarm_alarms();
            self.open_executors();
            (0..self.executors.len() as u8).for_each(|place| self.ask_for_garbage(place));
        }
        if since > self.plan.settle_ms * MILLISECOND / 2 && self.stays_below(V2_LEVEL) {
            self.store.give_up();
        }
        let busy = self.clients.iter().any(|client| client.busy.is_some() || !client.urgent.is_empty());
        for at in 0..self.masters.len() {
            // A master may have stopped only after the faults, for instance a slow one that had yet to notice a failed write.
            if !self.masters[at].outside && self.masters[at].node.is_none() {
                self.start_master(at as u8, self.masters[at].run);
            }
        }
        for at in 0..self.executors.len() {
            // An agent may still have been ending when the faults were over.
            if !self.executors[at].outside && self.executors[at].agent.is_none() {
                self.start_agent(at as u8, self.executors[at].run);
            }
        }
        // Only now, so that the run does not end before a master that has just started has caught up.
        let apart = self.differing_replicas();
        let idle = self
            .unsettled_executor()
            .or_else(|| self.unknown_level())
            .or_else(|| self.uncollected())
            .or_else(|| self.leftover(open.is_empty()));
        let changing = self.old_masters_return().or_else(|| self.changing()).or_else(|| self.level_due());
        let changing = changing.or_else(|| self.store.unsettled()).or_else(|| self.uncleaned());
        let changing = changing.or_else(|| self.application_waits());
        let unsure = self
            .states_differ()
            .or_else(|| self.short_of_room())
            .or_else(|| self.delayed_read())
            .or_else(|| self.diverged_without_alarm())
            .or_else(|| self.waits_for_others());
        let unaware = self.unaware();
        let still = apart.is_none() && !busy && idle.is_none() && changing.is_none() && unsure.is_none();
        let still = still && unaware.is_none();
        if open.is_empty() && still && self.begun() {
            self.finished = true;
            self.ledger.check(Invariant::Liveness, true, String::new);
            self.ledger.check(Invariant::RemovedTold, true, String::new);
            self.note("whole", || "every job has ended, all replicas agree".to_owned());
            return;
        }
        if since > self.plan.settle_ms * MILLISECOND {
            let rest =
                !busy && idle.is_none() && changing.is_none() && self.unsure_among_reachable().is_none();
            let rest = rest && unaware.is_none();
            if open.is_empty() && rest && self.begun() && self.differing_replicas_but_starving().is_none() {
                self.count("let off, because more would have to be written, or less");
                (self.finished, self.let_off) = (true, true);
                return;
            }
            if let Err(reason) = recoverable(&self.available_machines()) {
                self.excused = Some(reason);
                self.count("stall excused");
                self.finished = true;
                return;
            }
            if let Some(unaware) = unaware {
                self.ledger.report(Invariant::RemovedTold, unaware);
                return;
            }
            if let Some((id, _, _)) = open.iter().find(|(id, _, _)| self.has_yet_to_rest(id)) {
                self.ledger
                    .check(Invariant::ZeroRests, false, || format!("job {id} has no tasks, and a process"));
                return;
            }
            let jobs =
                open.iter().map(|(id, state, _)| format!("job {id} is {state:?} [{}]", self.tasks(id)));
            let stall = Stall {
                has_begun: self.begun(),
                jobs: jobs.collect(),
                replicas: apart,
                has_busy_clients: busy,
                others: [idle, changing, unsure].into_iter().flatten().collect(),
            };
            self.ledger.report(Invariant::Liveness, stall.message(since / MILLISECOND));
            return;
        }
        self.queue.push(self.time + LOOK, Event::SettleCheck);
    }

    pub(super) fn newest(&self) -> Option<&Node> {
        self.masters
            .iter()
            .filter(|master| !master.outside)
            .filter_map(|master| master.node.as_ref())
            .max_by_key(|node| node.state().index())
    }

    /// The open jobs: id, state, and whether it may never end by itself.
    pub(super) fn open_jobs(&self) -> Vec<(String, pb::JobState, bool)> {
        let Some(node) = self.newest() else { return Vec::new() };
        node.state()
            .jobs()
            .filter(|(_, job)| !job_ended(job.state()))
            .map(|(id, job)| {
                let kind = job.specification.as_ref().map(pb::JobSpecification::r#type);
                (
                    id.as_str().to_owned(),
                    job.state(),
                    kind == Some(pb::JobType::Service) || job.progress.is_some(),
                )
            })
            .collect()
    }

    fn tasks(&self, id: &str) -> String {
        let ask = pb::GetJobRequest { id: id.to_owned(), tasks: true, ..pb::GetJobRequest::default() };
        let Some(node) = self.newest() else { return String::new() };
        let reply = node.state().query(&pb::ClientRequest { body: Some(Ask::GetJob(ask)) });
        let Some(Body::Job(status)) = reply.body else { return String::new() };
        let tasks = status.tasks.iter().map(|task| {
            let (state, executor, wait) = (task.state(), task.executor, task.not_before_ms);
            format!("{}: {state:?} epoch {} executor {executor} not before {wait}", task.number, task.epoch)
        });
        let slots = status.job.and_then(|job| job.specification).map_or(0, |what| what.slots_per_task);
        format!("slots {slots}; {}", tasks.collect::<Vec<_>>().join(", "))
    }

    /// Lets an idle client cancel all services.
    fn cancel_services(&mut self, open: &[(String, pb::JobState, bool)]) {
        let idle = |client: &Client| client.busy.is_none() && client.urgent.is_empty();
        let Some(place) = self.clients.iter().position(idle) else { return };
        for (id, state, service) in open {
            // A cancel would hide that a service without tasks does not come to rest by itself.
            if *service && *state != pb::JobState::Canceling && !self.has_yet_to_rest(id) {
                self.clients[place].urgent.push_back(Operation::Cancel { id: id.clone(), timeout_ms: 2_000 });
            }
        }
        self.queue.push(self.time, Event::ClientNext { client: place as u8 });
    }

    /// Whether this is a service without tasks of which a process still runs on an executor of the core.
    fn has_yet_to_rest(&self, id: &str) -> bool {
        let job = self.newest().and_then(|node| node.state().job(&JobId::parse(id)?));
        let mut processes =
            self.executors.iter().filter(|it| !it.outside).flat_map(|it| it.processes.values());

        job.is_some_and(|job| job.specification().tasks == 0)
            && processes.any(|it| it.attempt.task.job.as_str() == id)
    }

    /// An executor of the core that reads tails, while the cluster does not know that. A master with an old program does not pass it on.
    fn unknown_level(&self) -> Option<String> {
        let state = self.newest().map(Node::state).filter(|state| state.write_level() >= V2_LEVEL)?;
        let is_unknown = |it: &&Executor| {
            let says_so = it.reads_tails && self.masters[usize::from(it.target)].program >= V2_LEVEL;
            says_so && !it.outside && it.id.is_some_and(|id| state.executor_level(id).is_none())
        };
        self.executors.iter().find(is_unknown).map(|it| format!("the level is not known of {}", it.line()))
    }

    /// An executor of the core that is not registered, or still runs or remembers an attempt although every job has ended.
    fn unsettled_executor(&self) -> Option<String> {
        let apart = |executor: &&Executor| {
            let serves = executor.agent.as_ref().is_some_and(|agent| agent.deadline().is_some());
            let remembers = executor.agent.as_ref().is_some_and(|agent| agent.attempts().next().is_some());
            !serves || !executor.processes.is_empty() || remembers || !executor.unforgotten.is_empty()
        };
        self.executors.iter().filter(|executor| !executor.outside).find(apart).map(Executor::line)
    }

    /// What the cluster has yet to give back once all jobs have ended.
    fn leftover(&self, jobs_have_ended: bool) -> Option<String> {
        let state = self.newest().filter(|_| jobs_have_ended)?.state();
        let keys = state.key_status();

        // An executor outside of the core may never hear that it must stop a task that needs no lease.
        let is_outside =
            |id| self.executors.iter().any(|it| it.outside && it.id.is_some_and(|own| own.0 == id));
        let has_holdovers = |id| state.holdovers(ExecutorId(id)).next().is_some();
        let is_due =
            |it: &pb::Reservation| !((it.forced || has_holdovers(it.executor)) && is_outside(it.executor));
        let reserved = || kept_room(state).into_iter().find(is_due).map(|it| format!("{it:?} stays"));
        let unswept = || unswept_key(state).map(|key| format!("{key:?} stays"));
        let expired = || {
            state.key_leases().find(|it| it.ends_ms < state.time().0).map(|it| format!("{it:?} has expired"))
        };
        let unfreed = keys
            .unfreed
            .filter(|oldest| *oldest < keys.compacted)
            .map(|it| format!("revision {it} is not freed"));
        unfreed.or_else(reserved).or_else(unswept).or_else(expired)
    }

    /// Whether a master can follow the leader. It cannot if a leader outside of the core is cut off from it, or cannot read a snapshot that
    /// it needs.
    pub(super) fn hears_its_leader(&self, master: &Master) -> bool {
        let Some(leader) = self.leader().filter(|&leader| self.masters[usize::from(leader)].outside) else {
            return true;
        };
        let readable = self.masters[usize::from(leader)].unreadable == 0;
        let (leader, own) = (Endpoint::Master(leader), Endpoint::Master(master.place));
        readable && !self.network.impaired(leader, own) && !self.network.impaired(own, leader)
    }

    /// Replicas of the core that differ or are behind. Masters whose directory was emptied or replaced by an old copy do not
    /// count. A leader outside of the core with a quorum is permitted; masters that it cannot reach, or that need a snapshot
    /// which it cannot read, may stay behind. While new entries are being added, for instance because of an executor outside
    /// of the core, replicas need only have those of some time ago.
    fn differing_replicas(&mut self) -> Option<String> {
        let positions = self.positions(|_| true);
        let newest = positions.last().map_or(Index(0), |(index, _)| *index);
        if self.looked_back.is_none_or(|(since, _)| self.time >= since + LOOK_BACK) {
            self.held_before = self.looked_back.map(|(_, index)| index);
            self.looked_back = Some((self.time, newest));
        }
        let oldest = positions.first().map_or(Index(0), |(index, _)| *index);
        let goes_on = self.looked_back.is_some_and(|(_, index)| newest > index);
        if goes_on && self.held_before.is_some_and(|held| held > Index(0) && oldest >= held) {
            return None;
        }
        (positions.len() != 1).then(|| format!("{positions:x?}"))
    }

    /// The positions of all replicas that count and for which `which` is true.
    fn positions(&self, which: impl Fn(&Node) -> bool) -> BTreeSet<(Index, u128)> {
        let inside = |master: &&Master| {
            let counts = self.is_member(usize::from(master.place));
            counts && !master.wiped && !master.rolled && !master.outside && self.hears_its_leader(master)
        };
        let live = self.masters.iter().filter(inside).filter_map(|master| master.node.as_ref());
        live.filter(|node| which(node)).map(|node| (node.state().index(), node.state().hash().0)).collect()
    }

    fn unsure_among_reachable(&self) -> Option<String> {
        let differ = self.states_differ_among_reachable();
        differ.or_else(|| self.short_of_room()).or_else(|| self.diverged_without_alarm())
    }

    /// Like [`differing_replicas`](Self::differing_replicas), but ignores nodes that cannot catch up while entries are being added.
    fn differing_replicas_but_starving(&self) -> Option<String> {
        let all = self.positions(|_| true);
        let before = self.held_before.or(self.looked_back.map(|(_, index)| index));
        let goes_on = before.is_some_and(|before| all.last().is_some_and(|(newest, _)| *newest > before));
        let positions = if goes_on { self.positions(|node| !self.starves(node)) } else { all };
        (positions.len() != 1).then(|| format!("{positions:x?}"))
    }

    /// Whether every new entry restarts the snapshot that a node needs. This happens with settings for frequent snapshots, slow
    /// transfers, and no log kept for slow followers, which operators are told to avoid.
    pub(super) fn starves(&self, node: &Node) -> bool {
        /// With this limit there is a snapshot after every few entries.
        const FEW_BYTES: u64 = 3_000;
        let log = &self.plan.masters.log;
        let set = log.snapshot_bytes <= FEW_BYTES && log.held_bytes == 0 && log.snapshot_rate > 0;
        let leader = self.leader().and_then(|place| self.masters[usize::from(place)].node.as_ref());
        set && leader.is_some_and(|leader| leader.raft().first_index() > node.raft().last_index().next())
    }
}
