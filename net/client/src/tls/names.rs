//! Reads the names that a certificate is made out to.

use super::normalized::Normalized;
use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use std::net::IpAddr;
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

/// Whether the certificate is valid for this DNS name or IP address.
pub(super) fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let normalized = Normalized::of(certificate);
    let certificate = ParsedCertificate::try_from(&normalized.der);
    let host = ServerName::try_from(host);
    certificate
        .is_ok_and(|certificate| host.is_ok_and(|host| verify_server_name(&certificate, &host).is_ok()))
}

/// The common name, unless it is too long for a user. Of several, the last one counts, as for Go and so for etcd.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let name = parsed.subject().iter_common_name().last()?.as_str().ok()?;
    (name.len() <= quorate_base::limits::USER_NAME_BYTES).then(|| name.to_owned())
}

/// The DNS names and IP addresses of a certificate.
pub(super) fn hosts(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };

    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(bytes)
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}
