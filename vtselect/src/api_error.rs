//! The error type of all query APIs: HTTP status, gRPC code, message and retry delay. Each API only defines the body
//! format that its clients expect.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use common_base::rpc_status::RequestRejection;
use common_plan::contract::QueryError;
use std::fmt::{self, Debug, Display};
use std::marker::PhantomData;
use std::time::Duration;
use tonic::{Code, Status};
use vtselect_runner::query::ParamError;

/// nginx's status for a client that closed the connection. No client will read it.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// How one API formats its errors. The default is a line of plain text.
pub(crate) trait ApiErrorFormat: Sized {
    const CONTENT_TYPE: &'static str = "text/plain; charset=utf-8";
    /// Longer messages are truncated.
    const MAX_MESSAGE_BYTES: usize = usize::MAX;

    /// Overrides the default HTTP status, if the API's clients expect a different one.
    fn status(_error: &QueryError) -> Option<StatusCode> {
        None
    }

    fn body(error: &QueryApiError<Self>) -> Vec<u8> {
        format!("{error}\n").into_bytes()
    }
}

/// An error of a query API whose error format is `F`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct QueryApiError<F> {
    pub(crate) status: StatusCode,
    pub(crate) code: Code,
    pub(crate) message: String,
    /// Set for transient errors.
    retry_after: Option<Duration>,
    format: PhantomData<F>,
}

impl<F: ApiErrorFormat> QueryApiError<F> {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > F::MAX_MESSAGE_BYTES {
            message.truncate(message.floor_char_boundary(F::MAX_MESSAGE_BYTES));
            message.push('…');
        }
        Self {
            status,
            code: grpc_code(status),
            message,
            retry_after: None,
            format: PhantomData,
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// Creates an error for a condition that should never occur.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Creates the error for a result whose shape does not match the plan.
    pub(crate) fn unexpected() -> Self {
        QueryError::unexpected().into()
    }

    /// Converts the error to another API's format.
    pub(crate) fn into_format<G>(self) -> QueryApiError<G> {
        QueryApiError {
            status: self.status,
            code: self.code,
            message: self.message,
            retry_after: self.retry_after,
            format: PhantomData,
        }
    }
}

fn http_status(error: &QueryError) -> StatusCode {
    match error {
        QueryError::Invalid(_) | QueryError::Unsupported(_) | QueryError::OverBucketLimit(_) => StatusCode::BAD_REQUEST,
        QueryError::DeadlineExceeded(_) => StatusCode::SERVICE_UNAVAILABLE,
        QueryError::Cancelled => StatusCode::from_u16(CLIENT_CLOSED_REQUEST).unwrap_or(StatusCode::SERVICE_UNAVAILABLE),
        QueryError::OverBudget { .. } => StatusCode::UNPROCESSABLE_ENTITY,
        QueryError::Overloaded(_) => StatusCode::TOO_MANY_REQUESTS,
        QueryError::Unavailable(_) => StatusCode::BAD_GATEWAY,
        QueryError::Storage(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Returns the gRPC code for an HTTP status as used by [`http_status`].
fn grpc_code(status: StatusCode) -> Code {
    match status.as_u16() {
        400 => Code::InvalidArgument,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        422 | 429 => Code::ResourceExhausted,
        CLIENT_CLOSED_REQUEST => Code::Cancelled,
        501 => Code::Unimplemented,
        502 => Code::Unavailable,
        503 => Code::DeadlineExceeded,
        _ => Code::Internal,
    }
}

impl<F: ApiErrorFormat> From<QueryError> for QueryApiError<F> {
    fn from(error: QueryError) -> Self {
        // Derive the gRPC code from the default status, so that it describes the cause even if the API overrides the
        // HTTP status.
        let base = Self::new(http_status(&error), error.to_string());
        Self {
            status: F::status(&error).unwrap_or(base.status),
            retry_after: matches!(error, QueryError::Overloaded(_)).then_some(Duration::from_secs(1)),
            ..base
        }
    }
}

impl<F: ApiErrorFormat> From<ParamError> for QueryApiError<F> {
    fn from(error: ParamError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl<F> From<QueryApiError<F>> for Status {
    fn from(error: QueryApiError<F>) -> Self {
        let rejection = RequestRejection {
            retry_after: error.retry_after,
            ..RequestRejection::new(error.status, error.code, error.message)
        };
        rejection.grpc_status()
    }
}

impl<F: ApiErrorFormat> IntoResponse for QueryApiError<F> {
    fn into_response(self) -> Response {
        let content_type = (CONTENT_TYPE, HeaderValue::from_static(F::CONTENT_TYPE));
        let mut response = (self.status, [content_type], F::body(&self)).into_response();
        if let Some(delay) = self.retry_after {
            let seconds = HeaderValue::from(delay.as_secs());
            response.headers_mut().insert(RETRY_AFTER, seconds);
        }
        response
    }
}

impl<F> Display for QueryApiError<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<F: Debug> std::error::Error for QueryApiError<F> {}

/// Formats errors as a line of text, for APIs whose clients expect no particular format.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct PlainTextFormat;

impl ApiErrorFormat for PlainTextFormat {}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct CustomErrorFormat;

    impl ApiErrorFormat for CustomErrorFormat {
        const MAX_MESSAGE_BYTES: usize = 3;

        fn status(_: &QueryError) -> Option<StatusCode> {
            Some(StatusCode::IM_A_TEAPOT)
        }
    }

    #[test]
    fn http_and_grpc_both_report_the_retry_delay() {
        let error = || QueryApiError::<PlainTextFormat>::from(QueryError::Overloaded("x".into()));
        let response = error().into_response();
        assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(response.headers()[RETRY_AFTER], "1");
        let status = Status::from(error());
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(!status.details().is_empty());
        assert!(
            Status::from(QueryApiError::<PlainTextFormat>::not_found("x"))
                .details()
                .is_empty()
        );
    }

    #[test]
    fn format_overrides_status_and_length_but_not_the_grpc_code() {
        let error = QueryApiError::<CustomErrorFormat>::from(QueryError::Invalid("äöü".into()));
        assert_eq!(
            (error.status, error.code, error.message.as_str()),
            (StatusCode::IM_A_TEAPOT, Code::InvalidArgument, "ä…")
        );
    }
}
