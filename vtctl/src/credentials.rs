//! The credentials that vtctl presents to nodes, and their renewal during a long command.

use super::connection::ConnectionError;
use super::login::{LoginError, LoginFile};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};

/// The source of the `Authorization` header.
pub(crate) enum Credentials {
    Anonymous,
    Token(HeaderValue),
    Password {
        header: HeaderValue,
        /// True if the password ends with whitespace, which is easy to overlook in a file.
        has_trailing_space: bool,
    },
    /// A file whose token another process may replace, as Kubernetes does with service account tokens.
    TokenFile {
        path: PathBuf,
        header: Mutex<HeaderValue>,
    },
    /// The result of `vtctl login`.
    Login(LoginFile),
}

impl Credentials {
    pub(crate) fn from_password_file(username: &str, path: &Path) -> Result<Self, ConnectionError> {
        let password = read_secret(path)?;
        let encoded = STANDARD.encode(format!("{username}:{password}"));
        Ok(Self::Password {
            header: secret_header("Basic", &encoded).ok_or_else(|| ConnectionError::InvalidSecret(path.to_owned()))?,
            has_trailing_space: password.ends_with(char::is_whitespace),
        })
    }

    pub(crate) fn from_token_file(path: &Path) -> Result<Self, ConnectionError> {
        let header = read_token_file(path)?;
        // A pipe, as in `--bearerTokenFile <(…)`, can be read only once.
        if !path.is_file() {
            return Ok(Self::Token(header));
        }
        Ok(Self::TokenFile {
            path: path.to_owned(),
            header: Mutex::new(header),
        })
    }

    /// Returns the header for the next request.
    pub(crate) async fn header(&self) -> Result<Option<HeaderValue>, LoginError> {
        Ok(match self {
            Self::Anonymous => None,
            Self::Token(header) | Self::Password { header, .. } => Some(header.clone()),
            Self::TokenFile { header, .. } => Some(header.lock().clone()),
            Self::Login(file) => Some(bearer_header(&file.token(None).await?)?),
        })
    }

    /// Returns a replacement for a header that a node has rejected, if there is one.
    pub(crate) async fn renew(&self, rejected: &HeaderValue) -> Result<Option<HeaderValue>, LoginError> {
        let renewed = match self {
            Self::Anonymous | Self::Token(_) | Self::Password { .. } => return Ok(None),
            Self::TokenFile { path, header } => {
                // If the file is gone, the node's rejection is the more useful error.
                let Ok(renewed) = read_token_file(path) else {
                    return Ok(None);
                };
                *header.lock() = renewed.clone();
                renewed
            }
            Self::Login(file) => {
                let rejected = rejected.to_str().ok().and_then(|text| text.strip_prefix("Bearer "));
                bearer_header(&file.token(rejected).await?)?
            }
        };
        Ok((renewed != rejected).then_some(renewed))
    }

    /// Returns a likely reason why a node has rejected these credentials.
    pub(crate) fn rejection_hint(&self) -> Option<&'static str> {
        match self {
            Self::Password {
                has_trailing_space: true,
                ..
            } => Some("the password in the file ends with a space"),
            Self::Login(_) => Some("The token is from `vtctl login`"),
            _ => None,
        }
    }
}

/// Returns the header for a token from an identity provider.
pub(crate) fn bearer_header(token: &str) -> Result<HeaderValue, LoginError> {
    secret_header("Bearer", token).ok_or(LoginError::NoUsableToken)
}

fn secret_header(scheme: &str, secret: &str) -> Option<HeaderValue> {
    let mut header = HeaderValue::try_from(format!("{scheme} {secret}")).ok()?;
    header.set_sensitive(true);
    Some(header)
}

fn read_token_file(path: &Path) -> Result<HeaderValue, ConnectionError> {
    secret_header("Bearer", &read_secret(path)?).ok_or_else(|| ConnectionError::InvalidSecret(path.to_owned()))
}

/// Returns the content of a file without trailing line breaks.
fn read_secret(path: &Path) -> Result<String, ConnectionError> {
    let text = common_model::text::read(path).map_err(|error| ConnectionError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    let text = text.trim_end_matches(['\r', '\n']);
    if text.is_empty() {
        Err(ConnectionError::InvalidSecret(path.to_owned()))
    } else {
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    async fn header(credentials: &Credentials) -> HeaderValue {
        credentials.header().await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn secrets_are_read_from_files_and_redacted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        fs::write(&path, "open sesame\n").unwrap();
        let password = Credentials::from_password_file("operator", &path).unwrap();
        assert_eq!(header(&password).await, "Basic b3BlcmF0b3I6b3BlbiBzZXNhbWU=");
        let token = header(&Credentials::from_token_file(&path).unwrap()).await;
        assert_eq!(token, "Bearer open sesame");
        assert!(!format!("{token:?}").contains("sesame"));
        fs::write(&path, "\n").unwrap();
        let rejected = Credentials::from_token_file(&path);
        assert!(matches!(rejected, Err(ConnectionError::InvalidSecret(_))));
        fs::remove_file(&path).unwrap();
        let rejected = Credentials::from_token_file(&path).err().unwrap().to_string();
        assert!(rejected.contains("secret"), "{rejected}");
    }

    #[tokio::test]
    async fn a_token_file_is_read_again_after_a_rejection() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old").unwrap();
        let credentials = Credentials::from_token_file(file.path()).unwrap();
        let old = header(&credentials).await;
        assert_eq!(credentials.renew(&old).await.unwrap(), None);
        fs::write(&file, "new").unwrap();
        assert_eq!(credentials.renew(&old).await.unwrap().unwrap(), "Bearer new");
        assert_eq!(header(&credentials).await, "Bearer new");
    }
}
