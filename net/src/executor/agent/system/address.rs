//! Finds the addresses at which others reach an executor and its tasks.

use crate::executor::agent::{launch::environment, machine::TaskAttempt};
use quorate_proto::{v1 as pb, v2};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{
    net::{UdpSocket, lookup_host},
    time::timeout,
};

/// How long an executor waits for the address of its own name. After a restart in place, its lease is running.
const LOOKUP: Duration = Duration::from_secs(1);

/// The address from which this machine reaches the masters, so that they can reach it in turn. A route to a master on another
/// machine is preferred: a loopback address would lead the other masters to themselves. `family`: the address that the executor
/// listens on, for its IP version. Sends nothing.
///
/// `None`: no master's name resolves, or there is no route to one.
pub async fn own_address(masters: &[String], family: IpAddr) -> Option<IpAddr> {
    let mut own = None;
    for master in masters {
        let Ok(found) = lookup_host(master).await else { continue };
        // A listener on all IPv6 addresses accepts IPv4 connections as well.
        for address in found.filter(|address| address.is_ipv4() || family.is_ipv6()) {
            match way_to(address).await {
                Some(way) if !way.is_loopback() => return Some(way),
                way => own = own.or(way),
            }
        }
    }
    own
}

/// The host in an executor's address, under which the ports of its tasks are published.
pub(super) struct OwnHost {
    name: String,
    /// The address of this machine at which others arrive by that name.
    local: IpAddr,
}

impl OwnHost {
    pub(super) async fn of(address: &str) -> Self {
        let name = address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();

        // Tasks that listen on all addresses often mean those of IPv4.
        let found = timeout(LOOKUP, lookup_host(address))
            .await
            .into_iter()
            .flatten()
            .flatten()
            .min_by_key(SocketAddr::is_ipv6);
        let local = match found {
            Some(found) if UdpSocket::bind((found.ip(), 0)).await.is_ok() => Some(found.ip()),
            // A router translates the address.
            Some(found) => way_to(found).await,
            None => None,
        };
        Self { name, local: local.unwrap_or(Ipv4Addr::LOCALHOST.into()) }
    }

    /// Adds the variables that say where others reach an attempt, unless its job sets them itself.
    pub(super) fn add_variables(&self, attempt: &mut TaskAttempt) {
        let job = &mut attempt.definition;

        let ports = job
            .ports
            .iter()
            .map(|port| (format!("QUORATE_HOST_PORT_{}", port.name.to_uppercase()), port.number.to_string()));
        let own = ports.chain([("QUORATE_HOST".to_owned(), self.name.clone())]);
        job.environment.splice(..0, own.map(|(name, value)| pb::Pair { name, value }));
    }

    /// Where a health check connects: for a named port, to the address that discovery publishes.
    pub(super) fn checked(&self, attempt: &TaskAttempt, check: &v2::HealthCheck) -> SocketAddr {
        let job = &attempt.definition;
        let number = if check.port == 0 { environment::port(attempt) } else { check.port };

        // A plain process has its named ports only as variables.
        let is_named = job.ports.iter().any(|port| port.number == number)
            || job
                .environment
                .iter()
                .any(|it| it.name.starts_with("PORT_") && it.value == number.to_string());
        SocketAddr::new(if is_named { self.local } else { Ipv4Addr::LOCALHOST.into() }, number as u16)
    }
}

/// The source address of this machine's route to `master`.
async fn way_to(master: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match master {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    // Connecting a UDP socket sends nothing: it only chooses the source address.
    socket.connect(master).await.ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn masters_on_this_machine_are_reached_over_loopback() {
        let masters = ["127.0.0.1:7701".to_owned()];
        let own = own_address(&masters, Ipv4Addr::UNSPECIFIED.into()).await;
        assert_eq!(own, Some(Ipv4Addr::LOCALHOST.into()));
        assert_eq!(own_address(&masters, Ipv6Addr::UNSPECIFIED.into()).await, own);
        assert_eq!(own_address(&["[::1]:7701".to_owned()], Ipv4Addr::UNSPECIFIED.into()).await, None);
    }
}
