//! The requests and options that no other workload uses. `cargo sim options` lists those that are still missing here.

use crate::{
    common::{
        fixtures::{GUESTS, SECRET_KEY, SERVICES},
        wire::Request,
    },
    plan::{JobStep, RareRequest, operator},
    workloads::{
        enrollment,
        jobs::{self, one_in, pick},
        stateful_jobs,
    },
};
use pb::{
    change_registry_request::Change as Registry, client_reply::Body, client_request::Body as Ask,
    key_limits::History, keys_request::Call, source_config::Upstream,
};
use quorate_core::random::Rng;
use quorate_proto::{
    etcd::{CompactionRequest, KeyValue},
    message, v1 as pb, v2,
};

/// The collection with several channels.
pub(crate) const WIDE: &str = "wide";
/// A quota that no key fits into, and one that no run reaches.
const QUOTAS: [u64; 2] = [1, 1 << 40];

/// The first request of an action.
pub(crate) fn first(request: RareRequest, luck: u32) -> Request {
    let draws = &mut Rng::new(luck.into(), 3);

    Request::V1(match request {
        RareRequest::ReadJobs => read_jobs(draws),
        RareRequest::ReadCatalog => read_catalog(draws),
        RareRequest::ReadSources => read_sources(draws),
        RareRequest::ReadMaster => match draws.range(0, 2) {
            0 => pb::StatusRequest::default().into(),
            1 => pb::GetLeaderRequest::default().into(),
            _ => pb::ListMembersRequest { stale: true }.into(),
        },
        RareRequest::Service => return job(draws, JobStep::Listening, luck),
        RareRequest::Batch => return job(draws, JobStep::Batch, luck),
        RareRequest::Engine => return job(draws, JobStep::Engine, luck),
        RareRequest::Forged => forged(draws, luck),
        RareRequest::RollBack => pb::ControlJobRequest {
            request_id: None,
            id: pick(draws, &SERVICES).into(),
            action: pb::JobAction::RollBack.into(),
            version: draws.range(1, 5) as u32,
        }
        .into(),
        RareRequest::Registry => {
            let change = if one_in(draws, 2) {
                Registry::DeleteProject(format!("team-{}", luck % 2))
            } else {
                Registry::DeleteType("flow".into())
            };
            pb::ChangeRegistryRequest { request_id: None, change: Some(change) }.into()
        }
        RareRequest::Catalog => catalog(draws),
        RareRequest::Source => source(draws),
        RareRequest::Users => users(draws),
        RareRequest::Enrollment => return Request::V2(enrollment::change(draws)),
        RareRequest::StaleAlarm => {
            let kind = pb::AlarmKind::Space.into();
            let alarm =
                pb::Alarm { node: 99, kind, message: "old".into(), raised_wall_ms: 1, index: 1, storage: 7 };
            pb::RaiseAlarmRequest { alarm: Some(alarm) }.into()
        }
        RareRequest::KeyCall | RareRequest::Defragment => key_call(draws),
        RareRequest::LimitKeys => keys(match draws.range(0, 2) {
            0 => Call::QuotaAlarm(true),
            1 => Call::Limits(pb::KeyLimits { quota_bytes: QUOTAS[0], ..Default::default() }),
            _ => {
                Call::Limits(pb::KeyLimits { txn_operations: draws.range(2, 5) as u32, ..Default::default() })
            }
        }),
        RareRequest::FreeKeys => {
            let kept = [
                History::Everything(true),
                History::AgeMs(500),
                History::AgeMs(1_500),
                History::Revisions(3),
            ];
            let history = pick(draws, &kept.map(Some));
            keys(Call::Limits(pb::KeyLimits { quota_bytes: QUOTAS[1], txn_operations: 0, history }))
        }
    })
}

/// The request that follows on the answer to the first one, if there is one.
pub(crate) fn second(request: RareRequest, luck: u32, answer: &Body) -> Option<Request> {
    let draws = &mut Rng::new(luck.into(), 4);

    Some(Request::V2(match request {
        RareRequest::Defragment => v2::FreeCompactedRequest::default().into(),
        RareRequest::Forged => stateful_jobs::forged(),
        RareRequest::ReadMaster => v2::NoteBackupRequest::default().into(),
        RareRequest::Users => {
            let user = pick(draws, &GUESTS).to_owned();
            message!(v2::EndLoginRequest { user: user, login: draws.range(1, 3) }).into()
        }
        RareRequest::RollBack => {
            let id = pick(draws, &SERVICES).to_owned();
            message!(v2::GetVersionRequest { id: id, version: draws.range(1, 3) as u32 }).into()
        }
        _ => return released_second(draws, request, luck, answer).map(Request::V1),
    }))
}

fn released_second(draws: &mut Rng, request: RareRequest, luck: u32, answer: &Body) -> Option<Ask> {
    match (request, answer) {
        (RareRequest::FreeKeys, _) => Some(keys(Call::QuotaAlarm(false))),
        // Later jobs name them again.
        (RareRequest::Registry, Body::ChangeRegistry(_)) => {
            let is_project = one_in(&mut Rng::new(luck.into(), 3), 2);
            Some(jobs::request(if is_project { JobStep::Roomy } else { JobStep::Type }, luck))
        }
        (RareRequest::Catalog | RareRequest::ReadCatalog, Body::Collection(collection)) => {
            Some(use_collection(draws, collection))
        }
        _ => None,
    }
}

fn read_jobs(draws: &mut Rng) -> Ask {
    let id = pick(draws, &[SERVICES[0], SERVICES[1], "load-0", "flow-0", "nightly"]).to_owned();
    let limit = draws.range(0, 2) as u32;
    let after = if one_in(draws, 3) { "api/1".to_owned() } else { String::new() };

    match draws.range(0, 5) {
        0 => pb::DescribeJobRequest { id, after }.into(),
        1 => pb::GetRegistryRequest {}.into(),
        2 => pb::ListPoliciesRequest {}.into(),
        3 => {
            pb::ListEndpointsRequest { job: if one_in(draws, 2) { id } else { String::new() }, after, limit }
                .into()
        }
        4 => {
            let attempt = pb::AttemptKey { job: id, number: limit, epoch: 0 };
            pb::LocateAttemptRequest { attempt: Some(attempt) }.into()
        }
        _ => {
            let after = after.replace('/', "-");
            let state = draws.range(0, 5) as i32;
            pb::ListJobsRequest { after, limit, state, r#type: draws.range(0, 2) as i32 }.into()
        }
    }
}

fn read_catalog(draws: &mut Rng) -> Ask {
    let name = pick(draws, &["vectors", WIDE]).to_owned();
    let limit = draws.range(0, 2) as u32;
    let after = draws.range(0, 2);

    match draws.range(0, 12) {
        0 => pb::ListCollectionsRequest { after, limit }.into(),
        1 => pb::ListPartitionsRequest { collection: name, after, limit }.into(),
        2 => pb::GetPartitionRequest { collection: name, name: "p0".into() }.into(),
        3 => pb::ListParticipantsRequest { after, limit }.into(),
        4 => pb::GetParticipantRequest { id: draws.range(1, 6) }.into(),
        5 => pb::ListTenantsRequest { after: pick(draws, &["", "t"]).into(), limit }.into(),
        6 => pb::GetTenantRequest { name: pick(draws, &["t", "u"]).into() }.into(),
        7 => pb::GetConfigurationRequest { keys: vec!["a".into()], prefixes: vec!["/ab".into()] }.into(),
        8 => pb::ReadFeedRequest { feed: draws.range(1, 4) as i32, after: 0, from_now: true, limit }.into(),
        _ => pb::GetCollectionRequest { name, id: 0 }.into(),
    }
}

/// A request that needs the id of a collection. Only the wide one is changed, because the rows of the other have a truth of their own.
fn use_collection(draws: &mut Rng, collection: &pb::Collection) -> Ask {
    let id = collection.id;
    let limit = draws.range(0, 2) as u32;
    let channel = collection.channels - 1;

    match draws.range(0, if collection.name == WIDE { 6 } else { 2 }) {
        0 => pb::GetCollectionRequest { name: String::new(), id }.into(),
        1 => pb::ListSegmentsRequest { collection: id, after: id, limit }.into(),
        2 => pb::GetStatisticsRequest { collection: id, after: id, limit }.into(),
        3 => pb::SealSegmentsRequest { collection: WIDE.into(), partition: "_default".into() }.into(),
        4 => pb::ReportRowsRequest { collection: id, channel, read_below: 1, ..Default::default() }.into(),
        _ => {
            let demand = pb::SegmentDemand { collection: id, channel, rows: 10, partition: 0 };
            pb::AssignSegmentsRequest { demands: vec![demand] }.into()
        }
    }
}

fn catalog(draws: &mut Rng) -> Ask {
    let field = |name: &str, kind: pb::FieldType| pb::Field {
        name: name.into(),
        r#type: kind.into(),
        ..Default::default()
    };

    match draws.range(0, 3) {
        0 => pb::CreateTenantRequest {
            request_id: None,
            name: "u".into(),
            query_nodes: 2,
            insert_channels: vec!["rows".into()],
            query_channel: "searches".into(),
        }
        .into(),
        1 => pb::CreateCollectionRequest {
            name: WIDE.into(),
            description: "three channels".into(),
            fields: vec![
                pb::Field { primary_key: true, ..field("id", pb::FieldType::Int64) },
                pb::Field { dimension: 128, ..field("vector", pb::FieldType::FloatVector) },
            ],
            channels: 3,
            ..Default::default()
        }
        .into(),
        _ => pb::GetCollectionRequest { name: WIDE.into(), id: 0 }.into(),
    }
}

fn read_sources(draws: &mut Rng) -> Ask {
    let limit = draws.range(0, 2) as u32;

    match draws.range(0, 3) {
        0 => pb::ListWorkersRequest { after: pick(draws, &["", "w1"]).into(), limit }.into(),
        1 => pb::ListSourcesRequest { name: "s1".into(), ..Default::default() }.into(),
        2 => pb::ListSourcesRequest { task: "t1".into(), ..Default::default() }.into(),
        _ => pb::ListSourcesRequest { after: pick(draws, &["", "s0"]).into(), limit, ..Default::default() }
            .into(),
    }
}

/// One of the operator's sources, as a database with a password.
fn source(draws: &mut Rng) -> Ask {
    let server = pb::MysqlUpstream {
        host: "upstream".into(),
        port: 3_307,
        user: "reader".into(),
        flavor: "mariadb".into(),
        enable_gtid: true,
    };
    let upstream = if one_in(draws, 2) {
        Upstream::Mysql(server)
    } else {
        let [ca, certificate, key] = ["/ca.pem", "/own.pem", "/own.key"].map(str::to_owned);
        Upstream::MysqlTls(Box::new(pb::TlsUpstream { server: Some(server), ca, certificate, key }))
    };

    let name = format!("s{}", draws.range(0, 2));
    let source = pb::PutSource {
        password: operator::password(&name),
        config: Some(pb::SourceConfig { name, upstream: Some(upstream) }),
        disabled: one_in(draws, 4),
        ..Default::default()
    };
    let change = pb::change_sources_request::Change::Create(pb::PutSources { sources: vec![source] });
    pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into()
}

fn users(draws: &mut Rng) -> Ask {
    use pb::{change_users_request::Change, new_limits::Of};

    // Far above what a run uses: only the runtime enforces most of them.
    let many = 1 << 30;
    let limits = pb::Limits {
        requests: many,
        bytes: many,
        watches: many,
        sessions: many,
        executors: many,
        connections: 0,
        memory: many,
    };

    let limit = |of, limits| Change::Limit(pb::NewLimits { of: Some(of), limits: Some(limits) });
    let change = match draws.range(0, 3) {
        0 => Change::AuditKeys(one_in(draws, 2)),
        1 => limit(Of::User(pick(draws, &GUESTS).into()), limits),
        2 => limit(Of::EachUser(true), limits),
        _ => limit(Of::EachAddress(true), pb::Limits { connections: many, ..limits }),
    };
    pb::ChangeUsersRequest { request_id: None, change: Some(change) }.into()
}

fn keys(call: Call) -> Ask {
    pb::KeysRequest { call: Some(call) }.into()
}

fn key_call(draws: &mut Rng) -> Ask {
    keys(match draws.range(0, 2) {
        0 => Call::Compact(CompactionRequest { revision: draws.range(1, 9).cast_signed(), physical: true }),
        1 => Call::Name(pb::MemberName {
            node: draws.range(1, 4),
            name: "infra".into(),
            client_urls: vec!["http://infra:2379".into()],
            promotes: one_in(draws, 2),
        }),
        // An import that somebody else has written between must change nothing.
        _ => {
            let item = KeyValue {
                key: "imported".into(),
                value: "old".into(),
                create_revision: 1,
                mod_revision: 2,
                version: 2,
                lease: 9,
            };
            Call::Imported(pb::ImportedKeys { after: 1 << 40, revision: 1 << 41, items: vec![item] })
        }
    })
}

/// The id and the specification of the job that a step applies.
fn applied_by(step: JobStep, luck: u32) -> (String, pb::JobSpecification) {
    match jobs::request(step, luck) {
        Ask::ApplyJob(pb::ApplyJobRequest { id, specification: Some(job), .. }) => (id, job),
        other => unreachable!("{step:?} makes {other:?}"),
    }
}

/// Applies or plans the job of a step with rare options, in either package.
fn job(draws: &mut Rng, step: JobStep, luck: u32) -> Request {
    let (id, specification) = applied_by(step, luck);
    let mut definition = v2::JobDefinition::joined(specification, None);
    add_files(draws, &mut definition);
    add_options_of_its_kind(draws, &mut definition);

    let only_new = one_in(draws, 3);
    let request: v2::Request = if one_in(draws, 4) {
        let mut plan = v2::PlanJobRequest::default();
        plan.id = id;
        plan.definition = Some(definition);
        plan.only_new = only_new;
        plan.with = vec!["load-5".into()];
        plan.into()
    } else {
        let mut apply = v2::ApplyJobRequest::default();
        apply.id = id;
        apply.definition = Some(definition);
        apply.only_new = only_new;
        apply.into()
    };

    match request.to_released() {
        Ok(Some(pb::ClientRequest { body: Some(ask) })) if one_in(draws, 2) => Request::V1(ask),
        _ => Request::V2(request),
    }
}

/// Files and secrets go into a directory that the executor makes, so a job has either these, or a directory of its own.
fn add_files(draws: &mut Rng, definition: &mut v2::JobDefinition) {
    definition.inherit_environment = definition.container.is_none() && one_in(draws, 2);
    if definition.container.is_none() && one_in(draws, 3) {
        definition.working_directory = pick(draws, &["/srv", "/tmp"]).into();
        return;
    }

    let mut file = v2::File::default();
    file.path = "run.sh".into();
    file.content = pick(draws, &["true", "false"]).into();
    file.executable = one_in(draws, 2);
    definition.files.push(file);

    let mut secret = v2::Secret::default();
    secret.path = "token".into();
    if one_in(draws, 2) {
        secret.key = SECRET_KEY.into();
    } else {
        secret.file = "database".into();
    }
    definition.secrets.push(secret);
}

fn add_options_of_its_kind(draws: &mut Rng, definition: &mut v2::JobDefinition) {
    if let Some(health) = &mut definition.health {
        health.port = 0;
        if definition.ports.is_empty() || one_in(draws, 2) {
            health.argv = vec!["sim-check".into(), core::mem::take(&mut health.http)];
        } else {
            health.port_name = "admin".into();
        }
    }

    if let Some(container) = &mut definition.container {
        container.entrypoint = vec!["/init".into()];
        container.set_pull(v2::PullPolicy::Always);
    }
    if let Some(engine) = &mut definition.engine {
        engine.config = pick(draws, &["one", "two"]).into();
        // Longer than a lease, after which the temporary resources of an ended job are garbage.
        definition.stop_timeout_ms = 6_000;
    }
    if let Some(step) = definition.steps.first_mut() {
        step.resources = vec![pb::Amount { name: quorate_core::offer::CPU.into(), amount: 750 }];
    }
}

/// A job that pretends to be a worker, or brings the value of its secret along.
fn forged(draws: &mut Rng, luck: u32) -> Ask {
    let (id, mut specification) = applied_by(JobStep::Engine, luck);
    let options = specification.options.get_or_insert_default();
    let engine = options.engine.get_or_insert_default();

    match draws.range(0, 2) {
        0 => engine.worker = "w0".into(),
        1 => engine.opens = vec!["/s3/a".into()],
        _ => {
            let value = Some("mine".into());
            options.secrets = vec![pb::Secret {
                variable: "TOKEN".into(),
                key: SECRET_KEY.into(),
                value,
                ..Default::default()
            }];
        }
    }
    pb::ApplyJobRequest { id, specification: Some(specification), ..Default::default() }.into()
}
