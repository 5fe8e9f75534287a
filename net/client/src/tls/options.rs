//! The versions and the ciphers that a process offers.

use super::curves::{self, ALGORITHMS};
use rustls::{SupportedProtocolVersion, crypto::CryptoProvider, version};

/// The versions of TLS that are spoken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Versions {
    /// TLS 1.2 and 1.3.
    #[default]
    All,
    /// Only TLS 1.2.
    Tls12,
    /// Only TLS 1.3.
    Tls13,
}

/// The settings of TLS that are not in files.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TlsOptions {
    /// The versions that are spoken.
    pub versions: Versions,
    /// Which of [`TlsOptions::known_ciphers`] are offered in TLS 1.2. `None`: all. Those of TLS 1.3 cannot be chosen, as in Go.
    pub ciphers: Option<Vec<String>>,
    /// Certificates of servers are not checked, as with etcd's `--peer-auto-tls`. Connections are encrypted, but anybody who can
    /// answer at a server's address can pose as that server.
    pub trusts_any_server: bool,
    /// A client whose certificate names hosts must call from one of them, as at etcd's peer port.
    pub checks_client_address: bool,
    /// If there are any, a server's certificate must have one of these common names.
    pub server_common_names: Vec<String>,
    /// If there are any, it must be for one of these hosts, beside the one that is called.
    pub server_hosts: Vec<String>,
    /// A list of revoked certificates counts for those of all authorities, as in etcd.
    pub revokes_by_serial: bool,
    /// Host names match by Go's rules, as in etcd. Those are wider: `*.etcd` covers `a.etcd`, for example.
    pub matches_names_as_go: bool,
    /// Keys are exchanged with X25519 or P-256. Otherwise servers choose P-384, which is stronger, but makes a handshake
    /// several times as expensive.
    pub omits_p384_key_exchange: bool,
}

impl TlsOptions {
    /// The ciphers of TLS 1.2 that can be offered, by their names at IANA.
    pub fn known_ciphers() -> impl Iterator<Item = &'static str> {
        let of_tls12 = curves::of_ring().cipher_suites.into_iter().filter(|suite| suite.tls13().is_none());
        of_tls12.filter_map(|suite| suite.suite().as_str())
    }

    pub(super) fn provider(&self) -> CryptoProvider {
        let mut provider =
            CryptoProvider { signature_verification_algorithms: *ALGORITHMS, ..curves::of_ring() };

        if self.omits_p384_key_exchange {
            provider.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
        }
        if let Some(chosen) = &self.ciphers {
            let is_chosen = |name| chosen.iter().any(|it| it == name);
            provider
                .cipher_suites
                .retain(|it| it.tls13().is_some() || it.suite().as_str().is_some_and(is_chosen));
        }
        provider
    }

    pub(super) fn protocol_versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        match self.versions {
            Versions::All => vec![&version::TLS13, &version::TLS12],
            Versions::Tls12 => vec![&version::TLS12],
            Versions::Tls13 => vec![&version::TLS13],
        }
    }
}
