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
use crate::prometheus::metric::{SpanMetricFamily, split_histogram_suffix};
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

/// The results of queries, by the name of their rule.
pub(super) type RuleResults = BTreeMap<String, Vec<(SeriesLabels, f64)>>;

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
        for rules in group_by_histogram(self.rules.counters()) {
            let (values, _) = self.totals(&rules, range.clone(), long_spans).await?;
            counters.extend(values);
        }
        Ok(counters)
    }

    /// Returns the results of all other rules for the interval that ends at `end`.
    pub(super) async fn gauge_values(
        &self,
        end: i64,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<RuleResults, RemoteWriteError> {
        let mut gauges = RuleResults::new();
        for rules in group_by_histogram(self.rules.gauges()) {
            let (values, _) = self.evaluate(&rules, end - self.interval..end, long_spans).await?;
            gauges.extend(values);
        }
        Ok(gauges)
    }

    /// Returns the totals of [`RemoteWriteRule::span_counts`], and tells whether they are from downsampled data.
    pub(super) async fn span_counts(&self, range: Range<i64>) -> Result<(SeriesValues, bool), RemoteWriteError> {
        let rule = RemoteWriteRule::span_counts();
        let (mut totals, is_downsampled) = self.totals(&[&rule], range, None).await?;
        Ok((totals.remove(&rule.name).unwrap_or_default(), is_downsampled))
    }

    /// Sums additive rules over `range`, and tells whether they read downsampled data. A range with too many spans for
    /// one exact query is split in half, because a counter cannot take back an estimate that was too high.
    async fn totals(
        &self,
        rules: &[&RemoteWriteRule],
        range: Range<i64>,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<(CounterValues, bool), RemoteWriteError> {
        let mut totals = CounterValues::new();
        let mut is_downsampled = false;
        let mut ranges = vec![range];
        while let Some(range) = ranges.pop() {
            let length = range.end - range.start;
            let result = self.evaluate(rules, range.clone(), long_spans).await;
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
            let (results, caveats) = result?;
            is_downsampled |= caveats.has_estimate(Estimate::Downsampled);
            for (name, values) in results {
                let series = totals.entry(name).or_default();
                for (labels, increase) in values.into_iter().filter(|(_, increase)| *increase >= 0.0) {
                    *series.entry(labels).or_default() += increase;
                }
            }
        }
        Ok((totals, is_downsampled))
    }

    /// Returns the results of `rules` for `range`, from a single query.
    async fn evaluate(
        &self,
        rules: &[&RemoteWriteRule],
        range: Range<i64>,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<(RuleResults, QueryCaveats), RemoteWriteError> {
        let names = Vec::from_iter(rules.iter().map(|rule| rule.name.as_str())).join(", ");
        let evaluation = async {
            let (mut session, programs, steps) = self.begin_query(rules, range).await?;
            if let Some(counting) = long_spans {
                session.count_long_spans_at_end(counting);
            }
            let values = session.run_jointly(programs, steps).await?;
            Ok::<_, PromApiError>((values, session.finish()))
        };
        let (values, caveats) = evaluation.await.map_err(|error| RemoteWriteError::Query {
            rule: names.clone(),
            error,
        })?;
        self.log_caveats(&names, &caveats);
        let mut results = RuleResults::new();
        for (rule, value) in rules.iter().zip(values) {
            let PromqlValue::Vector(series) = value else {
                return Err(RemoteWriteError::ScalarResult {
                    rule: rule.name.clone(),
                });
            };
            let values = series
                .into_iter()
                .filter_map(|series| Some((series.labels.clone(), series.get(0)?)));
            results.insert(rule.name.clone(), values.collect());
        }
        Ok((results, caveats))
    }

    fn log_caveats(&self, rule: &str, caveats: &QueryCaveats) {
        let signs = caveats.sampling_signs();
        if let Some(warning) = signs.warning()
            && !self.logged_caveats.sampling_signs().contains(signs)
        {
            self.logged_caveats.add_sampling_signs(signs);
            tracing::warn!(%rule, "remote write: {warning}");
        }
        for (trace, spans) in caveats.truncated_traces() {
            counter!("vt_remote_write_truncated_traces_total").increment(1);
            tracing::warn!(
                %rule,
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
            let (mut session, mut programs, _) = self.begin_query(&[rule], start..end).await?;
            let selection = programs.pop().and_then(|mut program| program.selections.pop());
            let selection = selection.ok_or_else(PromApiError::unexpected)?;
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
        rules: &[&RemoteWriteRule],
        range: Range<i64>,
    ) -> Result<(PromqlSession, Vec<PromqlProgram>, EvalSteps), PromApiError> {
        let length = Duration::from_millis(range.end.abs_diff(range.start));
        let steps = EvalSteps {
            first: UnixNanos::from_millis(range.end.cast_unsigned()),
            step: 1,
            count: 1,
            lookback: length,
        };
        let texts = Vec::from_iter(rules.iter().map(|rule| rule.query(length)));
        let mut programs = Vec::new();
        for text in &texts {
            programs.push(lower(&parse_query(text)?, steps)?);
        }
        let request = QueryRequest {
            caller: QueryCaller::default(),
            text: texts.join("; "),
            kind: ResultKind::Numbers,
            // A sample cannot say that it is partial.
            allow_partial: Some(false),
        };
        let mut session = PromqlSession::new(&self.api, self.rules.tenant, None, request).await?;
        // Unlike an outage, a huge trace would fail every retry, and so hold up all later intervals.
        session.query_session_mut().tolerate_huge_traces();
        Ok((session, programs, steps))
    }
}

/// True if a query ran out of time or memory.
fn exceeds_a_limit(error: &PromApiError) -> bool {
    error.code == Code::DeadlineExceeded || error.status == StatusCode::UNPROCESSABLE_ENTITY
}

/// Groups the `_bucket`, `_sum` and `_count` rules of each histogram. Spans could arrive between separate queries.
fn group_by_histogram(rules: Vec<&RemoteWriteRule>) -> Vec<Vec<&RemoteWriteRule>> {
    let mut groups: BTreeMap<&str, Vec<&RemoteWriteRule>> = BTreeMap::new();
    for rule in rules {
        let (histogram, _) = split_histogram_suffix(&rule.name);
        groups.entry(histogram).or_default().push(rule);
    }
    groups.into_values().collect()
}
