//! Reads certificates and keys as PEM (RFC 7468), and makes rustls' settings of them.

use super::{
    TlsError, TlsOptions, curves, names,
    normalized::Normalized,
    revoked::Revoked,
    verify::{AnyServer, Authorities, Verifier},
    words,
};
use crate::limits::TLS_FILE_BYTES;
use rustls::{
    ClientConfig, ServerConfig,
    client::{Resumption, danger::ServerCertVerifier},
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject},
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use std::{
    fmt::Display,
    io::Read as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Instant,
};
use x509_parser::{
    certificate::{Validity, X509Certificate},
    parse_x509_certificate,
    time::ASN1Time,
};

#[cfg(madsim)]
use crate::simulated::files::open;

#[cfg(not(madsim))]
fn open(path: &Path) -> std::io::Result<std::fs::File> {
    std::fs::File::open(path)
}

/// Where the certificates of a process are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The authorities whose certificates the process accepts.
    pub ca: Option<PathBuf>,
    /// The process's own certificate, followed by those of intermediate authorities.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`, not encrypted.
    pub key: Option<PathBuf>,
    /// Lists of revoked certificates.
    pub crl: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    path: PathBuf,
    bytes: Vec<u8>,
}

/// What the files of [`TlsFiles`] contained when they were read.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    ca: Option<File>,
    cert: Option<File>,
    key: Option<File>,
    crl: Option<File>,
}

impl TlsFiles {
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        let [ca, cert, key, crl] =
            [&self.ca, &self.cert, &self.key, &self.crl].map(|path| path.clone().map(File::read).transpose());
        Ok(Contents { ca: ca?, cert: cert?, key: key?, crl: crl? })
    }

    /// Returns `contents` with the list of revoked certificates read again.
    pub(super) fn with_present_list(&self, contents: Contents) -> Result<Contents, TlsError> {
        Ok(Contents { crl: self.crl.clone().map(File::read).transpose()?, ..contents })
    }
}

/// Whom a certificate is for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// The common name, which names the user.
    pub common_name: Option<String>,
    /// The DNS names and IP addresses.
    pub hosts: Vec<String>,
    /// Whether a server may show the certificate.
    pub serves: bool,
}

impl Subject {
    /// Reads the subject of the first certificate in a file.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate.
    pub fn of_file(path: &Path) -> Result<Self, TlsError> {
        let file = File::read(path.to_owned())?;
        let certificate = file.all("CERTIFICATE")?.swap_remove(0);
        let parsed = file.parse(&certificate)?;

        let serves = parsed
            .extended_key_usage()
            .is_ok_and(|uses| uses.is_none_or(|it| it.value.server_auth || it.value.any));
        Ok(Self { common_name: names::common_name(&certificate), hosts: names::hosts(&certificate), serves })
    }
}

impl File {
    fn read(path: PathBuf) -> Result<Self, TlsError> {
        let mut file = Self { path, bytes: Vec::new() };
        match open(&file.path).and_then(|open| open.take(TLS_FILE_BYTES).read_to_end(&mut file.bytes)) {
            Ok(length) if (length as u64) < TLS_FILE_BYTES => Ok(file),
            Ok(_) => Err(file.wrong(format_args!("has more than {TLS_FILE_BYTES} bytes"))),
            Err(error) => Err(file.wrong(format_args!("cannot be read: {error}"))),
        }
    }

    /// An error that names this file. `why` is the rest of the sentence.
    fn wrong(&self, why: impl Display) -> TlsError {
        TlsError::new(format!("{} {why}", self.path.display()))
    }

    /// Parses all PEM objects of one kind, and fails unless there is at least one.
    ///
    /// PEM is ASCII, so all else is dropped: the marks and zeros of other encodings, and what editors put around lines.
    fn all<T: PemObject>(&self, what: &str) -> Result<Vec<T>, TlsError> {
        let text: String =
            self.bytes.iter().filter(|byte| (1..128).contains(*byte)).map(|byte| char::from(*byte)).collect();
        let text = text.split(['\r', '\n']).map(str::trim).collect::<Vec<_>>().join("\n");

        match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(all) if !all.is_empty() => Ok(all),
            _ if text.contains("ENCRYPTED") => {
                Err(self.wrong("is encrypted: `openssl pkey` writes the key without a passphrase"))
            }
            Ok(_) => {
                Err(self
                    .wrong(format_args!("has no {what}: it must be PEM, with a line -----BEGIN {what}-----")))
            }
            // The parser's message is left out, because it may quote a key.
            Err(_) => {
                Err(self
                    .wrong("is cut off or damaged: each -----BEGIN line needs base64, and its -----END line"))
            }
        }
    }

    fn parse<'a>(&self, certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, TlsError> {
        let parsed = parse_x509_certificate(certificate);
        parsed
            .map(|(_, parsed)| parsed)
            .map_err(|_| self.wrong("has a damaged certificate, or something else under that heading"))
    }
}

/// The settings of a server, for both kinds of port.
#[derive(Debug)]
pub(super) struct ServerConfigs {
    /// For ports at which a client certificate is optional.
    pub(super) optional: Arc<ServerConfig>,
    /// For ports at which a client certificate is required.
    pub(super) required: Arc<ServerConfig>,
}

/// The settings that were made from one generation of the files.
#[derive(Debug)]
pub(super) struct Material {
    /// `None`: the process has no certificate of its own.
    pub(super) servers: Option<ServerConfigs>,
    /// The settings of a client, and its verifier of servers. `None`: there is nothing to check a server by.
    pub(super) client: Option<(Arc<ClientConfig>, Arc<dyn ServerCertVerifier>)>,
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
    /// The verifier of servers, if it matches names as Go does.
    pub(super) go_verifier: Option<Arc<Verifier>>,
    pub(super) own: Option<Arc<CertifiedKey>>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// When the first certificate expires that a handshake needs, in Unix seconds.
    pub(super) ends: i64,
    /// For how many seconds that certificate was issued.
    pub(super) lifetime: i64,
    /// When newer files replaced this generation.
    pub(super) replaced: OnceLock<Instant>,
}

/// Loads the process's own certificate with its key, and checks that it is valid now.
fn identity(cert: &File, key: &File) -> Result<Arc<CertifiedKey>, TlsError> {
    let chain: Vec<CertificateDer<'_>> = cert.all("CERTIFICATE")?;
    let Validity { not_before, not_after } = *cert.parse(&chain[0])?.validity();
    if not_after < ASN1Time::now() {
        return Err(cert.wrong(format_args!("has expired on {not_after}: renew it")));
    }
    if not_before > ASN1Time::now() {
        let path = cert.path.display();
        return Err(TlsError::too_early(format!(
            "{path} is valid only from {not_before} on: check this machine's clock"
        )));
    }

    let private: PrivateKeyDer<'_> = key.all("PRIVATE KEY")?.swap_remove(0);
    let private = curves::signing_key(private).ok_or_else(|| {
        key.wrong(
            "cannot be used: it must be RSA of 2048 to 4096 bits, ECDSA on P-256, P-384 or P-521, or Ed25519",
        )
    })?;

    let normalized = Normalized::of(&chain[0]).der.into_owned();
    CertifiedKey::new(vec![normalized], Arc::clone(&private)).keys_match().map_err(|error| match error {
        rustls::Error::InvalidCertificate(why) => cert.wrong(words::of_certificate(&why)),
        _ => key.wrong(format_args!("is not the key of {}", cert.path.display())),
    })?;
    Ok(Arc::new(CertifiedKey::new(chain, private)))
}

fn authorities(ca: &File) -> Result<Authorities, TlsError> {
    let certificates = ca.all("CERTIFICATE")?;
    for certificate in &certificates {
        ca.parse(certificate)?;
    }
    Authorities::new(certificates).map_err(|error| ca.wrong(format_args!("cannot be used: {error}")))
}

/// The validity of the certificate that expires first, among the process's own chain and the authority above that chain.
fn first_to_expire(cert: Option<&File>, ca: Option<&File>) -> Option<Validity> {
    let read = |file: Option<&File>| file.and_then(|it| it.all("CERTIFICATE").ok()).unwrap_or_default();
    let files: [Vec<CertificateDer<'_>>; 2] = [read(cert), read(ca)];
    let [chain, authorities] = files
        .each_ref()
        .map(|all| Vec::from_iter(all.iter().filter_map(|it| Some(parse_x509_certificate(it).ok()?.1))));

    // If no authority has issued the own chain, the authorities are for checking others, and the last to expire counts.
    let is_above = |it: &X509Certificate<'_>| chain.last().is_some_and(|last| last.issuer() == it.subject());
    let authority = authorities.iter().max_by_key(|it| (is_above(it), it.validity().not_after));
    chain.iter().chain(authority).map(|it| it.validity().clone()).min_by_key(|it| it.not_after)
}

fn revoked(crl: &File, options: &TlsOptions) -> Result<Revoked, TlsError> {
    /// The first byte of a file in DER. etcd takes the list in that format as well.
    const SEQUENCE: u8 = 0x30;
    let lists: Vec<CertificateRevocationListDer<'_>> = if crl.bytes.first() == Some(&SEQUENCE) {
        vec![crl.bytes.clone().into()]
    } else {
        crl.all("X509 CRL")?
    };

    let mut revoked = Revoked::new(options.revokes_by_serial);
    for list in lists {
        revoked
            .add(&list)
            .ok_or_else(|| crl.wrong("has a damaged list, or something else under that heading"))?;
    }
    Ok(revoked)
}

impl Material {
    pub(super) fn of(
        Contents { ca, cert, key, crl }: &Contents,
        options: &TlsOptions,
    ) -> Result<Self, TlsError> {
        let own = match (cert, key) {
            (Some(cert), Some(key)) => Some(identity(cert, key)?),
            (None, None) => None,
            (Some(one), None) | (None, Some(one)) => {
                return Err(one.wrong("is given alone: a certificate and its key go together"));
            }
        };
        let roots = ca.as_ref().map(authorities).transpose()?;
        let revoked = crl.as_ref().map(|crl| revoked(crl, options)).transpose()?.unwrap_or_default();
        let first_to_expire = first_to_expire(cert.as_ref(), ca.as_ref());

        let verifier = roots.map(|roots| {
            let mut verifier = Verifier::new(roots, revoked);
            verifier.server_common_names.clone_from(&options.server_common_names);
            verifier.server_hosts.clone_from(&options.server_hosts);
            verifier.matches_names_as_go = options.matches_names_as_go;
            Arc::new(verifier)
        });
        let of_clients = |is_optional| -> Arc<dyn ClientCertVerifier> {
            match &verifier {
                None => WebPkiClientVerifier::no_client_auth(),
                Some(verifier) if is_optional => Arc::new(verifier.optional()),
                Some(verifier) => verifier.clone(),
            }
        };
        let of_servers: Option<Arc<dyn ServerCertVerifier>> = if options.trusts_any_server {
            Some(Arc::new(AnyServer))
        } else {
            verifier.clone().map(|it| it as _)
        };

        let servers = |own| {
            let optional = server_config(options, own, of_clients(true))?;
            Ok(ServerConfigs { optional, required: server_config(options, own, of_clients(false))? })
        };
        let client = |verifier| Ok((client_config(options, own.as_ref(), Arc::clone(&verifier))?, verifier));

        Ok(Self {
            servers: own.as_ref().map(servers).transpose()?,
            client: of_servers.map(client).transpose()?,
            verifier: of_clients(false),
            go_verifier: verifier.filter(|_| options.matches_names_as_go && !options.trusts_any_server),
            own,
            authorities: ca.as_ref().map(|ca| ca.all("CERTIFICATE")).transpose()?.unwrap_or_default(),
            ends: first_to_expire.as_ref().map_or(0, |it| it.not_after.timestamp()),
            lifetime: first_to_expire.map_or(0, |it| it.not_after.timestamp() - it.not_before.timestamp()),
            replaced: OnceLock::new(),
        })
    }
}

fn server_config(
    options: &TlsOptions,
    own: &Arc<CertifiedKey>,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = ServerConfig::builder_with_provider(options.provider().into())
        .with_protocol_versions(&options.protocol_versions())
        .map_err(|error| TlsError::new(error.to_string()))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(own))));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

    // A resumed session shows no certificate, and would outlive it.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn client_config(
    options: &TlsOptions,
    own: Option<&Arc<CertifiedKey>>,
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(options.provider().into())
        .with_protocol_versions(&options.protocol_versions())
        .map_err(|error| TlsError::new(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);

    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(own)))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];

    // A proxy may offer to resume a session, which would skip the checks of its chain.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
