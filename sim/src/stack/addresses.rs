//! Where the masters are reached.

use quorate_core::contract::MemberAddress;
use std::net::IpAddr;

/// The address of a master's machine. Its last digit is the master's place, as that of a pod's name is its ordinal.
pub(super) fn ip(place: usize) -> IpAddr {
    IpAddr::from([10, 0, 0, 100 + place as u8])
}

/// The addresses of all masters, with `{}` for the place.
pub(super) fn pattern() -> MemberAddress {
    MemberAddress { peer: "10.0.0.10{}:7001".to_owned(), client: "10.0.0.10{}:7002".to_owned() }
}

/// The addresses of a master. `moved`: after its address was changed.
pub(super) fn address(place: usize, moved: bool) -> MemberAddress {
    let ip = ip(place);
    let ports = if moved { [7011, 7012] } else { [7001, 7002] };
    MemberAddress { peer: format!("{ip}:{}", ports[0]), client: format!("{ip}:{}", ports[1]) }
}

/// The further address at which a master with TLS serves the clients that have certificates.
pub(super) fn tls_address(place: usize) -> String {
    format!("{}:7004", ip(place))
}
