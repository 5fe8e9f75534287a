//! `quorate bench fleet`: what a large fleet costs its masters, and whether its tasks survive the masters' failures.

mod executors;
mod machine;
mod report;

use super::masters;
use crate::{
    cli::certs,
    cluster::Client,
    config::{tls::TlsSettings, values::parse_period},
    connect::client_with,
    failure::Failure,
    local::{Directory, LocalCluster},
    output::{self, Format},
    process,
};
use clap::Args;
use executors::Executors;
use machine::Counts;
use quorate_core::{agent::AgentConfig, contract::LeaseTimes};
use quorate_net::{rt::processor_time, tls::Tls};
use quorate_proto::v1 as pb;
use report::{Sample, Step};
use std::{path::PathBuf, time::Duration};
use tokio::time::{Instant, sleep};

const EXAMPLES: &str = "\
The executors run in this process. They use the real agent and mutual TLS, but their tasks are not processes.
A registration after the first step means that a lease has expired. The lease margin is the shortest time that a
lease had left when it was renewed.

Examples:
  Run 5,000 tasks on 500 executors:
    quorate bench fleet
  Run 50,000 tasks on 5,000 executors:
    quorate bench fleet --executors 5000";

const MASTERS: usize = 3;
const TASKS_PER_EXECUTOR: u32 = 10;
const TASKS_PER_SERVICE: u32 = 1_000;
/// How many executors register at the same time.
const REGISTERING: u32 = 100;
/// How long the benchmark waits for a request, or for the fleet to recover.
const PATIENCE: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct FleetArgs {
    /// Number of executors. They are spread across three zones, and each runs ten tasks
    #[arg(long, value_name = "NUMBER", default_value_t = 500, value_parser = clap::value_parser!(u32).range(3..=15_000))]
    executors: u32,
    /// Time between two heartbeats of an executor
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = parse_period)]
    heartbeat: Duration,
    /// How long to measure the idle fleet
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_period)]
    idle: Duration,
    /// Number of threads that run the executors
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(super) threads: u16,
    /// New directory in which to keep data and logs [default: a temporary directory that is deleted on exit]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

impl FleetArgs {
    pub(super) async fn run(self, format: Format) -> Result<(), Failure> {
        executors::reserve_files(self.executors)?;
        let directory = Directory::new(self.data_dir.clone(), "quorate-fleet", false)?;
        let [master, executor, root] = certs::create_for_loopback(directory.path().join("certs"))?;

        let mut local = LocalCluster::start_with_tls(directory.path(), MASTERS as u64, &master)?;
        let credentials = Some(Tls::load(root)?.connector(None)?).into();
        let cluster = client_with(&local.endpoints, PATIENCE, credentials)?;
        // Two zones have the capacity for all tasks.
        let config = AgentConfig {
            slots: 2 * TASKS_PER_EXECUTOR,
            heartbeat: self.heartbeat,
            ..AgentConfig::default()
        };
        let executors = Executors::new(local.endpoints.clone(), &TlsSettings::of(executor), config)?;

        let tasks = self.executors * TASKS_PER_EXECUTOR;
        let mut fleet = Fleet { local: &mut local, cluster, executors, tasks, steps: Vec::new() };
        let result = tokio::select! {
            () = process::interrupt() => Err(Failure::refused("interrupted")),
            result = fleet.measure(self.executors, self.idle) => result,
        };

        // The steps before a failure show how close the machine was to its limit.
        let printed = report::print(format, self.executors, tasks, &fleet.steps);
        drop(fleet);
        local.stop().await;
        result.and(printed)
    }
}

struct Fleet<'a> {
    local: &'a mut LocalCluster,
    cluster: Client,
    executors: Executors,
    tasks: u32,
    steps: Vec<Step>,
}

impl Fleet<'_> {
    async fn measure(&mut self, executors: u32, idle: Duration) -> Result<(), Failure> {
        self.local.ready(&self.cluster).await?;
        self.local.at_newest_level(&self.cluster).await?;

        self.step("executors register", async |fleet| fleet.register(executors).await).await?;
        self.step("tasks start", Self::start_tasks).await?;
        self.wait_for_rollouts().await?;
        self.step("the fleet is idle", async |_| {
            sleep(idle).await;
            Ok(())
        })
        .await?;
        self.step("the leader is killed", Self::kill_leader).await?;
        self.step("all masters restart in turn", Self::restart_masters).await?;
        self.step("a zone is lost", Self::lose_zone).await
    }

    async fn step(
        &mut self,
        name: &'static str,
        work: impl AsyncFnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        output::note(name);
        self.executors.reset_lease_margin();
        let before = self.sample().await?;
        work(self).await?;
        let after = self.sample().await?;
        self.steps.push(Step::between(name, &before, &after));
        Ok(())
    }

    async fn sample(&self) -> Result<Sample, Failure> {
        let masters = masters::ask(&self.cluster).await;
        Ok(Sample {
            at: Instant::now(),
            counts: self.executors.counts()?,
            masters,
            own_cpu: processor_time(),
        })
    }

    async fn register(&mut self, executors: u32) -> Result<(), Failure> {
        for number in 0..executors {
            let registered = number.saturating_sub(REGISTERING).into();
            self.wait_until("the executors have registered", |it| it.registrations >= registered).await?;
            self.executors.start(number).await?;
        }
        self.wait_until("the executors have registered", |it| it.registrations >= executors.into()).await
    }

    /// The id and the number of tasks of each service.
    fn services(&self) -> impl Iterator<Item = (String, u32)> + use<> {
        let tasks = self.tasks;
        (0..tasks.div_ceil(TASKS_PER_SERVICE)).map(move |number| {
            (format!("service-{number}"), TASKS_PER_SERVICE.min(tasks - number * TASKS_PER_SERVICE))
        })
    }

    async fn start_tasks(&mut self) -> Result<(), Failure> {
        for (id, tasks) in self.services() {
            let placement = Some(pb::PlacementRules {
                resources: executors::resources(1),
                spread: "zone".to_owned(),
                ..Default::default()
            });
            let update = Some(pb::UpdatePolicy { healthy_for_ms: 1_000, ..Default::default() });
            let specification = Some(pb::JobSpecification {
                r#type: pb::JobType::Service.into(),
                argv: vec!["serve".to_owned()],
                tasks,
                options: Some(Box::new(pb::JobOptions { placement, update, ..Default::default() })),
                ..Default::default()
            });
            self.cluster.call(pb::ApplyJobRequest { id, specification, ..Default::default() }).await?;
        }
        self.wait_for_tasks().await
    }

    /// Waits until the masters have seen all tasks healthy, and so have nothing left to do.
    async fn wait_for_rollouts(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + PATIENCE;
        for (id, _) in self.services() {
            let request = pb::GetJobRequest { id, ..Default::default() };
            let is_rolling = |job: pb::Job| job.progress().rollout.is_some();
            while self.cluster.call(request.clone()).await?.job.is_none_or(is_rolling) {
                if Instant::now() > deadline {
                    return Err(Failure::refused(format!(
                        "{} was not rolled out within {PATIENCE:?}",
                        request.id
                    )));
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }

    async fn kill_leader(&mut self) -> Result<(), Failure> {
        let leader = self.local.settled_leader(&self.cluster, PATIENCE).await?;
        self.local.masters[leader].kill().await;
        self.outlast_leases().await?;

        self.local.masters[leader].start()?;
        self.local.settled_leader(&self.cluster, PATIENCE).await.map(drop)
    }

    /// Restarts each master while it leads, which is the worst order.
    async fn restart_masters(&mut self) -> Result<(), Failure> {
        let mut remaining = Vec::from_iter(0..MASTERS);
        loop {
            let leader = self.local.settled_leader(&self.cluster, PATIENCE).await?;
            remaining.sort_by_key(|master| *master == leader);
            let Some(next) = remaining.pop() else { return self.outlast_leases().await };
            self.local.masters[next].restart(PATIENCE).await?;
        }
    }

    async fn lose_zone(&mut self) -> Result<(), Failure> {
        let tasks = self.tasks.into();
        self.executors.kill_zone(0);
        self.wait_until("the zone's tasks have ended", |it| it.running < tasks).await?;
        self.wait_for_tasks().await
    }

    /// Waits until every lease that was not renewed has expired, and until all tasks run again.
    async fn outlast_leases(&mut self) -> Result<(), Failure> {
        let lease = LeaseTimes::default();
        sleep(lease.ttl + lease.grace).await;
        self.wait_for_tasks().await
    }

    async fn wait_for_tasks(&mut self) -> Result<(), Failure> {
        let tasks = self.tasks.into();
        self.wait_until("all tasks run", |it| it.running >= tasks).await
    }

    async fn wait_until(&mut self, what: &str, holds: impl Fn(Counts) -> bool) -> Result<(), Failure> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let counts = self.executors.counts()?;
            if holds(counts) {
                return Ok(());
            }

            self.local.check()?;
            if Instant::now() > deadline {
                let Counts { registrations, running, .. } = counts;
                return Err(Failure::refused(format!(
                    "waited {PATIENCE:?} until {what}, with {registrations} registrations and {running} running tasks"
                ))
                .with_next("use fewer --executors, or a machine with more CPUs"));
            }
            sleep(POLL).await;
        }
    }
}
