//! Signing in with a browser: the code flow of OpenID Connect with PKCE (RFC 7636), and the session that comes of it.

use super::super::sessions::{Claim, Sessions, Ticket};
use super::super::user::User;
use super::attempt::Attempt;
use super::client::{Client, read_file};
use super::discovery::Endpoints;
use super::error::{ProviderError, quoted};
use super::jwt::Jwt;
use super::provider::{Identity, Provider, wrong_audience, wrong_issuer};
use super::remote::Bearer;
use super::rules::Fact;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use url::form_urlencoded;

/// How many codes are redeemed at a time. Each takes a thread, and anybody can bring one.
const AT_ONCE: usize = 16;
/// How long a code waits for its turn.
const PATIENCE: Duration = Duration::from_secs(5);
/// With more facts a cookie could be longer than the 4 KiB that browsers keep.
const MOST_FACTS: usize = 280;

/// This server as a client of a provider.
#[derive(Clone)]
pub(super) struct Registration {
    pub(super) label: String,
    pub(super) client_id: String,
    pub(super) secret: Option<Secret>,
    pub(super) scopes: Vec<String>,
    /// As browsers see the server, without a slash at its end
    pub(super) public_url: String,
    pub(super) session: Duration,
    /// Who signs out does so at the provider, too
    pub(super) end_session: bool,
    pub(super) turns: Turns,
}

#[derive(Clone)]
pub(super) enum Secret {
    Text(String),
    /// Read at each use: programs without the page need not have it
    File(PathBuf),
}

#[derive(Clone)]
pub(super) struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(AT_ONCE)))
    }
}

/// Where a browser is sent, and with which headers `set-cookie`.
pub struct Redirect {
    pub location: String,
    pub cookies: Vec<String>,
}

/// A sign-in that has ended well.
pub struct SignedIn {
    pub user: Arc<str>,
    /// The provider's own id of the user, which stays when names change
    pub subject: String,
    pub groups_are_cut: bool,
    pub next: Redirect,
}

/// The sign-in at one provider.
#[derive(Clone, Copy)]
pub(in crate::access) struct SignIn<'p> {
    pub(super) provider: &'p Provider,
    pub(super) own: &'p Registration,
}

impl Secret {
    pub(super) fn read(&self) -> Result<String, String> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => read_file("client_secret_file", path),
        }
    }
}

impl SignIn<'_> {
    pub(in crate::access) fn label(&self) -> &str {
        &self.own.label
    }

    /// Where a browser begins, if the sign-ins of all providers lie below the path `base`.
    pub(in crate::access) fn url(&self, base: &str) -> String {
        format!("{}{base}/{}", self.own.public_url, self.provider.name)
    }

    /// Leads a browser to the provider.
    pub(in crate::access) async fn begin(
        &self,
        sessions: &Sessions,
        base: &str,
        target: &str,
    ) -> Result<Redirect, ProviderError> {
        let attempt = Attempt::begin(sessions, &self.provider.name, target, self.is_tls())?;
        let mut url = self.provider.remote.endpoints.get().await?.authorization.clone();
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.own.client_id)
            .append_pair("redirect_uri", &self.redirect_uri(base))
            .append_pair("scope", &self.own.scopes.join(" "))
            .append_pair("state", &attempt.state())
            .append_pair("nonce", &attempt.nonce())
            .append_pair("code_challenge", &attempt.challenge())
            .append_pair("code_challenge_method", "S256");
        Ok(Redirect {
            location: url.into(),
            cookies: vec![attempt.cookie()],
        })
    }

    /// Begins the session of a browser that comes back from the provider with `query`.
    pub(in crate::access) async fn finish(
        &self,
        sessions: &Sessions,
        base: &str,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<SignedIn, ProviderError> {
        let state = parameter(query, "state").unwrap_or_default();
        let attempt = Attempt::resume(sessions, &self.provider.name, &state, headers, self.is_tls())?;
        let token = self.redeem(self.code(query)?, attempt.verifier(), base).await?;
        let token = Jwt::parse(token.as_bytes())
            .ok_or(ProviderError::refused("the provider's ID token is not a signed JWT"))?;
        let subject = self.check(&token, &attempt).await?;
        let identity = self.provider.identify(&token.claims)?;
        if identity.facts.len() > MOST_FACTS {
            return Err(ProviderError::refused(
                "the user matches more grants than fit in a session cookie",
            ));
        }
        let mut content = vec![u8::from(identity.groups_are_cut)];
        content.extend(identity.facts.iter().flatten());
        let ticket = Ticket {
            name: &identity.name,
            content: &content,
            terms: &self.terms(),
        };
        let session = sessions.begin_with(&ticket, self.own.session, self.is_tls());
        Ok(SignedIn {
            user: identity.name,
            subject,
            groups_are_cut: identity.groups_are_cut,
            next: Redirect {
                location: format!("{}{}", self.own.public_url, attempt.target()),
                cookies: vec![session, attempt.end()],
            },
        })
    }

    /// Whose session this is.
    pub(in crate::access) fn user(&self, sessions: &Sessions, claim: &Claim) -> Option<User> {
        let (cut, facts) = sessions.content(claim, &self.terms())?.split_first()?;
        let (facts, _): (&[Fact], _) = facts.as_chunks();
        Some(self.provider.user(Identity {
            name: claim.name.as_str().into(),
            facts: facts.iter().copied().collect(),
            groups_are_cut: *cut != 0,
        }))
    }

    /// Where a browser ends its session at the provider, if it shall and can. It comes back to the path `target`.
    pub(in crate::access) async fn end_url(&self, target: &str) -> Option<String> {
        if !self.own.end_session {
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
            .append_pair("client_id", &self.own.client_id)
            .append_pair("post_logout_redirect_uri", &format!("{}{target}", self.own.public_url));
        Some(url.into())
    }

    /// What sessions were begun under. They end when any of it changes.
    fn terms(&self) -> String {
        format!(
            "{:?} {:?} {}",
            self.provider.issuer(),
            self.own.client_id,
            self.own.session.as_secs()
        )
    }

    fn is_tls(&self) -> bool {
        self.own.public_url.starts_with("https://")
    }

    /// Each provider has its own, so that none can pass its answer off as that of another.
    fn redirect_uri(&self, base: &str) -> String {
        format!("{}/done", self.url(base))
    }

    fn code(&self, query: &str) -> Result<String, ProviderError> {
        // RFC 9207
        if let Some(issuer) = parameter(query, "iss").filter(|issuer| issuer != self.provider.issuer()) {
            return Err(ProviderError::refused_for(
                "the response is from a different issuer",
                &issuer,
            ));
        }
        if let Some(error) = parameter(query, "error") {
            let said = format!("{error} {}", parameter(query, "error_description").unwrap_or_default());
            return Err(ProviderError::refused_for(
                "the provider did not sign the user in",
                said.trim(),
            ));
        }
        parameter(query, "code").ok_or(ProviderError::refused(
            "the provider's response has no authorization code",
        ))
    }

    /// The ID token that the provider gives for a code.
    async fn redeem(&self, code: String, verifier: String, base: &str) -> Result<String, ProviderError> {
        let endpoints = self.provider.remote.endpoints.get().await?;
        let client = self.provider.remote.client.clone();
        let Ok(Ok(turn)) = tokio::time::timeout(PATIENCE, self.own.turns.0.clone().acquire_owned()).await else {
            return Err(client.failed(&endpoints.token, "too many sign-ins are waiting for the provider"));
        };
        let (own, redirect_uri) = (self.own.clone(), self.redirect_uri(base));
        let redeemed = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            own.redeem(&client, &endpoints, &code, &verifier, &redirect_uri)
        });
        redeemed.await.map_err(|_| ProviderError::Away)?
    }

    /// The subject of an ID token, if it is the answer to `attempt`.
    async fn check(&self, token: &Jwt<'_>, attempt: &Attempt) -> Result<String, ProviderError> {
        let (claims, client_id) = (&token.claims, &self.own.client_id);
        if !self.provider.is_issuer_of(token) {
            return Err(wrong_issuer(token));
        }
        if !claims.values("aud").contains(client_id) {
            return Err(wrong_audience(token));
        }
        if let Some(party) = claims.text("azp").filter(|party| party != client_id) {
            return Err(ProviderError::refused_for(
                "the token was issued to a different client",
                party,
            ));
        }
        self.provider.check(token, Bearer::Provider).await?;
        if claims.text("nonce") != Some(&attempt.nonce()) {
            return Err(ProviderError::refused("the token's nonce does not match this sign-in"));
        }
        let subject = claims.text("sub").map(str::to_owned);
        subject.ok_or(ProviderError::refused("the token has no subject"))
    }
}

impl Registration {
    /// Blocks.
    fn redeem(
        &self,
        client: &Client,
        at: &Endpoints,
        code: &str,
        verifier: &str,
        redirect_uri: &str,
    ) -> Result<String, ProviderError> {
        #[derive(Deserialize, Default)]
        #[serde(default)]
        struct Answer {
            id_token: Option<String>,
            error: Option<String>,
            error_description: Option<String>,
        }
        let secret = self.secret.as_ref().map(Secret::read).transpose();
        let secret = secret.map_err(|error| client.failed(&at.token, error))?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        let basic = secret.as_deref().filter(|_| !at.secret_in_form);
        let basic = basic.map(|secret| basic_credentials(&self.client_id, secret));
        if basic.is_none() {
            form.push(("client_id", &self.client_id));
            form.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let (status, body) = client.post(&at.token, basic.as_deref(), &form)?;
        let answer: Answer = serde_json::from_str(&body).unwrap_or_default();
        match (status, answer.id_token, answer.error) {
            (200, Some(token), _) => Ok(token),
            (200..500, _, Some(error)) => {
                // Some repeat what they were sent.
                let said = answer.error_description.unwrap_or_default().replace(code, "…");
                let said = secret.map_or(said.clone(), |secret| said.replace(&secret, "…"));
                client.failed(&at.token, format_args!("{} {}", quoted(&error), quoted(&said)));
                Err(ProviderError::refused_for(
                    "the provider rejected the authorization code",
                    &error,
                ))
            }
            _ => Err(client.failed(&at.token, format_args!("status {status}, and no ID token"))),
        }
    }
}

/// Both parts are encoded as in a form first (RFC 6749, 2.3.1).
fn basic_credentials(id: &str, secret: &str) -> String {
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    format!(
        "Basic {}",
        STANDARD.encode(format!("{}:{}", encoded(id), encoded(secret)))
    )
}

fn parameter(query: &str, wanted: &str) -> Option<String> {
    let found = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted);
    found.map(|(_, value)| value.into_owned())
}
