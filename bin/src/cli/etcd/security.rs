//! etcd's flags for TLS and tokens, as <https://etcd.io/docs/v3.6/op-guide/security/> describes them. Each URL has TLS by its scheme.

use super::{flags::Given, list};
use crate::{
    config::{
        tls::{DOMAIN, tokens},
        values::{parse_bool, parse_number},
    },
    failure::Failure,
};
use quorate_net::{
    server::Security,
    tls::{Acceptor, ClientAuth, Tls, TlsFiles},
};
use std::{path::PathBuf, time::Duration};

/// The flags whose URLs share the certificate for clients.
const CLIENT_URLS: [&str; 3] = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];

fn any_has_tls(given: &Given, flags: &[&str]) -> bool {
    flags.iter().any(|urls| has_tls(given.text(urls)))
}

pub(super) fn has_tls(url: &str) -> bool {
    url.to_ascii_lowercase().contains("https://")
}

/// Loads the files that these settings name: the authorities, the certificate, its key, and the revoked certificates.
fn load(given: &Given, names: [&str; 4]) -> Result<Tls, Failure> {
    let [ca, cert, key, crl] =
        names.map(|name| Some(given.text(name)).filter(|it| !it.is_empty()).map(PathBuf::from));
    Ok(Tls::load(TlsFiles { ca, cert, key, crl })?)
}

/// The names that certificates of a `side` (`client` or `peer`) must have. `None` if the flags ask for none.
fn allowed_names(given: &Given, side: &str) -> Result<Option<ClientAuth>, Failure> {
    let names = |kind| {
        list(given.text(&format!("{side}-cert-allowed-{kind}"))).map(str::to_owned).collect::<Vec<_>>()
    };
    match (names("cn"), names("hostname")) {
        (common, hosts) if hosts.is_empty() => {
            Ok((!common.is_empty()).then_some(ClientAuth::CommonName(common)))
        }
        (common, hosts) if common.is_empty() => Ok(Some(ClientAuth::Host(hosts))),
        _ => Err(Failure::usage(format!(
            "--{side}-cert-allowed-cn and --{side}-cert-allowed-hostname are both given: choose one"
        ))),
    }
}

/// Reads the TLS and token settings. Also returns the acceptor for the client URLs with `https`, if there are any.
pub(super) fn read(given: &Given) -> Result<(Security, Option<Acceptor>), Failure> {
    let mut security = Security::default();
    let mut clients = None;

    let ttl =
        Duration::from_secs(given.parse("auth-token-ttl", |text| parse_number(text, 1, u32::MAX.into()))?);
    security.tokens = given.parse("auth-token", |text| tokens(text, ttl))?;
    security.open_metrics = true;

    let needs = |flags| move |error| Failure::from(error).with_next(format!("give {flags}"));
    if any_has_tls(given, &CLIENT_URLS) {
        let tls = load(given, ["trusted-ca-file", "cert-file", "key-file", "client-crl-file"])?;
        let checks =
            given.parse("client-cert-auth", parse_bool)? || !given.text("trusted-ca-file").is_empty();
        let client_auth = allowed_names(given, "client")?.unwrap_or(if checks {
            ClientAuth::Certificate
        } else {
            ClientAuth::Nothing
        });
        clients =
            Some(tls.acceptor(client_auth).map_err(needs("--cert-file, --key-file and --trusted-ca-file"))?);
        security.to_executors = tls.connector(Some(format!("executor.{DOMAIN}"))).ok();
    }

    let peers_have_tls = has_tls(given.text("listen-peer-urls"));
    for flag in ["listen-peer-urls", "initial-cluster"] {
        if let Some(other) = list(given.text(flag)).find(|url| has_tls(url) != peers_have_tls) {
            return Err(Failure::usage(format!(
                "--{flag} has `{other}`: all peer URLs must have the scheme of --listen-peer-urls"
            )));
        }
    }

    if peers_have_tls {
        let files = |cert, key| load(given, ["peer-trusted-ca-file", cert, key, "peer-crl-file"]);
        let tls = files("peer-cert-file", "peer-key-file")?;
        let client_auth = allowed_names(given, "peer")?.unwrap_or(ClientAuth::Certificate);
        security.peers = Some(
            tls.acceptor(client_auth)
                .map_err(needs("--peer-cert-file, --peer-key-file and --peer-trusted-ca-file"))?,
        );

        let outgoing = if given.text("peer-client-cert-file").is_empty() {
            tls
        } else {
            files("peer-client-cert-file", "peer-client-key-file")?
        };
        security.to_peers = Some(outgoing.connector(None)?);
    }

    Ok((security, clients))
}

/// Warnings for the log about flags that protect less than they seem to.
pub(super) fn warnings(given: &Given) -> Vec<String> {
    let mut warnings = Vec::new();

    for (side, urls) in [("", &CLIENT_URLS[..]), ("peer-", &["listen-peer-urls"])] {
        let flags = ["cert-file", "trusted-ca-file", "client-cert-auth"].map(|name| format!("{side}{name}"));
        let is_set =
            |flag: &&String| !given.text(flag).is_empty() && parse_bool(given.text(flag)) != Ok(false);
        if let Some(flag) = flags.iter().find(is_set).filter(|_| !any_has_tls(given, urls)) {
            warnings
                .push(format!("{flag} has no effect, because {} has no TLS: write https:// there", urls[0]));
        }
    }

    let [clients, peers] =
        ["trusted-ca-file", "peer-trusted-ca-file"].map(|name| std::fs::read(given.text(name)).ok());
    if peers.is_some() && clients == peers && allowed_names(given, "peer") == Ok(None) {
        warnings.push(
            "clients and peers have one authority, so any client's certificate lets it act as a member: set --peer-cert-allowed-cn"
                .to_owned(),
        );
    }
    warnings
}
