//! Browser login (by password or SSO) and logout for the web UI. The web UI defines the routes.

use super::config::AccessControl;
use super::credentials::ClientCredentials;
use super::file_error::UsersFileError;
use super::providers::{
    DeviceLoginOption, LoginRedirect, ProviderError, ResourceMetadata, SsoLoginOutcome, account_prompt_cookie,
};
use super::revocations::RevocationStore;
use super::sessions;
use super::users::{AuthFailure, UserRegistry};
use axum::http::HeaderMap;
use common_plan::contract::WriteError;
use serde::Serialize;
use std::net::IpAddr;
use std::sync::Arc;

/// The reason why a password login failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoginError {
    #[error("wrong username or password")]
    InvalidCredentials,
    #[error("this is not the query token (expected in the form field `password`)")]
    InvalidQueryToken,
    #[error("too many password checks are in progress: try again")]
    TooManyChecks,
    #[error("this server has no users configured: no sign-in is required")]
    NoUsers,
}

/// The login methods that the server offers.
#[derive(Serialize, Default)]
pub struct LoginOptions {
    passwords: bool,
    /// True if the password is the query token, and there are no user names.
    query_token: bool,
    providers: Vec<SsoLoginOption>,
    /// The providers for `vtctl login`.
    device_logins: Vec<DeviceLoginOption>,
}

#[derive(Serialize)]
struct SsoLoginOption {
    label: String,
    /// Based on the public URL, whichever host name the web UI was opened with, because the cookie must be set for the
    /// host that the browser returns to.
    url: String,
}

/// The result of a logout.
#[derive(Default)]
pub struct LogoutOutcome {
    /// The session's user, if there was a session.
    pub user: Option<Arc<str>>,
    /// The provider's id for that user.
    pub subject: Option<String>,
    /// The `set-cookie` headers that end the session.
    pub cookies: Vec<String>,
    /// The URL at which the browser ends its session with the provider or the proxy.
    pub provider_logout_url: Option<String>,
    /// The reason why the session has so far ended only in this process.
    pub store_error: Option<WriteError>,
}

impl AccessControl {
    /// Makes sessions end on all nodes that use `store`, and stay ended after a restart. Must be called within a Tokio
    /// runtime, before requests are served.
    pub fn share_revocations(&self, store: Arc<dyn RevocationStore>) {
        if let Some(users) = self.users() {
            users.revocations.share(store);
        }
    }

    /// Returns the available login methods. An SSO login starts at `BASE/NAME`, and the provider redirects back to
    /// `BASE/NAME/done`.
    pub fn login_options(&self, base: &str) -> LoginOptions {
        let Some(users) = self.users() else {
            return LoginOptions::default();
        };
        let providers = users.providers.sso_logins().map(|login| SsoLoginOption {
            label: login.label().to_owned(),
            url: login.url(base),
        });
        LoginOptions {
            passwords: users.has_password_users(),
            query_token: users.query_tokens.is_some(),
            providers: providers.collect(),
            device_logins: users.providers.device_logins(),
        }
    }

    /// Returns the OAuth metadata of the resource at `path`, or `None` if no provider is offered to MCP clients.
    pub fn resource_metadata(&self, path: &str) -> Option<ResourceMetadata> {
        self.users()?.providers.resource_metadata(path)
    }

    /// Validates the settings that only a binary with the web UI needs. `has_peers` is true if a browser may return
    /// from the provider to a different node.
    ///
    /// # Errors
    /// Fails if a client secret cannot be read.
    pub fn check_sso_config(&self, has_peers: bool) -> Result<(), UsersFileError> {
        let Some(users) = self.users() else { return Ok(()) };
        if has_peers && users.providers.sso_logins().next().is_some() && !users.sessions.has_shared_key() {
            tracing::warn!(
                "SSO sign-ins fail with several select nodes unless they share a session key: give all of them the \
                 same --cluster.secretFile, or set session_key in the users file"
            );
        }
        users.providers.check_secrets()
    }

    /// True if the users file has a user with this name. An unknown name may be a password typed into the wrong field.
    pub fn has_user(&self, name: &str) -> bool {
        self.users().is_some_and(|users| users.by_name(name).is_some())
    }

    /// Verifies the password and returns the `set-cookie` header that starts a browser session. With `tls`, the cookie
    /// is restricted to secure connections. `peer` is the remote address of the connection.
    ///
    /// # Errors
    /// Fails if the credentials are invalid or too many password checks are in progress.
    pub async fn login(
        &self,
        name: String,
        password: String,
        peer: Option<IpAddr>,
        tls: bool,
    ) -> Result<String, LoginError> {
        let users = self.users().ok_or(LoginError::NoUsers)?;
        let credentials = ClientCredentials::Basic {
            raw: format!("{}:{name}:{password}", name.len()).into_bytes(),
            password: password.into_bytes(),
            name,
        };
        users.login(credentials, peer, tls).await.map_err(|error| match error {
            AuthFailure::TooManyChecks => LoginError::TooManyChecks,
            AuthFailure::InvalidCredentials
            | AuthFailure::MissingCredentials
            | AuthFailure::RevocationsUnknown
            | AuthFailure::Token(_) => {
                count_rejection();
                if users.query_tokens.is_some() {
                    LoginError::InvalidQueryToken
                } else {
                    LoginError::InvalidCredentials
                }
            }
        })
    }

    /// Redirects a browser to a provider. After the login, the browser is sent to `target`, a path under the public
    /// URL.
    ///
    /// # Errors
    /// Fails if the provider is unknown or unavailable, or the path is invalid.
    pub async fn begin_sso_login(
        &self,
        base: &str,
        provider: &str,
        target: &str,
        headers: &HeaderMap,
    ) -> Result<LoginRedirect, ProviderError> {
        let users = self.require_users()?;
        let login = users.providers.sso_login(provider)?;
        login.begin(&users.sessions, base, target, headers).await
    }

    /// Starts the session of a browser that returns from a provider with `query` and `headers`.
    ///
    /// # Errors
    /// Fails if any validation fails, no grant matches, or the provider is unavailable.
    pub async fn finish_sso_login(
        &self,
        base: &str,
        provider: &str,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<SsoLoginOutcome, ProviderError> {
        let users = self.require_users()?;
        let login = users.providers.sso_login(provider)?;
        let result = login.finish(&users.sessions, base, query, headers).await;
        result.inspect_err(|error| {
            if *error != ProviderError::Unavailable {
                count_rejection();
            }
        })
    }

    /// True if the browser that sent `headers` has a valid session.
    pub fn has_session(&self, headers: &HeaderMap) -> bool {
        let session = self.users().zip(sessions::parse_cookie(headers));
        session.is_some_and(|(users, cookie)| matches!(users.by_session(&cookie), Ok(Some(_))))
    }

    /// Ends the session of the browser that sent `headers`. After a logout at the provider, the browser returns to the
    /// path `target`.
    pub async fn logout(&self, headers: &HeaderMap, tls: bool, target: &str) -> LogoutOutcome {
        let mut outcome = LogoutOutcome {
            cookies: sessions::logout_cookies(tls),
            ..LogoutOutcome::default()
        };
        let Some(users) = self.users() else { return outcome };
        if let Some(cookie) = sessions::parse_cookie(headers)
            && let Some(session) = users.signed_session(&cookie)
        {
            let user = &session.user;
            if users.revocations.has_ended(&session) != Some(true) {
                outcome.user = Some(user.name.clone());
                outcome.subject = user.subject().map(str::to_owned);
            }
            // Also if the session has ended here, because an earlier attempt to store that may have failed.
            outcome.store_error = users.revocations.end_session(&cookie, session.started_at).await.err();
            if let Some(login) = user.provider().and_then(|name| users.providers.sso_login(name).ok()) {
                outcome.cookies.push(account_prompt_cookie());
                outcome.provider_logout_url = login.logout_url(target).await;
            }
        }
        if let Some(url) = users.providers.proxy_logout_url(headers) {
            outcome.provider_logout_url = Some(url);
        }
        outcome
    }

    fn require_users(&self) -> Result<Arc<UserRegistry>, ProviderError> {
        self.users().ok_or(ProviderError::Rejected {
            reason: "this server has no users configured: no sign-in is required",
            detail: String::new(),
        })
    }
}

fn count_rejection() {
    metrics::counter!("vt_requests_refused_total", "reason" => "unauthenticated").increment(1);
}
