//! The only place that converts errors to and from gRPC statuses. The error kind and its numbers are sent in the status
//! details, so the conversion is lossless. A status without details, from a proxy or the transport, is classified by
//! its code.

use super::proto::ErrorDetail;
use super::proto::error_detail::Kind;
use common_plan::contract::{QueryError, WriteError};
use prost::Message as _;
use std::time::Duration;
use tonic::{Code, Status};

/// Maximum length of an error message, which is sent in a header.
const MAX_ERROR_MESSAGE_BYTES: usize = 2 << 10;

/// The retry delay to use if the sender does not specify one.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Converts a write error to a status.
pub fn from_write_error(error: &WriteError) -> Status {
    let detail = ErrorDetail::default();
    let (code, detail) = match error {
        WriteError::Overloaded { reason, retry_after } => (
            Code::ResourceExhausted,
            new_detail_with_duration(Kind::WriteOverloaded, reason, *retry_after),
        ),
        WriteError::ReadOnly { reason, retry_after } => (
            Code::ResourceExhausted,
            new_detail_with_duration(Kind::WriteReadOnly, reason, *retry_after),
        ),
        WriteError::Unavailable(reason) => (Code::Unavailable, new_detail(Kind::WriteUnavailable, reason)),
        WriteError::StaleEpoch(epoch) => (
            Code::FailedPrecondition,
            ErrorDetail {
                kind: Kind::WriteStaleEpoch.into(),
                epoch: *epoch,
                ..detail
            },
        ),
        WriteError::Invalid(reason) => (Code::InvalidArgument, new_detail(Kind::WriteInvalid, reason)),
        WriteError::Storage(reason) => (Code::Unavailable, new_detail(Kind::WriteStorage, reason)),
    };
    build_status(code, &error.to_string(), &detail)
}

/// Converts a query error to a status.
pub fn from_query_error(error: &QueryError) -> Status {
    let detail = ErrorDetail::default();
    let (code, detail) = match error {
        QueryError::Invalid(reason) => (Code::InvalidArgument, new_detail(Kind::QueryInvalid, reason)),
        QueryError::Unsupported(reason) => (Code::InvalidArgument, new_detail(Kind::QueryUnsupported, reason)),
        QueryError::OverBucketLimit(reason) => (Code::InvalidArgument, new_detail(Kind::QueryOverBucketLimit, reason)),
        QueryError::DeadlineExceeded(limit) => (
            Code::DeadlineExceeded,
            new_detail_with_duration(Kind::QueryDeadline, "", *limit),
        ),
        QueryError::Cancelled => (Code::Cancelled, new_detail(Kind::QueryCancelled, "")),
        QueryError::OverBudget { limit_bytes, what } => (
            Code::ResourceExhausted,
            ErrorDetail {
                kind: Kind::QueryOverBudget.into(),
                reason: truncate(what).to_owned(),
                limit_bytes: *limit_bytes as u64,
                ..detail
            },
        ),
        QueryError::Overloaded(reason) => (Code::ResourceExhausted, new_detail(Kind::QueryOverloaded, reason)),
        QueryError::Unavailable(reason) => (Code::Unavailable, new_detail(Kind::QueryUnavailable, reason)),
        QueryError::Storage(reason) => (Code::Internal, new_detail(Kind::QueryStorage, reason)),
    };
    build_status(code, &error.to_string(), &detail)
}

/// Converts a status to a write error.
pub fn to_write_error(status: &Status) -> WriteError {
    let detail = decode_detail(status);
    let ErrorDetail {
        reason, nanos, epoch, ..
    } = detail.clone();
    let retry_after = Duration::from_nanos(nanos);
    match detail.kind() {
        Kind::WriteOverloaded => WriteError::Overloaded { reason, retry_after },
        Kind::WriteReadOnly => WriteError::ReadOnly { reason, retry_after },
        Kind::WriteUnavailable => WriteError::Unavailable(reason),
        Kind::WriteStaleEpoch => WriteError::StaleEpoch(epoch),
        Kind::WriteInvalid => WriteError::Invalid(reason),
        Kind::WriteStorage => WriteError::Storage(reason),
        _ => write_error_from_code(status),
    }
}

/// Converts a status to a query error.
pub fn to_query_error(status: &Status) -> QueryError {
    let detail = decode_detail(status);
    let reason = detail.reason.clone();
    match detail.kind() {
        Kind::QueryInvalid => QueryError::Invalid(reason),
        Kind::QueryUnsupported => QueryError::Unsupported(reason),
        Kind::QueryOverBucketLimit => QueryError::OverBucketLimit(reason),
        Kind::QueryDeadline => QueryError::DeadlineExceeded(Duration::from_nanos(detail.nanos)),
        Kind::QueryCancelled => QueryError::Cancelled,
        Kind::QueryOverBudget => QueryError::OverBudget {
            limit_bytes: usize::try_from(detail.limit_bytes).unwrap_or(usize::MAX),
            what: reason.into(),
        },
        Kind::QueryOverloaded => QueryError::Overloaded(reason),
        Kind::QueryUnavailable => QueryError::Unavailable(reason),
        Kind::QueryStorage => QueryError::Storage(reason),
        _ => query_error_from_code(status),
    }
}

fn write_error_from_code(status: &Status) -> WriteError {
    let reason = message_with_cause(status);
    match status.code() {
        Code::ResourceExhausted => WriteError::Overloaded {
            reason,
            retry_after: DEFAULT_RETRY_AFTER,
        },
        Code::InvalidArgument => WriteError::Invalid(reason),
        Code::Internal | Code::DataLoss => WriteError::Storage(reason),
        _ => WriteError::Unavailable(reason),
    }
}

fn query_error_from_code(status: &Status) -> QueryError {
    let reason = message_with_cause(status);
    match status.code() {
        Code::InvalidArgument => QueryError::Invalid(reason),
        Code::ResourceExhausted => QueryError::Overloaded(reason),
        Code::Internal | Code::DataLoss => QueryError::Storage(reason),
        _ => QueryError::Unavailable(reason),
    }
}

/// Returns the status message followed by its root cause, because the transport's own messages are not informative.
pub(super) fn message_with_cause(status: &Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = std::error::Error::source(status);
    let mut root_cause = None;
    while let Some(error) = cause {
        root_cause = Some(error.to_string());
        cause = error.source();
    }
    match root_cause {
        Some(root_cause) if root_cause != status.message() => format!("{}: {root_cause}", status.message()),
        _ if status.message().is_empty() => status.code().description().to_owned(),
        _ => status.message().to_owned(),
    }
}

fn decode_detail(status: &Status) -> ErrorDetail {
    ErrorDetail::decode(status.details()).unwrap_or_default()
}

fn new_detail(kind: Kind, reason: &str) -> ErrorDetail {
    new_detail_with_duration(kind, reason, Duration::ZERO)
}

fn new_detail_with_duration(kind: Kind, reason: &str, time: Duration) -> ErrorDetail {
    ErrorDetail {
        kind: kind.into(),
        reason: truncate(reason).to_owned(),
        nanos: u64::try_from(time.as_nanos()).unwrap_or(u64::MAX),
        ..ErrorDetail::default()
    }
}

fn build_status(code: Code, message: &str, detail: &ErrorDetail) -> Status {
    Status::with_details(code, truncate(message), detail.encode_to_vec().into())
}

fn truncate(text: &str) -> &str {
    text.get(..text.floor_char_boundary(MAX_ERROR_MESSAGE_BYTES))
        .unwrap_or_default()
}
