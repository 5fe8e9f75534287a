//! Checks the cluster after the faults. Within a time limit every accepted job must have ended, the executors of the core
//! must serve, and its masters must agree. If that fails, it is a violation only if the cluster could have recovered at all.

use super::{MILLISECOND, SimulatedClient, Simulation, World, damage::findings, history::open_jobs};
use crate::{
    oracle::{Invariant, reading::job_ended, stall::Stall},
    plan::{ClientPlan, CorePlan, founders::CLUSTER},
    world::recoverable::{AvailableMachines, CoreMaster, kept_out, recoverable},
};
use quorate_core::types::NodeId;
use quorate_net::storage::{Disk, Identity, Storage, StorageOptions, inspect::assume_torn};
use quorate_proto::v1::{self as pb, client_request::Body as Ask};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// The time between two checks, in milliseconds.
const LOOK_MS: u64 = 100;
/// While an executor outside of the core comes and goes, masters need only have the entries that were committed this long ago, in
/// milliseconds.
const LOOK_BACK_MS: u64 = 1_000;
/// How long an operator lets a master with an uncertain tail wait for a lost voter, in milliseconds.
const UNCERTAIN_MS: u64 = 10_000;
/// How often services are canceled, in milliseconds.
const CANCEL_EVERY_MS: u64 = 1_500;

impl Simulation {
    /// Waits until the cluster has recovered.
    pub(super) async fn settle(&self, client: &mut SimulatedClient) {
        let begun = self.now();
        let most = self.world().plan.settle_ms * MILLISECOND;
        let (mut canceled, core) = (0, self.world().core());
        // How much was committed at each check, the oldest first.
        let mut looks: VecDeque<(u64, u64)> = VecDeque::new();
        loop {
            self.wait_ms(LOOK_MS).await;
            self.restart_stopped(&core).await;
            for &place in &core.executors {
                // An agent that was asked to end must be started again.
                self.start_agent(usize::from(place));
            }
            self.cut_outside_leader();
            if self.now() - begun > UNCERTAIN_MS * MILLISECOND {
                self.assume_torn_writes(&core).await;
                self.restart_cut_short(&core).await;
            }
            self.operator_tidies(&core).await;
            let (open, apart, busy, idle, changing) = {
                let mut world = self.world();
                if world.ledger.violation.is_some() {
                    return;
                }
                looks.push_back((world.time(), world.commits.frontier().0));
                while looks.len() > (LOOK_BACK_MS / LOOK_MS) as usize {
                    looks.pop_front();
                }
                let apart = world.differing_replicas(&core, begun, looks.front().copied());
                let open = open_jobs(&world.commits);
                let changing = world.joining().or_else(|| world.scaling()).or_else(|| world.changing(&core));
                let changing = changing.or_else(|| world.store.unsettled());
                (open, apart, world.clients_busy, world.idle(&core), changing)
            };
            let still = apart.is_none() && busy == 0 && idle.is_none() && changing.is_none();
            if open.is_empty() && still && self.world().begun() {
                let mut world = self.world();
                world.ledger.check(Invariant::Liveness, true, String::new);
                world.event("", "whole", || "every job has ended, all masters agree".to_owned());
                return;
            }
            let since = self.now() - begun;
            if since > most {
                let mut world = self.world();
                if let Err(reason) = recoverable(&world.available_machines(&core)) {
                    world.event("", "excused", || reason.clone());
                    world.count("stall excused");
                    world.excused = Some(reason);
                    return;
                }
                let stall = Stall {
                    has_begun: world.begun(),
                    jobs: open.iter().map(|(id, state, _)| format!("job {id} is {state:?}")).collect(),
                    replicas: apart,
                    has_busy_clients: busy > 0,
                    others: [idle, changing].into_iter().flatten().collect(),
                };
                return world.fail(Invariant::Liveness, stall.message(since / MILLISECOND));
            }
            if since / MILLISECOND >= canceled {
                canceled += CANCEL_EVERY_MS;
                for (id, ..) in open.into_iter().filter(|(.., service)| *service) {
                    let ask = pb::CancelJobRequest { id, timeout_ms: 2_000, request_id: None };
                    client.ask(Ask::CancelJob(ask)).await;
                }
                // An operator lets all executors take tasks again, so that removed ones return.
                let kept_out = kept_out(&self.world().commits.reference.state);
                for executor in kept_out {
                    client
                        .ask(Ask::DrainExecutor(pb::DrainExecutorRequest { executor, ..Default::default() }))
                        .await;
                }
            }
        }
    }

    /// Follows the runbook for an uncertain tail. If all voters are back, the cluster must do without it.
    async fn assume_torn_writes(&self, core: &CorePlan) {
        for place in core.masters.iter().map(|&place| usize::from(place)) {
            let is_due = {
                let world = self.world();
                let available = world.available_machines(core);
                let master = &world.masters[place];
                let lacks_voter = available.masters.iter().filter(|it| it.intact).count() < available.voters;
                master.troubles.has_uncertain_tail
                    && (lacks_voter || world.knows_former_voter(place))
                    && !master.troubles.rotten
                    && master.status.as_ref().is_some_and(|(_, it)| it.leader == 0 && !it.alarms.is_empty())
            };

            if is_due && self.take_down(place, false).await {
                let disk: Arc<dyn Disk> = self.world().masters[place].disk.clone();
                if let Err(error) = assume_torn(&disk, false) {
                    self.world().fail(Invariant::DiskContract, format!("node {}: {error}", place + 1));
                }
                self.world().count("an operator assumes a torn write");
                self.bring_up(place);
            }
        }
    }

    /// Follows the alarm of a master that has learned only after its start that its unreadable tail was acknowledged.
    async fn restart_cut_short(&self, core: &CorePlan) {
        for place in core.masters.iter().map(|&place| usize::from(place)) {
            let is_due = {
                let master = &self.world().masters[place];
                let mut alarms = master.status.iter().flat_map(|(_, status)| &status.alarms);
                master.troubles.has_uncertain_tail && alarms.any(|it| it.contains("went back in time"))
            };

            if is_due && self.take_down(place, false).await {
                self.world().count("an operator restarts a master that has lost the end of its log");
                self.bring_up(place);
            }
        }
    }

    /// Reads every key once more: all acknowledged writes must be there.
    pub(super) async fn read_all(&self, client: &mut SimulatedClient) {
        let keys: Vec<_> = self.world().commits.reference.keys.keys().cloned().collect();
        for key in keys {
            client.ask(Ask::Get(pb::GetRequest { key, stale: false })).await;
        }
        client.ask(Ask::List(pb::ListRequest { limit: 1_000, ..Default::default() })).await;
        client.ask(Ask::ListJobs(pb::ListJobsRequest { limit: 1_000, ..Default::default() })).await;
    }

    /// Opens every directory once more, as the next start of its master would.
    pub(super) async fn open_all(&self) {
        let masters = self.world().masters.len();
        for place in 0..masters {
            self.take_down(place, false).await;
            let (disk, storage) = {
                let mut world = self.world();
                world.relieve_all(place);
                (Arc::clone(&world.masters[place].disk), world.masters[place].storage)
            };
            let identity = Identity::new(CLUSTER, NodeId(place as u64 + 1), storage);
            let opened = Storage::open(disk, identity, StorageOptions { segment_bytes: 64 << 10 });
            let mut world = self.world();
            let world = &mut *world;
            match opened {
                Ok((log, recovered)) => {
                    world.note_tail(place, &log, &recovered);
                    world.commits.recovered(&mut world.ledger, place, &recovered);
                    let rotten = world.masters[place].troubles.rotten;
                    let found = findings(&log.snapshots());
                    let well = found.as_ref().is_ok_and(Vec::is_empty);
                    world.ledger.check(Invariant::DiskContract, rotten || well, || {
                        format!("node {}: a scrub finds {found:?}", place + 1)
                    });
                }
                Err(_) if world.masters[place].troubles.rotten => {}
                Err(error) => {
                    world.fail(Invariant::DiskContract, format!("node {} cannot start: {error}", place + 1));
                }
            }
        }
        let mut world = self.world();
        let world = &mut *world;
        world.history.linearizable(&mut world.ledger, &world.commits);
    }
}

impl World {
    /// A master of the core whose state differs from the committed log, or is behind. While new entries are being
    /// committed, it only needs those of a check some time `ago`.
    fn differing_replicas(&self, core: &CorePlan, since: u64, ago: Option<(u64, u64)>) -> Option<String> {
        let frontier = self.commits.frontier().0;
        let inside = core.masters.iter().map(|&place| usize::from(place));
        let said: Vec<Option<(u64, u64)>> = inside
            .filter(|place| self.is_member(*place))
            .map(|place| &self.masters[place])
            .filter(|master| !master.wiped && !master.gone)
            .map(|master| {
                let (asked, status) = master.status.as_ref()?;
                (*asked > since).then_some((*asked, status.applied_index))
            })
            .collect();
        let goes_on = ago.filter(|(_, before)| *before < frontier);
        let holds = |said: &Option<(u64, u64)>| match (said, goes_on) {
            (None, _) => false,
            (Some((_, applied)), None) => *applied == frontier,
            (Some((asked, applied)), Some((looked, before))) => *asked > looked && *applied >= before,
        };
        (said.is_empty() || !said.iter().all(holds)).then(|| format!("applied {said:?} of {frontier}"))
    }

    /// An executor of the core without a lease, or with a running task although every job has ended.
    fn idle(&self, core: &CorePlan) -> Option<String> {
        let apart = |at: usize| {
            let executor = &self.executors[at];
            let serves = executor.up && executor.lease_until > executor.clock.local(self.time());
            !serves || self.processes.values().any(|process| process.machine == at && process.process.up)
        };
        let mut inside = core.executors.iter().map(|&place| usize::from(place));
        inside.find(|&at| apart(at)).map(|at| self.executor_line(at))
    }

    /// The working machines with which the cluster could recover.
    fn available_machines(&self, core: &CorePlan) -> AvailableMachines {
        let intact = |&place: &u8| {
            let master = &self.masters[usize::from(place)];
            CoreMaster { intact: !master.wiped && !master.gone }
        };
        let jobs = self.commits.reference.state.jobs().map(|(_, job)| job);
        let open = jobs.filter(|job| !job_ended(job.state()));
        let members = self.membership();
        let votes = |place: &&u8| members.is_voter(NodeId(u64::from(**place) + 1));
        AvailableMachines {
            voters: members.all_voters().collect::<BTreeSet<_>>().len(),
            masters: core.masters.iter().filter(votes).map(intact).collect(),
            begun: self.joined_by_all(),
            executors: core.executors.len(),
            slots: self.plan.executors.slots,
            open: open.map(|job| job.specification.as_ref().map_or(1, |what| what.slots_per_task)).collect(),
        }
    }
}

/// The client that repairs and checks the cluster after the faults.
pub(super) const fn inspector() -> ClientPlan {
    ClientPlan {
        session_ttl_ms: 0,
        timeout_ms: 1_000,
        give_up_ms: 10_000,
        hoards: false,
        operations: Vec::new(),
    }
}
