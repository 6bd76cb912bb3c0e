//! Browser sessions: a signed cookie with the username and the expiry time. The server stores no sessions, so any node
//! with the key can authenticate the user. A session becomes invalid when its user is removed from the users file or
//! the password changes. For SSO users, who are not in the file, the cookie also carries a [`SessionTicket`].

use super::cluster_secrets::ClusterSecrets;
use super::user::AuthUser;
use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac::{HMAC_SHA256, Key, sign, verify};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const COOKIE_NAME: &str = "vt_session";
/// The cookie name over TLS. Browsers accept a cookie with this prefix only from this exact host, not from other hosts
/// in its domain.
const SECURE_COOKIE_NAME: &str = "__Host-vt_session";
/// Lifetime of a session started with a password.
pub(super) const SESSION_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// Maximum lifetime of any session. A user who is disabled at the provider keeps access until the session expires.
pub(super) const MAX_SESSION_TTL: Duration = Duration::from_secs(31 * 24 * 3600);
/// Number of seconds by which the clock of the node that started a session may be ahead of this node's.
const MAX_CLOCK_SKEW_SECS: u64 = 60;

/// Issues and verifies session cookies.
pub(super) enum SessionSigner {
    /// A single key, either configured on all nodes or private to this process.
    Fixed(Key),
    /// Keys derived from the cluster secrets, which are the same on all nodes. The process's own key is the fallback
    /// while there are no secrets.
    FromCluster(ClusterSecrets, Key),
}

/// The session data of a user who is not in the users file.
pub(super) struct SessionTicket<'t> {
    pub(super) name: &'t str,
    /// Stored in the cookie, where the user can read it.
    pub(super) content: &'t [u8],
    /// Signed but not stored. The session is valid only while this value is unchanged.
    pub(super) binding: &'t str,
}

impl SessionTicket<'_> {
    fn signing_input(&self, expires_at: u64) -> Vec<u8> {
        let Self { name, content, binding } = self;
        let head = format!(
            "session 2 {expires_at} {} {} {name}{binding}",
            name.len(),
            binding.len()
        );
        [head.as_bytes(), content].concat()
    }
}

/// The contents of a session cookie, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SessionCookie {
    pub(super) name: String,
    /// In seconds since the Unix epoch.
    expires_at: u64,
    signature: Vec<u8>,
    /// The content of the ticket, or the nonce of a password session.
    content: Vec<u8>,
}

impl SessionCookie {
    /// Returns the signature, which identifies the session.
    pub(super) fn signature(&self) -> &[u8] {
        &self.signature
    }

    /// Returns the start time of a session with this lifetime.
    pub(super) fn started_at(&self, ttl: Duration) -> u64 {
        self.expires_at.saturating_sub(ttl.as_secs())
    }
}

/// Distinguishes the sessions that one user starts in the same second, so that a logout ends only one of them.
pub(super) type SessionNonce = [u8; 8];

impl SessionSigner {
    pub(super) fn fixed(secret: &[u8]) -> Self {
        Self::Fixed(Key::new(HMAC_SHA256, secret))
    }

    pub(super) fn from_cluster(secrets: ClusterSecrets, process_key: &[u8]) -> Self {
        Self::FromCluster(secrets, Key::new(HMAC_SHA256, process_key))
    }

    /// Returns the accepted keys, always at least one.
    pub(super) fn keys(&self) -> Vec<Key> {
        let (secrets, own_key) = match self {
            Self::Fixed(key) => (Vec::new(), key),
            Self::FromCluster(secrets, process_key) => (secrets.current(), process_key),
        };
        if secrets.is_empty() {
            return vec![own_key.clone()];
        }
        let derive = |secret: &Vec<u8>| {
            let derived = sign(&Key::new(HMAC_SHA256, secret), b"sessions");
            Key::new(HMAC_SHA256, derived.as_ref())
        };
        secrets.iter().map(derive).collect()
    }

    pub(super) fn signing_key(&self) -> Key {
        self.keys().swap_remove(0)
    }

    /// Returns a value that changes when the users file sets a different key.
    pub(super) fn key_fingerprint(&self) -> Vec<u8> {
        match self {
            Self::Fixed(key) => sign(key, b"fingerprint").as_ref().to_vec(),
            Self::FromCluster(..) => Vec::new(),
        }
    }

    /// True if other processes can have the same key.
    pub(super) fn has_shared_key(&self) -> bool {
        !matches!(self, Self::FromCluster(secrets, _) if secrets.current().is_empty())
    }

    /// Returns the `set-cookie` header that starts a session. With `tls`, the browser sends the cookie over TLS only.
    pub(super) fn begin(&self, user: &AuthUser, tls: bool) -> String {
        let expires_at = now() + SESSION_TTL.as_secs();
        let nonce: SessionNonce = rand::random();
        let value = self.cookie_value(&user.name, expires_at, &signing_input(user, expires_at, &nonce));
        let value = format!("{value}.{}", BASE64.encode(nonce));
        format_cookie(cookie_name(tls), &value, SESSION_TTL, tls)
    }

    /// Like `begin`, for the user of a ticket.
    pub(super) fn begin_with_ticket(&self, ticket: &SessionTicket<'_>, ttl: Duration, tls: bool) -> String {
        let expires_at = now() + ttl.as_secs();
        let value = self.cookie_value(ticket.name, expires_at, &ticket.signing_input(expires_at));
        format_cookie(
            cookie_name(tls),
            &format!("{value}.{}", BASE64.encode(ticket.content)),
            ttl,
            tls,
        )
    }

    /// True if the cookie was issued to `user` and has not expired.
    pub(super) fn is_valid(&self, session: &SessionCookie, user: &AuthUser) -> bool {
        session.expires_at <= now() + SESSION_TTL.as_secs() + MAX_CLOCK_SKEW_SECS
            && self.verify_cookie(session, &signing_input(user, session.expires_at, &session.content))
    }

    /// Returns the content of the cookie's ticket, if it was issued with this binding and has not expired.
    pub(super) fn ticket_content<'c>(&self, session: &'c SessionCookie, binding: &str) -> Option<&'c [u8]> {
        let name = session.name.as_str();
        let content = session.content.as_slice();
        let signed = SessionTicket { name, content, binding }.signing_input(session.expires_at);
        self.verify_cookie(session, &signed).then_some(content)
    }

    fn cookie_value(&self, name: &str, expires_at: u64, signed: &[u8]) -> String {
        let signature = BASE64.encode(sign(&self.signing_key(), signed));
        format!("{}.{expires_at}.{signature}", BASE64.encode(name))
    }

    fn verify_cookie(&self, session: &SessionCookie, signed: &[u8]) -> bool {
        now() <= session.expires_at
            && self
                .keys()
                .iter()
                .any(|key| verify(key, signed, &session.signature).is_ok())
    }
}

fn cookie_name(tls: bool) -> &'static str {
    if tls { SECURE_COOKIE_NAME } else { COOKIE_NAME }
}

/// Returns the `set-cookie` headers that end a session. Over TLS, the browser may also have an earlier cookie with the
/// non-TLS name.
pub(super) fn logout_cookies(tls: bool) -> Vec<String> {
    let expire = |name| format_cookie(name, "", Duration::ZERO, tls);
    if tls {
        vec![expire(SECURE_COOKIE_NAME), expire(COOKIE_NAME)]
    } else {
        vec![expire(COOKIE_NAME)]
    }
}

/// Formats a cookie that scripts cannot read and that browsers do not send with cross-site requests.
fn format_cookie(name: &str, value: &str, ttl: Duration, tls: bool) -> String {
    let secure = if tls { "; Secure" } else { "" };
    format!(
        "{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Strict{secure}",
        ttl.as_secs()
    )
}

/// Returns the bytes to sign. They include the password hash, so that a password change ends the session.
fn signing_input(user: &AuthUser, expires_at: u64, nonce: &[u8]) -> Vec<u8> {
    let password = user.password().unwrap_or_default();
    let head = format!("session 1 {expires_at} {} {}{password}", user.name.len(), user.name);
    [head.as_bytes(), nonce].concat()
}

/// Parses the session cookie of a request. The `__Host-` cookie takes precedence, because no other host can have set
/// it.
pub(super) fn parse_cookie(headers: &HeaderMap) -> Option<SessionCookie> {
    let named = |name| find_cookie(headers, name);
    let mut parts = named(SECURE_COOKIE_NAME).or_else(|| named(COOKIE_NAME))?.split('.');
    let name = BASE64.decode(parts.next()?).ok()?;
    Some(SessionCookie {
        name: String::from_utf8(name).ok()?,
        expires_at: parts.next()?.parse().ok()?,
        signature: BASE64.decode(parts.next()?).ok()?,
        content: BASE64.decode(parts.next()?).ok()?,
    })
}

/// Returns the value of a request's cookie.
pub(super) fn find_cookie<'h>(headers: &'h HeaderMap, expected_name: &str) -> Option<&'h str> {
    let cookies = headers
        .get_all(COOKIE)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    cookies.flat_map(|all| all.split(';')).find_map(|cookie| {
        let (name, value) = cookie.trim().split_once('=')?;
        (name == expected_name).then_some(value)
    })
}

/// Returns the current time in seconds since the Unix epoch.
pub(super) fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::user::AuthSource;

    fn user(name: &str, password: &str) -> AuthUser {
        let auth_source = AuthSource::File {
            password: Some(password.to_owned()),
            token: None,
        };
        AuthUser::new(name.into(), Vec::new(), auth_source)
    }

    fn with_key(key: &[u8]) -> SessionSigner {
        SessionSigner::fixed(key)
    }

    /// Returns the cookie that a browser sends after it receives this header.
    fn sent_back(set_cookie: &str) -> Option<SessionCookie> {
        let cookie = format!("theme=dark; {}", set_cookie.split(';').next().unwrap());
        parse_cookie(&HeaderMap::from_iter([(COOKIE, cookie.parse().unwrap())]))
    }

    #[test]
    fn session_is_valid_on_every_node_with_the_key() {
        let signer = with_key(b"key");
        let ann = user("Ann: ü", "hash");
        let session = sent_back(&signer.begin(&ann, true)).unwrap();
        assert_eq!(session.name, "Ann: ü");
        assert!(signer.is_valid(&session, &ann) && with_key(b"key").is_valid(&session, &ann));
        assert!(!with_key(b"other").is_valid(&session, &ann));
        assert!(!signer.is_valid(&session, &user("Ann: ü", "another hash")));
        assert!(!signer.is_valid(&session, &user("Bob", "hash")));
    }

    #[test]
    fn session_expiry_cannot_be_extended() {
        let signer = with_key(b"key");
        let ann = user("ann", "hash");
        let session = sent_back(&signer.begin(&ann, false)).unwrap();
        let later = SessionCookie {
            expires_at: session.expires_at + 1,
            ..session.clone()
        };
        assert!(!signer.is_valid(&later, &ann));
        let signature = sign(&signer.signing_key(), &signing_input(&ann, 1_000, &session.content))
            .as_ref()
            .to_vec();
        assert!(!signer.is_valid(
            &SessionCookie {
                expires_at: 1_000,
                signature,
                ..session
            },
            &ann
        ));
    }

    #[test]
    fn ticket_is_valid_only_unmodified_unexpired_and_with_its_binding() {
        let signer = with_key(b"key");
        let ticket = SessionTicket {
            name: "company:ann",
            content: b"sre",
            binding: "a",
        };
        let session = sent_back(&signer.begin_with_ticket(&ticket, SESSION_TTL, false)).unwrap();
        assert_eq!(signer.ticket_content(&session, "a"), Some(&b"sre"[..]));
        assert_eq!(
            signer
                .ticket_content(&session, "b")
                .or(with_key(b"other").ticket_content(&session, "a")),
            None
        );
        let changes: [&dyn Fn(&mut SessionCookie); 4] = [
            &|session| session.name.push('e'),
            &|session| session.content.push(1),
            &|session| session.expires_at += 1,
            &|session| {
                (session.expires_at, session.signature) = (
                    1_000,
                    sign(&signer.keys()[0], &ticket.signing_input(1_000)).as_ref().to_vec(),
                )
            },
        ];
        for change in changes {
            let mut changed = session.clone();
            change(&mut changed);
            assert_eq!(signer.ticket_content(&changed, "a"), None);
        }
    }

    #[test]
    fn cookies_are_restricted_to_this_site() {
        let cookie = with_key(b"key").begin(&user("ann", "hash"), true);
        for attribute in ["HttpOnly", "SameSite=Strict", "Secure", "Max-Age=604800", "Path=/;"] {
            assert!(cookie.contains(attribute), "{cookie}");
        }
        // Browsers reject a `__Host-` cookie that has a domain.
        assert!(cookie.starts_with("__Host-") && !cookie.contains("Domain"), "{cookie}");
        assert!(!logout_cookies(false)[0].contains("Secure"));
        assert_eq!(sent_back(&logout_cookies(false)[0]), None);
    }

    #[test]
    fn secure_cookie_takes_precedence_over_plain_cookie() {
        let signer = with_key(b"key");
        let ann = user("ann", "hash");
        let eve = user("eve", "hash");
        let value = |cookie: String| cookie.split(';').next().unwrap().to_owned();
        let plain = value(signer.begin(&eve, false));
        let username = |cookies: &str| {
            parse_cookie(&HeaderMap::from_iter([(COOKIE, cookies.parse().unwrap())]))
                .unwrap()
                .name
        };
        assert_eq!(username(&plain), "eve");
        // Another host in the domain may have set the first cookie.
        assert_eq!(
            username(&format!("{plain}; {}", value(signer.begin(&ann, true)))),
            "ann"
        );
        assert_eq!(logout_cookies(true).len(), 2);
    }

    #[test]
    fn sessions_stay_valid_during_secret_rotation() {
        let ann = user("ann", "hash");
        let node = |secrets: &'static [&'static str], process_key: &[u8]| {
            let secrets =
                ClusterSecrets::new(move || secrets.iter().map(|secret| secret.as_bytes().to_vec()).collect());
            SessionSigner::from_cluster(secrets, process_key)
        };
        let cookie_from = |from: &SessionSigner| sent_back(&from.begin(&ann, false)).unwrap();
        let before = node(&["old"], b"1");
        let between = node(&["new", "old"], b"2");
        let after = node(&["new"], b"3");
        assert!(between.is_valid(&cookie_from(&before), &ann) && after.is_valid(&cookie_from(&between), &ann));
        assert!(!after.is_valid(&cookie_from(&before), &ann));
        let standalone = node(&[], b"1");
        let other = node(&[], b"2");
        assert!(
            standalone.is_valid(&cookie_from(&standalone), &ann) && !other.is_valid(&cookie_from(&standalone), &ann)
        );
    }
}
