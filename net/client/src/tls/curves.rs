//! The ECDSA that Go takes and ring lacks: the curve P-521, and SHA-512 on any curve. RustCrypto computes these.

use p521::{
    ecdsa::signature::{Signer as _, hazmat::PrehashVerifier as _},
    pkcs8::DecodePrivateKey as _,
};
use rustls::{
    SignatureAlgorithm, SignatureScheme,
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring},
    pki_types::{
        AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
        SubjectPublicKeyInfoDer, alg_id,
    },
    sign::{Signer, SigningKey, public_key_to_spki},
};
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use std::sync::{Arc, LazyLock};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = match self.1 {
            Hash::Sha256 => Sha256::digest(message).to_vec(),
            Hash::Sha384 => Sha384::digest(message).to_vec(),
            Hash::Sha512 => Sha512::digest(message).to_vec(),
        };

        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&hash, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verdict = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verdict.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

const P521_SHA256: Algorithm = &Ecdsa(Curve::P521, Hash::Sha256);
const P521_SHA384: Algorithm = &Ecdsa(Curve::P521, Hash::Sha384);
/// TLS 1.3 takes only the first: there, a scheme names the curve as well as the hash.
const WITH_SHA512: &[Algorithm] = &[
    &Ecdsa(Curve::P521, Hash::Sha512),
    &Ecdsa(Curve::P384, Hash::Sha512),
    &Ecdsa(Curve::P256, Hash::Sha512),
];

/// All signatures that are taken, in certificates and in handshakes.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let WebPkiSupportedAlgorithms { all, mapping } = of_ring().signature_verification_algorithms;

    let extended = mapping.iter().map(|&(scheme, algorithms)| match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 => (scheme, &*[algorithms, &[P521_SHA256]].concat().leak()),
        SignatureScheme::ECDSA_NISTP384_SHA384 => (scheme, &*[algorithms, &[P521_SHA384]].concat().leak()),
        _ => (scheme, algorithms),
    });
    WebPkiSupportedAlgorithms {
        all: [all, &[P521_SHA256, P521_SHA384], WITH_SHA512].concat().leak(),
        mapping: Vec::from_iter(extended.chain([(SignatureScheme::ECDSA_NISTP521_SHA512, WITH_SHA512)]))
            .leak(),
    }
});

#[allow(deprecated, reason = "it has no post-quantum key exchange, but builds in seconds")]
pub(super) fn of_ring() -> CryptoProvider {
    ring::default_provider()
}

/// Reads a private key of any kind that is taken.
pub(super) fn signing_key(private: PrivateKeyDer<'static>) -> Option<Arc<dyn SigningKey>> {
    let der = private.secret_der();
    match p521::SecretKey::from_pkcs8_der(der).ok().or_else(|| p521::SecretKey::from_sec1_der(der).ok()) {
        Some(key) => Some(Arc::new(P521Key(key.into()))),
        None => of_ring().key_provider.load_private_key(private).ok(),
    }
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: p521::ecdsa::DerSignature =
            self.0.try_sign(message).map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
