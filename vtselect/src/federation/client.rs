//! The HTTP client for one URL of another deployment. It pools connections, and never follows a redirect, which could
//! send the credentials elsewhere.

use super::credentials::RemoteCredentials;
use super::protocol::SILENCE_TIMEOUT;
use axum::body::{Body, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Builder;
use axum::http::{Method, Request};
use axum::response::Response;
use bytes::Bytes;
use common_base::tls::ClientTls;
use common_model::ids::TenantId;
use common_server::http_client::{DirectClient, HttpClientError, root_cause, tls_failure};
use common_server::tenancy::{ACCOUNT_HEADER, PROJECT_HEADER};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Without pings, all requests would keep using an HTTP/2 connection whose peer has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The default HTTP/2 windows would cost further round trips for a large result.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// Cheap to clone. Requests have no timeout, so callers must set their own.
#[derive(Clone)]
pub(crate) struct RemoteClient {
    http: Arc<Mutex<DirectClient>>,
    url: Url,
    tls: Option<ClientTls>,
    credentials: RemoteCredentials,
}

/// A request without a complete response. The messages may be shown to query clients. The fields may not, because they
/// can contain addresses.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error("it is unreachable")]
    Unreachable(String),
    #[error("the TLS handshake failed; check the URL's scheme and the certificates")]
    Tls(String),
    #[error("the connection broke before the response was complete")]
    Interrupted(String),
}

impl RemoteClient {
    /// `tls` must be given for an HTTPS URL.
    pub(crate) fn new(
        url: Url,
        credentials: RemoteCredentials,
        tls: Option<ClientTls>,
    ) -> Result<Self, HttpClientError> {
        Ok(Self {
            http: Arc::new(Mutex::new(new_pool(&url, tls.as_ref())?)),
            url,
            tls,
            credentials,
        })
    }

    /// Returns the base URL, which has no credentials and no trailing slash.
    pub(crate) fn url(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    /// Starts a request for [`Self::send`] or [`Self::fetch`].
    pub(crate) fn request(&self, method: Method, path_and_query: &str, tenant: TenantId) -> Builder {
        self.request_without_tenant(method, path_and_query)
            .header(ACCOUNT_HEADER, tenant.account())
            .header(PROJECT_HEADER, tenant.project())
    }

    pub(super) fn request_without_tenant(&self, method: Method, path_and_query: &str) -> Builder {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path_and_query}", self.url()));
        match self.credentials.authorization() {
            Some(authorization) => request.header(AUTHORIZATION, authorization),
            None => request,
        }
    }

    /// Returns the response, whatever its status, as soon as its headers have arrived.
    pub(crate) async fn send(&self, request: Builder, body: Bytes) -> Result<Response, TransportError> {
        let request = request.body(body);
        let request = request.map_err(|error| TransportError::Unreachable(error.to_string()))?;
        let http = self.current_pool();
        let http = http.map_err(|error| TransportError::Tls(error.to_string()))?;
        let response = http.send(request.try_into()?).await?;
        Ok(response.map(Body::new))
    }

    /// Replaces the connections after the certificates have been reloaded.
    fn current_pool(&self) -> Result<DirectClient, HttpClientError> {
        let mut http = self.http.lock();
        if http.is_outdated() {
            *http = new_pool(&self.url, self.tls.as_ref())?;
        }
        Ok(http.clone())
    }

    /// Like [`Self::send`], and reads a response body of at most `max_bytes`.
    pub(crate) async fn fetch(
        &self,
        request: Builder,
        body: Bytes,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, TransportError> {
        let (head, body) = self.send(request, body).await?.into_parts();
        let body = to_bytes(body, max_bytes).await;
        let body = body.map_err(|error| TransportError::Interrupted(root_cause(&error)))?;
        Ok(Response::from_parts(head, body))
    }
}

fn new_pool(url: &Url, tls: Option<&ClientTls>) -> Result<DirectClient, HttpClientError> {
    DirectClient::new(url, tls, |builder| {
        builder
            // Leaves time to try a second address before the member counts as silent.
            .connect_timeout(SILENCE_TIMEOUT + Duration::from_secs(1))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_INTERVAL)
            .http2_keep_alive_while_idle(true)
            .http2_initial_stream_window_size(STREAM_WINDOW_BYTES)
            .http2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
    })
}

impl TransportError {
    /// Returns the cause, for operators.
    pub(super) fn detail(&self) -> &str {
        match self {
            Self::Unreachable(detail) | Self::Tls(detail) | Self::Interrupted(detail) => detail,
        }
    }
}

impl From<reqwest::Error> for TransportError {
    fn from(error: reqwest::Error) -> Self {
        match tls_failure(&error) {
            _ if !error.is_connect() => Self::Interrupted(root_cause(&error)),
            Some(reason) => Self::Tls(reason),
            None => Self::Unreachable(root_cause(&error)),
        }
    }
}
