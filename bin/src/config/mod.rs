//! Configuration from a TOML file, environment variables and flags; each overrides the one before.

pub(crate) mod agent;
pub(crate) mod backups;
pub(crate) mod credentials;
pub(crate) mod document;
pub(crate) mod encoding;
pub(crate) mod environment;
pub(crate) mod file;
pub(crate) mod host;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod known;
pub(crate) mod layer;
pub(crate) mod logs;
pub(crate) mod metastore;
mod moved_modules;
pub(crate) mod packaged;
mod paths;
pub(crate) mod pod;
pub(crate) mod reachable;
pub(crate) mod reader;
pub(crate) mod server;
pub(crate) mod small_files;
mod task_users;
pub(crate) mod tls;
pub(crate) mod values;
pub(crate) mod worker;

use crate::failure::Failure;
use keys::Role;
use layer::Layer;
use std::path::{Path, PathBuf};

/// Names the file if there is no flag.
const FILE_VARIABLE: &str = "QUORATE_CONFIG";

/// Merges all given settings of a role.
///
/// # Errors
/// Wrong use: the file or a variable is wrong.
pub(crate) fn gather<R: Role>(file: Option<&Path>, flags: Layer) -> Result<Layer, Failure> {
    let named = std::env::var_os(FILE_VARIABLE).map(PathBuf::from);
    let layer = match file.or(named.as_deref()) {
        Some(path) => file::read(path, R::KEYS, R::COMMAND)?,
        None => Layer::default(),
    };

    let environment = environment::read(std::env::vars_os(), R::KEYS)?;
    let mut layer = layer.under(environment).under(flags);

    paths::check(&mut layer, R::KEYS)?;
    Ok(layer)
}

/// Refuses addresses that others can reach, if there is no TLS.
///
/// # Errors
/// Wrong use, unless `insecure` is set or the address is a loopback one.
pub(crate) fn check_loopback(
    layer: &Layer,
    name: &str,
    address: &str,
    insecure: bool,
) -> Result<(), Failure> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let loopback = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if loopback || insecure || tls::TlsSettings::resolve(layer)?.is_some() {
        return Ok(());
    }

    let blame = layer.blame(name);
    Err(Failure::usage(format!(
        "{blame}{name} is {address}, which is not a loopback address: there is no TLS, so anyone who reaches \
         the address controls the cluster"
    ))
    .with_next("set up TLS (`quorate certs --help`), listen on 127.0.0.1, or pass --insecure on a network that you trust"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Kind;

    #[test]
    fn only_loopback_is_taken_unless_insecure() {
        let check =
            |address: &str, insecure| check_loopback(&Layer::default(), "listen.client", address, insecure);
        for address in ["127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "localhost:1"] {
            assert_eq!(check(address, false), Ok(()), "{address}");
        }
        for address in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "host.example:1"] {
            let failure = check(address, false).unwrap_err();
            assert_eq!(failure.kind, Kind::Usage);
            assert!(failure.message.contains(address) && failure.next.unwrap().contains("--insecure"));
            assert_eq!(check(address, true), Ok(()), "{address}");
        }
    }
}
