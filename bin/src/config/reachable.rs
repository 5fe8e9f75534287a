//! Whether a master could start with these settings, and others could use it.

use super::{layer::Layer, server::ServerSettings, tls::TlsSettings, values::names_no_machine};
use crate::failure::Failure;
use quorate_core::types::NodeId;
use quorate_net::storage::{Disk, Identity, OpenError};
use std::{collections::BTreeSet, io::ErrorKind, net::TcpListener, path::Path};

/// What keeps other machines from using this master, although it runs.
pub(crate) fn doubts(layer: &Layer, settings: &ServerSettings) -> Result<Vec<String>, Failure> {
    let own = &settings.members[&settings.node];
    let mut doubts = Vec::new();

    for (port, address) in [("peer", &own.peer), ("client", &own.client)] {
        if names_no_machine(address) {
            doubts.push(format!("members has the wildcard address {address}: use the address that others connect to, and set the wildcard address in listen.{port}"));
        }
    }

    let host = own.client.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
    if let Some(tls) = TlsSettings::resolve(layer)?
        && !tls.serves(host)?
    {
        doubts.push(format!("clients cannot connect to this master at {}: its certificate lacks {host}, so renew it with `quorate certs issue --renew --hosts`", own.client));
    }
    Ok(doubts)
}

/// Fails if the master could not listen. A port that is in use may be its own.
pub(crate) fn check_ports(settings: &ServerSettings) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    for address in [&settings.listen_peer, &settings.listen_client].into_iter().chain(&settings.listen_probes)
    {
        if !seen.insert(address) && !address.ends_with(":0") {
            return Err(Failure::refused(format!(
                "{address} is named twice: peers, clients and probes each need a port of their own"
            )));
        }

        if let Err(error) = TcpListener::bind(address)
            && error.kind() != ErrorKind::AddrInUse
        {
            return Err(Failure::refused(format!("cannot listen at {address}: {error}"))
                .with_next("use an address of this machine in `members`, or in [listen]"));
        }
    }
    Ok(())
}

/// Fails if a data directory could not be there.
pub(crate) fn check_directory(path: &Path) -> Result<(), Failure> {
    match path.ancestors().find(|above| above.exists()) {
        Some(found) if !found.is_dir() => {
            Err(Failure::refused(format!("data_dir: {} is not a directory", found.display())))
        }
        Some(_) | None => Ok(()),
    }
}

/// Fails if these are the files of another master, or do not say whose they are.
pub(crate) fn check_owner(files: &dyn Disk, node: NodeId) -> Result<(), Failure> {
    match Identity::load(files) {
        Ok(Some(own)) if own.node != node => Err(Failure::refused(format!(
            "node is {node}, but {} is the data directory of node {}",
            files.location(),
            own.node
        ))),
        // Whoever checks may have no right to read them, or they are yet to be made.
        Ok(_) | Err(OpenError::Disk(_)) => Ok(()),
        Err(damaged) => Err(Failure::refused(damaged.to_string())),
    }
}
