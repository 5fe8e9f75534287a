//! Finds the address at which masters reach an executor that listens on all addresses of its machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{UdpSocket, lookup_host};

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
