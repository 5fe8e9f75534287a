//! The clients, which use the real client library.

use super::{
    history::Ended,
    shared::{MILLISECOND, Simulation},
};
use crate::{
    draw::{Purpose, draw},
    oracle::{Rule, answers::brief},
    plan::{ClientPlan, Operation},
    requests::RequestBuilder,
};
use quorate_net::{Client, ClientOptions, rt::Duration};
use quorate_proto::v1::{self as pb, client_reply::Body, client_request::Body as Ask};

/// One client.
pub(super) struct SimulatedClient {
    simulation: Simulation,
    place: usize,
    client: Client,
    request_builder: RequestBuilder,
}

impl SimulatedClient {
    /// A client that has not done anything yet.
    pub(super) fn new(simulation: &Simulation, place: usize, plan: &ClientPlan) -> Option<Self> {
        let mut world = simulation.world();
        let endpoints = world.endpoints();
        let session_ttl = match plan.session_ttl_ms {
            0 => ClientOptions::default().session_ttl,
            milliseconds => Duration::from_millis(milliseconds),
        };
        let options = ClientOptions {
            request_timeout: Duration::from_millis(plan.timeout_ms),
            deadline: Duration::from_millis(plan.give_up_ms),
            session_ttl,
            seed: Some(draw(world.plan.seed, Purpose::Client, &[place as u64])),
        };
        match Client::new(&endpoints, options) {
            Ok(client) => Some(Self {
                simulation: simulation.clone(),
                place,
                client,
                request_builder: RequestBuilder::new(format!("c{}", place + 1), world.rows.clone()),
            }),
            Err(error) => {
                world.fail(Rule::Contract, format!("client {place}: {error}"));
                None
            }
        }
    }

    /// Makes the planned operations until the faults are over.
    pub(super) async fn work(mut self, plan: ClientPlan) {
        for planned in plan.operations {
            self.simulation.until(planned.at_ms * MILLISECOND).await;
            if self.simulation.world().settling {
                break;
            }
            self.operate(planned.operation).await;
        }
        self.simulation.world().clients_busy -= 1;
    }

    async fn operate(&mut self, operation: Operation) {
        let ask = match operation {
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
            // Executors of this level offer nothing for such jobs, and it has neither workers nor members of an election.
            Operation::Declare { .. } | Operation::Migrate { .. } | Operation::Elect { .. } => return,
            // The library does this by itself.
            Operation::KeepSession {} => return,
            Operation::CloseSession {} => return self.client.close().await,
            operation => match self.request_builder.request(&operation) {
                Some(ask) => ask,
                None => return,
            },
        };
        self.ask(ask).await;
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
    async fn asked(&mut self, ask: Ask) -> Ended {
        let name = format!("c{}", self.place + 1);
        let asked = {
            let mut world = self.simulation.world();
            let asked = world.history.asks(world.time(), ask.clone());
            world.event(&name, "asks", || brief(&asked.request));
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
        world.event(&name, "answered", || match &ended {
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
