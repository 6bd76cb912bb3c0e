//! TraceQL metrics for other modules, which need the series rather than a Tempo response.

use super::MetricsIntervals;
use super::evaluate::{MetricsQueryResult, evaluate_request};
use super::request::{TempoMetricsRequest, boolean_hint, max_attributes_from_hints};
use super::series::{NAME_LABEL, SeriesLabelValue, TraceQlSeries};
use super::span_selection::MetricsSpanSelection;
use crate::api_error::{PlainTextFormat, QueryApiError};
use crate::tempo::error::TempoApiError;
use crate::tempo::links;
use crate::tempo::session::TempoSession;
use common_model::ids::TenantId;
use common_model::value::AttrValue;
use common_plan::query::SpanFilter;
use std::sync::Arc;
use vtselect_runner::query::QuerySession;
use vtselect_traceql::ast::{FieldExpr, TraceQlBody, TraceQlQuery};

/// The result of a metrics query.
pub(crate) struct MetricsSeriesSet {
    pub(crate) series: Vec<LabeledSeries>,
    /// True if the series with the smallest values were dropped.
    pub(crate) is_truncated: bool,
}

/// One series of a metrics query.
pub(crate) struct LabeledSeries {
    /// The labels that distinguish this series from the others.
    pub(crate) labels: Vec<(Arc<str>, AttrValue)>,
    /// One value per interval, or NaN if there is none.
    pub(crate) values: Vec<f64>,
}

/// Runs a metrics query and returns at most `max_series` series.
pub(crate) async fn query_series(
    session: Arc<QuerySession>,
    tenant: TenantId,
    query: TraceQlQuery,
    intervals: MetricsIntervals,
    max_series: usize,
) -> Result<MetricsSeriesSet, QueryApiError<PlainTextFormat>> {
    let tempo_session = TempoSession::new(session);
    let run_query = async {
        let query = links::resolve_links(&tempo_session, tenant, intervals.range(), query).await?;
        let TraceQlBody::Metrics(metrics) = query.body else {
            return Err(TempoApiError::bad_request(
                "expected a metrics function, such as rate()",
            ));
        };
        let request = TempoMetricsRequest {
            metrics,
            intervals,
            max_series,
            max_exemplars: 0,
            max_attributes: max_attributes_from_hints(&query.hints)?,
            extrapolates: boolean_hint(&query.hints, "extrapolate")?,
            hint_warning: None,
            whole_range: Some(intervals.range()),
        };
        let tempo_session = tempo_session.with_extrapolation(request.extrapolates == Some(true));
        let build_response = |result: MetricsQueryResult| {
            Ok(MetricsSeriesSet {
                is_truncated: result.is_truncated,
                series: result.series.into_iter().map(to_labeled_series).collect(),
            })
        };
        evaluate_request(&tempo_session, tenant, request, build_response).await
    };
    run_query.await.map_err(TempoApiError::into_format)
}

fn to_labeled_series(series: TraceQlSeries) -> LabeledSeries {
    let value = |value| match value {
        SeriesLabelValue::Str(text) => AttrValue::Str(text),
        SeriesLabelValue::Int(number) => number.into(),
        SeriesLabelValue::Double(number) => number.into(),
        SeriesLabelValue::Bool(value) => value.into(),
    };
    let labels = series.labels.into_iter().filter(|(name, _)| &**name != NAME_LABEL);
    LabeledSeries {
        labels: labels.map(|(name, label)| (name, value(label))).collect(),
        values: series.values,
    }
}

/// Compiles a condition to the filter that metrics queries would use for it. The filter may need the whole trace.
pub(crate) fn compile_metrics_filter(field: &FieldExpr) -> Result<SpanFilter, QueryApiError<PlainTextFormat>> {
    MetricsSpanSelection::compile_condition(field).map_err(|error| TempoApiError::from(error).into_format())
}
