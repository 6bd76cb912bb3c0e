//! The state of an SSO login between the redirect to the provider and the callback. Nodes store none of it: the browser
//! holds a cookie, and `state`, `nonce` and the PKCE verifier are signatures of that cookie. Any node with the session
//! key can therefore finish a login that another node started.

use super::error::ProviderError;
use super::jwt::BASE64;
use crate::access::sessions::{SessionSigner, find_cookie, now};
use axum::http::HeaderMap;
use base64::Engine as _;
use ring::digest::{SHA256, digest};
use ring::hmac::{Key, sign};
use subtle::ConstantTimeEq as _;

/// Time allowed for logging in at the provider, in seconds.
const ATTEMPT_TTL_SECS: u64 = 600;
/// Maximum length of the return path, which must fit in the cookie.
const MAX_TARGET_LEN: usize = 2000;

pub(super) struct LoginAttempt {
    key: Key,
    provider: String,
    /// The cookie value: random bytes, the expiry time, and the target.
    value: String,
    /// True if browsers connect over TLS.
    tls: bool,
}

impl LoginAttempt {
    /// `target` is the path under the public URL to which the browser is sent after the login.
    pub(super) fn begin(
        sessions: &SessionSigner,
        provider: &str,
        target: &str,
        tls: bool,
    ) -> Result<Self, ProviderError> {
        let is_plain = target.bytes().all(|byte| byte.is_ascii_graphic());
        let is_path = target.starts_with('/') && !target.starts_with("//") && !target.starts_with("/\\");
        if !is_plain || !is_path || target.len() > MAX_TARGET_LEN {
            return Err(ProviderError::rejected(
                "the return address is not a path on this server",
            ));
        }
        let random: [u8; 32] = rand::random();
        Ok(Self {
            key: sessions.signing_key(),
            provider: provider.to_owned(),
            value: format!(
                "{}.{}.{}",
                BASE64.encode(random),
                now() + ATTEMPT_TTL_SECS,
                BASE64.encode(target)
            ),
            tls,
        })
    }

    /// Restores the attempt that `state` belongs to, provided that the same browser started it.
    pub(super) fn resume(
        sessions: &SessionSigner,
        provider: &str,
        state: &str,
        headers: &HeaderMap,
        tls: bool,
    ) -> Result<Self, ProviderError> {
        let value = find_cookie(headers, &cookie_name(state, tls)).ok_or(ProviderError::UnknownAttempt)?;
        let mut attempts = sessions.keys().into_iter().map(|key| Self {
            key,
            provider: provider.to_owned(),
            value: value.to_owned(),
            tls,
        });
        let matching = attempts.find(|attempt| attempt.state().as_bytes().ct_eq(state.as_bytes()).into());
        let matching = matching.ok_or(ProviderError::rejected(
            "the state parameter is invalid, or was issued by a node with a different session key",
        ))?;
        let expires_at = matching.part(1).parse::<u64>().unwrap_or_default();
        if expires_at < now() {
            return Err(ProviderError::rejected("the sign-in took more than ten minutes"));
        }
        Ok(matching)
    }

    pub(super) fn state(&self) -> String {
        self.derive("state")
    }

    pub(super) fn nonce(&self) -> String {
        self.derive("nonce")
    }

    pub(super) fn verifier(&self) -> String {
        self.derive("verifier")
    }

    pub(super) fn challenge(&self) -> String {
        BASE64.encode(digest(&SHA256, self.verifier().as_bytes()))
    }

    pub(super) fn target(&self) -> String {
        String::from_utf8(BASE64.decode(self.part(2)).unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the `set-cookie` header that stores the attempt in the browser.
    pub(super) fn cookie(&self) -> String {
        self.set_cookie(&self.value, ATTEMPT_TTL_SECS)
    }

    /// Returns the `set-cookie` header that removes the attempt from the browser.
    pub(super) fn removal_cookie(&self) -> String {
        self.set_cookie("", 0)
    }

    /// Unlike the session cookie, this one is `Lax`, because browsers do not send `Strict` cookies when another site
    /// redirects to this one.
    fn set_cookie(&self, value: &str, seconds: u64) -> String {
        let name = cookie_name(&self.state(), self.tls);
        let secure = if self.tls { "; Secure" } else { "" };
        format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}")
    }

    fn derive(&self, purpose: &str) -> String {
        let text = format!("sign-in {purpose} {} {}", self.provider, self.value);
        BASE64.encode(sign(&self.key, text.as_bytes()))
    }

    fn part(&self, index: usize) -> &str {
        self.value.split('.').nth(index).unwrap_or_default()
    }
}

/// Each attempt has its own cookie, because users may log in from several tabs at once.
fn cookie_name(state: &str, tls: bool) -> String {
    let prefix = if tls { "__Host-" } else { "" };
    format!("{prefix}vt_sign_in_{}", state.get(..8).unwrap_or_default())
}
