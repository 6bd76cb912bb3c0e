//! The HTTP client for one URL of another deployment. It pools connections, and never follows a redirect, which could
//! send the credentials elsewhere.

use super::connector::RemoteConnector;
use super::credentials::RemoteCredentials;
use axum::body::{Body, to_bytes};
use axum::http::header::{AUTHORIZATION, USER_AGENT};
use axum::http::request::Builder;
use axum::http::{Method, Request};
use axum::response::Response;
use bytes::Bytes;
use common_base::tls::ClientTls;
use common_model::ids::TenantId;
use common_server::tenancy::{ACCOUNT_HEADER, PROJECT_HEADER};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::error::Error;
use std::io;
use std::time::Duration;
use url::Url;

/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Without pings, all requests would keep using an HTTP/2 connection whose peer has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The default HTTP/2 windows would cost further round trips for a large result.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// Cheap to clone. It has no timeouts, so callers must set their own.
#[derive(Clone)]
pub(crate) struct RemoteClient {
    http: Client<RemoteConnector, Body>,
    url: String,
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
    pub(crate) fn new(url: &Url, credentials: RemoteCredentials, tls: Option<ClientTls>) -> Self {
        let http = Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_INTERVAL)
            .http2_keep_alive_while_idle(true)
            .http2_initial_stream_window_size(STREAM_WINDOW_BYTES)
            .http2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .build(RemoteConnector { tls });
        Self {
            http,
            url: url.as_str().trim_end_matches('/').to_owned(),
            credentials,
        }
    }

    /// Returns the base URL, which has no credentials and no trailing slash.
    pub(crate) fn url(&self) -> &str {
        &self.url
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
            .uri(format!("{}{path_and_query}", self.url))
            .header(USER_AGENT, concat!("vt/", env!("CARGO_PKG_VERSION")));
        match self.credentials.authorization() {
            Some(authorization) => request.header(AUTHORIZATION, authorization),
            None => request,
        }
    }

    /// Returns the response, whatever its status, as soon as its headers have arrived.
    pub(crate) async fn send(&self, request: Builder, body: Bytes) -> Result<Response, TransportError> {
        let request = request.body(Body::from(body));
        let request = request.map_err(|error| TransportError::Unreachable(error.to_string()))?;
        let response = self.http.request(request).await?;
        Ok(response.map(Body::new))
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
        let body = body.map_err(|error| TransportError::Interrupted(error.to_string()))?;
        Ok(Response::from_parts(head, body))
    }
}

impl TransportError {
    /// Returns the cause, for operators.
    pub(super) fn detail(&self) -> &str {
        match self {
            Self::Unreachable(detail) | Self::Tls(detail) | Self::Interrupted(detail) => detail,
        }
    }
}

impl From<legacy::Error> for TransportError {
    fn from(error: legacy::Error) -> Self {
        let mut cause: &(dyn Error + 'static) = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        let detail = cause.to_string();
        match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
            _ if !error.is_connect() => Self::Interrupted(detail),
            Some(io::ErrorKind::InvalidData) => Self::Tls(detail),
            _ => Self::Unreachable(detail),
        }
    }
}
