//! What can go wrong with a query, as HTTP and gRPC have it.

use axum::http::StatusCode;
use common::contract::QueryError;
use common::rpc_status::Refused;
use std::time::Duration;
use tonic::{Code, Status};

/// The client closed the connection (nginx's number; nobody is left to read it).
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// The status that every front API answers a failed query with.
pub fn http_status(error: &QueryError) -> StatusCode {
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

/// When to try again, for errors that pass by themselves.
pub fn retry_after(error: &QueryError) -> Option<Duration> {
    matches!(error, QueryError::Overloaded(_)).then_some(Duration::from_secs(1))
}

/// The status that every gRPC service of the query APIs answers a failed query with. It says when to try again, as
/// [`retry_after`] does.
pub fn grpc_status(error: &QueryError) -> Status {
    let code = match error {
        QueryError::Invalid(_) => Code::InvalidArgument,
        QueryError::DeadlineExceeded(_) => Code::DeadlineExceeded,
        QueryError::Cancelled => Code::Cancelled,
        QueryError::OverBudget { .. } | QueryError::Overloaded(_) => Code::ResourceExhausted,
        QueryError::Unavailable(_) => Code::Unavailable,
        QueryError::Storage(_) => Code::Internal,
    };
    let refused = Refused {
        retry_after: retry_after(error),
        ..Refused::new(http_status(error), code, error.to_string())
    };
    refused.grpc_status()
}
