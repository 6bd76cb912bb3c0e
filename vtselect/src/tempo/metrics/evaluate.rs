//! Evaluates a metrics query and converts the storage results to Tempo's messages. There can be many long series, so
//! all of this runs on the query thread pool.

use super::MetricsIntervals;
use super::combine::{cmp_by_labels, combine_series};
use super::function_result::MetricsFunctionResult;
use super::request::{MetricsQueryKind, TempoMetricsRequest};
use super::series::{self, SeriesLabel, SeriesLabelValue, TraceQlSeries, keep_largest, magnitude};
use crate::tempo::TempoApi;
use crate::tempo::comparisons::check_comparisons;
use crate::tempo::error::TempoApiError;
use crate::tempo::links;
use crate::tempo::message::any_value::Value;
use crate::tempo::message::{
    AnyValue, Exemplar, InstantSeries, KeyValue, PartialStatus, QueryInstantResponse, QueryRangeResponse, Sample,
    TimeSeries,
};
use crate::tempo::request::TempoCall;
use crate::tempo::response::TempoQueryProgress;
use crate::tempo::session::TempoSession;
use common_model::ids::TenantId;
use common_plan::contract::{CaveatReason, QueryContext, QueryError};
use common_plan::query::ScanStats;
use common_plan::schedule::maybe_yield;
use vtselect_traceql::ast::{MetricsExpr, MetricsFunction, TraceQlBody, TraceQlQuery};

/// The result of a metrics query.
pub(super) struct MetricsQueryResult {
    pub(super) series: Vec<TraceQlSeries>,
    pub(super) intervals: MetricsIntervals,
    pub(super) stats: ScanStats,
    /// True if series were dropped because of the series limit.
    pub(super) is_truncated: bool,
    /// True if some data was unreachable.
    pub(super) partial: bool,
    context: QueryContext,
}

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Describes the memory reservation in errors.
const MEMORY_PURPOSE: &str = "computing series";

/// Runs the query of `call` and passes the result to `build_response`. The returned session holds the memory
/// reservation for the response.
pub(super) async fn run_metrics_query<T: Send + 'static>(
    api: &TempoApi,
    call: &TempoCall,
    kind: MetricsQueryKind,
    build_response: impl FnOnce(MetricsQueryResult) -> Result<T, QueryError> + Send + 'static,
) -> Result<(T, TempoSession), TempoApiError> {
    let (request, session) = begin_metrics_query(api, call, kind).await?;
    let response = evaluate_request(&session, call.tenant, request, build_response).await?;
    session.check_numbers()?;
    Ok((response, session))
}

/// Parses the request, waits for a concurrency slot, and resolves the link operators in the query.
pub(super) async fn begin_metrics_query(
    api: &TempoApi,
    call: &TempoCall,
    kind: MetricsQueryKind,
) -> Result<(TempoMetricsRequest, TempoSession), TempoApiError> {
    let mut request = TempoMetricsRequest::new(call, kind)?;
    let session = call.begin_metrics_session(api, request.extrapolates).await?;
    if session.hides_caveats() && matches!(call.integer("maxSeries", 0, usize::MAX)?, None | Some(0)) {
        request.max_series = usize::MAX;
    }
    if let Some(warning) = &request.hint_warning {
        session.context().caveats().add(CaveatReason::NoEffect, warning);
    }
    let query = TraceQlQuery {
        body: TraceQlBody::Metrics(request.metrics.clone()),
        hints: Vec::new(),
    };
    check_comparisons(&query, session.context().caveats());
    let resolved = links::resolve_links(&session, call.tenant, request.intervals.range(), query).await?;
    let TraceQlBody::Metrics(metrics) = resolved.body else {
        return Err(TempoApiError::unexpected());
    };
    let session = session.with_extrapolation(request.extrapolates == Some(true));
    Ok((TempoMetricsRequest { metrics, ..request }, session))
}

/// Evaluates `request` and passes the result to `build_response`.
pub(super) async fn evaluate_request<T: Send + 'static>(
    session: &TempoSession,
    tenant: TenantId,
    request: TempoMetricsRequest,
    build_response: impl FnOnce(MetricsQueryResult) -> Result<T, QueryError> + Send + 'static,
) -> Result<T, TempoApiError> {
    let (results, stats) = MetricsFunctionResult::fetch_all(session, tenant, &request.metrics, &request).await?;
    let partial = session.is_partial();
    let context = session.context().clone();
    let compute = move || {
        let (series, is_truncated) = compute_series(&request.metrics, results, request.max_series, &context)?;
        build_response(MetricsQueryResult {
            series,
            intervals: request.intervals,
            stats,
            is_truncated,
            partial,
            context,
        })
    };
    Ok(session.run_on_pool(compute).await?)
}

/// Returns the series of a query, and whether any were dropped.
fn compute_series(
    metrics: &MetricsExpr,
    results: Vec<MetricsFunctionResult>,
    max_series: usize,
    context: &QueryContext,
) -> Result<(Vec<TraceQlSeries>, bool), QueryError> {
    let (max_per_function, max_series) = match metrics {
        // `compare()` returns only a few series per attribute, and they belong together.
        MetricsExpr::Function {
            function: MetricsFunction::Compare(..),
            ..
        } => (usize::MAX, usize::MAX),
        MetricsExpr::Function { .. } => (max_series, max_series),
        // The inputs of further calculations must not be truncated.
        _ => (usize::MAX, max_series),
    };
    let reserve = |bytes| context.reserve(bytes, MEMORY_PURPOSE);
    let mut functions = Vec::with_capacity(results.len());
    let mut is_truncated = false;
    for result in results {
        let (series, function_truncated) = result.into_series(max_per_function, &reserve)?;
        functions.push(series);
        is_truncated |= function_truncated;
    }
    maybe_yield()?;
    let mut series = combine_series(metrics, functions.into_iter())?;
    maybe_yield()?;
    if series.len() > max_series {
        is_truncated = true;
        keep_largest(&mut series, max_series, |series| {
            magnitude(series.values.iter().copied())
        });
    }
    series.sort_by(cmp_by_labels);
    Ok((series, is_truncated))
}

impl MetricsQueryResult {
    /// Returns the query context, which has the limits of the query.
    pub(super) fn context(&self) -> &QueryContext {
        &self.context
    }

    fn status(&self) -> (PartialStatus, String) {
        let caveats = self.context.caveats();
        if self.is_truncated {
            caveats.add(
                CaveatReason::LimitReached,
                "the result is truncated: raise maxSeries to get more series",
            );
        }
        // An estimated result is still complete. `PARTIAL` would tell clients that data is missing.
        let status = if self.partial || self.is_truncated {
            PartialStatus::Partial
        } else {
            PartialStatus::Complete
        };
        // Only a query that asks for it is extrapolated, so that needs no message.
        let unexpected = caveats
            .list()
            .into_iter()
            .filter(|caveat| caveat.reason != CaveatReason::Sampled);
        (
            status,
            Vec::from_iter(unexpected.map(|caveat| caveat.message)).join("; "),
        )
    }

    /// Builds the response to a range query, with one value per interval.
    pub(super) fn into_range_response(self) -> Result<QueryRangeResponse, QueryError> {
        let (status, message) = self.status();
        let mut series = Vec::with_capacity(self.series.len());
        for input in self.series {
            maybe_yield()?;
            self.context
                .reserve(input.values.len() * size_of::<Sample>(), MEMORY_PURPOSE)?;
            series.push(to_time_series(input, &self.intervals));
        }
        Ok(QueryRangeResponse {
            series,
            metrics: Some(TempoQueryProgress::complete(self.stats, self.partial).into()),
            status: status.into(),
            message,
            step: self.intervals.step_nanos(),
        })
    }

    /// Builds the response to an instant query, with one value for the whole time range.
    pub(super) fn into_instant_response(self) -> Result<QueryInstantResponse, QueryError> {
        let (status, message) = self.status();
        let mut series = Vec::with_capacity(self.series.len());
        for input in self.series {
            maybe_yield()?;
            if let Some(value) = input.value(0) {
                let labels = to_key_values(input.labels);
                series.push(InstantSeries { value, labels });
            }
        }
        Ok(QueryInstantResponse {
            series,
            metrics: Some(TempoQueryProgress::complete(self.stats, self.partial).into()),
            status: status.into(),
            message,
        })
    }
}

fn to_time_series(series: TraceQlSeries, intervals: &MetricsIntervals) -> TimeSeries {
    let sample = |(timestamp_ms, value)| Sample { value, timestamp_ms };
    let exemplar = |exemplar: &series::SeriesExemplar| {
        let value = series.value(exemplar.interval)?;
        Some(Exemplar {
            value: exemplar.value.unwrap_or(value),
            labels: to_key_values(exemplar.labels.clone()),
            timestamp_ms: (exemplar.start / NANOS_PER_MILLI).cast_signed(),
        })
    };
    TimeSeries {
        samples: series.samples(intervals).map(sample).collect(),
        exemplars: series.exemplars.iter().filter_map(exemplar).collect(),
        labels: to_key_values(series.labels),
    }
}

fn to_key_values(labels: Vec<SeriesLabel>) -> Vec<KeyValue> {
    let key_value = |(name, value): SeriesLabel| {
        let value = match value {
            SeriesLabelValue::Str(text) => Value::StringValue(text.to_string()),
            SeriesLabelValue::Int(number) => Value::IntValue(number),
            SeriesLabelValue::Double(number) => Value::DoubleValue(number),
            SeriesLabelValue::Bool(value) => Value::BoolValue(value),
        };
        KeyValue {
            key: name.to_string(),
            value: Some(AnyValue { value: Some(value) }),
        }
    };
    labels.into_iter().map(key_value).collect()
}
