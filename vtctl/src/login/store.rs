//! Stored logins: one file per server in the user's configuration directory. The file is read for each request, so
//! concurrent vtctl processes share renewed tokens.

use super::error::LoginError;
use super::oauth::OAuthClient;
use super::tokens::{self, LoginTokens};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common_base::atomic_file;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
pub(super) struct StoredLogin {
    /// Tells a person which server the file is for.
    pub(super) server: String,
    pub(super) client: OAuthClient,
    pub(super) tokens: LoginTokens,
}

/// The file for the login to one server. It may not exist.
#[derive(Clone)]
pub(crate) struct LoginFile {
    path: PathBuf,
}

impl LoginFile {
    /// `server` is a URL in canonical form.
    pub(super) fn for_server(server: &str) -> Result<Self, LoginError> {
        let directory = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let config = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")));
        let name = URL_SAFE_NO_PAD.encode(digest(&SHA256, server.as_bytes()));
        let path = config.ok_or(LoginError::NoConfigDirectory)?;
        Ok(Self {
            path: path.join(format!("vt/logins/server-{name}.json")),
        })
    }

    /// Returns the stored login to a server, if there is one.
    pub(crate) fn find(server: &str) -> Option<Self> {
        Self::for_server(server).ok().filter(|file| file.path.exists())
    }

    /// Returns the bearer token. It is renewed first if it expires soon, or if it is the one that a node has `rejected`.
    pub(crate) async fn token(&self, rejected: Option<&str>) -> Result<String, LoginError> {
        let file = self.clone();
        let rejected = rejected.map(str::to_owned);
        super::run_blocking(move || file.read_or_renew(rejected.as_deref())).await
    }

    fn read_or_renew(&self, rejected: Option<&str>) -> Result<String, LoginError> {
        let is_usable_until = |time: u64, token: &str| tokens::now() < time && rejected != Some(token);
        let current = self.read()?.tokens;
        if is_usable_until(current.renew_at, &current.bearer_token) {
            return Ok(current.bearer_token);
        }
        // Providers that rotate refresh tokens end the login if two processes use the same one.
        let _lock = self.lock()?;
        let mut login = self.read()?;
        if login.tokens.bearer_token != current.bearer_token {
            return Ok(login.tokens.bearer_token);
        }
        let Some(refresh_token) = &login.tokens.refresh_token else {
            if tokens::now() < current.expires_at {
                return Ok(current.bearer_token);
            }
            return Err(LoginError::Expired(
                "the identity provider issued no refresh token".to_owned(),
            ));
        };
        match login.client.refresh(refresh_token) {
            Ok(renewed) => {
                login.tokens = renewed;
                self.replace(&login).map_err(|error| self.file_error(error))?;
                Ok(login.tokens.bearer_token)
            }
            Err(_) if is_usable_until(current.expires_at, &current.bearer_token) => Ok(current.bearer_token),
            Err(error @ LoginError::Rejected { .. }) => Err(LoginError::Expired(error.to_string())),
            Err(error) => Err(error),
        }
    }

    pub(super) fn save(&self, login: &StoredLogin) -> Result<(), LoginError> {
        let _lock = self.lock()?;
        self.replace(login).map_err(|error| self.file_error(error))
    }

    /// Deletes the file. Returns the login that it held, or `None` if it was corrupt.
    pub(super) fn remove(&self) -> Result<Option<StoredLogin>, LoginError> {
        let _lock = self.lock()?;
        let login = self.read().ok();
        fs::remove_file(&self.path).map_err(|error| self.file_error(error))?;
        Ok(login)
    }

    fn read(&self) -> Result<StoredLogin, LoginError> {
        match fs::read(&self.path) {
            // The parser's message could quote a token.
            Ok(json) => serde_json::from_slice(&json).map_err(|_| LoginError::Corrupt(self.path.clone())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(LoginError::NotSignedIn),
            Err(error) => Err(self.file_error(error)),
        }
    }

    /// Replaces the file atomically. The caller holds the lock.
    fn replace(&self, login: &StoredLogin) -> io::Result<()> {
        atomic_file::write_private(&self.path, &serde_json::to_vec_pretty(login)?)
    }

    /// Creates the directory, and excludes other writers until the returned file is closed.
    pub(super) fn lock(&self) -> Result<File, LoginError> {
        let acquire = || {
            if let Some(directory) = self.path.parent() {
                DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            }
            let lock = create_private(&self.path.with_extension("lock"))?;
            lock.lock()?;
            Ok(lock)
        };
        acquire().map_err(|error| self.file_error(error))
    }

    fn file_error(&self, error: io::Error) -> LoginError {
        LoginError::File {
            path: self.path.clone(),
            error,
        }
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
}
