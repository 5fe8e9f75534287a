//! Reads certificates and keys as PEM (RFC 7468), and makes rustls' settings of them.

use super::TlsError;
use crate::limits::TLS_FILE_BYTES;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::WebPkiServerVerifier,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject},
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use std::{
    fmt::Display,
    io::Read as _,
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};
use x509_parser::{certificate::Validity, parse_x509_certificate, time::ASN1Time};

/// Where the certificates of a process are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The authorities whose certificates it accepts.
    pub ca: Option<PathBuf>,
    /// Its own certificate, followed by those of intermediate authorities.
    pub cert: Option<PathBuf>,
    /// The private key of that, not encrypted.
    pub key: Option<PathBuf>,
    /// Lists of revoked certificates.
    pub crl: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    path: PathBuf,
    bytes: Vec<u8>,
}

/// In the order of [`TlsFiles`].
pub(super) type Contents = [Option<File>; 4];

impl TlsFiles {
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        let [ca, cert, key, crl] =
            [&self.ca, &self.cert, &self.key, &self.crl].map(|path| path.clone().map(File::read).transpose());
        Ok([ca?, cert?, key?, crl?])
    }
}

impl File {
    fn read(path: PathBuf) -> Result<Self, TlsError> {
        let mut file = Self { path, bytes: Vec::new() };
        match std::fs::File::open(&file.path)
            .and_then(|open| open.take(TLS_FILE_BYTES).read_to_end(&mut file.bytes))
        {
            Ok(length) if (length as u64) < TLS_FILE_BYTES => Ok(file),
            Ok(_) => Err(file.wrong(format_args!("has more than {TLS_FILE_BYTES} bytes"))),
            Err(error) => Err(file.wrong(format_args!("cannot be read: {error}"))),
        }
    }

    fn wrong(&self, why: impl Display) -> TlsError {
        TlsError(format!("{} {why}", self.path.display()))
    }

    /// At least one. PEM is ASCII, so all else is dropped: the marks and zeros of other encodings, and what editors put around lines.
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
            // Not the parser's words: they may quote a key.
            Err(_) => {
                Err(self
                    .wrong("is cut off or damaged: each -----BEGIN line needs base64, and its -----END line"))
            }
        }
    }

    fn validity(&self, certificate: &CertificateDer<'_>) -> Result<Validity, TlsError> {
        let parsed = parse_x509_certificate(certificate)
            .map_err(|error| self.wrong(format_args!("has a damaged certificate: {error}")))?;
        Ok(parsed.1.validity().clone())
    }
}

/// One generation of the files.
#[derive(Debug)]
pub(super) struct Material {
    /// For ports at which a client certificate is optional, and required. `None`: it has no certificate of its own.
    pub(super) servers: Option<[Arc<ServerConfig>; 2]>,
    /// `None`: it has no authorities.
    pub(super) client: Option<(Arc<ClientConfig>, Arc<WebPkiServerVerifier>)>,
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
    pub(super) own: Option<Arc<CertifiedKey>>,
    pub(super) ends: i64,
    pub(super) replaced: AtomicBool,
}

fn identity(
    cert: &File,
    key: &File,
    provider: &CryptoProvider,
) -> Result<(Arc<CertifiedKey>, i64), TlsError> {
    let chain: Vec<CertificateDer<'_>> = cert.all("CERTIFICATE")?;
    let Validity { not_before, not_after } = cert.validity(&chain[0])?;
    if not_after < ASN1Time::now() {
        return Err(cert.wrong(format_args!("has expired on {not_after}: renew it")));
    }
    if not_before > ASN1Time::now() {
        return Err(
            cert.wrong(format_args!("is valid only from {not_before} on: check this machine's clock"))
        );
    }
    let private: PrivateKeyDer<'_> = key.all("PRIVATE KEY")?.swap_remove(0);
    let own = CertifiedKey::from_der(chain, private, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            key.wrong(format_args!("is not the key of {}", cert.path.display()))
        }
        rustls::Error::InvalidCertificate(why) => {
            cert.wrong(format_args!("cannot be used ({why}): it must be of X.509 version 3"))
        }
        _ => key.wrong(
            "cannot be used: it must be RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519",
        ),
    })?;
    Ok((Arc::new(own), not_after.timestamp()))
}

fn authorities(ca: &File) -> Result<(Arc<RootCertStore>, i64), TlsError> {
    let (mut roots, mut ends) = (RootCertStore::empty(), 0);
    for certificate in ca.all("CERTIFICATE")? {
        ends = ends.max(ca.validity(&certificate)?.not_after.timestamp());
        roots.add(certificate).map_err(|error| ca.wrong(format_args!("cannot be used: {error}")))?;
    }
    Ok((Arc::new(roots), ends))
}

fn revoked(crl: &File) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    /// What DER begins with, in which etcd takes this file as well.
    const SEQUENCE: u8 = 0x30;
    if crl.bytes.first() == Some(&SEQUENCE) {
        Ok(vec![crl.bytes.clone().into()])
    } else {
        crl.all("X509 CRL")
    }
}

impl Material {
    pub(super) fn of([ca, cert, key, crl]: &Contents) -> Result<Self, TlsError> {
        #[allow(deprecated, reason = "it has no post-quantum key exchange, but builds in seconds")]
        let provider = Arc::new(ring::default_provider());
        let (own, own_ends) = match (cert, key) {
            (Some(cert), Some(key)) => Some(identity(cert, key, &provider)?),
            (None, None) => None,
            (Some(one), None) | (None, Some(one)) => {
                return Err(one.wrong("is given alone: a certificate and its key go together"));
            }
        }
        .unzip();
        let (roots, roots_end) = ca.as_ref().map(authorities).transpose()?.unzip();
        let lists = crl.as_ref().map(revoked).transpose()?.unwrap_or_default();
        let bad_list = |error| {
            TlsError(format!(
                "the list of revoked certificates cannot be used ({error}): it must be of version 2"
            ))
        };
        let failed = |error: rustls::Error| TlsError(error.to_string());
        let shown = own.clone().map(|own| Arc::new(SingleCertAndKey::from(own)));
        let verifier = |optional: bool| {
            let Some(roots) = roots.clone() else { return Ok(WebPkiClientVerifier::no_client_auth()) };
            let builder = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
            let builder = builder.with_crls(lists.clone()).allow_unknown_revocation_status();
            if optional { builder.allow_unauthenticated() } else { builder }.build().map_err(bad_list)
        };
        let server = |optional, shown: &Arc<SingleCertAndKey>| {
            let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(failed)?;
            let mut config =
                builder.with_client_cert_verifier(verifier(optional)?).with_cert_resolver(shown.clone());
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            // A resumed session shows no certificate, and would outlive it.
            (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
            Ok(Arc::new(config))
        };
        let client = |roots| {
            let servers = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
            let servers = servers
                .with_crls(lists.clone())
                .allow_unknown_revocation_status()
                .build()
                .map_err(bad_list)?;
            let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(failed)?;
            let builder = builder.with_webpki_verifier(Arc::clone(&servers));
            let mut config = match shown.clone() {
                Some(shown) => builder.with_client_cert_resolver(shown),
                None => builder.with_no_client_auth(),
            };
            config.alpn_protocols = vec![b"h2".to_vec()];
            Ok((Arc::new(config), servers))
        };
        Ok(Self {
            servers: shown
                .as_ref()
                .map(|shown| Ok([server(true, shown)?, server(false, shown)?]))
                .transpose()?,
            client: roots.clone().map(client).transpose()?,
            verifier: verifier(false)?,
            own,
            ends: own_ends.into_iter().chain(roots_end).min().unwrap_or(0),
            replaced: AtomicBool::new(false),
        })
    }
}
