//! Whether a peer calls from a host that its certificate names. etcd checks that at its peer port, so that the certificate of
//! another machine does not make a member.

use crate::shared::rt;
use std::net::{IpAddr, ToSocketAddrs as _};

/// Why a caller is none of these hosts. Without hosts, every address is right.
pub(super) async fn objection(hosts: Vec<String>, from: IpAddr) -> Option<String> {
    let from = from.to_canonical();
    if hosts.is_empty()
        || hosts.iter().any(|host| host.parse().is_ok_and(|it: IpAddr| it.to_canonical() == from))
    {
        return None;
    }

    let why = format!(
        "the certificate is for {:.200}, and the call comes from {from}: add that address, or set --peer-skip-client-san-verification",
        hosts.join(", ").escape_debug().to_string()
    );
    let names = Vec::from_iter(hosts.into_iter().filter(|host| host.parse::<IpAddr>().is_err()));
    let is_named = !names.is_empty() && rt::blocking(move || has_name(from, &names)).await == Some(true);
    (!is_named).then_some(why)
}

/// Asks the resolver, in both directions.
fn has_name(address: IpAddr, names: &[String]) -> bool {
    let own = dns_lookup::lookup_addr(&address).ok();
    let own = own.as_deref().map(|name| name.trim_end_matches('.'));

    let is_own = |name: &String| match (name.strip_prefix('*'), own) {
        (Some(domain), Some(own)) => domain.starts_with('.') && own.ends_with(domain),
        _ => own == Some(name),
    };
    let resolves = |name: &String| {
        !name.starts_with('*')
            && (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut all| all.any(|it| it.ip() == address))
    };
    names.iter().any(is_own) || names.iter().any(resolves)
}
