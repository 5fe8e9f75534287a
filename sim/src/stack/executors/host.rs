//! What the real runtime of an executor gets from the simulator: its machine, and a link to the masters that is watched.

use super::{SLOW_PREPARATION_MS, job_type, launches::Launches, output::Writer};
use crate::{
    common::{
        random::{Purpose, within},
        v1_form,
    },
    machines::{
        clock::Clock,
        data_directory::{DataDirectory, FAILS_ONCE_IN, MISSING_VOLUME},
        executor::labels,
    },
    oracle::{Invariant, agent_rules::attempt_id, launches, reading::brief},
    stack::Simulation,
};
use futures::{FutureExt as _, future::BoxFuture};
use quorate_core::{
    agent::{Inventory, ProcessEvent},
    types::{AttemptId, ExecutorId, Now, Time},
};
use quorate_models::{Observation, ProcessEvent as Observed};
use quorate_net::{
    Client,
    agent::{
        Launch, Launcher, MasterLink,
        machine::{Attempt, BrokerAccess, Files as _, Guard, Machine, Order, Output, TaskAttempt},
    },
    engine::Role,
    rt::{Duration, Tasks, lock, mpsc, spawn},
};
use quorate_proto::{
    v1::{self as pb, client_reply::Body, client_request::Body as Ask},
    v2,
};
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

/// The machine of one run of an agent.
pub(super) struct Host {
    pub(super) simulation: Simulation,
    pub(super) place: usize,
    pub(super) clock: Clock,
    /// Otherwise it is a machine that was written for version 0.3.0.
    pub(super) reads_tails: bool,
    /// The tokens that attempts were given, until these are discarded.
    pub(super) tokens: Mutex<BTreeMap<AttemptId, BrokerAccess>>,
    pub(super) launches: Mutex<Launches>,
}

pub(super) struct Workplace {
    attempt: AttemptId,
    /// Holds the attempt's user.
    _launch: Option<Arc<Launch>>,
}

/// The connection to the guard of a simulated process.
pub(super) struct SimulatedGuard {
    simulation: Simulation,
    serial: u64,
    attempt: Attempt,
    reports: mpsc::UnboundedReceiver<ProcessEvent>,
    writer: Writer,
    /// Writes the first output.
    writing: Tasks,
    /// The JobMaster or job worker.
    program: Tasks,
}

impl Host {
    fn edit_directory(&self, edit: impl FnOnce(&mut DataDirectory)) {
        let mut world = self.simulation.world();
        edit(world.executors[self.place].directory.as_mut().expect("only such an agent writes to it"));
    }
}

fn observe(simulation: &Simulation, observation: Observation) {
    let world = &mut *simulation.world();
    world.commits.reference.observe(&mut world.ledger, observation);
}

impl Machine for Host {
    type Workplace = Workplace;
    type Guard = SimulatedGuard;

    fn now(&self) -> Now {
        self.clock.now(self.simulation.now())
    }

    async fn prepare(&self, attempt: &Attempt) -> Result<Workplace, ProcessEvent> {
        let luck = self.simulation.world().draw(Purpose::Process, &[attempt.id.epoch.0]);
        self.simulation
            .wait_ms(if luck.is_multiple_of(16) { within(luck / 16, 50, SLOW_PREPARATION_MS) } else { 1 })
            .await;
        Ok(Workplace { attempt: attempt.id.clone(), _launch: None })
    }

    fn takes_tails(&self) -> bool {
        self.reads_tails
    }

    async fn prepare_full(&self, attempt: &TaskAttempt) -> Result<Workplace, ProcessEvent> {
        {
            let mut world = self.simulation.world();
            let world = &mut *world;
            let machine =
                launches::Machine { labels: &labels(self.place as u8), reads_tails: self.reads_tails };
            world.commits.reference.launches.started_with_tail(
                &mut world.ledger,
                &attempt.id,
                attempt.tail(),
                machine,
            );

            let directory = world.executors[self.place].directory.as_mut().zip(attempt.tail());
            if directory.is_some_and(|(it, tail)| !it.provide(&attempt.id, &attempt.specification, tail)) {
                return Err(ProcessEvent::NotStarted { message: MISSING_VOLUME.to_owned() });
            }
        }
        let launch = lock(&self.launches).prepare(&self.simulation, attempt);
        self.prepare(attempt).await.map(|workplace| Workplace { _launch: launch, ..workplace })
    }

    fn start(
        &self,
        attempt: &Attempt,
        _: &Workplace,
        deadline: Time,
        output: Output,
    ) -> Result<SimulatedGuard, ProcessEvent> {
        let (sender, reports) = mpsc::unbounded_channel();
        let deadline = Launcher::carry_deadline(deadline).expect("a guard can read its arguments");
        let serial = self.simulation.start_process(self.place, attempt, deadline, sender);
        lock(&self.tokens).extend(attempt.broker.clone().map(|access| (attempt.id.clone(), access)));

        Ok(SimulatedGuard {
            simulation: self.simulation.clone(),
            serial,
            attempt: attempt.clone(),
            reports,
            writer: Writer::new(&self.simulation, attempt, output),
            writing: Tasks::default(),
            program: Tasks::default(),
        })
    }

    fn check(&self, attempt: &Attempt, _: &Workplace) -> BoxFuture<'static, Option<String>> {
        let simulation = self.simulation.clone();
        let attempt = attempt.id.clone();

        async move {
            let luck = simulation.world().draw(Purpose::Process, &[attempt.epoch.0, simulation.now()]);
            simulation.wait_ms(within(luck, 1, 30)).await;
            simulation.world().check_health(&attempt)
        }
        .boxed()
    }

    fn check_readiness(&self, Workplace { attempt, .. }: &Workplace) -> BoxFuture<'static, Option<String>> {
        let (simulation, machine, attempt) = (self.simulation.clone(), self.place as u8, attempt.clone());

        async move {
            let luck = simulation.world().draw(Purpose::Process, &[attempt.epoch.0, simulation.now(), 1]);
            simulation.wait_ms(within(luck / FAILS_ONCE_IN, 1, 30)).await;

            let has_passed = !luck.is_multiple_of(FAILS_ONCE_IN);
            let event = Observed::ReadinessChecked { has_passed };
            observe(&simulation, Observation::Process { machine, attempt, event });
            (!has_passed).then(|| "its database does not answer".to_owned())
        }
        .boxed()
    }

    fn inventory(&self) -> Option<Inventory> {
        let world = self.simulation.world();
        let executor = &world.executors[self.place];

        let mut inventory = executor.directory.as_ref()?.inventory(Vec::new());
        inventory.has_files = !executor.files.names(super::RESOURCES.as_ref()).is_empty();
        Some(inventory)
    }

    async fn store_results(&self, results: Vec<pb::AttemptReport>) -> io::Result<()> {
        self.simulation.wait_ms(1).await;
        for attempt in results.iter().filter_map(|result| attempt_id(result.attempt.as_ref())) {
            let (machine, event) = (self.place as u8, Observed::ExitRecorded);
            observe(&self.simulation, Observation::Process { machine, attempt, event });
        }
        self.edit_directory(|directory| directory.results = results);
        Ok(())
    }

    async fn delete_volume(&self, volume: v2::VolumeName) -> Result<(), String> {
        self.edit_directory(|directory| directory.delete(&volume));
        lock(&self.launches).volume_deleted(&volume);
        observe(
            &self.simulation,
            Observation::VolumeDeletion { machine: self.place as u8, volume, is_deleted: true },
        );
        self.simulation.wait_ms(5).await;
        Ok(())
    }

    async fn change_directory(&self, id: u64) -> io::Result<()> {
        self.edit_directory(|directory| directory.id = id);
        Ok(())
    }

    async fn finish(
        &self,
        mut guard: SimulatedGuard,
        _: &Workplace,
        reported: Option<ProcessEvent>,
    ) -> ProcessEvent {
        drop(guard.program);
        guard.writing.join().await;
        guard.writer.write_some().await;

        reported.expect("a simulated guard dies only with its agent")
    }

    fn discard(&self, attempt: &AttemptId) {
        self.simulation.world().forget(self.place, attempt);

        let Some(access) = lock(&self.tokens).remove(attempt) else { return };
        let simulation = self.simulation.clone();
        let attempt = attempt.clone();
        spawn(async move {
            let is_refused = Role::connect(&access.address, &access.token).await.is_err();
            let says = || format!("the broker accepts the token of {attempt}, which has ended");
            simulation.world().ledger.check(Invariant::EngineFenced, is_refused, says);
        });
    }
}

impl Guard for SimulatedGuard {
    async fn order(&mut self, order: Order) {
        let order = Launcher::carry_order(order).expect("a guard can read every order");
        self.simulation.world().order(self.serial, order);
    }

    async fn report(&mut self) -> Option<ProcessEvent> {
        let report =
            Launcher::carry_event(self.reports.recv().await?).expect("an executor can read every report");

        if matches!(report, ProcessEvent::Started) {
            self.writing.spawn(self.writer.clone().write_some());
            if self.attempt.broker.is_some() {
                self.program.spawn(job_type::run(self.simulation.clone(), self.serial, self.attempt.clone()));
            }
        }
        Some(report)
    }
}

/// The client library, whose answers the oracles see.
pub(super) struct WatchedLink {
    pub(super) simulation: Simulation,
    pub(super) place: usize,
    pub(super) client: Client,
}

impl MasterLink for WatchedLink {
    async fn request(&self, request: pb::ClientRequest, timeout: Duration) -> Option<pb::ClientReply> {
        let sent = self.simulation.now();
        let reply = self.client.request(request.clone(), timeout).await;

        self.watch(&request, sent, reply.as_ref());
        reply
    }

    async fn request_added(&self, request: v2::Request, timeout: Duration) -> Option<v2::Reply> {
        let sent = self.simulation.now();
        let v1 = v1_form::of_request(&request);
        let reply = self.client.request_added(request, timeout).await;

        self.watch(&v1, sent, reply.as_ref().and_then(|it| it.released.as_ref()));
        reply
    }
}

impl WatchedLink {
    /// Shows the oracles what has come of a request that was sent at this true time.
    fn watch(&self, request: &pb::ClientRequest, sent: u64, reply: Option<&pb::ClientReply>) {
        let mut world = self.simulation.world();
        let world = &mut *world;
        if let Some(reply) = reply {
            world.learn(self.place, request, sent, reply);
            world.history.executor(&mut world.ledger, &world.commits, request, reply);
        }

        if let Some(Ask::Heartbeat(beat)) = &request.body {
            let heartbeat = Observation::Heartbeat {
                machine: self.place as u8,
                executor: ExecutorId(beat.executor),
                sent: Time(sent),
                is_acknowledged: reply.is_some_and(|reply| matches!(reply.body, Some(Body::Heartbeat(_)))),
            };
            world.commits.reference.observe(&mut world.ledger, heartbeat);
        }

        let told = match reply.map(|reply| &reply.body) {
            None => "nothing".to_owned(),
            Some(Some(Body::Heartbeat(beat))) => {
                format!("desired {} as of {}", beat.desired.len(), beat.index)
            }
            Some(Some(Body::Refusal(refusal))) => format!("{:?}: {}", refusal.code(), refusal.message),
            Some(body) => format!("{body:?}"),
        };
        world.tell_executor(self.place, "answered", || format!("{}: {told}", brief(request)));
    }
}
