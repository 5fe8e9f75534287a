//! Checks a process's own certificate as others will, at its start and whenever its files change.

use super::{Material, TlsError, issuers::Unfit, names::is_for, words};
use rustls::{
    CertificateError,
    pki_types::{CertificateDer, ServerName, UnixTime},
};

/// What others must take the certificate for.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// A client with this DNS name.
    Client(String),
    /// A server with this DNS name.
    Server(String),
}

impl Material {
    /// The process's own certificate, followed by those of intermediate authorities.
    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        self.own.as_ref().map_or(&[], |own| &own.cert)
    }

    /// Checks that others with the same files would accept the process's own certificate for this purpose.
    pub(super) fn check(&self, purpose: &Purpose) -> Result<(), TlsError> {
        let (Purpose::Client(host) | Purpose::Server(host)) = purpose;
        let lacks_name = || TlsError::new(format!("the certificate lacks the DNS name {host}"));
        let (own, rest) = self
            .chain()
            .split_first()
            .filter(|(own, _)| is_for(own, host, self.go_verifier.is_some()))
            .ok_or_else(lacks_name)?;

        let verdict = match (purpose, &self.client) {
            (Purpose::Server(_), Some((_, verifier))) => {
                let name = ServerName::try_from(host.as_str()).map_err(|_| lacks_name())?;
                verifier.verify_server_cert(own, rest, &name, &[], UnixTime::now()).map(drop)
            }
            _ => self.verifier.verify_client_cert(own, rest, UnixTime::now()).map(drop),
        };

        verdict.map_err(explain)
    }

    /// Checks that the owner of `other` would get in here as a client.
    pub(super) fn check_client(&self, other: &Self) -> Result<(), TlsError> {
        let lacks_certificate = || TlsError::new("there is no certificate".to_owned());
        let (own, rest) = other.chain().split_first().ok_or_else(lacks_certificate)?;
        self.verifier.verify_client_cert(own, rest, UnixTime::now()).map(drop).map_err(explain)
    }
}

fn explain(error: rustls::Error) -> TlsError {
    let has_early_issuer = Unfit::of(&error).is_some_and(|unfit| unfit.is_early);
    let rustls::Error::InvalidCertificate(reason) = error else {
        return TlsError::new(error.to_string());
    };
    let text =
        format!("the authority does not vouch for the certificate: it {}", words::of_certificate(&reason));
    match reason {
        CertificateError::NotValidYetContext { .. } => TlsError::too_early(text),
        CertificateError::Revoked => TlsError::revoked(text),
        _ if has_early_issuer => TlsError::too_early(text),
        _ => TlsError::new(text),
    }
}
