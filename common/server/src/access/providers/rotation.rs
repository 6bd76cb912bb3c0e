//! Verifies signatures against a key set that the provider may rotate at any time. Exporters drop their spans on 401,
//! so a token with an unknown key is rejected only by a key set that is newer than the token.

use super::cache::{RefreshThrottle, RefreshingCache};
use super::error::ProviderError;
use super::jwt::{MAX_CLOCK_SKEW_SECS, ParsedJwt};
use super::keys::{JwkSet, SignatureCheck};
use crate::access::sessions::now;
use jsonwebtoken::Algorithm;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between the refreshes that clients trigger. The OpenTelemetry SDKs retry for about ten seconds.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The party from which a token was received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenSource {
    Client,
    /// The provider itself, so an unknown key must be a new one.
    Provider,
}

pub(super) struct RotatingKeys {
    cache: Arc<RefreshingCache<JwkSet>>,
    unknown_key_throttle: RefreshThrottle,
    /// Some providers replace a key and keep its id. Clients with a deleted key must not delay that refresh.
    invalid_signature_throttle: RefreshThrottle,
}

impl RotatingKeys {
    /// `fetch` may block.
    pub(super) fn new(fetch: impl Fn() -> Result<JwkSet, ProviderError> + Send + Sync + 'static) -> Self {
        Self {
            cache: RefreshingCache::new(fetch),
            unknown_key_throttle: RefreshThrottle::new(MIN_REFRESH_INTERVAL),
            invalid_signature_throttle: RefreshThrottle::new(MIN_REFRESH_INTERVAL),
        }
    }

    pub(super) async fn verify(
        &self,
        token: &ParsedJwt<'_>,
        algorithm: Algorithm,
        source: TokenSource,
    ) -> Result<SignatureCheck, ProviderError> {
        let requested_at = Instant::now();
        let throttle = match self.cache.get().await?.verify(token, algorithm) {
            SignatureCheck::Valid => return Ok(SignatureCheck::Valid),
            SignatureCheck::UnknownKey => &self.unknown_key_throttle,
            SignatureCheck::Invalid => &self.invalid_signature_throttle,
        };
        let throttle = (source == TokenSource::Client).then_some(throttle);
        let (keys, fetched_at) = self.cache.get_since(requested_at, throttle).await?;
        let verdict = keys.verify(token, algorithm);
        if verdict == SignatureCheck::UnknownKey && fetched_at < requested_at && !is_issued_before(token, fetched_at) {
            return Err(ProviderError::KeyRefreshPending);
        }
        Ok(verdict)
    }
}

/// True if the token is older than `time`, even if the provider's clock is behind.
fn is_issued_before(token: &ParsedJwt<'_>, time: Instant) -> bool {
    let age = token.claims.time("iat").map(|issued_at| now() as f64 - issued_at);
    age.is_some_and(|age| age > time.elapsed().as_secs_f64() + MAX_CLOCK_SKEW_SECS)
}
