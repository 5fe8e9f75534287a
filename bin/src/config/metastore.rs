//! The settings of external mode, in which a master keeps its log and its snapshots in an etcd.

use super::{
    credentials::{connector, password},
    identity::node,
    keys::{Key, key},
    layer::Layer,
    values::{parse_endpoints, parse_period},
};
use crate::{failure::Failure, process};
use quorate_core::election::TTL_SECONDS;
use quorate_net::metastore::{EtcdAccess, MetastoreConfig};
use std::path::PathBuf;

const PREFIX: &str = "/quorate";
/// The default of `metastore_ttl`, in seconds.
const TTL: u32 = 10;

#[rustfmt::skip]
pub(super) const KEYS: [Key; 6] = [
    key("metastore", "metastore", "QUORATE_METASTORE", "URL", "Store the log and snapshots in an external etcd cluster, called the metastore, instead of in `data_dir`. The format is etcd://HOST:PORT,HOST:PORT/PREFIX. The default prefix is /quorate"),
    key("metastore_ttl", "metastore-ttl", "QUORATE_METASTORE_TTL", "DURATION", "Time to live of the master's lease in the metastore (the external etcd cluster). The master stops if etcd is unreachable for about this long, and a standby master can take over when the lease expires [default: 10s]"),
    key("metastore_ca", "metastore-ca", "QUORATE_METASTORE_CA", "FILE", "Connect to the metastore over TLS, and verify it with the CA certificates in this file"),
    key("metastore_cert", "metastore-cert", "QUORATE_METASTORE_CERT", "FILE", "Client certificate to present to the metastore"),
    key("metastore_key", "metastore-key", "QUORATE_METASTORE_KEY", "FILE", "Private key for `metastore_cert`"),
    key("metastore_user", "metastore-user", "QUORATE_METASTORE_USER", "NAME", "Authenticate to the metastore as this user, with the password in QUORATE_METASTORE_PASSWORD"),
];

/// Parses `etcd://HOST:PORT,HOST:PORT/PREFIX` into the endpoints and the prefix.
pub(super) fn parse_url(text: &str) -> Result<(Vec<String>, String), String> {
    if text.contains('@') {
        return Err(
            "the URL must not contain credentials: set metastore_user, and put the password in QUORATE_METASTORE_PASSWORD"
                .to_owned(),
        );
    }

    let rest = text.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("etcd"));
    let (_, rest) = rest.ok_or_else(|| {
        format!("`{text}` is not a metastore URL: use the form etcd://10.0.0.1:2379,10.0.0.2:2379/quorate")
    })?;

    let (endpoints, prefix) =
        rest.trim_end_matches('/').split_once('/').unwrap_or((rest.trim_end_matches('/'), &PREFIX[1..]));
    Ok((parse_endpoints(endpoints)?, format!("/{prefix}")))
}

/// Parses a duration into whole seconds, rounded up.
fn parse_ttl(text: &str) -> Result<u32, String> {
    let seconds = u32::try_from(parse_period(text)?.as_millis().div_ceil(1_000)).ok();
    seconds
        .filter(|it| TTL_SECONDS.contains(it))
        .ok_or_else(|| format!("`{text}` is too long: it must be {}s at most", TTL_SECONDS.end()))
}

/// Reads the settings of external mode. `None`: the master has a data directory.
///
/// # Errors
/// Wrong use: a setting is invalid, or a file that it names is.
pub(crate) fn resolve(layer: &Layer) -> Result<Option<MetastoreConfig>, Failure> {
    let given = |name| layer.get(name).map(|it| it.text.clone()).filter(|text| !text.is_empty());
    if given("metastore").is_none() {
        let stray = KEYS.iter().find(|key| given(key.name).is_some());
        let lacks = |key: &Key| {
            Failure::usage(format!("{}{} is set, and metastore is not", layer.blame(key.name), key.name))
        };
        return stray.map_or(Ok(None), |key| Err(lacks(key)));
    }

    if let Some(other) = ["data_dir", "kubernetes.pod"].into_iter().find(|name| given(name).is_some()) {
        return Err(Failure::usage(format!(
            "{}{other} applies only to a master with a data directory, but metastore is set",
            layer.blame(other)
        ))
        .with_next("remove one of the two settings"));
    }

    let (endpoints, prefix) = layer.read("metastore", Default::default(), parse_url)?;
    let tls = connector(
        ["metastore_ca", "metastore_cert", "metastore_key"].map(|name| given(name).map(PathBuf::from)),
    )?;
    let login = |user: String| password(&user, "QUORATE_METASTORE_PASSWORD").map(|password| (user, password));
    let access = EtcdAccess { endpoints, tls, login: given("metastore_user").map(login).transpose()? };

    let ttl = layer.read("metastore_ttl", TTL, parse_ttl)?;
    Ok(Some(MetastoreConfig { access, prefix, node: node(layer)?, process: process::host_and_id(), ttl }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_endpoints_and_a_prefix_or_says_what_is_wrong() {
        for (text, count, prefix) in [
            ("etcd://a:1", 1, "/quorate"),
            ("ETCD://a:1,b:2/", 2, "/quorate"),
            ("etcd://[::1]:1/x/y/", 1, "/x/y"),
        ] {
            assert_eq!(
                parse_url(text).map(|(endpoints, prefix)| (endpoints.len(), prefix)),
                Ok((count, prefix.to_owned()))
            );
        }
        for (text, words) in [
            ("a:1", "the form etcd://"),
            ("http://a:1", "the form etcd://"),
            ("etcd://a", "port"),
            ("etcd://u:secret@a:1", "credentials"),
        ] {
            let said = parse_url(text).unwrap_err();
            assert!(said.contains(words) && !said.contains("secret"), "{said}");
        }
    }
}
