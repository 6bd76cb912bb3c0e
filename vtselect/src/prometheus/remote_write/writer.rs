//! Computes the remote write intervals in order, each after the configured delay.

use super::checkpoints::CheckpointStore;
use super::config::RemoteWriteConfig;
use super::counters::CounterCheckpoint;
use super::error::RemoteWriteError;
use super::evaluator::RuleEvaluator;
use super::gauges::ActiveGauges;
use super::lease::RemoteWriteLeaseClient;
use super::message::{PromTimeSeries, build_time_series, encode_requests};
use super::position::WritePosition;
use super::queue::RemoteWriteQueue;
use super::rules::RemoteWriteRules;
use crate::prometheus::PrometheusApi;
use crate::prometheus::long_spans::LongSpanCounting;
use common_base::atomic_file;
use common_base::reload::HotReloaded;
use common_model::time::UnixNanos;
use common_plan::contract::QueryCaveats;
use metrics::counter;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Delay before a retry after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// If the writer is further behind than this, it skips to the latest interval instead of backfilling. The
/// counters of that interval include the skipped spans.
const MAX_BACKFILL_MILLIS: i64 = 86_400_000;

/// Spans longer than this fraction of the delay count when they end. Every span thus has at least the rest of the delay
/// to arrive.
const LONG_SPAN_DELAY_DIVISOR: u32 = 10;

/// The file that stores the [`WritePosition`]. In a cluster, the position in the lease takes precedence.
const POSITION_FILE: &str = "until";

/// Evaluates the rules for each interval and queues the samples.
pub(super) struct RemoteWriteProducer {
    delay: Duration,
    /// The rules as they are currently in the file.
    latest_rules: HotReloaded<RemoteWriteRules>,
    evaluator: RuleEvaluator,
    queue: Arc<RemoteWriteQueue>,
    position: Option<WritePosition>,
    checkpoints: CheckpointStore,
    /// `None` until they are restored.
    counters: Option<CounterCheckpoint>,
    /// The gauge series of the last written interval.
    gauges: ActiveGauges,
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
        checkpoints: CheckpointStore,
    ) -> Result<Self, RemoteWriteError> {
        let latest_rules: HotReloaded<RemoteWriteRules> = rules.into();
        let delay: Duration = config.remote_write_delay.into();
        let evaluator = RuleEvaluator {
            api,
            rules: latest_rules.load_full(),
            interval: i64::try_from(check_interval(config)?.as_secs()).unwrap_or(i64::MAX / 1_000) * 1_000,
            long_spans: LongSpanCounting {
                threshold: delay / LONG_SPAN_DELAY_DIVISOR,
            },
            logged_caveats: QueryCaveats::default(),
        };
        Ok(Self {
            delay,
            latest_rules,
            evaluator,
            position: read_position(queue.directory())?.map(WritePosition::decode),
            checkpoints,
            queue,
            counters: None,
            gauges: ActiveGauges::default(),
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
            self.counters = None;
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
            let written = async {
                // Without a checkpoint, only the spans that arrive after this call are increases.
                if self.counters.is_none() {
                    self.restore(end).await?;
                }
                tokio::time::sleep(Duration::from_nanos(due.0.saturating_sub(UnixNanos::now().0))).await;
                self.write(end).await
            };
            match written.await {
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
        let interval = self.evaluator.interval;
        let now = i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX);
        let latest = now - now % interval;
        match self.position.map(|position| position.until) {
            Some(until) if now - until < MAX_BACKFILL_MILLIS => until - until % interval + interval,
            _ => latest,
        }
    }

    /// Switches to the latest rules, and returns the counters before the interval that ends at `end`.
    async fn restore(&mut self, end: i64) -> Result<CounterCheckpoint, RemoteWriteError> {
        self.evaluator.rules = self.latest_rules.load_full();
        let stored = match &self.counters {
            Some(counters) if counters.matches_rules(&self.evaluator) => return Ok(counters.clone()),
            Some(counters) => Some(counters.clone()),
            None => {
                self.gauges = self.gauges_at(end - self.evaluator.interval).await?;
                self.checkpoints.load().await?
            }
        };
        let counters = CounterCheckpoint::restore(&self.evaluator, stored, self.position, end).await?;
        Ok(self.counters.insert(counters).clone())
    }

    /// Computes the interval that ends at `end` and queues its requests.
    pub(super) async fn write(&mut self, end: i64) -> Result<(), RemoteWriteError> {
        let mut counters = self.restore(end).await?;
        let evaluator = &self.evaluator;
        let RuleEvaluator { rules, interval, .. } = evaluator;
        if !rules.counters().is_empty() {
            counters.advance(evaluator, end).await?;
        }
        let mut gauge_values = evaluator.gauge_values(end, Some(evaluator.long_spans)).await?;
        let mut all_series = Vec::new();
        let mut gauges = ActiveGauges::default();
        for rule in &rules.rules {
            let samples = if rule.counter {
                counters.totals.samples(&rule.name, (end, *interval))
            } else {
                let values = gauge_values.remove(&rule.name).unwrap_or_default();
                gauges.add(&rule.name, values, end)
            };
            let series: Vec<_> = samples.iter().map(|(labels, _)| labels).collect();
            let mut exemplars = evaluator.exemplars(rule, end, series).await;
            all_series.extend(samples.into_iter().map(|(labels, samples)| PromTimeSeries {
                exemplars: exemplars.remove(&labels).into_iter().collect(),
                ..build_time_series(&rule.name, &labels, &rules.labels, samples)
            }));
        }
        let ended = self.gauges.stale_markers(&gauges, end);
        all_series.extend(ended.map(|(name, labels, marker)| build_time_series(name, labels, &rules.labels, marker)));
        let requests = encode_requests(&all_series)?;
        // The checkpoint comes first, so that the next writer knows every value that the server has seen.
        self.checkpoints.store(&counters).await?;
        let persisted = self.persist(end, &requests);
        persisted.map_err(|error| RemoteWriteError::Io {
            path: self.queue.directory().to_owned(),
            error,
        })?;
        let sample_count: usize = all_series.iter().map(|series| series.samples.len()).sum();
        counter!("vt_remote_write_samples_total").increment(sample_count as u64);
        self.counters = Some(counters);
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

    /// Recomputes the gauge series of the interval that ends at `end`, if that interval was written.
    async fn gauges_at(&self, end: i64) -> Result<ActiveGauges, RemoteWriteError> {
        let mut gauges = ActiveGauges::default();
        let Some(position) = self.position.filter(|position| position.until == end) else {
            return Ok(gauges);
        };
        let evaluator = &self.evaluator;
        let long_spans = (!position.is_by_start).then_some(evaluator.long_spans);
        for (name, values) in evaluator.gauge_values(end, long_spans).await? {
            gauges.add(&name, values, end);
        }
        Ok(gauges)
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
