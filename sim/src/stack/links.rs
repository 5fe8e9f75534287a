//! Keeps which links are cut, and other faults of the network.

use super::{Simulation, World};
use crate::common::{endpoint::Endpoint, random::MILLION};
use madsim::{net::NetSim, task::NodeId as MachineId};
use quorate_client::simulated::tear_packets;
use quorate_core::random::Rng;
use quorate_net::rt::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The direction from one machine to another.
pub(super) type Link = (Endpoint, Endpoint);

/// The state of the network.
#[derive(Default)]
pub(super) struct Links {
    /// A client has a second machine if it has started a program.
    machines: BTreeMap<Endpoint, Vec<MachineId>>,
    cuts: BTreeMap<usize, Vec<Link>>,
    off: BTreeSet<usize>,
    clogged: BTreeSet<(MachineId, MachineId)>,
    /// For each fault the chance of a loss, in parts per million, and the longest delay, in microseconds.
    troubles: BTreeMap<usize, (u64, u64)>,
}

impl Links {
    /// Adds a machine.
    pub(super) fn add(&mut self, endpoint: Endpoint, machine: MachineId) {
        self.machines.entry(endpoint).or_default().push(machine);
    }

    /// Sets the links that a fault cuts.
    pub(super) fn cut(&mut self, fault: usize, links: Vec<Link>) {
        self.cuts.insert(fault, links);
    }

    /// Adds a fault with losses and delays.
    pub(super) fn trouble(&mut self, fault: usize, loss_ppm: u64, most_us: u64) {
        self.troubles.insert(fault, (loss_ppm, most_us));
    }

    /// Ends a fault.
    pub(super) fn mend(&mut self, fault: usize) {
        self.cuts.remove(&fault);
        self.troubles.remove(&fault);
    }

    /// Ends all faults. Machines without power stay disconnected.
    pub(super) fn heal(&mut self) {
        self.cuts.clear();
        self.troubles.clear();
    }

    /// Repairs these links, and ends losses and delays everywhere. Other cut links stay cut.
    pub(super) fn heal_where(&mut self, healed: impl Fn(&Link) -> bool) {
        self.troubles.clear();
        for links in self.cuts.values_mut() {
            links.retain(|link| !healed(link));
        }
    }

    /// Whether this fault cuts links.
    pub(super) fn has_cut(&self, fault: usize) -> bool {
        self.cuts.contains_key(&fault)
    }

    /// Whether any link is cut by a fault.
    pub(super) fn any_cut(&self) -> bool {
        self.cuts.values().any(|links| !links.is_empty())
    }

    /// Sets whether the machine of a master has no power.
    pub(super) fn power_off(&mut self, place: usize, off: bool) {
        if off {
            self.off.insert(place);
        } else {
            self.off.remove(&place);
        }
    }

    /// The directions between machines that must pass nothing.
    fn wanted(&self) -> BTreeSet<(MachineId, MachineId)> {
        let mut wanted: BTreeSet<Link> = self.cuts.values().flatten().copied().collect();
        for &place in &self.off {
            let dead = Endpoint::Master(place as u8);
            for &other in self.machines.keys().filter(|&&other| other != dead) {
                wanted.extend([(dead, other), (other, dead)]);
            }
        }

        let machines = |endpoint| self.machines.get(&endpoint).into_iter().flatten().copied();
        let pairs = |(from, to)| machines(from).flat_map(move |from| machines(to).map(move |to| (from, to)));
        wanted.into_iter().flat_map(pairs).collect()
    }
}

impl Simulation {
    /// Tears some packets of all connections for up to 60 ms, unless the faults are over.
    pub(super) async fn tear_packets(&self, draws: &mut Rng) {
        if self.world().settling {
            return;
        }

        let one_in = draws.range(3, 20);
        self.world().event("net", "tears", || format!("one packet in {one_in}"));
        tear_packets(one_in);
        self.wait_ms(draws.range(5, 60)).await;
        tear_packets(0);
    }
}

impl World {
    /// Applies this state to the simulated network.
    pub(super) fn apply_links(&mut self) {
        let network = NetSim::current();
        let wanted = self.links.wanted();
        for &(source, target) in wanted.symmetric_difference(&self.links.clogged) {
            if wanted.contains(&(source, target)) {
                network.clog_link(source, target);
            } else {
                network.unclog_link(source, target);
            }
        }
        let changed = wanted.symmetric_difference(&self.links.clogged).count();
        self.links.clogged = wanted;
        let plan = &self.plan.network;
        let troubles = self.links.troubles.values();
        let (loss, late) =
            troubles.fold((plan.loss_ppm, 0), |most, &(loss, late)| (most.0.max(loss), most.1.max(late)));
        let latency = Duration::from_micros(plan.latency_min_us)
            ..Duration::from_micros(plan.latency_max_us.max(late).max(plan.latency_min_us + 1));
        network.update_config(|config| {
            config.packet_loss_rate = loss as f64 / MILLION as f64;
            config.send_latency = latency.clone();
        });
        let count = self.links.clogged.len();
        self.event("net", "links", || {
            format!("{changed} changed, {count} cut, loss {loss} ppm, latency {latency:?}")
        });
    }
}
