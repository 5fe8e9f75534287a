//! Hashes of passwords: Argon2id with 19 MiB and two passes, as OWASP's cheat sheet on password storage has it. Each takes some 20 ms.

use crate::{limits::HASH_COST, rt};
use argon2::{
    Argon2, Params, PasswordHash, PasswordHasher as _, PasswordVerifier as _, password_hash::SaltString,
};

#[cfg(not(madsim))]
const COST: Params = Params::DEFAULT;
/// The least that Argon2 allows: a simulation checks hundreds of passwords.
#[cfg(madsim)]
const COST: Params = match Params::new(Params::MIN_M_COST, 1, 1, None) {
    Ok(params) => params,
    Err(_) => panic!("these costs are valid"),
};

/// The hash of a password with a new salt, as a PHC string.
///
/// # Errors
/// The password is empty, or the system has no random numbers.
pub fn hash(password: &str) -> Result<String, String> {
    if password.is_empty() {
        return Err("the password is empty: choose one, or add the user without a password".to_owned());
    }

    let salt = SaltString::encode_b64(&rt::secret()?[..16]).map_err(|error| error.to_string())?;
    Ok(Argon2::from(COST)
        .hash_password(password.as_bytes(), &salt)
        .map_err(|error| error.to_string())?
        .to_string())
}

/// Whether a password matches a stored hash.
/// Takes just as long without a valid hash, so that timing does not reveal which users exist.
pub(crate) fn matches(password: &str, stored: &str) -> bool {
    let is_affordable = |hash: &PasswordHash<'_>| {
        Params::try_from(hash)
            .is_ok_and(|params| u64::from(params.m_cost()) * u64::from(params.t_cost()) <= HASH_COST)
    };

    let Some(stored) = PasswordHash::new(stored).ok().filter(is_affordable) else {
        drop(std::hint::black_box(hash("of nobody")));
        return false;
    };
    Argon2::default().verify_password(password.as_bytes(), &stored).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_password_matches_a_hash_and_none_a_missing_or_ruinous_one() {
        let stored = hash("grün").unwrap();
        assert_ne!(stored, hash("grün").unwrap());
        assert!(stored.starts_with("$argon2id$v=19$m=19456,t=2,") && matches("grün", &stored));
        assert!(!matches("grun", &stored) && !matches("", "") && !matches("of nobody", ""));
        assert!(!matches("grün", &stored.replace("m=19456", "m=4000000000")));
    }
}
