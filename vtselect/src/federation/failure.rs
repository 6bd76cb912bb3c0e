//! Explains why a member cannot be read.

use super::client::{RemoteClient, TransportError};
use super::protocol::SILENCE_TIMEOUT;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use common_base::error_code::ErrorCode;
use common_plan::contract::QueryError;
use common_server::reverse_proxy::BODY_LIMIT_ADVICE;
use tokio::time::timeout;

/// The limit for responses other than results.
pub(super) const MAX_TEXT_BYTES: usize = 64 << 10;

/// Every vtselect and vtsingle serves it without credentials.
const QUERY_NODE_PATH: &str = "/select/ui/session";

/// Query clients see the messages, so they contain neither addresses nor text from an unknown server.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub(super) enum MemberFailure {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("it has not responded yet")]
    NotProbed,
    #[error("it did not respond for {} seconds", SILENCE_TIMEOUT.as_secs())]
    Silent,
    #[error("it did not finish within its time limit")]
    Late,
    #[error("it rejected the credentials (status 401); check the token or password")]
    Unauthenticated,
    #[error("its credentials lack the federate permission, or access to this tenant (status 403)")]
    FederationDenied,
    #[error(
        "its credentials need the erase permission in this tenant, or its admin token if it has no users (status 403)"
    )]
    ErasureDenied,
    #[error("it runs an older release than 0.7.0 and must be upgraded, or its URL has a wrong path")]
    NoFederation,
    #[error("it runs a release that does not support this query; upgrade it")]
    UnsupportedPlan,
    #[error("its URL is not that of a vtselect or vtsingle (status {0}); check the port and the path")]
    WrongComponent(u16),
    #[error("its URL returns other content than a vtselect or vtsingle does, such as a web page")]
    WrongContent,
    #[error("its URL redirects (status {0}), as to a sign-in page; redirects are not followed")]
    Redirect(u16),
    #[error("it requires TLS, but its URL does not use HTTPS")]
    TlsRequired,
    #[error("the plan is too large for it (status 413); {}", BODY_LIMIT_ADVICE)]
    PlanTooLarge,
    #[error("it, or a proxy in front of it, responded with status {0}")]
    Status(u16),
    #[error("it has no storage of its own, or has not reached its storage nodes yet")]
    NoStorage,
    #[error("its response is malformed, or does not match the query")]
    Malformed,
}

impl From<MemberFailure> for QueryError {
    fn from(failure: MemberFailure) -> Self {
        Self::Unavailable(failure.to_string())
    }
}

impl MemberFailure {
    pub(super) fn describe_for_operator(&self) -> String {
        match self {
            Self::Transport(error) => format!("{error} ({})", error.detail()),
            _ => self.to_string(),
        }
    }

    /// Classifies a response whose status is not 200.
    pub(super) async fn from_response(response: Response, client: &RemoteClient) -> Self {
        let status = response.status().as_u16();
        let code = ErrorCode::from_headers(response.headers());
        match status {
            _ if code == Some(ErrorCode::TlsRequired) => Self::TlsRequired,
            300..=399 => Self::Redirect(status),
            401 => Self::Unauthenticated,
            // A node that lacks the route demands the permission of the parent path, or that of unknown paths.
            403 if code == Some(ErrorCode::PermissionDenied) => Self::NoFederation,
            403 if code == Some(ErrorCode::AdminPermissionRequired) => Self::WrongComponent(status),
            403 if code == Some(ErrorCode::ErasurePlanDenied) => Self::ErasureDenied,
            403 if code == Some(ErrorCode::FederatePermissionRequired) => Self::FederationDenied,
            404 | 405 => match is_query_node(client).await {
                Some(true) => Self::NoFederation,
                _ => Self::WrongComponent(status),
            },
            413 => Self::PlanTooLarge,
            422 => Self::UnsupportedPlan,
            _ => Self::Status(status),
        }
    }
}

/// True if the URL is that of a vtselect or vtsingle. `None` if the server is down.
pub(super) async fn is_query_node(client: &RemoteClient) -> Option<bool> {
    let request = client.request_without_tenant(Method::GET, QUERY_NODE_PATH);
    let response = timeout(SILENCE_TIMEOUT, client.fetch(request, Bytes::new(), MAX_TEXT_BYTES));
    let response = response.await.ok()?.ok()?;
    let status = response.status();
    (!status.is_server_error()).then(|| status == StatusCode::OK && response.body().starts_with(b"{"))
}
