//! `cargo sim fleet`: one real node leads a large fleet. It has no peers, disk or sockets, so the times are those of its loop.

mod segments;

use super::ExitStatus;
use clap::Args;
use pb::{client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    Input, NodeInput, NodeOutput, Output,
    contract::LeaseTimes,
    limits::{FLEET, PREEMPTION_DELAY_MS, SEGMENTS, SOURCES, TURN_INPUTS, WORKER_STOP_MS, WORKER_TTL_MS},
    offer,
    types::{ExecutorId, Now, RequestKey},
};
use quorate_proto::{v1 as pb, v2};
use quorate_scenario::LoneMaster;
use std::time::{Duration, Instant};

const JOB_TASKS: u64 = 1_000;

#[derive(Args)]
pub(super) struct FleetArgs {
    /// Number of executors. The benchmark queues ten tasks and places one task per executor, and then kills
    /// 10% of the executors. It ends with a system job and preemption.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(100..=FLEET as u64))]
    executors: u64,
    /// Benchmark this many migration sources instead, each with one task and one worker. Then 10% of the
    /// workers fail over to standbys.
    #[arg(long, conflicts_with = "executors", value_parser = clap::value_parser!(u64).range(10..=SOURCES as u64 * 9 / 10))]
    sources: Option<u64>,
    /// Benchmark this many flushed segments instead, with one query node per 1,000 segments. Then 10% of the
    /// nodes fail and one node joins.
    #[arg(long, conflicts_with_all = ["executors", "sources"], value_parser = clap::value_parser!(u64).range(10_000..=SEGMENTS as u64 / 2))]
    segments: Option<u64>,
}

struct Leader {
    master: LoneMaster,
    now: Now,
    session: u64,
    asked: u64,
    /// The replies since they were last taken, in the order in which they came.
    replies: Vec<(RequestKey, v2::Reply)>,
    keeps_replies: bool,
    /// In the node, during this phase: in all, and in its longest turn.
    busy: Duration,
    longest: Duration,
}

impl Leader {
    fn new() -> Self {
        let now = Now { wall_ms: 1_800_000_000_000, ..Now::default() };
        let mut leader = Self {
            master: LoneMaster::new(LeaseTimes::default(), now),
            now,
            session: 0,
            asked: 0,
            replies: Vec::new(),
            keeps_replies: false,
            busy: Duration::ZERO,
            longest: Duration::ZERO,
        };
        leader.pass(Duration::from_secs(2));
        leader.ask([pb::OpenSessionRequest::default().into()]);
        leader
    }

    /// Takes inputs as a driver does, and goes on until nothing is left to do at this time.
    fn turn(&mut self, mut inputs: Vec<NodeInput>) {
        while !inputs.is_empty() {
            let start = Instant::now();
            inputs = self.master.turn(self.now, inputs, |output| {
                let (key, reply, tail) = match output {
                    NodeOutput::Released(Output::Reply { key, reply }) => (key, reply, Box::default()),
                    NodeOutput::Reply { key, reply, tail, .. } => (key, reply, tail),
                    _ => return,
                };

                match &reply.body {
                    Some(Body::OpenSession(opened)) => self.session = opened.session,
                    other => assert!(!matches!(other, Some(Body::Refusal(_))), "{other:?}"),
                }
                if self.keeps_replies {
                    self.replies.push((key, v2::Reply::new(*reply, *tail)));
                }
            });

            self.busy += start.elapsed();
            self.longest = self.longest.max(start.elapsed());
        }
    }

    fn ask(&mut self, requests: impl IntoIterator<Item = Ask>) {
        self.send(requests, |key, id, mut body| {
            body.id_field_mut().into_iter().for_each(|field| *field = Some(id));
            Input::Request { key, request: Box::new(pb::ClientRequest { body: Some(body) }) }.into()
        });
    }

    /// Feeds requests in batches. `input` makes each one's input, of its key and the request id that it has if it is a change.
    fn send<R>(
        &mut self,
        requests: impl IntoIterator<Item = R>,
        input: impl Fn(RequestKey, pb::RequestId, R) -> NodeInput,
    ) {
        let mut inputs = Vec::new();
        for request in requests {
            self.asked += 1;
            let id = pb::RequestId { session: self.session, sequence: self.asked, lowest_open: self.asked };
            inputs.push(input(RequestKey(self.asked), id, request));

            if inputs.len() == TURN_INPUTS {
                self.turn(std::mem::take(&mut inputs));
            }
        }
        self.turn(inputs);
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now.time + time;
        while self.now.time < end {
            self.now.time =
                self.master.node().next_deadline().map_or(end, |(at, _)| at.clamp(self.now.time, end));
            self.turn(vec![Input::Deadline.into()]);
        }
    }

    /// Each reports that all its tasks run.
    fn heartbeats(&mut self, executors: impl Iterator<Item = u64>) {
        let state = self.master.node().state();
        let beats = executors.map(|executor| {
            let running = |it: pb::DesiredAttempt| pb::AttemptReport {
                attempt: it.attempt,
                phase: pb::AttemptPhase::Running.into(),
                ..Default::default()
            };
            let reports = state.desired(ExecutorId(executor), &[]).into_iter().map(running).collect();
            pb::HeartbeatRequest { executor, incarnation: 1, sequence: 1, reports }
        });
        self.ask(beats.collect::<Vec<_>>().into_iter().map(Into::into));
    }

    fn phase(&mut self, name: &str, count: u64, work: impl FnOnce(&mut Self)) {
        (self.busy, self.longest) = Default::default();
        work(self);
        let pages = std::fs::read_to_string("/proc/self/statm")
            .ok()
            .and_then(|it| it.split(' ').nth(1)?.parse::<usize>().ok());
        let (mib, seconds) =
            ((pages.unwrap_or(0) * rustix::param::page_size()) >> 20, self.busy.as_secs_f64());
        println!(
            "{name:<26} {count:>8} {seconds:>8.2} {:>9.0} {:>13} {mib:>6}",
            count as f64 / seconds,
            self.longest.as_millis()
        );
    }
}

fn amounts(cpu: u64, gib: u64) -> Vec<pb::Amount> {
    [(offer::CPU, cpu), (offer::MEMORY, gib << 30)]
        .map(|(name, amount)| pb::Amount { name: name.into(), amount })
        .into()
}

fn executor(number: u64) -> Ask {
    let own = [("zone", number % 4), ("rack", number / 40), ("host", number)]
        .map(|(name, it)| pb::Pair { name: name.into(), value: it.to_string() });
    let (name, labels) =
        (format!("host-{number}"), [offer::labels(&amounts(8_000, 32)), own.into()].concat());
    pb::RegisterExecutorRequest {
        address: format!("{name}:1"),
        name,
        slots: 8,
        incarnation: 1,
        labels,
        directory: number,
        ..Default::default()
    }
    .into()
}

fn job(number: u64) -> Ask {
    let required = vec![pb::Selector {
        label: "zone".into(),
        comparison: pb::Comparison::NotIn.into(),
        values: vec![(number % 4).to_string()],
    }];
    let placement = pb::PlacementRules {
        resources: amounts(1_000, 2),
        required,
        spread: "zone".into(),
        project: "all".into(),
        ..Default::default()
    };
    let options = Some(Box::new(pb::JobOptions { placement: Some(placement), ..Default::default() }));
    let job = pb::JobSpecification {
        r#type: pb::JobType::Batch.into(),
        argv: vec!["true".into()],
        tasks: JOB_TASKS as u32,
        options,
        ..Default::default()
    };
    pb::ApplyJobRequest { id: format!("job-{number}"), specification: Some(job), ..Default::default() }.into()
}

fn quota(slots: u64) -> [Ask; 1] {
    let project = pb::Project {
        name: "all".into(),
        priority: -1,
        quota: vec![pb::Amount { name: offer::SLOTS.into(), amount: slots }],
    };
    [pb::ChangeRegistryRequest {
        request_id: None,
        change: Some(pb::change_registry_request::Change::SetProject(project)),
    }
    .into()]
}

/// A service on the executors whose label `host` matches a pattern.
fn service(
    id: &str,
    hosts: &str,
    change: impl FnOnce(&mut pb::JobSpecification, &mut pb::JobOptions),
) -> [Ask; 1] {
    let comparison = pb::Comparison::Matches.into();
    let required = vec![pb::Selector { label: "host".into(), comparison, values: vec![hosts.into()] }];
    let placement = Some(pb::PlacementRules { required, ..Default::default() });

    let mut options = pb::JobOptions { placement, ..Default::default() };
    let mut job = pb::JobSpecification {
        r#type: pb::JobType::Service.into(),
        argv: vec!["true".into()],
        ..Default::default()
    };
    change(&mut job, &mut options);

    job.options = Some(Box::new(options));
    [pb::ApplyJobRequest { id: id.into(), specification: Some(job), ..Default::default() }.into()]
}

/// Runs a system job on the living ones of the first 9,999 executors.
fn system_job(leader: &mut Leader, executors: u64) {
    let matching = (1..=executors.min(9_999)).filter(|id| id % 10 != 0);
    let count = matching.clone().count() as u64;
    let request = service("logs", "^.{1,4}$", |_, options| {
        options.set_extension(&pb::JobExtension { system: true, ..Default::default() });
    });

    leader.phase("system tasks are placed", count, |it| it.ask(request));
    leader.phase("system tasks come online", count, |it| it.heartbeats(matching));
    assert_eq!(leader.master.node().state().stats().slots_used, executors + count, "each has its task");
}

/// Lets tasks preempt that need all processors of an executor. Before them comes one for which the whole round searches in vain.
fn preemption(leader: &mut Leader, tasks: u64) {
    let round = Duration::from_millis(PREEMPTION_DELAY_MS + 1);
    let large = |id, slots| {
        service(id, ".", |job, options| {
            job.tasks = tasks as u32;
            job.slots_per_task = slots;
            options.placement.get_or_insert_default().resources = amounts(8_000, 0);
        })
    };
    let policy = pb::ProjectPolicy { project: "all".into(), preemptible: true };
    let change = Some(pb::change_registry_request::Change::SetPolicy(policy));
    leader.ask([pb::ChangeRegistryRequest { request_id: None, change }.into()]);

    leader.ask(large("too-large", 9));
    leader.phase("preemption finds no room", 1, |it| it.pass(round));
    leader.ask(large("urgent", 1));
    leader.phase("tasks preempt others", tasks, |it| it.pass(4 * round));

    let state = leader.master.node().state();
    let mut all = state.jobs().flat_map(|(id, _)| state.tasks(id));
    assert!(all.any(|(_, task)| !task.stopping.is_empty()), "tasks are preempted");
}

fn migration(mut leader: Leader, sources: u64) -> ExitStatus {
    use pb::{change_sources_request::Change, source_config::Upstream};
    let (workers, ttl) = (sources + sources / 10, Duration::from_millis(WORKER_TTL_MS.2));
    let change = |change| pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into();
    let name = |number: u64| format!("{number:05}");
    let register = |number| {
        pb::RegisterWorkerRequest { name: name(number), incarnation: 1, ..Default::default() }.into()
    };
    let beat = |number| {
        pb::WorkerHeartbeatRequest { name: name(number), incarnation: 1, ..Default::default() }.into()
    };
    let source = |number| {
        let config = pb::SourceConfig {
            name: name(number),
            upstream: Some(Upstream::File(pb::FileUpstream { path: name(number) })),
        };
        let (source, named) = (
            pb::PutSource { config: Some(config), ..Default::default() },
            pb::TaskSource { name: name(number), from: String::new() },
        );
        let task = pb::PutTask {
            name: "copy".into(),
            sources: vec![named],
            target: "copy".into(),
            ..Default::default()
        };
        [change(Change::Create(pb::PutSources { sources: vec![source] })), change(Change::StartTask(task))]
    };
    leader.phase("workers register", workers, |it| it.ask((0..workers).map(register)));
    leader.phase("sources are bound", sources, |it| (0..sources).for_each(|number| it.ask(source(number))));
    leader.pass(ttl / 2);
    let living = (0..workers).filter(|number| number % 10 != 0 || *number >= sources);
    leader.phase("heartbeats", sources, |it| it.ask(living.map(beat)));
    leader.pass(ttl / 2 + Duration::from_millis(WORKER_STOP_MS));
    leader.phase("workers die, sources move", sources.div_ceil(10), |it| it.pass(ttl / 4));
    let figures = leader.master.node().state().stats();
    assert_eq!(
        (figures.workers[1], figures.sources[0]),
        (sources.div_ceil(10), figures.workers[0]),
        "all are noticed at once"
    );
    ExitStatus::Clean
}

pub(super) fn fleet(&FleetArgs { executors, sources, segments }: &FleetArgs) -> ExitStatus {
    let (mut leader, lease, jobs) = (Leader::new(), LeaseTimes::default(), executors * 10 / JOB_TASKS);
    println!(
        "{:<26} {:>8} {:>8} {:>9} {:>13} {:>6}",
        "", "count", "seconds", "a second", "longest, ms", "MiB"
    );
    if let Some(sources) = sources {
        return migration(leader, sources);
    }
    if let Some(segments) = segments {
        return segments::run(leader, segments);
    }
    leader.ask(quota(0));
    leader.phase("executors register", executors, |it| it.ask((1..=executors).map(executor)));
    leader
        .phase("tasks are queued", jobs * JOB_TASKS, |it| (0..jobs).for_each(|number| it.ask([job(number)])));
    leader.phase("tasks are placed", executors, |it| it.ask(quota(executors)));
    leader.phase("tasks come online", executors, |it| it.heartbeats(1..=executors));
    leader.pass(lease.grace);
    leader.phase("heartbeats", executors, |it| it.heartbeats(1..=executors));
    leader.pass(lease.ttl);
    leader.heartbeats((1..=executors).filter(|id| id % 10 != 0));
    // Up to the moment at which their leases end, and no further.
    leader.phase("executors die, tasks move", executors / 10, |it| it.pass(lease.grace));
    let figures = leader.master.node().state().stats();
    assert_eq!(
        (figures.executors, figures.slots_used),
        (executors - executors / 10, executors),
        "all are noticed at once"
    );

    leader.heartbeats((1..=executors).filter(|id| id % 10 != 0));
    system_job(&mut leader, executors);
    preemption(&mut leader, JOB_TASKS.min(executors));
    ExitStatus::Clean
}
