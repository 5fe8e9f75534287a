//! The keys that sign and check tokens, from the files that etcd's `--auth-token` takes.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use p521::{
    ecdsa::signature::{Signer as _, Verifier as _},
    elliptic_curve::sec1::ToSec1Point as _,
    pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _},
};
use ring::signature::{Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use serde_json::Value;

const ES512_HEADER: &str = r#"{"typ":"JWT","alg":"ES512"}"#;

pub(super) enum Keys {
    Library {
        algorithm: Algorithm,
        signing: EncodingKey,
        checking: DecodingKey,
    },
    /// The one method of etcd's that jsonwebtoken lacks (RFC 7518, section 3.4).
    Es512(Box<p521::ecdsa::SigningKey>),
}

impl Keys {
    pub(super) fn of_secret(algorithm: Algorithm, secret: &[u8]) -> Self {
        let signing = EncodingKey::from_secret(secret);
        Self::Library { algorithm, signing, checking: DecodingKey::from_secret(secret) }
    }

    /// Reads the content of the files. The public key follows from the private one, so `public` is only compared, unless it is empty.
    pub(super) fn read(method: &str, private: &[u8], public: &[u8]) -> Result<Self, String> {
        let algorithm = match method.parse() {
            Ok(_) | Err(_) if private.is_empty() => return Err("priv-key is empty".to_owned()),
            Ok(it @ (Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512)) => {
                return Ok(Self::of_secret(it, private));
            }
            Ok(algorithm) => Some(algorithm),
            Err(_) if method == "ES512" => None,
            Err(_) => {
                return Err(format!(
                    "sign-method is `{method}`: it must be HS, RS, PS or ES with 256, 384 or 512, or EdDSA"
                ));
            }
        };

        let wrong = |why: &str| match public {
            [] => format!("priv-key is not for {method}: {why}"),
            _ => format!("priv-key and pub-key are no pair for {method}: {why}"),
        };

        // `openssl ecparam -genkey` writes the parameters of the curve before the key.
        let blocks = |file| pem::parse_many(file).unwrap_or_default();
        let found = blocks(private).iter().find_map(|block| pair(algorithm, block));
        let (keys, own_public) = found.ok_or_else(|| {
            wrong("priv-key must be a private key of that kind, as PEM without a passphrase")
        })?;

        // Each form of a public key has these bytes in it, and so has a certificate.
        let is_own = |block: &pem::Pem| block.contents().windows(own_public.len()).any(|it| it == own_public);
        if !public.is_empty() && !blocks(public).iter().any(is_own) {
            return Err(wrong("leave pub-key out, or write it with `openssl pkey -pubout`"));
        }
        Ok(keys)
    }

    pub(super) fn sign(&self, claims: &Value) -> Option<String> {
        match self {
            Self::Library { algorithm, signing, .. } => {
                jsonwebtoken::encode(&Header::new(*algorithm), claims, signing).ok()
            }
            Self::Es512(key) => {
                let signed = format!("{}.{}", BASE64.encode(ES512_HEADER), BASE64.encode(claims.to_string()));
                let signature: p521::ecdsa::Signature = key.try_sign(signed.as_bytes()).ok()?;
                Some(format!("{signed}.{}", BASE64.encode(signature.to_bytes())))
            }
        }
    }

    /// The claims of a token that these keys have signed. What they say is not checked.
    pub(super) fn claims(&self, token: &str) -> Option<Value> {
        match self {
            Self::Library { algorithm, checking, .. } => {
                let mut only_signature = Validation::new(*algorithm);
                only_signature.validate_exp = false;
                only_signature.validate_aud = false;
                Some(jsonwebtoken::decode(token, checking, &only_signature).ok()?.claims)
            }
            Self::Es512(key) => {
                let (signed, signature) = token.rsplit_once('.')?;
                let signature = p521::ecdsa::Signature::from_slice(&BASE64.decode(signature).ok()?).ok()?;
                key.verifying_key().verify(signed.as_bytes(), &signature).ok()?;
                serde_json::from_slice(&BASE64.decode(signed.split_once('.')?.1).ok()?).ok()
            }
        }
    }
}

/// The keys for a block with a private key, and the bytes of the public key. Without an algorithm, those for ES512.
fn pair(algorithm: Option<Algorithm>, block: &pem::Pem) -> Option<(Keys, Vec<u8>)> {
    let der = block.contents();
    macro_rules! secret_key {
        ($curve:ident) => {{
            let key =
                $curve::SecretKey::from_pkcs8_der(der).ok().or($curve::SecretKey::from_sec1_der(der).ok())?;
            let public = key.public_key().to_sec1_point(false).as_bytes().to_vec();
            (key, public)
        }};
    }
    macro_rules! ecdsa {
        ($curve:ident) => {{
            let (key, public) = secret_key!($curve);
            (
                EncodingKey::from_ec_der(key.to_pkcs8_der().ok()?.as_bytes()),
                DecodingKey::from_ec_der(&public),
                public,
            )
        }};
    }

    let Some(algorithm) = algorithm else {
        let (key, public) = secret_key!(p521);
        return Some((Keys::Es512(Box::new(key.into())), public));
    };
    let (signing, checking, public) = match algorithm {
        Algorithm::ES256 => ecdsa!(p256),
        Algorithm::ES384 => ecdsa!(p384),
        Algorithm::EdDSA => {
            let public = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?.public_key().as_ref().to_vec();
            (EncodingKey::from_ed_der(der), DecodingKey::from_ed_der(&public), public)
        }
        _ => {
            let key = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok()?;
            let public = key.public_key().as_ref().to_vec();
            let signing = EncodingKey::from_rsa_pem(pem::encode(block).as_bytes()).ok()?;
            (signing, DecodingKey::from_rsa_der(&public), public)
        }
    };
    Some((Keys::Library { algorithm, signing, checking }, public))
}
