//! Everything that the client port answers: the calls of the .proto files, the files of the dashboard, and the routes in [`HTTP`].
//!
//! A call needs a login unless it is listed in [`OPEN`].

use super::{
    data::DataCall,
    engine::{
        self, EngineCall,
        migration::{ClusterCall, MigrationCall, SourceCall, TaskCall},
    },
};
use crate::master::{
    dashboard,
    services::etcd::{
        methods::{METHODS, Method},
        probes::{CORRUPTION, LINEARIZABLE, NON_LEARNER, Probe, SERIALIZABLE},
    },
};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use quorate_core::throttle::Traffic;
use quorate_proto::FILE_DESCRIPTOR_SET;
use std::{collections::HashMap, sync::LazyLock};
use tonic::service::Routes;
use tonic_reflection::{pb as reflection, server::Builder};

/// The services that the client port does not serve.
const OF_OTHER_PORTS: [&str; 7] = [
    "quorate.v1.BrokerService",
    "quorate.v1.ExecutorOutput",
    "quorate.v1.Peer",
    "quorate.v1.Discovery",
    "quorate.v1.Takeover",
    "quorate.v1.Values",
    "quorate.v1.ExecutorService",
];
/// The calls that need no login.
const OPEN: [&str; 4] = [
    "etcdserverpb.Auth.Authenticate",
    "etcdserverpb.Auth.AuthStatus",
    "grpc.health.v1.Health.Check",
    "grpc.health.v1.Health.Watch",
];
/// The unary calls that renew a lease, and so count against the rate of keep-alives.
const KEEP_ALIVES: [&str; 3] =
    ["quorate.v1.Sessions.Keep", "quorate.v1.Participants.Tick", "quorate.v1.Workers.Heartbeat"];
const DESCRIPTORS: [&[u8]; 3] =
    [FILE_DESCRIPTOR_SET, reflection::v1::FILE_DESCRIPTOR_SET, reflection::v1alpha::FILE_DESCRIPTOR_SET];
const COMPILED: &str = "the build has compiled the descriptors";

/// One method of one service.
pub(crate) struct Route {
    /// The route's index in [`ROUTES`].
    pub(crate) number: usize,
    pub(crate) method: MethodDescriptor,
    /// The path in gRPC.
    pub(super) grpc: String,
    /// The paths in the JSON gateway.
    pub(super) json: Vec<String>,
    /// The handler, if this is a method of etcd's API. `None`: tonic serves the method.
    pub(crate) etcd: Option<&'static Method>,
    /// Whether the call needs no login.
    pub(super) is_open: bool,
    pub(super) traffic: Traffic,
    /// Whether the server sends answers unasked. Slowing the requests down would not slow such answers down.
    pub(super) pushes: bool,
    /// Whether the method is of `quorate.v2`, whose messages grow.
    pub(super) grows: bool,
}

/// Converts `CamelCase` to `camel-case`.
pub(crate) fn kebab(name: &str) -> String {
    let dashed = name
        .chars()
        .flat_map(|it| it.is_ascii_uppercase().then_some('-').into_iter().chain([it.to_ascii_lowercase()]));
    dashed.skip(1).collect()
}

impl Route {
    fn new((number, method): (usize, MethodDescriptor)) -> Self {
        let service = method.parent_service();
        let name = method.name();
        let etcd = METHODS.iter().find(|it| it.name == name && it.service == service.full_name());
        let json = match etcd {
            Some(etcd) => etcd
                .routes
                .iter()
                .flat_map(|it| ["v3", "v3beta", "v3alpha"].map(|root| format!("/{root}/{it}")))
                .collect(),
            None if let Some(version) = service.package_name().strip_prefix("quorate.") => {
                vec![format!("/{version}/{}/{}", kebab(service.name()), kebab(name))]
            }
            None => Vec::new(),
        };

        // Opening a stream of requests counts as a keep-alive, because each request on it is rate-limited by itself.
        let is_urgent =
            (method.is_client_streaming() && name != "Watch") || KEEP_ALIVES.contains(&method.full_name());
        Self {
            number,
            grpc: format!("/{}/{name}", service.full_name()),
            json,
            etcd,
            is_open: OPEN.contains(&method.full_name()),
            traffic: if is_urgent { Traffic::KeepAlive } else { Traffic::Request },
            pushes: method.is_server_streaming() && (!method.is_client_streaming() || name == "Watch"),
            grows: service.package_name() == "quorate.v2",
            method,
        }
    }
}

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(&DESCRIPTORS.concat()[..]).expect(COMPILED);
    let served = pool.services().filter(|service| !OF_OTHER_PORTS.contains(&service.full_name()));
    served.flat_map(|service| service.methods().collect::<Vec<_>>()).enumerate().map(Route::new).collect()
});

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
            ("GET", "/", "file"),
            ("POST", "/health", "probe Health"),
            ("GET", "/health/", "none"),
            ("GET", "/livez/non_learner", "none"),
            ("GET", "/v1/data", "data Get"),
            ("DELETE", "/v1/data/a/b/", "data Delete"),
            ("HEAD", "/v1/data/a", "data WrongMethod"),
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
