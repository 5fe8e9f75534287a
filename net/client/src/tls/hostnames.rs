//! Matches host names by the rules of `VerifyHostname` in Go's `crypto/x509`, and so of etcd.
//!
//! Unlike webpki, Go takes a wildcard directly below a top-level name (`*.etcd`), a last label of digits, a label that ends with
//! a hyphen, and any name that equals the host's.

use super::uris::is_within;
use rustls::pki_types::DnsName;
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, GeneralSubtree},
    parse_x509_certificate,
};

/// What `read` finds in the alternative names of a certificate.
pub(super) fn alternatives<T>(certificate: &[u8], read: impl Fn(&GeneralName<'_>) -> Option<T>) -> Vec<T> {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    names.value.general_names.iter().filter_map(read).collect()
}

pub(super) fn dns_name(name: &GeneralName<'_>) -> Option<String> {
    if let GeneralName::DNSName(name) = *name { Some(name.to_owned()) } else { None }
}

fn is_valid(name: &str) -> bool {
    name.split('.').all(|label| {
        let has_known_bytes = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        has_known_bytes && !label.is_empty() && !label.starts_with('-')
    })
}

/// Whether a DNS name of a certificate covers a host that is no IP address.
pub(super) fn matches(name: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    let covers = match name.strip_prefix("*.") {
        Some(domain) => relative.split_once('.').is_some_and(|(_, own)| own.eq_ignore_ascii_case(domain)),
        None => relative.eq_ignore_ascii_case(name),
    };
    (covers && is_valid(relative)) || (!relative.is_empty() && name.eq_ignore_ascii_case(host))
}

/// Whether Go takes a DNS name of a certificate for valid, and webpki does not. webpki never matches such a name, and refuses
/// the whole certificate below any constraint on DNS names.
fn is_unusual(name: &str) -> bool {
    let domain = name.strip_prefix("*.");
    let plain = domain.unwrap_or(name);
    is_valid(plain) && (DnsName::try_from(plain).is_err() || domain.is_some_and(|it| !it.contains('.')))
}

/// The DNS names of a certificate that [only Go takes for valid](is_unusual).
pub(super) fn unusual(certificate: &[u8]) -> Vec<String> {
    alternatives(certificate, |name| dns_name(name).filter(|name| is_unusual(name)))
}

/// The domains among some constraints, in lower case. `None`: a constraint is damaged.
fn domains(subtrees: Option<&[GeneralSubtree<'_>]>) -> Option<Vec<String>> {
    let domain = |subtree: &GeneralSubtree<'_>| match subtree.base {
        GeneralName::DNSName(domain) => Some(Some(domain.to_ascii_lowercase())),
        GeneralName::Invalid(..) => Some(None),
        _ => None,
    };
    subtrees.unwrap_or_default().iter().filter_map(domain).collect()
}

/// Whether an issuer may vouch for an [unusual](is_unusual) name. As in webpki, a wildcard must not cover an excluded host.
pub(super) fn is_allowed(issuer: &X509Certificate<'_>, name: &str) -> bool {
    let Ok(extension) = issuer.name_constraints() else { return false };
    let name = name.to_ascii_lowercase();

    extension.is_none_or(|extension| {
        let permitted = domains(extension.value.permitted_subtrees.as_deref());
        let excluded = domains(extension.value.excluded_subtrees.as_deref());

        permitted.is_some_and(|all| all.is_empty() || all.iter().any(|domain| is_within(&name, domain)))
            && excluded.is_some_and(|all| !all.iter().any(|it| is_within(&name, it) || matches(&name, it)))
    })
}
