//! Evaluates a range query one time subrange at a time, newest first, for clients that display results while the rest
//! is being computed.
//!
//! Grafana keeps the first value that it receives for a timestamp, so a value is only sent once it is final. Only a
//! query that consists of a single function is therefore split: the result of ranking, filtering or arithmetic in an
//! interval depends on series that may only appear in later subranges.

use super::MetricsIntervals;
use super::evaluate::{MetricsQueryResult, begin_metrics_query, evaluate_request};
use super::request::{MetricsQueryKind, TempoMetricsRequest};
use super::series::{SeriesLabel, TraceQlSeries, keep_largest, magnitude};
use crate::tempo::TempoApi;
use crate::tempo::error::TempoApiError;
use crate::tempo::message::QueryRangeResponse;
use crate::tempo::message_split;
use crate::tempo::request::TempoCall;
use crate::tempo::response::TempoQueryProgress;
use crate::tempo::session::TempoSession;
use common_model::ids::TenantId;
use common_plan::contract::QueryError;
use common_plan::query::ScanStats;
use std::collections::{BTreeMap, BTreeSet};
use vtselect_traceql::ast::{MetricsExpr, MetricsFunction};

/// Number of subranges. The first one evaluated is an eighth of the range. With more subranges, more blocks would be
/// read twice.
const SUBRANGE_COUNT: usize = 4;

/// Each subrange fetches this multiple of the series limit, so that series that were already sent are included even if
/// they are small in this subrange.
const SERIES_OVERFETCH_FACTOR: usize = 4;

/// A streaming range query in progress.
pub(in crate::tempo) struct StreamingRangeQuery {
    session: TempoSession,
    tenant: TenantId,
    request: TempoMetricsRequest,
    /// Subranges that remain to be evaluated. The next one is last.
    subranges: Vec<MetricsIntervals>,
    sent: SentSeriesState,
}

/// Tracks the results that have been sent so far.
struct SentSeriesState {
    series: BTreeSet<Vec<SeriesLabel>>,
    /// Maximum total number of series. `None` if there is only one subrange.
    max_series: Option<usize>,
    /// True if series were dropped.
    is_truncated: bool,
    /// The intervals sent so far, from the start of the last evaluated subrange to the end of the query.
    intervals: Option<MetricsIntervals>,
    /// The value of a series in an interval without spans.
    fill_value: f64,
    progress: TempoQueryProgress,
}

impl StreamingRangeQuery {
    pub(in crate::tempo) async fn begin(api: &TempoApi, call: &TempoCall) -> Result<Self, TempoApiError> {
        let (request, session) = begin_metrics_query(api, call, MetricsQueryKind::Range).await?;
        let (subrange_count, fill_value) = match &request.metrics {
            MetricsExpr::Function { function, .. } => match function {
                MetricsFunction::Compare(..) => (1, f64::NAN),
                MetricsFunction::OverTime(..) => (SUBRANGE_COUNT, f64::NAN),
                _ => (SUBRANGE_COUNT, 0.0),
            },
            _ => (1, f64::NAN),
        };
        let subrange_count = if session.streams_subranges() { subrange_count } else { 1 };
        let subranges = request.intervals.split_by_halving(subrange_count);
        let sent = SentSeriesState {
            series: BTreeSet::new(),
            max_series: (subranges.len() > 1).then_some(request.max_series),
            is_truncated: false,
            intervals: None,
            fill_value,
            progress: TempoQueryProgress {
                completed_parts: 0,
                total_parts: subranges.len() as u32,
                ..TempoQueryProgress::complete(ScanStats::default(), false)
            },
        };
        Ok(Self {
            session,
            tenant: call.tenant,
            request,
            subranges,
            sent,
        })
    }

    /// Evaluates the next subrange. Returns its messages and the remaining query, or `None` when finished.
    pub(in crate::tempo) async fn next(mut self) -> Result<Option<(Vec<QueryRangeResponse>, Self)>, TempoApiError> {
        let Some(intervals) = self.subranges.pop() else {
            self.session.finish();
            return Ok(None);
        };
        let exemplars = self.request.max_exemplars * intervals.len();
        let request = TempoMetricsRequest {
            intervals,
            max_series: self.sent.max_series.map_or(self.request.max_series, |max_series| {
                max_series.saturating_mul(SERIES_OVERFETCH_FACTOR)
            }),
            max_exemplars: exemplars.div_ceil(self.request.intervals.len().max(1)),
            whole_range: self.request.whole_range.filter(|_| self.subranges.is_empty()),
            ..self.request.clone()
        };
        let mut sent = self.sent;
        let build_messages = move |result| Ok((sent.build_messages(result)?, sent));
        let (messages, sent) = evaluate_request(&self.session, self.tenant, request, build_messages).await?;
        self.session.check_numbers()?;
        Ok(Some((messages, Self { sent, ..self })))
    }
}

impl SentSeriesState {
    /// Builds the messages for one subrange, with the fill values that a single response would have. Series sent
    /// earlier are filled in this subrange, and new series are filled in the subranges already sent.
    fn build_messages(&mut self, mut result: MetricsQueryResult) -> Result<Vec<QueryRangeResponse>, QueryError> {
        let current_len = result.intervals.len();
        let later = self.intervals.map_or(0, |later| later.len());
        let found = std::mem::take(&mut result.series).into_iter();
        let (known, mut new): (Vec<TraceQlSeries>, Vec<TraceQlSeries>) =
            found.partition(|series| self.series.contains(&series.labels));
        let mut known: BTreeMap<Vec<SeriesLabel>, TraceQlSeries> = known
            .into_iter()
            .map(|series| (series.labels.clone(), series))
            .collect();
        // A series that was dropped by truncation may have had spans, so its value is unknown.
        let missing = if result.is_truncated { f64::NAN } else { self.fill_value };
        for labels in &self.series {
            let filled_series = || TraceQlSeries::new(labels.clone(), vec![missing; current_len]);
            result.series.push(known.remove(labels).unwrap_or_else(filled_series));
        }
        let remaining_capacity = self
            .max_series
            .map_or(usize::MAX, |max_series| max_series.saturating_sub(self.series.len()));
        self.is_truncated |= result.is_truncated || new.len() > remaining_capacity;
        if new.len() > remaining_capacity {
            keep_largest(&mut new, remaining_capacity, |series| {
                magnitude(series.values.iter().copied())
            });
        }
        for mut series in new {
            series.values.resize(current_len + later, self.fill_value);
            self.series.insert(series.labels.clone());
            result.series.push(series);
        }
        result.series.retain(|series| !series.is_empty());
        result.intervals = self
            .intervals
            .map_or(result.intervals, |later| result.intervals.followed_by(later));
        result.is_truncated = self.is_truncated;
        self.intervals = Some(result.intervals);
        self.progress.stats.add(&result.stats);
        self.progress.completed_parts += 1;
        self.progress.partial = result.partial;
        Ok(message_split::split_range_response(QueryRangeResponse {
            metrics: Some(self.progress.into()),
            ..result.into_range_response()?
        }))
    }
}
