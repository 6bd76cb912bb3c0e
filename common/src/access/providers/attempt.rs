//! A sign-in between the way to the provider and the way back. No node keeps anything of it: the browser has a cookie, and `state`, `nonce`
//! and the verifier of PKCE are signatures of that cookie. So any node with the key of sessions ends what another began.

use super::super::sessions::{Sessions, cookie_named, now};
use super::error::ProviderError;
use super::jwt::BASE64;
use axum::http::HeaderMap;
use base64::Engine as _;
use ring::digest::{SHA256, digest};
use ring::hmac::{Key, sign};
use ring::rand::{SecureRandom as _, SystemRandom};
use subtle::ConstantTimeEq as _;

/// Seconds that people have at the provider.
const LIFE: u64 = 600;
/// The longest address to come back to; it has to fit into the cookie.
const LONGEST_TARGET: usize = 2000;

pub(super) struct Attempt {
    key: Key,
    provider: String,
    /// The cookie's value: random bytes, the end, and the target
    value: String,
    /// Whether browsers come over TLS
    tls: bool,
}

impl Attempt {
    /// `target` is where the browser is led in the end: a path below the public URL.
    pub(super) fn begin(sessions: &Sessions, provider: &str, target: &str, tls: bool) -> Result<Self, ProviderError> {
        let is_plain = target.bytes().all(|byte| byte.is_ascii_graphic());
        let is_path = target.starts_with('/') && !target.starts_with("//") && !target.starts_with("/\\");
        if !is_plain || !is_path || target.len() > LONGEST_TARGET {
            return Err(ProviderError::refused(
                "the return address is not a path on this server",
            ));
        }
        let mut random = [0; 32];
        let filled = SystemRandom::new().fill(&mut random).ok();
        let key = filled.and_then(|()| sessions.keys().into_iter().next());
        Ok(Self {
            key: key.ok_or(ProviderError::refused("the system's random number generator failed"))?,
            provider: provider.to_owned(),
            value: format!("{}.{}.{}", BASE64.encode(random), now() + LIFE, BASE64.encode(target)),
            tls,
        })
    }

    /// The attempt that `state` is of, if this very browser began it.
    pub(super) fn resume(
        sessions: &Sessions,
        provider: &str,
        state: &str,
        headers: &HeaderMap,
        tls: bool,
    ) -> Result<Self, ProviderError> {
        let value = cookie_named(headers, &cookie_name(state, tls)).ok_or(ProviderError::refused(
            "this browser did not start a sign-in with this state parameter in the last ten minutes",
        ))?;
        let mut attempts = sessions.keys().into_iter().map(|key| Self {
            key,
            provider: provider.to_owned(),
            value: value.to_owned(),
            tls,
        });
        let own = attempts.find(|attempt| attempt.state().as_bytes().ct_eq(state.as_bytes()).into());
        let own = own.ok_or(ProviderError::refused(
            "the state parameter is invalid, or was issued by a node with a different session key",
        ))?;
        let end = own.part(1).parse::<u64>().unwrap_or_default();
        if end < now() {
            return Err(ProviderError::refused("the sign-in took more than ten minutes"));
        }
        Ok(own)
    }

    pub(super) fn state(&self) -> String {
        self.derived("state")
    }

    pub(super) fn nonce(&self) -> String {
        self.derived("nonce")
    }

    pub(super) fn verifier(&self) -> String {
        self.derived("verifier")
    }

    pub(super) fn challenge(&self) -> String {
        BASE64.encode(digest(&SHA256, self.verifier().as_bytes()))
    }

    pub(super) fn target(&self) -> String {
        String::from_utf8(BASE64.decode(self.part(2)).unwrap_or_default()).unwrap_or_default()
    }

    /// The header `set-cookie` that has the browser keep it.
    pub(super) fn cookie(&self) -> String {
        self.set_cookie(&self.value, LIFE)
    }

    /// The header `set-cookie` that has the browser forget it.
    pub(super) fn end(&self) -> String {
        self.set_cookie("", 0)
    }

    /// Unlike that of a session it is `Lax`: browsers send no `Strict` one when another site leads them here.
    fn set_cookie(&self, value: &str, seconds: u64) -> String {
        let (name, secure) = (
            cookie_name(&self.state(), self.tls),
            if self.tls { "; Secure" } else { "" },
        );
        format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}")
    }

    fn derived(&self, purpose: &str) -> String {
        let text = format!("sign-in {purpose} {} {}", self.provider, self.value);
        BASE64.encode(sign(&self.key, text.as_bytes()))
    }

    fn part(&self, index: usize) -> &str {
        self.value.split('.').nth(index).unwrap_or_default()
    }
}

/// Each attempt has a cookie of its own, as people sign in in several tabs at once.
fn cookie_name(state: &str, tls: bool) -> String {
    let prefix = if tls { "__Host-" } else { "" };
    format!("{prefix}vt_sign_in_{}", state.get(..8).unwrap_or_default())
}
