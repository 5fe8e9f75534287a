//! Reserves loopback ports for servers that are about to start, or to restart.

use rustix::net::{
    AddressFamily, SocketAddrAny, SocketFlags, SocketType, bind, getsockname, ipproto, socket_with,
    sockopt::set_socket_reuseaddr,
};
use std::{
    fmt, io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    os::fd::OwnedFd,
};

/// A port of 127.0.0.1 that the system gives to nobody else while this value lives.
///
/// A port that was free a moment ago may be taken by any outgoing connection or listener before its server starts, and again while
/// that server is down. So this value keeps a socket bound to it, without listening. The system hands out no bound port, but lets
/// a server listen beside such a socket if both set `SO_REUSEADDR`, as the listeners of this crate do.
///
/// This is the behavior of Linux (socket(7)).
pub struct ReservedPort {
    address: SocketAddr,
    _bound: OwnedFd,
}

impl ReservedPort {
    /// Reserves a free port.
    ///
    /// # Errors
    /// The system has no free port, or this process has no free descriptor.
    pub fn new() -> io::Result<Self> {
        let bound =
            socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, Some(ipproto::TCP))?;
        bind(&bound, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0))?;
        // Only after binding: with this option set before, the system could choose a port that another socket shares.
        set_socket_reuseaddr(&bound, true)?;

        let address = address_of(getsockname(&bound)?)?;
        Ok(Self { address, _bound: bound })
    }

    /// The address for the server, such as `127.0.0.1:40125`.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl fmt::Debug for ReservedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReservedPort").field(&self.address).finish()
    }
}

fn address_of(address: SocketAddrAny) -> io::Result<SocketAddr> {
    SocketAddr::try_from(address).map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_server_can_bind_a_reserved_port_repeatedly() {
        let port = ReservedPort::new().unwrap();
        for _ in 0..3 {
            let server = TcpListener::bind(port.address()).unwrap();
            let client = TcpStream::connect(port.address()).unwrap();
            let (served, _) = server.accept().unwrap();
            drop((served, client));
        }
    }

    #[test]
    fn a_reserved_port_is_given_to_nobody_else() {
        let port = ReservedPort::new().unwrap();
        for _ in 0..100 {
            let other = ReservedPort::new().unwrap();
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let connection = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let ports = [other.address(), listener.local_addr().unwrap(), connection.local_addr().unwrap()];
            assert!(!ports.contains(&port.address()), "{ports:?}");
        }
        // A listener without `SO_REUSEADDR` does not get the port.
        let alone = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
        let SocketAddr::V4(address) = port.address() else { panic!("it is of IPv4") };
        assert!(bind(&alone, &address).is_err());
    }
}
