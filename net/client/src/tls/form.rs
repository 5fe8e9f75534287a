//! Damage for which Go refuses a certificate, in parts that webpki does not read.

use x509_parser::{
    extensions::{GeneralName, ParsedExtension, X509Extension},
    parse_x509_certificate,
};

/// The key usage, the alternative names, the policies, and the extended key usage: they count even where they are not critical.
const ALWAYS_READ: [&str; 4] = ["2.5.29.15", "2.5.29.17", "2.5.29.32", "2.5.29.37"];
/// The tags of an email address, a DNS name, a URI and an IP address.
const KNOWN_NAMES: [u32; 4] = [1, 2, 6, 7];

pub(super) const fn is_known_name(name: &GeneralName<'_>) -> bool {
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
    matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
}

pub(super) fn is_damaged(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::ParseError { .. } => ALWAYS_READ.contains(&&*extension.oid.to_id_string()),
        ParsedExtension::SubjectAlternativeName(names) => {
            let names = &names.general_names;
            names.iter().any(is_damaged_name) || (extension.critical && !names.iter().any(is_known_name))
        }
        _ => false,
    }
}

fn is_damaged_name(name: &GeneralName<'_>) -> bool {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;

    match name {
        GeneralName::Invalid(tag, _) => KNOWN_NAMES.contains(&tag.0),
        GeneralName::IPAddress(bytes) => ![4, 16].contains(&bytes.len()),
        GeneralName::URI(uri) => !uri.split('%').skip(1).all(is_escape),
        _ => false,
    }
}

/// Whether all of a certificate can be read. Otherwise a name that limits its owner could be overlooked.
pub(super) fn is_whole(certificate: &[u8]) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| !parsed.extensions().iter().any(is_damaged))
}
