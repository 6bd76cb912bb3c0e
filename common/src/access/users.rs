//! The users, and how one is found by what a client shows.

use super::credentials::{Shown, shown};
use super::passwords::{Passwords, TooMany};
use super::providers::{ProviderError, Providers};
use super::sessions::{Claim, Sessions};
use super::user::{Digest, User, digest_of};
use axum::http::HeaderMap;
use std::net::IpAddr;
use std::sync::Arc;
use subtle::{Choice, ConditionallySelectable as _, ConstantTimeEq as _};

/// All users and providers of a file, and what it opens to everybody.
pub(super) struct Users {
    users: Vec<Arc<User>>,
    passwords: Passwords,
    pub(super) providers: Providers,
    pub(super) sessions: Sessions,
    pub(super) health_is_open: bool,
    pub(super) metrics_are_open: bool,
}

/// Why nobody is known by what a client shows.
#[derive(Debug)]
pub(super) enum Unknown {
    NothingShown,
    Wrong,
    /// It could not be looked at
    TooMany,
    Token(ProviderError),
}

impl Users {
    pub(super) fn new(
        users: Vec<User>,
        providers: Providers,
        sessions: Sessions,
        health_is_open: bool,
        metrics_are_open: bool,
    ) -> Self {
        Self {
            passwords: Passwords::new(users.iter().filter_map(User::password).map(str::to_owned)),
            users: users.into_iter().map(Arc::new).collect(),
            providers,
            sessions,
            health_is_open,
            metrics_are_open,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.users.len()
    }

    /// Whether anybody signs in with a password.
    pub(super) fn have_passwords(&self) -> bool {
        self.users.iter().any(|user| user.password().is_some())
    }

    /// The user of the file with this name.
    pub(super) fn named(&self, name: &str) -> Option<&Arc<User>> {
        self.users.iter().find(|user| *user.name == *name)
    }

    /// Whose session this is.
    pub(super) fn by_session(&self, claim: &Claim) -> Option<Arc<User>> {
        // No user of the file has a colon in his name.
        let Some((provider, _)) = claim.name.split_once(':') else {
            let user = self.named(&claim.name);
            return user.filter(|user| self.sessions.is_true(claim, user)).cloned();
        };
        let user = self.providers.sign_in(provider).ok()?.user(&self.sessions, claim);
        user.filter(User::has_grants).map(Arc::new)
    }

    /// The header `set-cookie` that begins a session of whoever shows this.
    pub(super) async fn sign_in(&self, shown: Shown, peer: Option<IpAddr>, tls: bool) -> Result<String, Unknown> {
        let user = self.find(shown, peer).await?;
        Ok(self.sessions.begin(&user, tls))
    }

    /// Who sends these headers, at the other end of a connection.
    ///
    /// A provider's header counts before `authorization`, and alone: beside it Grafana and proxies send tokens that are not for us, or
    /// credentials of their own, which may give more than the user has.
    pub(super) async fn sender(
        &self,
        headers: &HeaderMap,
        session: Option<Claim>,
        peer: Option<IpAddr>,
    ) -> Result<Arc<User>, Unknown> {
        if let Some(found) = self.providers.by_header(headers).await {
            return found.map_err(Unknown::Token);
        }
        let shown = shown(headers);
        if let (Shown::Nothing, Some(session)) = (&shown, session)
            && let Some(user) = self.by_session(&session)
        {
            return Ok(user);
        }
        self.find(shown, peer).await
    }

    async fn find(&self, shown: Shown, peer: Option<IpAddr>) -> Result<Arc<User>, Unknown> {
        let found = match shown {
            Shown::Nothing => return Err(Unknown::NothingShown),
            Shown::Unknown => None,
            Shown::Bearer(token) => {
                let digest = digest_of(&token);
                // The file first: one of its tokens may look like a JWT.
                let listed = self.by_token(&digest);
                if listed.is_none()
                    && let Some(found) = self.providers.by_token(&token, digest, None).await
                {
                    return found.map_err(Unknown::Token);
                }
                listed
            }
            Shown::Basic { name, password, whole } => {
                let user = self.named(&name);
                let hash = user.and_then(|user| user.password());
                match self.passwords.check(&whole, password, hash, peer).await {
                    Ok(true) => user,
                    Ok(false) => None,
                    Err(TooMany) => return Err(Unknown::TooMany),
                }
            }
        };
        found.cloned().ok_or(Unknown::Wrong)
    }

    /// Looks at all users, whoever it is.
    fn by_token(&self, shown: &Digest) -> Option<&Arc<User>> {
        let mut found = 0u64;
        for (number, user) in (1u64..).zip(&self.users) {
            let is_this = user.token().map_or(Choice::from(0), |token| token.ct_eq(shown));
            found.conditional_assign(&number, is_this);
        }
        let index = usize::try_from(found.checked_sub(1)?).ok()?;
        self.users.get(index)
    }
}
