//! Users whom a provider vouches for: by a JWT on any API, or by a sign-in with OpenID Connect. Nothing of them is stored.
//!
//! | Files | Job |
//! |---|---|
//! | `form` | What the file of users says |
//! | `jwt`, `keys`, `claims`, `rules` | Pure: a token, its signature, what it says, and what that gives |
//! | `client`, `discovery`, `kept`, `remote` | Asking a provider, on threads that may block |
//! | `provider` | The checks of a token |
//! | `attempt`, `sign_in` | The way of a browser |

mod attempt;
mod claims;
mod client;
mod discovery;
mod error;
mod form;
mod jwt;
mod kept;
mod keys;
mod provider;
mod remote;
mod rules;
mod sign_in;
#[cfg(test)]
mod tests;

pub use error::ProviderError;
pub(super) use form::{GrantForm, ProviderForm, read};
pub(super) use provider::GROUPS_ARE_CUT;
pub(super) use remote::Remotes;
pub(super) use sign_in::SignIn;
pub use sign_in::{Redirect, SignedIn};

use super::user::{Digest, User, digest_of};
use axum::http::{HeaderMap, HeaderName};
use jwt::Jwt;
use provider::{Provider, wrong_audience, wrong_issuer};
use quick_cache::sync::Cache;
use remote::Bearer;
use sign_in::Secret;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How many good tokens are remembered.
const REMEMBERED: usize = 4_000;
/// How long a good token is not checked again. So long it outlasts a key that the provider has withdrawn.
const UNCHECKED: Duration = Duration::from_secs(60);

/// All providers of a file, in its order.
pub(super) struct Providers {
    all: Vec<Provider>,
    /// By a token's digest and the header that it came in, with the time until which that holds
    good: Cache<(Digest, Option<HeaderName>), (Arc<User>, Instant)>,
}

impl Providers {
    fn new(all: Vec<Provider>) -> Self {
        let good = Cache::new(if all.is_empty() { 1 } else { REMEMBERED });
        Self { all, good }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Those at which people sign in with a browser.
    pub(super) fn sign_ins(&self) -> impl Iterator<Item = SignIn<'_>> {
        self.all.iter().filter_map(|provider| {
            let own = provider.registration.as_ref()?;
            Some(SignIn { provider, own })
        })
    }

    pub(super) fn sign_in(&self, name: &str) -> Result<SignIn<'_>, ProviderError> {
        let found = self.sign_ins().find(|sign_in| *sign_in.provider.name == *name);
        found.ok_or_else(|| ProviderError::refused_for("no provider with this name supports browser sign-in", name))
    }

    /// Fails where a client's secret cannot be read. Blocks.
    pub(super) fn check_secrets(&self) -> Result<(), String> {
        self.sign_ins().try_for_each(|SignIn { provider, own }| {
            let secret = own.secret.as_ref().map(Secret::read).transpose();
            secret
                .map(drop)
                .map_err(|error| format!("provider {:?}: {error}", provider.name))
        })
    }

    /// Whose token is in the header of a provider; `None` if there is no such header. Of several the first in the file counts.
    pub(super) async fn by_header(&self, headers: &HeaderMap) -> Option<Result<Arc<User>, ProviderError>> {
        let mut named = self.all.iter().filter_map(|provider| provider.header.as_ref());
        let header = named.find(|name| headers.get_all(*name).iter().any(|value| !value.is_empty()))?;
        let mut values = headers.get_all(header).into_iter();
        let (Some(value), None) = (values.next(), values.next()) else {
            return Some(Err(ProviderError::refused_for(
                "the request has a duplicate token header",
                header.as_str(),
            )));
        };
        let token = value.as_bytes().strip_prefix(b"Bearer ").unwrap_or(value.as_bytes());
        let user = self.by_token(token, digest_of(token), Some(header)).await;
        Some(user.unwrap_or_else(|| {
            Err(ProviderError::refused_for(
                "the token header does not contain a JWT",
                header.as_str(),
            ))
        }))
    }

    /// Whose token this is, which came in `header` or else in `authorization`; `None` if it is no JWT, or there are no providers.
    pub(super) async fn by_token(
        &self,
        token: &[u8],
        digest: Digest,
        header: Option<&HeaderName>,
    ) -> Option<Result<Arc<User>, ProviderError>> {
        if self.is_empty() {
            return None;
        }
        let (key, now) = ((digest, header.cloned()), Instant::now());
        if let Some((user, _)) = self.good.get(&key).filter(|(_, until)| now < *until) {
            return Some(Ok(user));
        }
        // Boxed, as all requests would carry the room for it.
        let checked = Box::pin(self.check(&Jwt::parse(token)?, header)).await;
        Some(checked.map(|(user, left)| {
            self.good.insert(key, (user.clone(), now + left.min(UNCHECKED)));
            user
        }))
    }

    /// A token's user, and for how much longer it counts.
    async fn check(
        &self,
        token: &Jwt<'_>,
        header: Option<&HeaderName>,
    ) -> Result<(Arc<User>, Duration), ProviderError> {
        let provider = self.provider_of(token, header)?;
        let left = provider.check(token, Bearer::Anybody).await?;
        let identity = provider.identify(&token.claims)?;
        Ok((Arc::new(provider.user(identity)), left))
    }

    fn provider_of(&self, token: &Jwt<'_>, header: Option<&HeaderName>) -> Result<&Provider, ProviderError> {
        let reads_it = |provider: &&Provider| header.is_none() || provider.header.as_ref() == header;
        let issuers = self.all.iter().filter(reads_it);
        let mut issuers = issuers.filter(|provider| provider.is_issuer_of(token)).peekable();
        if issuers.peek().is_none() {
            return Err(wrong_issuer(token));
        }
        let provider = issuers.find(|provider| provider.is_audience_of(token));
        provider.ok_or_else(|| wrong_audience(token))
    }
}
