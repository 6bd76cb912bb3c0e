//! Password verification. It is deliberately slow, so only a few checks run at a time, on blocking threads, and the
//! results are cached under a digest of the presented credentials.

mod limiter;

use super::user::token_digest;
use super::users::AuthFailure;
use limiter::PasswordCheckLimiter;
use quick_cache::sync::Cache;
use std::net::IpAddr;
use std::time::Duration;

/// Maximum time that a check waits for a permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of each result cache: one for valid and one for invalid passwords.
const RESULT_CACHE_CAPACITY: usize = 1_000;
/// Unknown users are verified against a dummy hash, so that timing does not reveal whether a user exists. This one is
/// used if no user has a password.
const DUMMY_HASH: &str = "$2b$10$EGdrhbKUv8Oc9vGiXX0HQOxSg445d458Muh7DAHskb6QbtCvdxcie";

type CredentialsDigest = [u8; 32];

/// Verifies the passwords of one set of users.
pub(super) struct PasswordVerifier {
    salt: CredentialsDigest,
    limiter: PasswordCheckLimiter,
    valid: Cache<CredentialsDigest, ()>,
    invalid: Cache<CredentialsDigest, ()>,
    dummy_hash: String,
}

impl PasswordVerifier {
    /// `hashes` are the users' password hashes.
    pub(super) fn new(hashes: impl Iterator<Item = String>) -> Self {
        Self {
            salt: rand::random(),
            limiter: PasswordCheckLimiter::default(),
            valid: Cache::new(RESULT_CACHE_CAPACITY),
            invalid: Cache::new(RESULT_CACHE_CAPACITY),
            dummy_hash: hashes.last().unwrap_or_else(|| DUMMY_HASH.to_owned()),
        }
    }

    /// True if `password` matches `hash`; always false without a hash. `raw` is the complete credentials as presented
    /// by `peer`.
    pub(super) async fn check(
        &self,
        raw: &[u8],
        password: Vec<u8>,
        hash: Option<&str>,
        peer: Option<IpAddr>,
    ) -> Result<bool, AuthFailure> {
        let key = self.cache_key(raw);
        if let Some(cached) = self.cached_result(&key) {
            return Ok(cached);
        }
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, self.limiter.acquire(peer)).await;
        let Ok(Some(permit)) = permit else {
            return Err(AuthFailure::TooManyChecks);
        };
        // Another request may have verified the same password in the meantime.
        if let Some(cached) = self.cached_result(&key) {
            return Ok(cached);
        }
        let user_exists = hash.is_some();
        let hash = hash.unwrap_or(&self.dummy_hash).to_owned();
        // The permit moves into the task, because the check continues even if the client disconnects.
        let check = move || {
            let _permit = permit;
            bcrypt::non_truncating_verify(password, &hash).unwrap_or(false)
        };
        let matches = tokio::task::spawn_blocking(check).await;
        let is_valid = matches.map_err(|_| AuthFailure::TooManyChecks)? && user_exists;
        let cache = if is_valid { &self.valid } else { &self.invalid };
        cache.insert(key, ());
        Ok(is_valid)
    }

    fn cached_result(&self, key: &CredentialsDigest) -> Option<bool> {
        match (self.valid.get(key), self.invalid.get(key)) {
            (Some(()), _) => Some(true),
            (_, Some(())) => Some(false),
            _ => None,
        }
    }

    fn cache_key(&self, raw: &[u8]) -> CredentialsDigest {
        token_digest(&[&self.salt[..], raw].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_are_cached_by_the_complete_credentials() {
        let hash = bcrypt::hash("open", 4).unwrap();
        let passwords = PasswordVerifier::new(std::iter::once(hash.clone()));
        let check = |raw: &'static [u8], password: &str, hash: Option<&'static str>| {
            passwords.check(raw, password.as_bytes().to_vec(), hash, None)
        };
        let hash: &'static str = hash.leak();
        assert_eq!(check(b"a:open", "open", Some(hash)).await, Ok(true));
        assert_eq!(check(b"a:shut", "shut", Some(hash)).await, Ok(false));
        // The password matches the dummy hash, but the user does not exist.
        assert_eq!(check(b"b:open", "open", None).await, Ok(false));
        let keys =
            [&b"a:open"[..], b"a:shut", b"b:open", b"c"].map(|raw| passwords.cached_result(&passwords.cache_key(raw)));
        assert_eq!(keys, [Some(true), Some(false), Some(false), None]);
    }

    #[tokio::test]
    async fn password_beyond_the_bcrypt_length_limit_is_rejected() {
        let hash = bcrypt::hash("x".repeat(72), 4).unwrap();
        let passwords = PasswordVerifier::new(std::iter::once(hash.clone()));
        let long = "x".repeat(73).into_bytes();
        assert_eq!(passwords.check(b"long", long, Some(&hash), None).await, Ok(false));
    }
}
