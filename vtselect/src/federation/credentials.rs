//! The credentials for another deployment. Files are reloaded when they change.

use super::settings::FederationConfigError;
use axum::http::HeaderValue;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common_base::reload::HotReloaded;
use std::path::{Path, PathBuf};

pub(super) type Secret = HotReloaded<String>;

#[derive(Clone, Default)]
pub(crate) enum RemoteCredentials {
    #[default]
    Anonymous,
    Bearer(Secret),
    Basic {
        username: Secret,
        password: Secret,
    },
}

impl RemoteCredentials {
    pub(super) fn new(
        token: Option<Secret>,
        username: Option<Secret>,
        password: Option<Secret>,
    ) -> Result<Self, FederationConfigError> {
        match (token, username, password) {
            (None, None, None) => Ok(Self::Anonymous),
            (Some(token), None, None) => Ok(Self::Bearer(token)),
            (None, Some(username), Some(password)) => Ok(Self::Basic { username, password }),
            _ => Err(FederationConfigError::Invalid(
                "set either a token, or both a username and a password",
            )),
        }
    }

    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        let value = match self {
            Self::Anonymous => return None,
            Self::Bearer(token) => format!("Bearer {}", token.load_full()),
            Self::Basic { username, password } => {
                let pair = format!("{}:{}", username.load_full(), password.load_full());
                format!("Basic {}", STANDARD.encode(pair))
            }
        };
        let mut value = HeaderValue::try_from(value).ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}

/// Must be called within a Tokio runtime.
pub(super) fn watch_secret(path: PathBuf) -> Result<Secret, FederationConfigError> {
    HotReloaded::watch("federation credentials", vec![path.clone()], move || read_secret(&path))
}

fn read_secret(path: &Path) -> Result<String, FederationConfigError> {
    let text = read_text(path)?;
    let secret = text.trim();
    if secret.is_empty() || secret.contains(char::is_control) {
        return Err(FederationConfigError::InvalidSecret(path.to_owned()));
    }
    Ok(secret.to_owned())
}

pub(super) fn read_text(path: &Path) -> Result<String, FederationConfigError> {
    common_model::text::read(path)
        .map_err(|error| FederationConfigError::Unreadable(path.to_owned(), error.to_string()))
}
