//! The job workload: the job specifications that simulated users apply, and the calls that their JobMasters
//! make.

use crate::{
    common::fixtures::{ENGINES, SCHEDULE_PERIOD_MS, SECRET_KEY, SERVICES, SYSTEM_JOBS},
    plan::{JobPlan, JobStep},
};
use pb::{
    Comparison, JobAction, change_registry_request::Change as Registry, client_request::Body as Ask,
    engine_change::Change, engine_query::Query, engine_request::Call,
};
use quorate_core::{offer, random::Rng};
use quorate_proto::v1 as pb;

const BATCHES: [&str; 6] = ["load-0", "load-1", "load-2", "load-3", "load-4", "load-5"];
pub(crate) const SCHEDULES: [&str; 2] = ["nightly", "hourly"];

pub(crate) fn pick<T: Copy>(draws: &mut Rng, from: &[T]) -> T {
    from[draws.range(0, from.len() as u64 - 1) as usize]
}

pub(crate) fn one_in(draws: &mut Rng, cases: u64) -> bool {
    draws.range(1, cases) == 1
}

fn amount(name: &str, amount: u64) -> pb::Amount {
    pb::Amount { name: name.to_owned(), amount }
}

/// The request of a step. Lucks that differ only in their lowest bit apply the same job, with another environment.
pub(crate) fn request(step: JobStep, luck: u32) -> Ask {
    let mut request = without_environment(step, luck);
    if let Ask::ApplyJob(pb::ApplyJobRequest { specification: Some(job), .. }) = &mut request {
        job.environment =
            vec![pb::Pair { name: "COLOR".into(), value: ["red", "blue"][luck as usize % 2].into() }];
    }
    request
}

fn without_environment(step: JobStep, luck: u32) -> Ask {
    let draws = &mut Rng::new((luck / 2).into(), 0);
    let registry = |change| pb::ChangeRegistryRequest { request_id: None, change: Some(change) }.into();
    let any = pick(
        draws,
        &[&SERVICES[..], &BATCHES, &ENGINES, &ENGINES, &SCHEDULES, &["load-0.b", "flow-0.w0"]].concat(),
    )
    .to_owned();
    match step {
        JobStep::Project => {
            let quota =
                vec![amount(offer::SLOTS, draws.range(1, 5)), amount(offer::CPU, 1_000 * draws.range(1, 6))];
            registry(Registry::SetProject(pb::Project {
                name: format!("team-{}", luck % 2),
                priority: pick(draws, &[-1, 0, 1]),
                quota,
            }))
        }
        JobStep::Roomy => registry(Registry::SetProject(pb::Project {
            name: format!("team-{}", luck % 2),
            priority: pick(draws, &[-2, -1, -1, 0]),
            quota: Vec::from_iter(one_in(draws, 3).then(|| amount(offer::SLOTS, 6))),
        })),
        JobStep::Type => {
            let program = JobPlan {
                run_ms: [200, 2_500],
                fail_ppm: 500_000,
                stubborn_ppm: 200_000,
                ..JobPlan::default()
            };
            registry(Registry::SetType(pb::RegisteredType { name: "flow".into(), argv: program.argv() }))
        }
        JobStep::Control => {
            let action = pick(
                draws,
                &[
                    JobAction::Pause,
                    JobAction::Resume,
                    JobAction::Resume,
                    JobAction::Resume,
                    JobAction::RollBack,
                    JobAction::Run,
                ],
            );
            pb::ControlJobRequest {
                id: pick(draws, &[&any, SERVICES[0], SCHEDULES[0]]).into(),
                action: action.into(),
                ..Default::default()
            }
            .into()
        }
        JobStep::Cancel => {
            pb::CancelJobRequest { request_id: None, id: any, timeout_ms: pick(draws, &[10, 2_000]) }.into()
        }
        JobStep::Delete => pb::DeleteJobRequest { request_id: None, id: any }.into(),
        JobStep::Service => service(draws),
        JobStep::Steady if luck < 2 => steady(1_500, [600_000; 2]),
        JobStep::Steady => steady(pick(draws, &[20, 100, 200]), pick(draws, &[[600_000; 2], [100, 700]])),
        JobStep::Batch => batch(pick(draws, &BATCHES), draws, None),
        JobStep::Schedule => {
            let id = pick(draws, &[SCHEDULES[0], SCHEDULES[0], SCHEDULES[1]]);
            let schedule = Some(schedule(draws));
            if one_in(draws, 4) { engine(id, draws, schedule) } else { batch(id, draws, schedule) }
        }
        JobStep::Engine => engine(pick(draws, &ENGINES), draws, None),
        JobStep::Listening => listening(draws),
        JobStep::Limited => limited(draws),
        JobStep::System => system(draws),
        JobStep::Competing => competing(draws),
        JobStep::Policy => registry(Registry::SetPolicy(pb::ProjectPolicy {
            project: format!("team-{}", luck % 2),
            preemptible: luck % 7 != 6,
        })),
        JobStep::Operate if one_in(draws, 3) => {
            let parameters = vec![pb::Pair { name: "COLOR".into(), value: "green".into() }];
            pb::RunJobRequest { request_id: None, id: any, parameters }.into()
        }
        JobStep::Operate => {
            let id = pick(draws, &SERVICES).into();
            pb::ControlJobRequest { id, action: JobAction::Restart.into(), ..Default::default() }.into()
        }
    }
}

fn specification_of(request: &mut Ask) -> &mut pb::JobSpecification {
    let Ask::ApplyJob(apply) = request else { panic!("{request:?} applies no job") };
    apply.specification.get_or_insert_default()
}

fn options_of(request: &mut Ask) -> &mut pb::JobOptions {
    specification_of(request).options.get_or_insert_default()
}

fn system(draws: &mut Rng) -> Ask {
    let id = pick(draws, &SYSTEM_JOBS).to_owned();
    let actions =
        [JobAction::Restart, JobAction::RollBack, JobAction::Pause, JobAction::Resume, JobAction::Resume];
    let mut request = match draws.range(0, 19) {
        0 => {
            return pb::CancelJobRequest { request_id: None, id, timeout_ms: pick(draws, &[10, 2_000]) }
                .into();
        }
        1..3 => return pb::DeleteJobRequest { request_id: None, id }.into(),
        3..8 => {
            return pb::ControlJobRequest { id, action: pick(draws, &actions).into(), ..Default::default() }
                .into();
        }
        8..12 => listening(draws),
        _ => service(draws),
    };

    let options = options_of(&mut request);
    options.first_port = 0;
    options.set_extension(&pb::JobExtension { system: true, ..options.extension() });
    let rules = options.placement.get_or_insert_default();
    rules.required = core::mem::take(&mut rules.preferred);
    rules.spread.clear();

    let job = pb::JobSpecification { tasks: 0, ..specification_of(&mut request).clone() };
    pb::ApplyJobRequest { id, specification: Some(job), ..Default::default() }.into()
}

/// Jobs of projects fill the executors with small tasks, and larger ones of any priority come after them.
fn competing(draws: &mut Rng) -> Ask {
    let plan = JobPlan { tasks: 3, run_ms: [1_000, 8_000], stubborn_ppm: 500_000, ..JobPlan::default() };
    let mut request = match draws.range(0, 5) {
        0 => listening(draws),
        1 => service(draws),
        _ => apply(pick(draws, &BATCHES), draws, &plan, pb::JobOptions::default()),
    };

    let (project, priority, slots) = pick(
        draws,
        &[("team-0", -5, 1), ("team-1", -5, 1), ("team-0", 5, 1), ("team-1", 5, 2), ("", 5, 2), ("", -5, 3)],
    );
    specification_of(&mut request).slots_per_task = slots;
    let rules = options_of(&mut request).placement.get_or_insert_default();
    rules.project = project.into();
    rules.priority = priority;
    request
}

/// The fixed ports of the services overlap, and so do those that follow from their first ports.
fn listening(draws: &mut Rng) -> Ask {
    let mut request = service(draws);
    let options = options_of(&mut request);
    if one_in(draws, 3) {
        options.first_port = pick(draws, &[8_000, 8_001]);
        return request;
    }

    options.secrets =
        vec![pb::Secret { variable: "TOKEN".into(), key: SECRET_KEY.into(), ..Default::default() }];
    let port = |name: &str, number| pb::Port { name: name.into(), number };
    let rule =
        pb::PublishRule { key: "proxy/{task}".into(), value: "to {address}".into(), ..Default::default() };
    options.set_extension(&pb::JobExtension {
        ports: vec![port("admin", pick(draws, &[0, 0, 8_001])), port("http", 0)],
        publish: Vec::from_iter(one_in(draws, 2).then_some(rule)),
        stop_delay_ms: pick(draws, &[0, 200]),
        restart_on: Vec::from_iter(one_in(draws, 2).then(|| SECRET_KEY.to_owned())),
        ..Default::default()
    });

    if one_in(draws, 4) {
        let container =
            pb::Container { image: "web:1".into(), ports: vec![port("http", 80)], ..Default::default() };
        options.set_extension(&pb::JobExtension { container: Some(container), ..options.extension() });
        options.health = None;
    }
    request
}

fn limited(draws: &mut Rng) -> Ask {
    let schedule = one_in(draws, 3).then(|| schedule(draws));
    let id = if schedule.is_some() { SCHEDULES[0] } else { pick(draws, &BATCHES) };
    let mut request = batch(id, draws, schedule);

    options_of(&mut request).set_extension(&pb::JobExtension {
        time_limit_ms: pick(draws, &[0, 700, 3_000]),
        task_time_limit_ms: pick(draws, &[0, 100, 1_000]),
        ..Default::default()
    });
    request
}

fn schedule(draws: &mut Rng) -> pb::Schedule {
    pb::Schedule {
        cron: format!("*/{} * * * * *", SCHEDULE_PERIOD_MS / 1_000),
        time_zone: "Asia/Kathmandu".into(),
        skip_after_ms: pick(draws, &[0, 0, 1_000]),
        overlap: pick(draws, &[0, 1, 2]),
        history: 1,
    }
}

/// In one of so many cases, another job that this one comes after.
fn after(id: &str, draws: &mut Rng, cases: u64) -> Vec<String> {
    let first = pick(draws, &[&BATCHES[..], &SERVICES, &ENGINES[..1]].concat());
    Vec::from_iter((first != id && one_in(draws, cases)).then(|| first.to_owned()))
}

fn engine(id: &str, draws: &mut Rng, schedule: Option<pb::Schedule>) -> Ask {
    let engine = Some(pb::EngineJob { r#type: "flow".into(), ..Default::default() });
    let options = pb::JobOptions { engine, schedule, after: after(id, draws, 8), ..Default::default() };
    apply(id, draws, &JobPlan::default(), options)
}

fn apply(id: &str, draws: &mut Rng, plan: &JobPlan, options: pb::JobOptions) -> Ask {
    let mut job = pb::JobSpecification { stop_timeout_ms: 300, ..plan.specification() };
    if options.engine.is_some() || !options.steps.is_empty() {
        job.argv = Vec::new();
        job.tasks = 0;
    }

    let secret = pb::Secret { variable: "TOKEN".into(), key: SECRET_KEY.into(), ..Default::default() };
    let secrets = Vec::from_iter(one_in(draws, 5).then_some(secret));

    job.options =
        Some(Box::new(pb::JobOptions { placement: Some(placement(id, draws)), secrets, ..options }));
    pb::ApplyJobRequest { id: id.to_owned(), specification: Some(job), ..Default::default() }.into()
}

fn placement(id: &str, draws: &mut Rng) -> pb::PlacementRules {
    let mut selectors = |cases| {
        let (comparison, values) = pick(
            draws,
            &[
                (Comparison::In, "east-2 west-1"),
                (Comparison::NotIn, "west-1"),
                (Comparison::Matches, "^east"),
            ],
        );
        let values = values.split(' ').map(str::to_owned).collect();
        Vec::from_iter(one_in(draws, cases).then(|| pb::Selector {
            label: "zone".into(),
            comparison: comparison.into(),
            values,
        }))
    };
    pb::PlacementRules {
        required: selectors(5),
        preferred: selectors(3),
        resources: vec![
            amount(offer::CPU, pick(draws, &[0, 250, 500, 1_500])),
            amount("gpu", one_in(draws, 10).into()),
        ],
        spread: pick(draws, &["", "zone"]).into(),
        apart: one_in(draws, 6).then(|| pick(draws, &[id, SERVICES[0]]).to_owned()).into_iter().collect(),
        project: pick(draws, &["", "", "", "", "team-0", "team-1"]).into(),
        priority: pick(draws, &[0, 0, -5, 5]),
        drain_order: pick(draws, &[0, 0, 1]),
    }
}

/// The path of a health check says how many checks pass, after a first one that fails.
fn service(draws: &mut Rng) -> Ask {
    let run_ms = if one_in(draws, 6) { [20, 600] } else { [600_000; 2] };
    let plan = JobPlan {
        service: true,
        tasks: pick(draws, &[3, 3, 3, 2, 4]),
        run_ms,
        fail_ppm: 900_000,
        ..JobPlan::default()
    };
    let http = format!("/{}", pick(draws, &[0, 2, 9_999, 9_999, 9_999]));
    let health = pb::HealthCheck {
        http,
        port: 80,
        interval_ms: 150,
        start_within_ms: 500,
        failures: 2,
        ..Default::default()
    };
    let update = pb::UpdatePolicy {
        parallel: pick(draws, &[1, 1, 2]),
        healthy_for_ms: pick(draws, &[20, 300]),
        deadline_ms: pick(draws, &[400, 2_000]),
        halt_on_failure: one_in(draws, 6),
    };
    let options = pb::JobOptions {
        health: one_in(draws, 2).then_some(health),
        update: Some(update),
        ..Default::default()
    };
    let id = pick(draws, &SERVICES);
    let after = after(id, draws, 12);
    apply(id, draws, &plan, pb::JobOptions { after, ..options })
}

/// A service that fits anywhere. If `healthy_for` outlasts a heartbeat, a drain has to wait for it.
fn steady(healthy_for_ms: u64, run_ms: [u64; 2]) -> Ask {
    let fail_ppm = if run_ms[0] < 600_000 { 1_000_000 } else { 0 };
    let plan = JobPlan { service: true, tasks: 3, run_ms, fail_ppm, ..JobPlan::default() };
    let update = Some(pb::UpdatePolicy { healthy_for_ms, ..Default::default() });
    let options = Some(Box::new(pb::JobOptions { update, ..Default::default() }));

    let specification = Some(pb::JobSpecification { stop_timeout_ms: 300, options, ..plan.specification() });
    pb::ApplyJobRequest { id: "steady".to_owned(), specification, ..Default::default() }.into()
}

fn batch(id: &str, draws: &mut Rng, schedule: Option<pb::Schedule>) -> Ask {
    let run_ms = [20, pick(draws, &[300, 300, 3_000])];
    let tasks = draws.range(1, 5) as u32;
    let plan = JobPlan {
        tasks,
        run_ms,
        fail_ppm: pick(draws, &[0, 0, 500_000]),
        max_failures: 2,
        ..JobPlan::default()
    };
    let step = |(name, after): (&str, &[&str])| pb::Step {
        name: name.into(),
        argv: JobPlan { run_ms: [run_ms[0], run_ms[1] + u64::from(name.as_bytes()[0])], ..plan.clone() }
            .argv(),
        tasks: 2,
        after: after.iter().map(|it| (*it).into()).collect(),
        resources: Vec::new(),
    };
    let steps = if one_in(draws, 3) {
        [("a", &["b", "c"][..]), ("b", &[]), ("c", &[])].map(step).into()
    } else {
        Vec::new()
    };
    let after = after(id, draws, 3);
    apply(id, draws, &plan, pb::JobOptions { schedule, steps, after, ..Default::default() })
}

/// What a JobMaster or a worker asks for next. It does not wait for answers, so much of it is refused.
pub(crate) fn engine_call(luck: u64, is_master: bool) -> Call {
    let draws = &mut Rng::new(luck, 0);
    let name = format!("w{}", draws.range(0, 2));
    let id = pick(draws, &["/local/a", "/local/b", "/s3/a"]).to_owned();

    let change = match draws.range(0, if is_master { 99 } else { 49 }) {
        0 => Change::Fail("by chance".into()),
        1..22 => Change::OpenResource(id),
        22..38 => Change::PersistResource(id),
        38..43 => Change::Put(pb::MetastoreEntry { key: name, value: luck.to_string().into() }),
        43 => Change::Delete(name),
        44 => Change::Detail("on my way".into()),
        45 => return Call::Query(engine_query(draws, name)),
        46..56 => Change::RemoveResource(id),
        56..60 => Change::StopWorker(name),
        60..70 => Change::ForgetWorker(name),
        _ => Change::StartWorker(new_worker(draws, name, id)),
    };
    Call::Change(pb::EngineChange { change: Some(change) })
}

fn new_worker(draws: &mut Rng, name: String, resource: String) -> pb::NewWorker {
    let opens = Vec::from_iter((!one_in(draws, 3)).then_some(resource));
    if !one_in(draws, 6) {
        return pb::NewWorker { name, opens, ..Default::default() };
    }

    let east = pb::Selector {
        label: "zone".into(),
        comparison: Comparison::Matches.into(),
        values: vec!["^east".into()],
    };
    let resources = vec![amount(offer::CPU, 250)];
    pb::NewWorker { name, config: "part".into(), opens, required: vec![east], resources }
}

fn engine_query(draws: &mut Rng, after: String) -> pb::EngineQuery {
    let query = if one_in(draws, 2) {
        Query::Workers(after)
    } else {
        Query::Entries(pb::MetastoreRange {
            store: draws.range(0, 1) as i32,
            prefix: "w".into(),
            after,
            limit: 1,
        })
    };
    pb::EngineQuery { query: Some(query) }
}
