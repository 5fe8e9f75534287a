//! A history with sources, a relay, a load and a transfer, for the seeds of commands and snapshots.

use pb::{change_sources_request::Change, client_request::Body, source_config::Upstream};
use quorate_core::{command::LogCommand, level::SOURCES_LEVEL};
use quorate_proto::v1 as pb;

fn asked(request: impl Into<Body>) -> LogCommand {
    LogCommand::Sources { request: Box::new(pb::ClientRequest { body: Some(request.into()) }) }
}

pub(crate) fn commands() -> Vec<LogCommand> {
    let change = |change| asked(pb::ChangeSourcesRequest { request_id: None, change: Some(change) });
    let worker = |name: &str| {
        asked(pb::RegisterWorkerRequest {
            name: name.into(),
            incarnation: 1,
            ttl_ms: 1_000,
            ..Default::default()
        })
    };
    let source = |name: &str| pb::PutSource {
        config: Some(pb::SourceConfig {
            name: name.into(),
            upstream: Some(Upstream::Mysql(Default::default())),
        }),
        password: "p".into(),
        ..Default::default()
    };
    let sources = vec![pb::TaskSource { name: "a".into(), from: String::new() }];
    vec![
        LogCommand::OpenSession { ttl_ms: 10_000 },
        LogCommand::SetLevel { level: SOURCES_LEVEL },
        worker("1"),
        worker("2"),
        worker("3"),
        change(Change::Create(pb::PutSources { sources: vec![source("a"), source("b")] })),
        change(Change::StartTask(pb::PutTask {
            name: "t".into(),
            sources,
            mode: pb::TaskMode::All.into(),
            ..Default::default()
        })),
        change(Change::Relay(pb::ControlRelay { action: 1, source: "b".into(), workers: vec!["3".into()] })),
        change(Change::Transfer(pb::TransferSource { name: "b".into(), worker: "3".into() })),
        asked(pb::LeaveWorkerRequest { name: "1".into(), incarnation: 1 }),
    ]
}
