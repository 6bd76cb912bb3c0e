//! What every call reads of its request. Calls of gRPC are those of HTTP in another form: the fields of their messages are the same
//! parameters.

use super::TempoApi;
use super::error::ApiError;
use super::session::TempoSession;
use super::traceql::ast::Query;
use super::traceql::{corrected, parse};
use crate::go::duration::{self, DurationError};
use crate::http::Params;
use crate::query::{AnswerKind, Language, QueryAnswer, QueryRequest};
use axum::extract::FromRequestParts;
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap};
use common::contract::QueryContext;
use common::ids::TenantId;
use common::query::scalar::parse_duration;
use common::query::{Filter, Plan, Shape};
use common::running::Caller;
use common::tenancy::{OtherTenants, tenant_of};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};

/// Parameters and tenant of a call.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) params: Params,
    pub(super) tenant: TenantId,
    /// Whether the answer shall be protobuf, where there is such a form
    pub(super) wants_protobuf: bool,
    /// Whether it shall be short JSON for language models, where there is such a form
    pub(super) is_for_models: bool,
    /// Further tenants that it asks about: all answers are those of all together
    others: OtherTenants,
    by: Caller,
    /// Path and parameters
    text: String,
}

/// Seconds since 1970 have fewer digits for some thousand years.
const MAX_SECONDS: usize = 99_999_999_999;

/// Tempo's JSON for language models.
const FOR_MODELS: &str = "application/vnd.grafana.llm";

impl Call {
    fn new(path: &str, query: &str, headers: &HeaderMap, extensions: &Extensions) -> Result<Self, ApiError> {
        Ok(Self {
            params: Params::parse(Some(query)),
            tenant: tenant_of(headers).map_err(|error| ApiError::bad_request(error.to_string()))?,
            wants_protobuf: false,
            is_for_models: false,
            others: extensions.get().cloned().unwrap_or_default(),
            by: Caller::of(extensions),
            text: format!("{path}?{query}"),
        })
    }

    /// A call of gRPC, whose message says the same as these parameters. Those without a value are left out.
    pub(super) fn of_grpc<T>(
        request: &tonic::Request<T>,
        method: &str,
        params: &[(&str, String)],
    ) -> Result<Self, ApiError> {
        let given = params.iter().filter(|(_, value)| !value.is_empty());
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(given)
            .finish();
        Self::new(method, &query, request.metadata().as_ref(), request.extensions())
    }

    /// Waits for the call's turn. All plans that it asks then share a deadline and a budget of memory.
    pub(super) async fn begin(&self, api: &TempoApi) -> Result<TempoSession, ApiError> {
        self.begin_as(api, self.asked()?).await
    }

    /// The same for numbers that somebody counts on.
    pub(super) async fn begin_counting(&self, api: &TempoApi) -> Result<TempoSession, ApiError> {
        let asked = QueryRequest {
            kind: AnswerKind::Numbers,
            ..self.asked()?
        };
        self.begin_as(api, asked).await
    }

    async fn begin_as(&self, api: &TempoApi, asked: QueryRequest) -> Result<TempoSession, ApiError> {
        let session = api.runner.begin(self.tenant, None, asked).await?;
        Ok(TempoSession::new(session, self.others.clone()))
    }

    /// The answer to a plan, in part where that is allowed.
    pub(super) async fn ask(&self, api: &TempoApi, plan: Plan) -> Result<QueryAnswer, ApiError> {
        self.ask_with_hint(api, plan, |_| {}).await
    }

    /// As [`Self::ask`]. `hint` tells stores what they may leave out.
    pub(super) async fn ask_with_hint(
        &self,
        api: &TempoApi,
        plan: Plan,
        hint: impl Fn(&QueryContext) + Copy + Send,
    ) -> Result<QueryAnswer, ApiError> {
        let mut whole = api.runner.run_with_hint(plan.clone(), self.asked()?, hint).await?;
        for tenant in &self.others.0 {
            let of_other = Plan {
                tenant: *tenant,
                ..plan.clone()
            };
            let more = api.runner.run_with_hint(of_other, self.asked()?, hint).await?;
            whole.answer.merge(more.answer);
            whole.answer.finish(&plan);
            whole.partial.include(&more.partial);
        }
        Ok(whole)
    }

    fn asked(&self) -> Result<QueryRequest, ApiError> {
        QueryRequest::new(&self.by, &self.text, AnswerKind::Traces, &self.params)
    }

    /// A plan about spans of the time range that the request names.
    pub(super) fn plan(&self, filter: Filter, shape: Shape) -> Result<Plan, ApiError> {
        Ok(Plan {
            tenant: self.tenant,
            range: self.range()?,
            filter,
            shape,
        })
    }

    /// The same, but about the last day where the request names no start: for suggestions, which people wait for.
    pub(super) fn recent_plan(&self, filter: Filter, shape: Shape) -> Result<Plan, ApiError> {
        let mut plan = self.plan(filter, shape)?;
        if plan.range.start == TimeRange::ALL.start {
            let end = plan.range.end.min(UnixNanos::now());
            plan.range.start = UnixNanos(end.0.saturating_sub(NANOS_PER_DAY));
        }
        Ok(plan)
    }

    /// `start` and `end`, the second of which is included; all of time where they are missing.
    pub(super) fn range(&self) -> Result<TimeRange, ApiError> {
        let (start, end) = (self.seconds("start")?, self.seconds("end")?);
        if let (Some(start), Some(end)) = (start, end)
            && end <= start
        {
            let message = format!("start must be before end, got start={start} and end={end}");
            return Err(ApiError::bad_request(message));
        }
        Ok(TimeRange {
            start: start.map_or(TimeRange::ALL.start, UnixNanos::from_secs),
            end: end.map_or(TimeRange::ALL.end, |end| UnixNanos(UnixNanos::from_secs(end + 1).0 - 1)),
        })
    }

    fn seconds(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let no_time = |_| {
            let found = self.params.get(name).unwrap_or_default();
            ApiError::bad_request(format!("{name}: expected a Unix timestamp in seconds, got {found:?}"))
        };
        // Grafana says 0 where it has no time.
        let seconds = self.number(name, 0, MAX_SECONDS).map_err(no_time)?;
        Ok(seconds.map(|seconds| seconds as u64).filter(|seconds| *seconds > 0))
    }

    /// A whole number within these bounds; `None` where the parameter is missing or empty.
    pub(super) fn number(&self, name: &str, least: usize, most: usize) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.params.get(name) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(number) if (least..=most).contains(&number) => Ok(Some(number)),
            _ => {
                let message = format!("{name}: expected an integer from {least} to {most}, got {text:?}");
                Err(ApiError::bad_request(message))
            }
        }
    }

    /// The most items that are wanted; 0 stands for the default.
    pub(super) fn limit(&self, default: usize) -> Result<usize, ApiError> {
        let limit = self.number("limit", 0, usize::MAX)?;
        Ok(limit.filter(|limit| *limit > 0).unwrap_or(default))
    }

    /// A duration in nanoseconds.
    pub(super) fn duration(&self, name: &str) -> Result<Option<i64>, ApiError> {
        let nanos = self.params.get(name).map(|text| nanos(text.trim())).transpose();
        nanos.map_err(|error| ApiError::bad_request(format!("{name}: {error}")))
    }
}

/// Reads a query. The error for one in another language names that, and the query that was probably meant.
pub(super) fn traceql(text: &str) -> Result<Query, ApiError> {
    parse(text).map_err(|error| {
        let language = Language::TraceQl.hint_for(text).map(|hint| format!("; {hint}"));
        let meant = corrected(text).map(|meant| format!("; did you mean `{meant}`"));
        let hints: String = language.into_iter().chain(meant).collect();
        ApiError::bad_request(format!("{error}{hints}"))
    })
}

/// The nanoseconds of a duration with the units that queries know: those of Go, days, weeks and years.
pub(super) fn nanos(text: &str) -> Result<i64, DurationError> {
    duration::parse(text).or_else(|error| parse_duration(text).ok_or(error))
}

impl<S: Send + Sync> FromRequestParts<S> for Call {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let accepted = parts.headers.get_all(ACCEPT).iter();
        let accepted: Vec<&str> = accepted.filter_map(|value| value.to_str().ok()).collect();
        let accepts = |name: &str| accepted.iter().any(|types| types.contains(name));
        let query = parts.uri.query().unwrap_or_default();
        let wants_protobuf = accepts("application/protobuf");
        Ok(Self {
            wants_protobuf,
            is_for_models: !wants_protobuf && !accepts("application/json") && accepts(FOR_MODELS),
            ..Self::new(parts.uri.path(), query, &parts.headers, &parts.extensions)?
        })
    }
}
