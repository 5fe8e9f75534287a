//! Makes the keys, requests and certificates of a cluster that has its own CA. All keys are ECDSA on P-256.

use super::rt;
use bytes::Bytes;
use quorate_core::limits::PEM_BYTES;
use quorate_proto::{
    message,
    v2::{self, NodeRole},
};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType,
    ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKey, PublicKeyData as _,
};
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use x509_parser::{certificate::X509Certificate, parse_x509_certificate, x509::X509Name};

/// The DNS name in every master's certificate, and in no other.
pub const MASTER_NAME: &str = "master.quorate";
const EXECUTOR_NAME: &str = "executor.quorate";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const AUTHORITY_LIFETIME: Duration = Duration::from_hours(3_650 * 24);
/// How long before its issue a certificate becomes valid, to allow for clocks that are behind.
const BACKDATED: Duration = Duration::from_hours(1);
/// A certificate with a short lifetime is backdated by at most that lifetime divided by this.
const BACKDATED_DIVISOR: u32 = 10;
/// The size of a serial number.
const SERIAL_BYTES: usize = 16;

fn failed(error: rcgen::Error) -> String {
    format!("the certificate cannot be created: {error}")
}

/// The SHA-256 hash by which tokens and records name a secret, a key or a certificate.
#[must_use]
pub fn hash(bytes: &[u8]) -> Bytes {
    Sha256::digest(bytes).to_vec().into()
}

/// A random name of 16 hexadecimal digits.
pub(crate) fn random_name() -> Result<String, String> {
    Ok(rt::secret()?[..8].iter().map(|byte| format!("{byte:02x}")).collect())
}

fn parameters(name: &str, hosts: Vec<String>, lifetime: Duration) -> Result<CertificateParams, String> {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(rt::wall_ms());

    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - BACKDATED.min(lifetime / BACKDATED_DIVISOR);
    params.not_after = now + lifetime;
    // The default follows from the key, which a renewal keeps.
    params.serial_number = Some(rt::secret()?[..SERIAL_BYTES].to_vec().into());
    Ok(params)
}

/// Makes a CA with a new key.
///
/// # Errors
/// The system gives no random numbers.
pub fn new_authority() -> Result<v2::Authority, String> {
    let mut params = parameters(&format!("Quorate CA {}", random_name()?), Vec::new(), AUTHORITY_LIFETIME)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

    let key = key_pair()?;
    authority(&params.self_signed(&key).map_err(failed)?.pem(), &key.serialize_pem())
}

/// Reads a CA from its certificate and its key, both in PEM format.
///
/// # Errors
/// One of them is damaged, they do not belong together, or the certificate is not that of a CA.
pub fn authority(certificate: &str, key: &str) -> Result<v2::Authority, String> {
    let key = KeyPair::from_pem(key).map_err(|error| format!("the CA's key cannot be read: {error}"))?;
    let der = decode(certificate)?;
    let parsed = parse(&der)?;
    if !parsed.is_ca() || *parsed.public_key().subject_public_key.data != *key.public_key_raw() {
        return Err("the certificate is not that of a CA with this key".to_owned());
    }

    Ok(message!(v2::Authority {
        name: common_name(parsed.subject()),
        certificate: certificate.to_owned(),
        key: key.serialize_pem(),
        ends_wall_ms: unix_ms(parsed.validity().not_after)
    }))
}

/// The DER bytes of the first object in a PEM text.
///
/// # Errors
/// There is none.
pub fn decode(text: &str) -> Result<Vec<u8>, String> {
    pem::parse(text)
        .map(pem::Pem::into_contents)
        .map_err(|_| "the certificate is not in PEM format".to_owned())
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    parse_x509_certificate(der).map(|(_, parsed)| parsed).map_err(|_| "the certificate is damaged".to_owned())
}

fn common_name(name: &X509Name<'_>) -> String {
    name.iter_common_name().last().and_then(|it| it.as_str().ok()).unwrap_or_default().to_owned()
}

fn unix_ms(time: x509_parser::time::ASN1Time) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or(0) * 1_000
}

/// The common name of a node's certificate, and what the node reports about it and its CAs. All are in DER format.
///
/// # Errors
/// A certificate is damaged.
pub fn describe(own: &[u8], authorities: &[Vec<u8>]) -> Result<(String, v2::CertificatesInUse), String> {
    let own = parse(own)?;
    let trusted = authorities.iter().map(|der| Ok(common_name(parse(der)?.subject())));

    let in_use = message!(v2::CertificatesInUse {
        trusted: trusted.collect::<Result<_, String>>()?,
        issuer: common_name(own.issuer()),
        begins_wall_ms: unix_ms(own.validity().not_before),
        ends_wall_ms: unix_ms(own.validity().not_after)
    });
    Ok((common_name(own.subject()), in_use))
}

/// The curve is named because the library's default, P-384, makes a handshake several times as expensive.
fn key_pair() -> Result<KeyPair, String> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)
}

/// Makes a node's private key, in PEM format.
///
/// # Errors
/// The system gives no random numbers.
pub fn new_key() -> Result<String, String> {
    Ok(key_pair()?.serialize_pem())
}

/// Makes a request for a certificate, which also proves that its sender has the key.
///
/// # Errors
/// The key is damaged.
pub fn signing_request(key: &str) -> Result<String, String> {
    let key = KeyPair::from_pem(key).map_err(|error| format!("the private key cannot be read: {error}"))?;
    CertificateParams::default().serialize_request(&key).and_then(|it| it.pem()).map_err(failed)
}

/// The key of a request whose signature is valid. Nothing else in a request is used, so it cannot choose its names.
#[derive(Debug)]
pub struct Applicant(PublicKey);

impl Applicant {
    /// Checks a request in PEM format.
    ///
    /// # Errors
    /// It is too large or damaged, or its key has not signed it.
    pub fn of(request: &str) -> Result<Self, String> {
        if request.len() > PEM_BYTES {
            return Err(format!("signing_request has {} bytes: {PEM_BYTES} is the limit", request.len()));
        }

        let parsed = CertificateSigningRequestParams::from_pem(request);
        parsed.map(|it| Self(it.public_key)).map_err(|error| {
            format!(
                "signing_request must be a PKCS #10 request in PEM format, signed by its own key: {error}"
            )
        })
    }

    /// The hash by which a node's record names the key.
    #[must_use]
    pub fn key_hash(&self) -> Bytes {
        hash(self.0.der_bytes())
    }

    /// Issues the certificate of a node, in PEM format. The node's id, role and hosts determine its names.
    ///
    /// # Errors
    /// The CA is damaged, or a host is not ASCII.
    pub fn certify(
        &self,
        node: &v2::EnrolledNode,
        signer: &v2::Authority,
        lifetime_ms: u64,
    ) -> Result<String, String> {
        let hosts: Vec<String> = match node.role() {
            NodeRole::Master => {
                let fixed = [MASTER_NAME].into_iter().chain(LOOPBACK);
                let own = node.hosts.iter().map(String::as_str).filter(|host| !LOOPBACK.contains(host));
                fixed.chain(own).map(str::to_owned).collect()
            }
            NodeRole::Executor => vec![EXECUTOR_NAME.to_owned()],
            _ => Vec::new(),
        };

        let usages = if hosts.is_empty() { vec![ClientAuth] } else { vec![ClientAuth, ServerAuth] };
        let mut params = parameters(&node.id, hosts, Duration::from_millis(lifetime_ms))?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;

        let key = KeyPair::from_pem(&signer.key).map_err(failed)?;
        let issuer = Issuer::from_ca_cert_pem(&signer.certificate, key).map_err(failed)?;
        Ok(params.signed_by(&self.0, &issuer).map_err(failed)?.pem())
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn keys_are_on_the_documented_curve() {
        for key in [new_key().unwrap(), new_authority().unwrap().key] {
            assert_eq!(KeyPair::from_pem(&key).unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn a_request_cannot_choose_the_names_or_the_powers_of_its_certificate() {
        let mut greedy = CertificateParams::new([MASTER_NAME.to_owned()]).unwrap();
        greedy.distinguished_name.push(DnType::CommonName, "root");
        greedy.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let request = greedy.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();

        let mut node =
            message!(v2::EnrolledNode { id: "executor:a".to_owned(), hosts: vec![MASTER_NAME.to_owned()] });
        node.set_role(NodeRole::Executor);
        let issued =
            Applicant::of(&request).unwrap().certify(&node, &new_authority().unwrap(), 60_000).unwrap();

        let der = decode(&issued).unwrap();
        let parsed = parse(&der).unwrap();
        let names = &parsed.subject_alternative_name().unwrap().unwrap().value.general_names;
        assert_eq!(names, &[x509_parser::extensions::GeneralName::DNSName(EXECUTOR_NAME)]);
        assert_eq!(common_name(parsed.subject()), "executor:a");
        assert!(!parsed.is_ca() && !parsed.key_usage().unwrap().unwrap().value.key_cert_sign());
    }

    #[test]
    fn a_request_with_a_wrong_signature_is_rejected() {
        let mut der = decode(&signing_request(&new_key().unwrap()).unwrap()).unwrap();
        *der.last_mut().unwrap() ^= 1;
        assert!(Applicant::of(&pem::encode(&pem::Pem::new("CERTIFICATE REQUEST", der))).is_err());
    }
}
