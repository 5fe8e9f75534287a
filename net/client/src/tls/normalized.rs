//! Lets webpki check two kinds of certificates that plain `openssl` commands make, and that Go takes from a client or a server:
//! those of X.509 version 1, and those that are marked as an authority's.
//!
//! webpki refuses both by their form, before any check. So it gets a copy that is of version 3 and lacks that mark. Names, times,
//! key and uses are the original's, and the issuer's signature is checked against the original's bytes. The certificates of
//! issuers are never copied, so one without the mark still cannot issue others.

use der::{Any, Decode as _, Encode as _, Tagged as _, oid::ObjectIdentifier};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::{parse_x509_certificate, x509::X509Version};

/// The first field of a certificate of version 3 (RFC 5280, section 4.1).
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// The extension that marks an authority.
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");

/// The certificate of a client or a server, in a form that webpki reads.
#[derive(Debug)]
pub(super) struct Normalized<'a> {
    pub(super) der: CertificateDer<'a>,
    /// `None`: `der` is the original.
    signed_parts: Option<SignedParts>,
}

/// The part of a certificate that its issuer signs.
#[derive(Debug)]
struct SignedParts {
    of_original: Vec<u8>,
    of_copy: Vec<u8>,
}

impl<'a> Normalized<'a> {
    /// What is damaged stays as it is, for webpki to refuse.
    pub(super) fn of(original: &'a CertificateDer<'_>) -> Self {
        Self::copy_of(original).unwrap_or_else(|| Self { der: original.as_ref().into(), signed_parts: None })
    }

    fn copy_of(original: &[u8]) -> Option<Self> {
        let (_, parsed) = parse_x509_certificate(original).ok()?;
        let mut parts = Vec::<Any>::from_der(original).ok()?;
        let signed = parts.first_mut()?;
        let mut fields: Vec<Any> = signed.decode_as().ok()?;

        if parsed.version() == X509Version::V1 {
            fields.insert(0, Any::from_der(VERSION_3).ok()?);
        } else if parsed.is_ca() {
            remove_mark(fields.last_mut()?).ok()?;
        } else {
            return None;
        }

        let signed_parts = SignedParts { of_original: signed.to_der().ok()?, of_copy: fields.to_der().ok()? };
        *signed = Any::encode_from(&fields).ok()?;
        Some(Self { der: parts.to_der().ok()?.into(), signed_parts: Some(signed_parts) })
    }

    /// An algorithm that checks the original's signature when it is asked for that of the copy.
    pub(super) const fn adapt(&'a self, algorithm: &'a dyn SignatureVerificationAlgorithm) -> Adapted<'a> {
        Adapted { algorithm, signed_parts: self.signed_parts.as_ref() }
    }
}

fn remove_mark(extensions: &mut Any) -> der::Result<()> {
    let mut all = Vec::<Vec<Any>>::from_der(extensions.value())?;
    all.retain(|extension| extension.first().and_then(|id| id.decode_as().ok()) != Some(BASIC_CONSTRAINTS));

    *extensions = Any::new(extensions.tag(), all.to_der()?)?;
    Ok(())
}

#[derive(Debug)]
pub(super) struct Adapted<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    signed_parts: Option<&'a SignedParts>,
}

impl SignatureVerificationAlgorithm for Adapted<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let copied = self.signed_parts.filter(|parts| parts.of_copy == message);
        self.algorithm.verify_signature(key, copied.map_or(message, |parts| &parts.of_original), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
