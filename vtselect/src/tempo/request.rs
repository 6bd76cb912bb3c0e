//! Request data common to all endpoints. A gRPC call is handled like the equivalent HTTP request: the fields of its
//! message are converted to the same parameters.

use super::TempoApi;
use super::error::{TempoApiError, TempoErrorFormat};
use super::session::TempoSession;
use crate::form::read_form_and_url;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap};
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::contract::PlanHints;
use common_plan::query::scalar::{TimeRole, format_rfc3339, parse_duration};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use vtselect_go_formats::duration::{self, DurationError};
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{QueryLanguage, QueryRequest, QueryRunOutput, ResultKind, parse_time_param};
use vtselect_traceql::ast::TraceQlQuery;
use vtselect_traceql::{parse, suggest_query};

/// The parameters and tenant of one HTTP or gRPC call.
#[derive(Clone, Debug)]
pub(super) struct TempoCall {
    pub(super) params: UrlParams,
    pub(super) tenant: TenantId,
    /// True if the response should be protobuf, where the endpoint supports it.
    pub(super) wants_protobuf: bool,
    /// True if the response should be compact JSON for LLMs, where the endpoint supports it.
    pub(super) wants_llm_json: bool,
    caller: QueryCaller,
    /// The path and query string.
    path_and_query: String,
}

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Media type of Tempo's JSON format for LLMs.
const LLM_MEDIA_TYPE: &str = "application/vnd.grafana.llm";

impl TempoCall {
    fn new(path: &str, query: &str, headers: &HeaderMap, extensions: &Extensions) -> Result<Self, TempoApiError> {
        Ok(Self {
            params: UrlParams::parse(Some(query)),
            tenant: tenant_from_headers(headers).map_err(|error| TempoApiError::bad_request(error.to_string()))?,
            wants_protobuf: false,
            wants_llm_json: false,
            caller: QueryCaller::from_extensions(extensions),
            path_and_query: format!("{path}?{query}"),
        })
    }

    fn from_http(parts: &Parts, query: &str) -> Result<Self, TempoApiError> {
        let accepted = parts.headers.get_all(ACCEPT).iter();
        let accepted: Vec<&str> = accepted.filter_map(|value| value.to_str().ok()).collect();
        let accepts = |name: &str| accepted.iter().any(|types| types.contains(name));
        let wants_protobuf = accepts("application/protobuf");
        Ok(Self {
            wants_protobuf,
            wants_llm_json: !wants_protobuf && !accepts("application/json") && accepts(LLM_MEDIA_TYPE),
            ..Self::new(parts.uri.path(), query, &parts.headers, &parts.extensions)?
        })
    }

    /// Creates a call from a gRPC request. `params` are the HTTP equivalents of its message fields. Empty ones are
    /// dropped.
    pub(super) fn from_grpc<T>(
        request: &tonic::Request<T>,
        method: &str,
        params: &[(&str, String)],
    ) -> Result<Self, TempoApiError> {
        let non_empty = params.iter().filter(|(_, value)| !value.is_empty());
        let query = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(non_empty)
            .finish();
        Self::new(method, &query, request.metadata().as_ref(), request.extensions())
    }

    /// Waits for a concurrency slot and starts a session. All plans of the session share one deadline and memory
    /// budget.
    pub(super) async fn begin_session(&self, api: &TempoApi) -> Result<TempoSession, TempoApiError> {
        let request = self.query_request(ResultKind::PlainList)?;
        let session = api.runner.begin(self.tenant, None, request).await?;
        Ok(TempoSession::new(session.truncating()))
    }

    /// Like `begin_session`, for queries that return numbers that the caller relies on.
    pub(super) async fn begin_metrics_session(
        &self,
        api: &TempoApi,
        extrapolates: Option<bool>,
    ) -> Result<TempoSession, TempoApiError> {
        let request = self.query_request(ResultKind::PlainNumbers)?;
        let mut session = api.runner.begin(self.tenant, None, request).await?.truncating();
        if extrapolates.is_none() {
            session.warn_of_sampling();
        }
        Ok(TempoSession::new(session))
    }

    /// Runs a plan. The result can be partial if the request allows that.
    pub(super) async fn run_plan(&self, api: &TempoApi, plan: QueryPlan) -> Result<QueryRunOutput, TempoApiError> {
        self.run_plan_with_hints(api, plan, PlanHints::default()).await
    }

    /// Like [`Self::run_plan`]. `hints` tell stores which work they may skip.
    pub(super) async fn run_plan_with_hints(
        &self,
        api: &TempoApi,
        plan: QueryPlan,
        hints: PlanHints,
    ) -> Result<QueryRunOutput, TempoApiError> {
        let request = self.query_request(ResultKind::for_plan(&plan))?;
        Ok(api.runner.run_truncating(plan, request, hints).await?)
    }

    fn query_request(&self, kind: ResultKind) -> Result<QueryRequest, TempoApiError> {
        Ok(QueryRequest::new(
            &self.caller,
            &self.path_and_query,
            kind,
            &self.params,
        )?)
    }

    /// Builds a plan over the time range of the request.
    pub(super) fn plan(&self, filter: SpanFilter, shape: QueryShape) -> Result<QueryPlan, TempoApiError> {
        Ok(QueryPlan {
            tenant: self.tenant,
            range: self.range()?,
            filter,
            shape,
        })
    }

    /// Like `plan`, but covers only the last 24 hours of the range if the request has no start. Used for
    /// autocompletion, where a user is waiting.
    pub(super) fn recent_plan(&self, filter: SpanFilter, shape: QueryShape) -> Result<QueryPlan, TempoApiError> {
        let mut plan = self.plan(filter, shape)?;
        if plan.range.start == TimeRange::ALL.start {
            let end = plan.range.end.min(UnixNanos::now());
            plan.range.start = UnixNanos(end.0.saturating_sub(NANOS_PER_DAY));
        }
        Ok(plan)
    }

    /// Returns the range from `start` to `end`. An `end` without a fraction includes its whole second. A missing bound
    /// is unlimited.
    pub(super) fn range(&self) -> Result<TimeRange, TempoApiError> {
        let now = UnixNanos::now();
        let start = self
            .time("start", TimeRole::Start, now)?
            .unwrap_or(TimeRange::ALL.start);
        let mut end = self.time("end", TimeRole::End, now)?.unwrap_or(TimeRange::ALL.end);
        check_time_order(start, end)?;
        if end.0.is_multiple_of(NANOS_PER_SECOND) {
            end.0 += NANOS_PER_SECOND - 1;
        }
        Ok(TimeRange::new(start, end))
    }

    /// Parses a time parameter. Returns `None` if it is missing, empty or 0, which Grafana sends for an unset time.
    pub(super) fn time(
        &self,
        name: &'static str,
        role: TimeRole,
        now: UnixNanos,
    ) -> Result<Option<UnixNanos>, TempoApiError> {
        if self.params.get(name) == Some("0") {
            return Ok(None);
        }
        parse_time_param(&self.params, name, role, now).map_err(|error| TempoApiError::bad_request(error.to_string()))
    }

    /// Parses an integer parameter in `min..=max`. Returns `None` if it is missing or empty.
    pub(super) fn integer(&self, name: &str, min: usize, max: usize) -> Result<Option<usize>, TempoApiError> {
        let Some(text) = self.params.get(name) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(Some(number)),
            _ => {
                let message = format!("{name}: expected an integer from {min} to {max}, got {text:?}");
                Err(TempoApiError::bad_request(message))
            }
        }
    }

    /// Returns the `limit` parameter, or `default` if it is missing or 0.
    pub(super) fn limit(&self, default: usize) -> Result<usize, TempoApiError> {
        let limit = self.integer("limit", 0, usize::MAX)?;
        Ok(limit.filter(|limit| *limit > 0).unwrap_or(default))
    }

    /// Parses a duration parameter into nanoseconds.
    pub(super) fn duration(&self, name: &str) -> Result<Option<i64>, TempoApiError> {
        let nanos = self
            .params
            .get(name)
            .map(|text| parse_duration_nanos(text.trim()))
            .transpose();
        nanos.map_err(|error| TempoApiError::bad_request(format!("{name}: {error}")))
    }
}

pub(super) fn check_time_order(start: UnixNanos, end: UnixNanos) -> Result<(), TempoApiError> {
    if start < end {
        return Ok(());
    }
    let [start, end] = [start, end].map(|time| format_rfc3339(time.0.cast_signed()));
    Err(TempoApiError::bad_request(format!(
        "start must be before end, got start={start} and end={end}"
    )))
}

/// Parses a TraceQL query. If the text is in another query language, the error names that language. It also suggests
/// the query that was probably intended.
pub(super) fn parse_traceql(text: &str) -> Result<TraceQlQuery, TempoApiError> {
    parse(text).map_err(|error| {
        let language = QueryLanguage::TraceQl.hint_for(text).map(|hint| format!("; {hint}"));
        let suggestion = suggest_query(text).map(|suggestion| format!("; did you mean `{suggestion}`"));
        let hints: String = language.into_iter().chain(suggestion).collect();
        TempoApiError::bad_request(format!("{error}{hints}"))
    })
}

/// Parses a duration into nanoseconds. Accepts the same units as queries do: Go's units, plus days, weeks and years.
pub(super) fn parse_duration_nanos(text: &str) -> Result<i64, DurationError> {
    duration::parse(text).or_else(|error| parse_duration(text).ok_or(error))
}

impl<S: Send + Sync> FromRequestParts<S> for TempoCall {
    type Rejection = TempoApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, TempoApiError> {
        Self::from_http(parts, parts.uri.query().unwrap_or_default())
    }
}

/// A call whose parameters may also be in a form, because its query may be too long for a URL.
pub(super) struct TempoFormCall(pub(super) TempoCall);

impl<S: Send + Sync> FromRequest<S> for TempoFormCall {
    type Rejection = TempoApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, TempoApiError> {
        let (parts, body) = request.into_parts();
        let query = read_form_and_url::<TempoErrorFormat>(&parts, body).await?;
        TempoCall::from_http(&parts, &query).map(Self)
    }
}
