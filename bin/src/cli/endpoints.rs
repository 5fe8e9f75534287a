//! Explains a failure that comes from naming a master's peer port as an endpoint.

use crate::failure::Failure;
use quorate_net::{Credentials, client::ask_peer};
use quorate_proto::v1 as pb;

/// The default peer ports of `quorate server` and `quorate etcd`, each with the default client port.
const DEFAULT_PORTS: [(&str, &str); 2] = [("7702", "7701"), ("2380", "2379")];
/// How a client reports that a gRPC server lacks the service that it has called.
const NO_SUCH_SERVICE: &str = "Unimplemented";

/// The endpoint that a failure blames, if it may be a peer address.
pub(super) fn suspect<'a>(failure: &Failure, endpoints: &'a [String]) -> Option<&'a str> {
    let lacks_service = failure.message.contains(NO_SUCH_SERVICE);
    let addresses = endpoints.iter().map(|it| it.strip_prefix("https://").unwrap_or(it));

    addresses
        .filter(|address| failure.message.contains(address))
        .find(|address| lacks_service || by_default_port(address).is_some())
}

/// Adds the client address to a failure at `address`. The kind of the failure, and so its exit code, stays the same.
pub(super) async fn explain(failure: Failure, address: &str, credentials: &Credentials) -> Failure {
    if !failure.message.contains(NO_SUCH_SERVICE) {
        // With TLS, a peer port rejects clients in the handshake, so only the port number is evidence.
        let next = Vec::from_iter(by_default_port(address).into_iter().chain(failure.next.clone()));
        return failure.with_next(next.join("; otherwise, "));
    }

    let Ok(reply) = ask_peer(address, credentials, pb::ListMembersRequest { stale: true }).await else {
        return failure
            .with_next("check that --endpoints names the client port of a master, not its peer port");
    };

    // The user may know the master by another host name than the cluster does.
    let own = reply.members.iter().find(|member| member.peer_address == address);
    let members = own.map_or(&reply.members[..], std::slice::from_ref);
    let clients = Vec::from_iter(members.iter().map(|member| member.client_address.as_str())).join(",");

    Failure {
        message: format!("{address} is a master's peer address, which only other masters use"),
        ..failure
    }
    .with_next(crate::output::harmless(&format!("use the client address: --endpoints {clients}")))
}

/// Advice for an address that has a default peer port.
fn by_default_port(address: &str) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    let (_, client) = DEFAULT_PORTS.iter().find(|(peer, _)| *peer == port)?;
    Some(format!("{port} is usually the peer port, so try the client port: --endpoints {host}:{client}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn a_default_peer_port_is_suspected_only_if_the_failure_names_it() {
        let endpoints = ["a:7701".to_owned(), "https://b:7702".to_owned()];
        let failure = Failure::refused("b:7702: the certificate is refused").with_next("check --cacert");

        assert_eq!(suspect(&Failure::refused("a:7701: no leader"), &endpoints), None);
        assert_eq!(suspect(&failure, &endpoints), Some("b:7702"));

        let next = explain(failure, "b:7702", &Credentials::default()).now_or_never().unwrap().next.unwrap();
        assert!(next.ends_with("--endpoints b:7701; otherwise, check --cacert"), "{next}");
    }
}
