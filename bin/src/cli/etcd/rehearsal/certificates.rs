//! Checks a member's certificates as its peers will, and that of `etcdctl` as the member will. A start only loads them.

use super::{
    super::{flags::Given, member::Member, security::is_automatic},
    report,
};
use crate::{failure::Failure, output::time::utc};
use quorate_net::tls::{Acceptor, ClientAuth, Tls, TlsFiles};
use std::{env, path::PathBuf};

/// The certificate and the key that `etcdctl` would show.
pub(super) fn of_etcdctl() -> Option<[PathBuf; 2]> {
    Some([env::var_os("ETCDCTL_CERT")?.into(), env::var_os("ETCDCTL_KEY")?.into()])
}

/// The certificate and the key of the first of these prefixes of flags that has any.
pub(super) fn of_flags(given: &Given, prefixes: [&str; 2]) -> Option<[PathBuf; 2]> {
    let pairs =
        prefixes.map(|prefix| ["cert-file", "key-file"].map(|name| given.text(&format!("{prefix}{name}"))));
    pairs.into_iter().find(|[cert, _]| !cert.is_empty()).map(|pair| pair.map(PathBuf::from))
}

pub(super) fn check(given: &Given, member: &Member) -> Result<(), Failure> {
    let sides = [
        ("clients", "", &member.client_tls, of_etcdctl()),
        ("peers", "peer-", &member.security.peers, of_flags(given, ["peer-client-", "peer-"])),
    ];

    for (side, prefix, port, caller) in sides {
        let found = match port {
            None => "no TLS".to_owned(),
            Some(_) if is_automatic(given, prefix)? => "self-signed, and none is checked".to_owned(),
            Some(port) => format!(
                "valid until {}; {}",
                utc(port.tls.ends().cast_unsigned() * 1_000),
                admit(port, caller)?
            ),
        };
        report("certificates", &format!("for {side}, {found}"))?;
    }
    Ok(())
}

fn admit(port: &Acceptor, caller: Option<[PathBuf; 2]>) -> Result<String, Failure> {
    if port.demand == ClientAuth::Nothing {
        return Ok("they need none".to_owned());
    }
    let Some([cert, key]) = caller else {
        return Ok("to have one of theirs checked, set ETCDCTL_CERT and ETCDCTL_KEY".to_owned());
    };

    let name = cert.display().to_string();
    let caller = Tls::load(TlsFiles { cert: Some(cert), key: Some(key), ..TlsFiles::default() })?;
    port.tls
        .check_client(&caller)
        .map_err(|error| Failure::refused(format!("{name} would be refused: {error}")))?;
    Ok(format!("the chain of {name} is taken"))
}
