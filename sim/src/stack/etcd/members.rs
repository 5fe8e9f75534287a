//! Members that are added as with `etcdctl member add`: by their peer URL, as a voter or as a learner. Each announces its name and
//! its client URL when it starts, and a voter promotes itself.

use crate::{
    oracle::Invariant,
    plan::ServiceStep,
    stack::{SimulatedClient, Simulation, World, addresses::address},
};
use quorate_core::{level::KEYS_LEVEL, random::Rng, types::NodeId};
use quorate_net::{
    RunningNode,
    rt::{Duration, spawn},
};
use quorate_proto::{
    etcd::{MemberAddRequest, MemberPromoteRequest, cluster_client::ClusterClient},
    v1::{self as pb, MemberPart},
};

/// How long an operator waits for an answer, in milliseconds. The short times end a call between its entries.
const PATIENCE_MS: [u64; 5] = [5, 20, 60, 2_000, 2_000];

/// Each third spare is added as a learner.
const fn is_learner(place: usize) -> bool {
    place % 3 == 1
}

fn name(place: usize) -> String {
    format!("etcd-{place}")
}

/// Lets a master announce itself, as `quorate etcd` does.
pub(in crate::stack) fn announce(node: &RunningNode, place: usize) {
    let etcd = node.etcd();
    let urls = [format!("http://{}", address(place, false).client)];
    spawn(async move {
        etcd.announce(&name(place), &urls, pb::KeyLimits::default()).await;
        etcd.stay_announced(&name(place), &urls, pb::KeyLimits::default()).await;
    });
}

impl World {
    /// Whether members are added over etcd's API in this run.
    pub(in crate::stack) fn adds_etcd_members(&self) -> bool {
        self.steps.contains(&ServiceStep::AddMember)
    }

    /// The spares that the committed log has as members.
    fn added(&self) -> Vec<(usize, pb::MemberRecord)> {
        if !self.adds_etcd_members() {
            return Vec::new();
        }

        let members = self.commits.configurations.members();
        let record = |place: usize| Some((place, members?.get(NodeId(place as u64 + 1))?.clone()));
        (self.plan.masters.founding()..self.masters.len()).filter_map(record).collect()
    }

    /// Counts the situation in which a member that has announced itself must do so again.
    pub(in crate::stack) fn count_forgotten_names(&mut self) {
        if self.commits.reference.state.feature_level() < KEYS_LEVEL
            && self.added().iter().any(|(place, it)| it.client_address == address(*place, false).client)
        {
            self.count("members: a downgrade has deleted the name of an added member");
        }
    }

    /// Checks that no learner votes unless that was asked for. Returns a member that has yet to become what it was added as,
    /// whether or not that call was answered.
    pub(in crate::stack) fn joining(&mut self) -> Option<String> {
        let mut waiting = None;

        for (place, record) in self.added() {
            let votes = record.part() == MemberPart::Voter;
            let may_vote = !is_learner(place) || self.promotions.contains(&place);
            self.ledger.check(Invariant::AddedAsAsked, !votes || may_vote, || {
                format!("{record:?} was added as a learner")
            });

            // A cluster that is held below this level has no names, and refuses the announcement.
            if self.commits.reference.state.feature_level() < KEYS_LEVEL {
                continue;
            }

            let named = self.commits.reference.state.member_name(NodeId(record.id));
            let is_announced = named.is_some_and(|it| it.name == name(place) && !it.promotes)
                && record.client_address == address(place, false).client;
            if !is_announced || (!votes && !is_learner(place)) {
                waiting = Some(format!("{record:?} is named {named:?}"));
            }
        }
        waiting
    }
}

impl Simulation {
    /// Starts the machines that the list of members has, as an operator does who has looked there.
    pub(in crate::stack) fn start_added_members(&self) {
        let added = self.world().added();
        for (place, _) in added {
            if !self.world().is_wanted(place) {
                self.operator_starts(place);
            }
        }
    }
}

impl SimulatedClient {
    /// Adds one of the spares, or promotes one.
    pub(in crate::stack) async fn change_etcd_member(&mut self, step: ServiceStep, draws: &mut Rng) {
        let masters = self.simulation.world().plan.masters.clone();
        let place = draws.range(masters.founding() as u64, masters.clocks.len() as u64 - 1) as usize;
        let patience = Duration::from_millis(PATIENCE_MS[draws.range(0, 4) as usize]);
        let mut cluster = ClusterClient::new(self.connections.connection());

        let answer = if step == ServiceStep::AddMember {
            let peer_ur_ls = vec![format!("http://{}", address(place, false).peer)];
            let added = cluster.member_add(MemberAddRequest { peer_ur_ls, is_learner: is_learner(place) });
            self.connections.answer(patience, added).await.map(drop)
        } else if is_learner(place) {
            // From now on its vote is no fault, so it is checked first.
            self.simulation.world().joining();
            self.simulation.world().promotions.insert(place);
            let promoted = cluster.member_promote(MemberPromoteRequest { id: place as u64 + 1 });
            self.connections.answer(patience, promoted).await.map(drop)
        } else {
            return;
        };

        self.simulation.start_added_members();
        let mut world = self.simulation.world();
        world.event(&self.name, "etcdctl", || {
            format!("{step:?} {}: {:?}", place + 1, answer.as_ref().map_err(tonic::Status::message))
        });
        if answer.is_ok() {
            world.count("members: one is changed over etcd's API");
        }
    }
}
