//! What the web interface does for people: it signs them in by a password or at a provider, and out. The paths are its own.

use super::config::Access;
use super::credentials::Shown;
use super::providers::{ProviderError, Redirect, SignedIn};
use super::sessions;
use super::users::{Unknown, Users};
use axum::http::HeaderMap;
use serde::Serialize;
use std::net::IpAddr;
use std::sync::Arc;

/// Why nobody is signed in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotSignedIn {
    #[error("wrong username or password")]
    Wrong,
    #[error("too many password checks are in progress: try again")]
    TooMany,
    #[error("this server has no users configured: no sign-in is required")]
    NoUsers,
}

/// How people can sign in.
#[derive(Serialize, Default)]
pub struct WaysIn {
    passwords: bool,
    providers: Vec<WayIn>,
}

#[derive(Serialize)]
struct WayIn {
    label: String,
    /// At the public URL, by whatever name the page was opened: that is where the cookie has to be when the browser comes back
    url: String,
}

/// A session that ends.
#[derive(Default)]
pub struct SignedOut {
    /// Whose it was, if there was one
    pub user: Option<Arc<str>>,
    /// The headers `set-cookie` that end it
    pub cookies: Vec<String>,
    /// Where the browser ends its session at the provider
    pub next: Option<String>,
}

impl Access {
    /// A sign-in at a provider begins at `BASE/NAME`, and the provider leads back to `BASE/NAME/done`.
    pub fn ways_in(&self, base: &str) -> WaysIn {
        let Some(users) = self.users() else {
            return WaysIn::default();
        };
        let providers = users.providers.sign_ins().map(|sign_in| WayIn {
            label: sign_in.label().to_owned(),
            url: sign_in.url(base),
        });
        WaysIn {
            passwords: users.have_passwords(),
            providers: providers.collect(),
        }
    }

    /// Looks at what only a program with the page needs. `has_peers` says whether browsers may come back to another one.
    ///
    /// # Errors
    /// When the secret of a client cannot be read.
    pub fn check_sign_ins(&self, has_peers: bool) -> Result<(), String> {
        let Some(users) = self.users() else { return Ok(()) };
        if has_peers && users.providers.sign_ins().next().is_some() && !users.sessions.are_shared() {
            tracing::warn!(
                "SSO sign-ins fail with several select nodes unless they share a session key: give all of them the \
                 same --cluster.secretFile, or set session_key in the users file"
            );
        }
        users.providers.check_secrets()
    }

    /// Whether the file has a user of this name. A name that is nobody's may be a password in the wrong field.
    pub fn knows(&self, name: &str) -> bool {
        self.users().is_some_and(|users| users.named(name).is_some())
    }

    /// The header `set-cookie` that begins a session of this user's browser; with `tls` one for secure connections alone. `peer` is
    /// the other end of its connection.
    ///
    /// # Errors
    /// When there is no such user, or no time to look.
    pub async fn sign_in(
        &self,
        name: String,
        password: String,
        peer: Option<IpAddr>,
        tls: bool,
    ) -> Result<String, NotSignedIn> {
        let users = self.users().ok_or(NotSignedIn::NoUsers)?;
        let shown = Shown::Basic {
            whole: format!("{}:{name}:{password}", name.len()).into_bytes(),
            password: password.into_bytes(),
            name,
        };
        users.sign_in(shown, peer, tls).await.map_err(|unknown| match unknown {
            Unknown::TooMany => NotSignedIn::TooMany,
            Unknown::Wrong | Unknown::NothingShown | Unknown::Token(_) => {
                count_refusal();
                NotSignedIn::Wrong
            }
        })
    }

    /// Leads a browser to a provider. In the end it comes to `target`, a path below the public URL.
    ///
    /// # Errors
    /// When there is no such provider or path, or the provider is away.
    pub async fn begin_sign_in(&self, base: &str, provider: &str, target: &str) -> Result<Redirect, ProviderError> {
        let users = self.with_providers()?;
        let sign_in = users.providers.sign_in(provider)?;
        sign_in.begin(&users.sessions, base, target).await
    }

    /// Begins the session of a browser that comes back from a provider with `query` and `headers`.
    ///
    /// # Errors
    /// When any check fails, no grant fits, or the provider is away.
    pub async fn finish_sign_in(
        &self,
        base: &str,
        provider: &str,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<SignedIn, ProviderError> {
        let users = self.with_providers()?;
        let sign_in = users.providers.sign_in(provider)?;
        let signed_in = sign_in.finish(&users.sessions, base, query, headers).await;
        signed_in.inspect_err(|error| {
            if *error != ProviderError::Away {
                count_refusal();
            }
        })
    }

    /// Ends the session of the browser that sends `headers`. From a provider it comes back to the path `target`.
    pub async fn sign_out(&self, headers: &HeaderMap, tls: bool, target: &str) -> SignedOut {
        let mut out = SignedOut {
            cookies: sessions::end(tls),
            ..SignedOut::default()
        };
        if let Some(users) = self.users()
            && let Some(user) = sessions::claim(headers).and_then(|claim| users.by_session(&claim))
        {
            out.user = Some(user.name.clone());
            if let Some(sign_in) = user.provider().and_then(|name| users.providers.sign_in(name).ok()) {
                out.next = sign_in.end_url(target).await;
            }
        }
        out
    }

    fn with_providers(&self) -> Result<Arc<Users>, ProviderError> {
        self.users().ok_or(ProviderError::Refused {
            reason: "this server has no users configured: no sign-in is required",
            detail: String::new(),
        })
    }
}

fn count_refusal() {
    metrics::counter!("vt_requests_refused_total", "reason" => "unauthenticated").increment(1);
}
