//! The users file: its TOML schema, and its validation and conversion into [`UserRegistry`].

use super::cluster_secrets::ClusterSecrets;
use super::file_error::UsersFileError;
use super::permissions::Permission;
use super::providers::{self, GrantEntry, ProviderEntry, RemoteProviderRegistry};
use super::sessions::SessionSigner;
use super::user::{AuthSource, AuthUser, PermissionGrant, TokenDigest};
use super::users::UserRegistry;
use bcrypt::HashParts;
use common_model::text::parse_error_hint;
use serde::Deserialize;
use std::collections::HashSet;

/// Maximum accepted bcrypt cost. Each increment doubles the time of a password check.
const MAX_BCRYPT_COST: u32 = 14;

/// Minimum length of the session key. Shorter keys could be guessed.
const MIN_SESSION_KEY_LEN: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UsersFile {
    #[serde(default)]
    open: Vec<PublicEndpoint>,
    session_key: Option<String>,
    public_url: Option<String>,
    #[serde(default, rename = "user")]
    users: Vec<UserEntry>,
    #[serde(default, rename = "provider")]
    providers: Vec<ProviderEntry>,
    #[serde(default, rename = "grant")]
    grants: Vec<GrantEntry>,
}

/// Endpoints that can be served without credentials.
#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
enum PublicEndpoint {
    Health,
    Metrics,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserEntry {
    name: String,
    password_hash: Option<String>,
    token_sha256: Option<String>,
    permissions: Vec<Permission>,
    #[serde(default)]
    tenants: Vec<String>,
}

/// Parses the contents of a users file. If it has no session key, the key is derived from the cluster secrets, with
/// `process_key` as the fallback. `remotes` preserves cached provider data across reloads. Errors never contain
/// secrets.
pub(super) fn parse(
    text: &str,
    secrets: &ClusterSecrets,
    process_key: &[u8],
    remotes: &RemoteProviderRegistry,
) -> Result<UserRegistry, UsersFileError> {
    let file: UsersFile = toml::from_str(text).map_err(|error| UsersFileError::Syntax(describe_error(text, &error)))?;
    let mut names = HashSet::new();
    for user in &file.users {
        if !names.insert(&user.name) {
            return Err(UsersFileError::DuplicateUser(user.name.clone()));
        }
    }
    let sessions = match &file.session_key {
        None => SessionSigner::from_cluster(secrets.clone(), process_key),
        Some(key) if key.len() >= MIN_SESSION_KEY_LEN => SessionSigner::fixed(key.as_bytes()),
        Some(_) => {
            return Err(UsersFileError::ShortSessionKey {
                min: MIN_SESSION_KEY_LEN,
            });
        }
    };
    let is_public = |endpoint| file.open.contains(&endpoint);
    let health = is_public(PublicEndpoint::Health);
    let metrics = is_public(PublicEndpoint::Metrics);
    let users: Result<Vec<AuthUser>, UsersFileError> = file.users.into_iter().map(parse_user).collect();
    let users = users?;
    let providers = providers::build_providers(file.public_url.as_deref(), file.providers, file.grants, remotes)?;
    // A full disk and some editors can leave an empty file, which would lock everyone out.
    if users.is_empty() && providers.is_empty() {
        return Err(UsersFileError::MissingSetting(
            "the file has no [[user]] and no [[provider]], so nobody would have access",
        ));
    }
    Ok(UserRegistry::new(users, providers, sessions, health, metrics))
}

/// Returns the parser's message with its line number. The line itself is omitted because it may contain a secret.
fn describe_error(text: &str, error: &toml::de::Error) -> String {
    let offset = error.span().map_or(0, |span| span.start);
    let line = text.get(..offset).unwrap_or_default().matches('\n').count() + 1;
    format!("line {line}: {}{}", error.message(), parse_error_hint(text, offset))
}

fn parse_user(entry: UserEntry) -> Result<AuthUser, UsersFileError> {
    let name = entry.name;
    let with_context = |error| UsersFileError::InUser {
        name: name.clone(),
        error: Box::new(error),
    };
    if name.is_empty() || name.contains(':') {
        return Err(with_context(UsersFileError::InvalidSetting(
            "the name must not be empty or contain a colon",
        )));
    }
    if entry.password_hash.is_none() && entry.token_sha256.is_none() {
        return Err(with_context(UsersFileError::MissingSetting(
            "password_hash or token_sha256 is required",
        )));
    }
    let grant = PermissionGrant::new(&entry.permissions, &entry.tenants).map_err(with_context)?;
    let password = entry.password_hash.as_deref().map(parse_password_hash).transpose();
    let token = entry.token_sha256.as_deref().map(parse_token_digest).transpose();
    let auth_source = AuthSource::File {
        password: password.map_err(with_context)?,
        token: token.map_err(with_context)?,
    };
    Ok(AuthUser::new(name.into(), vec![grant], auth_source))
}

/// `hash` may be the whole line printed by `htpasswd`, including the username and the colon.
fn parse_password_hash(hash: &str) -> Result<String, UsersFileError> {
    let hash = hash.rsplit(':').next().unwrap_or_default().trim();
    let parts: HashParts = hash.parse().map_err(|_| {
        UsersFileError::InvalidSetting("password_hash is not a bcrypt hash; generate one with `htpasswd -nB`")
    })?;
    if parts.get_cost() > MAX_BCRYPT_COST {
        return Err(UsersFileError::ExpensiveHash { max: MAX_BCRYPT_COST });
    }
    Ok(hash.to_owned())
}

/// `line` may be the whole line printed by `sha256sum`, with the file name or `-` after the digits.
fn parse_token_digest(line: &str) -> Result<TokenDigest, UsersFileError> {
    let mut digest = TokenDigest::default();
    hex::decode_to_slice(line.split_whitespace().next().unwrap_or_default(), &mut digest).map_err(|_| {
        UsersFileError::InvalidSetting("token_sha256 must have 64 hexadecimal digits, as printed by `sha256sum`")
    })?;
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOxSg445d458Muh7DAHskb6QbtCvdxcie";

    fn parse_error(text: &str) -> String {
        let result = parse(
            text,
            &ClusterSecrets::default(),
            &[0; 32],
            &RemoteProviderRegistry::default(),
        );
        result
            .err()
            .unwrap_or_else(|| panic!("unexpectedly accepted: {text}"))
            .to_string()
    }

    #[test]
    fn file_without_users_is_rejected() {
        for text in ["", "\n", "open = [\"health\"]"] {
            assert!(parse_error(text).contains("no [[user]]"), "{text:?}");
        }
    }

    #[test]
    fn hashes_may_be_whole_lines_of_tool_output() {
        let digits = "0f".repeat(32);
        let hash = format!("ann:{HASH}");
        assert_eq!(parse_token_digest(&format!("{digits}  -")).unwrap(), [0x0f; 32]);
        assert_eq!(parse_token_digest(&digits).unwrap(), [0x0f; 32]);
        assert_eq!(parse_password_hash(&hash).unwrap(), HASH);
        assert!(parse_token_digest("").is_err() && parse_token_digest("-").is_err());
    }

    #[test]
    fn errors_name_the_problem_without_leaking_secrets() {
        let user = |rest: &str| format!("[[user]]\nname = \"u\"\n{rest}");
        let good = "permissions = [\"insert\"]\ntenants = [\"*\"]\n";
        for (text, expected) in [
            (user(good), "password_hash or token_sha256"),
            (user(&format!("{good}token_sha256 = \"s3cret\"")), "64 hexadecimal"),
            (user(&format!("{good}password_hash = \"s3cret\"")), "bcrypt"),
            (user(&format!("{good}password = \"s3cret\"")), "line 5: unknown field"),
            (
                user(&format!("password_hash = \"{HASH}\"\npermissions = [\"insert\"]")),
                "tenants is required",
            ),
            (
                user(&format!("password_hash = \"{HASH}\"\npermissions = []")),
                "permissions must list",
            ),
            (
                user(&format!("password_hash = \"{HASH}\"\npermissions = [\"all\"]")),
                "unknown variant",
            ),
            (
                user(&format!(
                    "password_hash = \"{HASH}\"\npermissions = [\"select\"]\ntenants = [\"a\"]"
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
            let error = parse_error(&text);
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn hash_with_excessive_cost_is_rejected() {
        let expensive = HASH.replace("$04$", "$20$");
        let text = format!("[[user]]\nname = \"u\"\npermissions = [\"admin\"]\npassword_hash = \"{expensive}\"");
        assert!(parse_error(&text).contains("above 14"));
    }
}
