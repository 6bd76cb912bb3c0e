//! HTTP requests to another backend. They carry only the credentials that were given for it, never those for vt.

use crate::escaped_output::escape_line;
use crate::import::ImportArguments;
use crate::import::session::print;
use crate::tenant::TenantRef;
use common_base::tls::{TlsError, TrustedCertificates};
use common_model::ids::TenantId;
use common_server::http_client::{HttpClientError, external_builder, proxy_note, root_cause};
use common_server::tenancy::{ACCOUNT_HEADER, PROJECT_HEADER, TENANT_HEADERS, TenantError, tenant_from_headers};
use reqwest::header::{ACCEPT, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, RequestBuilder, Url};
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of retries of one request. The backoff grows by one second each time.
const MAX_RETRIES: u64 = 10;
/// Maximum number of characters of an error response that are shown.
const MAX_ERROR_CHARS: usize = 300;

/// An error in the settings for a backend, or in a request to it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SourceError {
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("--sourceHeader must have the form 'Name: value'")]
    InvalidHeader,
    #[error("--sourceHeader: {0}")]
    InvalidTenant(#[from] TenantError),
    #[error(
        "the source returns the spans of tenant {returned} when asked for {requested}. To import them, name their \
         tenant: --sourceHeader 'AccountID: {}' --sourceHeader 'ProjectID: {}'",
        .returned.account(),
        .returned.project()
    )]
    OtherTenant { requested: TenantId, returned: TenantId },
    #[error(transparent)]
    Setup(#[from] HttpClientError),
    #[error("{url}: {}{}", root_cause(error), proxy_note(url))]
    Transport { url: String, error: reqwest::Error },
    #[error("{url}: status {status}: {message}{}{}", proxy_note(url), advice(*status))]
    Status { url: String, status: u16, message: String },
    #[error("{url}: the response is larger than --maxRecordSize")]
    TooLarge { url: String },
    #[error("{url}: unexpected response: {reason}")]
    InvalidResponse { url: String, reason: String },
}

fn advice(status: u16) -> &'static str {
    match status {
        300..=399 => " (redirects are not followed: check the URL, and pass credentials with --sourceHeader)",
        401 | 403 => " (pass credentials and the tenant with --sourceHeader)",
        404 => " (check the URL: it must be the base URL of the query API)",
        _ => "",
    }
}

impl SourceError {
    /// True if a search that reads or returns less might succeed.
    pub(super) fn may_depend_on_window(&self) -> bool {
        match self {
            Self::Status { status, .. } => matches!(status, 400 | 413 | 422 | 500 | 504),
            Self::Transport { error, .. } => error.is_timeout() && !error.is_connect(),
            Self::TooLarge { .. } => true,
            _ => false,
        }
    }

    /// True if other traces may still be readable after this error.
    pub(super) fn is_specific_to_trace(&self) -> bool {
        self.may_depend_on_window() || matches!(self, Self::Status { status: 206 | 404, .. })
    }

    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Status { status: 404, .. })
    }
}

pub(super) struct SourceClient {
    http: Client,
    /// May include a user name and a password.
    url: Url,
    max_response_bytes: usize,
    /// True once the backend has responded, which shows that the URL is correct.
    has_connected: Cell<bool>,
    named_tenant: Option<TenantRef>,
    tenant: Cell<Option<TenantId>>,
}

impl SourceClient {
    pub(super) fn new(url: &Url, arguments: &ImportArguments) -> Result<Self, SourceError> {
        let trusted = arguments.source_ca_file.as_deref().map(TrustedCertificates::from_file);
        let headers = parse_headers(&arguments.source_headers)?;
        let named_tenant = find_tenant(&headers)?;
        let builder = external_builder(url, trusted.transpose()?)?
            .default_headers(headers)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        Ok(Self {
            http: builder.build().map_err(HttpClientError::from)?,
            url: url.clone(),
            max_response_bytes: arguments.max_record_size.as_usize(),
            has_connected: Cell::new(false),
            named_tenant,
            tenant: Cell::new(None),
        })
    }

    /// The tenant that `--sourceHeader` names.
    pub(super) fn named_tenant(&self) -> Option<&TenantRef> {
        self.named_tenant.as_ref()
    }

    pub(super) fn tenant(&self) -> Option<TenantId> {
        self.tenant.get()
    }

    /// Sets the tenant of all further requests.
    pub(super) fn set_tenant(&self, tenant: Option<TenantId>) {
        self.tenant.set(tenant);
    }

    fn request(&self, target: Url) -> RequestBuilder {
        let request = self.http.get(target);
        match self.tenant() {
            Some(id) => request
                .header(ACCOUNT_HEADER, id.account())
                .header(PROJECT_HEADER, id.project()),
            None => request,
        }
    }

    /// Returns the URL without credentials and without a trailing slash.
    pub(super) fn base_url(&self) -> String {
        let origin = self.url.origin().ascii_serialization();
        format!("{origin}{}", self.url.path().trim_end_matches('/'))
    }

    pub(super) fn invalid_response(&self, path: &str, reason: &dyn Display) -> SourceError {
        SourceError::InvalidResponse {
            url: self.base_url() + path,
            reason: reason.to_string(),
        }
    }

    pub(super) async fn get_json<T: DeserializeOwned>(
        &self,
        path: &str,
        params: &[(&str, &str)],
    ) -> Result<T, SourceError> {
        let body = self.get(path, params).await?;
        serde_json::from_slice(&body).map_err(|error| self.invalid_response(path, &error))
    }

    /// Returns the body of a successful response. Retries while the backend is overloaded or restarts.
    pub(super) async fn get(&self, path: &str, params: &[(&str, &str)]) -> Result<Vec<u8>, SourceError> {
        let mut failures = 0;
        loop {
            match self.get_once(path, params).await {
                Err(error) if self.is_transient(&error) && failures < MAX_RETRIES => {
                    failures += 1;
                    print(&format!("{error}. Retrying in {failures}s"));
                    tokio::time::sleep(Duration::from_secs(failures)).await;
                }
                result => return result,
            }
        }
    }

    fn is_transient(&self, error: &SourceError) -> bool {
        match error {
            SourceError::Status { status, .. } => matches!(status, 429 | 502 | 503),
            SourceError::Transport { .. } => self.has_connected.get() && !error.may_depend_on_window(),
            _ => false,
        }
    }

    pub(super) async fn get_once(&self, path: &str, params: &[(&str, &str)]) -> Result<Vec<u8>, SourceError> {
        let mut target = self.url.clone();
        target.set_path(&format!("{}{path}", self.url.path().trim_end_matches('/')));
        if !params.is_empty() {
            target.query_pairs_mut().extend_pairs(params);
        }
        let url = self.base_url() + path;
        let transport_error = |error: reqwest::Error| SourceError::Transport {
            url: url.clone(),
            error: error.without_url(),
        };
        let mut response = self.request(target.clone()).send().await.map_err(transport_error)?;
        // Another vt has truncated a huge trace. A copy needs all its spans, or an error.
        let caveats = response
            .headers()
            .get("x-query-caveats")
            .and_then(|value| value.to_str().ok());
        if caveats.is_some_and(|caveats| caveats.contains("truncated_trace")) {
            target.query_pairs_mut().append_pair("allow_partial_response", "0");
            response = self.request(target).send().await.map_err(transport_error)?;
        }
        self.has_connected.set(true);
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(transport_error)? {
            body.extend_from_slice(&chunk);
            if body.len() > self.max_response_bytes {
                return Err(SourceError::TooLarge { url });
            }
        }
        // Tempo responds with 206 if it could not search all its blocks.
        if response.status() == reqwest::StatusCode::OK {
            return Ok(body);
        }
        let text = String::from_utf8_lossy(&body);
        let message: String = text.trim().chars().take(MAX_ERROR_CHARS).collect();
        Err(SourceError::Status {
            url,
            status: response.status().as_u16(),
            message: escape_line(&message),
        })
    }
}

/// Parses headers as curl does: `Name: value`, or `@FILE` with one on each line.
fn parse_headers(arguments: &[String]) -> Result<HeaderMap, SourceError> {
    let mut headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/json"))]);
    for argument in arguments {
        let text = match argument.strip_prefix('@') {
            Some(path) => read_text(Path::new(path))?,
            None => argument.clone(),
        };
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            // The error does not quote the line, which may be a secret.
            let (name, value) = line.split_once(':').ok_or(SourceError::InvalidHeader)?;
            let name = HeaderName::try_from(name.trim()).map_err(|_| SourceError::InvalidHeader)?;
            let mut value = HeaderValue::try_from(value.trim()).map_err(|_| SourceError::InvalidHeader)?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
    }
    Ok(headers)
}

fn find_tenant(headers: &HeaderMap) -> Result<Option<TenantRef>, TenantError> {
    if headers.contains_key(ACCOUNT_HEADER) || headers.contains_key(PROJECT_HEADER) {
        return Ok(Some(TenantRef::Id(tenant_from_headers(headers)?)));
    }
    let name = TENANT_HEADERS.iter().find_map(|header| headers.get(*header));
    Ok(name.map(|name| TenantRef::Name(String::from_utf8_lossy(name.as_bytes()).into_owned())))
}

fn read_text(path: &Path) -> Result<String, SourceError> {
    common_model::text::read(path).map_err(|error| SourceError::File(path.to_owned(), error))
}
