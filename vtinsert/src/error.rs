//! Errors of insert requests, and their only mapping to HTTP and gRPC status codes.

use axum::http::StatusCode;
use common_base::config::{ByteSize, Period};
use common_base::rpc_status::RequestRejection;
use common_plan::contract::WriteError;
use common_server::http::victoriatraces::UnsupportedOption;
use common_server::tenancy::{LimitReached, NameBindingError, TenantError};
use std::time::Duration;
use tonic::Code;

/// The reason why a request was rejected as a whole.
#[derive(Debug, Clone, thiserror::Error)]
pub enum InsertError {
    /// The request is malformed. Retrying will not help.
    #[error("{0}")]
    BadRequest(String),
    /// The content type or encoding is not supported.
    #[error("{0}")]
    Unsupported(String),
    /// The request exceeds the size limit, either as received or after decompression.
    #[error(
        "the {what} is larger than {limit} (--opentelemetry.traces.maxRequestSize): send smaller batches, as with \
         send_batch_max_size in the Collector"
    )]
    TooLarge { what: &'static str, limit: ByteSize },
    /// The request alone exceeds the limit on new partitions.
    #[error(
        "the request has spans of {days} days that are over a month from today, but at most {limit} are allowed \
         (--insert.maxNewPartitionsPerMinute): split it, or send it with `vtctl import`"
    )]
    TooManyDays { days: u32, limit: u32 },
    /// The body did not arrive in time.
    #[error("the request body was not received within {0} (--insert.readTimeout)")]
    ReadTimeout(Period),
    /// The tenant has reached its storage quota.
    #[error(
        "this tenant has reached its quota (max_bytes={0}): spans are rejected until old ones expire or the quota is raised"
    )]
    OverQuota(ByteSize),
    /// A logs request without any `gen_ai.*` event. SDKs send logs by default, so this is not reported as data loss.
    #[error(
        "vt stores traces only: set OTEL_LOGS_EXPORTER=none, or send logs elsewhere. The only log records that it \
         accepts are gen_ai.* events"
    )]
    UnsupportedLogs,
    /// The request is valid but could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Retry delay used when the storage error does not specify one.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);

impl From<LimitReached> for InsertError {
    fn from(reached: LimitReached) -> Self {
        Self::Write(WriteError::Overloaded {
            reason: reached.to_string(),
            retry_after: reached.retry_after,
        })
    }
}

impl From<UnsupportedOption> for InsertError {
    fn from(error: UnsupportedOption) -> Self {
        Self::BadRequest(error.to_string())
    }
}

impl From<TenantError> for InsertError {
    fn from(error: TenantError) -> Self {
        Self::BadRequest(error.to_string())
    }
}

/// The sender keeps its spans and retries, while the operator writes a tenants file.
impl From<NameBindingError> for InsertError {
    fn from(error: NameBindingError) -> Self {
        Self::Write(WriteError::Unavailable(error.to_string()))
    }
}

impl InsertError {
    /// True if the error is counted in the error metrics and logged.
    pub(crate) fn is_reportable(&self) -> bool {
        !matches!(self, Self::UnsupportedLogs)
    }

    /// Returns the HTTP and gRPC response for this error. The OTLP specification has clients retry after 429, 502, 503,
    /// 504, RESOURCE_EXHAUSTED with a delay, UNAVAILABLE and DEADLINE_EXCEEDED, and drop the data after any other
    /// status.
    pub fn to_rejection(&self) -> RequestRejection {
        let (http, grpc, retry_after) = match self {
            Self::BadRequest(_) | Self::Write(WriteError::Invalid(_)) => {
                (StatusCode::BAD_REQUEST, Code::InvalidArgument, None)
            }
            Self::UnsupportedLogs => (StatusCode::NOT_FOUND, Code::Unimplemented, None),
            Self::Unsupported(_) => (StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::Unimplemented, None),
            // The specification requires RESOURCE_EXHAUSTED, but the Python and Java SDKs then resend the same request
            // repeatedly, even if no delay is given, and it will never fit.
            Self::TooLarge { .. } | Self::TooManyDays { .. } => {
                (StatusCode::PAYLOAD_TOO_LARGE, Code::InvalidArgument, None)
            }
            // Not 408, which makes clients drop the data.
            Self::ReadTimeout(_) => (StatusCode::GATEWAY_TIMEOUT, Code::DeadlineExceeded, None),
            // This condition lasts for hours. After 429 or RESOURCE_EXHAUSTED, clients would retry for minutes while
            // their queues fill up, and half of the SDKs do not report a partial success. A 403 would make users
            // suspect their credentials.
            Self::OverQuota(_) => (StatusCode::PAYMENT_REQUIRED, Code::FailedPrecondition, None),
            Self::Write(WriteError::Overloaded { retry_after, .. } | WriteError::ReadOnly { retry_after, .. }) => (
                StatusCode::TOO_MANY_REQUESTS,
                Code::ResourceExhausted,
                Some(*retry_after),
            ),
            Self::Write(WriteError::Unavailable(_) | WriteError::Storage(_) | WriteError::StaleEpoch(_)) => (
                StatusCode::SERVICE_UNAVAILABLE,
                Code::Unavailable,
                Some(DEFAULT_RETRY_AFTER),
            ),
        };
        RequestRejection {
            http,
            grpc,
            message: self.to_string(),
            retry_after,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_error_has_its_status() {
        let delay = Duration::from_secs(3);
        let reason = || "x".to_owned();
        let cases = [
            (
                WriteError::Overloaded {
                    reason: reason(),
                    retry_after: delay,
                },
                429,
                Code::ResourceExhausted,
                Some(delay),
            ),
            (
                WriteError::ReadOnly {
                    reason: reason(),
                    retry_after: delay,
                },
                429,
                Code::ResourceExhausted,
                Some(delay),
            ),
            (
                WriteError::Unavailable(reason()),
                503,
                Code::Unavailable,
                Some(DEFAULT_RETRY_AFTER),
            ),
            (
                WriteError::Storage(reason()),
                503,
                Code::Unavailable,
                Some(DEFAULT_RETRY_AFTER),
            ),
            (WriteError::Invalid(reason()), 400, Code::InvalidArgument, None),
        ];
        for (error, http, grpc, retry_after) in cases {
            let rejection = InsertError::from(error.clone()).to_rejection();
            assert_eq!(
                (rejection.http.as_u16(), rejection.grpc, rejection.retry_after),
                (http, grpc, retry_after),
                "{error}"
            );
        }
    }
}
