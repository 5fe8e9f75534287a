//! What the commands use from `quorate-net`: a client, a master, an executor.

use crate::{
    config::{agent::AgentSettings, server::ServerSettings, tls::TlsSettings},
    connect::client_with,
    failure::Failure,
    known_masters, maintenance, service_manager,
};
use futures::future::BoxFuture;
use quorate_core::{agent::AgentConfig, key_error::KeyError};
use quorate_net::{
    Call, ClientOptions, Credentials, NodeHandle, RunningNode, ServerConfig, ServerError,
    agent::{AgentError, AgentRuntimeConfig, GuardCommand, MasterLink, own_address},
    client::LockError,
    rt::Listener,
    server::{Failures, ServerOptions},
    storage::ValueMemory,
    tape::TapeOptions,
};
pub(crate) use quorate_net::{
    Client, ClientError,
    client::{ClientStream, Expected},
    is_ready, storage,
};
use quorate_proto::{v1 as pb, v2};
use std::{
    net::{SocketAddr, ToSocketAddrs as _},
    pin::pin,
    process::ExitCode,
    time::Duration,
};
use tokio::time::sleep;

/// How often to check whether a cluster has begun.
const LEADER_POLL_PERIOD: Duration = Duration::from_millis(50);

/// A client with this time limit for each request, all tries together. Connects with the first request.
///
/// # Errors
/// Wrong use: an endpoint is not an address.
pub(crate) fn client(endpoints: &[String], timeout: Duration) -> Result<Client, Failure> {
    client_with(endpoints, timeout, Credentials::default())
}

/// Like [`Client::call`], with the tail of the reply.
pub(crate) async fn call_with_tail<C: Call>(
    cluster: &Client,
    request: C,
) -> Result<(C::Reply, v2::ReplyTail), ClientError> {
    parts::<C>(cluster.call_with_tail(pb::ClientRequest { body: Some(request.into()) }).await?)
}

/// Makes a request of `quorate.v2`, which is answered as its counterpart `C` of `quorate.v1` is, and with a tail.
pub(crate) async fn call_v2<C: Call>(
    cluster: &Client,
    request: v2::Request,
) -> Result<(C::Reply, v2::ReplyTail), ClientError> {
    parts::<C>(cluster.call_with_tail(request).await?)
}

fn parts<C: Call>(reply: v2::Reply) -> Result<(C::Reply, v2::ReplyTail), ClientError> {
    let (released, tail) = reply.into_parts();
    let Some(answer) = released.body.and_then(C::reply) else {
        let message = "the master's answer is that of another kind of request".to_owned();
        return Err(ClientError::Refused { code: pb::RefusalCode::Unspecified, message });
    };
    Ok((answer, tail))
}

/// Turns the refusal `NotFound` into `None`.
pub(crate) fn found<T>(answer: Result<T, ClientError>) -> Result<Option<T>, Failure> {
    match answer {
        Err(ClientError::Refused { code: pb::RefusalCode::NotFound, .. }) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

impl From<ClientError> for Failure {
    /// Derives the exit code and the advice from the kind of error.
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        if let ClientError::Deadline { .. } = error {
            return Self::unreachable(message)
                .with_next("look whether it was done before you ask again; and check that most masters run");
        }

        if error.is_unreachable() {
            return Self::unreachable(message)
                .with_next("check that most masters run, and that --endpoints names their client addresses");
        }

        match error {
            ClientError::BadEndpoint { endpoint, .. } if endpoint.starts_with("https:") => {
                Self::usage(message).with_next("give it with --cacert; to an executor or a master, as tls.ca")
            }
            ClientError::Refused { code: pb::RefusalCode::Unauthenticated, .. } => {
                Self::refused(message).with_next("check --cacert, and --cert with --key, or --user")
            }
            ClientError::Refused { code: pb::RefusalCode::Denied, .. } => Self::refused(message)
                .with_next("`quorate role list` shows your rights, and root can grant more"),
            ClientError::BadEndpoint { .. } => Self::usage(message),
            ClientError::Refused { .. } if KeyError::of(&message) == Some(KeyError::NoSpace) => {
                Self::refused(message).with_next("`quorate alarm list` says what to do")
            }
            ClientError::Refused { code: pb::RefusalCode::Exhausted, .. } => {
                Self::refused(message).with_next("try again later, or ask for less")
            }
            ClientError::Refused { .. }
            | ClientError::Unreachable { .. }
            | ClientError::Deadline { .. }
            | ClientError::SessionExpired => Self::refused(message),
        }
    }
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Client(error) => error.into(),
            LockError::NotRenewed(_) => Self::unreachable(error.to_string()),
            LockError::KeyDeleted(key) => {
                Self::refused(format!("{} was deleted: the lock is lost", crate::output::word(&key)))
            }
            other => Self::refused(other.to_string()),
        }
    }
}

/// The user's state machine, if this program was built with one.
pub(crate) static APPLICATION: std::sync::OnceLock<quorate_application::Hosted> = std::sync::OnceLock::new();

/// Starts a master.
///
/// # Errors
/// Wrong use: invalid settings. Refused: everything else that keeps the master from running.
pub(crate) async fn start_master(
    settings: &ServerSettings,
    mut options: ServerOptions,
) -> Result<RunningNode, Failure> {
    let config = ServerConfig {
        core: settings.core(),
        data_dir: settings.data_dir.clone(),
        peer_listen: settings.listen_peer.clone(),
        client_listen: settings.listen_client.clone(),
        insecure: settings.insecure,
        space: settings.space,
        scrub: settings.scrub,
        tape: settings.tape.clone().map(|file| TapeOptions { file, limit: settings.tape_limit }),
    };

    options.application = APPLICATION.get().cloned();
    if options.application.is_some() && config.tape.is_some() {
        return Err(Failure::usage(
            "record_tape is set, but a master with an application cannot record a tape",
        )
        .with_next("remove the setting"));
    }

    options.probes_listen.clone_from(&settings.listen_probes);
    options.value_memory = settings.tape.is_none().then_some(ValueMemory(settings.value_memory));
    let master = quorate_net::server::start_master(config, options).await?;
    tokio::spawn(service_manager::feed_watchdog(master.handle()));
    Ok(master)
}

/// Binds an additional port of a master.
pub(crate) async fn listen(address: &str) -> Result<Listener, Failure> {
    Listener::bind(address)
        .await
        .map_err(|error| Failure::refused(format!("cannot listen at {address}: {error}")))
}

/// Runs a started master until `stop` resolves. Records the cluster's first members in `files` once there is a leader.
///
/// # Errors
/// The master cannot continue.
pub(crate) async fn run_master(
    node: RunningNode,
    settings: &ServerSettings,
    files: std::sync::Arc<dyn storage::Disk>,
    stop: BoxFuture<'static, ()>,
) -> Result<(), Failure> {
    let handle = node.handle();
    let mut run = pin!(node.run_to_end(stop));

    // Until the cluster has begun, the members in the settings may be wrong and may still be corrected, so they are
    // recorded only then.
    let ended = tokio::select! {
        ended = &mut run => Some(ended),
        () = has_leader(&handle) => None,
    };

    if handle.leader().is_some() {
        let known = settings.known();
        let kept = tokio::task::spawn_blocking(move || {
            known.keep(&*files).and_then(|()| crate::config::small_files::keep_copy(&*files))
        })
        .await;
        if let Ok(Err(error)) = kept {
            tracing::warn!(%error, "the directory cannot keep who founded the cluster: start with the same `members` again");
        }
    }

    let failures = match ended {
        Some(ended) => ended,
        None => run.await,
    };
    if failures.is_empty() { Ok(()) } else { Err(failures.into()) }
}

/// Resolves once a master knows a leader.
pub(crate) async fn has_leader(master: &NodeHandle) {
    while master.leader().is_none() {
        sleep(LEADER_POLL_PERIOD).await;
    }
}

impl From<Failures> for Failure {
    /// The first failure decides the exit code.
    fn from(failures: Failures) -> Self {
        let message = failures.to_string();
        Self { message, ..failures.cause.map_or_else(|| Self::refused(""), Self::from) }
    }
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Self {
        let message = error.to_string();
        match error {
            ServerError::Config(_) | ServerError::NotLoopback { .. } => Self::usage(message),
            ServerError::Tape { .. } => {
                Self::usage(message).with_next("name a file in a directory that is there and can be written")
            }
            ServerError::Listen { field, .. } => Self::refused(message).with_next(format!(
                "end the process that listens there, or choose another address with {field}"
            )),
            ServerError::Open(_)
            | ServerError::Thread(_)
            | ServerError::Stopped(_)
            | ServerError::Panicked => Self::refused(message),
        }
    }
}

/// Runs an executor until `stop` resolves, or until it cannot continue.
///
/// # Errors
/// Wrong use: an endpoint or a TLS file is invalid. Refused: everything else that keeps the executor from running.
pub(crate) async fn run_executor(
    settings: &AgentSettings,
    stop: BoxFuture<'static, ()>,
) -> Result<(), Failure> {
    if let Some(directory) = &settings.credentials {
        maintenance::renew_if_expired(directory, &settings.endpoints).await?;
    }

    let (tls, credentials) = settings.tls.as_ref().map(TlsSettings::of_executor).transpose()?.unzip();
    let credentials = credentials.unwrap_or_default();
    let client =
        Client::with_credentials(&settings.endpoints, ClientOptions::default(), credentials.clone())?
            .staying_with_any_master();

    known_masters::recall(&client, &settings.data_dir);
    let all_masters =
        Vec::from_iter(client.endpoints().into_iter().chain(client.heard_members().into_values()));

    let label = |(name, value): &(String, String)| pb::Pair { name: name.clone(), value: value.clone() };
    let dedications = settings.projects.iter().map(|project| quorate_core::offer::dedication(project));
    let listen = resolve(&settings.listen)?;
    let address = match &settings.advertise {
        Some(address) => address.clone(),
        None => advertised(listen, &all_masters).await?,
    };

    let config = AgentRuntimeConfig {
        agent: AgentConfig {
            name: settings.name.clone(),
            address,
            slots: settings.slots,
            labels: settings.labels.iter().map(label).chain(dedications).collect(),
            heartbeat: settings.heartbeat,
            lease: settings.lease,
            ..AgentConfig::default()
        },
        listen,
        data: settings.data_dir.clone(),
        guard: GuardCommand::current()?,
    };

    let masters = Masters { client: client.clone(), endpoints: settings.endpoints.join(",") };
    tokio::select! {
        ended = quorate_net::agent::run_agent_on(config, settings.host.clone(), tls, masters, stop) => Ok(ended?),
        never = client.follow_members() => match never {},
        never = maintenance::keep_renewing(settings.credentials.as_ref(), &client, credentials.tls.as_ref()) => match never {},
        never = known_masters::keep(&client, &settings.data_dir) => match never {},
    }
}

fn resolve(address: &str) -> Result<SocketAddr, Failure> {
    let mut found = address
        .to_socket_addrs()
        .map_err(|error| Failure::refused(format!("listen is {address}: {error}")))?;
    found.next().ok_or_else(|| Failure::refused(format!("listen is {address}: the name has no address")))
}

/// The address at which masters call this executor, if the settings give none. Empty: the address at which it listens.
async fn advertised(listen: SocketAddr, masters: &[String]) -> Result<String, Failure> {
    let own = own_address(masters, listen.ip()).await;

    if listen.ip().to_canonical().is_unspecified() {
        let next = "give --advertise with the address at which masters reach this executor";
        let none = || {
            Failure::refused(format!(
                "listen is {listen}, and no address of this machine leads to the masters ({})",
                masters.join(",")
            ))
            .with_next(next)
        };
        let own = own.ok_or_else(none)?;
        if own.is_loopback() {
            tracing::warn!(%own, "masters on other machines cannot call this address: name all masters in endpoints, or {next}");
        }
        return Ok(SocketAddr::new(own, listen.port()).to_string());
    }

    if listen.ip().is_loopback() && own.is_some_and(|own| !own.is_loopback()) {
        let masters = masters.join(",");
        tracing::warn!(%listen, masters, "masters on other machines cannot call this address: listen on another one");
    }
    Ok(String::new())
}

/// The executor's link to the masters.
#[derive(Debug)]
struct Masters {
    client: Client,
    /// The masters' addresses, for the log.
    endpoints: String,
}

impl MasterLink for Masters {
    async fn request(&self, request: pb::ClientRequest, timeout: Duration) -> Option<pb::ClientReply> {
        self.client.request(request, timeout).await.inspect(announce_registration)
    }

    async fn request_added(&self, request: v2::Request, timeout: Duration) -> Option<v2::Reply> {
        let reply = self.client.request_with_tail(request.into(), timeout).await;
        reply.inspect(|reply| reply.released.iter().for_each(announce_registration))
    }

    fn names(&self) -> String {
        self.endpoints.clone()
    }
}

fn announce_registration(reply: &pb::ClientReply) {
    if matches!(reply.body, Some(pb::client_reply::Body::RegisterExecutor(_))) {
        service_manager::ready();
    }
}

impl From<AgentError> for Failure {
    fn from(error: AgentError) -> Self {
        let message = error.to_string();
        match error {
            AgentError::Listen { .. } => Self::refused(message)
                .with_next("end the process that listens there, or choose another address with listen"),
            AgentError::Data { .. } | AgentError::Locked { .. } => {
                Self::refused(message).with_next("correct that, or choose another directory with data_dir")
            }
            AgentError::Foreign { .. } => Self::refused(message)
                .with_next("name a new or empty directory with data_dir: an executor clears its own"),
            AgentError::Refused { .. } | AgentError::System { .. } => Self::refused(message),
        }
    }
}

/// Runs the guard of one attempt.
pub(crate) fn run_guard(arguments: &[std::ffi::OsString]) -> ExitCode {
    quorate_net::agent::run_guard_os(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_of_the_client_has_its_exit_code() {
        let refused = |code| ClientError::Refused { code, message: "m".to_owned() };
        let cases = [
            (refused(pb::RefusalCode::Invalid), 1),
            (refused(pb::RefusalCode::NotFound), 1),
            (refused(pb::RefusalCode::AlreadyExists), 1),
            (refused(pb::RefusalCode::Exhausted), 1),
            (refused(pb::RefusalCode::Unavailable), 3),
            (ClientError::SessionExpired, 1),
            (ClientError::Deadline { last: "x".to_owned() }, 3),
            (ClientError::Unreachable { endpoints: Vec::new(), last: "x".to_owned() }, 3),
            (ClientError::BadEndpoint { endpoint: "x".to_owned(), why: "is wrong".to_owned() }, 2),
        ];
        for (error, code) in cases {
            assert_eq!(Failure::from(error.clone()).kind.exit_code(), code, "{error:?}");
        }
    }
}
