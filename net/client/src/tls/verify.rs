//! Checks the other side's certificate. Chain, time, name and use are checked by webpki.

use super::{curves::ALGORITHMS, normalized::Normalized, revoked::Revoked};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ExtendedKeyPurpose, OtherError,
    RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage};

/// Takes the certificates of some authorities, unless they are revoked.
#[derive(Clone, Debug)]
pub(super) struct Verifier {
    authorities: Arc<RootCertStore>,
    subjects: Vec<DistinguishedName>,
    revoked: Arc<Revoked>,
    /// A client may come without a certificate.
    is_optional: bool,
}

impl Verifier {
    pub(super) fn new(authorities: RootCertStore, revoked: Revoked) -> Self {
        let subjects = authorities.subjects();
        Self { authorities: authorities.into(), subjects, revoked: revoked.into(), is_optional: false }
    }

    pub(super) fn optional(&self) -> Self {
        Self { is_optional: true, ..self.clone() }
    }

    fn check_chain(
        &self,
        own: &Normalized<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: ExtendedKeyPurpose,
    ) -> Result<(), Error> {
        self.revoked.check(&own.der, intermediates)?;

        let adapted = Vec::from_iter(ALGORITHMS.all.iter().map(|algorithm| own.adapt(*algorithm)));
        let algorithms = Vec::from_iter(adapted.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
        let is_client = purpose == ExtendedKeyPurpose::ClientAuth;
        let usage = if is_client { KeyUsage::client_auth() } else { KeyUsage::server_auth() };

        let roots = &self.authorities.roots;
        let verdict = EndEntityCert::try_from(&own.der).and_then(|certificate| {
            certificate.verify_for_usage(&algorithms, roots, intermediates, now, usage, None, None).map(drop)
        });
        verdict.map_err(|error| reason(error, purpose).into())
    }
}

/// webpki's error as one of rustls, which chooses the alert for the other side by it.
fn reason(error: webpki::Error, required: ExtendedKeyPurpose) -> CertificateError {
    use webpki::Error as Found;

    match error {
        Found::BadDer | Found::BadDerTime | Found::TrailingData(_) => CertificateError::BadEncoding,
        Found::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Found::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Found::UnknownIssuer => CertificateError::UnknownIssuer,
        Found::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Found::RequiredEkuNotFoundContext(_) => {
            CertificateError::InvalidPurposeContext { required, presented: Vec::new() }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

/// The methods by which all verifiers check that the other side has the key of its certificate.
macro_rules! signatures {
    () => {
        signatures!(verify_tls12_signature);
        signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $verify(message, &Normalized::of(certificate).der, signed, &ALGORITHMS)
        }
    };
}

impl ClientCertVerifier for Verifier {
    signatures!();

    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_chain(&Normalized::of(own), intermediates, now, ExtendedKeyPurpose::ClientAuth)?;
        Ok(ClientCertVerified::assertion())
    }
}

impl ServerCertVerifier for Verifier {
    signatures!();

    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let own = Normalized::of(own);
        self.check_chain(&own, intermediates, now, ExtendedKeyPurpose::ServerAuth)?;
        verify_server_name(&ParsedCertificate::try_from(&own.der)?, name)?;
        Ok(ServerCertVerified::assertion())
    }
}

/// Takes the certificate of any server: see [`TlsOptions::trusts_any_server`](super::TlsOptions::trusts_any_server).
#[derive(Debug)]
pub(super) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    signatures!();

    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
}
