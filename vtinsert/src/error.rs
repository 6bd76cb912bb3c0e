//! Why a request is not taken, and the one place where that becomes an HTTP and a gRPC status.

use axum::http::StatusCode;
use common::config::{ByteSize, Period};
use common::contract::WriteError;
use common::rpc_status::Refused;
use common::tenancy::{LimitReached, TenantError};
use std::time::Duration;
use tonic::Code;

/// Why nothing of a request was stored.
#[derive(Debug, Clone, thiserror::Error)]
pub enum InsertError {
    /// The request cannot be understood; it will never be.
    #[error("{0}")]
    BadRequest(String),
    /// A content type or encoding that is not known.
    #[error("{0}")]
    Unsupported(String),
    /// Over the limit of a request's size, as received or decompressed.
    #[error("the {what} is larger than {limit} (--opentelemetry.traces.maxRequestSize)")]
    TooLarge { what: &'static str, limit: ByteSize },
    /// The body did not arrive in time.
    #[error("the request body was not received within {0} (--insert.readTimeout)")]
    Slow(Period),
    /// The tenant stores as much as it may.
    #[error(
        "this tenant has reached its quota (max_bytes={0}): spans are rejected until old ones expire or the quota is raised"
    )]
    OverQuota(ByteSize),
    /// Logs, and no `gen_ai.*` event among them. SDKs send them unasked, so this is no loss that anybody is told of.
    #[error(
        "vt stores traces only: set OTEL_LOGS_EXPORTER=none, or send logs elsewhere. The only log records that it \
         accepts are gen_ai.* events"
    )]
    OtherLogs,
    /// The request is good and was not written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// The delay asked for where the storage does not name one.
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl From<LimitReached> for InsertError {
    fn from(reached: LimitReached) -> Self {
        Self::Write(WriteError::Overloaded {
            reason: reached.to_string(),
            retry_after: reached.retry_after,
        })
    }
}

impl From<TenantError> for InsertError {
    fn from(error: TenantError) -> Self {
        Self::BadRequest(error.to_string())
    }
}

impl InsertError {
    /// Whether it is counted as an error, and logged.
    pub(crate) fn is_loss(&self) -> bool {
        !matches!(self, Self::OtherLogs)
    }

    /// How clients are told in both protocols. By the specification of OTLP they try again after 429, 502, 503, 504,
    /// RESOURCE_EXHAUSTED with a delay, UNAVAILABLE and DEADLINE_EXCEEDED, and drop the data after the others.
    pub fn refused(&self) -> Refused {
        let (http, grpc, retry_after) = match self {
            Self::BadRequest(_) | Self::Write(WriteError::Invalid(_)) => {
                (StatusCode::BAD_REQUEST, Code::InvalidArgument, None)
            }
            Self::OtherLogs => (StatusCode::NOT_FOUND, Code::Unimplemented, None),
            Self::Unsupported(_) => (StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::Unimplemented, None),
            // The specification demands RESOURCE_EXHAUSTED. But the SDKs of Python and Java send the same request again and
            // again after that, also without a delay, and it will never be smaller.
            Self::TooLarge { .. } => (StatusCode::PAYLOAD_TOO_LARGE, Code::InvalidArgument, None),
            // Not 408, after which clients drop the data.
            Self::Slow(_) => (StatusCode::GATEWAY_TIMEOUT, Code::DeadlineExceeded, None),
            // It lasts for hours. After 429 or RESOURCE_EXHAUSTED senders would try again for minutes while their queues fill up, and
            // half of the SDKs do not show a partial success. 403 would have people look at their credentials.
            Self::OverQuota(_) => (StatusCode::PAYMENT_REQUIRED, Code::FailedPrecondition, None),
            Self::Write(WriteError::Overloaded { retry_after, .. } | WriteError::ReadOnly { retry_after, .. }) => (
                StatusCode::TOO_MANY_REQUESTS,
                Code::ResourceExhausted,
                Some(*retry_after),
            ),
            Self::Write(WriteError::Unavailable(_) | WriteError::Storage(_) | WriteError::StaleEpoch(_)) => {
                (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, Some(RETRY_AFTER))
            }
        };
        Refused {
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
                Some(RETRY_AFTER),
            ),
            (WriteError::Storage(reason()), 503, Code::Unavailable, Some(RETRY_AFTER)),
            (WriteError::Invalid(reason()), 400, Code::InvalidArgument, None),
        ];
        for (error, http, grpc, retry_after) in cases {
            let refused = InsertError::from(error.clone()).refused();
            assert_eq!(
                (refused.http.as_u16(), refused.grpc, refused.retry_after),
                (http, grpc, retry_after),
                "{error}"
            );
        }
    }
}
