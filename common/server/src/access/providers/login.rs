//! Browser login through the OpenID Connect authorization code flow with PKCE (RFC 7636), and the resulting session.

use super::attempt::LoginAttempt;
use super::claims::JwtClaims;
use super::client::{ProviderClient, read_file};
use super::discovery::OidcEndpoints;
use super::error::{ProviderError, quoted};
use super::jwt::ParsedJwt;
use super::provider::{IdentityProvider, SsoIdentity, wrong_audience, wrong_issuer};
use super::rotation::TokenSource;
use super::{account_prompt, ticket, userinfo};
use crate::access::UsersFileError;
use crate::access::revocations::{SessionGroup, SignedSession};
use crate::access::sessions::{SessionCookie, SessionSigner, SessionTicket};
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common_cluster::SessionGroupId;
use serde::Deserialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use url::form_urlencoded;

/// Maximum number of authorization codes redeemed concurrently. Each occupies a thread, and anyone can submit a code.
pub(super) const MAX_CONCURRENT_CODE_EXCHANGES: usize = 16;
/// Maximum time that a code exchange waits for a permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// This server's registration as an OAuth client of a provider.
#[derive(Clone)]
pub(super) struct ClientRegistration {
    pub(super) label: String,
    pub(super) client_id: String,
    pub(super) secret: Option<ClientSecret>,
    pub(super) scopes: Vec<String>,
    /// The server's URL as browsers see it, without a trailing slash.
    pub(super) public_url: String,
    pub(super) session_ttl: Duration,
    /// Sessions that started up to this time, in seconds since the Unix epoch, have ended.
    pub(super) sessions_not_before: Option<u64>,
    /// True if a logout also ends the session at the provider.
    pub(super) end_session: bool,
    pub(super) exchange_limiter: Arc<Semaphore>,
}

#[derive(Clone)]
pub(super) enum ClientSecret {
    Inline(String),
    /// Read on every use, so that binaries without the web UI do not need the file.
    File(PathBuf),
}

/// A redirect for the browser, with its `set-cookie` headers.
pub struct LoginRedirect {
    pub location: String,
    pub cookies: Vec<String>,
}

/// The result of a successful SSO login.
pub struct SsoLoginOutcome {
    pub user: Arc<str>,
    /// The provider's id for the user, which is stable across name changes.
    pub subject: String,
    pub groups_truncated: bool,
    pub redirect: LoginRedirect,
}

/// The tokens for which an authorization code was exchanged.
struct IssuedTokens {
    id_token: String,
    access_token: Option<String>,
}

/// The login flow of one provider.
#[derive(Clone, Copy)]
pub(in crate::access) struct SsoLogin<'p> {
    pub(super) provider: &'p IdentityProvider,
    pub(super) registration: &'p ClientRegistration,
}

impl ClientSecret {
    pub(super) fn read(&self) -> Result<String, UsersFileError> {
        match self {
            Self::Inline(text) => Ok(text.clone()),
            Self::File(path) => read_file("client_secret_file", path),
        }
    }
}

impl SsoLogin<'_> {
    pub(in crate::access) fn label(&self) -> &str {
        &self.registration.label
    }

    /// Returns the URL at which a browser starts the login. `base` is the parent path of all providers' login routes.
    pub(in crate::access) fn url(&self, base: &str) -> String {
        format!("{}{base}/{}", self.registration.public_url, self.provider.name)
    }

    /// Redirects a browser to the provider.
    pub(in crate::access) async fn begin(
        &self,
        sessions: &SessionSigner,
        base: &str,
        target: &str,
        headers: &HeaderMap,
    ) -> Result<LoginRedirect, ProviderError> {
        let attempt = LoginAttempt::begin(sessions, &self.provider.name, target, self.is_tls())?;
        let mut url = self.provider.remote.endpoints.get().await?.authorization.clone();
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.registration.client_id)
            .append_pair("redirect_uri", &self.redirect_uri(base))
            .append_pair("scope", &self.registration.scopes.join(" "))
            .append_pair("state", &attempt.state())
            .append_pair("nonce", &attempt.nonce())
            .append_pair("code_challenge", &attempt.challenge())
            .append_pair("code_challenge_method", "S256");
        if account_prompt::is_requested(headers) {
            url.query_pairs_mut()
                .append_pair("prompt", self.provider.account_prompt());
        }
        Ok(LoginRedirect {
            location: url.into(),
            cookies: vec![attempt.cookie()],
        })
    }

    /// Starts the session of a browser that returns from the provider with `query`.
    pub(in crate::access) async fn finish(
        &self,
        sessions: &SessionSigner,
        base: &str,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<SsoLoginOutcome, ProviderError> {
        let state = query_parameter(query, "state").unwrap_or_default();
        let attempt = LoginAttempt::resume(sessions, &self.provider.name, &state, headers, self.is_tls())?;
        let tokens = self
            .redeem(self.authorization_code(query)?, attempt.verifier(), base)
            .await?;
        let token = ParsedJwt::parse(tokens.id_token.as_bytes())
            .ok_or(ProviderError::rejected("the provider's ID token is not a signed JWT"))?;
        let subject = self.verify_id_token(&token, &attempt).await?;
        let identity = self
            .identify(token.claims, tokens.access_token.as_deref(), &subject)
            .await?;
        let content = ticket::encode(&identity)?;
        let ticket = SessionTicket {
            name: &identity.name,
            content: &content,
            binding: &self.session_binding(),
        };
        let session = sessions.begin_with_ticket(&ticket, self.registration.session_ttl, self.is_tls());
        let mut cookies = vec![session, attempt.removal_cookie()];
        cookies.extend(account_prompt::is_requested(headers).then(account_prompt::removal_cookie));
        Ok(SsoLoginOutcome {
            user: identity.name,
            subject,
            groups_truncated: identity.groups_truncated,
            redirect: LoginRedirect {
                location: format!("{}{}", self.registration.public_url, attempt.target()),
                cookies,
            },
        })
    }

    /// Returns the session of a cookie, if its signature is valid and its user is not locked out.
    pub(in crate::access) fn session(&self, sessions: &SessionSigner, cookie: &SessionCookie) -> Option<SignedSession> {
        let provider = self.provider;
        let identity = ticket::decode(&cookie.name, sessions.ticket_content(cookie, &self.session_binding())?)?;
        if provider.is_denied(&identity.name, identity.subject.as_deref()) {
            return None;
        }
        let mut groups = vec![self.session_group(), SessionGroup::Provider(&provider.name).id()];
        if let Some(subject) = &identity.subject {
            groups.push(SessionGroup::User(&format!("{}:{subject}", provider.name)).id());
        }
        Some(SignedSession {
            user: Arc::new(provider.user(identity)),
            started_at: cookie.started_at(self.registration.session_ttl),
            groups,
        })
    }

    /// Returns the group of the sessions that are started with the current settings.
    pub(in crate::access) fn session_group(&self) -> SessionGroupId {
        SessionGroup::ProviderSettings(&self.provider.name, &self.session_binding()).id()
    }

    /// Returns the provider's logout URL, if provider logout is enabled and supported. The browser then returns to the
    /// path `target`.
    pub(in crate::access) async fn logout_url(&self, target: &str) -> Option<String> {
        if !self.registration.end_session {
            return None;
        }
        let endpoints = self.provider.remote.endpoints.get().await.ok()?;
        let Some(mut url) = endpoints.end_session.clone() else {
            tracing::warn!(
                provider = &*self.provider.name,
                "end_session is set, but the provider has no end_session_endpoint"
            );
            return None;
        };
        url.query_pairs_mut()
            .append_pair("client_id", &self.registration.client_id)
            .append_pair(
                "post_logout_redirect_uri",
                &format!("{}{target}", self.registration.public_url),
            );
        Some(url.into())
    }

    /// Returns the settings that a session is bound to. Sessions become invalid when any of them changes.
    fn session_binding(&self) -> String {
        format!(
            "{:?} {:?} {}",
            self.provider.issuer(),
            self.registration.client_id,
            self.registration.session_ttl.as_secs()
        )
    }

    fn is_tls(&self) -> bool {
        self.registration.public_url.starts_with("https://")
    }

    /// Each provider has its own redirect URI, so that none can pass off its response as another provider's.
    fn redirect_uri(&self, base: &str) -> String {
        format!("{}/done", self.url(base))
    }

    fn authorization_code(&self, query: &str) -> Result<String, ProviderError> {
        // RFC 9207
        if let Some(issuer) = query_parameter(query, "iss").filter(|issuer| issuer != self.provider.issuer()) {
            return Err(ProviderError::rejected_with(
                "the response is from a different issuer",
                &issuer,
            ));
        }
        if let Some(error) = query_parameter(query, "error") {
            let detail = format!(
                "{error} {}",
                query_parameter(query, "error_description").unwrap_or_default()
            );
            return Err(ProviderError::rejected_with(
                "the provider did not sign the user in",
                detail.trim(),
            ));
        }
        query_parameter(query, "code").ok_or(ProviderError::rejected(
            "the provider's response has no authorization code",
        ))
    }

    /// Exchanges an authorization code for tokens.
    async fn redeem(&self, code: String, verifier: String, base: &str) -> Result<IssuedTokens, ProviderError> {
        let endpoints = self.provider.remote.endpoints.get().await?;
        let client = self.provider.remote.client.clone();
        let permit = self.registration.exchange_limiter.clone().acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(PERMIT_TIMEOUT, permit).await else {
            return Err(client.record_failure(&endpoints.token, "too many sign-ins are waiting for the provider"));
        };
        let registration = self.registration.clone();
        let redirect_uri = self.redirect_uri(base);
        let redeemed = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            registration.redeem(&client, &endpoints, &code, &verifier, &redirect_uri)
        });
        redeemed.await.map_err(|_| ProviderError::Unavailable)?
    }

    /// Derives the identity from the claims of a verified ID token, and from the UserInfo endpoint if grants need more.
    async fn identify(
        &self,
        mut claims: JwtClaims,
        access_token: Option<&str>,
        subject: &str,
    ) -> Result<SsoIdentity, ProviderError> {
        let provider = self.provider;
        // A failure is only logged, because the endpoint may be blocked where the ID token has always been enough.
        if let Some(access_token) = access_token.filter(|_| provider.rules.has_missing_claims(&claims))
            && let Ok(Some(userinfo)) = userinfo::fetch(&provider.remote, access_token, subject).await
        {
            claims.set_userinfo(userinfo);
        }
        provider.identify(&claims)
    }

    /// Verifies that an ID token belongs to `attempt`, and returns its subject.
    async fn verify_id_token(&self, token: &ParsedJwt<'_>, attempt: &LoginAttempt) -> Result<String, ProviderError> {
        let claims = &token.claims;
        let client_id = &self.registration.client_id;
        if !self.provider.is_issuer_of(token) {
            return Err(wrong_issuer(token));
        }
        if !claims.values("aud").contains(client_id) {
            return Err(wrong_audience(token));
        }
        if let Some(party) = claims.string("azp").filter(|party| party != client_id) {
            return Err(ProviderError::rejected_with(
                "the token was issued to a different client",
                party,
            ));
        }
        self.provider.verify(token, TokenSource::Provider).await?;
        if claims.string("nonce") != Some(&attempt.nonce()) {
            return Err(ProviderError::rejected("the token's nonce does not match this sign-in"));
        }
        let subject = claims.string("sub").map(str::to_owned);
        subject.ok_or(ProviderError::rejected("the token has no subject"))
    }
}

impl ClientRegistration {
    /// Calls the token endpoint. Does blocking I/O.
    fn redeem(
        &self,
        client: &ProviderClient,
        endpoints: &OidcEndpoints,
        code: &str,
        verifier: &str,
        redirect_uri: &str,
    ) -> Result<IssuedTokens, ProviderError> {
        #[derive(Deserialize, Default)]
        #[serde(default)]
        struct TokenResponse {
            id_token: Option<String>,
            access_token: Option<String>,
            error: Option<String>,
            error_description: Option<String>,
        }
        let secret = self.secret.as_ref().map(ClientSecret::read).transpose();
        let secret = secret.map_err(|error| client.record_failure(&endpoints.token, error))?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        let basic = secret.as_deref().filter(|_| !endpoints.secret_in_form);
        let basic = basic.map(|secret| basic_credentials(&self.client_id, secret));
        if basic.is_none() {
            form.push(("client_id", &self.client_id));
            form.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let (status, body) = client.post(&endpoints.token, basic.as_deref(), &form)?;
        let response: TokenResponse = serde_json::from_str(&body).unwrap_or_default();
        match (status, response.id_token, response.error) {
            (200, Some(id_token), _) => Ok(IssuedTokens {
                id_token,
                access_token: response.access_token,
            }),
            (200..500, _, Some(error)) => {
                // Some providers echo the request parameters.
                let description = response.error_description.unwrap_or_default().replace(code, "…");
                let description = secret.map_or(description.clone(), |secret| description.replace(&secret, "…"));
                client.record_failure(
                    &endpoints.token,
                    format_args!("{} {}", quoted(&error), quoted(&description)),
                );
                Err(ProviderError::rejected_with(
                    "the provider rejected the authorization code",
                    &error,
                ))
            }
            _ => Err(client.record_failure(&endpoints.token, format_args!("status {status}, and no ID token"))),
        }
    }
}

/// Both parts are form-encoded first (RFC 6749, 2.3.1).
fn basic_credentials(id: &str, secret: &str) -> String {
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    format!(
        "Basic {}",
        STANDARD.encode(format!("{}:{}", encoded(id), encoded(secret)))
    )
}

fn query_parameter(query: &str, key: &str) -> Option<String> {
    let found = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == key);
    found.map(|(_, value)| value.into_owned())
}
