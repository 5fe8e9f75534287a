//! Whether others could use a master with these settings.

use super::{layer::Layer, server::ServerSettings, tls::TlsSettings, values::names_no_machine};
use crate::failure::Failure;
use std::{io::ErrorKind, net::TcpListener};

/// What keeps other machines from using this master, although it runs.
pub(crate) fn doubts(layer: &Layer, settings: &ServerSettings) -> Result<Vec<String>, Failure> {
    let own = &settings.members[&settings.node];
    let mut doubts = Vec::new();

    for (port, address) in [("peer", &own.peer), ("client", &own.client)] {
        if names_no_machine(address) {
            doubts.push(format!("members has {address}, which names no machine: write the address at which others reach this master, and give that one as listen.{port}"));
        }
    }

    let host = own.client.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
    if let Some(tls) = TlsSettings::resolve(layer)?
        && !tls.serves(host)?
    {
        doubts.push(format!("clients cannot call this master at {}: its certificate lacks {host}, so renew that with `quorate certs issue --renew --hosts`", own.client));
    }
    Ok(doubts)
}

/// Fails if the master could not listen. A port that is in use may be its own.
pub(crate) fn check_ports(settings: &ServerSettings) -> Result<(), Failure> {
    for address in [&settings.listen_peer, &settings.listen_client].into_iter().chain(&settings.listen_probes)
    {
        if let Err(error) = TcpListener::bind(address)
            && error.kind() != ErrorKind::AddrInUse
        {
            return Err(Failure::refused(format!("cannot listen at {address}: {error}"))
                .with_next("name an address of this machine in `members`, or in [listen]"));
        }
    }
    Ok(())
}
