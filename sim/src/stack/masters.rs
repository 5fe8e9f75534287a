//! The machine of a master: the real runtime of a node, on a disk in memory.

use super::{
    Simulation, World,
    addresses::{address, ip, tls_address},
    damage::{OpenStore, Troubles},
    disk::{UNREADABLE, Watched},
    etcd::{logins::TOKEN_TTL, members::announce},
    metastore::disk::Mirror,
};
use crate::{
    common::random::{Purpose, again},
    machines::master::WIPED_STORAGE,
    oracle::Invariant,
    plan::{Fault, FaultKind, Plan, ServiceStep, founders::CLUSTER},
};
use madsim::runtime::{Handle, NodeHandle as MachineHandle};
use quorate_core::{
    contract::{Config, MemberAddress, Recovered},
    point::FaultPoint,
    random::Rng,
    types::{NodeId, StorageId, Term},
};
use quorate_net::{
    LogWriter as _, NodeHandle, NodeParts, RunningNode, ScrubOptions, ServerError,
    limits::BCRYPT_COST,
    metastore::Lease,
    rt::{Duration, Listener, oneshot, random},
    server::{Security, rebuild, rebuild_if_needed, start_node_hosting},
    storage::{
        Disk, Identity, MemoryDisk, SnapshotStore, SpaceLimits, Storage, StorageOptions, ValueMemory,
        directory,
    },
    tls::Acceptor,
    tokens::Tokens,
};
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, future::pending, sync::Arc};

/// How long a master may take to end when it is asked to, in milliseconds. Then it is killed.
pub(super) const STOP_MS: u64 = 2_000;
/// How often quiet watches are told the revision.
const PROGRESS: Duration = Duration::from_millis(700);

/// The state of a machine.
pub(super) struct Machine {
    place: usize,
    /// `None` until it is built.
    pub(super) machine: Option<MachineHandle>,
    pub(super) disk: Arc<MemoryDisk>,
    pub(super) storage: StorageId,
    /// How often it was started.
    pub(super) run: u64,
    /// Whether the process runs.
    pub(super) up: bool,
    /// How many faults pause it.
    pub(super) pauses: u32,
    /// Whether its directory was emptied, and the cluster does not know the new one yet.
    pub(super) wiped: bool,
    /// If it joins an existing cluster: the members that it was told.
    pub(super) joins: Option<BTreeMap<NodeId, MemberAddress>>,
    /// Whether it was told to listen at its other address.
    pub(super) moved: bool,
    /// Whether its directory is about to be emptied.
    pub(super) doomed: bool,
    /// Whether it never starts again.
    pub(super) gone: bool,
    /// Whether it is about to be killed, so that its disk has stopped.
    pub(super) halted: bool,
    /// Whether it is being killed.
    pub(super) dying: bool,
    /// Whether its node has stopped by itself while the process runs.
    pub(super) stopped: bool,
    /// Whether a sync of this run was made to fail, so that the node may stop.
    pub(super) may_stop: bool,
    /// For each fault the fault point that it activates, and its rate.
    pub(super) points: BTreeMap<usize, (FaultPoint, u32)>,
    /// For each fault the least time of a disk access, in microseconds.
    pub(super) slow: BTreeMap<usize, u64>,
    /// Other faults of its disk.
    pub(super) troubles: Troubles,
    /// The store of its running process, for the background check.
    pub(super) store: Option<OpenStore>,
    /// How many disk accesses there were.
    pub(super) accesses: u64,
    /// The handle of the running node.
    pub(super) handle: Option<NodeHandle>,
    /// Asks the running process to end, as `SIGTERM` does.
    terminate: Option<oneshot::Sender<()>>,
    /// Its last status in this run, and the time of the request for it.
    pub(super) status: Option<(u64, pb::StatusReply)>,
}

impl World {
    /// The client addresses of all present and future masters.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let first = (0..self.masters.len()).map(|place| address(place, false).client);
        let moved = self.places_that_move().into_iter().map(|place| address(place, true).client);
        first.chain(moved).collect()
    }
}

impl Machine {
    pub(super) fn all(plan: &Plan) -> Vec<Self> {
        (0..plan.masters.clocks.len()).map(Self::new).collect()
    }

    fn new(place: usize) -> Self {
        Self {
            place,
            machine: None,
            disk: Arc::new(MemoryDisk::new()),
            storage: StorageId(place as u64 + 1),
            run: 0,
            up: false,
            pauses: 0,
            wiped: false,
            joins: None,
            moved: false,
            doomed: false,
            gone: false,
            halted: false,
            dying: false,
            stopped: false,
            may_stop: false,
            slow: BTreeMap::new(),
            troubles: Troubles::default(),
            store: None,
            accesses: 0,
            handle: None,
            terminate: None,
            points: BTreeMap::new(),
            status: None,
        }
    }

    /// The least time of a disk access, in microseconds.
    pub(super) fn slow_us(&self) -> u64 {
        self.slow.values().copied().max().unwrap_or(0)
    }

    /// The state as one line for reports.
    pub(super) fn line(&self) -> String {
        let said = self.status.as_ref().map_or_else(
            || "nothing known".to_owned(),
            |(time, status)| {
                format!(
                    "{:?} in term {} of leader {}, committed {}, applied {}, durable {}, log from {}{}{} (at {:.3} s)",
                    status.role(),
                    status.term,
                    status.leader,
                    status.commit_index,
                    status.applied_index,
                    status.durable_index,
                    status.first_index,
                    if status.alarms.is_empty() { "" } else { ", alarms: " },
                    status.alarms.join("; "),
                    *time as f64 / 1e9
                )
            },
        );
        let state = |is: bool, text: &'static str| if is { text } else { "" };
        format!(
            "node {} run {}{}{}{}{}{}: {said}",
            self.place + 1,
            self.run,
            state(!self.up, " down"),
            state(self.pauses > 0, " paused"),
            state(self.wiped, " wiped"),
            state(self.joins.is_some(), " joined"),
            state(self.gone, " gone for good"),
        )
    }
}

impl World {
    /// Small segments, so that there are many. The smallest ones if disks are full, because a segment allocates its space
    /// when it is created.
    fn segment_bytes(&self) -> u64 {
        let full = |fault: &Fault| matches!(fault.kind, FaultKind::FullDisk { .. });
        if self.plan.faults.iter().any(full) {
            return 4 << 10;
        }
        self.settings.segment_bytes
    }

    /// The memory that the masters of this run have for values, if they keep those in files. Masters that must record tapes do not.
    pub(super) fn value_memory(&self) -> Option<ValueMemory> {
        (self.has_value_files && !self.steps.contains(&ServiceStep::ReplayTapes))
            .then_some(ValueMemory(self.settings.value_memory_bytes))
    }

    /// The settings that a master starts with.
    pub(super) fn config(&self, place: usize) -> Config {
        Config {
            cluster: CLUSTER,
            node: NodeId(place as u64 + 1),
            storage: self.masters[place].storage,
            members: self.told(place),
            joins: self.masters[place].joins.is_some(),
            timing: self.plan.masters.timing(),
            executor_lease: self.plan.executors.lease(),
            snapshot_entries: self.plan.masters.snapshot_entries,
            trailing_entries: self.plan.masters.trailing_entries,
            log_bytes: self.plan.masters.log.bytes(),
            snapshot_rate: self.plan.masters.log.snapshot_rate,
            flow: self.plan.masters.flow(place),
            level: quorate_core::level::FEATURE_LEVEL,
        }
    }

    /// Tells the oracles if a directory has opened with an uncertain tail.
    pub(super) fn note_tail(&mut self, place: usize, log: &Storage, recovered: &Recovered) {
        let troubles = &mut self.masters[place].troubles;
        troubles.has_uncertain_tail = log.is_tail_uncertain();
        if troubles.has_uncertain_tail {
            self.commits.opens_uncertain(place, recovered, troubles.rotten);
            self.count("the end of a log is uncertain");
        }
    }

    /// The name of a master in events.
    pub(super) fn tell_master(&mut self, place: usize, what: &str, text: impl FnOnce() -> String) {
        self.event(&format!("m{}", place + 1), what, text);
    }
}

/// Starts what `quorate server` runs beside a node.
fn equip(
    mut node: RunningNode,
    disk: Arc<dyn Disk>,
    snapshots: SnapshotStore,
    has_logins: bool,
) -> Result<RunningNode, ServerError> {
    // Faults decide when a disk is scrubbed, and a full disk has no byte left.
    let scrub = ScrubOptions { rate: 0, ..ScrubOptions::default() };
    node.look_after(disk, SpaceLimits { quota: None, reserve: 1 }, snapshots, scrub)?;

    // Only in some runs, because each notification also brings the events that a watch should have got sooner.
    if random().is_multiple_of(3) {
        node.etcd().notify_progress_every(PROGRESS);
    }
    // The rules for logins know only hashes of Argon2.
    if !has_logins && random().is_multiple_of(2) {
        node.etcd().keep_etcd_formats(BCRYPT_COST.0);
    }
    Ok(node)
}

async fn listen(address: &str, tls: Option<Acceptor>) -> Listener {
    Listener::bind(address).await.expect("the machine has just started").with_tls(tls)
}

/// What a run of a master starts with.
struct Run {
    config: Config,
    disk: Arc<MemoryDisk>,
    seed: u64,
    number: u64,
    options: StorageOptions,
}

impl Simulation {
    /// Builds the machine of a master, and starts it, unless it is to be added later.
    pub(super) fn build_master(&self, place: usize) {
        let simulation = self.clone();
        let start = move || {
            let simulation = simulation.clone();
            async move {
                let up = simulation.world().masters[place].up;
                if up {
                    simulation.run_master(place).await;
                }
            }
        };
        let name = format!("m{}", place + 1);
        let machine = Handle::current().create_node().name(name).ip(ip(place)).init(start).build();
        let mut world = self.world();
        world.masters[place].machine = Some(machine);
        world.masters[place].up = world.is_wanted(place);
    }

    fn begin_run(&self, place: usize) -> Run {
        let mut world = self.world();
        let master = &mut world.masters[place];
        master.run += 1;
        master.handle = None;
        master.status = None;
        master.stopped = false;
        master.may_stop |= master.troubles.may_fail();

        let number = master.run;
        let disk = Arc::clone(&master.disk);
        let seed = world.draw(Purpose::NodeSeed, &[place as u64, number]);
        let segment_bytes = world.segment_bytes();
        let config = world.config(place);
        world.tell_master(place, "start", || format!("run {number}"));
        Run { config, disk, seed, number, options: StorageOptions { segment_bytes } }
    }

    /// Runs a master like `quorate server`, until the machine is killed.
    async fn run_master(self, place: usize) {
        let is_external = self.world().metastore.is_some();

        if is_external {
            self.run_on_metastore(place).await;
        } else if let Err(reason) = self.serve(place, None).await {
            self.stopped(place, &reason);
        }
        pending::<()>().await;
    }

    /// Runs a node until it is asked to end, or stops by itself. `external`: its lease and its files in a metastore.
    pub(super) async fn serve(
        &self,
        place: usize,
        external: Option<(&Lease, Arc<Mirror>)>,
    ) -> Result<(), String> {
        let (lease, mirror) = external.unzip();
        let mut security = self.security(place).await;
        security.tokens = Tokens::simple(TOKEN_TTL);

        self.disk_moves(place).await;
        let Run { mut config, disk, seed, number, options } = self.begin_run(place);
        let disk = mirror.clone().map_or(disk as Arc<dyn Disk>, |mirror| mirror);
        let (mut log, recovered) = self.open(place, &disk, &config, &security, options).await?;
        config.storage = log.identity().storage;

        {
            let mut world = self.world();
            let world = &mut *world;
            if let Some(fate) = world.commits.recovered(&mut world.ledger, place, &recovered) {
                world.count(fate);
            }
            let holds = world.commits.image(place).brief();
            world.tell_master(place, "recovered", || holds);
        }

        if let Some(mirror) = &mirror {
            mirror.flush().await?;
        }

        let member = config.members[&config.node].clone();
        let peer_listener = listen(&member.peer, security.peers.clone()).await;
        let client_listener = listen(&member.client, None).await;
        let tls_listener = match security.clients.clone() {
            Some(tls) => Some(listen(&tls_address(place), Some(tls)).await),
            None => None,
        };

        self.world().masters[place].store = Some(Arc::new(log.snapshots()));
        let snapshots =
            Watched { inner: log.snapshots(), place, simulation: self.clone(), mirror: mirror.clone() };
        let scrubbed = log.snapshots();
        let helper = log.helper();
        let log = Watched { inner: log, place, simulation: self.clone(), mirror };
        let tape = self.world().tape_for(place);
        let parts = NodeParts {
            config,
            recovered,
            seed,
            log,
            helper,
            snapshots,
            peer_listener,
            client_listener,
            tape,
        };

        let has_logins = crate::workloads::users::root(&self.world().plan).is_some();
        let application = {
            let world = self.world();
            let (session, now_ms) =
                (world.commits.reference.application.as_ref(), world.time() / super::MILLISECOND);
            session
                .map(|it| crate::workloads::application::program_of(it, &world.actions, place as u8, now_ms))
        };
        let started = start_node_hosting(application, lease, parts, security)
            .and_then(|node| equip(node, disk, scrubbed, has_logins));
        let mut node = started.expect("the settings of a plan are valid");
        if let Some(listener) = tls_listener {
            node.serve_clients(listener);
        }

        self.run_node(place, number, node).await
    }

    /// Lets faults and operators act on the node of a run, until it has ended.
    async fn run_node(&self, place: usize, number: u64, node: RunningNode) -> Result<(), String> {
        let (terminate, terminated) = oneshot::channel();
        {
            let mut world = self.world();
            if world.masters[place].run == number {
                world.masters[place].terminate = Some(terminate);
                world.masters[place].handle = Some(node.handle());
            }
        }
        let points: Vec<(FaultPoint, u32)> = self.world().masters[place].points.values().copied().collect();
        for (point, _) in points {
            self.switch_point(place, point).await;
        }

        let has_pods = self.world().has_pods();
        if has_pods {
            self.follow_pods(&node);
        } else if self.world().adds_etcd_members() {
            announce(&node, place);
        }

        let handle = node.handle();
        let asked = async {
            if terminated.await.is_err() {
                pending::<()>().await;
            }
            if has_pods {
                self.leave_pods(place, &handle).await;
            }
        };
        node.run(asked).await.map_err(|error| error.to_string())?;
        self.world().masters[place].handle = None;
        Ok(())
    }

    /// Asks a master to end, and kills what is left of it when it has, or after `grace_ms`. Returns false if it is not running.
    pub(super) async fn stop_master(&self, place: usize, grace_ms: u64) -> bool {
        let terminate = self.world().masters[place].terminate.take();
        if terminate.is_none_or(|it| it.send(()).is_err()) {
            return false;
        }
        self.world().tell_master(place, "stop", String::new);

        let run = self.world().masters[place].run;
        let is_stopping =
            |world: &World| world.masters[place].run == run && world.masters[place].handle.is_some();
        for _ in 0..grace_ms / 10 {
            if is_stopping(&self.world()) {
                self.wait_ms(10).await;
            }
        }

        let is_same_run = self.world().masters[place].run == run;
        let is_down = is_same_run && self.take_down(place, false).await;
        // The repairs may have passed this master while it was still up.
        if is_down && self.world().settling {
            self.bring_up(place);
        }
        is_down
    }

    /// Opens a data directory. If it is damaged and no peer helps, the master cannot be used any more.
    async fn open(
        &self,
        place: usize,
        disk: &Arc<dyn Disk>,
        config: &Config,
        security: &Security,
        options: StorageOptions,
    ) -> Result<(Storage, Recovered), String> {
        if !self.world().masters[place].troubles.unreadable.is_empty() {
            return Err(UNREADABLE.to_owned());
        }

        let memory = self.world().value_memory();
        let identity = Identity::new(config.cluster, config.node, config.storage);
        let open = || directory::open_with_values(Arc::clone(disk), identity, options, memory);

        // Without a fault, a rebuild would hide the bug that has damaged the directory.
        let is_rotten = self.world().masters[place].troubles.rotten;
        let mut opened = open();
        if let Some(error) = opened.as_ref().err().filter(|_| is_rotten).cloned() {
            self.world().commits.rebuilding.insert(place);
            self.world().tell_master(place, "rebuilds", || error.to_string());
            if rebuild(Arc::clone(disk), &error, config, security, (options, memory)).await {
                self.world().count("a directory is rebuilt");
                opened = open();
            }
        } else if is_rotten && let Ok((log, recovered)) = &opened {
            self.world().commits.rebuilding.insert(place);
            if rebuild_if_needed(log, recovered, config, security, options).await {
                drop(opened);
                opened = open();
            }
        }

        let mut world = self.world();
        let master = &mut world.masters[place];
        let (log, recovered) = opened.map_err(|error| {
            master.may_stop |= master.troubles.rotten;
            // The disk of a process that is being killed halts, which says nothing about its files.
            master.gone |= master.troubles.rotten && !master.troubles.may_fail() && !master.dying;
            error.to_string()
        })?;
        let last = recovered.entries.last().map_or(recovered.start.index, |entry| entry.index);
        world.note_tail(place, &log, &recovered);
        world.starts_from_older(place, &log.snapshots(), last);
        Ok((log, recovered))
    }

    /// Sets how often a fault point of a running node fires.
    pub(super) async fn switch_point(&self, place: usize, point: FaultPoint) {
        let (handle, one_in) = {
            let world = self.world();
            let master = &world.masters[place];
            let on = master.points.values().rev().find(|(other, _)| *other == point);
            (master.handle.clone(), on.map_or(0, |(_, one_in)| *one_in))
        };
        if let Some(handle) = handle {
            handle.set_fault_point(point, one_in).await;
        }
    }

    fn stopped(&self, place: usize, reason: &str) {
        let mut world = self.world();
        world.masters[place].handle = None;
        world.masters[place].stopped = true;
        world.count("stopped by itself");
        world.tell_master(place, "stopped", || reason.to_owned());

        let expected =
            world.masters[place].may_stop || world.masters[place].halted || world.may_be_stuck(place);
        if world
            .ledger
            .check(Invariant::Stopped, expected, || format!("node {} stopped: {reason}", place + 1))
        {
            return;
        }
        world.tell_master(place, "violation", || "a node stopped without a disk error".to_owned());
    }

    /// Kills the process of a master, or cuts the power of its machine, so that peers receive nothing, not even a reset.
    /// Returns false if it is already down.
    pub(super) async fn take_down(&self, place: usize, power: bool) -> bool {
        let (machine, wait) = {
            let mut world = self.world();
            if !world.masters[place].up {
                return false;
            }
            let run = world.masters[place].run;
            let luck = world.draw(Purpose::Survivors, &[place as u64, run, 1]);
            world.observe_role(place, Term(0), false);
            let master = &mut world.masters[place];
            master.up = false;
            master.dying = true;
            master.halted = true;
            // In the middle of a write, if there is one soon.
            master.disk.halt_after(again(luck, 1) % 5);
            if power {
                world.links.power_off(place, true);
                world.apply_links();
            }
            world.tell_master(place, if power { "power off" } else { "kill" }, String::new);
            (world.masters[place].machine.clone(), again(luck, 2) % 12)
        };
        self.wait_ms(wait).await;
        if let Some(machine) = machine {
            Handle::current().kill(machine.id());
        }

        let mut world = self.world();
        let seed = world.plan.seed;
        let run = world.masters[place].run;
        let master = &mut world.masters[place];
        master.handle = None;
        master.pauses = 0;
        master.may_stop = false;
        master.dying = false;
        master.store = None;

        if power {
            let purpose = again(place as u64, run);
            master.disk.power_loss(&mut Rng::new(seed, purpose));
        } else {
            master.disk.crash();
        }
        true
    }

    /// Starts the process of a master, unless it runs or must not run.
    pub(super) fn bring_up(&self, place: usize) {
        let machine = {
            let mut world = self.world();
            let master = &world.masters[place];
            if master.up || master.dying || master.gone || !world.is_wanted(place) {
                return;
            }
            let master = &mut world.masters[place];
            master.up = true;
            master.halted = false;
            let machine = master.machine.clone();
            world.links.power_off(place, false);
            world.apply_links();
            machine
        };
        if let Some(machine) = machine {
            Handle::current().restart(machine.id());
        }
    }

    /// Cuts the power of a master's machine, and empties its directory. Returns false if the master was started again meanwhile.
    pub(super) async fn take_directory(&self, place: usize) -> bool {
        self.take_down(place, true).await;
        // Another fault may be taking the master down at the moment.
        self.wait_ms(20).await;
        let mut world = self.world();
        let down = !world.masters[place].up && !world.masters[place].dying;
        if down {
            world.empty(place);
        }
        down
    }
}

impl World {
    /// Empties the directory of a stopped master.
    fn empty(&mut self, place: usize) {
        let master = &mut self.masters[place];
        master.disk = Arc::new(MemoryDisk::new());
        master.storage = StorageId(master.storage.0 + WIPED_STORAGE);
        master.wiped = true;
        master.doomed = false;
        master.troubles.new_disk();
        let storage = master.storage;
        self.commits.wipe(place, storage);
        self.tell_master(place, "wiped", String::new);
    }
}
