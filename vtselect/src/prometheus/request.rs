//! Extracts the parameters of an API request from the URL, a form body, or both.

use super::error::{PromApiError, PrometheusErrorFormat};
use crate::form::read_form_and_url;
use axum::extract::{FromRequest, Request};
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::{TimeRole, check_end_date, parse_duration};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use std::time::Duration;
use vtselect_go_formats::duration;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{QueryRequest, ResultKind, parse_time_param};

/// The parameters and tenant of a Prometheus API request.
#[derive(Clone, Debug)]
pub(super) struct PromApiRequest {
    pub(super) params: UrlParams,
    pub(super) tenant: TenantId,
    caller: QueryCaller,
    /// The path and parameters, which describe the query.
    description: String,
}

impl<S: Send + Sync> FromRequest<S> for PromApiRequest {
    type Rejection = PromApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, PromApiError> {
        let (parts, body) = request.into_parts();
        let query = read_form_and_url::<PrometheusErrorFormat>(&parts, body).await?;
        Ok(Self {
            params: UrlParams::parse(Some(&query)),
            tenant: tenant_from_headers(&parts.headers)
                .map_err(|error| PromApiError::bad_request(error.to_string()))?,
            caller: QueryCaller::from_extensions(&parts.extensions),
            description: format!("{}?{query}", parts.uri.path()),
        })
    }
}

impl PromApiRequest {
    pub(super) fn query_request(&self, kind: ResultKind) -> Result<QueryRequest, PromApiError> {
        Ok(QueryRequest::new(&self.caller, &self.description, kind, &self.params)?)
    }

    /// Returns a required parameter.
    pub(super) fn required(&self, name: &str) -> Result<&str, PromApiError> {
        let missing = || PromApiError::bad_request(format!("the parameter {name} is missing"));
        self.params.get(name).ok_or_else(missing)
    }

    /// Parses `time`, the evaluation time of an instant query.
    pub(super) fn eval_time(&self) -> Result<UnixNanos, PromApiError> {
        let now = UnixNanos::now();
        Ok(self.time("time", TimeRole::Start, now)?.unwrap_or(now))
    }

    /// Parses `start` and `end`. The default is the period of `default_length` that ends now.
    pub(super) fn range(&self, default_length: Duration) -> Result<TimeRange, PromApiError> {
        let now = UnixNanos::now();
        let end = self.time("end", TimeRole::End, now)?.unwrap_or(now);
        let start = self.time("start", TimeRole::Start, now)?;
        let range = TimeRange::new(start.unwrap_or(end.saturating_sub(default_length)), end);
        check_end_date(range.start, self.params.get("end"))
            .map_err(|error| PromApiError::bad_request(error.to_string()))?;
        if range.is_empty() {
            return Err(PromApiError::bad_request("end is before start"));
        }
        Ok(range)
    }

    fn time(&self, name: &'static str, role: TimeRole, now: UnixNanos) -> Result<Option<UnixNanos>, PromApiError> {
        parse_time_param(&self.params, name, role, now).map_err(|error| PromApiError::bad_request(error.to_string()))
    }

    /// Parses a duration parameter: a number of seconds, or a value with Prometheus or Go units.
    pub(super) fn duration(&self, name: &str) -> Result<Option<Duration>, PromApiError> {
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
            None => Err(PromApiError::bad_request(format!(
                "{name}: expected a positive number of seconds or a duration such as 1m30s, got {text:?}"
            ))),
        }
    }

    /// Returns the maximum number of items to return. A missing `limit` or 0 means no limit.
    pub(super) fn limit(&self) -> Result<usize, PromApiError> {
        match self.params.get("limit") {
            None | Some("0") => Ok(usize::MAX),
            Some(text) => text
                .parse()
                .map_err(|_| PromApiError::bad_request(format!("limit: expected an integer, got {text:?}"))),
        }
    }
}
