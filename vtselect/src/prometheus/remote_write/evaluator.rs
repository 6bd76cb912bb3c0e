//! Runs the queries of the remote write rules over time ranges. Times are in milliseconds, and always whole seconds.

use super::error::RemoteWriteError;
use super::exemplars;
use super::message::PromExemplar;
use super::rules::{RemoteWriteRule, RemoteWriteRules};
use crate::prometheus::PrometheusApi;
use crate::prometheus::error::PromApiError;
use crate::prometheus::eval::PromqlValue;
use crate::prometheus::exemplars::find_exemplars;
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::long_spans::LongSpanCounting;
use crate::prometheus::lower::{EvalSteps, lower};
use crate::prometheus::metric::{BUCKET_LABEL, INFINITE_BOUND, SpanMetricFamily};
use crate::prometheus::parser::parse_query;
use crate::prometheus::program::PromqlProgram;
use crate::prometheus::session::PromqlSession;
use axum::http::StatusCode;
use common_model::time::UnixNanos;
use common_plan::contract::{Estimate, QueryCaveats};
use common_server::running_queries::QueryCaller;
use metrics::counter;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;
use vtselect_runner::query::{QueryRequest, ResultKind};

const SECOND_MILLIS: i64 = 1_000;

pub(super) type SeriesValues = BTreeMap<SeriesLabels, f64>;

/// The values of each counter rule, by its name.
pub(super) type CounterValues = BTreeMap<String, SeriesValues>;

pub(super) struct RuleEvaluator {
    pub(super) api: Arc<PrometheusApi>,
    pub(super) rules: Arc<RemoteWriteRules>,
    /// The time between two samples.
    pub(super) interval: i64,
    pub(super) long_spans: LongSpanCounting,
    /// Samples cannot carry a warning, so each one is logged once.
    pub(super) logged_caveats: QueryCaveats,
}

impl RuleEvaluator {
    /// Returns the totals of all counter rules over `range`. Without `long_spans`, all spans count when they start.
    pub(super) async fn counter_values(
        &self,
        range: Range<i64>,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<CounterValues, RemoteWriteError> {
        let mut counters = CounterValues::new();
        for rule in self.rules.counters() {
            let (values, _) = self.total(rule, range.clone(), long_spans).await?;
            counters.insert(rule.name.clone(), values);
        }
        align_histogram_counts(&mut counters);
        Ok(counters)
    }

    /// Sums an additive rule over `range`, and tells whether it read downsampled data. A range with too many spans for
    /// one exact query is split in half, because a counter cannot take back an estimate that was too high.
    pub(super) async fn total(
        &self,
        rule: &RemoteWriteRule,
        range: Range<i64>,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<(SeriesValues, bool), RemoteWriteError> {
        let mut totals = SeriesValues::new();
        let mut is_downsampled = false;
        let mut ranges = vec![range];
        while let Some(range) = ranges.pop() {
            let length = range.end - range.start;
            let result = self.evaluate(rule, range.clone(), long_spans).await;
            let is_too_long = match &result {
                Ok((_, caveats)) => length > SECOND_MILLIS && caveats.has_estimate(Estimate::SampledLinks),
                Err(RemoteWriteError::Query { error, .. }) => length > self.interval && exceeds_a_limit(error),
                Err(_) => false,
            };
            // Rollups cover whole intervals.
            let unit = if length >= 2 * self.interval {
                self.interval
            } else {
                SECOND_MILLIS
            };
            if is_too_long {
                let middle = range.start + length / unit / 2 * unit;
                ranges.extend([range.start..middle, middle..range.end]);
                continue;
            }
            let (values, caveats) = result?;
            is_downsampled |= caveats.has_estimate(Estimate::Downsampled);
            for (labels, increase) in values.into_iter().filter(|(_, increase)| *increase >= 0.0) {
                *totals.entry(labels).or_default() += increase;
            }
        }
        Ok((totals, is_downsampled))
    }

    /// Returns the values of a rule for `range`, from a single query.
    pub(super) async fn evaluate(
        &self,
        rule: &RemoteWriteRule,
        range: Range<i64>,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<(Vec<(SeriesLabels, f64)>, QueryCaveats), RemoteWriteError> {
        let evaluation = async {
            let (mut session, program, steps) = self.begin_query(rule, range).await?;
            if let Some(counting) = long_spans {
                session.count_long_spans_at_end(counting);
            }
            let value = session.run_program(program, steps).await?;
            Ok::<_, PromApiError>((value, session.finish()))
        };
        let (value, caveats) = evaluation.await.map_err(|error| RemoteWriteError::Query {
            rule: rule.name.clone(),
            error,
        })?;
        self.log_caveats(rule, &caveats);
        let PromqlValue::Vector(series) = value else {
            return Err(RemoteWriteError::ScalarResult {
                rule: rule.name.clone(),
            });
        };
        let values = series
            .into_iter()
            .filter_map(|series| Some((series.labels.clone(), series.get(0)?)));
        Ok((values.collect(), caveats))
    }

    fn log_caveats(&self, rule: &RemoteWriteRule, caveats: &QueryCaveats) {
        let signs = caveats.sampling_signs();
        if let Some(warning) = signs.warning()
            && !self.logged_caveats.sampling_signs().contains(signs)
        {
            self.logged_caveats.add_sampling_signs(signs);
            tracing::warn!(rule = %rule.name, "remote write: {warning}");
        }
        for (trace, spans) in caveats.truncated_traces() {
            counter!("vt_remote_write_errors_total").increment(1);
            tracing::warn!(
                rule = %rule.name,
                %trace,
                spans,
                "remote write: a trace is too large to process in full, so some of its calls are not counted"
            );
        }
    }

    /// Returns the exemplars of `series` in the interval that ends at `end`, if the rule has them enabled. If the
    /// lookup fails, the samples are written without them.
    pub(super) async fn exemplars(
        &self,
        rule: &RemoteWriteRule,
        end: i64,
        series: Vec<&SeriesLabels>,
    ) -> BTreeMap<SeriesLabels, PromExemplar> {
        if !rule.exemplars || series.is_empty() {
            return BTreeMap::new();
        }
        let start = end - self.interval;
        let exemplars = async {
            let (mut session, mut program, _) = self.begin_query(rule, start..end).await?;
            let selection = program.selections.pop().ok_or_else(PromApiError::unexpected)?;
            // The span of a call can only be looked up by its start.
            if selection.metric.family != SpanMetricFamily::Calls {
                session.count_long_spans_at_end(self.long_spans);
            }
            let unit = selection.histogram_spec().map_or(1e9, |unit| unit.unit_nanos);
            let window = (selection.windows.first_end, selection.windows.width);
            let spans = find_exemplars(&mut session, selection, window, 1).await?;
            session.finish();
            Ok(exemplars::by_series(series.into_iter(), spans, unit, start))
        };
        exemplars.await.unwrap_or_else(|error: PromApiError| {
            counter!("vt_remote_write_errors_total").increment(1);
            tracing::warn!(%error, series = rule.name, "writing an interval without exemplars");
            BTreeMap::new()
        })
    }

    async fn begin_query(
        &self,
        rule: &RemoteWriteRule,
        range: Range<i64>,
    ) -> Result<(PromqlSession, PromqlProgram, EvalSteps), PromApiError> {
        let length = Duration::from_millis(range.end.abs_diff(range.start));
        let steps = EvalSteps {
            first: UnixNanos::from_millis(range.end.cast_unsigned()),
            step: 1,
            count: 1,
            lookback: length,
        };
        let text = rule.query(length);
        let program = lower(&parse_query(&text)?, steps)?;
        let request = QueryRequest {
            caller: QueryCaller::default(),
            text,
            kind: ResultKind::Numbers,
            // A sample cannot say that it is partial.
            allow_partial: Some(false),
        };
        let mut session = PromqlSession::new(&self.api, self.rules.tenant, None, request).await?;
        // Unlike an outage, a huge trace would fail every retry, and so hold up all later intervals.
        session.query_session_mut().tolerate_huge_traces();
        Ok((session, program, steps))
    }
}

/// True if a query ran out of time or memory.
fn exceeds_a_limit(error: &PromApiError) -> bool {
    error.code == Code::DeadlineExceeded || error.status == StatusCode::UNPROCESSABLE_ENTITY
}

/// Sets the `_count` of each histogram to its infinite bucket. Spans may have arrived between their queries.
fn align_histogram_counts(counters: &mut CounterValues) {
    let mut counts = Vec::new();
    for (name, buckets) in &*counters {
        let Some(histogram) = name.strip_suffix("_bucket") else {
            continue;
        };
        for (labels, value) in buckets {
            if labels.get(BUCKET_LABEL).is_some_and(|bound| bound == INFINITE_BOUND) {
                counts.push((format!("{histogram}_count"), exemplars::without_bucket(labels), *value));
            }
        }
    }
    for (name, labels, value) in counts {
        if let Some(count) = counters.get_mut(&name).and_then(|series| series.get_mut(&labels)) {
            *count = value;
        }
    }
}
