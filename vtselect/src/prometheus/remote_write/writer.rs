//! Computes the remote write intervals in order, each after the configured delay.

use super::config::RemoteWriteConfig;
use super::error::RemoteWriteError;
use super::exemplars;
use super::gauges::ActiveGauges;
use super::lease::RemoteWriteLeaseClient;
use super::message::{PromExemplar, PromTimeSeries, build_time_series, encode_requests};
use super::position::WritePosition;
use super::queue::RemoteWriteQueue;
use super::rules::{RemoteWriteRule, RemoteWriteRules};
use super::totals::{CounterTotals, TotalsByName, first_interval_start};
use crate::prometheus::PrometheusApi;
use crate::prometheus::error::PromApiError;
use crate::prometheus::eval::PromqlValue;
use crate::prometheus::exemplars::find_exemplars;
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::long_spans::LongSpanCounting;
use crate::prometheus::lower::{EvalSteps, lower};
use crate::prometheus::metric::SpanMetricFamily;
use crate::prometheus::parser::parse_query;
use crate::prometheus::program::PromqlProgram;
use crate::prometheus::session::PromqlSession;
use common_base::atomic_file;
use common_base::reload::HotReloaded;
use common_model::time::UnixNanos;
use common_plan::contract::{Estimate, QueryCaveats};
use common_server::running_queries::QueryCaller;
use metrics::counter;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::query::{QueryRequest, ResultKind};

/// Delay before a retry after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// If the writer is further behind than this, it skips to the latest interval instead of backfilling.
const MAX_BACKFILL_MILLIS: i64 = 86_400_000;

/// Spans longer than this fraction of the delay count when they end. Every span thus has at least the rest of the delay
/// to arrive.
const LONG_SPAN_DELAY_DIVISOR: u32 = 10;

/// The file that stores the [`WritePosition`]. In a cluster, the position in the lease takes precedence.
const POSITION_FILE: &str = "until";

/// Evaluates the rules for each interval and queues the samples.
pub(super) struct RemoteWriteProducer {
    interval: Duration,
    delay: Duration,
    /// The rules as they are currently in the file.
    latest_rules: HotReloaded<RemoteWriteRules>,
    /// The rules that `totals` were computed with.
    rules: Arc<RemoteWriteRules>,
    api: Arc<PrometheusApi>,
    queue: Arc<RemoteWriteQueue>,
    position: Option<WritePosition>,
    totals: CounterTotals,
    /// The gauge series of the last written interval.
    gauges: ActiveGauges,
    /// Samples cannot carry a warning, so each one is logged once.
    logged_caveats: QueryCaveats,
}

impl RemoteWriteProducer {
    /// Creates a writer that resumes at the position of the previous process.
    ///
    /// # Errors
    /// Fails if the interval is shorter than a second, or if the position file cannot be read.
    pub(super) fn new(
        config: &RemoteWriteConfig,
        rules: impl Into<HotReloaded<RemoteWriteRules>>,
        api: Arc<PrometheusApi>,
        queue: Arc<RemoteWriteQueue>,
    ) -> Result<Self, RemoteWriteError> {
        let latest_rules = rules.into();
        Ok(Self {
            interval: check_interval(config)?,
            delay: config.remote_write_delay.into(),
            rules: latest_rules.load_full(),
            latest_rules,
            api,
            position: read_position(queue.directory())?.map(WritePosition::decode),
            queue,
            totals: CounterTotals::default(),
            gauges: ActiveGauges::default(),
            logged_caveats: QueryCaveats::default(),
        })
    }

    /// Writes intervals until the process exits.
    pub(super) async fn run_standalone(mut self) {
        loop {
            self.write_next().await;
        }
    }

    /// Writes intervals whenever this node holds the lease. An interval only counts as written once it is sent. Until
    /// then, another node can recompute it from the spans.
    pub(super) async fn run_with_lease(mut self, client: RemoteWriteLeaseClient) {
        loop {
            let lease = client.acquire().await;
            tracing::info!("this node acquired the remote write lease and now writes span metrics");
            self.position = lease.written_until().map(WritePosition::decode);
            self.totals = CounterTotals::default();
            let writing = async {
                loop {
                    let end = self.write_next().await;
                    self.queue.wait_until_empty().await;
                    lease.commit_progress(WritePosition::encode(end)).await;
                }
            };
            tokio::select! {
                () = lease.renew_until_lost() => {}
                () = writing => {}
            }
            tracing::warn!(
                "this node lost the remote write lease and stops writing span metrics; another node may take over"
            );
            if let Err(error) = self.queue.clear() {
                tracing::error!(%error, "cannot delete queued samples that another node now writes");
            }
        }
    }

    /// Writes the next interval once its delay has passed, and returns its end.
    async fn write_next(&mut self) -> i64 {
        loop {
            let end = self.next_end(UnixNanos::now());
            let due = UnixNanos::from_millis(end.cast_unsigned()).saturating_add(self.delay);
            tokio::time::sleep(Duration::from_nanos(due.0.saturating_sub(UnixNanos::now().0))).await;
            match self.write(end).await {
                Ok(()) => return end,
                Err(error) => {
                    counter!("vt_remote_write_errors_total").increment(1);
                    tracing::warn!(%error, "cannot compute span metrics for remote write; retrying");
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the end of the next interval to write, in milliseconds. It is a multiple of the interval, so that all
    /// processes write the same intervals.
    pub(super) fn next_end(&self, now: UnixNanos) -> i64 {
        let interval = self.interval_millis();
        let now = i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX);
        let latest = now - now % interval;
        match self.written_until() {
            Some(until) if now - until < MAX_BACKFILL_MILLIS => until - until % interval + interval,
            _ => latest,
        }
    }

    /// Returns the end of the last written interval, in milliseconds.
    fn written_until(&self) -> Option<i64> {
        self.position.map(|position| position.until)
    }

    fn long_span_counting(&self) -> LongSpanCounting {
        LongSpanCounting {
            threshold: self.delay / LONG_SPAN_DELAY_DIVISOR,
        }
    }

    fn interval_millis(&self) -> i64 {
        i64::try_from(self.interval.as_secs()).unwrap_or(i64::MAX / 1_000) * 1_000
    }

    /// Switches to the latest rules. Changed rules may define other counters, so the totals are then recomputed.
    fn refresh_rules(&mut self) {
        let rules = self.latest_rules.load_full();
        if !Arc::ptr_eq(&rules, &self.rules) {
            self.rules = rules;
            self.totals = CounterTotals::default();
        }
    }

    /// Computes the interval that ends at `end` and queues its requests.
    pub(super) async fn write(&mut self, end: i64) -> Result<(), RemoteWriteError> {
        let interval = self.interval_millis();
        self.refresh_rules();
        if self.totals.until != Some(end - interval) {
            self.gauges = self.gauges_at(end - interval).await?;
            self.totals = self
                .totals_at(end - interval, first_interval_start(end, interval))
                .await?;
        }
        let mut all_series = Vec::new();
        let mut totals = self.totals.clone();
        let mut gauges = ActiveGauges::default();
        let long_spans = Some(self.long_span_counting());
        for rule in &self.rules.rules {
            let (values, _) = self.evaluate_rule(rule, end, self.interval, long_spans).await?;
            let mut exemplars = self.fetch_exemplars(rule, end, &values).await;
            let samples = if rule.counter {
                totals.add(&rule.name, values, (end, interval))
            } else {
                gauges.add(&rule.name, values, end)
            };
            all_series.extend(samples.into_iter().map(|(labels, samples)| PromTimeSeries {
                exemplars: exemplars.remove(&labels).into_iter().collect(),
                ..build_time_series(&rule.name, &labels, &self.rules.labels, samples)
            }));
        }
        let ended = self.gauges.stale_markers(&gauges, end);
        all_series
            .extend(ended.map(|(name, labels, marker)| build_time_series(name, labels, &self.rules.labels, marker)));
        totals.until = Some(end);
        let requests = encode_requests(&all_series)?;
        let persisted = self.persist(end, &requests);
        persisted.map_err(|error| RemoteWriteError::Io {
            path: self.queue.directory().to_owned(),
            error,
        })?;
        let sample_count: usize = all_series.iter().map(|series| series.samples.len()).sum();
        counter!("vt_remote_write_samples_total").increment(sample_count as u64);
        self.totals = totals;
        self.gauges = gauges;
        self.position = Some(WritePosition {
            until: end,
            is_by_start: false,
        });
        Ok(())
    }

    /// Queues the requests, then stores the position. After a crash in between, the interval is computed again and
    /// replaces its own requests.
    fn persist(&self, end: i64, requests: &[Vec<u8>]) -> io::Result<()> {
        self.queue.add(end, requests)?;
        let position = WritePosition::encode(end).to_string();
        atomic_file::write(&self.queue.directory().join(POSITION_FILE), position.as_bytes())
    }

    /// Recomputes all counters as of `time`, from the spans since `begin`.
    async fn totals_at(&self, time: i64, begin: i64) -> Result<CounterTotals, RemoteWriteError> {
        let counters = self.exact_totals(begin, time, Some(self.long_span_counting())).await?;
        let mut totals = CounterTotals::restore(time, counters, self.written_until() == Some(time));
        if self
            .position
            .is_some_and(|position| position.until == time && position.is_by_start)
        {
            totals.set_minimums(time, self.exact_totals(begin, time, None).await?);
        }
        Ok(totals)
    }

    /// Returns the name and the [`Self::exact_total`] of each counter rule.
    async fn exact_totals(
        &self,
        begin: i64,
        end: i64,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<TotalsByName, RemoteWriteError> {
        let mut counters = Vec::new();
        for rule in self.rules.rules.iter().filter(|rule| rule.counter && end > begin) {
            counters.push((rule.name.clone(), self.exact_total(rule, begin, end, long_spans).await?));
        }
        Ok(counters)
    }

    /// Sums a rule over the intervals from `begin` to `end`. An estimate is not good enough where the intervals were
    /// counted exactly, because Prometheus treats a decrease as a counter reset. A range with too many spans for an
    /// exact result is therefore split in half.
    async fn exact_total(
        &self,
        rule: &RemoteWriteRule,
        begin: i64,
        end: i64,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<Vec<(SeriesLabels, f64)>, RemoteWriteError> {
        let mut totals = BTreeMap::new();
        let mut ranges = vec![(begin, end)];
        while let Some((begin, end)) = ranges.pop() {
            let (values, is_estimated) = self
                .evaluate_rule(rule, end, Duration::from_millis(end.abs_diff(begin)), long_spans)
                .await?;
            let half = (end - begin) / self.interval_millis() / 2 * self.interval_millis();
            if is_estimated && half > 0 {
                ranges.extend([(begin, begin + half), (begin + half, end)]);
                continue;
            }
            for (labels, increase) in values {
                *totals.entry(labels).or_default() += increase;
            }
        }
        Ok(totals.into_iter().collect())
    }

    /// Recomputes the gauge series of the interval that ends at `end`, if that interval was written.
    async fn gauges_at(&self, end: i64) -> Result<ActiveGauges, RemoteWriteError> {
        let mut gauges = ActiveGauges::default();
        let Some(position) = self.position.filter(|position| position.until == end) else {
            return Ok(gauges);
        };
        let long_spans = (!position.is_by_start).then(|| self.long_span_counting());
        for rule in self.rules.rules.iter().filter(|rule| !rule.counter) {
            let (values, _) = self.evaluate_rule(rule, end, self.interval, long_spans).await?;
            gauges.add(&rule.name, values, end);
        }
        Ok(gauges)
    }

    /// Returns the exemplars for a rule's series, if it has them enabled. If the lookup fails, the samples are written
    /// without them.
    async fn fetch_exemplars(
        &self,
        rule: &RemoteWriteRule,
        end: i64,
        values: &[(SeriesLabels, f64)],
    ) -> BTreeMap<SeriesLabels, PromExemplar> {
        if !rule.exemplars || values.is_empty() {
            return BTreeMap::new();
        }
        let exemplars = async {
            let (mut session, mut program, _) = self.begin_query(rule, end, self.interval).await?;
            let selection = program.selections.pop().ok_or_else(PromApiError::unexpected)?;
            // The span of a call can only be looked up by its start.
            if selection.metric.family != SpanMetricFamily::Calls {
                session.count_long_spans_at_end(self.long_span_counting());
            }
            let unit = selection.histogram_spec().map_or(1e9, |unit| unit.unit_nanos);
            let window = (selection.windows.first_end, selection.windows.width);
            let spans = find_exemplars(&mut session, selection, window, 1).await?;
            session.finish();
            Ok(exemplars::by_series(
                values.iter().map(|(labels, _)| labels),
                spans,
                unit,
                end - self.interval_millis(),
            ))
        };
        exemplars.await.unwrap_or_else(|error: PromApiError| {
            counter!("vt_remote_write_errors_total").increment(1);
            tracing::warn!(%error, series = rule.name, "writing an interval without exemplars");
            BTreeMap::new()
        })
    }

    /// Begins the query of a rule for the interval that ends at `end`.
    async fn begin_query(
        &self,
        rule: &RemoteWriteRule,
        end: i64,
        interval: Duration,
    ) -> Result<(PromqlSession, PromqlProgram, EvalSteps), PromApiError> {
        let steps = EvalSteps {
            first: UnixNanos::from_millis(end.cast_unsigned()),
            step: 1,
            count: 1,
            lookback: interval,
        };
        let text = rule.query(interval);
        let program = lower(&parse_query(&text)?, steps)?;
        let request = QueryRequest {
            caller: QueryCaller::default(),
            text,
            kind: ResultKind::Numbers,
            // Written samples cannot be corrected later, so never accept a partial result.
            allow_partial: Some(false),
        };
        let mut session = PromqlSession::new(&self.api, self.rules.tenant, None, request).await?;
        // Unlike an outage, a huge trace would fail every retry, and so hold up all later intervals.
        session.query_session_mut().tolerate_huge_traces();
        Ok((session, program, steps))
    }

    /// Returns the values of a rule for the interval that ends at `end`, and whether they are estimated. Without
    /// `long_spans`, all spans count when they start.
    async fn evaluate_rule(
        &self,
        rule: &RemoteWriteRule,
        end: i64,
        interval: Duration,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<(Vec<(SeriesLabels, f64)>, bool), RemoteWriteError> {
        let evaluation = async {
            let (mut session, program, steps) = self.begin_query(rule, end, interval).await?;
            if let Some(counting) = long_spans {
                session.count_long_spans_at_end(counting);
            }
            let value = session.run_program(program, steps).await?;
            let is_estimated = session.caveats().has_estimate(Estimate::SampledLinks);
            let signs = session.caveats().sampling_signs();
            if let Some(warning) = signs.warning()
                && !self.logged_caveats.sampling_signs().contains(signs)
            {
                self.logged_caveats.add_sampling_signs(signs);
                tracing::warn!(rule = %rule.name, "remote write: {warning}");
            }
            for (trace, spans) in session.query_session().caveats().truncated_traces() {
                tracing::warn!(
                    rule = %rule.name,
                    %trace,
                    spans,
                    "remote write: a trace is too large to process in full, so some of its calls are not counted"
                );
            }
            session.finish();
            Ok::<_, PromApiError>((value, is_estimated))
        };
        let (value, is_estimated) = evaluation.await.map_err(|error| RemoteWriteError::Query {
            rule: rule.name.clone(),
            error,
        })?;
        let series = match value {
            PromqlValue::Vector(series) => series,
            PromqlValue::Scalar(_) => {
                return Err(RemoteWriteError::ScalarResult {
                    rule: rule.name.clone(),
                });
            }
        };
        let values = series
            .into_iter()
            .filter_map(|series| Some((series.labels.clone(), series.get(0)?)));
        Ok((values.collect(), is_estimated))
    }
}

/// Returns the configured time between two samples.
///
/// # Errors
/// Fails if it is shorter than a second.
pub(super) fn check_interval(config: &RemoteWriteConfig) -> Result<Duration, RemoteWriteError> {
    let interval: Duration = config.remote_write_interval.into();
    if interval >= Duration::from_secs(1) {
        Ok(interval)
    } else {
        Err(RemoteWriteError::ShortInterval)
    }
}

/// Reads the position of the previous process. Returns `None` if there was none.
fn read_position(directory: &Path) -> Result<Option<i64>, RemoteWriteError> {
    let path = directory.join(POSITION_FILE);

    match std::fs::read_to_string(&path) {
        Ok(text) => text
            .trim()
            .parse()
            .map(Some)
            .map_err(|error| RemoteWriteError::InvalidPosition { path, error }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(RemoteWriteError::Io { path, error }),
    }
}
