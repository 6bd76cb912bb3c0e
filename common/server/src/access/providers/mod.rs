//! Users authenticated by an external identity provider, either with a JWT on any API or with an OpenID Connect login.
//! Nothing about these users is stored.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `config` | Provider settings in the users file |
//! | `jwt`, `keys`, `claims`, `rules` | Pure logic: token parsing, signatures, claims, and the grants that they give |
//! | `client`, `discovery`, `cache`, `rotation`, `remote`, `userinfo` | Requests to a provider, on blocking threads |
//! | `provider` | Token validation |
//! | `account_prompt`, `attempt`, `login`, `ticket` | The browser login flow, and the content of its session cookie |
//! | `oauth_clients` | Settings published for `vtctl login` and MCP clients |

mod account_prompt;
mod attempt;
mod cache;
mod claims;
mod client;
mod config;
mod discovery;
mod error;
mod jwt;
mod keys;
mod login;
mod oauth_clients;
mod provider;
mod remote;
mod rotation;
mod rules;
#[cfg(test)]
mod tests;
mod ticket;
mod userinfo;

pub use account_prompt::account_prompt_cookie;
pub use client::{TrustSettings, send_to_provider};
pub(super) use config::{GrantEntry, ProviderEntry, build_providers};
pub use error::{ProviderDataError, ProviderError};
pub(super) use login::SsoLogin;
pub use login::{LoginRedirect, SsoLoginOutcome};
pub(super) use oauth_clients::TokenRoute;
pub use oauth_clients::{
    DeviceLoginOption, MCP_PATH, MCP_RESOURCE_PATHS, MCP_TEMPO_PATH, RESOURCE_METADATA_PATH, ResourceMetadata,
};
pub(super) use provider::GROUPS_TRUNCATED_MESSAGE;
pub(super) use remote::RemoteProviderRegistry;

use super::UsersFileError;
use super::revocations::{RevocationTracker, SessionGroup};
use super::sessions::now;
use super::user::{AuthUser, TokenDigest, token_digest};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName};
use jwt::ParsedJwt;
use login::ClientSecret;
use provider::{IdentityProvider, wrong_audience, wrong_issuer};
use quick_cache::sync::Cache;
use rotation::TokenSource;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of cached valid tokens.
const TOKEN_CACHE_CAPACITY: usize = 4_000;
/// How long a valid token is accepted without revalidation. A token can outlive a revoked key by this long.
const TOKEN_CACHE_TTL: Duration = Duration::from_secs(60);

/// The start of Google's access tokens, which only Google can read.
const GOOGLE_ACCESS_TOKEN_PREFIX: &[u8] = b"ya29.";

/// Everything in a request that decides whether its token is valid.
type TokenCacheKey = (TokenDigest, Option<HeaderName>, TokenRoute);

/// All providers in the users file, in file order.
pub(super) struct IdentityProviders {
    all: Vec<IdentityProvider>,
    /// Validated tokens, with the expiry time of each entry.
    token_cache: Cache<TokenCacheKey, (Arc<AuthUser>, Instant)>,
}

impl IdentityProviders {
    pub(super) fn none() -> Self {
        Self::new(Vec::new())
    }

    fn new(all: Vec<IdentityProvider>) -> Self {
        let token_cache = Cache::new(if all.is_empty() { 1 } else { TOKEN_CACHE_CAPACITY });
        Self { all, token_cache }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the providers that support browser login.
    pub(super) fn sso_logins(&self) -> impl Iterator<Item = SsoLogin<'_>> {
        self.all.iter().filter_map(|provider| {
            let registration = provider.registration.as_ref()?;
            Some(SsoLogin { provider, registration })
        })
    }

    pub(super) fn sso_login(&self, name: &str) -> Result<SsoLogin<'_>, ProviderError> {
        let found = self.sso_logins().find(|login| *login.provider.name == *name);
        found.ok_or_else(|| ProviderError::rejected_with("no provider with this name supports browser sign-in", name))
    }

    /// Ends the sessions that `sessions_not_before` and `denied_users` exclude, so that they stay ended if these
    /// settings are removed.
    pub(super) fn end_excluded_sessions(&self, revocations: &RevocationTracker) {
        for SsoLogin { provider, registration } in self.sso_logins() {
            if let Some(time) = registration.sessions_not_before {
                revocations.end_group(SessionGroup::Provider(&provider.name).id(), time);
            }
            for user in &provider.denied_users {
                revocations.end_group(SessionGroup::User(user).id(), now());
            }
        }
    }

    pub(super) fn config_warnings(&self) -> impl Iterator<Item = String> {
        let providers = self.all.iter();
        providers.flat_map(|provider| provider.rules.config_warnings(&provider.name))
    }

    /// Fails if a client secret cannot be read. Does blocking I/O.
    pub(super) fn check_secrets(&self) -> Result<(), UsersFileError> {
        self.sso_logins().try_for_each(|SsoLogin { provider, registration }| {
            let secret = registration.secret.as_ref().map(ClientSecret::read).transpose();
            secret.map(drop).map_err(|error| error.in_provider(&provider.name))
        })
    }

    /// Returns the first of the providers' custom headers that has a value in `headers`.
    pub(super) fn token_header(&self, headers: &HeaderMap) -> Option<&HeaderName> {
        let mut header_names = self.all.iter().filter_map(|provider| provider.header.as_ref());
        header_names.find(|name| headers.get_all(*name).iter().any(|value| !value.is_empty()))
    }

    /// Authenticates the token in a provider's custom header. Returns `None` if there is no such header. If there are
    /// several, the first provider in the file wins.
    pub(super) async fn authenticate_header(
        &self,
        headers: &HeaderMap,
        route: TokenRoute,
    ) -> Option<Result<Arc<AuthUser>, ProviderError>> {
        let header = self.token_header(headers)?;
        let mut values = headers.get_all(header).into_iter();
        let (Some(value), None) = (values.next(), values.next()) else {
            return Some(Err(ProviderError::rejected_with(
                "the request has a duplicate token header",
                header.as_str(),
            )));
        };
        let token = value.as_bytes().strip_prefix(b"Bearer ").unwrap_or(value.as_bytes());
        let user = self
            .authenticate_token(token, token_digest(token), Some(header), route)
            .await;
        Some(user.unwrap_or_else(|| {
            Err(ProviderError::rejected_with(
                "the token header does not contain a JWT",
                header.as_str(),
            ))
        }))
    }

    /// Authenticates a token from `header`, or from `authorization` if `header` is `None`. Returns `None` if the token
    /// is not a JWT or there are no providers.
    pub(super) async fn authenticate_token(
        &self,
        token: &[u8],
        digest: TokenDigest,
        header: Option<&HeaderName>,
        route: TokenRoute,
    ) -> Option<Result<Arc<AuthUser>, ProviderError>> {
        if self.is_empty() {
            return None;
        }
        if token.starts_with(GOOGLE_ACCESS_TOKEN_PREFIX) {
            return Some(Err(ProviderError::rejected(
                "Google's access tokens are not JWTs; send an ID token, such as the one that `vtctl token` prints",
            )));
        }
        let key = (digest, header.cloned(), route);
        let now = Instant::now();
        if let Some((user, _)) = self.token_cache.get(&key).filter(|(_, expires_at)| now < *expires_at) {
            return Some(Ok(user));
        }
        // Boxed, so that this future does not increase the size of every request's future.
        let checked = Box::pin(self.validate(&ParsedJwt::parse(token)?, header, route)).await;
        Some(checked.map(|(user, remaining)| {
            self.token_cache
                .insert(key, (user.clone(), now + remaining.min(TOKEN_CACHE_TTL)));
            user
        }))
    }

    /// Returns the `sign_out_url` of the proxy that added a token to this request. The token is not verified, because a
    /// user with an expired token must be able to log out too.
    pub(super) fn proxy_logout_url(&self, headers: &HeaderMap) -> Option<String> {
        self.all.iter().find_map(|provider| {
            let url = provider.sign_out_url.as_ref()?;
            let value = headers
                .get(provider.header.as_ref().unwrap_or(&AUTHORIZATION))?
                .as_bytes();
            let token = ParsedJwt::parse(value.strip_prefix(b"Bearer ").unwrap_or(value))?;
            (provider.is_issuer_of(&token) && provider.is_audience_of(&token)).then(|| url.clone())
        })
    }

    /// Validates a token. Returns its user and its remaining lifetime.
    async fn validate(
        &self,
        token: &ParsedJwt<'_>,
        header: Option<&HeaderName>,
        route: TokenRoute,
    ) -> Result<(Arc<AuthUser>, Duration), ProviderError> {
        let provider = self.find_provider(token, header, route)?;
        let remaining = provider.verify(token, TokenSource::Client).await?;
        let identity = provider.identify(&token.claims)?;
        Ok((Arc::new(provider.user(identity)), remaining))
    }

    fn find_provider(
        &self,
        token: &ParsedJwt<'_>,
        header: Option<&HeaderName>,
        route: TokenRoute,
    ) -> Result<&IdentityProvider, ProviderError> {
        let reads_header = |provider: &&IdentityProvider| header.is_none() || provider.header.as_ref() == header;
        let issuers = self.all.iter().filter(reads_header);
        let mut issuers = issuers.filter(|provider| provider.is_issuer_of(token)).peekable();
        if issuers.peek().is_none() {
            return Err(wrong_issuer(token));
        }
        // Providers with the same issuer share the MCP resources, so a configured audience decides first.
        if let Some(provider) = issuers.clone().find(|provider| provider.is_audience_of(token)) {
            return Ok(provider);
        }
        match (issuers.find(|provider| provider.is_mcp_audience_of(token)), route) {
            (Some(provider), TokenRoute::Mcp) if self.may_belong_to_another(provider, token) => {
                Err(ProviderError::rejected(
                    "the token may belong to another provider with the same issuer: enable mcp_oauth for only one of \
                     them, and use its client",
                ))
            }
            (Some(provider), TokenRoute::Mcp) => Ok(provider),
            (Some(_), TokenRoute::Other) => Err(ProviderError::rejected(
                "the token is for a different audience: it is valid only for the MCP endpoint",
            )),
            (None, _) => Err(wrong_audience(token)),
        }
    }

    /// True if a token for an MCP resource could give the grants of `provider` to a user of another one. This includes
    /// providers that read other headers, because the caller chooses the header.
    fn may_belong_to_another(&self, provider: &IdentityProvider, token: &ParsedJwt<'_>) -> bool {
        let mut others = self
            .all
            .iter()
            .filter(|other| other.name != provider.name && other.is_issuer_of(token));
        others.any(|other| other.is_mcp_audience_of(token) || other.is_client_of(token))
    }
}
