//! Hashes of passwords. Quorate's own are Argon2id with 19 MiB and two passes, as OWASP's cheat sheet on password storage has it;
//! each takes some 20 ms. Those that etcd must be able to check are bcrypt.

use crate::shared::{
    limits::{BCRYPT_COST, HASH_COST},
    rt,
};
use argon2::{Argon2, Params, PasswordHash, PasswordHasher as _, PasswordVerifier as _};
use quorate_core::command::is_bcrypt;

#[cfg(not(madsim))]
const COST: Params = Params::DEFAULT;
/// The least that Argon2 allows: a simulation checks hundreds of passwords.
#[cfg(madsim)]
const COST: Params = match Params::new(Params::MIN_M_COST, 1, 1, None) {
    Ok(params) => params,
    Err(_) => panic!("these costs are valid"),
};

/// bcrypt ignores what follows these first bytes of a password.
const BCRYPT_BYTES: usize = 72;

/// How new passwords are hashed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scheme {
    #[default]
    Argon2,
    Bcrypt {
        cost: u32,
    },
}

impl Scheme {
    /// The hash of a password with a new salt. A password that is too long for bcrypt gets Argon2.
    pub(crate) fn hash(self, password: &str) -> Result<String, String> {
        // bcrypt is the scheme in the place of an etcd, which takes an empty password.
        if password.is_empty() && self == Self::Argon2 {
            return Err("the password is empty: choose one, or add the user without a password".to_owned());
        }

        let salt = rt::secret()?.first_chunk().copied().ok_or("the system has too few random bytes")?;
        match self {
            Self::Bcrypt { cost } if password.len() <= BCRYPT_BYTES => {
                let parts =
                    bcrypt::hash_with_salt(password, cost, salt).map_err(|error| error.to_string())?;
                Ok(parts.format_for_version(bcrypt::Version::TwoA))
            }
            Self::Argon2 | Self::Bcrypt { .. } => {
                let hash = Argon2::from(COST).hash_password_with_salt(password.as_bytes(), &salt);
                hash.map(|hash| hash.to_string()).map_err(|error| error.to_string())
            }
        }
    }

    /// Whether a password matches a stored hash of either scheme. Without a valid hash it takes as long as this scheme does, so
    /// that timing does not reveal which users exist.
    pub(crate) fn matches(self, password: &str, stored: &str) -> bool {
        let is_affordable = |hash: &PasswordHash| {
            Params::try_from(hash)
                .is_ok_and(|params| u64::from(params.m_cost()) * u64::from(params.t_cost()) <= HASH_COST)
        };

        if is_affordable_bcrypt(stored) {
            bcrypt::verify(password, stored).unwrap_or(false)
        } else if let Some(stored) = PasswordHash::new(stored).ok().filter(is_affordable) {
            Argon2::default().verify_password(password.as_bytes(), &stored).is_ok()
        } else {
            drop(std::hint::black_box(self.hash("of nobody")));
            false
        }
    }
}

/// Whether this is a bcrypt hash whose cost is within [`BCRYPT_COST`].
#[must_use]
pub fn is_affordable_bcrypt(hash: &str) -> bool {
    let cost = hash.parse::<bcrypt::HashParts>().map(|parts| parts.get_cost());
    is_bcrypt(hash) && cost.is_ok_and(|cost| (BCRYPT_COST.0..=BCRYPT_COST.1).contains(&cost))
}

/// The Argon2 hash of a password with a new salt, as a PHC string.
///
/// # Errors
/// The password is empty, or the system has no random numbers.
pub fn hash(password: &str) -> Result<String, String> {
    Scheme::Argon2.hash(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(password: &str, stored: &str) -> bool {
        Scheme::Argon2.matches(password, stored)
    }

    #[test]
    fn only_its_password_matches_a_hash_and_none_a_missing_or_ruinous_one() {
        let stored = hash("grün").unwrap();
        assert_ne!(stored, hash("grün").unwrap());
        assert!(stored.starts_with("$argon2id$v=19$m=19456,t=2,p=1$") && matches("grün", &stored));
        assert!(!matches("grun", &stored) && !matches("", "") && !matches("of nobody", ""));
        assert!(!matches("grün", &stored.replace("m=19456", "m=4000000000")));
    }

    #[test]
    fn bcrypt_is_checked_under_any_scheme_and_never_cuts_a_password_off() {
        let bcrypt = Scheme::Bcrypt { cost: 4 };
        let stored = bcrypt.hash("grün").unwrap();
        assert!(stored.starts_with("$2a$04$") && matches("grün", &stored) && !matches("grun", &stored));
        assert!(!matches("grün", &stored.replace("$04$", "$31$")));

        let long = "x".repeat(BCRYPT_BYTES);
        let stored = bcrypt.hash(&format!("{long}a")).unwrap();
        assert!(matches(&format!("{long}a"), &stored) && !matches(&format!("{long}b"), &stored));
    }
}
