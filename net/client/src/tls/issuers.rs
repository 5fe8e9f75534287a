//! Whether a certificate may issue others, by the rules of Go's `crypto/x509`, and so of etcd.
//!
//! Of a trusted certificate, webpki knows only the name, the key and the name constraints. Of an intermediate one, it ignores the
//! key usage. So each issuer of a chain is checked here as well.

use super::{
    form::{is_damaged, is_known_name},
    hostnames, uris,
};
use rustls::{
    CertificateError, Error, ExtendedKeyPurpose, OtherError,
    pki_types::{CertificateDer, UnixTime},
};
use std::sync::Arc;
use x509_parser::{
    certificate::X509Certificate,
    extensions::{ParsedExtension, X509Extension},
    parse_x509_certificate,
    x509::X509Version,
};

/// Why an issuer cannot vouch for a certificate, as the rest of a sentence whose subject is that certificate.
#[derive(Debug, thiserror::Error)]
#[error("has the issuer {name:?}, which {why}")]
pub(super) struct Unfit {
    name: String,
    why: String,
    /// The issuer's only fault is that it is not valid yet.
    pub(super) is_early: bool,
    /// The issuer is in the file of authorities, and all below it is in order.
    is_trusted: bool,
}

impl Unfit {
    fn new(issuer: &X509Certificate<'_>, why: String) -> Self {
        // The name goes into logs, and a stranger may have chosen it.
        let name = format!("{:.200}", issuer.subject().to_string());
        Self { name, why, is_early: false, is_trusted: false }
    }

    pub(super) fn of_trusted(self) -> Self {
        Self { is_trusted: true, ..self }
    }

    pub(super) fn of(error: &Error) -> Option<&Self> {
        let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
        other.0.downcast_ref()
    }
}

impl From<Unfit> for Error {
    fn from(unfit: Unfit) -> Self {
        CertificateError::Other(OtherError(Arc::new(unfit))).into()
    }
}

/// Whether a chain fails only because its trusted certificate is not valid yet. An open connection is checked as of its
/// handshake, so it gets this error when its authority was renewed since.
pub(super) fn is_renewal(error: &Error) -> bool {
    Unfit::of(error).is_some_and(|unfit| unfit.is_early && unfit.is_trusted)
}

/// What a chain is needed for, and when.
pub(super) struct Need {
    pub(super) purpose: ExtendedKeyPurpose,
    pub(super) now: UnixTime,
    /// Those of the client or the server, which webpki does not see.
    pub(super) uris: Vec<String>,
    /// The DNS names that webpki does not see either.
    pub(super) unusual_names: Vec<String>,
}

impl Need {
    /// Checks an issuer that has `below` other issuers between itself and the certificate of the client or the server.
    pub(super) fn check(&self, issuer: &[u8], below: usize) -> Result<(), Unfit> {
        let Ok((_, issuer)) = parse_x509_certificate(issuer) else {
            let why = "is damaged".to_owned();
            return Err(Unfit { name: String::new(), why, is_early: false, is_trusted: false });
        };
        let unfit = |why| Unfit::new(&issuer, why);

        // Version 1 has no extension that could mark an authority. webpki takes it only from the file of authorities.
        if issuer.version() != X509Version::V1 && !issuer.is_ca() {
            return Err(unfit("is no authority: it lacks the basic constraint CA:TRUE".to_owned()));
        }
        if let Some(why) = issuer.extensions().iter().find_map(|it| self.objection(it, below)) {
            return Err(unfit(why));
        }
        if !self.uris.iter().all(|uri| uris::is_allowed(&issuer, uri)) {
            return Err(unfit("limits the URIs that it may sign".to_owned()));
        }
        if !self.unusual_names.iter().all(|name| hostnames::is_allowed(&issuer, name)) {
            return Err(unfit("limits the names that it may sign".to_owned()));
        }

        let now = self.now.as_secs().cast_signed();
        let validity = issuer.validity();
        if now > validity.not_after.timestamp() {
            return Err(unfit(format!("has expired on {}", validity.not_after)));
        }
        if now < validity.not_before.timestamp() {
            let why = format!("is valid only from {} on: check the clocks", validity.not_before);
            return Err(Unfit { is_early: true, ..unfit(why) });
        }
        Ok(())
    }

    /// Why an extension keeps its certificate from issuing this chain.
    fn objection(&self, extension: &X509Extension<'_>, below: usize) -> Option<String> {
        use ParsedExtension as Kind;

        match extension.parsed_extension() {
            Kind::BasicConstraints(constraints) => {
                let most = constraints.path_len_constraint.filter(|most| below > *most as usize)?;
                Some(format!("allows {most} authorities below itself (its path length), not {below}"))
            }
            Kind::KeyUsage(usage) => (usage.flags != 0 && !usage.key_cert_sign())
                .then(|| "may not sign certificates: it lacks the key usage keyCertSign".to_owned()),
            Kind::ExtendedKeyUsage(usage) => {
                let is_client = self.purpose == ExtendedKeyPurpose::ClientAuth;
                let is_listed = if is_client { usage.client_auth } else { usage.server_auth };
                (!usage.any && !is_listed)
                    .then(|| format!("lacks the extended key usage for {}", self.purpose))
            }
            _ if is_damaged(extension) => Some(format!("has the damaged extension {}", extension.oid)),
            kind => (extension.critical && !is_known(kind))
                .then(|| format!("has the critical extension {}, which is not known here", extension.oid)),
        }
    }

    /// Finds the issuer for whose sake webpki has refused a chain, because its errors name none. No signature is checked, so
    /// the result only explains that refusal.
    pub(super) fn blame(
        &self,
        error: &webpki::Error,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        trusted: &[CertificateDer<'_>],
    ) -> Option<Unfit> {
        if matches!(error, webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey) {
            return None;
        }

        let all = trusted.iter().chain(intermediates);
        let all = Vec::from_iter(all.filter_map(|der| Some((der, parse_x509_certificate(der).ok()?.1))));
        let own = parse_x509_certificate(own).ok()?.1;
        let mut name = own.issuer().as_raw();

        for below in 0..=intermediates.len() {
            let (der, issuer) = all.iter().find(|(_, it)| it.subject().as_raw() == name)?;
            if *error == webpki::Error::NameConstraintViolation {
                if issuer.name_constraints().is_ok_and(|it| it.is_some()) {
                    return Some(Unfit::new(issuer, "limits the names that it may sign".to_owned()));
                }
            } else if trusted.contains(der) || issuer.issuer().as_raw() == name {
                return None;
            } else if let Err(unfit) = self.check(der, below) {
                return Some(unfit);
            }
            name = issuer.issuer().as_raw();
        }
        None
    }
}

/// Whether an extension may be critical, of those that [`Need::objection`] does not read. Limits on policies are not enforced.
fn is_known(extension: &ParsedExtension<'_>) -> bool {
    use ParsedExtension as Kind;

    match extension {
        Kind::NameConstraints(it) => it
            .permitted_subtrees
            .iter()
            .chain(&it.excluded_subtrees)
            .flatten()
            .all(|it| is_known_name(&it.base)),
        Kind::SubjectAlternativeName(_) | Kind::CRLDistributionPoints(_) | Kind::CertificatePolicies(_) => {
            true
        }
        _ => false,
    }
}
