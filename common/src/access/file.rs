//! The file of users: its form in TOML, and the checks between that and [`Users`].

use super::cluster_secrets::ClusterSecrets;
use super::needs::Right;
use super::providers::{self, GrantForm, ProviderForm, Remotes};
use super::sessions::{Keys, Sessions};
use super::user::{Digest, Grant, Proof, User};
use super::users::Users;
use crate::text::look_alikes;
use bcrypt::HashParts;
use serde::Deserialize;
use std::collections::HashSet;

/// The dearest password hash that is taken: each step doubles the time of a check.
const MAX_COST: u32 = 14;

/// Shorter keys could be guessed.
const SESSION_KEY: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    #[serde(default)]
    open: Vec<Open>,
    session_key: Option<String>,
    public_url: Option<String>,
    #[serde(default, rename = "user")]
    users: Vec<UserForm>,
    #[serde(default, rename = "provider")]
    providers: Vec<ProviderForm>,
    #[serde(default, rename = "grant")]
    grants: Vec<GrantForm>,
}

/// What is answered without credentials.
#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Open {
    Health,
    Metrics,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserForm {
    name: String,
    password_hash: Option<String>,
    token_sha256: Option<String>,
    rights: Vec<Right>,
    #[serde(default)]
    tenants: Vec<String>,
}

/// Reads the text of a file. Where it has no key for sessions, it follows from the cluster's secrets, or `own_key` is one. The error
/// shows no secret. `remotes` has what is known of providers from before a change of the file.
pub(super) fn read(text: &str, secrets: &ClusterSecrets, own_key: &[u8], remotes: &Remotes) -> Result<Users, String> {
    let form: Form = toml::from_str(text).map_err(|error| described(text, &error))?;
    let mut names = HashSet::new();
    for user in &form.users {
        if !names.insert(&user.name) {
            return Err(format!("user {:?} is defined twice", user.name));
        }
    }
    let keys = match &form.session_key {
        None => Keys::of_cluster(secrets.clone(), own_key),
        Some(key) if key.len() >= SESSION_KEY => Keys::one(key.as_bytes()),
        Some(_) => {
            return Err(format!(
                "session_key must have at least {SESSION_KEY} characters; generate one with `openssl rand -hex 32`"
            ));
        }
    };
    let sessions = Sessions::new(keys);
    let open = |what| form.open.contains(&what);
    let (health, metrics) = (open(Open::Health), open(Open::Metrics));
    let users: Result<Vec<User>, String> = form.users.into_iter().map(user).collect();
    let users = users?;
    let providers = providers::read(form.public_url.as_deref(), form.providers, form.grants, remotes)?;
    // A full disk and some editors leave an empty file, which would lock everybody out.
    if users.is_empty() && providers.is_empty() {
        return Err("the file has no [[user]] and no [[provider]], so nobody would have access".to_owned());
    }
    Ok(Users::new(users, providers, sessions, health, metrics))
}

/// The parser's message with its line. The line's text may be a secret and is not shown.
fn described(text: &str, error: &toml::de::Error) -> String {
    let at = error.span().map_or(0, |span| span.start);
    let line = text.get(..at).unwrap_or_default().matches('\n').count() + 1;
    format!("line {line}: {}{}", error.message(), look_alikes(text, at))
}

fn user(form: UserForm) -> Result<User, String> {
    let name = form.name;
    let of = |what: &str| format!("user {name:?}: {what}");
    if name.is_empty() || name.contains(':') {
        return Err(of("the name must not be empty or contain a colon"));
    }
    if form.password_hash.is_none() && form.token_sha256.is_none() {
        return Err(of("password_hash or token_sha256 is required"));
    }
    let grant = Grant::new(&form.rights, &form.tenants).map_err(|error| of(&error))?;
    let password = form.password_hash.as_deref().map(password).transpose();
    let token = form.token_sha256.as_deref().map(token).transpose();
    let proof = Proof::File {
        password: password.map_err(|error| of(&error))?,
        token: token.map_err(|error| of(&error))?,
    };
    Ok(User::new(name.into(), vec![grant], proof))
}

/// `hash` may be the whole line that `htpasswd` prints, with the user's name before a colon.
fn password(hash: &str) -> Result<String, String> {
    let hash = hash.rsplit(':').next().unwrap_or_default().trim();
    let parts: HashParts = hash
        .parse()
        .map_err(|_| "password_hash is not a bcrypt hash; generate one with `htpasswd -nB`".to_owned())?;
    if parts.get_cost() > MAX_COST {
        return Err(format!(
            "the cost of password_hash is above {MAX_COST}: each check would take seconds"
        ));
    }
    Ok(hash.to_owned())
}

/// `line` may be the whole one that `sha256sum` prints, with the file's name, or `-`, behind the digits.
fn token(line: &str) -> Result<Digest, String> {
    let mut digest = Digest::default();
    hex::decode_to_slice(line.split_whitespace().next().unwrap_or_default(), &mut digest)
        .map_err(|_| "token_sha256 must have 64 hexadecimal digits, as printed by `sha256sum`".to_owned())?;
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOxSg445d458Muh7DAHskb6QbtCvdxcie";

    fn refused(text: &str) -> String {
        let read = read(text, &ClusterSecrets::default(), &[0; 32], &Remotes::default());
        read.err().unwrap_or_else(|| panic!("taken: {text}"))
    }

    #[test]
    fn a_file_without_users_is_a_mistake() {
        for text in ["", "\n", "open = [\"health\"]"] {
            assert!(refused(text).contains("no [[user]]"), "{text:?}");
        }
    }

    #[test]
    fn hashes_may_be_whole_lines_as_programs_print_them() {
        let (digits, hash) = ("0f".repeat(32), format!("ann:{HASH}"));
        assert_eq!(token(&format!("{digits}  -")), token(&digits));
        assert_eq!(token(&digits), Ok([0x0f; 32]));
        assert_eq!(password(&hash).unwrap(), HASH);
        assert!(token("").is_err() && token("-").is_err());
    }

    #[test]
    fn mistakes_are_named_without_secrets() {
        let user = |rest: &str| format!("[[user]]\nname = \"u\"\n{rest}");
        let good = "rights = [\"insert\"]\ntenants = [\"*\"]\n";
        for (text, expected) in [
            (user(good), "password_hash or token_sha256"),
            (user(&format!("{good}token_sha256 = \"s3cret\"")), "64 hexadecimal"),
            (user(&format!("{good}password_hash = \"s3cret\"")), "bcrypt"),
            (user(&format!("{good}password = \"s3cret\"")), "line 5: unknown field"),
            (
                user(&format!("password_hash = \"{HASH}\"\nrights = [\"insert\"]")),
                "tenants is required",
            ),
            (
                user(&format!("password_hash = \"{HASH}\"\nrights = []")),
                "rights must list",
            ),
            (
                user(&format!("password_hash = \"{HASH}\"\nrights = [\"all\"]")),
                "unknown variant",
            ),
            (
                user(&format!(
                    "password_hash = \"{HASH}\"\nrights = [\"select\"]\ntenants = [\"a\"]"
                )),
                "tenant",
            ),
            ("open = [\"flags\"]".to_owned(), "line 1: unknown variant"),
            ("session_key = \"short\"".to_owned(), "at least 32"),
            (
                format!(
                    "{}{}",
                    user(&format!("{good}password_hash = \"{HASH}\"\n")),
                    user(&format!("{good}password_hash = \"{HASH}\""))
                ),
                "twice",
            ),
        ] {
            let error = refused(&text);
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_hash_that_takes_too_long_is_refused() {
        let dear = HASH.replace("$04$", "$20$");
        let text = format!("[[user]]\nname = \"u\"\nrights = [\"admin\"]\npassword_hash = \"{dear}\"");
        assert!(refused(&text).contains("above 14"));
    }
}
