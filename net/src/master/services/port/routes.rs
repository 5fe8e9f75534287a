//! Everything that the client port answers: the calls of the .proto files, the files of the dashboard, and the routes in [`HTTP`].

use super::{
    data::DataCall,
    engine::{
        self, EngineCall,
        migration::{ClusterCall, MigrationCall, SourceCall, TaskCall},
    },
};
use crate::master::{
    dashboard,
    services::{
        etcd::probes::{CORRUPTION, LINEARIZABLE, NON_LEARNER, Probe, SERIALIZABLE},
        route::{COMPILED, DESCRIPTORS, ROUTES, Route},
    },
};
use std::{collections::HashMap, sync::LazyLock};
use tonic::service::Routes;
use tonic_reflection::server::Builder;

/// Adds both versions of gRPC's reflection.
pub(super) fn with_reflection(services: Routes) -> Routes {
    let builder = || {
        let firsts = ROUTES.iter().filter(|route| route.method.index() == 0);
        let named = firsts.fold(Builder::configure(), |it, route| {
            it.with_service_name(route.method.parent_service().full_name())
        });
        DESCRIPTORS
            .into_iter()
            .fold(named.include_reflection_service(false), Builder::register_encoded_file_descriptor_set)
    };

    services
        .add_service(builder().build_v1().expect(COMPILED))
        .add_service(builder().build_v1alpha().expect(COMPILED))
}

/// Who handles a request.
#[derive(Clone, Copy)]
pub(super) enum Target {
    Grpc(&'static Route),
    Json(&'static Route),
    Metrics,
    OpenApi,
    /// The list of targets for Prometheus.
    Discovery,
    Probe(Probe),
    Data(DataCall),
    Engine(EngineCall),
    Migration(MigrationCall),
    /// A file of the dashboard: its content type, and its text.
    File(&'static str, &'static str),
}

/// In the place of a method: every method.
const ANY: &str = "*";

/// The routes that no .proto file describes: method, path, handler. The first row that fits a request counts.
///
/// In a path, `*` is one segment, which may be empty, and `**` is any number of segments. The last row of an API takes what the
/// others leave, because each API refuses in its own words, and only after the login.
#[rustfmt::skip]
const HTTP: &[(&str, &str, Target)] = &[
    (ANY, "/metrics", Target::Metrics),
    (ANY, "/v1/openapi.json", Target::OpenApi),
    ("GET", "/v1/discovery/prometheus", Target::Discovery),

    (ANY, "/health", Target::Probe(Probe::Health)),
    (ANY, "/livez", Target::Probe(Probe::Check(SERIALIZABLE))),
    (ANY, "/livez/serializable_read", Target::Probe(Probe::Check(SERIALIZABLE))),
    (ANY, "/readyz", Target::Probe(Probe::Ready)),
    (ANY, "/readyz/data_corruption", Target::Probe(Probe::Check(CORRUPTION))),
    (ANY, "/readyz/serializable_read", Target::Probe(Probe::Check(SERIALIZABLE))),
    (ANY, "/readyz/linearizable_read", Target::Probe(Probe::Check(LINEARIZABLE))),
    (ANY, "/readyz/non_learner", Target::Probe(Probe::Check(NON_LEARNER))),
    (ANY, "/version", Target::Probe(Probe::Version)),

    ("GET", "/v1/data/**", Target::Data(DataCall::Get)),
    ("POST", "/v1/data/**", Target::Data(DataCall::Put)),
    ("DELETE", "/v1/data/**", Target::Data(DataCall::Delete)),
    (ANY, "/v1/data/**", Target::Data(DataCall::WrongMethod)),

    ("GET", "/api/v1/sources", Target::Migration(MigrationCall::Source(SourceCall::List))),
    ("POST", "/api/v1/sources", Target::Migration(MigrationCall::Source(SourceCall::Create))),
    ("GET", "/api/v1/sources/*", Target::Migration(MigrationCall::Source(SourceCall::Get))),
    ("PUT", "/api/v1/sources/*", Target::Migration(MigrationCall::Source(SourceCall::Update))),
    ("DELETE", "/api/v1/sources/*", Target::Migration(MigrationCall::Source(SourceCall::Delete))),
    ("GET", "/api/v1/sources/*/status", Target::Migration(MigrationCall::Source(SourceCall::Status))),
    ("POST", "/api/v1/sources/*/enable", Target::Migration(MigrationCall::Source(SourceCall::Enable))),
    ("POST", "/api/v1/sources/*/disable", Target::Migration(MigrationCall::Source(SourceCall::Disable))),
    ("POST", "/api/v1/sources/*/transfer", Target::Migration(MigrationCall::Source(SourceCall::Transfer))),
    ("POST", "/api/v1/sources/*/relay/enable", Target::Migration(MigrationCall::Source(SourceCall::EnableRelay))),
    ("POST", "/api/v1/sources/*/relay/disable", Target::Migration(MigrationCall::Source(SourceCall::DisableRelay))),
    (ANY, "/api/v1/sources/**", Target::Migration(MigrationCall::Unknown)),

    ("GET", "/api/v1/tasks", Target::Migration(MigrationCall::Task(TaskCall::List))),
    ("POST", "/api/v1/tasks", Target::Migration(MigrationCall::Task(TaskCall::Create))),
    ("GET", "/api/v1/tasks/*", Target::Migration(MigrationCall::Task(TaskCall::Get))),
    ("PUT", "/api/v1/tasks/*", Target::Migration(MigrationCall::Task(TaskCall::Update))),
    ("DELETE", "/api/v1/tasks/*", Target::Migration(MigrationCall::Task(TaskCall::Delete))),
    ("GET", "/api/v1/tasks/*/status", Target::Migration(MigrationCall::Task(TaskCall::Status))),
    ("POST", "/api/v1/tasks/*/start", Target::Migration(MigrationCall::Task(TaskCall::Start))),
    ("POST", "/api/v1/tasks/*/stop", Target::Migration(MigrationCall::Task(TaskCall::Stop))),
    (ANY, "/api/v1/tasks/**", Target::Migration(MigrationCall::Unknown)),

    ("GET", "/api/v1/cluster/info", Target::Migration(MigrationCall::Cluster(ClusterCall::Info))),
    ("GET", "/api/v1/cluster/masters", Target::Migration(MigrationCall::Cluster(ClusterCall::ListMasters))),
    ("DELETE", "/api/v1/cluster/masters/*", Target::Migration(MigrationCall::Cluster(ClusterCall::RemoveMaster))),
    ("GET", "/api/v1/cluster/workers", Target::Migration(MigrationCall::Cluster(ClusterCall::ListWorkers))),
    ("DELETE", "/api/v1/cluster/workers/*", Target::Migration(MigrationCall::Cluster(ClusterCall::RemoveWorker))),
    (ANY, "/api/v1/cluster/**", Target::Migration(MigrationCall::Unknown)),

    ("GET", "/api/v1/executors", Target::Engine(EngineCall::ListExecutors)),
    ("POST", "/api/v1/executors/register", Target::Engine(EngineCall::RegisterExecutor)),
    ("GET", "/api/v1/masters", Target::Engine(EngineCall::ListMasters)),
    ("GET", "/api/v1/leader", Target::Engine(EngineCall::GetLeader)),
    ("POST", "/api/v1/leader/resign", Target::Engine(EngineCall::Resign)),
    ("GET", "/api/v1/jobs", Target::Engine(EngineCall::ListJobs)),
    ("POST", "/api/v1/jobs", Target::Engine(EngineCall::CreateJob)),
    ("GET", "/api/v1/jobs/*", Target::Engine(EngineCall::GetJob)),
    ("DELETE", "/api/v1/jobs/*", Target::Engine(EngineCall::DeleteJob)),
    ("POST", "/api/v1/jobs/*/cancel", Target::Engine(EngineCall::CancelJob)),
    ("GET", "/api/v1/jobs/*/status", Target::Engine(EngineCall::GetJobDetail)),
    (ANY, "/api/v1/*/**", Target::Engine(EngineCall::Unknown)),
];

/// Whether a path fits a pattern of [`HTTP`].
fn fits(pattern: &str, path: &str) -> bool {
    let mut segments = path.split('/');

    for wanted in pattern.split('/') {
        if wanted == "**" {
            return true;
        }
        if !segments.next().is_some_and(|segment| wanted == "*" || wanted == segment) {
            return false;
        }
    }

    segments.next().is_none()
}

impl Target {
    /// The handler of a request. `None`: there is no such route.
    pub(super) fn of(method: &str, path: &str, is_grpc: bool) -> Option<Self> {
        static BY_PATH: LazyLock<HashMap<&str, Target>> = LazyLock::new(|| {
            let mut all = HashMap::new();
            all.extend(dashboard::FILES.iter().map(|&(path, kind, text)| (path, Target::File(kind, text))));
            for route in &*ROUTES {
                all.insert(route.grpc.as_str(), Target::Grpc(route));
                all.extend(route.json.iter().map(|path| (path.as_str(), Target::Json(route))));
            }
            all
        });

        let listed = || {
            let path = engine::with_one_root(path);
            let row = HTTP
                .iter()
                .find(|(wanted, pattern, _)| [ANY, method].contains(wanted) && fits(pattern, path));
            row.map(|&(_, _, target)| target)
        };
        BY_PATH.get(path).copied().or_else(listed).filter(|target| matches!(target, Self::Grpc(_)) == is_grpc)
    }

    /// The target's method in the .proto files, if it has one.
    pub(super) const fn route(self) -> Option<&'static Route> {
        if let Self::Grpc(route) | Self::Json(route) = self { Some(route) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(target: Option<Target>) -> String {
        match target {
            None => "none".to_owned(),
            Some(Target::Grpc(route) | Target::Json(route)) => route.method.full_name().to_owned(),
            Some(Target::Metrics) => "metrics".to_owned(),
            Some(Target::OpenApi) => "openapi".to_owned(),
            Some(Target::Discovery) => "discovery".to_owned(),
            Some(Target::File(..)) => "file".to_owned(),
            Some(Target::Probe(probe)) => format!("probe {probe:?}"),
            Some(Target::Data(call)) => format!("data {call:?}"),
            Some(Target::Engine(call)) => format!("engine {call:?}"),
            Some(Target::Migration(call)) => format!("migration {call:?}"),
        }
    }

    #[test]
    fn no_route_hides_another() {
        for &(method, pattern, target) in HTTP {
            let method = if method == ANY { "PATCH" } else { method };
            let path = pattern.replace('*', "x");

            assert_eq!(name(Target::of(method, &path, false)), name(Some(target)), "{method} {path}");
            assert!(Target::of(method, &path, true).is_none(), "{path} is no call of gRPC");
        }
    }

    #[test]
    fn wrong_methods_and_paths_go_to_the_api_that_refuses_them() {
        for (method, path, handler) in [
            ("POST", "/v3/kv/range", "etcdserverpb.KV.Range"),
            ("POST", "/etcdserverpb.KV/Range", "none"),
            ("POST", "/v1/jobs/get", "quorate.v1.Jobs.Get"),
            ("POST", "/v2/jobs/get", "quorate.v2.Jobs.Get"),
            ("POST", "/v2/sources/list", "quorate.v2.Sources.List"),
            ("POST", "/v2/sources/skip", "quorate.v2.Sources.Skip"),
            ("POST", "/v2/calls/exchange", "none"),
            ("POST", "/v2/executor/pre-dispatch", "none"),
            ("GET", "/", "file"),
            ("POST", "/health", "probe Health"),
            ("GET", "/health/", "none"),
            ("GET", "/livez/non_learner", "none"),
            ("GET", "/v1/data", "data Get"),
            ("DELETE", "/v1/data/a/b/", "data Delete"),
            ("PUT", "/v1/data/a", "data WrongMethod"),
            ("GET", "/v1/database", "none"),
            ("GET", "/api/v1", "none"),
            ("GET", "/api/v1/", "engine Unknown"),
            ("PUT", "/api/v1/jobs", "engine Unknown"),
            ("GET", "/api/v1/jobs/", "engine GetJob"),
            ("GET", "/api/v1/jobs/a/", "engine Unknown"),
            ("GET", "/api/v1//api/v1/jobs", "engine ListJobs"),
            ("GET", "/api/v1/sources/", "migration Source(Get)"),
            ("DELETE", "/api/v1/tasks", "migration Unknown"),
            ("GET", "/api/v1/cluster", "migration Unknown"),
            ("GET", "/api/v1/clusters", "engine Unknown"),
        ] {
            assert_eq!(name(Target::of(method, path, false)), handler, "{method} {path}");
        }
    }
}
