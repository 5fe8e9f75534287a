//! Turns the URLs of etcd's flags into addresses.

use super::{flags::Given, list};
use crate::failure::Failure;
use quorate_net::{address_of_url, rt::UNIX_PREFIX, tls::Acceptor};
use std::net::TcpListener;

/// An address to listen at, and what its URLs ask for.
pub(super) type Address = (String, Schemes);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Schemes {
    Plain,
    Tls,
    Both,
}

impl Schemes {
    /// The TLS of a port with these schemes, given that of all ports of its kind.
    pub(super) fn acceptor(self, tls: Option<&Acceptor>) -> Option<Acceptor> {
        match self {
            Self::Plain => None,
            Self::Tls => tls.cloned(),
            Self::Both => tls.cloned().map(Acceptor::optional),
        }
    }
}

pub(super) fn has_tls(url: &str) -> bool {
    let url = url.to_ascii_lowercase();
    url.contains("https://") || url.contains("unixs:")
}

/// Parses URLs into addresses. `localhost` becomes IPv4, as in Go: etcd's clients count on that.
pub(super) fn addresses(urls: &str) -> Result<Vec<Address>, String> {
    let address = |url: &str| match url.split_once(':') {
        Some(("unix" | "unixs", rest)) => match rest.strip_prefix("//").unwrap_or(rest) {
            "" => Err(format!("`{url}` has no path: write unix:///PATH")),
            path => Ok(format!("{UNIX_PREFIX}{path}")),
        },
        _ => address_of_url(&url.replace("//localhost:", "//127.0.0.1:")),
    };
    list(urls)
        .map(|url| Ok((address(url)?, if has_tls(url) { Schemes::Tls } else { Schemes::Plain })))
        .collect()
}

/// The addresses to listen at for these flags, each once.
pub(super) fn listened(given: &Given, flags: &[&str]) -> Result<Vec<Address>, Failure> {
    let mut all: Vec<Address> = Vec::new();
    for flag in flags {
        for (address, schemes) in given.parse(flag, addresses)? {
            let address = in_both_families(address);
            match all.iter_mut().find(|(other, _)| *other == address) {
                None => all.push((address, schemes)),
                Some((_, others)) if *others == schemes => {}
                Some((_, others)) => *others = Schemes::Both,
            }
        }
    }
    Ok(all)
}

/// As in Go, `0.0.0.0` and `[::]` both mean all addresses of IPv4 and IPv6, where one socket can serve them.
fn in_both_families(address: String) -> String {
    let Some(("0.0.0.0" | "[::]", port)) = address.rsplit_once(':') else { return address };

    match TcpListener::bind("[::]:0").map(rustix::net::sockopt::ipv6_v6only) {
        Ok(Ok(false)) => format!("[::]:{port}"),
        Ok(_) => address,
        Err(_) => format!("0.0.0.0:{port}"),
    }
}

/// The address at which other members reach a member with these peer URLs: that of the first in etcd's order.
pub(super) fn peer_address<'a>(urls: impl Iterator<Item = &'a str>) -> Result<String, String> {
    match urls.min().unwrap_or_default() {
        url if url.starts_with("unix") => Err(format!(
            "`{url}` is a Unix socket, and members reach each other over TCP: write http://HOST:PORT"
        )),
        url => address_of_url(url),
    }
}
