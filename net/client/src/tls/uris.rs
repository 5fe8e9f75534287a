//! Name constraints on URIs, such as the ids of SPIFFE, by the rules of Go's `crypto/x509`. webpki refuses every URI below one.

use std::net::Ipv4Addr;
use tonic::codegen::http::Uri;
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, GeneralSubtree},
    parse_x509_certificate,
};

/// The URIs that a certificate is made out to. There are none if any of its names is damaged.
pub(super) fn of(certificate: &[u8]) -> Vec<String> {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };

    let names = &names.value.general_names;
    if names.iter().any(|name| matches!(name, GeneralName::Invalid(..))) {
        return Vec::new();
    }
    names.iter().filter_map(uri).map(str::to_owned).collect()
}

const fn uri<'a>(name: &GeneralName<'a>) -> Option<&'a str> {
    if let GeneralName::URI(uri) = name { Some(uri) } else { None }
}

/// The domains for URIs among some constraints. `None`: one of them is damaged.
fn domains<'a>(subtrees: Option<&[GeneralSubtree<'a>]>) -> Option<Vec<&'a str>> {
    let names = subtrees.unwrap_or_default().iter().map(|subtree| &subtree.base);
    let is_damaged = names.clone().any(|name| matches!(name, GeneralName::Invalid(..)));
    (!is_damaged).then(|| names.filter_map(uri).collect())
}

/// Whether an issuer may vouch for a URI.
pub(super) fn is_allowed(issuer: &X509Certificate<'_>, uri: &str) -> bool {
    let constraints = match issuer.name_constraints() {
        Ok(Some(constraints)) => constraints.value,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let Some(permitted) = domains(constraints.permitted_subtrees.as_deref()) else { return false };
    let Some(excluded) = domains(constraints.excluded_subtrees.as_deref()) else { return false };
    if permitted.is_empty() && excluded.is_empty() {
        return true;
    }

    let Some(host) = domain_of(uri) else { return false };
    let is_in =
        |domains: &[&str]| domains.iter().any(|domain| is_within(&host, &domain.to_ascii_lowercase()));
    !is_in(&excluded) && (permitted.is_empty() || is_in(&permitted))
}

/// The host of a URI in lower case, if that is a DNS name.
fn domain_of(uri: &str) -> Option<String> {
    let uri = uri.parse::<Uri>().ok().filter(|uri| uri.scheme().is_some())?;
    let host = uri.host()?;

    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    (host.split('.').all(is_label) && host.parse::<Ipv4Addr>().is_err()).then(|| host.to_ascii_lowercase())
}

/// A domain that begins with a dot has only the hosts below it.
pub(super) fn is_within(host: &str, domain: &str) -> bool {
    let Some(front) = host.strip_suffix(domain) else { return false };
    domain.is_empty() || domain.starts_with('.') || front.is_empty() || front.ends_with('.')
}
