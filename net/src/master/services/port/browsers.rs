//! Refuses requests from pages of other sites.
//! A browser would send them from its user's network, with its user's client certificate.
//!
//! The headers are those of <https://fetch.spec.whatwg.org/#origin-header> and <https://www.w3.org/TR/fetch-metadata/>.

use super::routes::Target;
use crate::{errors::refusal, master::driver::NodeHandle};
use hyper::{
    header::{HOST, HeaderName, ORIGIN, USER_AGENT},
    http::{request::Parts, uri::Authority},
};
use quorate_proto::v1 as pb;
use std::net::IpAddr;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

fn host_of(address: &str) -> Option<String> {
    Some(address.parse::<Authority>().ok()?.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

pub(super) fn check(
    head: &Parts,
    target: Option<Target>,
    has_tls: bool,
    node: &NodeHandle,
) -> Result<(), pb::Refusal> {
    let header = |name: HeaderName| head.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let origin = header(ORIGIN);
    let site = header(SEC_FETCH_SITE);

    // Without TLS a browser sends neither header with a GET, so only its user agent shows that it reads the metrics.
    let reads_metrics = matches!(target, Some(Target::Metrics))
        && header(USER_AGENT).is_some_and(|it| it.starts_with("Mozilla/"));
    // The dashboard's files hold no data, and links on other sites may lead to them.
    if (origin.is_none() && site.is_none() && !reads_metrics) || matches!(target, Some(Target::File(..))) {
        return Ok(());
    }

    let denied = |why: &str| Err(refusal(pb::RefusalCode::Denied, why));
    let address = head.uri.authority().map(Authority::as_str).or_else(|| header(HOST)).unwrap_or_default();
    let is_own = |origin: &str| {
        origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://").filter(|_| !has_tls))
            == Some(address)
    };
    if !origin.is_none_or(is_own) || !matches!(site, None | Some("same-origin" | "none")) {
        return denied("the request has the Origin of another site: its pages may not use this API");
    }

    // DNS rebinding: another site can point its own name at this address. With TLS, the certificate would lack that name.
    let is_known = |host: String| {
        host == "localhost"
            || host.parse::<IpAddr>().is_ok()
            || node.members().values().any(|it| host_of(&it.client).as_ref() == Some(&host))
    };
    if has_tls || host_of(address).is_some_and(is_known) {
        return Ok(());
    }
    denied(
        "without TLS, a browser must use an IP address, localhost, or the host of a member's client address",
    )
}
