//! The settings of TLS and of tokens.
//!
//! One authority may sign the certificates of masters, executors and users. A DNS name in each certificate says whose it is, so
//! that neither a user nor an executor can pose as a master.

use super::{keys::Key, layer::Layer, values::parse_duration};
use crate::failure::Failure;
use quorate_maintenance::credentials::CredentialsDirectory;
use quorate_net::{
    Credentials,
    server::Security,
    tls::{Acceptor, ClientAuth, Tls, TlsError, TlsFiles, TlsOptions},
    tokens::Tokens,
};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

pub(crate) const DOMAIN: &str = "quorate";

#[rustfmt::skip]
pub(super) const KEYS: [Key; 6] = [
    Key { name: "tls.ca", flag: "tls-ca", variable: "QUORATE_TLS_CA", value: "FILE", help: "File of trusted CA certificates. Set it together with `tls.cert` and `tls.key` to enable TLS" },
    Key { name: "tls.cert", flag: "tls-cert", variable: "QUORATE_TLS_CERT", value: "FILE", help: "Certificate of this process. All TLS files are reloaded when they change" },
    Key { name: "tls.key", flag: "tls-key", variable: "QUORATE_TLS_KEY", value: "FILE", help: "Private key for `tls.cert`" },
    Key { name: "tls.crl", flag: "tls-crl", variable: "QUORATE_TLS_CRL", value: "FILE", help: "File of certificate revocation lists (CRLs) [default: none]" },
    Key { name: "tls.domain", flag: "tls-domain", variable: "QUORATE_TLS_DOMAIN", value: "NAME", help: "Domain that identifies the cluster's certificates. A master's certificate must contain the DNS name master.NAME, and an executor's certificate must contain executor.NAME [default: quorate]" },
    Key { name: "tls.directory", flag: "tls-directory", variable: "QUORATE_TLS_DIRECTORY", value: "DIRECTORY", help: "Credentials from `quorate init` or `quorate join`, which this process renews automatically. Use it instead of `tls.ca`, `tls.cert` and `tls.key`" },
];

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Self {
        failure(&error, error.to_string())
    }
}

/// A TLS error counts as wrong use unless it passes by itself, because the systemd units restart a process after every exit
/// code but that of wrong use.
fn failure(error: &TlsError, message: String) -> Failure {
    if error.passes() { Failure::refused(message) } else { Failure::usage(message) }
}

/// The directory of credentials that renew themselves, if the settings name one.
///
/// # Errors
/// Wrong use: it is not such a directory, or the settings also name other certificates.
pub(crate) fn directory(layer: &Layer) -> Result<Option<CredentialsDirectory>, Failure> {
    let is_set = |name: &&str| layer.get(name).is_some_and(|it| !it.text.is_empty());
    if !is_set(&"tls.directory") {
        return Ok(None);
    }

    if let Some(other) = ["tls.ca", "tls.cert", "tls.key", "tls.domain"].into_iter().find(is_set) {
        return Err(Failure::usage(format!("{}{other} and tls.directory are both set", layer.blame(other)))
            .with_next("remove one of the two settings"));
    }
    layer.read("tls.directory", None, |path| {
        CredentialsDirectory::open(path).map(Some).map_err(|it| it.to_string())
    })
}

/// The files of a master or an executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    files: TlsFiles,
    domain: String,
}

impl TlsSettings {
    /// The settings for these files, in the default domain.
    pub(crate) fn of(files: TlsFiles) -> Self {
        Self { files, domain: DOMAIN.to_owned() }
    }

    /// Reads the TLS settings. `None`: the process runs without TLS.
    pub(super) fn resolve(layer: &Layer) -> Result<Option<Self>, Failure> {
        let given =
            KEYS.map(|key| layer.get(key.name).map(|it| it.text.clone()).filter(|text| !text.is_empty()));

        if let Some(directory) = directory(layer)? {
            let files = TlsFiles { crl: given[3].clone().map(PathBuf::from), ..directory.tls_files() };
            return Ok(Some(Self::of(files)));
        }

        // Any of the four files turns TLS on, and the first three are then required.
        let Some(first) = given[..4].iter().position(Option::is_some) else { return Ok(None) };
        if let Some(missing) = given[..3].iter().position(Option::is_none) {
            let first = KEYS[first].name;
            let missing = KEYS[missing].name;
            return Err(Failure::usage(format!(
                "{}{first} is given, and {missing} is missing",
                layer.blame(first)
            ))
            .with_next(
                "TLS needs tls.ca, tls.cert and tls.key; `quorate certs create` generates these files",
            ));
        }

        let [files @ .., domain, _] = given;
        let [ca, cert, key, crl] = files.map(|file| file.map(PathBuf::from));
        Ok(Some(Self {
            files: TlsFiles { ca, cert, key, crl },
            domain: domain.unwrap_or_else(|| DOMAIN.to_owned()),
        }))
    }

    /// Loads the files, and checks that the certificate is one for `kind`: `master` or `executor`. Also returns the DNS name that
    /// certificates of masters have.
    fn load(&self, kind: &str) -> Result<(Tls, String), Failure> {
        // When a master fails, all executors must connect to another one before their leases expire.
        let mut options = TlsOptions::default();
        options.omits_p384_key_exchange = kind == "executor";
        let tls = Tls::load_with(self.files.clone(), options)?;
        let name = format!("{kind}.{}", self.domain);

        // An executor that cannot serve still runs tasks, which it learns of by its heartbeats.
        let as_server =
            tls.check_own_as_server(&name).or_else(|why| if kind == "master" { Err(why) } else { Ok(()) });
        tls.check_own(&name).and(as_server).map_err(|why| {
            let message =
                format!("tls.cert is {}: {why}", self.files.cert.clone().unwrap_or_default().display());
            failure(&why, message).with_next(format!(
                "use one from `quorate certs issue --for {kind}`, and its ca.pem as tls.ca"
            ))
        })?;

        Ok((tls, format!("master.{}", self.domain)))
    }

    /// The paths of all files.
    pub(super) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let TlsFiles { ca, cert, key, crl } = &self.files;
        [ca, cert, key, crl].into_iter().flatten()
    }

    /// Whether a client that calls this host accepts the certificate.
    pub(super) fn serves(&self, host: &str) -> Result<bool, Failure> {
        Ok(Tls::load(self.files.clone())?.check_own_as_server(host).is_ok())
    }

    /// The acceptors and connectors of a master. `clients` says how a client must prove who it is.
    pub(super) fn of_master(&self, clients: ClientAuth) -> Result<Security, Failure> {
        let (tls, masters) = self.load("master")?;
        let mut security = Security::default();
        security.clients = Some(tls.acceptor(clients)?);
        security.peers = Some(tls.acceptor(ClientAuth::Host(vec![masters.clone()]))?);
        security.to_peers = Some(tls.connector(Some(masters))?);
        security.to_executors = Some(tls.connector(Some(format!("executor.{}", self.domain)))?);
        Ok(security)
    }

    /// The acceptor for an executor's port, and the credentials for its connections to masters.
    pub(crate) fn of_executor(&self) -> Result<(Acceptor, Credentials), Failure> {
        let (tls, masters) = self.load("executor")?;
        Ok((
            tls.acceptor(ClientAuth::Host(vec![masters.clone()]))?,
            Some(tls.connector(Some(masters))?).into(),
        ))
    }
}

/// Reads what etcd's `--auth-token` takes.
pub(crate) fn tokens(text: &str, ttl: Duration) -> Result<Tokens, String> {
    const FORM: &str = "write simple, or jwt,sign-method=RS256,priv-key=FILE,ttl=5m";
    let mut parts = text.split(',').map(str::trim);
    let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
    let mut options: BTreeMap<_, _> = parts.map(|part| part.split_once('=').unwrap_or((part, ""))).collect();
    let ttl = options.remove("ttl").map_or(Ok(ttl), parse_duration)?;

    let read = |file: &str| std::fs::read(file).map_err(|error| format!("{file} cannot be read: {error}"));
    match (kind.as_str(), ["sign-method", "priv-key", "pub-key"].map(|name| options.remove(name))) {
        ("simple", [None, None, None]) if options.is_empty() => Ok(Tokens::simple(ttl)),
        ("jwt", [Some(method), Some(private), public]) if options.is_empty() => {
            Tokens::jwt(ttl, method, &read(private)?, &public.map(read).transpose()?.unwrap_or_default())
        }
        _ => Err(format!("`{text}` is wrong: {FORM}")),
    }
}
