//! A history with a rolling service, a schedule of steps and a JobMaster, for the seeds of commands and snapshots.

use pb::{JobType, change_registry_request::Change, client_request::Body, engine_change::Change as Engine};
use quorate_core::{
    command::{LogCommand, applied_specification},
    level::JOBS_LEVEL,
    offer,
};
use quorate_proto::v1 as pb;

fn asked(request: impl Into<Body>) -> LogCommand {
    LogCommand::Jobs { request: Box::new(pb::ClientRequest { body: Some(request.into()) }) }
}

fn apply(id: &str, kind: JobType, command: Option<&str>, options: pb::JobOptions) -> LogCommand {
    let argv = command.into_iter().map(str::to_owned).collect();
    let given = pb::JobSpecification {
        r#type: kind.into(),
        argv,
        options: Some(options.into()),
        ..Default::default()
    };
    let specification = Some(applied_specification(id, Some(&given)).expect("a seed is valid"));
    asked(pb::ApplyJobRequest { id: id.into(), specification, ..Default::default() })
}

pub(crate) fn commands() -> Vec<LogCommand> {
    let cpu = |amount| vec![pb::Amount { name: offer::CPU.into(), amount }];
    let register = |change| asked(pb::ChangeRegistryRequest { request_id: None, change: Some(change) });
    let request = pb::RegisterExecutorRequest {
        address: "a:1".into(),
        slots: 4,
        incarnation: 1,
        labels: offer::labels(&cpu(2_000)),
        ..Default::default()
    };
    let placement =
        Some(pb::PlacementRules { resources: cpu(500), project: "shop".into(), ..Default::default() });
    let web = pb::JobOptions { placement, ..Default::default() };
    let schedule = Some(pb::Schedule { cron: "0 3 * * *".into(), ..Default::default() });
    let steps = vec![pb::Step { name: "load".into(), argv: vec!["true".into()], ..Default::default() }];
    let engine = Some(pb::EngineJob { r#type: "own".into(), ..Default::default() });
    let mut all = vec![
        LogCommand::OpenSession { ttl_ms: 10_000 },
        LogCommand::SetLevel { level: JOBS_LEVEL },
        LogCommand::RegisterExecutor { request, ttl_ms: 5_000, grace_ms: 2_000 },
        register(Change::SetProject(pb::Project { name: "shop".into(), priority: 1, quota: cpu(1_000) })),
        register(Change::SetType(pb::RegisteredType { name: "own".into(), argv: vec!["own".into()] })),
        apply("web", JobType::Service, Some("one"), web.clone()),
        apply("web", JobType::Service, Some("two"), web),
        apply("nightly", JobType::Batch, None, pb::JobOptions { schedule, steps, ..Default::default() }),
        asked(pb::ControlJobRequest {
            id: "nightly".into(),
            action: pb::JobAction::Run.into(),
            ..Default::default()
        }),
        apply("etl", JobType::Batch, None, pb::JobOptions { engine, ..Default::default() }),
    ];
    let attempt = pb::AttemptKey { job: "etl".into(), number: 0, epoch: all.len() as u64 };
    let changes = [
        Engine::OpenResource("/local/a".into()),
        Engine::PersistResource("/local/a".into()),
        Engine::StartWorker(pb::NewWorker { name: "a".into(), ..Default::default() }),
        Engine::Put(pb::MetastoreEntry { key: "k".into(), value: "v".into() }),
    ];
    all.extend(changes.into_iter().zip(1..).map(|(change, sequence)| {
        let call = Some(pb::engine_request::Call::Change(pb::EngineChange { change: Some(change) }));
        asked(pb::EngineRequest { executor: 1, attempt: Some(attempt.clone()), sequence, call })
    }));
    all
}
