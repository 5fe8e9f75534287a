//! Chooses the ports of a local cluster's masters, and keeps other local clusters off them.

use crate::{config::values::Members, failure::Failure};
use quorate_core::{contract::MemberAddress, types::NodeId};
use quorate_net::ports::ReservedPort;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{self, UnixListener},
    },
};

/// The port of the default endpoint.
const USUAL: u16 = 7701;

/// Which ports a new cluster gets. In a row, each master has its client port and then its peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ports {
    /// Whichever the system has free.
    Any,
    /// The row that begins at the default endpoint if all of it is free, otherwise any.
    Usual,
    /// The row that begins here.
    From(u16),
}

/// Keeps ports for the masters while they are down.
#[derive(Debug, Default)]
pub(super) struct Held {
    reserved: Vec<ReservedPort>,
    claims: Vec<UnixListener>,
}

impl Ports {
    /// The addresses of this many masters.
    ///
    /// # Errors
    /// The ports are not free.
    pub(super) fn choose(self, masters: u64) -> Result<(Members, Held), Failure> {
        match self {
            Self::Any => any(masters),
            Self::Usual => row(USUAL, masters).or_else(|_taken| any(masters)),
            Self::From(first) => row(first, masters),
        }
    }

    /// Takes the addresses that a cluster had before. It cannot move: they are in its data.
    ///
    /// # Errors
    /// Other ports are asked for, or these are not free.
    pub(super) fn take_again(self, members: &Members) -> Result<Held, Failure> {
        if let (Self::From(first), Some(master)) = (self, members.values().next())
            && master.client != loopback(first).to_string()
        {
            let message = format!("--port {first}: the cluster in this directory is at {}", master.client);
            return Err(Failure::usage(message).with_next("leave out --port, or name another directory"));
        }

        let mut held = Held::default();
        for text in members.values().flat_map(|master| [&master.client, &master.peer]) {
            // An address with a host name was written by hand, and is for its master to check.
            if let Ok(address) = text.parse() {
                held.claim(address).map_err(|failure| {
                    failure.with_next("the cluster in this directory needs it: stop the program that has it")
                })?;
            }
        }
        Ok(held)
    }
}

impl Held {
    /// Takes a given port, unless a server listens there or another local cluster has claimed it.
    ///
    /// The claim is an abstract socket, which one process of a network namespace has, until it ends. Binding the port itself, as
    /// [`ReservedPort`] does, would fail for a minute after the last cluster, whose connections linger.
    fn claim(&mut self, address: SocketAddr) -> Result<(), Failure> {
        let taken = |error: io::Error| Failure::refused(format!("{address} is not free: {error}"));

        let name = net::SocketAddr::from_abstract_name(format!("quorate/{address}"))?;
        let claim = UnixListener::bind_addr(&name).map_err(taken)?;
        drop(TcpListener::bind(address).map_err(taken)?);

        self.claims.push(claim);
        Ok(())
    }

    fn reserve(&mut self) -> Result<String, Failure> {
        let port = ReservedPort::new().map_err(|error| {
            Failure::refused(format!("no free port on 127.0.0.1 could be found: {error}"))
        })?;

        let address = port.address().to_string();
        self.reserved.push(port);
        Ok(address)
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn any(masters: u64) -> Result<(Members, Held), Failure> {
    let mut held = Held::default();
    Ok((members(masters, || held.reserve())?, held))
}

fn row(first: u16, masters: u64) -> Result<(Members, Held), Failure> {
    let mut held = Held::default();
    let mut ports = first..=u16::MAX;

    let members = members(masters, || {
        let Some(port) = ports.next() else {
            let count = 2 * masters;
            return Err(Failure::usage(format!("--port {first}: {count} ports in a row must end by 65535")));
        };

        let address = loopback(port);
        held.claim(address).map_err(|failure| failure.with_next("name another --port, or 0 for any"))?;
        Ok(address.to_string())
    })?;
    Ok((members, held))
}

fn members(masters: u64, mut next: impl FnMut() -> Result<String, Failure>) -> Result<Members, Failure> {
    (1..=masters).map(|id| Ok((NodeId(id), MemberAddress { client: next()?, peer: next()? }))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_claimed_by_one_cluster_before_its_master_listens() {
        let port = ReservedPort::new().unwrap();
        let mut first = Held::default();

        assert_eq!(first.claim(port.address()), Ok(()));
        assert!(Held::default().claim(port.address()).is_err());
    }

    #[test]
    fn a_row_with_the_port_of_a_server_is_refused() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();

        let message = Ports::From(address.port()).choose(3).unwrap_err().message;
        assert!(message.starts_with(&format!("{address} is not free")), "{message}");
    }

    #[test]
    fn a_cluster_does_not_move_to_other_ports() {
        let (members, _held) = Ports::Any.choose(3).unwrap();

        let message = Ports::From(1).take_again(&members).unwrap_err().message;
        assert!(message.contains(&members[&NodeId(1)].client), "{message}");
    }
}
