//! Errors in the users file. No message contains a secret.

use super::providers::ProviderDataError;
use crate::http_client::HttpClientError;
use crate::tenancy::TenantPatternError;
use std::io;
use std::path::PathBuf;

/// A problem with the users file, or with a file that it refers to.
#[derive(Debug, thiserror::Error)]
pub enum UsersFileError {
    #[error("{0}")]
    Syntax(String),
    /// The value of one setting is invalid.
    #[error("{0}")]
    InvalidSetting(&'static str),
    /// A required setting is absent.
    #[error("{0}")]
    MissingSetting(&'static str),
    /// Settings contradict each other.
    #[error("{0}")]
    ConflictingSettings(&'static str),
    #[error("user {0:?} is defined twice")]
    DuplicateUser(String),
    #[error("session_key must have at least {min} characters; generate one with `openssl rand -hex 32`")]
    ShortSessionKey { min: usize },
    #[error("the cost of password_hash is above {max}: each check would take seconds")]
    ExpensiveHash { max: u32 },
    #[error(transparent)]
    TenantPattern(#[from] TenantPatternError),
    #[error("cannot read {name} {path:?}: {error}")]
    UnreadableFile {
        name: &'static str,
        path: PathBuf,
        error: io::Error,
    },
    #[error("{name} {path:?} is empty")]
    EmptyFile { name: &'static str, path: PathBuf },
    #[error("ca_file {0:?} contains no PEM certificates")]
    NoCertificates(PathBuf),
    #[error(transparent)]
    HttpClient(#[from] HttpClientError),
    #[error("no [[grant]] refers to it, so none of its users would have access")]
    NoGrant,
    #[error("it is defined twice")]
    DuplicateProvider,
    #[error("it has the same issuer as {0:?} and shares an audience with it: merge them into one provider")]
    OverlappingProvider(String),
    #[error("issuer {0}")]
    InvalidIssuer(ProviderDataError),
    #[error(transparent)]
    InvalidKeysUrl(#[from] ProviderDataError),
    #[error("{0} applies to browser sign-in, which requires client_id")]
    RequiresClientId(&'static str),
    #[error("{0:?} cannot be used as a token header")]
    InvalidHeader(String),
    #[error("no [[provider]] has the name {0:?}")]
    UnknownProvider(String),
    #[error("jwks_file {path:?}: {error}")]
    InvalidKeyFile { path: PathBuf, error: ProviderDataError },
    #[error("user {name:?}: {error}")]
    InUser { name: String, error: Box<Self> },
    #[error("provider {name:?}: {error}")]
    InProvider { name: String, error: Box<Self> },
    #[error("grant {number}: {error}")]
    InGrant { number: usize, error: Box<Self> },
}

impl UsersFileError {
    pub(super) fn in_provider(self, name: &str) -> Self {
        Self::InProvider {
            name: name.to_owned(),
            error: Box::new(self),
        }
    }
}
