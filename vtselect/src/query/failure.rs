//! The one error of all query APIs: its status in HTTP and in gRPC, its text, and when to try again. An API adds only how its clients
//! expect the body to be written.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use common::contract::QueryError;
use common::rpc_status::Refused;
use std::fmt::{self, Debug, Display};
use std::marker::PhantomData;
use std::time::Duration;
use tonic::{Code, Status};

/// The client closed the connection (nginx's number; nobody is left to read it).
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// How the clients of one API read errors. Without more, it is a line of text.
pub(crate) trait FailureForm: Sized {
    const CONTENT_TYPE: &'static str = "text/plain; charset=utf-8";
    /// Longer messages are cut.
    const MAX_BYTES: usize = usize::MAX;

    /// Another HTTP status than the usual one, where clients expect that.
    fn status(_error: &QueryError) -> Option<StatusCode> {
        None
    }

    fn body(failure: &Failure<Self>) -> Vec<u8> {
        format!("{failure}\n").into_bytes()
    }
}

/// A failed call of an API whose errors have the form `F`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Failure<F> {
    pub status: StatusCode,
    pub code: Code,
    pub message: String,
    /// For errors that pass by themselves
    retry_after: Option<Duration>,
    form: PhantomData<F>,
}

impl<F: FailureForm> Failure<F> {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > F::MAX_BYTES {
            message.truncate(message.floor_char_boundary(F::MAX_BYTES));
            message.push('…');
        }
        Self {
            status,
            code: code_of(status),
            message,
            retry_after: None,
            form: PhantomData,
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// For what should not happen.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// For answers of another form than the plan's.
    pub(crate) fn unexpected() -> Self {
        QueryError::unexpected().into()
    }

    /// The same for clients that read another form.
    pub(crate) fn in_form<G>(self) -> Failure<G> {
        Failure {
            status: self.status,
            code: self.code,
            message: self.message,
            retry_after: self.retry_after,
            form: PhantomData,
        }
    }
}

fn status_of(error: &QueryError) -> StatusCode {
    match error {
        QueryError::Invalid(_) => StatusCode::BAD_REQUEST,
        QueryError::DeadlineExceeded(_) => StatusCode::SERVICE_UNAVAILABLE,
        QueryError::Cancelled => StatusCode::from_u16(CLIENT_CLOSED_REQUEST).unwrap_or(StatusCode::SERVICE_UNAVAILABLE),
        QueryError::OverBudget { .. } => StatusCode::UNPROCESSABLE_ENTITY,
        QueryError::Overloaded(_) => StatusCode::TOO_MANY_REQUESTS,
        QueryError::Unavailable(_) => StatusCode::BAD_GATEWAY,
        QueryError::Storage(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// What gRPC says for a status as [`status_of`] uses it.
fn code_of(status: StatusCode) -> Code {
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

impl<F: FailureForm> From<QueryError> for Failure<F> {
    fn from(error: QueryError) -> Self {
        // The code follows from the usual status: it says what happened, whichever number an API's clients get.
        let usual = Self::new(status_of(&error), error.to_string());
        Self {
            status: F::status(&error).unwrap_or(usual.status),
            retry_after: matches!(error, QueryError::Overloaded(_)).then_some(Duration::from_secs(1)),
            ..usual
        }
    }
}

impl<F> From<Failure<F>> for Status {
    fn from(failure: Failure<F>) -> Self {
        let refused = Refused {
            retry_after: failure.retry_after,
            ..Refused::new(failure.status, failure.code, failure.message)
        };
        refused.grpc_status()
    }
}

impl<F: FailureForm> IntoResponse for Failure<F> {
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

impl<F> Display for Failure<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<F: Debug> std::error::Error for Failure<F> {}

/// A line of text, for APIs whose clients ask for nothing else.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct PlainText;

impl FailureForm for PlainText {}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Picky;

    impl FailureForm for Picky {
        const MAX_BYTES: usize = 3;

        fn status(_: &QueryError) -> Option<StatusCode> {
            Some(StatusCode::IM_A_TEAPOT)
        }
    }

    #[test]
    fn both_protocols_say_when_to_try_again() {
        let failure = || Failure::<PlainText>::from(QueryError::Overloaded("x".into()));
        let response = failure().into_response();
        assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(response.headers()[RETRY_AFTER], "1");
        let status = Status::from(failure());
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(!status.details().is_empty());
        assert!(Status::from(Failure::<PlainText>::not_found("x")).details().is_empty());
    }

    #[test]
    fn a_form_changes_the_status_and_the_length_but_not_the_code() {
        let failure = Failure::<Picky>::from(QueryError::Invalid("äöü".into()));
        assert_eq!(
            (failure.status, failure.code, failure.message.as_str()),
            (StatusCode::IM_A_TEAPOT, Code::InvalidArgument, "ä…")
        );
    }
}
