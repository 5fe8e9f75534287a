//! Reads the names that a certificate is made out to.

use super::{
    hostnames::{self, alternatives, dns_name},
    normalized::Normalized,
};
use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use std::net::IpAddr;
use x509_parser::{asn1_rs::Tag, extensions::GeneralName, parse_x509_certificate};

/// Whether the certificate is valid for this DNS name or IP address. `as_go`: by the rules of Go, and not of webpki.
pub(super) fn is_for(certificate: &CertificateDer<'_>, host: &str, as_go: bool) -> bool {
    if as_go {
        let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        return match bare.parse::<IpAddr>() {
            Ok(own) => {
                alternatives(certificate, address).iter().any(|it| it.to_canonical() == own.to_canonical())
            }
            Err(_) => alternatives(certificate, dns_name).iter().any(|name| hostnames::matches(name, host)),
        };
    }

    let normalized = Normalized::of(certificate);
    let certificate = ParsedCertificate::try_from(&normalized.der);
    let host = ServerName::try_from(host);
    certificate
        .is_ok_and(|certificate| host.is_ok_and(|host| verify_server_name(&certificate, &host).is_ok()))
}

/// The common name, unless it is too long for a user. Of several, the last one counts, as for Go and so for etcd.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let attribute = parsed.subject().iter_common_name().last()?;

    // Older CAs choose these two encodings for a name with `_` or `*`.
    let name = match (attribute.attr_value().tag(), attribute.as_slice()) {
        (Tag::T61String, bytes) if bytes.is_ascii() => String::from_utf8(bytes.to_vec()).ok()?,
        (Tag::BmpString, bytes) if let (pairs, []) = bytes.as_chunks() => pairs
            .iter()
            .map(|pair| char::from_u32(u16::from_be_bytes(*pair).into()))
            .collect::<Option<_>>()?,
        _ => attribute.as_str().ok()?.to_owned(),
    };
    (name.len() <= quorate_base::limits::USER_NAME_BYTES).then_some(name)
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else { return None };
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

/// The DNS names and IP addresses of a certificate.
pub(super) fn hosts(certificate: &CertificateDer<'_>) -> Vec<String> {
    alternatives(certificate, |name| dns_name(name).or_else(|| Some(address(name)?.to_string())))
}
