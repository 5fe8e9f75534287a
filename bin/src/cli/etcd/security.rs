//! etcd's flags for TLS and tokens, as <https://etcd.io/docs/v3.6/op-guide/security/> describes them. Each URL has TLS by its scheme.

use super::{auto_tls, flags::Given, list, urls::has_tls};
use crate::{
    config::{
        tls::{DOMAIN, tokens},
        values::{one_of, parse_bool, parse_number},
    },
    failure::Failure,
};
use quorate_net::{
    server::Security,
    tls::{Acceptor, ClientAuth, Tls, TlsFiles, TlsOptions, Versions},
};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The flags whose URLs share the certificate for clients.
const CLIENT_URLS: [&str; 3] = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];

fn any_has_tls(given: &Given, flags: &[&str]) -> bool {
    flags.iter().any(|urls| has_tls(given.text(urls)))
}

/// The files that these settings name: the authorities, the certificate, its key, and the revoked certificates.
fn files(given: &Given, names: [&str; 4]) -> TlsFiles {
    let [ca, cert, key, crl] =
        names.map(|name| Some(given.text(name)).filter(|it| !it.is_empty()).map(PathBuf::from));
    TlsFiles { ca, cert, key, crl }
}

/// The authorities that the system trusts, where Go looks for them.
fn system_authorities() -> Option<PathBuf> {
    const BUNDLES: [&str; 4] = [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem",
        "/etc/ssl/cert.pem",
    ];

    let named = std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty());
    named.map(PathBuf::from).or_else(|| BUNDLES.into_iter().map(PathBuf::from).find(|path| path.exists()))
}

/// What the peer port demands of its callers. As in etcd, that is nothing unless a flag asks for a certificate.
fn demand_of_peers(given: &Given) -> Result<ClientAuth, Failure> {
    let checks =
        given.parse("peer-client-cert-auth", parse_bool)? || !given.text("peer-trusted-ca-file").is_empty();
    Ok(allowed_names(given, "peer")?.unwrap_or(if checks {
        ClientAuth::Certificate
    } else {
        ClientAuth::Nothing
    }))
}

/// Whether the flags with this prefix, none or `peer-`, ask for a self-signed certificate. As in etcd, given files win.
pub(super) fn is_automatic(given: &Given, prefix: &str) -> Result<bool, Failure> {
    let has_files =
        ["cert-file", "key-file"].iter().any(|name| !given.text(&format!("{prefix}{name}")).is_empty());
    Ok(given.parse(&format!("{prefix}auto-tls"), parse_bool)? && !has_files)
}

/// The versions and the ciphers that the flags ask for.
fn options(given: &Given) -> Result<TlsOptions, Failure> {
    let is_13 =
        |flag| given.parse(flag, |text| one_of(text, "version", &[("TLS1.2", false), ("TLS1.3", true)]));
    let mut options = TlsOptions::default();
    options.revokes_by_serial = true;
    options.matches_names_as_go = true;
    options.versions = match (is_13("tls-min-version")?, is_13("tls-max-version")?) {
        (false, true) => Versions::All,
        (false, false) => Versions::Tls12,
        (true, true) => Versions::Tls13,
        (true, false) => {
            return Err(Failure::usage("--tls-min-version is TLS1.3: --tls-max-version cannot be TLS1.2"));
        }
    };

    // Go also knows the ciphers with ChaCha20 without their hash.
    let known = Vec::from_iter(TlsOptions::known_ciphers());
    let find = |name: &str| known.iter().find(|it| **it == name || **it == format!("{name}_SHA256"));
    let asked = Vec::from_iter(list(given.text("cipher-suites")));
    let offered = Vec::from_iter(asked.iter().filter_map(|name| find(name)).map(|it| (*it).to_owned()));
    if !asked.is_empty() && offered.is_empty() && options.versions == Versions::Tls12 {
        return Err(Failure::usage(format!(
            "--cipher-suites contains no supported cipher suite: use {}",
            known.join(", ")
        )));
    }

    let is_of_tls13 = |name: &str| name.starts_with("TLS_AES_") || name.starts_with("TLS_CHACHA20_");
    let missing =
        Vec::from_iter(asked.iter().copied().filter(|name| find(name).is_none() && !is_of_tls13(name)));
    if !missing.is_empty() {
        tracing::warn!(
            "cipher-suites: only those with ECDHE and GCM or ChaCha20 are offered, so not {}",
            missing.join(", ")
        );
    }

    options.ciphers = (!asked.is_empty()).then_some(offered);
    Ok(options)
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
pub(super) fn read(given: &Given, directory: &Path) -> Result<(Security, Option<Acceptor>), Failure> {
    let mut security = Security::default();
    let mut clients = None;

    let ttl =
        Duration::from_secs(given.parse("auth-token-ttl", |text| parse_number(text, 1, u32::MAX.into()))?);
    security.tokens = given.parse("auth-token", |text| tokens(text, ttl))?;
    security.open_metrics = true;

    let options = options(given)?;
    let needs = |flags| move |error| Failure::from(error).with_next(format!("give {flags}"));
    if any_has_tls(given, &CLIENT_URLS) && is_automatic(given, "")? {
        clients = Some(auto_tls::load(given, directory, "client", &options)?.acceptor(ClientAuth::Nothing)?);
    } else if any_has_tls(given, &CLIENT_URLS) {
        let named = files(given, ["trusted-ca-file", "cert-file", "key-file", "client-crl-file"]);
        let tls = Tls::load_with(named, options.clone())?;

        // As in etcd, authorities alone make a certificate necessary, but only `client-cert-auth` makes its name a login.
        let logs_in = given.parse("client-cert-auth", parse_bool)?;
        let checks = logs_in || !given.text("trusted-ca-file").is_empty();
        let tls = if logs_in { tls } else { tls.without_logins() };
        if checks && !logs_in {
            tracing::info!("client-cert-auth is off: a client needs a certificate, but that logs no user in");
        }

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

    if peers_have_tls && is_automatic(given, "peer-")? {
        let mut options = options;
        options.trusts_any_server = true;

        let tls = auto_tls::load(given, directory, "peer", &options)?;
        security.peers = Some(tls.acceptor(ClientAuth::Nothing)?);
        security.to_peers = Some(tls.connector(None)?);
    } else if peers_have_tls {
        let mut options = options;
        options.checks_client_address = !given.parse("peer-skip-client-san-verification", parse_bool)?;
        options.server_common_names = list(given.text("peer-cert-allowed-cn")).map(str::to_owned).collect();
        options.server_hosts = list(given.text("peer-cert-allowed-hostname")).map(str::to_owned).collect();

        let load = |cert, key| {
            let named = files(given, ["peer-trusted-ca-file", cert, key, "peer-crl-file"]);
            Tls::load_with(TlsFiles { ca: named.ca.or_else(system_authorities), ..named }, options.clone())
        };
        let tls = load("peer-cert-file", "peer-key-file")?;
        let client_auth = demand_of_peers(given)?;
        security.peers = Some(
            tls.acceptor(client_auth)
                .map_err(needs("--peer-cert-file, --peer-key-file and --peer-trusted-ca-file"))?,
        );

        let outgoing = if given.text("peer-client-cert-file").is_empty() {
            tls
        } else {
            load("peer-client-cert-file", "peer-client-key-file")?
        };
        security.to_peers = Some(outgoing.connector(None)?);
    }

    Ok((security, clients))
}

/// Warnings for the log about flags that protect less than they seem to.
pub(super) fn warnings(given: &Given) -> Vec<String> {
    let mut warnings = Vec::new();

    for (side, urls) in [("", &CLIENT_URLS[..]), ("peer-", &["listen-peer-urls"])] {
        let flags = ["cert-file", "trusted-ca-file", "client-cert-auth", "auto-tls"]
            .map(|name| format!("{side}{name}"));
        let is_set =
            |flag: &&String| !given.text(flag).is_empty() && parse_bool(given.text(flag)) != Ok(false);
        if let Some(flag) = flags.iter().find(is_set).filter(|_| !any_has_tls(given, urls)) {
            warnings
                .push(format!("{flag} has no effect, because {} has no TLS: write https:// there", urls[0]));
        } else if is_automatic(given, side) == Ok(true) {
            warnings.push(format!(
                "{side}auto-tls encrypts, but checks no certificate, whatever other flags say: anybody can connect at {}",
                urls[0]
            ));
        }
    }

    if has_tls(given.text("listen-peer-urls"))
        && is_automatic(given, "peer-") == Ok(false)
        && demand_of_peers(given) == Ok(ClientAuth::Nothing)
    {
        warnings.push(
            "peers need no certificate, so anybody can act as a member: set --peer-trusted-ca-file"
                .to_owned(),
        );
    }

    let [clients, peers] =
        ["trusted-ca-file", "peer-trusted-ca-file"].map(|name| std::fs::read(given.text(name)).ok());
    if peers.is_some() && clients == peers && allowed_names(given, "peer") == Ok(None) {
        warnings.push(
            "clients and peers share a CA, so any client's certificate lets it act as a member: set --peer-cert-allowed-cn"
                .to_owned(),
        );
    }
    warnings
}
