//! Why a handshake fails, in words for operators. rustls' own texts are names from its source.

use super::issuers::Unfit;
use rustls::{AlertDescription as Alert, CertificateError, Error};
use std::io;
use x509_parser::time::ASN1Time;

/// The other side of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Client,
    Server,
}

/// Why a handshake with this side has failed, if the cause is one of TLS.
pub fn of_handshake(error: &io::Error, other: Side) -> Option<String> {
    let (other, others_certificate, own_certificate) = match other {
        Side::Server => ("the server", "the server's certificate", "the client certificate"),
        Side::Client => ("the client", "the client certificate", "the server's certificate"),
    };

    Some(match error.get_ref()?.downcast_ref()? {
        Error::InvalidMessage(_) => format!("{other} does not speak TLS"),
        Error::InvalidCertificate(reason) => format!("{others_certificate} {}", of_certificate(reason)),
        Error::NoCertificatesPresented => format!("{other} shows no certificate"),
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
            format!(
                "{other} has no version or cipher in common with this side, which takes none before TLS 1.2"
            )
        }
        Error::NoApplicationProtocol | Error::AlertReceived(Alert::NoApplicationProtocol) => {
            format!("{other} does not speak HTTP/2")
        }
        Error::AlertReceived(Alert::CertificateRequired) => format!("{other} wants a client certificate"),
        Error::AlertReceived(Alert::CertificateExpired) => {
            format!("{other} finds {own_certificate} expired, or not valid yet")
        }
        Error::AlertReceived(Alert::CertificateRevoked) => format!("{own_certificate} is revoked"),
        Error::AlertReceived(Alert::DecryptError | Alert::UnknownCA) => {
            format!("{own_certificate} is of another authority")
        }
        Error::AlertReceived(
            Alert::BadCertificate | Alert::UnsupportedCertificate | Alert::CertificateUnknown,
        ) => {
            format!(
                "{other} refuses {own_certificate}, for its names, its use, its issuer or its signature; {other}'s log says more"
            )
        }
        error => error.to_string(),
    })
}

/// What is wrong with a certificate, as the rest of a sentence whose subject is the certificate.
pub(super) fn of_certificate(reason: &CertificateError) -> String {
    let date = |seconds: u64| {
        let time = i64::try_from(seconds).ok().and_then(|it| ASN1Time::from_timestamp(it).ok());
        time.map(|it| it.to_string()).unwrap_or_default()
    };

    match reason {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => "is of another authority".to_owned(),
        CertificateError::Revoked => "is revoked".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("has expired on {}", date(not_after.as_secs())),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is valid only from {} on: check the clocks", date(not_before.as_secs()))
        }
        CertificateError::NotValidForNameContext { expected, .. } => {
            format!("is not for {}: use a name that it has, or renew it with this one", expected.to_str())
        }
        CertificateError::NotValidForName => "is not for the host that is called".to_owned(),
        CertificateError::InvalidPurposeContext { required, .. } => format!("lacks the extended key usage for {required}"),
        CertificateError::ApplicationVerificationFailure => "has none of the allowed names".to_owned(),
        CertificateError::BadEncoding => "is damaged".to_owned(),
        CertificateError::Other(other) if other.0.is::<Unfit>() => other.to_string(),
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(
                webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) => "has a signature that is not taken: use RSA or ECDSA with SHA-256, SHA-384 or SHA-512, or Ed25519".to_owned(),
            Some(webpki::Error::UnsupportedCertVersion) => "must be of X.509 version 3".to_owned(),
            Some(webpki::Error::EndEntityUsedAsCa) => "is signed with a certificate that is not that of an authority".to_owned(),
            Some(webpki::Error::UnsupportedCriticalExtension) => "has a critical extension that is not known here".to_owned(),
            Some(webpki::Error::PathLenConstraintViolated | webpki::Error::NameConstraintViolation) => "is outside what its authority may sign".to_owned(),
            _ => format!("cannot be used: {:.200}", other.to_string()),
        },
        reason => format!("cannot be used: {:.200}", reason.to_string()),
    }
}
