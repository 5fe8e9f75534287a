//! Lists of revoked certificates.
//!
//! rustls reads only lists of version 2 with extensions, and `openssl ca -gencrl` writes version 1 unless it is told otherwise.
//! So the lists are read here. Their signatures are not checked: the file is as trusted as that of the authorities.

use rustls::{CertificateError, Error, pki_types::CertificateDer};
use std::collections::BTreeSet;
use x509_parser::{parse_x509_certificate, parse_x509_crl, x509::X509Name};

/// Revoked certificates, each by the name of its issuer and its serial number.
#[derive(Debug, Default)]
pub(super) struct Revoked {
    all: BTreeSet<(Vec<u8>, Vec<u8>)>,
    ignores_issuers: bool,
}

impl Revoked {
    pub(super) const fn new(ignores_issuers: bool) -> Self {
        Self { all: BTreeSet::new(), ignores_issuers }
    }

    fn issuer(&self, name: &X509Name<'_>) -> Vec<u8> {
        if self.ignores_issuers { Vec::new() } else { name.as_raw().to_vec() }
    }

    /// Adds a list in DER. `None`: the bytes are no such list.
    pub(super) fn add(&mut self, list: &[u8]) -> Option<()> {
        let (_, list) = parse_x509_crl(list).ok()?;
        let serials = list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be());
        let issuer = self.issuer(list.issuer());
        self.all.extend(serials.map(|serial| (issuer.clone(), serial)));
        Some(())
    }

    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        for certificate in intermediates.iter().chain([own]).filter(|_| !self.all.is_empty()) {
            let (_, parsed) =
                parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
            if self.all.contains(&(self.issuer(parsed.issuer()), parsed.serial.to_bytes_be())) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
    }
}
