//! Makes real certificates.
//!
//! All keys are Ed25519, whose signatures have one length. TLS draws its secrets from the system, but so every packet has the
//! same size in each run of a seed, and nothing else of its bytes has an effect.

use quorate_net::rt::{Duration, wall_ms};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams, date_time_ymd,
};

/// A lifetime that outlasts every run, in seconds.
pub(super) const YEAR: u64 = 365 * 24 * 3_600;
/// What stands in front of the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, section 10.3).
const KEY_FRONT: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const VALID: &str = "the parameters are valid";

/// An authority, by its number. Its key and its certificate follow from that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Authority(pub(super) u64);

/// The certificate of a master or of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Certificate {
    pub(super) serial: u64,
    pub(super) authority: Authority,
    pub(super) common_name: &'static str,
    pub(super) host: Option<&'static str>,
    /// The last second in which it is valid, in Unix time.
    pub(super) ends: u64,
}

/// The simulated wall clock, in Unix seconds.
pub(super) fn wall_seconds() -> u64 {
    wall_ms() / 1_000
}

fn key(number: u64) -> KeyPair {
    KeyPair::try_from([&KEY_FRONT[..], &number.to_le_bytes().repeat(4)].concat()).expect(VALID)
}

fn parameters(common_name: &str, host: Option<&str>, serial: u64) -> CertificateParams {
    let mut parameters = CertificateParams::new(Vec::from_iter(host.map(str::to_owned))).expect(VALID);
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    parameters.serial_number = Some(serial.into());
    parameters
}

impl Authority {
    fn key(self) -> KeyPair {
        key(u64::MAX - self.0)
    }

    fn parameters(self) -> CertificateParams {
        let mut parameters = parameters(&format!("authority {}", self.0), None, 1);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters
    }

    fn issuer(self) -> Issuer<'static, KeyPair> {
        Issuer::new(self.parameters(), self.key())
    }

    /// This authority and the later ones, up to `last`.
    pub(super) fn up_to(self, last: Self) -> impl Iterator<Item = Self> {
        (self.0..=last.0).map(Self)
    }

    /// Its own certificate.
    pub(super) fn pem(self) -> String {
        self.parameters().self_signed(&self.key()).expect(VALID).pem()
    }

    /// Its list of those of these certificates that it has issued.
    pub(super) fn list_pem<'a>(self, revoked: impl IntoIterator<Item = &'a Certificate>) -> String {
        let long_ago = date_time_ymd(2000, 1, 1);
        let entry = |certificate: &Certificate| RevokedCertParams {
            serial_number: certificate.serial.into(),
            revocation_time: long_ago,
            reason_code: None,
            invalidity_date: None,
        };

        let list = CertificateRevocationListParams {
            this_update: long_ago,
            next_update: date_time_ymd(2040, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().filter(|it| it.authority == self).map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer()).and_then(|list| list.pem()).expect(VALID)
    }
}

impl Certificate {
    pub(super) fn pem(&self) -> String {
        let mut parameters = parameters(self.common_name, self.host, self.serial);
        parameters.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(self.ends);
        parameters.signed_by(&key(self.serial), &self.authority.issuer()).expect(VALID).pem()
    }

    pub(super) fn key_pem(&self) -> String {
        key(self.serial).serialize_pem()
    }

    pub(super) fn has_expired(&self) -> bool {
        wall_seconds() > self.ends
    }
}
