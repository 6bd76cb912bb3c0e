//! The admin token, which authorizes admin requests when no users are configured. It is stored in a file that only the
//! node's OS user and root can read, and is derived from the cluster secret if there is one.

use super::cluster_secrets::ClusterSecrets;
use axum::http::Method;
use ring::hmac::{HMAC_SHA256, Key, Tag, sign};
use std::fmt;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;

/// Name of the token file. `vtctl` reads no file with another name, whatever path the server reports.
const TOKEN_FILE_NAME: &str = "operator.token";
/// Prefix of every token, so that no other secret is mistaken for one.
const TOKEN_PREFIX: &str = "vt-operator-";
/// Number of hexadecimal digits after the prefix.
const TOKEN_HEX_DIGITS: usize = 64;

/// The `authorization` scheme for admin requests that are signed with the token instead of containing it.
pub(super) const ADMIN_AUTH_SCHEME: &str = "Operator";
/// Response header of a rejection: the path of the token file on the node's host.
pub const ADMIN_TOKEN_FILE_HEADER: &str = "vt-operator-file";
/// Response header of a rejection: the challenge that the signature of the next admin request must cover.
pub const ADMIN_CHALLENGE_HEADER: &str = "vt-operator-challenge";
/// Request header with which a client requests the challenge. If the request has no credentials, its 401 response is
/// the first half of a handshake and is not recorded as a rejection.
pub const ADMIN_HANDSHAKE_HEADER: &str = "vt-operator-handshake";

/// An admin token. Its value is never printed.
#[derive(Clone)]
pub struct AdminToken(Arc<str>);

/// The reason why an admin token could not be read from a file.
#[derive(Debug, thiserror::Error)]
pub enum AdminTokenError {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("the file does not contain an admin token")]
    NotAToken,
}

impl AdminToken {
    /// Generates a random token.
    pub fn random() -> Self {
        Self::from_bytes(&rand::random::<[u8; TOKEN_HEX_DIGITS / 2]>())
    }

    /// Derives the token shared by everyone who knows `secret`. The token does not reveal the secret.
    fn derive(secret: &[u8]) -> Self {
        Self::from_bytes(sign(&Key::new(HMAC_SHA256, secret), b"operator").as_ref())
    }

    /// Returns the tokens derived from the cluster secrets, the current one first.
    pub fn from_cluster_secrets(secrets: &ClusterSecrets) -> Vec<Self> {
        secrets.current().iter().map(|secret| Self::derive(secret)).collect()
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        Self(format!("{TOKEN_PREFIX}{}", hex::encode(bytes)).into())
    }

    /// Reads a token from an untrusted path. Both the file name and the format of the contents must be those of a token
    /// file.
    ///
    /// # Errors
    /// Fails if the file is not a token file or cannot be read.
    pub fn from_file(path: &Path) -> Result<Self, AdminTokenError> {
        // Reading from a pipe or a device could block indefinitely.
        let has_token_name = path.file_name().is_some_and(|name| name == TOKEN_FILE_NAME);
        if !has_token_name || !std::fs::metadata(path)?.is_file() {
            return Err(AdminTokenError::NotAToken);
        }
        let mut text = String::new();
        let max_len = TOKEN_PREFIX.len() + TOKEN_HEX_DIGITS + 2;
        std::fs::File::open(path)?
            .take(max_len as u64)
            .read_to_string(&mut text)?;
        Self::parse(text.trim_end()).ok_or(AdminTokenError::NotAToken)
    }

    fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(TOKEN_PREFIX)?;
        let is_token = digits.len() == TOKEN_HEX_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_token.then(|| Self(text.into()))
    }

    /// Returns the token as it is stored in the file and sent as a bearer token.
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// True if `candidate` equals this token. Takes constant time for inputs of the same length.
    pub(super) fn matches(&self, candidate: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(candidate).into()
    }

    /// Returns the `authorization` header that signs an admin request. `challenge` comes from a previous rejection, and
    /// `path` includes the query string.
    pub fn authorization(&self, challenge: &str, method: &Method, path: &str, body: &[u8]) -> String {
        let signature = hex::encode(self.signature(challenge, method, path, body));
        format!("{ADMIN_AUTH_SCHEME} {challenge} {signature}")
    }

    pub(super) fn signature(&self, challenge: &str, method: &Method, path: &str, body: &[u8]) -> Tag {
        let head = format!("order {challenge} {method} {path}\n");
        self.mac(&[head.as_bytes(), body].concat())
    }

    pub(super) fn mac(&self, message: &[u8]) -> Tag {
        sign(&Key::new(HMAC_SHA256, self.0.as_bytes()), message)
    }
}

/// Returns the path of the token file of a process that keeps its files in `folder`.
pub(super) fn token_file_path(folder: &Path) -> std::path::PathBuf {
    folder.join(TOKEN_FILE_NAME)
}

impl fmt::Debug for AdminToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperatorToken")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn token_file_must_have_the_expected_name_and_format() {
        let dir = tempfile::tempdir().unwrap();
        let good = dir.path().join(TOKEN_FILE_NAME);
        let other = dir.path().join("secret");
        let token = AdminToken::random();
        for path in [&good, &other] {
            fs::write(path, format!("{}\n", token.as_str())).unwrap();
        }
        assert!(AdminToken::from_file(&good).unwrap().matches(token.as_str().as_bytes()));
        assert!(matches!(AdminToken::from_file(&other), Err(AdminTokenError::NotAToken)));
        for bad in [
            "",
            "hunter2",
            TOKEN_PREFIX,
            &format!("{}0", token.as_str()),
            &token.as_str().replace(TOKEN_PREFIX, ""),
        ] {
            fs::write(&good, bad).unwrap();
            assert!(
                matches!(AdminToken::from_file(&good), Err(AdminTokenError::NotAToken)),
                "{bad}"
            );
        }
        fs::remove_file(&good).unwrap();
        assert!(matches!(
            AdminToken::from_file(&good),
            Err(AdminTokenError::Unreadable(_))
        ));
        fs::create_dir(&good).unwrap();
        assert!(matches!(AdminToken::from_file(&good), Err(AdminTokenError::NotAToken)));
    }

    #[test]
    fn derived_token_depends_only_on_the_secret() {
        let text = |secret: &[u8]| AdminToken::derive(secret).as_str().to_owned();
        assert_eq!(text(b"secret"), text(b"secret"));
        assert_ne!(text(b"secret"), text(b"other"));
        assert!(!format!("{:?}", AdminToken::derive(b"secret")).contains(TOKEN_PREFIX));
    }
}
