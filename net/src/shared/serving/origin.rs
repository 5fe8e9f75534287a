//! Whether a peer calls from a host that its certificate names. etcd checks that at its peer port, so that the certificate of
//! another machine does not make a member.

use super::reverse;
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
    let is_listed = |own: &String| {
        let own = own.trim_end_matches('.');
        names.iter().any(|name| if name.starts_with("*.") { own.ends_with(&name[1..]) } else { name == own })
    };
    let resolves = |name: &String| {
        !name.starts_with('*')
            && (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut all| all.any(|it| it.ip() == address))
    };

    // Unlike the system's resolver, Go's also finds a name with a final dot in the hosts file.
    let is_named = |own: &String| names.iter().any(|name| name.eq_ignore_ascii_case(&format!("{own}.")));
    let local = reverse::in_hosts_file(address);

    local.iter().any(|own| is_listed(own) || is_named(own))
        || dns_lookup::lookup_addr(&address).is_ok_and(|own| is_listed(&own))
        || names.iter().any(resolves)
        || (local.is_empty() && reverse::in_dns(address).iter().any(is_listed))
}
