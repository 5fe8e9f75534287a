//! The columns `level` and `grows` of the command table, for commands where they depend on a request.

use crate::{
    level::{
        DEDICATED_LEVEL, EXTENDED_LEVEL, FIRST_LEVEL, JOBS_LEVEL, KEYS_LEVEL, PREEMPTION_LEVEL,
        RECONCILER_LEVEL, SHARED_RENEWALS_LEVEL, SOURCE_TLS_LEVEL, SOURCES_LEVEL, TICKS_LEVEL,
        TIMESTAMPS_LEVEL, V2_LEVEL,
    },
    offer,
};
use pb::{
    change_registry_request::Change as Registry, change_sources_request::Change, client_request::Body,
    define_request::Definition, engine_change::Change as Engine, engine_request::Call as EngineCall,
    keys_request::Call, source_config::Upstream,
};
use quorate_proto::{etcd::request_op::Request, v1 as pb, v2};

pub(crate) const fn registration_level(request: &pb::RegisterExecutorRequest) -> u32 {
    if offer::is_dedicated(request.labels.as_slice()) { DEDICATED_LEVEL } else { FIRST_LEVEL }
}

pub(crate) const fn keys_level(request: &pb::KeysRequest) -> u32 {
    if matches!(request.call, Some(Call::Renew(_))) { SHARED_RENEWALS_LEVEL } else { KEYS_LEVEL }
}

pub(super) fn keys_grow(request: &pb::KeysRequest) -> bool {
    match &request.call {
        Some(Call::Txn(txn)) => txn.has(&|it| matches!(it, Request::RequestPut(_))),
        call => matches!(call, Some(Call::Grant(_) | Call::Imported(_))),
    }
}

pub(crate) const fn jobs_level(request: &pb::ClientRequest) -> u32 {
    match &request.body {
        Some(Body::ApplyJob(pb::ApplyJobRequest {
            specification: Some(pb::JobSpecification { options: Some(options), .. }),
            ..
        })) if options.extension_file().is_some() => EXTENDED_LEVEL,
        Some(Body::ControlJob(it)) if it.action == pb::JobAction::Restart as i32 => EXTENDED_LEVEL,
        Some(Body::RunJob(_)) => EXTENDED_LEVEL,
        Some(Body::ChangeRegistry(it)) if matches!(it.change, Some(Registry::SetPolicy(_))) => {
            PREEMPTION_LEVEL
        }
        _ => JOBS_LEVEL,
    }
}

pub(super) fn jobs_grow(request: &pb::ClientRequest) -> bool {
    match &request.body {
        Some(Body::ApplyJob(_) | Body::RunJob(_)) => true,
        Some(Body::ControlJob(it)) => it.action() == pb::JobAction::Run,
        Some(Body::Engine(pb::EngineRequest { call: Some(EngineCall::Change(it)), .. })) => {
            matches!(it.change, Some(Engine::StartWorker(_) | Engine::Put(_)))
        }
        _ => false,
    }
}

pub(crate) const fn catalog_level(request: &pb::ClientRequest) -> u32 {
    match request.body {
        Some(
            Body::Define(_)
            | Body::RegisterParticipant(_)
            | Body::RemoveParticipant(_)
            | Body::Tick(_)
            | Body::ReportStatistics(_)
            | Body::CreateTenant(_)
            | Body::DropTenant(_)
            | Body::Configure(_),
        ) => TICKS_LEVEL,
        _ => TIMESTAMPS_LEVEL,
    }
}

pub(crate) fn catalog_v2_level(request: &v2::Request) -> u32 {
    use v2::request::Body;

    let is_plain = match &request.body {
        Some(Body::Join(it)) => it.labels.is_empty() && it.identity.is_empty() && it.collections.is_empty(),
        Some(Body::Load(it)) => it.required.is_empty() && it.spread.is_empty() && it.load_timeout_ms == 0,
        Some(Body::ReportCopies(it)) => it.failed.is_empty() && it.cached.is_empty(),
        Some(Body::ReportChannel(it)) => it.written_below == 0,
        Some(Body::RegisterSegment(_)) => false,
        _ => true,
    };
    if is_plain { V2_LEVEL } else { RECONCILER_LEVEL }
}

pub(super) fn catalog_grows(request: &pb::ClientRequest) -> bool {
    match &request.body {
        Some(Body::CreateCollection(_) | Body::CreatePartition(_) | Body::CreateTenant(_)) => true,
        Some(Body::Configure(request)) => !request.set.is_empty(),
        Some(Body::ReportStatistics(request)) => !request.indexes.is_empty(),
        Some(Body::Define(request)) => matches!(
            request.definition,
            Some(Definition::CreateCollection(_) | Definition::CreatePartition(_))
        ),
        _ => false,
    }
}

pub(crate) const fn sources_level(request: &pb::ClientRequest) -> u32 {
    let Some(Body::ChangeSources(request)) = &request.body else { return SOURCES_LEVEL };
    let mut sources = match &request.change {
        Some(Change::Create(it)) => it.sources.as_slice(),
        Some(Change::Update(it)) => core::slice::from_ref(it),
        _ => &[],
    };

    while let [source, rest @ ..] = sources {
        if let Some(pb::SourceConfig { upstream: Some(Upstream::MysqlTls(_)), .. }) = source.config {
            return SOURCE_TLS_LEVEL;
        }
        sources = rest;
    }
    SOURCES_LEVEL
}

pub(super) const fn sources_grow(request: &pb::ClientRequest) -> bool {
    let Some(Body::ChangeSources(request)) = &request.body else { return false };
    matches!(request.change, Some(Change::Create(_) | Change::StartTask(_) | Change::UpdateTask(_)))
}
