//! Whether a master or an executor could start with these settings, and others could use it.

use super::{
    agent::AgentSettings,
    layer::Layer,
    packaged::{self, Packaged},
    server::ServerSettings,
    tls::TlsSettings,
    values::names_no_machine,
};
use crate::failure::Failure;
use quorate_core::types::NodeId;
use quorate_net::{
    agent::{Account, check_data_directory},
    storage::{Disk, Identity, OpenError},
};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use std::{
    collections::BTreeSet,
    fs,
    io::ErrorKind,
    net::{SocketAddr, TcpListener, ToSocketAddrs as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::{Command, Stdio},
};

/// With this drop-in, an executor has a capability that lets it read every file.
const TASK_USERS_DROP_IN: &str = "/etc/systemd/system/quorate-agent.service.d/task-users.conf";

/// What keeps other machines from using this master, although it runs.
pub(crate) fn doubts(layer: &Layer, settings: &ServerSettings) -> Result<Vec<String>, Failure> {
    let own = &settings.members[&settings.node];
    let mut doubts = Vec::new();

    for (port, address) in [("peer", &own.peer), ("client", &own.client)] {
        if names_no_machine(address) {
            doubts.push(format!("members has the wildcard address {address}: use the address that others connect to, and set the wildcard address in listen.{port}"));
        }
    }

    // Debian maps a machine's own name to 127.0.1.1.
    for (port, address) in [("peer", &settings.listen_peer), ("client", &settings.listen_client)] {
        let is_name = address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:");
        if is_name && is_loopback(address) && !settings.members.values().all(|it| is_loopback(&it.peer)) {
            doubts.push(format!("{address} is a loopback address on this machine, so other machines cannot connect to it: correct /etc/hosts, or set listen.{port}"));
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

fn is_loopback(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut all| all.all(|it| it.ip().is_loopback()))
}

/// Fails if the executor could not use its directory, its address or its certificates.
pub(crate) fn check_executor(layer: &Layer, settings: &AgentSettings) -> Result<(), Failure> {
    check_directory("data_dir", &settings.data_dir)?;
    if settings.data_dir.exists() {
        check_data_directory(&settings.data_dir)?;
    }

    check_port(&settings.listen, "use an address of this machine in `listen`")?;
    if Path::new(TASK_USERS_DROP_IN).exists() {
        return Ok(());
    }
    check_service_user(layer, &settings.data_dir, packaged::EXECUTOR)
}

/// Fails if root runs the check for a systemd service whose own user cannot read its TLS files.
pub(crate) fn check_service_user(layer: &Layer, data_dir: &Path, service: Packaged) -> Result<(), Failure> {
    /// The exit code of a failed test. `runuser` has other codes for its own failures.
    const UNREADABLE: i32 = 9;

    let is_for_service = rustix::process::geteuid().is_root()
        && data_dir == service.data_dir()
        && Account::find(service.user)
            .is_ok_and(|it| fs::metadata(data_dir).map_or(true, |found| found.uid() == it.user));
    let Some(tls) = TlsSettings::resolve(layer)?.filter(|_| is_for_service) else { return Ok(()) };

    // Only the system knows the user's groups and the files' ACLs.
    let is_unreadable = |path: &&std::path::PathBuf| {
        let mut test = Command::new("runuser");
        test.args(["-u", service.user, "--", "sh", "-c", &format!("test -r \"$0\" || exit {UNREADABLE}")])
            .arg(path);
        test.stderr(Stdio::null()).status().is_ok_and(|status| status.code() == Some(UNREADABLE))
    };
    match tls.paths().find(is_unreadable) {
        Some(path) => Err(Failure::refused(format!(
            "the service's user, {}, cannot read {}",
            service.user,
            path.display()
        ))
        .with_next(format!("give the file to the group {}, with the mode 0640", service.user))),
        None => Ok(()),
    }
}

fn check_port(address: &str, next: &str) -> Result<(), Failure> {
    match TcpListener::bind(address) {
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            Err(Failure::refused(format!("cannot listen at {address}: {error}")).with_next(next))
        }
        _ => Ok(()),
    }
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

        check_port(address, "use an address of this machine in `members`, or in [listen]")?;
    }
    Ok(())
}

/// Fails if this user could not create or write the directory that a setting names.
pub(crate) fn check_directory(setting: &str, path: &Path) -> Result<(), Failure> {
    let path = std::path::absolute(path)?;
    let Some(found) = path.ancestors().find(|above| above.exists()) else { return Ok(()) };
    if !found.is_dir() {
        return Err(Failure::refused(format!("{setting}: {} is not a directory", found.display())));
    }

    let is_made_by_systemd = found == Path::new(packaged::STATE_DIRECTORY)
        && path
            .strip_prefix(found)
            .is_ok_and(|rest| rest.to_string_lossy().starts_with(packaged::MASTER.user));
    match accessat(CWD, found, Access::WRITE_OK | Access::EXEC_OK, AtFlags::EACCESS) {
        Err(error) if !is_made_by_systemd => {
            Err(Failure::refused(format!("{setting}: {} cannot be written: {error}", found.display()))
                .with_next("run the check as the user of the process, or give that user the directory"))
        }
        _ => Ok(()),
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
