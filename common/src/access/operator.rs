//! The operator's token: whoever has it may give orders where there are no users. It lies in a file that only the node's own user
//! and root can read, or follows from what all nodes of a cluster know.

use super::cluster_secrets::ClusterSecrets;
use axum::http::Method;
use ring::hmac::{HMAC_SHA256, Key, Tag, sign};
use ring::rand::{SecureRandom as _, SystemRandom};
use std::fmt;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;

/// The file's name. `vtctl` reads no other, whatever it is told.
const FILE: &str = "operator.token";
/// What the text of each token begins with, so that no other secret is taken for one.
const MARK: &str = "vt-operator-";
/// Digits of the rest.
const DIGITS: usize = 64;

/// The scheme of the header `authorization` by which an order is signed with the token, which is then not sent itself.
pub(super) const OPERATOR_SCHEME: &str = "Operator";
/// The header of a refusal that says where the token is on the node's host.
pub const OPERATOR_FILE: &str = "vt-operator-file";
/// The header of a refusal with what has to be in the next order's signature.
pub const OPERATOR_CHALLENGE: &str = "vt-operator-challenge";
/// The header by which a client asks for the challenge. If the request has no credentials, its 401 is the first half of a
/// handshake, and is not recorded as a refusal. Earlier releases ignore the header.
pub const OPERATOR_HANDSHAKE: &str = "vt-operator-handshake";

/// A token. It is never shown.
#[derive(Clone)]
pub struct OperatorToken(Arc<str>);

/// A text or a file that is no operator's token.
#[derive(Debug, thiserror::Error)]
pub enum NoOperatorToken {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("the file does not contain an admin token")]
    Other,
}

impl OperatorToken {
    /// One that nobody knows yet.
    ///
    /// # Errors
    /// When the system gives no random numbers.
    pub fn random() -> io::Result<Self> {
        let mut bytes = [0; DIGITS / 2];
        let filled = SystemRandom::new().fill(&mut bytes);
        filled.map_err(|_| io::Error::other("the system's random number generator failed"))?;
        Ok(Self::of_bytes(&bytes))
    }

    /// The one that all who know `secret` have in common. Nobody learns the secret from it.
    fn derived(secret: &[u8]) -> Self {
        Self::of_bytes(sign(&Key::new(HMAC_SHA256, secret), b"operator").as_ref())
    }

    /// Those of a cluster with these secrets, the one of now first.
    pub fn of_cluster(secrets: &ClusterSecrets) -> Vec<Self> {
        secrets.now().iter().map(|secret| Self::derived(secret)).collect()
    }

    fn of_bytes(bytes: &[u8]) -> Self {
        Self(format!("{MARK}{}", hex::encode(bytes)).into())
    }

    /// Reads a file that somebody else has named: only one that is a token's by its name and its form.
    ///
    /// # Errors
    /// When it is another one, or cannot be read.
    pub fn in_file(path: &Path) -> Result<Self, NoOperatorToken> {
        // Pipes and devices could keep their reader waiting.
        let is_named_so = path.file_name().is_some_and(|name| name == FILE);
        if !is_named_so || !std::fs::metadata(path)?.is_file() {
            return Err(NoOperatorToken::Other);
        }
        let mut text = String::new();
        let most = MARK.len() + DIGITS + 2;
        std::fs::File::open(path)?.take(most as u64).read_to_string(&mut text)?;
        Self::of_text(text.trim_end()).ok_or(NoOperatorToken::Other)
    }

    fn of_text(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(MARK)?;
        let is_token = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_token.then(|| Self(text.into()))
    }

    /// The text that the file has, and who sends the token itself.
    pub(super) fn text(&self) -> &str {
        &self.0
    }

    /// Whether `shown` is this token; takes the same time for all of the same length.
    pub(super) fn is(&self, shown: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(shown).into()
    }

    /// The header `authorization` of an order, with what a refusal has said is to be in it. `path` with its query.
    pub fn authorization(&self, challenge: &str, method: &Method, path: &str, body: &[u8]) -> String {
        let signature = hex::encode(self.signature(challenge, method, path, body));
        format!("{OPERATOR_SCHEME} {challenge} {signature}")
    }

    pub(super) fn signature(&self, challenge: &str, method: &Method, path: &str, body: &[u8]) -> Tag {
        let head = format!("order {challenge} {method} {path}\n");
        self.mac(&[head.as_bytes(), body].concat())
    }

    pub(super) fn mac(&self, of: &[u8]) -> Tag {
        sign(&Key::new(HMAC_SHA256, self.0.as_bytes()), of)
    }
}

/// Where the token of a program is that keeps its files in `folder`.
pub(super) fn file_in(folder: &Path) -> std::path::PathBuf {
    folder.join(FILE)
}

impl fmt::Debug for OperatorToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperatorToken")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn only_a_file_with_the_name_and_the_form_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (good, other) = (dir.path().join(FILE), dir.path().join("secret"));
        let token = OperatorToken::random().unwrap();
        for path in [&good, &other] {
            fs::write(path, format!("{}\n", token.text())).unwrap();
        }
        assert!(OperatorToken::in_file(&good).unwrap().is(token.text().as_bytes()));
        assert!(matches!(OperatorToken::in_file(&other), Err(NoOperatorToken::Other)));
        for bad in [
            "",
            "hunter2",
            MARK,
            &format!("{}0", token.text()),
            &token.text().replace(MARK, ""),
        ] {
            fs::write(&good, bad).unwrap();
            assert!(
                matches!(OperatorToken::in_file(&good), Err(NoOperatorToken::Other)),
                "{bad}"
            );
        }
        fs::remove_file(&good).unwrap();
        assert!(matches!(
            OperatorToken::in_file(&good),
            Err(NoOperatorToken::Unreadable(_))
        ));
        fs::create_dir(&good).unwrap();
        assert!(matches!(OperatorToken::in_file(&good), Err(NoOperatorToken::Other)));
    }

    #[test]
    fn all_who_know_a_secret_have_the_same_token_and_nobody_else_has() {
        let text = |secret: &[u8]| OperatorToken::derived(secret).text().to_owned();
        assert_eq!(text(b"secret"), text(b"secret"));
        assert_ne!(text(b"secret"), text(b"other"));
        assert!(!format!("{:?}", OperatorToken::derived(b"secret")).contains(MARK));
    }
}
