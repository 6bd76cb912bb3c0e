//! What every call reads of its request: parameters in the URL, in a form, or in both.

use super::error::ApiError;
use crate::go::duration;
use crate::http::{Params, read_body};
use crate::query::{AnswerKind, QueryRequest};
use axum::extract::{FromRequest, Request};
use axum::http::header::CONTENT_TYPE;
use common::ids::TenantId;
use common::query::scalar::{parse_duration, parse_rfc3339_of_url};
use common::running::Caller;
use common::tenancy::tenant_of;
use common::time::UnixNanos;
use std::time::Duration;

/// The largest form that is read.
const MOST_BYTES: usize = 1 << 20;

/// Larger times are in milliseconds: as seconds, they would lie thousands of years ahead.
const MOST_SECONDS: f64 = 1e11;

/// Parameters and tenant of a call.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) params: Params,
    pub(super) tenant: TenantId,
    by: Caller,
    /// Path and parameters
    text: String,
}

impl<S: Send + Sync> FromRequest<S> for Call {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_form = content_type.is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded"));
        let mut query = parts.uri.query().unwrap_or_default().to_owned();
        if is_form {
            let form = read_body(body, MOST_BYTES, "form").await?;
            query = format!("{}&{query}", String::from_utf8_lossy(&form));
        }
        Ok(Self {
            params: Params::parse(Some(&query)),
            tenant: tenant_of(&parts.headers).map_err(|error| ApiError::bad_request(error.to_string()))?,
            by: Caller::of(&parts.extensions),
            text: format!("{}?{query}", parts.uri.path()),
        })
    }
}

impl Call {
    pub(super) fn asked(&self) -> Result<QueryRequest, ApiError> {
        QueryRequest::new(&self.by, &self.text, AnswerKind::Numbers, &self.params)
    }

    /// A parameter that has to be there.
    pub(super) fn required(&self, name: &str) -> Result<&str, ApiError> {
        let missing = || ApiError::bad_request(format!("the parameter {name} is missing"));
        self.params.get(name).ok_or_else(missing)
    }

    /// A time in seconds or as RFC 3339 has it.
    pub(super) fn time(&self, name: &str) -> Result<Option<UnixNanos>, ApiError> {
        let Some(text) = self.params.get(name) else {
            return Ok(None);
        };
        // Grafana probes for exemplars with milliseconds.
        let of_seconds = |seconds: f64| seconds * if seconds > MOST_SECONDS { 1e6 } else { 1e9 };
        let nanos = match text.parse::<f64>() {
            Ok(seconds) if seconds.is_finite() => Some(of_seconds(seconds).max(0.0) as u64),
            _ => parse_rfc3339_of_url(text).and_then(|nanos| u64::try_from(nanos).ok()),
        };
        let unreadable = || {
            ApiError::bad_request(format!(
                "{name}: expected a Unix timestamp in seconds or a time such as 2026-01-31T12:00:00Z, got {text:?}"
            ))
        };
        nanos.map(|nanos| Some(UnixNanos(nanos))).ok_or_else(unreadable)
    }

    /// A duration in seconds or with units: those of Prometheus and of Go.
    pub(super) fn duration(&self, name: &str) -> Result<Option<Duration>, ApiError> {
        let Some(text) = self.params.get(name) else {
            return Ok(None);
        };
        let seconds = text
            .parse::<f64>()
            .ok()
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let with_units = || {
            let nanos = parse_duration(text).or_else(|| duration::parse(text).ok());
            nanos.and_then(|nanos| u64::try_from(nanos).ok())
        };
        let found = seconds.or_else(|| with_units().map(Duration::from_nanos));
        match found.filter(|duration| !duration.is_zero()) {
            Some(duration) => Ok(Some(duration)),
            None => Err(ApiError::bad_request(format!(
                "{name}: expected a positive number of seconds or a duration such as 1m30s, got {text:?}"
            ))),
        }
    }

    /// The most items that are wanted.
    pub(super) fn limit(&self) -> Result<usize, ApiError> {
        match self.params.get("limit") {
            None | Some("0") => Ok(usize::MAX),
            Some(text) => text
                .parse()
                .map_err(|_| ApiError::bad_request(format!("limit: expected an integer, got {text:?}"))),
        }
    }
}
