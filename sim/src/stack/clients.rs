//! The clients, which use the real client library.

use super::{
    MILLISECOND, SimulatedClient, Simulation,
    etcd::{
        connection::Connections,
        logins::{change_users, login_of, usual_login},
    },
    executors::output::OUTPUT_LIMIT_BYTES,
    history::Ended,
    workers,
};
use crate::{
    common::random::{Purpose, draw},
    oracle::reading::brief,
    plan::{ClientPlan, EtcdStep, MigrationStep, Operation, ServiceStep, operator},
    workloads::{jobs, requests::RequestBuilder},
};
use quorate_core::random::Rng;
use quorate_net::{Client, ClientOptions, Credentials, Login, rt::Duration};
use quorate_proto::{
    etcd::{PutRequest, RangeRequest, TxnRequest},
    v1::{self as pb, client_reply::Body, client_request::Body as Ask},
};

pub(super) fn connect(simulation: &Simulation, options: &ClientOptions, login: Login) -> Client {
    let endpoints = simulation.world().endpoints();
    Client::with_credentials(&endpoints, *options, Credentials { tls: None, login })
        .expect("the addresses of masters are valid")
}

impl SimulatedClient {
    /// A client that has not done anything yet.
    pub(super) fn new(simulation: &Simulation, place: usize, plan: &ClientPlan) -> Self {
        let session_ttl = match plan.session_ttl_ms {
            0 => ClientOptions::default().session_ttl,
            milliseconds => Duration::from_millis(milliseconds),
        };
        let options = ClientOptions {
            request_timeout: Duration::from_millis(plan.timeout_ms),
            deadline: Duration::from_millis(plan.give_up_ms),
            session_ttl,
            seed: Some(draw(simulation.world().plan.seed, Purpose::Client, &[place as u64])),
        };

        let name = format!("c{}", place + 1);
        let login = usual_login(&simulation.world().plan);
        let rows = simulation.world().rows.clone();
        Self {
            simulation: simulation.clone(),
            place,
            client: connect(simulation, &options, login.clone()),
            request_builder: RequestBuilder::new(name.clone(), rows),
            connections: Connections::new(simulation, login, place),
            patience: options.deadline,
            tokens: Vec::new(),
            visits: Vec::new(),
            streams: Vec::new(),
            name,
            options,
        }
    }

    /// Makes the planned operations and actions until the faults are over.
    pub(super) async fn work(mut self, plan: ClientPlan) {
        let mut actions = self.own_actions();
        for planned in plan.operations {
            self.act_until(&mut actions, planned.at_ms).await;
            self.simulation.until(planned.at_ms * MILLISECOND).await;
            if self.simulation.world().settling {
                break;
            }
            self.operate(planned.operation).await;
        }
        let duration_ms = self.simulation.world().plan.duration_ms;
        self.act_until(&mut actions, duration_ms).await;
        self.simulation.world().clients_busy -= 1;
        self.run_store_processes().await;

        // Its streams go on until the end of the run.
        if !self.streams.is_empty() {
            std::future::pending::<()>().await;
        }
    }

    pub(super) async fn operate(&mut self, operation: Operation) {
        let mut ask = match operation {
            Operation::List { stale } => {
                Ask::List(pb::ListRequest { stale, limit: 1_000, ..Default::default() })
            }
            Operation::RemoveExecutor { which } => {
                let Some(executor) = self.some_executor(which).await else { return };
                Ask::RemoveExecutor(pb::RemoveExecutorRequest { executor, request_id: None })
            }
            Operation::DrainExecutor { which, drain, deadline_ms } => {
                let Some(executor) = self.some_executor(which).await else { return };
                let drain = i32::from(drain);
                Ask::DrainExecutor(pb::DrainExecutorRequest {
                    executor,
                    drain,
                    deadline_ms,
                    request_id: None,
                })
            }
            // Only used after the faults are over.
            Operation::OpenExecutor { .. } => return,
            Operation::ListPage { prefix, limit } => {
                Ask::List(pb::ListRequest { prefix: prefix.into(), limit, ..Default::default() })
            }
            Operation::ChangeMembers { steps } => {
                let Some(ask) = self.simulation.world().asks_for(&steps) else { return };
                let ended = self.asked(Ask::ChangeMembers(ask)).await;
                return self.simulation.members_changed(&steps, &ended).await;
            }
            // Not possible with the library: it hides the log index, and sends no invalid requests.
            Operation::SubmitAhead { .. } | Operation::Look { .. } | Operation::Invalid { .. } => return,
            // On this level a master raises and clears its alarms itself, depending on its disk.
            Operation::RaiseAlarm { .. } | Operation::ClearAlarm { .. } | Operation::DisarmAlarm { .. } => {
                return;
            }
            Operation::TransferLeader { to } => {
                let to = to.map_or(0, |place| u64::from(place) + 1);
                let ask = pb::TransferLeaderRequest { to, from: 0 };
                if self.asked(Ask::TransferLeader(ask)).await.is_ok() {
                    self.simulation.world().count("a leader handed over");
                }
                return;
            }
            Operation::Declare { step, luck } => jobs::request(step, luck),
            // The elections of this level are those of external mode.
            Operation::Elect { .. } => return,
            Operation::Service { step, luck } => return self.use_service(step, luck).await,
            Operation::Migrate { step, luck } => match self.migrate(step, luck) {
                Some(ask) => ask,
                None => return,
            },
            Operation::ChangeUsers { step, luck } => change_users(step, luck).into(),
            Operation::LogIn { user, .. } => {
                self.client = connect(&self.simulation, &self.options, login_of(&user));
                self.connections =
                    Connections::new(&self.simulation, login_of(&user), self.connections.place);
                return;
            }
            Operation::Etcd { step, luck } => match self.request_builder.request(&operation) {
                // etcd's API has no call for the limits, and none with a request id.
                Some(Ask::Keys(request)) if step != EtcdStep::Retain => {
                    self.connections.place += usize::from(luck % 5 == 0);
                    return self.call_etcd(request).await;
                }
                Some(ask) => ask,
                None => return,
            },
            // The library does this by itself.
            Operation::KeepSession {} => return,
            Operation::CloseSession {} => return self.client.close().await,
            operation => match self.request_builder.request(&operation) {
                Some(ask) => ask,
                None => return,
            },
        };

        if let Ask::SubmitJob(pb::SubmitJobRequest { specification: Some(job), .. })
        | Ask::ApplyJob(pb::ApplyJobRequest { specification: Some(job), .. }) = &mut ask
        {
            job.output_limit_bytes = OUTPUT_LIMIT_BYTES;
        }
        self.ask(ask).await;
    }

    async fn use_service(&mut self, step: ServiceStep, luck: u32) {
        let draws = &mut Rng::new(luck.into(), 0);
        let simulation = self.simulation.clone();
        let place = self.place;

        match step {
            ServiceStep::ReadOwnWrite => {
                let put = PutRequest::of("etcd/0/b", self.request_builder.value());
                let read = RangeRequest { serializable: true, ..RangeRequest::of(put.key.clone()) };
                self.call_etcd(TxnRequest::of(put).into()).await;
                self.call_etcd(TxnRequest::of(read).into()).await;
            }
            ServiceStep::WatchKeys => self.watch_keys(draws),
            ServiceStep::FollowFeed => self.follow_feed(draws),
            ServiceStep::Contend => self.contend(draws).await,
            ServiceStep::ObserveLock => self.observe_lock(),
            ServiceStep::SetPassword => self.set_password().await,
            ServiceStep::DeleteUser => self.delete_user().await,
            ServiceStep::Authenticate => self.authenticate(draws).await,
            ServiceStep::UsePassword => self.use_password(draws).await,
            ServiceStep::UseToken => self.use_token(draws).await,
            ServiceStep::StartMigration => {
                for request in workers::start_migration(luck % 2) {
                    self.ask(request.into()).await;
                }
            }
            ServiceStep::PauseMigration => {
                self.ask(workers::control_migration(luck % 2, pb::StageAction::Pause).into()).await;
                simulation.wait_ms(draws.range(0, 600)).await;
                self.ask(workers::control_migration(luck % 2, pb::StageAction::Resume).into()).await;
            }
            ServiceStep::TearPackets => simulation.tear_packets(draws).await,
            ServiceStep::HoldFiles => {
                self.simulation.start_program(place, |leave| simulation.hold_files(place, luck, leave));
            }
            ServiceStep::Import => {
                self.simulation.start_program(place, |leave| simulation.import(place, luck, leave));
            }
            ServiceStep::ReadOutput => self.read_output(draws).await,
            ServiceStep::ReplayTapes => simulation.replay_tapes().await,
            ServiceStep::RunLocked => self.run_locked(draws).await,
            ServiceStep::Scale => simulation.world().scale_anyhow(draws),
            ServiceStep::AddMember | ServiceStep::PromoteMember => self.change_etcd_member(step, draws).await,
            ServiceStep::StopProgram => simulation.world().stop_program(place),
            ServiceStep::KillProgram => simulation.world().kill_program(place),
        }
    }

    /// Starts or ends its worker; or returns the request of an operator's step.
    fn migrate(&self, step: MigrationStep, luck: u32) -> Option<Ask> {
        let simulation = self.simulation.clone();
        let place = self.place;

        match step {
            MigrationStep::Work { name, ttl_ms } => {
                self.simulation
                    .start_program(place, |leave| simulation.run_worker(place, name, ttl_ms, leave));
            }
            MigrationStep::Crash => simulation.world().crash_worker(place, luck),
            MigrationStep::Leave => simulation.world().stop_program(place),
            step => return operator::request(step, luck),
        }
        None
    }

    /// Makes a request, and lets the oracles check the answer.
    pub(super) async fn ask(&mut self, ask: Ask) {
        // The answer is not needed here.
        let _ = self.asked(ask).await;
    }

    /// One of the registered executors.
    async fn some_executor(&self, which: u8) -> Option<u64> {
        let list = self.client.list_executors(pb::ListExecutorsRequest::default()).await.ok()?;
        let ids: Vec<u64> =
            list.executors.iter().filter_map(|status| Some(status.executor.as_ref()?.id)).collect();
        usize::from(which).checked_rem(ids.len()).map(|place| ids[place])
    }

    /// Makes a request, lets the oracles check the answer, and returns it.
    pub(super) async fn asked(&mut self, ask: Ask) -> Ended {
        let asked = {
            let mut world = self.simulation.world();
            let asked = world.history.asks(world.time(), ask.clone());
            world.event(&self.name, "asks", || brief(&asked.request));
            self.request_builder.sends(&mut world.ledger, &asked.request);
            asked
        };
        self.request_builder.asks(&ask);
        let ended = self.send(ask).await;
        if let Ok(answer) = &ended {
            self.request_builder.learn(&asked.request, answer);
        }
        let mut world = self.simulation.world();
        let world = &mut *world;
        let outcome = match &ended {
            Ok(_) => "done",
            Err(quorate_net::ClientError::Refused { code, .. }) => code.as_str_name(),
            Err(quorate_net::ClientError::SessionExpired) => "session expired",
            Err(_) => "unknown",
        };
        world.count(outcome);
        world.event(&self.name, "answered", || match &ended {
            Ok(body) => format!("{}: {body:?}", brief(&asked.request)),
            Err(error) => format!("{}: {error}", brief(&asked.request)),
        });
        if let Ok(answer) = &ended {
            self.request_builder.answered(&mut world.ledger, answer);
            world.commits.reference.feeds.answered(&mut world.ledger, &asked.request, answer);
        } else if let Err(quorate_net::ClientError::Refused { code, .. }) = &ended {
            let refusal = pb::Refusal { code: (*code).into(), ..Default::default() };
            self.request_builder.answered(&mut world.ledger, &Body::Refusal(refusal));
        }
        world.history.ended(&mut world.ledger, &world.commits, asked, &ended);
        ended
    }

    async fn send(&self, ask: Ask) -> Ended {
        match ask {
            // The library's own method moves the leadership only once, however often it has to retry.
            Ask::TransferLeader(pb::TransferLeaderRequest { to: 0, .. }) => {
                let leader = self.client.transfer_leader(None).await?;
                Ok(Body::TransferLeader(pb::TransferLeaderReply { leader }))
            }
            ask => self.client.call_any(ask).await,
        }
    }
}
