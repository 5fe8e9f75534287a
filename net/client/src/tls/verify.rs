//! Checks the other side's certificate. Chain, time, name and use are checked by webpki, and each issuer by [`Need`].

use super::{
    curves::ALGORITHMS,
    form, hostnames,
    issuers::{Need, Unfit},
    names::{self, common_name, is_for},
    normalized::Normalized,
    revoked::Revoked,
    uris,
};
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
use std::{cell::RefCell, ptr, sync::Arc};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage, VerifiedPath,
};

/// The certificates in the file of authorities.
#[derive(Debug)]
pub(super) struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    /// What webpki keeps of each certificate, in the same order.
    anchors: RootCertStore,
}

impl Authorities {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let mut anchors = RootCertStore::empty();
        for certificate in &certificates {
            anchors.add(certificate.clone())?;
        }
        Ok(Self { certificates, anchors })
    }

    /// Checks the issuers of a chain whose signatures are right.
    fn check(&self, path: &VerifiedPath<'_>, need: &Need) -> Result<(), Unfit> {
        let mut below = 0;
        for intermediate in path.intermediate_certificates() {
            need.check(&intermediate.der(), below)?;
            below += 1;
        }

        // The anchor is found by its address, because that of a renewed authority equals the old one's.
        let mut all = self.anchors.roots.iter().zip(&self.certificates);
        let found = all.find(|(anchor, _)| ptr::eq(*anchor, path.anchor()));
        need.check(found.map_or(&[], |(_, certificate)| certificate), below).map_err(Unfit::of_trusted)
    }
}

/// An extended key usage, by its object identifier. Like Go, and unlike webpki, it takes `anyExtendedKeyUsage` for each.
#[derive(Clone, Copy)]
struct Use(&'static [u8]);

impl Use {
    const ANY: Self = Self(&[0x55, 0x1d, 0x25, 0]);
    const CLIENT: Self = Self(&[0x2b, 6, 1, 5, 5, 7, 3, 2]);
    const SERVER: Self = Self(&[0x2b, 6, 1, 5, 5, 7, 3, 1]);
}

impl ExtendedKeyUsageValidator for Use {
    fn validate(&self, mut listed: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let all = listed.by_ref().collect::<Result<Vec<_>, _>>()?;
        if all.is_empty() || [self, &Self::ANY].iter().any(|usage| all.contains(&KeyPurposeId::new(usage.0)))
        {
            return Ok(());
        }

        // Nothing is left of the list, so this makes webpki's own error.
        KeyUsage::required(self.0).validate(listed)
    }
}

/// Takes the certificates of some authorities, unless they are revoked.
#[derive(Clone, Debug)]
pub(super) struct Verifier {
    authorities: Arc<Authorities>,
    subjects: Vec<DistinguishedName>,
    revoked: Arc<Revoked>,
    /// A client may come without a certificate.
    is_optional: bool,
    /// A server needs one of these common names, and one of these hosts, unless there are none.
    pub(super) server_common_names: Vec<String>,
    pub(super) server_hosts: Vec<String>,
    pub(super) matches_names_as_go: bool,
    /// The host that is called, as it is written.
    called: Option<String>,
}

impl Verifier {
    pub(super) fn new(authorities: Authorities, revoked: Revoked) -> Self {
        let subjects = authorities.anchors.subjects();
        Self {
            authorities: authorities.into(),
            subjects,
            revoked: revoked.into(),
            is_optional: false,
            server_common_names: Vec::new(),
            server_hosts: Vec::new(),
            matches_names_as_go: false,
            called: None,
        }
    }

    pub(super) fn optional(&self) -> Self {
        Self { is_optional: true, ..self.clone() }
    }

    pub(super) fn calling(&self, host: &str) -> Self {
        Self { called: Some(host.to_owned()), ..self.clone() }
    }

    fn check_name(&self, own: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
        if !self.matches_names_as_go {
            return verify_server_name(&ParsedCertificate::try_from(&Normalized::of(own).der)?, name);
        }

        if is_for(own, self.called.as_deref().unwrap_or(&name.to_str()), true) {
            Ok(())
        } else if self.called.as_deref().is_some_and(|host| ServerName::try_from(host).is_err()) {
            Err(CertificateError::NotValidForName.into())
        } else {
            let presented = names::hosts(own);
            Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
        }
    }

    fn check_chain(
        &self,
        original: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: ExtendedKeyPurpose,
    ) -> Result<(), Error> {
        if !form::is_whole(original) {
            return Err(CertificateError::BadEncoding.into());
        }

        let own = Normalized::of(original);
        self.revoked.check(&own.der, intermediates)?;

        let adapted = Vec::from_iter(ALGORITHMS.all.iter().map(|algorithm| own.adapt(*algorithm)));
        let algorithms = Vec::from_iter(adapted.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
        let is_client = purpose == ExtendedKeyPurpose::ClientAuth;
        let usage = if is_client { Use::CLIENT } else { Use::SERVER };

        // Without issuers, webpki checks just the certificate itself. Its faults must not be blamed on an issuer.
        let certificate =
            EndEntityCert::try_from(&own.der).map_err(|error| reason(error, purpose.clone()))?;
        let alone = certificate.verify_for_usage(&[], &[], &[], now, usage, None, None).err();
        if let Some(error) = alone.filter(|error| *error != webpki::Error::UnknownIssuer) {
            return Err(reason(error, purpose).into());
        }

        // webpki tries the next chain when one is refused, and its errors cannot carry the reason.
        let Authorities { certificates, anchors } = &*self.authorities;
        let need =
            Need { purpose, now, uris: uris::of(original), unusual_names: hostnames::unusual(original) };
        let refused = RefCell::new(Vec::new());
        let check = |path: &VerifiedPath<'_>| {
            self.authorities.check(path, &need).map_err(|unfit| {
                refused.borrow_mut().push(unfit);
                webpki::Error::UnknownIssuer
            })
        };

        // A certificate that is itself in the file is trusted as it is, and needs no issuer's word.
        let check = (!certificates.contains(original)).then_some(&check as _);
        let verdict =
            certificate.verify_for_usage(&algorithms, &anchors.roots, intermediates, now, usage, None, check);
        let Err(error) = verdict else { return Ok(()) };

        // Of several refused chains, one that will become valid says the most.
        let unfit = refused.take().into_iter().min_by_key(|unfit| !unfit.is_early);
        let unfit = unfit.or_else(|| need.blame(&error, original, intermediates, certificates));
        Err(unfit.map_or_else(|| reason(error, need.purpose).into(), Error::from))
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
        self.check_chain(own, intermediates, now, ExtendedKeyPurpose::ClientAuth)?;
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
        self.check_chain(own, intermediates, now, ExtendedKeyPurpose::ServerAuth)?;
        self.check_name(own, name)?;

        let Self { server_common_names: names, server_hosts: hosts, .. } = self;
        let has_name = names.is_empty() || common_name(own).is_some_and(|name| names.contains(&name));
        let has_host =
            hosts.is_empty() || hosts.iter().any(|host| is_for(own, host, self.matches_names_as_go));
        if !has_name || !has_host {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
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

#[cfg(test)]
mod tests;
