//! Whether a container listens at a port. A connection does not show that: an engine's proxy accepts it in any case.

use rustix::process::Pid;
use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    net::{Ipv4Addr, Ipv6Addr},
};

/// The state of a listening socket in `/proc/ID/net/tcp`. Such sockets come first there.
const LISTEN: &str = "0A";

/// Whether the network of this process has a TCP socket at `port` that others can reach.
pub(super) fn listens(process: Pid, port: u32) -> bool {
    let open = |name| File::open(format!("/proc/{}/net/{name}", process.as_raw_nonzero())).ok();

    ["tcp", "tcp6"].into_iter().filter_map(open).any(|table| {
        let sockets = BufReader::new(table).lines().skip(1).map_while(Result::ok);
        let mut listeners = sockets.take_while(|line| line.split_whitespace().nth(3) == Some(LISTEN));
        listeners.any(|line| public_port(&line) == Some(port))
    })
}

/// The local port of a socket, unless its address is one of loopback.
fn public_port(line: &str) -> Option<u32> {
    let (address, port) = line.split_whitespace().nth(1)?.split_once(':')?;

    // An address is printed in words of 32 bits, each in the machine's byte order.
    let word = |at: usize| u32::from_str_radix(address.get(8 * at..8 * at + 8)?, 16).ok();
    let bytes = Vec::from_iter((0..4).map_while(word).flat_map(u32::to_ne_bytes));
    let is_loopback = match <[u8; 16]>::try_from(bytes) {
        Ok(bytes) => Ipv6Addr::from(bytes).to_canonical().is_loopback(),
        Err(bytes) => Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).is_loopback(),
    };
    u32::from_str_radix(port, 16).ok().filter(|_| !is_loopback)
}
