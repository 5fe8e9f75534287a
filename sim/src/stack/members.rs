//! Changes of the members: the requests of clients, and what the operator then does with the machines.
//!
//! Directories are damaged, and members changed, only while every membership that may still decide something keeps a
//! majority of intact directories. Data that a majority has lost cannot be recovered.

use super::{MILLISECOND, Simulation, World, addresses::address, history::Ended, masters::Machine};
use crate::{
    common::random::{Purpose, chance},
    oracle::{Invariant, quorum::is_quorum},
    plan::{CorePlan, Damageable, MemberAction, MemberStep, Operation},
};
use quorate_core::{
    contract::MemberAddress,
    raft::membership::Membership,
    state::Members,
    types::{Index, NodeId},
};
use quorate_net::ClientError;
use quorate_proto::v1::{self as pb, RefusalCode, client_reply::Body, member_change::Change};
use std::collections::{BTreeMap, BTreeSet};

/// How long a change may still be made after its client gave up, in milliseconds.
const UNSURE_MS: u64 = 30_000;
/// The chance that a removed machine is switched off, in parts per million.
const SWITCHED_OFF_PPM: u64 = 500_000;
/// The chance that a machine runs before it is added, in parts per million.
const EARLY_PPM: u64 = 250_000;

/// The requested changes of the members.
#[derive(Default)]
pub(super) struct Asked {
    /// How many requests are in progress.
    busy: usize,
    /// Until when a change may still be made after its client gave up, in nanoseconds.
    unsure_until: u64,
}

fn node(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

/// The request for these steps.
fn request(steps: &[MemberStep]) -> Vec<pb::MemberChange> {
    let change = |step: &MemberStep| {
        let (place, id) = (usize::from(step.master), u64::from(step.master) + 1);
        let addressed = |moved| {
            let MemberAddress { peer, client } = address(place, moved);
            pb::AddMember { id, peer_address: peer, client_address: client }
        };
        let priority = |priority| Change::Priority(pb::MemberPriority { id, priority });
        let change = match step.what {
            MemberAction::Add => Change::Add(addressed(false)),
            MemberAction::Promote => Change::Promote(id),
            MemberAction::Demote => Change::Demote(id),
            MemberAction::Remove => Change::Remove(id),
            MemberAction::Replace => Change::Replace(id),
            MemberAction::Update => Change::Update(addressed(true)),
            MemberAction::Prefer => priority(5),
            MemberAction::Avoid => priority(-1),
            MemberAction::Neither => priority(0),
        };
        pb::MemberChange { change: Some(change) }
    };
    steps.iter().map(change).collect()
}

impl World {
    /// Whether the members change in this run.
    pub(super) const fn changes_members(&self) -> bool {
        self.plan.masters.founders > 0
    }

    fn founders(&self) -> BTreeMap<NodeId, MemberAddress> {
        (0..self.plan.masters.founding()).map(|place| (node(place), address(place, false))).collect()
    }

    /// The members that a master is told when it starts.
    pub(super) fn told(&self, place: usize) -> BTreeMap<NodeId, MemberAddress> {
        let master = &self.masters[place];
        let mut told = master.joins.clone().unwrap_or_else(|| self.founders());
        told.insert(node(place), address(place, master.moved));
        told
    }

    /// Whether a machine is used already, rather than waiting to be added.
    pub(super) fn is_wanted(&self, place: usize) -> bool {
        place < self.plan.masters.founding() || self.masters[place].joins.is_some()
    }

    /// The masters whose address may be changed.
    pub(super) fn places_that_move(&self) -> BTreeSet<usize> {
        let operations = self.plan.clients.iter().flat_map(|client| &client.operations);
        let steps = operations.filter_map(|planned| match &planned.operation {
            Operation::ChangeMembers { steps } => Some(steps),
            _ => None,
        });
        let moves = steps.flatten().filter(|step| step.what == MemberAction::Update);
        moves.map(|step| usize::from(step.master)).collect()
    }

    /// Starts some of the future members before they are added.
    pub(super) fn spares_begin(&mut self) {
        let founders = self.founders();
        for place in self.plan.masters.founding()..self.masters.len() {
            if !self.has_pods() && chance(self.draw(Purpose::Operator, &[place as u64]), EARLY_PPM) {
                self.count("members: one runs before it is added");
                self.masters[place].joins = Some(founders.clone());
            }
        }
    }

    /// The present voters and learners, according to the committed log.
    pub(super) fn membership(&self) -> &Membership {
        self.commits.configurations.newest().membership()
    }

    /// Whether a master is a member with its present directory.
    pub(super) fn is_member(&self, place: usize) -> bool {
        match self.commits.configurations.members() {
            None => place < self.plan.masters.founding(),
            Some(members) => {
                members.get(node(place)).is_some_and(|it| it.storage == self.masters[place].storage.0)
            }
        }
    }

    /// Updates machines after entries were committed.
    pub(super) fn follow_members(&mut self) {
        for what in core::mem::take(&mut self.commits.configurations.news) {
            self.count(what);
        }
        for place in 0..self.masters.len() {
            // A replaced master takes part only after it was told that it joins.
            let waits = self.masters[place].wiped && self.masters[place].joins.is_some();
            if waits && self.is_member(place) {
                self.masters[place].wiped = false;
            }
        }
    }

    fn is_whole(&self, place: usize) -> bool {
        let whole = |it: &Machine| !it.wiped && !it.doomed && !it.gone && !it.troubles.rotten;
        self.masters.get(place).is_some_and(whole) && self.is_member(place)
    }

    /// Whether a master is so far behind that it counts on a voter that has since been removed or replaced.
    pub(super) fn knows_former_voter(&self, place: usize) -> bool {
        let known = self.commits.configurations.at(self.commits.image(place).knows());
        known.all_voters().any(|voter| !self.membership().is_voter(voter))
    }

    /// The memberships that may still decide something.
    fn in_force(&self) -> Vec<Membership> {
        let of = |place: usize| {
            let image = self.commits.image(place);
            image.has_joined().then(|| self.commits.configurations.at(image.knows()).clone())
        };
        let mut all: Vec<Membership> = (0..self.masters.len()).filter_map(of).collect();
        all.push(self.membership().clone());
        all.sort_by_key(ToString::to_string);
        all.dedup();
        all
    }

    /// Whether a change is requested, or may be in a log without being applied.
    fn change_pending(&self) -> bool {
        self.asked.busy > 0
            || self.time() < self.asked.unsure_until
            || self.commits.configurations.members().is_none()
            || self.membership().is_joint()
            || self.commits.holds_changes()
    }

    /// Whether a master's directory was replaced, and the cluster would confirm that. Until then it may need the directory.
    fn may_empty(&mut self, place: usize) -> bool {
        let Some(members) = self.commits.configurations.members() else { return false };
        let storage = self.masters[place].storage.0;
        if !members.get(node(place)).is_some_and(|it| it.storage == 0 && it.given_up.contains(&storage)) {
            return false;
        }

        let is_confirmed = !self.membership().is_joint() && self.commits.is_known(Index(members.index()));
        if !is_confirmed {
            self.count("members: a replaced directory is still needed");
        }
        is_confirmed
    }

    /// Whether a majority of these voters has intact directories, not counting this master.
    fn enough_without(&self, place: Option<usize>, voters: &Membership) -> bool {
        is_quorum(voters, |other| Some(other) != place && self.is_whole(other))
    }

    /// Whether the directory of this master may be lost. If the members do not change, the plan already ensures that.
    pub(super) fn may_lose(&self, place: usize) -> bool {
        !self.changes_members()
            || (!self.change_pending()
                && self.in_force().iter().all(|voters| self.enough_without(Some(place), voters)))
    }

    /// Whether a reasonable operator would request these steps now.
    fn is_sensible(&self, steps: &[MemberStep]) -> bool {
        // If no directory is damaged in this run, the cluster itself must refuse unsafe changes.
        if Damageable::of(&self.plan).masters.is_empty() {
            return true;
        }
        let Some(members) = self.commits.configurations.members().filter(|_| !self.change_pending()) else {
            return false;
        };
        let replaced = steps.iter().find(|step| step.what == MemberAction::Replace);
        let given_up = replaced.map(|step| usize::from(step.master));
        match members.changed(&request(steps)) {
            Ok(next) => {
                self.enough_without(given_up, next.membership())
                    && self.in_force().iter().all(|voters| self.enough_without(given_up, voters))
            }
            Err(_) => true,
        }
    }

    /// The request for these steps. `None`: it would not be reasonable now.
    pub(super) fn asks_for(&mut self, steps: &[MemberStep]) -> Option<pb::ChangeMembersRequest> {
        if !self.is_sensible(steps) {
            self.count("members: a change is put off");
            return None;
        }
        self.asked.busy += 1;
        Some(pb::ChangeMembersRequest { request_id: None, changes: request(steps) })
    }

    /// Whether the removal or replacement of a member still holds: it may have been added again, or have a new directory.
    fn is_over(&self, id: u64, replaced: bool) -> bool {
        match self.commits.configurations.members().and_then(|members| members.get(NodeId(id))) {
            Some(member) => replaced && member.storage == 0,
            None => !replaced,
        }
    }

    /// Whether a machine listens at another address than the members say.
    fn listens_elsewhere(&self, place: usize) -> bool {
        let member = self.commits.configurations.members().and_then(|members| members.get(node(place)));
        member.is_some_and(|it| it.peer_address != address(place, self.masters[place].moved).peer)
    }

    /// What is still missing from the changes that were made.
    pub(super) fn changing(&self, core: &CorePlan) -> Option<String> {
        if self.membership().is_joint() {
            return Some(format!("{} is not left", self.membership()));
        }
        let members = self.commits.configurations.members()?;
        let unknown = |&place: &usize| {
            let own = members.get(node(place)).is_some_and(|it| it.storage == 0);
            own && self.masters[place].up && self.masters[place].joins.is_some()
        };
        let mut inside = core.masters.iter().map(|&place| usize::from(place));
        if let Some(waits) = inside.find(unknown) {
            return Some(format!("the directory of node {} is not known", waits + 1));
        }
        self.passed_over(core, members)
    }

    /// A voter that should lead instead of the present leader, and could.
    fn passed_over(&self, core: &CorePlan, members: &Members) -> Option<String> {
        let leader = self.leader().filter(|leader| core.masters.contains(&(*leader as u8)))?;
        let priority = |place: usize| members.get(node(place)).map_or(0, |it| it.priority);
        let could = |&place: &usize| {
            let follows = self.masters[place].status.as_ref().is_some_and(|(_, status)| {
                status.role() == pb::Role::Follower && status.leader == node(leader).0
            });
            let votes = members.membership().is_voter(node(place)) && self.is_whole(place) && follows;
            votes && priority(place) >= 0 && priority(place) > priority(leader)
        };
        let better = core.masters.iter().map(|&place| usize::from(place)).find(could)?;
        Some(format!("node {} leads, and node {} is to lead rather", leader + 1, better + 1))
    }

    /// The planned core, and further masters if a majority of the present members needs them.
    pub(super) fn core_of_members(&self, planned: CorePlan) -> CorePlan {
        let mut core = planned;
        let mut more: Vec<u8> = (0..self.masters.len() as u8).collect();
        if self.change_pending() {
            core.masters = more;
            return core;
        }
        let in_force = self.in_force();
        more.sort_by_key(|place| self.plan.left_out.contains(place));
        for place in more {
            let inside = |other: usize| core.masters.contains(&(other as u8)) && self.is_whole(other);
            if in_force.iter().all(|voters| is_quorum(voters, inside)) {
                break;
            }
            if self.is_whole(usize::from(place)) && !core.masters.contains(&place) {
                core.masters.push(place);
            }
        }
        core.masters.sort_unstable();
        core
    }
}

impl Simulation {
    /// Handles the end of a client's change: the operator does what it requires.
    pub(super) async fn members_changed(&self, steps: &[MemberStep], ended: &Ended) {
        let exists = matches!(ended, Err(ClientError::Refused { code: RefusalCode::AlreadyExists, .. }));
        {
            let mut world = self.world();
            let world = &mut *world;
            world.asked.busy -= 1;
            match ended {
                Ok(Body::ChangeMembers(done)) => {
                    world.count("members: a change is made");
                    let at = Index(done.membership.as_ref().map_or(0, |it| it.index));
                    let known = world.commits.is_known(at);
                    let members = world.commits.configurations.newest().membership();
                    world.ledger.check(Invariant::ChangeKnown, known, || {
                        format!("the change at {at} is answered, and the members are {members}")
                    });
                }
                Err(ClientError::Refused { code, .. }) if *code != RefusalCode::Unavailable => {
                    world.count("members: a change is refused");
                }
                Ok(_) | Err(_) => {
                    world.count("members: nobody knows whether a change is made");
                    world.asked.unsure_until = world.time() + UNSURE_MS * MILLISECOND;
                }
            }
        }
        let done = ended.is_ok();
        for step in steps {
            let place = usize::from(step.master);
            match step.what {
                MemberAction::Add if done || exists => {
                    self.operator_moves(place).await;
                    self.operator_starts(place);
                }
                MemberAction::Replace if done => self.operator_replaces(place).await,
                MemberAction::Remove if done => self.operator_removes(place).await,
                MemberAction::Update if done => self.operator_moves(place).await,
                _ => {}
            }
        }
    }

    /// Starts a machine for an existing cluster, with the members that it is told.
    pub(super) fn operator_starts(&self, place: usize) {
        {
            let mut world = self.world();
            // Machines outside the core are left alone.
            if world.core.as_ref().is_some_and(|core| !core.masters.contains(&(place as u8))) {
                return;
            }
            let addressed = |it: &pb::MemberRecord| MemberAddress {
                peer: it.peer_address.clone(),
                client: it.client_address.clone(),
            };
            let members = world.commits.configurations.members();
            let told = members.map(|all| all.iter().map(|(node, it)| (node, addressed(it))).collect());
            let empty = !world.commits.image(place).has_joined();
            let master = &mut world.masters[place];
            // A directory that is in use keeps the members that it was told before.
            if empty && !master.up && !master.dying {
                master.joins = told.or(master.joins.take());
            }
            master.gone = false;
            world.follow_members();
            world.tell_master(place, "operator", || "starts it".to_owned());
        }
        self.bring_up(place);
    }

    /// Gives a replaced master an empty directory.
    pub(super) async fn operator_replaces(&self, place: usize) {
        if !self.world().is_over(place as u64 + 1, true) {
            return;
        }
        // Repeated, because other faults may start or kill the master meanwhile.
        while !self.take_directory(place).await {}
        self.operator_starts(place);
    }

    async fn operator_removes(&self, place: usize) {
        let luck = {
            let world = self.world();
            let of = [place as u64, world.time()];
            world.is_over(place as u64 + 1, false).then(|| world.draw(Purpose::Operator, &of))
        };
        let Some(luck) = luck else { return };
        if !chance(luck, SWITCHED_OFF_PPM) || self.world().settling {
            return self.world().count("members: a removed one runs on");
        }
        self.world().count("members: a removed one is switched off");
        // It needs an empty directory if it is ever added again.
        while !self.take_directory(place).await {}
        self.world().masters[place].gone = true;
    }

    /// Makes a machine listen at the address that the members say.
    async fn operator_moves(&self, place: usize) {
        if !self.world().listens_elsewhere(place) {
            return;
        }
        let was_up = self.take_down(place, false).await;
        {
            let mut world = self.world();
            let moved = !world.masters[place].moved;
            world.masters[place].moved = moved;
            world.tell_master(place, "moves", || address(place, moved).peer);
        }
        if was_up {
            self.bring_up(place);
        }
    }

    /// At the end, the operator compares the machines with the list of members: empties directories that were replaced, and
    /// changes addresses, also after changes whose clients gave up.
    pub(super) async fn operator_tidies(&self, core: &CorePlan) {
        if self.world().has_pods() {
            return;
        }
        self.start_added_members();

        for &place in &core.masters {
            let place = usize::from(place);
            if self.world().may_empty(place) {
                self.operator_replaces(place).await;
            }
            self.operator_moves(place).await;
        }
    }
}
