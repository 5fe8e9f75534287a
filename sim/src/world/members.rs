//! The present members, and the operator who starts and stops machines when they change.
//!
//! Directories are damaged, and members changed, only while every membership that may still decide something keeps a
//! majority of intact directories. Data that a majority has lost cannot be recovered.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::Event,
        random::{Purpose, chance, draw},
        time::MILLISECOND,
        wire,
    },
    machines::master::Master,
    metrics::marks::SimMark,
    oracle::{Invariant, contact::LATE_HEARTBEATS, quorum::is_quorum},
    plan::{CorePlan, MemberAction, MemberStep, Operation},
    workloads::requests::member_changes,
};
use quorate_core::{
    command::LogCommand,
    contract::Entry,
    identity::DirectoryStatus,
    limits::{INHERITED_INDEXES, PROMOTED_PERCENT},
    raft::{Raft, Role, membership::Membership},
    state::Members,
    types::{Index, NodeId},
};
use quorate_proto::{
    v1 as pb,
    v1::{RefusalCode, client_reply::Body, client_request::Body as Ask, member_change},
};
use std::{collections::BTreeSet, time::Duration};

/// How long a change may still be made after its client gave up, in milliseconds.
const UNSURE_MS: u64 = 30_000;
/// The chance that a removed machine is switched off, in parts per million.
const SWITCHED_OFF_PPM: u64 = 500_000;

/// The time between two checks of the operator.
const OPERATOR_LOOKS: u64 = 50 * MILLISECOND;
/// The chance that a machine runs before it is added, in parts per million.
const EARLY_PPM: u64 = 250_000;

/// The chance that a machine with an empty directory is started as if it founded the cluster, in parts per million.
const FORGETS_PPM: u64 = 300_000;

/// The changes of the members, as soon as any node has applied them.
#[derive(Default)]
pub(super) struct MemberHistory {
    /// The newest members; `None` until the cluster has begun.
    members: Option<Members>,
    /// All memberships so far, the oldest first.
    pub(super) past: Vec<Membership>,
    /// The same with their entries, including changes of only a directory or a priority.
    made: Vec<(Index, Membership)>,
    /// The entry that made the newest members, or recorded one of their directories.
    at: Index,
    /// Until when a change may still be made after its client gave up, in nanoseconds.
    unsure_until: u64,
    /// Changes that the operator still has to handle.
    waits: Vec<Wait>,
}

/// A node that was removed or replaced.
#[derive(Clone, Copy)]
struct Wait {
    id: u64,
    replaced: bool,
    /// Whether the cluster has confirmed the change.
    told: bool,
}

impl MemberHistory {
    /// The members of a cluster that begins with these, if there are any.
    pub(super) fn of(members: Option<Members>) -> Self {
        let past: Vec<Membership> = members.iter().map(|members| members.membership().clone()).collect();
        let at = Index(members.as_ref().map_or(0, Members::index));
        let made = past.iter().map(|past| (at, past.clone())).collect();
        Self { members, past, made, at, ..Self::default() }
    }

    /// The newest members, once the cluster has begun.
    pub(super) const fn members(&self) -> Option<&Members> {
        self.members.as_ref()
    }

    /// The newest membership, once the cluster has begun.
    pub(super) fn membership(&self) -> Option<&Membership> {
        self.members.as_ref().map(Members::membership)
    }
}

impl World {
    /// Whether the members change in this run.
    pub(super) const fn changes_members(&self) -> bool {
        self.plan.masters.founders > 0
    }

    /// Starts some of the future members before they are added.
    pub(super) fn spares_begin(&mut self) {
        let founders: BTreeSet<NodeId> = self.founders.members().collect();
        for place in self.plan.masters.founding()..self.masters.len() {
            if chance(draw(self.plan.seed, Purpose::Operator, &[place as u64]), EARLY_PPM) {
                self.marks.hit(SimMark::SpareEarly);
                self.masters[place].joins = Some(founders.clone());
            }
        }
    }

    /// The newest membership that any node has applied.
    pub(super) fn membership(&self) -> &Membership {
        self.member_history.membership().unwrap_or(&self.founders)
    }

    /// Whether a master is a member with its present directory.
    pub(super) fn is_member(&self, place: usize) -> bool {
        let master = &self.masters[place];
        match &self.member_history.members {
            None => place < self.plan.masters.founding(),
            Some(members) => members.get(master.id).is_some_and(|it| it.storage == master.storage.0),
        }
    }

    /// Checks after a step whether the node is the first to apply a change.
    pub(super) fn follow_members(&mut self, at: usize) {
        let Some(node) = &self.masters[at].node else { return };
        let (members_at, run) = (node.raft().membership_index(), self.masters[at].run);
        if self.follows[at] != (run, members_at) {
            self.follows[at] = (run, members_at);
            let now = self.masters[at].clock.local(self.time);
            if let Some(oracles) = &mut self.oracles {
                oracles.contact.follows((at, run), now);
            }
        }
        // By the state's own index, because a node that fails to follow its state does not change `members_at` either.
        let known = node.state().members();
        let applied = (run, Index(known.map_or(0, Members::index)), members_at);
        if core::mem::replace(&mut self.members_checked[at], applied) != applied {
            let own = node.raft().membership();
            let known = known.map(Members::membership);
            self.ledger.check(Invariant::MembersFollow, known.is_none_or(|known| known == own), || {
                format!("node {} decides with {own}; its state says {known:?}", at + 1)
            });
        }

        if members_at <= self.member_history.at {
            return;
        }
        let Some(next) = node.state().members().cloned() else { return };
        self.member_history.members = Some(next);
        self.member_history.at = members_at;
        let Some(next) = &self.member_history.members else { return };
        self.member_history.made.push((members_at, next.membership().clone()));
        if self.member_history.past.last() != Some(next.membership()) {
            self.member_history.past.push(next.membership().clone());
        }
        for master in &mut self.masters {
            let now = next.get(master.id).map(|it| it.storage);
            // A replaced master takes part only after it was told that it joins.
            if master.wiped && master.joins.is_some() && now == Some(master.storage.0) {
                self.marks.hit(SimMark::MemberBack);
                master.new_directory_known();
            }
        }
    }

    /// The memberships that may still decide something.
    pub(super) fn in_force(&self) -> Vec<&Membership> {
        let own = self.masters.iter().filter_map(|master| Some(master.node.as_ref()?.raft().membership()));
        let mut all: Vec<&Membership> = own.filter(|it| it.all_voters().next().is_some()).collect();
        all.push(self.membership());
        all.sort_by_key(|it| it.to_string());
        all.dedup();
        all
    }

    /// Whether a change is requested, or may be in a log without being applied.
    pub(super) fn change_pending(&self) -> bool {
        let asks = |request: &pb::ClientRequest| matches!(request.body, Some(Ask::ChangeMembers(_)));
        let asked = self.clients.iter().any(|it| it.busy.as_ref().is_some_and(|busy| asks(&busy.request)));
        let applied =
            self.masters.iter().filter_map(|it| it.node.as_ref()).map(|it| it.state().index()).max();
        let applied = applied.unwrap_or(Index(0));
        let changes = |entry: &Entry| {
            entry.index > applied
                && wire::proposal(&entry.data).is_some_and(|proposal| {
                    matches!(
                        proposal.command,
                        LogCommand::ChangeMembers { .. }
                            | LogCommand::LeaveJoint
                            | LogCommand::FoundMembers { .. }
                    )
                })
        };
        let logged = self.masters.iter().any(|master| {
            let image = &master.disk.image;
            let memory = master.node.as_ref().map(|node| node.raft());
            let in_memory = memory.into_iter().flat_map(|raft| {
                (applied.0 + 1..=raft.last_index().0).filter_map(|index| raft.entry(Index(index)))
            });
            image.entries.iter().rev().take_while(|entry| entry.index > applied).any(changes)
                || in_memory.into_iter().any(changes)
        });
        let joint = self.membership().is_joint();
        asked
            || logged
            || joint
            || self.member_history.members.is_none()
            || self.time < self.member_history.unsure_until
    }

    /// Whether a majority of these voters has intact directories, not counting this master.
    fn enough_without(&self, place: Option<usize>, voters: &Membership) -> bool {
        is_quorum(voters, |other| {
            let whole = |it: &Master| it.intact() && !it.gone && !it.disk.image.is_damaged();
            Some(other) != place && self.masters.get(other).is_some_and(whole) && self.is_member(other)
        })
    }

    /// Whether the directory of this master may be lost. If the members do not change, the plan already ensures that.
    pub(super) fn may_lose(&self, place: u8) -> bool {
        let place = usize::from(place);
        !self.changes_members()
            || (!self.change_pending()
                && self.in_force().into_iter().all(|voters| self.enough_without(Some(place), voters)))
    }

    /// Whether a reasonable operator would request these steps now.
    pub(super) fn is_sensible(&self, steps: &[MemberStep]) -> bool {
        // If no directory is damaged in this run, the cluster itself must refuse unsafe changes.
        if self.damageable.masters.is_empty() {
            return true;
        }
        let Some(members) = self.member_history.members.as_ref().filter(|_| !self.change_pending()) else {
            return false;
        };
        let replaced = |place: usize| {
            steps.iter().any(|it| it.what == MemberAction::Replace && usize::from(it.master) == place)
        };
        let given_up = (0..self.masters.len()).find(|place| replaced(*place));
        match members.changed(&member_changes(steps)) {
            Ok(next) => {
                self.enough_without(given_up, next.membership())
                    && self.in_force().into_iter().all(|voters| self.enough_without(given_up, voters))
            }
            Err(_) => true,
        }
    }

    /// Skips the next operations of a client if they are changes that are not reasonable now.
    pub(super) fn skip_changes(&mut self, place: u8, now_ms: u64) {
        let client = usize::from(place);
        while let Some(operation) = self.clients[client].next_planned(now_ms).cloned() {
            let skipped = match &operation {
                Operation::ChangeMembers { steps } => !self.is_sensible(steps),
                _ => false,
            };
            self.marks.hit_if(skipped, SimMark::ChangeSkipped);
            if !skipped && !self.skips_level(&operation) {
                return;
            }
            self.clients[client].skip();
        }
    }

    /// Handles the end of a client's change; `None`: the outcome is unknown. The operator does what the change requires.
    pub(super) fn members_changed(&mut self, request: &pb::ClientRequest, reply: Option<&pb::ClientReply>) {
        let Some(Ask::ChangeMembers(ask)) = &request.body else { return };
        let Some(body) = reply.and_then(|reply| reply.body.as_ref()) else {
            self.member_history.unsure_until = self.time + UNSURE_MS * MILLISECOND;
            return;
        };
        let exists = matches!(body, Body::Refusal(it) if it.code() == RefusalCode::AlreadyExists);
        let done = matches!(body, Body::ChangeMembers(_));
        self.marks.hit(if done { SimMark::ChangeDone } else { SimMark::ChangeRefused });
        for change in ask.changes.iter().filter_map(|change| change.change.as_ref()) {
            use member_change::Change as Asked;
            match change {
                Asked::Add(member) if done || exists => self.operator_starts(member.id),
                Asked::Replace(id) | Asked::Remove(id) if done => {
                    let replaced = matches!(change, Asked::Replace(_));
                    self.member_history.waits.push(Wait { id: *id, replaced, told: true });
                }
                _ => {}
            }
        }
        let at = Index(reply.map_or(0, |reply| reply.index));
        if done && self.changes_members() {
            let known = self.was_known(at);
            self.ledger.check(Invariant::ChangeKnown, known, || {
                format!(
                    "the change at {at} is answered, and the members are {}",
                    self.member_history.membership().map_or_else(String::new, ToString::to_string)
                )
            });
        }
        self.operator_looks();
    }

    /// Stops removed and replaced machines. They are needed until the change is complete, so the operator waits for the
    /// cluster's confirmation.
    pub(super) fn operator_looks(&mut self) {
        if self.member_history.waits.is_empty() {
            return;
        }
        let newest = self.member_history.members.as_ref().map(Members::index);
        let over = !self.membership().is_joint() && newest.is_some_and(|newest| self.is_known(Index(newest)));
        let (done, waits) = self.member_history.waits.drain(..).partition(|wait: &Wait| wait.told || over);
        self.member_history.waits = waits;
        if !self.member_history.waits.is_empty() {
            self.queue.push(self.time + OPERATOR_LOOKS, Event::Operator);
        }
        let done: Vec<Wait> = done;
        for Wait { id, replaced, .. } in done {
            let Some(place) = self.machine_of(id).filter(|_| self.is_over(id, replaced)) else { continue };
            if replaced {
                self.stop_master(place, true);
                self.masters[usize::from(place)].empty();
                self.masters[usize::from(place)].gone = false;
                self.operator_starts(id);
            } else {
                self.operator_removes(id);
            }
        }
    }

    /// At the end, the operator compares the machines with the list of members. Directories that were replaced are emptied,
    /// also after changes whose clients gave up, and so are those that can never take part again because their node was
    /// removed and added again.
    pub(super) fn operator_tidies(&mut self) {
        let Some(members) = &self.member_history.members else { return };
        let given_up = |master: &&Master| {
            let standing = master.node.as_ref().map(|node| node.identity().standing());
            let denied = matches!(standing, Some(DirectoryStatus::Denied(_)));
            let useless = |given_up: &[u64]| given_up.contains(&master.storage.0) || denied;
            let it = members.get(master.id);
            !master.outside && it.is_some_and(|it| it.storage == 0 && useless(&it.given_up))
        };
        let ids: Vec<u64> = self.masters.iter().filter(given_up).map(|master| master.id.0).collect();
        self.member_history.waits.extend(ids.into_iter().map(|id| Wait { id, replaced: true, told: false }));
        self.operator_looks();
    }

    /// Whether a majority of the newest members will still know the change at `index` after a restart.
    fn is_known(&self, index: Index) -> bool {
        self.is_known_to(self.membership(), index)
    }

    /// The same for the members after that change, or any later ones, because the answer may have been delayed.
    fn was_known(&self, index: Index) -> bool {
        let mut later = self.member_history.made.iter().filter(|(made, _)| *made >= index);
        self.is_known(index) || later.any(|(_, members)| self.is_known_to(members, index))
    }

    fn is_known_to(&self, members: &Membership, index: Index) -> bool {
        is_quorum(members, |place| {
            let Some(master) = self.masters.get(place) else { return false };
            let image = &master.disk.image;
            // Directories that were lost do not count against it.
            let lost = master.wiped || master.rolled || image.is_damaged();
            // A commit index beyond the end of the log does not count.
            let known = image.hard_state.commit.min(image.last().index).max(image.start.index);
            lost || known >= index
        })
    }

    /// Whether the removal or replacement still holds: the node may have been added again, or have a new directory.
    fn is_over(&self, id: u64, replaced: bool) -> bool {
        let members = self.member_history.members.as_ref();
        match members.and_then(|members| members.get(NodeId(id))) {
            Some(member) => replaced && member.storage == 0,
            None => !replaced,
        }
    }

    fn machine_of(&self, id: u64) -> Option<u8> {
        let place = id.checked_sub(1).and_then(|place| u8::try_from(place).ok());
        place.filter(|place| usize::from(*place) < self.masters.len())
    }

    /// Starts a machine for an existing cluster, with the members that it is told.
    fn operator_starts(&mut self, id: u64) {
        let Some(place) = self.machine_of(id) else { return };
        let told: BTreeSet<NodeId> = self.membership().members().collect();
        let master = &mut self.masters[usize::from(place)];
        // A directory that is in use keeps the members that it was told before. Some operators forget the option to join.
        let luck = draw(self.plan.seed, Purpose::Operator, &[id, self.time, 1]);
        // If all of them did, they would found another cluster: see `stray`.
        let one = place == 0 && self.plan.masters.founding() > 1;
        let forgets = master.wiped && one && chance(luck, FORGETS_PPM);
        if master.disk.image.voters.is_empty() && master.node.is_none() && master.has_idle_disk() {
            self.marks.hit_if(forgets, SimMark::JoinForgotten);
            master.joins = (!forgets).then_some(told);
        }
        master.gone = false;
        let run = master.run;
        self.line(Endpoint::Master(place), "operator", || "starts it".to_owned());
        self.start_master(place, run);
    }

    fn operator_removes(&mut self, id: u64) {
        let Some(place) = self.machine_of(id) else { return };
        let luck = draw(self.plan.seed, Purpose::Operator, &[id, self.time]);
        if chance(luck, SWITCHED_OFF_PPM) && !self.settling {
            self.marks.hit(SimMark::RemovedOff);
            self.stop_master(place, false);
            let master = &mut self.masters[usize::from(place)];
            // It needs an empty directory if it is ever added again.
            master.gone = true;
            master.empty();
        } else {
            self.marks.hit(SimMark::RemovedOn);
        }
    }

    /// What is still missing from the changes that were made.
    pub(super) fn changing(&self) -> Option<String> {
        if self.membership().is_joint() {
            return Some(format!("{} is not left", self.membership()));
        }
        let members = self.member_history.members.as_ref()?;
        let unknown = |master: &&Master| {
            let own = members.get(master.id).is_some_and(|it| it.storage == 0);
            let there = master.node.is_some() && !master.outside && self.hears_its_leader(master);
            own && there && master.joins.is_some()
        };
        if let Some(waits) = self.masters.iter().find(unknown) {
            return Some(format!("the directory of node {} is not known", waits.id));
        }
        self.passed_over(members)
    }

    /// A member that has just started, and has not yet heard from a majority.
    pub(super) fn waits_for_others(&self) -> Option<String> {
        let waits = |master: &&Master| {
            let counts = !master.outside && !master.wiped && !master.rolled;
            counts
                && self.is_member(usize::from(master.place))
                && master.node.as_ref().is_some_and(quorate_core::Node::waits_for_majority)
        };
        self.masters.iter().find(waits).map(|master| format!("node {} waits for a majority", master.id))
    }

    /// A voter that should lead instead of the present leader, and could.
    fn passed_over(&self, members: &Members) -> Option<String> {
        let leader = &self.masters[usize::from(self.leader()?)];
        let priority = |node: NodeId| members.get(node).map_or(0, |it| it.priority);
        let follows = |raft: &Raft| raft.role() == Role::Follower && raft.leader() == Some(leader.id);
        // A leader considers its state different until the next index where states are compared, which requires more entries.
        let differs = |node: NodeId| {
            let raft = leader.node.as_ref().map(|it| it.raft());
            raft.is_some_and(|raft| raft.differing().any(|(other, _)| other == node))
        };
        let could = |master: &&Master| {
            let it = master.node.as_ref().map(|node| node.raft());
            let votes = it.is_some_and(|raft| {
                raft.has_vote() && follows(raft) && raft.membership().is_voter(master.id)
            });
            let preferred = priority(master.id) >= 0 && priority(master.id) > priority(leader.id);
            !master.outside && votes && preferred && !differs(master.id)
        };
        let better = self.masters.iter().find(could).filter(|_| !leader.outside)?;
        Some(format!("node {} leads, and node {} is to lead rather", leader.id, better.id))
    }

    /// Checks the entries that a leader adds: a new voter must have most of the log on its disk.
    pub(super) fn caught_up(&mut self, at: usize, entries: &[Entry]) {
        let Some(node) = self.masters[at].node.as_ref().filter(|_| self.changes_members()) else { return };
        let own = |entry: &&Entry| node.raft().role() == Role::Leader && entry.term == node.raft().term();
        let (mut late, mut looked, mut silent) = (Vec::new(), false, None);
        for entry in entries.iter().filter(own) {
            let Some(proposal) = wire::proposal(&entry.data) else { continue };
            // A repeated request gets its former answer, and changes nothing.
            if proposal.request.is_some_and(|request| node.state().has_answered(&request)) {
                continue;
            }
            let LogCommand::ChangeMembers { changes } = proposal.command else { continue };
            // A change that will be refused has no effect. An earlier leader may have known other members.
            let Some(members) = node.state().members() else { continue };
            let Ok(next) = members.changed(&changes) else { continue };
            silent = silent.max(self.silence_of(at, next.membership()));
            for change in changes {
                let Some(member_change::Change::Promote(id)) = change.change else { continue };
                let learns = !members.membership().is_voter(NodeId(id));
                let Some(place) = self.machine_of(id).filter(|_| learns) else { continue };
                let master = &self.masters[usize::from(place)];
                // The leader cannot know that a directory was lost meanwhile, or that a later leader has dropped its entries.
                let same = members.get(master.id).is_some_and(|it| it.storage == master.storage.0);
                let heard = master.disk.image.hard_state.term <= entry.term;
                if !same || !heard || !master.intact() {
                    continue;
                }
                looked = true;
                let held = master.disk.image.last().index;
                let passed = entry.index.0 - entry.index.0 % INHERITED_INDEXES;
                if (held.0 + 1).saturating_sub(passed) * 100 < (entry.index.0 - passed) * PROMOTED_PERCENT {
                    late.push(format!("node {id} has {held} of {} entries", entry.index));
                }
            }
        }
        if let Some(silent) = silent {
            let timing = self.timing;
            let most = timing.election_max + timing.heartbeat * LATE_HEARTBEATS;
            self.ledger.check(Invariant::ChangeHealthy, silent <= most, || {
                format!(
                    "leader {} adds a change; no majority of those after it was heard for {silent:?}",
                    at + 1
                )
            });
        }
        if looked {
            self.ledger
                .check(Invariant::CaughtUp, late.is_empty(), || format!("{} is to vote", late.join(", ")));
        }
    }

    fn silence_of(&self, at: usize, members: &Membership) -> Option<Duration> {
        let master = &self.masters[at];
        let now = master.clock.local(self.time);
        self.oracles.as_ref()?.contact.silence_of(master, now, members)
    }

    /// The planned core, and further masters if a majority of the present members needs them.
    pub(super) fn core_of_members(&self, planned: CorePlan) -> CorePlan {
        let mut core = planned;
        let all = || (0..self.masters.len() as u8).collect();
        if self.change_pending() {
            core.masters = all();
            return core;
        }
        let in_force = self.in_force();
        let whole = |it: &Master| it.intact() && !it.gone && !it.disk.image.is_damaged();
        let left_out = |place: &u8| self.plan.left_out.contains(place);
        let mut more: Vec<u8> = all();
        more.sort_by_key(left_out);
        for place in more {
            let enough = in_force.iter().all(|voters| {
                is_quorum(voters, |other| {
                    core.masters.contains(&(other as u8))
                        && self.masters.get(other).is_some_and(whole)
                        && self.is_member(other)
                })
            });
            if enough {
                break;
            }
            let useful = self.is_member(usize::from(place)) && whole(&self.masters[usize::from(place)]);
            if useful && !core.masters.contains(&place) {
                core.masters.push(place);
            }
        }
        core.masters.sort_unstable();
        core
    }
}
