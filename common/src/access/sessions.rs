//! Sessions of people who sign in with a browser: a cookie that says who it is and until when, signed. The server keeps nothing
//! of it, so any node that has the key knows the user. Whoever is no longer in the file of users, or has another password
//! there, has no session. For a user of a provider, whom the file does not have, the cookie also has a [`Ticket`].

use super::cluster_secrets::ClusterSecrets;
use super::user::User;
use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac::{HMAC_SHA256, Key, sign, verify};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const NAME: &str = "vt_session";
/// The same over TLS. Browsers take a cookie with such a name from this very host only, and not from another one of its domain.
const SECURE_NAME: &str = "__Host-vt_session";
/// How long nobody has to sign in again.
const LIFE: Duration = Duration::from_secs(7 * 24 * 3600);
/// Seconds by which the node that began a session may be ahead of this one.
const SKEW: u64 = 60;

/// Makes and reads cookies.
pub(super) struct Sessions(Keys);

/// What cookies are signed with.
pub(super) enum Keys {
    /// One that an operator has given to all nodes, or that only this process has
    One(Key),
    /// Those that follow from the cluster's secrets, while there are some, or else one's own. All nodes have the same
    OfCluster(ClusterSecrets, Key),
}

impl Keys {
    pub(super) fn one(secret: &[u8]) -> Self {
        Self::One(Key::new(HMAC_SHA256, secret))
    }

    pub(super) fn of_cluster(secrets: ClusterSecrets, own: &[u8]) -> Self {
        Self::OfCluster(secrets, Key::new(HMAC_SHA256, own))
    }

    /// Those that are taken. The first one signs.
    fn all(&self) -> Vec<Key> {
        match self {
            Self::One(key) => vec![key.clone()],
            Self::OfCluster(secrets, own) => {
                let derive = |secret: &Vec<u8>| {
                    let derived = sign(&Key::new(HMAC_SHA256, secret), b"sessions");
                    Key::new(HMAC_SHA256, derived.as_ref())
                };
                let common: Vec<Key> = secrets.now().iter().map(derive).collect();
                if common.is_empty() { vec![own.clone()] } else { common }
            }
        }
    }
}

/// What a session says of a user whom the file does not have.
pub(super) struct Ticket<'t> {
    pub(super) name: &'t str,
    /// Kept in the cookie, where its user can read it
    pub(super) content: &'t [u8],
    /// Only signed: the session counts as long as they are the same
    pub(super) terms: &'t str,
}

impl Ticket<'_> {
    fn signed(&self, until: u64) -> Vec<u8> {
        let Self { name, content, terms } = self;
        let head = format!("session 2 {until} {} {} {name}{terms}", name.len(), terms.len());
        [head.as_bytes(), content].concat()
    }
}

/// What a cookie says before anybody has looked whether it is true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) name: String,
    /// Seconds since 1970
    until: u64,
    mark: Vec<u8>,
    /// That of a ticket
    content: Vec<u8>,
}

impl Sessions {
    pub(super) fn new(keys: Keys) -> Self {
        Self(keys)
    }

    /// Those that are taken. The first one signs.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.0.all()
    }

    /// Whether other processes can have the key.
    pub(super) fn are_shared(&self) -> bool {
        !matches!(&self.0, Keys::OfCluster(secrets, _) if secrets.now().is_empty())
    }

    /// The header `set-cookie` that begins a session. With `tls` the browser sends it over nothing else.
    pub(super) fn begin(&self, user: &User, tls: bool) -> String {
        let until = now() + LIFE.as_secs();
        let value = self.value(&user.name, until, &signed(user, until));
        cookie(cookie_name(tls), &value, LIFE, tls)
    }

    /// The same for the user of a ticket.
    pub(super) fn begin_with(&self, ticket: &Ticket<'_>, life: Duration, tls: bool) -> String {
        let until = now() + life.as_secs();
        let value = self.value(ticket.name, until, &ticket.signed(until));
        cookie(
            cookie_name(tls),
            &format!("{value}.{}", BASE64.encode(ticket.content)),
            life,
            tls,
        )
    }

    /// Whether a claim is `user`'s own, and holds still.
    pub(super) fn is_true(&self, claim: &Claim, user: &User) -> bool {
        claim.until <= now() + LIFE.as_secs() + SKEW && self.holds(claim, &signed(user, claim.until))
    }

    /// The content of a claim's ticket, if it was made under these terms, and holds still.
    pub(super) fn content<'c>(&self, claim: &'c Claim, terms: &str) -> Option<&'c [u8]> {
        let (name, content) = (claim.name.as_str(), claim.content.as_slice());
        let signed = Ticket { name, content, terms }.signed(claim.until);
        self.holds(claim, &signed).then_some(content)
    }

    fn value(&self, name: &str, until: u64, signed: &[u8]) -> String {
        let mark = self.keys().first().map(|key| BASE64.encode(sign(key, signed)));
        format!("{}.{until}.{}", BASE64.encode(name), mark.unwrap_or_default())
    }

    fn holds(&self, claim: &Claim, signed: &[u8]) -> bool {
        now() <= claim.until && self.keys().iter().any(|key| verify(key, signed, &claim.mark).is_ok())
    }
}

fn cookie_name(tls: bool) -> &'static str {
    if tls { SECURE_NAME } else { NAME }
}

/// The headers `set-cookie` that end a session. Over TLS there may be one of before, too.
pub(super) fn end(tls: bool) -> Vec<String> {
    let end = |name| cookie(name, "", Duration::ZERO, tls);
    if tls {
        vec![end(SECURE_NAME), end(NAME)]
    } else {
        vec![end(NAME)]
    }
}

/// Scripts do not see it, and no page of another site has it sent.
fn cookie(name: &str, value: &str, life: Duration, tls: bool) -> String {
    let secure = if tls { "; Secure" } else { "" };
    format!(
        "{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Strict{secure}",
        life.as_secs()
    )
}

/// What is signed. The password is in it by its hash, so that another one ends the session.
fn signed(user: &User, until: u64) -> Vec<u8> {
    let password = user.password().unwrap_or_default();
    format!("session 1 {until} {} {}{password}", user.name.len(), user.name).into_bytes()
}

/// The claim of a request's cookie. One that no other host can have set counts first.
pub(super) fn claim(headers: &HeaderMap) -> Option<Claim> {
    let named = |name| cookie_named(headers, name);
    let mut parts = named(SECURE_NAME).or_else(|| named(NAME))?.split('.');
    let name = BASE64.decode(parts.next()?).ok()?;
    Some(Claim {
        name: String::from_utf8(name).ok()?,
        until: parts.next()?.parse().ok()?,
        mark: BASE64.decode(parts.next()?).ok()?,
        content: BASE64.decode(parts.next().unwrap_or_default()).ok()?,
    })
}

/// The value of a request's cookie.
pub(super) fn cookie_named<'h>(headers: &'h HeaderMap, wanted: &str) -> Option<&'h str> {
    let cookies = headers
        .get_all(COOKIE)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    cookies.flat_map(|all| all.split(';')).find_map(|cookie| {
        let (name, value) = cookie.trim().split_once('=')?;
        (name == wanted).then_some(value)
    })
}

/// Seconds since 1970.
pub(super) fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

#[cfg(test)]
mod tests {
    use super::super::user::Proof;
    use super::*;

    fn user(name: &str, password: &str) -> User {
        let proof = Proof::File {
            password: Some(password.to_owned()),
            token: None,
        };
        User::new(name.into(), Vec::new(), proof)
    }

    fn with_key(key: &[u8]) -> Sessions {
        Sessions::new(Keys::one(key))
    }

    /// The claim that a browser makes after it got this header.
    fn sent_back(set_cookie: &str) -> Option<Claim> {
        let cookie = format!("theme=dark; {}", set_cookie.split(';').next().unwrap());
        claim(&HeaderMap::from_iter([(COOKIE, cookie.parse().unwrap())]))
    }

    #[test]
    fn a_session_is_known_by_all_who_have_the_key() {
        let (own, ann) = (with_key(b"key"), user("Ann: ü", "hash"));
        let claim = sent_back(&own.begin(&ann, true)).unwrap();
        assert_eq!(claim.name, "Ann: ü");
        assert!(own.is_true(&claim, &ann) && with_key(b"key").is_true(&claim, &ann));
        assert!(!with_key(b"other").is_true(&claim, &ann));
        assert!(!own.is_true(&claim, &user("Ann: ü", "another hash")));
        assert!(!own.is_true(&claim, &user("Bob", "hash")));
    }

    #[test]
    fn nobody_makes_a_session_last_longer() {
        let (own, ann) = (with_key(b"key"), user("ann", "hash"));
        let claim = sent_back(&own.begin(&ann, false)).unwrap();
        let later = Claim {
            until: claim.until + 1,
            ..claim.clone()
        };
        assert!(!own.is_true(&later, &ann));
        let mark = sign(&own.0.all()[0], &signed(&ann, 1_000)).as_ref().to_vec();
        assert!(!own.is_true(
            &Claim {
                until: 1_000,
                mark,
                ..claim
            },
            &ann
        ));
    }

    #[test]
    fn a_ticket_counts_unchanged_under_its_terms_and_for_its_time() {
        let own = with_key(b"key");
        let ticket = Ticket {
            name: "company:ann",
            content: b"sre",
            terms: "a",
        };
        let claim = sent_back(&own.begin_with(&ticket, LIFE, false)).unwrap();
        assert_eq!(own.content(&claim, "a"), Some(&b"sre"[..]));
        assert_eq!(
            own.content(&claim, "b").or(with_key(b"other").content(&claim, "a")),
            None
        );
        let changes: [&dyn Fn(&mut Claim); 4] = [
            &|claim| claim.name.push('e'),
            &|claim| claim.content.push(1),
            &|claim| claim.until += 1,
            &|claim| (claim.until, claim.mark) = (1_000, sign(&own.keys()[0], &ticket.signed(1_000)).as_ref().to_vec()),
        ];
        for change in changes {
            let mut changed = claim.clone();
            change(&mut changed);
            assert_eq!(own.content(&changed, "a"), None);
        }
    }

    #[test]
    fn cookies_are_for_this_site_alone() {
        let cookie = with_key(b"key").begin(&user("ann", "hash"), true);
        for attribute in ["HttpOnly", "SameSite=Strict", "Secure", "Max-Age=604800", "Path=/;"] {
            assert!(cookie.contains(attribute), "{cookie}");
        }
        // Browsers refuse one with this name and a domain.
        assert!(cookie.starts_with("__Host-") && !cookie.contains("Domain"), "{cookie}");
        assert!(!end(false)[0].contains("Secure"));
        assert_eq!(sent_back(&end(false)[0]), None);
    }

    #[test]
    fn a_cookie_of_before_counts_until_there_is_a_better_one() {
        let (own, ann, eve) = (with_key(b"key"), user("ann", "hash"), user("eve", "hash"));
        let value = |cookie: String| cookie.split(';').next().unwrap().to_owned();
        let before = value(own.begin(&eve, false));
        let named = |cookies: &str| {
            claim(&HeaderMap::from_iter([(COOKIE, cookies.parse().unwrap())]))
                .unwrap()
                .name
        };
        assert_eq!(named(&before), "eve");
        // Another host of the domain may have set the first one.
        assert_eq!(named(&format!("{before}; {}", value(own.begin(&ann, true)))), "ann");
        assert_eq!(end(true).len(), 2);
    }

    #[test]
    fn all_nodes_of_a_cluster_know_a_session_while_its_secret_is_replaced() {
        let ann = user("ann", "hash");
        let node = |secrets: &'static [&'static str], own: &[u8]| {
            let secrets =
                ClusterSecrets::new(move || secrets.iter().map(|secret| secret.as_bytes().to_vec()).collect());
            Sessions::new(Keys::of_cluster(secrets, own))
        };
        let claim = |from: &Sessions| sent_back(&from.begin(&ann, false)).unwrap();
        let (before, between, after) = (node(&["old"], b"1"), node(&["new", "old"], b"2"), node(&["new"], b"3"));
        assert!(between.is_true(&claim(&before), &ann) && after.is_true(&claim(&between), &ann));
        assert!(!after.is_true(&claim(&before), &ann));
        let (alone, other) = (node(&[], b"1"), node(&[], b"2"));
        assert!(alone.is_true(&claim(&alone), &ann) && !other.is_true(&claim(&alone), &ann));
    }
}
