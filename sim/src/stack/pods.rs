//! Masters in a StatefulSet that is scaled up and down. The simulator is Kubernetes: it starts and ends the pods, and says how many
//! there are to be. The leader changes the members by itself.

use super::{SECOND, Simulation, World, addresses::pattern};
use crate::{oracle::Invariant, plan::ServiceStep};
use quorate_core::{random::Rng, types::NodeId};
use quorate_net::{
    NodeHandle, RunningNode,
    kubernetes::scaling::{Scale, follow, leave},
    limits::SCALE_LEAVE,
    rt::{Instant, random, spawn},
};
use quorate_proto::v1::MemberPart;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// How often Kubernetes looks at the pods, in milliseconds.
const PERIOD_MS: u64 = 100;
/// How long a pod may take to end, in milliseconds.
const GRACE_MS: u64 = 30_000;
/// After the faults, an operator starts all pods again if no master has led for this long.
const LEADERLESS: u64 = 15 * SECOND;

/// The StatefulSet.
#[derive(Default)]
pub(super) struct Pods {
    replicas: u64,
    /// The numbers of replicas that any master was told.
    told: BTreeSet<u64>,
    /// The pods that are being ended.
    ending: BTreeSet<usize>,
    /// The members at the last look.
    members: BTreeSet<u64>,
}

/// Kubernetes' API, which is slow, and fails at times.
struct Api {
    simulation: Simulation,
    /// Its last answer to this caller.
    answered: AtomicU64,
}

impl Scale for Api {
    async fn replicas(&self) -> Option<u64> {
        self.simulation.wait_ms(1 + random() % 40).await;

        let mut world = self.simulation.world();
        if !world.settling && random().is_multiple_of(10) {
            return None;
        }

        let replicas = world.pods.replicas;
        world.pods.told.insert(replicas);
        self.answered.store(replicas, Relaxed);
        Some(replicas)
    }
}

impl World {
    /// Whether the masters of this run are pods.
    pub(super) fn has_pods(&self) -> bool {
        self.steps.contains(&ServiceStep::Scale)
    }

    /// Scales to any number of replicas, and often to zero.
    pub(super) fn scale_anyhow(&mut self, draws: &mut Rng) {
        let is_paused = self.pods.replicas > 0 && draws.range(0, 2) == 0;
        self.scale(if is_paused { 0 } else { draws.range(1, self.masters.len() as u64) });
    }

    fn scale(&mut self, replicas: u64) {
        self.pods.replicas = replicas;
        self.event("", "scale", || replicas.to_string());
    }

    /// Checks that each member that came or went was asked for by a number of replicas.
    fn check_scaling(&mut self) {
        let Some(members) = self.commits.configurations.members() else { return };
        let now: BTreeSet<u64> = members.iter().map(|(node, _)| node.0).collect();
        let before = std::mem::replace(&mut self.pods.members, now.clone());

        for &id in before.symmetric_difference(&now) {
            let is_added = now.contains(&id);
            let asks = |replicas: &u64| if is_added { *replicas >= id } else { (1..id).contains(replicas) };
            self.ledger.check(Invariant::PodsFollowed, self.pods.told.iter().any(asks), || {
                format!("the members go from {before:?} to {now:?}; the replicas were {:?}", self.pods.told)
            });
        }
    }

    /// How the members still differ from the pods.
    pub(super) fn scaling(&self) -> Option<String> {
        if !self.has_pods() {
            return None;
        }

        let members = self.commits.configurations.members()?;
        let parts: Vec<_> = members.iter().map(|(node, it)| (node.0, it.part())).collect();

        let wanted = (1..=self.pods.replicas).map(|id| (id, MemberPart::Voter));
        let is_done = parts.iter().copied().eq(wanted) && self.pods.ending.is_empty();
        (!is_done).then(|| format!("{parts:?} for {} replicas", self.pods.replicas))
    }
}

impl Simulation {
    fn api(&self) -> Api {
        Api { simulation: self.clone(), answered: AtomicU64::new(0) }
    }

    /// Lets a master follow the StatefulSet.
    pub(super) fn follow_pods(&self, node: &RunningNode) {
        let api = self.api();
        let handle = node.handle();
        let cluster = node.etcd();
        spawn(async move { follow(&api, &pattern(), &handle, &cluster).await });
    }

    /// Does what a pod does between `SIGTERM` and its end. One that is scaled away must be no member then, unless its time is over.
    pub(super) async fn leave_pods(&self, place: usize, node: &NodeHandle) {
        let api = self.api();
        let begun = Instant::now();
        leave(&api, node).await;

        let is_scaled_away = (1..=place as u64).contains(&api.answered.load(Relaxed));
        let mut world = self.world();
        let is_early = is_scaled_away && begun.elapsed() < SCALE_LEAVE && world.is_member(place);
        world.ledger.check(Invariant::PodsFollowed, !is_early, || {
            format!("node {} ends, and is still a member", place + 1)
        });
    }

    /// Starts and ends pods, until the run ends.
    pub(super) async fn run_kubernetes(self) {
        let pods = self.world().masters.len();
        let founders = self.world().plan.masters.founding() as u64;
        self.world().pods = Pods { replicas: founders, members: (1..=founders).collect(), ..Pods::default() };
        let mut led = 0;

        loop {
            self.wait_ms(PERIOD_MS).await;
            {
                let mut world = self.world();
                world.check_scaling();

                if !world.settling || world.leader().is_some() {
                    led = world.time();
                }
                if world.settling && (world.pods.replicas == 0 || world.time() > led + LEADERLESS) {
                    led = world.time();
                    world.scale(pods as u64);
                }
            }

            for place in 0..pods {
                self.look_at_pod(place).await;
            }
        }
    }

    async fn look_at_pod(&self, place: usize) {
        let (is_wanted, is_there, record, storage) = {
            let world = self.world();
            if world.pods.ending.contains(&place) {
                return;
            }

            let master = &world.masters[place];
            let members = world.commits.configurations.members();
            let record = members.map(|members| members.get(NodeId(place as u64 + 1)).cloned());
            (
                (place as u64) < world.pods.replicas,
                !master.gone && world.is_wanted(place),
                record,
                master.storage,
            )
        };

        match record {
            _ if !is_wanted && is_there => {
                self.world().pods.ending.insert(place);
                self.spawn(self.clone().end_pod(place));
            }
            _ if !is_wanted => {}
            // A pod waits until the leader has added it.
            Some(None) => {}
            // It sets the directory of a removed member aside.
            Some(Some(it)) if it.storage == 0 && (!is_there || it.given_up.contains(&storage.0)) => {
                self.operator_replaces(place).await;
            }
            None | Some(Some(_)) if !is_there => {
                self.world().masters[place].gone = false;
                self.bring_up(place);
            }
            None | Some(Some(_)) => {}
        }
    }

    async fn end_pod(self, place: usize) {
        // A pod is often told to end before the leader has seen the new number. At zero, the leader is left time to act on it.
        let is_paused = self.world().pods.replicas == 0;
        let most_ms = if is_paused { 4_000 } else { [50, 1_500][random() as usize % 2] };
        self.wait_ms(random() % most_ms).await;

        // Nothing starts it again meanwhile.
        self.world().masters[place].gone = true;
        if !self.stop_master(place, GRACE_MS).await {
            self.take_down(place, false).await;
        }

        let mut world = self.world();
        world.pods.ending.remove(&place);
        world.count("a pod has ended");
    }
}
