//! The configured users, and the authentication of a client's credentials against them.

use super::credentials::{ClientCredentials, parse_credentials};
use super::passwords::PasswordVerifier;
use super::providers::{IdentityProviders, ProviderError, TokenRoute};
use super::query_token::QueryTokens;
use super::revocations::{RevocationTracker, SessionGroup, SignedSession};
use super::sessions::{SESSION_TTL, SessionCookie, SessionSigner};
use super::user::{AuthUser, TokenDigest, token_digest};
use axum::http::HeaderMap;
use common_cluster::SessionGroupId;
use std::net::IpAddr;
use std::sync::Arc;
use subtle::{Choice, ConditionallySelectable as _, ConstantTimeEq as _};

/// All users and providers of a users file, and the endpoints that it makes public.
pub(super) struct UserRegistry {
    users: Vec<Arc<AuthUser>>,
    passwords: PasswordVerifier,
    pub(super) providers: IdentityProviders,
    pub(super) sessions: SessionSigner,
    pub(super) revocations: Arc<RevocationTracker>,
    pub(super) health_is_public: bool,
    pub(super) metrics_are_public: bool,
    /// Set if there is no users file. The only user then stands for the holders of these tokens.
    pub(super) query_tokens: Option<Arc<QueryTokens>>,
}

/// The reason why a client could not be authenticated.
#[derive(PartialEq, Debug)]
pub(super) enum AuthFailure {
    MissingCredentials,
    InvalidCredentials,
    /// The password was not checked, because too many checks are in progress.
    TooManyChecks,
    /// This node does not know yet which sessions have ended.
    RevocationsUnknown,
    Token(ProviderError),
}

impl UserRegistry {
    pub(super) fn new(
        users: Vec<AuthUser>,
        providers: IdentityProviders,
        sessions: SessionSigner,
        health_is_public: bool,
        metrics_are_public: bool,
    ) -> Self {
        Self {
            passwords: PasswordVerifier::new(users.iter().filter_map(AuthUser::password).map(str::to_owned)),
            users: users.into_iter().map(Arc::new).collect(),
            providers,
            sessions,
            revocations: Arc::default(),
            health_is_public,
            metrics_are_public,
            query_tokens: None,
        }
    }

    /// Returns the registry of a server without a users file.
    pub(super) fn for_query_tokens(tokens: Arc<QueryTokens>, process_key: &[u8]) -> Self {
        let sessions = SessionSigner::from_cluster(tokens.accepted.clone(), process_key);
        let users = vec![AuthUser::query_token_holder()];
        Self {
            query_tokens: Some(tokens),
            ..Self::new(users, IdentityProviders::none(), sessions, true, true)
        }
    }

    pub(super) fn len(&self) -> usize {
        self.users.len()
    }

    /// Returns warnings about settings that are valid, but probably do not mean what their author intended.
    pub(super) fn config_warnings(&self) -> Vec<String> {
        let of_users = self.users.iter().flat_map(|user| user.config_warnings());
        of_users.chain(self.providers.config_warnings()).collect()
    }

    /// True if any user logs in with a password.
    pub(super) fn has_password_users(&self) -> bool {
        self.users.iter().any(|user| user.password().is_some())
    }

    /// Returns the user with this name from the users file.
    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<AuthUser>> {
        self.users.iter().find(|user| *user.name == *name)
    }

    /// Makes this version of the users file share `revocations` with the earlier ones, and records the sessions that
    /// it ends.
    pub(super) fn adopt_revocations(&mut self, revocations: Arc<RevocationTracker>) {
        let of_passwords = self.users.iter().filter_map(|user| password_group(user));
        let of_providers = self.providers.sso_logins().map(|login| login.session_group());
        let of_key = SessionGroup::Key(&self.sessions.key_fingerprint()).id();
        revocations.set_configured(of_passwords.chain(of_providers).chain([of_key]).collect());
        self.providers.end_excluded_sessions(&revocations);
        self.revocations = revocations;
    }

    /// Returns the user of a session cookie, if the session is valid. The user may have lost all grants.
    pub(super) fn by_session(&self, cookie: &SessionCookie) -> Result<Option<Arc<AuthUser>>, AuthFailure> {
        let Some(session) = self.signed_session(cookie) else {
            return Ok(None);
        };
        let has_ended = self
            .revocations
            .has_ended(&session)
            .ok_or(AuthFailure::RevocationsUnknown)?;
        Ok((!has_ended).then_some(session.user))
    }

    /// Returns the session of a cookie that has a valid signature.
    pub(super) fn signed_session(&self, cookie: &SessionCookie) -> Option<SignedSession> {
        // Names in the users file never contain a colon.
        let mut session = match cookie.name.split_once(':') {
            Some((provider, _)) => self
                .providers
                .sso_login(provider)
                .ok()?
                .session(&self.sessions, cookie)?,
            None => self.password_session(cookie)?,
        };
        session.groups.extend([
            SessionGroup::Cookie(cookie.signature()).id(),
            SessionGroup::User(&cookie.name).id(),
            SessionGroup::Key(&self.sessions.key_fingerprint()).id(),
        ]);
        Some(session)
    }

    fn password_session(&self, cookie: &SessionCookie) -> Option<SignedSession> {
        let user = self
            .by_name(&cookie.name)
            .filter(|user| self.sessions.is_valid(cookie, user))?;
        Some(SignedSession {
            user: user.clone(),
            started_at: cookie.started_at(SESSION_TTL),
            groups: vec![password_group(user)?],
        })
    }

    /// Verifies the credentials and returns the `set-cookie` header that starts a session.
    pub(super) async fn login(
        &self,
        credentials: ClientCredentials,
        peer: Option<IpAddr>,
        tls: bool,
    ) -> Result<String, AuthFailure> {
        let user = self.verify_credentials(credentials, TokenRoute::Other, peer).await?;
        Ok(self.sessions.begin(&user, tls))
    }

    /// Authenticates a request. `peer` is the remote address of the connection.
    ///
    /// A provider's custom header takes precedence over `authorization`, without fallback. Along with it, Grafana and
    /// proxies send tokens meant for other services, or their own credentials, which may grant more than the user has.
    pub(super) async fn authenticate(
        &self,
        headers: &HeaderMap,
        route: TokenRoute,
        session: Option<SessionCookie>,
        peer: Option<IpAddr>,
    ) -> Result<Arc<AuthUser>, AuthFailure> {
        if let Some(found) = self.providers.authenticate_header(headers, route).await {
            return found.map_err(AuthFailure::Token);
        }
        let credentials = parse_credentials(headers);
        if let (ClientCredentials::Missing, Some(session)) = (&credentials, session)
            && let Some(user) = self.by_session(&session)?.filter(|user| user.has_grants())
        {
            return Ok(user);
        }
        self.verify_credentials(credentials, route, peer).await
    }

    async fn verify_credentials(
        &self,
        credentials: ClientCredentials,
        route: TokenRoute,
        peer: Option<IpAddr>,
    ) -> Result<Arc<AuthUser>, AuthFailure> {
        let found = match credentials {
            ClientCredentials::Missing => return Err(AuthFailure::MissingCredentials),
            _ if self.query_tokens.is_some() => {
                let is_valid = self.query_tokens.iter().any(|tokens| tokens.accept(&credentials));
                self.users.first().filter(|_| is_valid)
            }
            ClientCredentials::Malformed => None,
            ClientCredentials::Bearer(token) => {
                let digest = token_digest(&token);
                // Check the users file first, because one of its tokens may look like a JWT.
                let listed = self.by_token(&digest);
                if listed.is_none()
                    && let Some(found) = self.providers.authenticate_token(&token, digest, None, route).await
                {
                    return found.map_err(AuthFailure::Token);
                }
                listed
            }
            ClientCredentials::Basic { name, password, raw } => {
                let user = self.by_name(&name);
                let hash = user.and_then(|user| user.password());
                let is_valid = self.passwords.check(&raw, password, hash, peer).await?;
                user.filter(|_| is_valid)
            }
        };
        found.cloned().ok_or(AuthFailure::InvalidCredentials)
    }

    /// Compares against every user in constant time, so that timing does not reveal which one matched.
    fn by_token(&self, digest: &TokenDigest) -> Option<&Arc<AuthUser>> {
        let mut found = 0u64;
        for (number, user) in (1u64..).zip(&self.users) {
            let is_match = user.token().map_or(Choice::from(0), |token| token.ct_eq(digest));
            found.conditional_assign(&number, is_match);
        }
        let index = usize::try_from(found.checked_sub(1)?).ok()?;
        self.users.get(index)
    }
}

fn password_group(user: &AuthUser) -> Option<SessionGroupId> {
    Some(SessionGroup::Password(&user.name, user.password()?).id())
}
