//! Lets webpki check the kinds of certificates that Go takes from a client or a server, and webpki refuses by their form: those of
//! X.509 version 1, and those with the mark of an authority, with critical policies, with [URIs](super::uris), or with
//! [unusual DNS names](super::hostnames::unusual).
//!
//! webpki gets a copy that is of version 3, and lacks those parts. Other hosts, times, key and uses are the original's, and the issuer's
//! signature is checked against the original's bytes. The certificates of issuers are never copied, so one without the mark still
//! cannot issue others.

use super::{hostnames, uris};
use der::{Any, Decode as _, Encode as _, Tag, TagNumber, Tagged as _, oid::ObjectIdentifier};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::{
    extensions::{ParsedExtension, X509Extension},
    parse_x509_certificate,
    x509::X509Version,
};

/// The first field of a certificate of version 3 (RFC 5280, section 4.1).
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// The extension that marks an authority.
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const POLICIES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32");
const ALTERNATIVE_NAMES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
const URI: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(6) };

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

        let is_policy = |it: &X509Extension<'_>| {
            it.critical && matches!(it.parsed_extension(), ParsedExtension::CertificatePolicies(_))
        };
        let unwanted =
            [(parsed.is_ca(), BASIC_CONSTRAINTS), (parsed.extensions().iter().any(is_policy), POLICIES)];
        let unwanted =
            Vec::from_iter(unwanted.into_iter().filter_map(|(is_there, id)| is_there.then_some(id)));
        let has_uris = !uris::of(original).is_empty();
        let unusual = hostnames::unusual(original);

        if parsed.version() == X509Version::V1 {
            fields.insert(0, Any::from_der(VERSION_3).ok()?);
        } else if has_uris || !unusual.is_empty() || !unwanted.is_empty() {
            remove(fields.last_mut()?, &unwanted, has_uris, &unusual).ok()?;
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

/// Removes some extensions and DNS names, and the URIs if there are any.
fn remove(
    extensions: &mut Any,
    unwanted: &[ObjectIdentifier],
    has_uris: bool,
    hosts: &[String],
) -> der::Result<()> {
    let id_of = |extension: &[Any]| extension.first().and_then(|id| id.decode_as().ok());
    let mut all = Vec::<Vec<Any>>::from_der(extensions.value())?;
    all.retain(|extension| id_of(extension).is_none_or(|id| !unwanted.contains(&id)));

    let names = all.iter_mut().find(|extension| id_of(extension) == Some(ALTERNATIVE_NAMES));
    if (has_uris || !hosts.is_empty())
        && let Some([.., value]) = names.map(Vec::as_mut_slice)
    {
        let mut names = Vec::<Any>::from_der(value.value())?;
        names.retain(|name| !has_uris || name.tag() != URI);
        names.retain(|name| name.tag() != DNS_NAME || !hosts.iter().any(|it| it.as_bytes() == name.value()));
        *value = Any::new(value.tag(), names.to_der()?)?;
    }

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
