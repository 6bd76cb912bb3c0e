//! The validated configuration of a federation, from a file or from flags.

use super::client::RemoteClient;
use super::credentials::RemoteCredentials;
use crate::http_client::{HttpUrlError, parse_http_url};
use common_base::tls::{CallerTlsConfig, TlsError};
use common_model::ids::{IdError, TenantId};
use common_model::time::TimeRange;
use common_server::http_client::HttpClientError;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

/// The name of the archive in messages, status and metrics.
pub(super) const ARCHIVE_NAME: &str = "archive";

#[derive(Debug, thiserror::Error)]
pub(crate) enum FederationConfigError {
    #[error("cannot read {0:?}: {1}")]
    Unreadable(PathBuf, String),
    #[error("{0:?} must contain exactly one line")]
    InvalidSecret(PathBuf),
    #[error("line {line}: {message}")]
    Syntax { line: usize, message: String },
    #[error("{0} is listed twice")]
    Duplicate(String),
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Url(#[from] HttpUrlError),
    #[error(transparent)]
    Tenant(#[from] IdError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    HttpClient(#[from] HttpClientError),
    #[error("{0}: {1}")]
    Within(String, Box<FederationConfigError>),
}

impl FederationConfigError {
    /// Names the flag or section that has the error.
    pub(super) fn within(self, location: &str) -> Self {
        Self::Within(location.to_owned(), Box::new(self))
    }
}

impl From<FederationConfigError> for io::Error {
    fn from(error: FederationConfigError) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error.to_string())
    }
}

#[derive(Default)]
pub(super) struct FederationSettings {
    /// Set if the configuration mentions this deployment.
    pub local: Option<MemberCoverage>,
    pub members: Vec<MemberSettings>,
    pub archive: Option<ArchiveSettings>,
}

pub(super) struct MemberSettings {
    pub name: String,
    pub mirrors: Vec<RemoteClient>,
    pub coverage: MemberCoverage,
}

pub(super) struct ArchiveSettings {
    pub select: RemoteClient,
    pub insert: RemoteClient,
}

/// The tenants and times for which a member is queried.
#[derive(Clone)]
pub(super) struct MemberCoverage {
    pub tenants: Option<BTreeMap<TenantId, TenantId>>,
    pub window: TimeRange,
}

impl Default for MemberCoverage {
    fn default() -> Self {
        Self {
            tenants: None,
            window: TimeRange::ALL,
        }
    }
}

impl MemberCoverage {
    /// True if a query for one tenant could read the same spans of a deployment through both.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let shares_tenant = match (&self.tenants, &other.tenants) {
            (None, None) => true,
            (Some(tenants), None) | (None, Some(tenants)) => tenants.iter().any(|(from, to)| from == to),
            (Some(tenants), Some(others)) => tenants.iter().any(|(from, to)| others.get(from) == Some(to)),
        };
        shares_tenant && self.window.overlaps(other.window.start, other.window.end)
    }
}

impl FederationSettings {
    pub(super) fn check_distinct_urls(&self) -> Result<(), FederationConfigError> {
        let mirrors = self.members.iter().flat_map(|member| &member.mirrors);
        let clients = mirrors.chain(self.archive.iter().map(|archive| &archive.select));
        check_distinct("the URL", clients.map(RemoteClient::url))
    }
}

pub(super) fn check_distinct<'a>(
    kind: &str,
    mut values: impl Iterator<Item = &'a str>,
) -> Result<(), FederationConfigError> {
    let mut seen = BTreeSet::new();
    match values.find(|value| !seen.insert(*value)) {
        Some(value) => Err(FederationConfigError::Duplicate(format!("{kind} {value}"))),
        None => Ok(()),
    }
}

/// Must be called within a Tokio runtime.
pub(super) fn new_client(
    url: &str,
    credentials: &RemoteCredentials,
    tls: &CallerTlsConfig,
) -> Result<RemoteClient, FederationConfigError> {
    let url = parse_http_url(url)?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(FederationConfigError::Invalid(
            "a URL must have no credentials, query or fragment",
        ));
    }
    let tls = match url.scheme() {
        "https" => Some(tls.client()?),
        _ if tls.is_enabled() => return Err(FederationConfigError::Invalid("TLS settings need an https:// URL")),
        _ => None,
    };
    Ok(RemoteClient::new(url, credentials.clone(), tls)?)
}
