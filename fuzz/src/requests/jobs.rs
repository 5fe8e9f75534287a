//! Requests about executors, jobs, projects and job types, and those of JobMasters.

use super::{Kind, Request, Variant};
use pb::{
    JobType, change_registry_request::Change as Registry, engine_change::Change, engine_query::Query,
    engine_request::Call,
};
use quorate_core::{offer, state::State};
use quorate_proto::v1 as pb;

#[rustfmt::skip]
pub(super) const KINDS: &[Kind] = &[
    ("register", |_, it| registration(it).into()),
    ("deregister", |state, it| {
        let pb::Executor { id, incarnation, .. } = executor(state, it);
        pb::DeregisterExecutorRequest { request_id: None, executor: id, incarnation }.into()
    }),
    ("remove-executor", |state, it| pb::RemoveExecutorRequest { request_id: None, executor: executor(state, it).id }.into()),
    ("drain", |state, it| {
        let drain = it.among([2, 0, 1]);
        let deadline_ms = if drain == 2 { it.among([0, 1_000]) } else { 0 };
        pb::DrainExecutorRequest { request_id: None, executor: executor(state, it).id, drain, deadline_ms }.into()
    }),
    ("list-executors", |_, _| pb::ListExecutorsRequest::default().into()),

    ("submit", |_, it| {
        let kind = it.among([JobType::Batch, JobType::Service]);
        pb::SubmitJobRequest { request_id: None, id: it.name(), specification: Some(plain(kind, it)) }.into()
    }),
    ("apply-batch", |_, it| apply(it.name(), placed(JobType::Batch, it))),
    ("apply-service", |_, it| apply(it.name(), service(it))),
    ("apply-schedule", |_, it| apply(it.name(), scheduled(it))),
    ("apply-steps", |_, it| apply(it.name(), steps(it))),
    ("apply-job-master", |_, it| apply(it.name(), job_master(it))),
    ("control", |state, it| {
        let action = it.among([pb::JobAction::Pause, pb::JobAction::Resume, pb::JobAction::RollBack, pb::JobAction::Run]).into();
        pb::ControlJobRequest { request_id: None, id: job(state, it), action, version: 0 }.into()
    }),
    ("cancel", |state, it| pb::CancelJobRequest { request_id: None, id: job(state, it), timeout_ms: it.among([1, 0]) }.into()),
    ("delete-job", |state, it| pb::DeleteJobRequest { request_id: None, id: job(state, it) }.into()),
    ("get-job", |state, it| pb::GetJobRequest { id: job(state, it), tasks: true, ..Default::default() }.into()),
    ("list-jobs", |_, _| pb::ListJobsRequest::default().into()),
    ("describe-job", |state, it| pb::DescribeJobRequest { id: job(state, it), after: String::new() }.into()),
    ("plan-job", |_, it| pb::PlanJobRequest { id: it.name(), specification: Some(service(it)), with: Vec::new() }.into()),

    ("set-project", |_, it| registry(Registry::SetProject(pb::Project { name: it.name(), priority: it.among([0, 1]), quota: cpu(it) }))),
    ("delete-project", |_, it| registry(Registry::DeleteProject(it.name()))),
    ("set-type", |_, it| registry(Registry::SetType(pb::RegisteredType { name: it.name(), argv: vec![it.name()] }))),
    ("delete-type", |_, it| registry(Registry::DeleteType(it.name()))),
    ("get-registry", |_, _| pb::GetRegistryRequest {}.into()),

    ("start-worker", |state, it| {
        let name = it.name();
        let opens = it.flag().then(|| resource(it)).into_iter().collect();
        change(state, Change::StartWorker(pb::NewWorker { name, opens, ..Default::default() }), it)
    }),
    ("stop-worker", |state, it| change(state, Change::StopWorker(it.name()), it)),
    ("forget-worker", |state, it| change(state, Change::ForgetWorker(it.name()), it)),
    ("detail", |state, it| change(state, Change::Detail(it.name().into()), it)),
    ("fail", |state, it| change(state, Change::Fail(it.name()), it)),
    ("open-resource", |state, it| change(state, Change::OpenResource(resource(it)), it)),
    ("persist-resource", |state, it| change(state, Change::PersistResource(resource(it)), it)),
    ("remove-resource", |state, it| change(state, Change::RemoveResource(resource(it)), it)),
    ("put-entry", |state, it| change(state, Change::Put(pb::MetastoreEntry { key: it.name(), value: "v".into() }), it)),
    ("delete-entry", |state, it| change(state, Change::Delete(it.name()), it)),
    ("query", |state, it| {
        let query = it.among([Query::Workers(String::new()), Query::Entries(pb::MetastoreRange::default())]);
        engine(state, Call::Query(pb::EngineQuery { query: Some(query) }), it)
    }),
    ("garbage", |state, it| engine(state, Call::GarbageAfter(0), it)),
    ("cleaned", |state, it| engine(state, Call::Cleaned(state.index().0.saturating_sub(it.number(16))), it)),

    ("apply-listening", |_, it| apply(it.name(), listening(it))),
    ("apply-limited", |_, it| apply(it.name(), limited(it))),
    ("restart", |state, it| pb::ControlJobRequest { id: job(state, it), action: pb::JobAction::Restart.into(), ..Default::default() }.into()),
    ("run", |state, it| pb::RunJobRequest { id: job(state, it), ..Default::default() }.into()),
    ("list-endpoints", |_, it| pb::ListEndpointsRequest { limit: it.among([0, 1]), ..Default::default() }.into()),
    ("apply-system", |_, it| apply(it.name(), system(it))),
    ("apply-crowding", |_, it| apply(it.name(), crowding(it))),
    ("set-policy", |_, it| registry(Registry::SetPolicy(pb::ProjectPolicy { project: it.name(), preemptible: !it.flag() }))),
    ("list-policies", |_, _| pb::ListPoliciesRequest {}.into()),
];

pub(super) fn executor(state: &State, variant: &mut Variant) -> pb::Executor {
    variant.of(state.executors()).cloned().unwrap_or_default()
}

/// The id of a job, which may be a run, a step or a job worker.
pub(super) fn job(state: &State, variant: &mut Variant) -> String {
    variant.of(state.jobs()).map(|(_, job)| job.id.clone()).unwrap_or_default()
}

fn cpu(variant: &mut Variant) -> Vec<pb::Amount> {
    let amount = variant.among([None, Some(1_500)]);
    Vec::from_iter(amount.map(|amount| pb::Amount { name: offer::CPU.into(), amount }))
}

pub(super) fn registration(variant: &mut Variant) -> pb::RegisterExecutorRequest {
    let name = variant.name();
    let mut labels = offer::labels(&[pb::Amount { name: offer::CPU.into(), amount: 2_000 }]);
    labels.push(pb::Pair { name: "zone".into(), value: name.clone() });
    labels.push(pb::Pair { name: offer::CONTAINERS.into(), value: "podman".into() });

    pb::RegisterExecutorRequest {
        address: format!("{name}:1"),
        name,
        slots: variant.among([4, 1]),
        incarnation: variant.number(4) + 1,
        labels,
        ..Default::default()
    }
}

fn apply(id: String, specification: pb::JobSpecification) -> Request {
    pb::ApplyJobRequest { id, specification: Some(specification), ..Default::default() }.into()
}

fn plain(kind: JobType, variant: &mut Variant) -> pb::JobSpecification {
    pb::JobSpecification {
        r#type: kind.into(),
        argv: vec![variant.name()],
        tasks: variant.among([1, 3]),
        keep_ms: variant.among([1_000, 0]),
        retry: Some(pb::RetryPolicy { max_failures: variant.among([1, 3]), ..Default::default() }),
        ..Default::default()
    }
}

fn with(options: pb::JobOptions, job: pb::JobSpecification) -> pb::JobSpecification {
    pb::JobSpecification { options: Some(Box::new(options)), ..job }
}

/// A service with a chosen or a fixed port, which publishes a key and follows a secret.
fn listening(variant: &mut Variant) -> pb::JobSpecification {
    let job = plain(JobType::Service, variant);
    let key = variant.name();
    let secret = pb::Secret { variable: "A".into(), key: key.clone(), ..Default::default() };

    let mut options = pb::JobOptions { secrets: vec![secret], ..Default::default() };
    options.set_extension(&pb::JobExtension {
        ports: vec![pb::Port { name: "http".into(), number: variant.among([0, 80]) }],
        publish: vec![pb::PublishRule { key: "proxy/{task}".into(), ..Default::default() }],
        restart_on: vec![key],
        ..Default::default()
    });
    with(options, job)
}

fn limited(variant: &mut Variant) -> pb::JobSpecification {
    let [time_limit_ms, task_time_limit_ms] = variant.among([[1, 0], [0, 1]]);
    let mut options = pb::JobOptions::default();
    options.set_extension(&pb::JobExtension { time_limit_ms, task_time_limit_ms, ..Default::default() });
    with(options, plain(JobType::Batch, variant))
}

fn system(variant: &mut Variant) -> pb::JobSpecification {
    let mut job = pb::JobSpecification { tasks: 0, retry: None, ..placed(JobType::Service, variant) };
    job.options
        .get_or_insert_default()
        .set_extension(&pb::JobExtension { system: true, ..Default::default() });
    job
}

/// A service of a project, with a priority, that fills an executor with one task or with two.
fn crowding(variant: &mut Variant) -> pb::JobSpecification {
    let (priority, tasks) = variant.among([(0, 2), (1, 1)]);
    let placement = Some(pb::PlacementRules { priority, project: variant.name(), ..Default::default() });

    let job = pb::JobSpecification { tasks, slots_per_task: 4 / tasks, ..plain(JobType::Service, variant) };
    with(pb::JobOptions { placement, ..Default::default() }, job)
}

/// A job with one rule of placement, or that waits for another job.
fn placed(kind: JobType, variant: &mut Variant) -> pb::JobSpecification {
    let job = plain(kind, variant);
    let mut options = pb::JobOptions::default();
    let mut rules = pb::PlacementRules { resources: cpu(variant), ..Default::default() };
    let zone = |variant: &mut Variant| {
        let comparison = variant.among([pb::Comparison::In, pb::Comparison::NotIn, pb::Comparison::Matches]);
        vec![pb::Selector { label: "zone".into(), comparison: comparison.into(), values: vec!["a".into()] }]
    };

    match variant.number(8) {
        0 => {}
        1 => rules.required = zone(variant),
        2 => rules.preferred = zone(variant),
        3 => rules.spread = "zone".into(),
        4 => rules.apart = vec![variant.name()],
        5 => rules.project = variant.name(),
        6 => rules.priority = 1,
        _ => options.after = vec![variant.name()],
    }
    with(pb::JobOptions { placement: Some(rules), ..options }, job)
}

pub(super) fn service(variant: &mut Variant) -> pb::JobSpecification {
    let mut job = placed(JobType::Service, variant);
    let options = job.options.get_or_insert_default();

    options.update = Some(pb::UpdatePolicy {
        healthy_for_ms: 100,
        deadline_ms: 2_000,
        halt_on_failure: variant.flag(),
        parallel: variant.among([1, 2]),
    });
    options.health =
        variant.flag().then(|| pb::HealthCheck { argv: vec!["true".into()], ..Default::default() });
    job
}

fn scheduled(variant: &mut Variant) -> pb::JobSpecification {
    let overlap = variant.number(3) as i32;
    let mut job = if variant.flag() { steps(variant) } else { plain(JobType::Batch, variant) };

    job.options.get_or_insert_default().schedule =
        Some(pb::Schedule { cron: "* * * * *".into(), overlap, history: 1, ..Default::default() });
    job
}

fn steps(variant: &mut Variant) -> pb::JobSpecification {
    let step = |name: &str, after| pb::Step {
        name: name.into(),
        argv: vec!["true".into()],
        after,
        ..Default::default()
    };
    let steps =
        vec![step("one", Vec::new()), step("two", Vec::from_iter(variant.flag().then(|| "one".into())))];

    let job = pb::JobSpecification { argv: Vec::new(), tasks: 0, ..plain(JobType::Batch, variant) };
    with(pb::JobOptions { steps, ..Default::default() }, job)
}

fn job_master(variant: &mut Variant) -> pb::JobSpecification {
    let engine = Some(pb::EngineJob { r#type: variant.name(), ..Default::default() });
    let job = pb::JobSpecification { argv: Vec::new(), tasks: 0, ..plain(JobType::Batch, variant) };
    with(pb::JobOptions { engine, ..Default::default() }, job)
}

fn registry(change: Registry) -> Request {
    pb::ChangeRegistryRequest { request_id: None, change: Some(change) }.into()
}

fn resource(variant: &mut Variant) -> String {
    variant.among(["/local/a", "/s3/a"]).to_owned()
}

fn change(state: &State, change: Change, variant: &mut Variant) -> Request {
    engine(state, Call::Change(pb::EngineChange { change: Some(change) }), variant)
}

/// A call of the latest attempt of a task.
fn engine(state: &State, call: Call, variant: &mut Variant) -> Request {
    let tasks = state.jobs().flat_map(|(id, _)| state.tasks(id));
    let task = variant.of(tasks).map(|(_, task)| task.clone()).unwrap_or_default();

    let attempt = pb::AttemptKey { job: task.job, number: task.number, epoch: task.epoch };
    let sequence = task.sequence.saturating_add(1);
    pb::EngineRequest { executor: task.executor, attempt: Some(attempt), sequence, call: Some(call) }.into()
}
