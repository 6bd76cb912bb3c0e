//! HTTP and gRPC responses for requests that access control rejects.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use common_base::error_code::ErrorCode;
use common_base::rpc_status::{BodyFormat, RequestRejection};
use std::time::Duration;
use tonic::Code;

/// The reason why access control rejected a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum AuthRejection {
    /// The credentials are missing or invalid.
    Unauthenticated(String),
    /// An admin request without the admin token.
    MissingAdminToken(String),
    Forbidden(String, Option<ErrorCode>),
    /// A browser sent the request for a page on another site.
    CrossSite(String),
    /// A browser used a host name that anyone could control.
    UnknownHost(String),
    Invalid(String),
    /// The client may retry.
    Busy(String),
}

impl AuthRejection {
    pub(super) fn invalid(error: impl std::error::Error) -> Self {
        Self::Invalid(error.to_string())
    }

    /// Returns the status and the message, for HTTP and gRPC.
    pub(super) fn status(&self) -> RequestRejection {
        let (http, grpc, text) = match self {
            Self::Unauthenticated(text) | Self::MissingAdminToken(text) => {
                (StatusCode::UNAUTHORIZED, Code::Unauthenticated, text)
            }
            Self::Forbidden(text, _) | Self::CrossSite(text) => (StatusCode::FORBIDDEN, Code::PermissionDenied, text),
            Self::UnknownHost(text) => (StatusCode::MISDIRECTED_REQUEST, Code::PermissionDenied, text),
            Self::Invalid(text) => (StatusCode::BAD_REQUEST, Code::InvalidArgument, text),
            Self::Busy(text) => (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, text),
        };
        RequestRejection {
            retry_after: matches!(self, Self::Busy(_)).then_some(Duration::from_secs(1)),
            ..RequestRejection::new(http, grpc, text.clone())
        }
    }

    /// Builds the response to a request with these headers. The caller adds the challenge to a 401 response.
    pub(super) fn respond(self, headers: &HeaderMap) -> Response {
        let mut response = self.status().to_response(BodyFormat::from_headers(headers));
        match self {
            Self::MissingAdminToken(_) => ErrorCode::AdminTokenRequired.add_to(response.headers_mut()),
            Self::Forbidden(_, Some(code)) => code.add_to(response.headers_mut()),
            _ => {}
        }
        response
    }
}
