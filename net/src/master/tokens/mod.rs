//! The tokens that `Authenticate` issues: JSON Web Tokens (RFC 7519) with etcd's claims. Tokens are not stored,
//! so a login needs no log entry.

mod keys;

use crate::shared::{
    limits::TOKEN_TTL,
    rt::{self, Duration},
};
use jsonwebtoken::Algorithm;
use keys::Keys;
use quorate_core::types::ClusterId;
use serde_json::json;
use std::{fmt, sync::Arc};

/// How tokens are signed, and when they expire.
#[derive(Clone)]
pub struct Tokens {
    pub(crate) ttl: Duration,
    /// The operator's keys. `None`: tokens are signed with the cluster's own key.
    keys: Option<Arc<Keys>>,
    cluster: ClusterId,
}

/// What a token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claims {
    pub(crate) user: String,
    /// Identifies the password with which the user logged in. Never 0.
    pub(crate) password_since: u64,
    /// When the token expires, in Unix milliseconds.
    pub(crate) ends_ms: u64,
    /// Tells the token from others of its user. `None`: the caller has sent the password itself.
    pub(crate) login: Option<u64>,
}

impl Default for Tokens {
    fn default() -> Self {
        Self::simple(TOKEN_TTL)
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Tokens").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

impl Tokens {
    /// Tokens signed with the cluster's own key. A token expires at a master when it was not used there for `ttl`.
    #[must_use]
    pub const fn simple(ttl: Duration) -> Self {
        Self { ttl, keys: None, cluster: ClusterId(0) }
    }

    /// Tokens signed with an operator's keys, given as PEM; for HMAC, `private` is the secret. `public` may be empty.
    /// A token expires `ttl` after the login.
    ///
    /// # Errors
    /// The method is unknown, or the keys are no pair for it.
    pub fn jwt(ttl: Duration, method: &str, private: &[u8], public: &[u8]) -> Result<Self, String> {
        Ok(Self { keys: Some(Keys::read(method, private, public)?.into()), ..Self::simple(ttl) })
    }

    /// Binds the tokens to one cluster: a cluster that is restored from a snapshot has the same keys, but another id.
    pub(crate) fn of_cluster(self, cluster: ClusterId) -> Self {
        Self { cluster, ..self }
    }

    /// Whether each use of a token extends its life.
    pub(crate) const fn last_while_used(&self) -> bool {
        self.keys.is_none()
    }

    /// The expiry of a token that is issued now, in Unix milliseconds.
    pub(crate) fn end_ms(&self) -> u64 {
        rt::wall_ms().saturating_add(self.ttl.as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// The operator's keys, or else the cluster's own. The cluster has no key while authentication is disabled.
    fn keys(&self, cluster_key: &[u8]) -> Option<Arc<Keys>> {
        self.keys.clone().or_else(|| {
            (!cluster_key.is_empty()).then(|| Arc::new(Keys::of_secret(Algorithm::HS256, cluster_key)))
        })
    }

    pub(crate) fn issue(&self, cluster_key: &[u8], user: &str, password_since: u64) -> Option<String> {
        let end = self.end_ms().div_ceil(1_000);
        let cluster = self.cluster.to_string();
        let claims = json!({ "username": user, "revision": password_since, "exp": end, "aud": cluster, "login": rt::wall_ms() });

        self.keys(cluster_key)?.sign(&claims)
    }

    /// The claims of a token with a valid signature, even if the token has expired.
    pub(crate) fn check(&self, cluster_key: &[u8], token: &str) -> Option<Claims> {
        let claims = self.keys(cluster_key)?.claims(token)?;
        if claims["aud"] != self.cluster.to_string() {
            return None;
        }

        Some(Claims {
            user: claims["username"].as_str()?.to_owned(),
            password_since: claims["revision"].as_u64().filter(|since| *since > 0)?,
            ends_ms: claims["exp"].as_u64()?.saturating_mul(1_000),
            // A token of an earlier release has only its end to be known by.
            login: claims["login"].as_u64().or(claims["exp"].as_u64()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jsonwebtoken::{EncodingKey, Header};
    use serde_json::Value;

    #[test]
    fn a_token_needs_the_key_the_method_and_all_claims() {
        let tokens = Tokens::default();
        let key = b"key";
        let token = tokens.issue(key, "ann", 7).unwrap();
        assert_eq!(
            tokens.check(key, &token).map(|it| (it.user, it.password_since)),
            Some(("ann".to_owned(), 7))
        );
        assert_eq!(tokens.check(b"other", &token), None);
        assert_eq!(tokens.clone().of_cluster(ClusterId(1)).check(key, &token), None);
        // The header is {"alg":"none"}.
        assert_eq!(
            tokens.check(key, &format!("eyJhbGciOiJub25lIn0.{}.", token.split('.').nth(1).unwrap())),
            None
        );
        let signed = |key, mut claims: Value| {
            claims["aud"] = ClusterId(0).to_string().into();
            jsonwebtoken::encode(&Header::default(), &claims, &EncodingKey::from_secret(key)).unwrap()
        };
        assert_eq!(
            tokens.check(b"", &signed(b"", json!({ "username": "root", "revision": 1, "exp": 1 }))),
            None
        );
        for claims in [
            json!({ "revision": 1, "exp": 1 }),
            json!({ "username": "ann", "revision": 0, "exp": 1 }),
            json!({ "username": "ann", "revision": 1, "exp": "never" }),
        ] {
            assert_eq!(tokens.check(key, &signed(key, claims)), None);
        }
    }
}
