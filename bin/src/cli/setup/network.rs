//! Chooses the addresses of a new node.

use crate::failure::Failure;
use quorate_net::agent::own_address;
use quorate_proto::v1 as pb;
use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv6Addr, TcpListener},
};

const MASTER_PORT: u16 = 7701;
pub(super) const EXECUTOR_PORT: u16 = 7800;
/// Addresses that are reserved for documentation, so the route to them is the default route. Nothing is sent to them.
const ELSEWHERE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

pub(super) fn parse_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_matches(['[', ']']);
    let is_name = !host.is_empty() && host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));

    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => {
            Err("a wildcard address cannot be advertised: use the address that others connect to".to_owned())
        }
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if is_name => Ok(host.to_owned()),
        Err(_) => Err("write an IP address or a host name, without a port".to_owned()),
    }
}

pub(super) fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub(super) fn member(host: &str, port: Option<u16>) -> pb::AddMember {
    let port = port.unwrap_or(MASTER_PORT);
    pb::AddMember { id: 0, peer_address: with_port(host, port + 1), client_address: with_port(host, port) }
}

/// This machine's address on its route to the masters, or on its default route if there are none yet.
pub(super) async fn own_host(masters: &[String]) -> Result<String, Failure> {
    let elsewhere = ELSEWHERE.map(str::to_owned);
    let own =
        own_address(if masters.is_empty() { &elsewhere } else { masters }, Ipv6Addr::UNSPECIFIED.into())
            .await;

    own.map(|ip| ip.to_canonical().to_string()).ok_or_else(|| {
        Failure::usage("this machine has no route that shows its address").with_next(
            "pass --address with the IP address or host name at which other machines reach this one",
        )
    })
}

/// The wildcard address with the port and the IP version of `address`.
pub(super) fn wildcard(address: &str) -> String {
    let port = address.rsplit(':').next().unwrap_or_default();
    format!("{}:{port}", if address.starts_with('[') { "[::]" } else { "0.0.0.0" })
}

/// Where to listen in order to be reached at `address`. A public address may belong to a NAT gateway, and a host name may
/// resolve to a loopback address on the machine itself.
pub(super) fn listen_address(address: &str) -> String {
    let is_own =
        address.parse::<std::net::SocketAddr>().is_ok_and(|it| TcpListener::bind((it.ip(), 0)).is_ok());
    if is_own || address.starts_with("localhost:") { address.to_owned() } else { wildcard(address) }
}

/// Fails if another process listens there, before the cluster is told about the address.
pub(super) fn require_free(listen: &str) -> Result<(), Failure> {
    TcpListener::bind(listen).map(drop).map_err(|error| {
        let next = match error.kind() {
            ErrorKind::AddrInUse => "stop the process that listens there, or choose another --port",
            _ => "choose another --address or --port",
        };
        Failure::refused(format!("cannot listen at {listen}: {error}")).with_next(next)
    })
}
