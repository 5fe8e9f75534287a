//! Lists of revoked certificates.
//!
//! rustls reads only lists of version 2 with extensions, and `openssl ca -gencrl` writes version 1 unless it is told otherwise.
//! So the lists are read here. Their signatures are not checked: the file is as trusted as that of the authorities.

use rustls::{CertificateError, Error, pki_types::CertificateDer};
use std::collections::BTreeSet;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// Revoked certificates, each by the name of its issuer and its serial number.
#[derive(Debug, Default)]
pub(super) struct Revoked(BTreeSet<(Vec<u8>, Vec<u8>)>);

impl Revoked {
    /// Adds a list in DER. `None`: the bytes are no such list.
    pub(super) fn add(&mut self, list: &[u8]) -> Option<()> {
        let (_, list) = parse_x509_crl(list).ok()?;
        let serials = list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be());
        self.0.extend(serials.map(|serial| (list.issuer().as_raw().to_vec(), serial)));
        Some(())
    }

    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        for certificate in intermediates.iter().chain([own]).filter(|_| !self.0.is_empty()) {
            let (_, parsed) =
                parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
            if self.0.contains(&(parsed.issuer().as_raw().to_vec(), parsed.serial.to_bytes_be())) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
    }
}
