//! The calls of the .proto files that the client port serves, each with its route of HTTP.
//!
//! A call needs a login unless it is listed in [`OPEN`].

use super::etcd::methods::{METHODS, Method};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use quorate_core::throttle::Traffic;
use quorate_proto::FILE_DESCRIPTOR_SET;
use std::sync::LazyLock;
use tonic_reflection::pb as reflection;

/// The services that the client port does not serve.
const OF_OTHER_PORTS: [&str; 11] = [
    "quorate.v1.BrokerService",
    "quorate.v1.ExecutorOutput",
    "quorate.v1.Peer",
    "quorate.v1.Discovery",
    "quorate.v1.Takeover",
    "quorate.v1.Values",
    "quorate.v1.ExecutorService",
    "quorate.v2.Evidence",
    "quorate.v2.Executor",
    "quorate.v2.Histories",
    "quorate.v2.StateCopies",
];

/// The service whose requests are encoded one by one. It checks their fields itself, and JSON could not show them.
const CALLS: &str = "quorate.v2.Calls";

/// The calls that need no login.
const OPEN: [&str; 8] = [
    "etcdserverpb.Auth.Authenticate",
    "etcdserverpb.Auth.AuthStatus",
    "grpc.health.v1.Health.Check",
    "grpc.health.v1.Health.Watch",
    // A join token, or the key with which the node joined, takes the place of a login.
    "quorate.v2.Enrollment.GetAuthorities",
    "quorate.v2.Enrollment.Enroll",
    "quorate.v2.Enrollment.Renew",
    "quorate.v2.Enrollment.GetProgress",
];

/// The unary calls that renew a lease, and so count against the rate of keep-alives.
const KEEP_ALIVES: [&str; 4] = [
    "quorate.v1.Sessions.Keep",
    "quorate.v1.Participants.Tick",
    "quorate.v2.Participants.Heartbeat",
    "quorate.v1.Workers.Heartbeat",
];

/// The services whose unary calls wait for other clients or other masters.
const WAITING: [&str; 4] = ["Lock", "Election", "Doctor", "Overview"];

/// The calls of `quorate.v2` that are also at a path of `/v1`, beside the calls that create and drop what they describe.
const ALSO_IN_V1: [&str; 2] = ["quorate.v2.Collections.Describe", "quorate.v2.Collections.DescribePartition"];

pub(super) const DESCRIPTORS: [&[u8]; 3] =
    [FILE_DESCRIPTOR_SET, reflection::v1::FILE_DESCRIPTOR_SET, reflection::v1alpha::FILE_DESCRIPTOR_SET];

pub(super) const COMPILED: &str = "the build has compiled the descriptors";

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
    /// Whether the call's duration counts as the master's latency. That of a call which waits on purpose does not.
    pub(crate) is_timed: bool,
    /// Whether the method is of `quorate.v2`, whose messages grow.
    pub(super) grows: bool,
    /// Whether the port refuses a request with a field that this program does not know.
    pub(super) checks_fields: bool,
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
            None if service.full_name() == CALLS => Vec::new(),
            None if let Some(version) = service.package_name().strip_prefix("quorate.") => {
                let versions =
                    [version].into_iter().chain(ALSO_IN_V1.contains(&method.full_name()).then_some("v1"));
                versions
                    .map(|version| format!("/{version}/{}/{}", kebab(service.name()), kebab(name)))
                    .collect()
            }
            None => Vec::new(),
        };

        // Opening a stream of requests counts as a keep-alive, because each request on it is rate-limited by itself.
        let is_urgent =
            (method.is_client_streaming() && name != "Watch") || KEEP_ALIVES.contains(&method.full_name());
        let grows = service.package_name() == "quorate.v2";
        Self {
            number,
            grpc: format!("/{}/{name}", service.full_name()),
            json,
            etcd,
            is_open: OPEN.contains(&method.full_name()),
            traffic: if is_urgent { Traffic::KeepAlive } else { Traffic::Request },
            pushes: method.is_server_streaming() && (!method.is_client_streaming() || name == "Watch"),
            is_timed: !WAITING.contains(&service.name()) && !method.is_server_streaming(),
            grows,
            checks_fields: grows && service.full_name() != CALLS,
            method,
        }
    }
}

pub(super) static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(&DESCRIPTORS.concat()[..]).expect(COMPILED));

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let served = POOL.services().filter(|service| !OF_OTHER_PORTS.contains(&service.full_name()));
    served.flat_map(|service| service.methods().collect::<Vec<_>>()).enumerate().map(Route::new).collect()
});
