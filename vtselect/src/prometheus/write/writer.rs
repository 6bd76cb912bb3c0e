//! Computes intervals, one after the other, each once it is old enough.

use super::config::RemoteWriteConfig;
use super::exemplars;
use super::gauges::Gauges;
use super::message::{Exemplar, TimeSeries, bodies, series};
use super::queue::{Queue, replace};
use super::rules::{Rule, Rules};
use super::totals::{Totals, first_begin};
use super::turns::Turns;
use crate::prometheus::PrometheusApi;
use crate::prometheus::compute::Value;
use crate::prometheus::error::ApiError;
use crate::prometheus::exemplars::slowest;
use crate::prometheus::label::Labels;
use crate::prometheus::lower::{Steps, lower};
use crate::prometheus::program::Program;
use crate::prometheus::read::read;
use crate::prometheus::session::PromqlSession;
use crate::query::{AnswerKind, QueryRequest};
use common::reload::Reloaded;
use common::running::Caller;
use common::time::UnixNanos;
use metrics::counter;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long it waits after a failure.
const PAUSE: Duration = Duration::from_secs(10);

/// Intervals that are older are not made good, in milliseconds.
const MOST_BEHIND: i64 = 86_400_000;

/// The file that says until when the last process has written, in milliseconds. In a cluster the storage nodes know better.
const POSITION: &str = "until";

pub(super) struct Writer {
    interval: Duration,
    delay: Duration,
    /// As the file has them now
    newest: Reloaded<Rules>,
    /// Those that the totals are of
    rules: Arc<Rules>,
    api: Arc<PrometheusApi>,
    queue: Arc<Queue>,
    /// The end of the last interval that was written, in milliseconds
    until: Option<i64>,
    totals: Totals,
    /// Those of that interval
    gauges: Gauges,
}

impl Writer {
    /// # Errors
    /// For an interval below a second, and where it cannot be read how far the last process came.
    pub(super) fn new(
        config: &RemoteWriteConfig,
        rules: impl Into<Reloaded<Rules>>,
        api: Arc<PrometheusApi>,
        queue: Arc<Queue>,
    ) -> Result<Self, String> {
        let newest = rules.into();
        Ok(Self {
            interval: check_interval(config)?,
            delay: config.remote_write_delay.into(),
            rules: newest.load_full(),
            newest,
            api,
            until: position(queue.directory())?,
            queue,
            totals: Totals::default(),
            gauges: Gauges::default(),
        })
    }

    /// Writes intervals for as long as the process lives.
    pub(super) async fn alone(mut self) {
        loop {
            self.next().await;
        }
    }

    /// Writes intervals whenever no other node does. An interval is written once it is sent: the spans are there for whoever has to do
    /// it again.
    pub(super) async fn in_turns(mut self, turns: Turns) {
        loop {
            let turn = turns.take().await;
            tracing::info!("this node acquired the remote write lease and now writes span metrics");
            self.until = turn.until();
            self.totals = Totals::default();
            let writing = async {
                loop {
                    let end = self.next().await;
                    self.queue.emptied().await;
                    turn.written(end).await;
                }
            };
            tokio::select! {
                () = turn.over() => {}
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

    /// Writes the next interval once it is old enough, and gives its end.
    async fn next(&mut self) -> i64 {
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
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The end of the next interval to write, in milliseconds: a multiple of the interval, so that all processes write the same.
    pub(super) fn next_end(&self, now: UnixNanos) -> i64 {
        let interval = self.interval_millis();
        let now = i64::try_from(now.0 / 1_000_000).unwrap_or(i64::MAX);
        let latest = now - now % interval;
        match self.until {
            Some(until) if now - until < MOST_BEHIND => until - until % interval + interval,
            _ => latest,
        }
    }

    fn interval_millis(&self) -> i64 {
        i64::try_from(self.interval.as_secs()).unwrap_or(i64::MAX / 1_000) * 1_000
    }

    /// Takes the rules as they are now. Others may have other counters, which are added up anew then.
    fn renew(&mut self) {
        let rules = self.newest.load_full();
        if !Arc::ptr_eq(&rules, &self.rules) {
            self.rules = rules;
            self.totals = Totals::default();
        }
    }

    /// Computes an interval and hands it to the queue.
    pub(super) async fn write(&mut self, end: i64) -> Result<(), String> {
        let interval = self.interval_millis();
        self.renew();
        if self.totals.until != Some(end - interval) {
            self.gauges = self.gauges_at(end - interval).await?;
            self.totals = self.totals_at(end - interval, first_begin(end, interval)).await?;
        }
        let (mut all, mut totals, mut gauges) = (Vec::new(), self.totals.clone(), Gauges::default());
        for rule in &self.rules.rules {
            let (found, _) = self.compute(rule, end, self.interval).await?;
            let mut exemplars = self.exemplars(rule, end, &found).await;
            let samples = match rule.counter {
                true => totals.add(&rule.name, found, (end, interval)),
                false => gauges.add(&rule.name, found, end),
            };
            all.extend(samples.into_iter().map(|(labels, samples)| TimeSeries {
                exemplars: exemplars.remove(&labels).into_iter().collect(),
                ..series(&rule.name, &labels, &self.rules.labels, samples)
            }));
        }
        let ended = self.gauges.ended(&gauges, end);
        all.extend(ended.map(|(name, labels, mark)| series(name, labels, &self.rules.labels, mark)));
        totals.until = Some(end);
        let requests = bodies(&all).map_err(|error| error.to_string())?;
        let kept = self.keep(end, &requests);
        kept.map_err(|error| format!("{}: {error}", self.queue.directory().display()))?;
        counter!("vt_remote_write_samples_total").increment(all.len() as u64);
        (self.totals, self.gauges, self.until) = (totals, gauges, Some(end));
        Ok(())
    }

    /// The queue comes first: an interval that was computed twice replaces itself.
    fn keep(&self, end: i64, requests: &[Vec<u8>]) -> io::Result<()> {
        self.queue.add(end, requests)?;
        replace(&self.queue.directory().join(POSITION), end.to_string().as_bytes())
    }

    /// All counters at a time, out of the spans since `begin`.
    async fn totals_at(&self, time: i64, begin: i64) -> Result<Totals, String> {
        let mut counters = Vec::new();
        for rule in self.rules.rules.iter().filter(|rule| rule.counter && time > begin) {
            counters.push((rule.name.clone(), self.total(rule, begin, time).await?));
        }
        Ok(Totals::at(time, counters, self.until == Some(time)))
    }

    /// What the intervals from `begin` to `end` add up to. An estimate will not do where they were counted: a counter that is lower than
    /// it was has begun anew for Prometheus. So a time with too many spans for that is taken in halves.
    async fn total(&self, rule: &Rule, begin: i64, end: i64) -> Result<Vec<(Labels, f64)>, String> {
        let (mut totals, mut times) = (BTreeMap::new(), vec![(begin, end)]);
        while let Some((begin, end)) = times.pop() {
            let (found, is_estimated) = self
                .compute(rule, end, Duration::from_millis(end.abs_diff(begin)))
                .await?;
            let half = (end - begin) / self.interval_millis() / 2 * self.interval_millis();
            if is_estimated && half > 0 {
                times.extend([(begin, begin + half), (begin + half, end)]);
                continue;
            }
            for (labels, more) in found {
                *totals.entry(labels).or_default() += more;
            }
        }
        Ok(totals.into_iter().collect())
    }

    /// The series of the interval with this end that are no counters, if it was written.
    async fn gauges_at(&self, end: i64) -> Result<Gauges, String> {
        let mut gauges = Gauges::default();
        let was_written = self.until == Some(end);
        for rule in self.rules.rules.iter().filter(|rule| !rule.counter && was_written) {
            gauges.add(&rule.name, self.compute(rule, end, self.interval).await?.0, end);
        }
        Ok(gauges)
    }

    /// The exemplars of the series that a rule has found, if it wants any. Samples do not wait for those that cannot be had.
    async fn exemplars(&self, rule: &Rule, end: i64, found: &[(Labels, f64)]) -> BTreeMap<Labels, Exemplar> {
        if !rule.exemplars || found.is_empty() {
            return BTreeMap::new();
        }
        let exemplars = async {
            let (mut session, mut program, _) = self.begin(rule, end, self.interval).await?;
            let selection = program.selections.pop().ok_or_else(ApiError::unexpected)?;
            let unit = selection.unit().map_or(1e9, |unit| unit.nanos);
            let window = (selection.windows.first_end, selection.windows.width);
            let spans = slowest(&mut session, selection, window, 1).await?;
            session.end();
            Ok(exemplars::by_series(
                found.iter().map(|(labels, _)| labels),
                spans,
                unit,
            ))
        };
        exemplars.await.unwrap_or_else(|error: ApiError| {
            counter!("vt_remote_write_errors_total").increment(1);
            tracing::warn!(%error, series = rule.name, "writing an interval without exemplars");
            BTreeMap::new()
        })
    }

    /// Begins the query of a rule for the time before `end`.
    async fn begin(
        &self,
        rule: &Rule,
        end: i64,
        interval: Duration,
    ) -> Result<(PromqlSession, Program, Steps), ApiError> {
        let steps = Steps {
            first: UnixNanos::from_millis(end.cast_unsigned()),
            step: 1,
            count: 1,
            lookback: interval,
        };
        let text = rule.query(interval);
        let program = lower(&read(&text)?, steps)?;
        let asked = QueryRequest {
            by: Caller::default(),
            text,
            kind: AnswerKind::Numbers,
            // What is written stays.
            partial: Some(false),
        };
        Ok((
            PromqlSession::new(&self.api, self.rules.tenant, None, asked).await?,
            program,
            steps,
        ))
    }

    /// The values of a rule for the time before `end`, and whether they are estimated.
    async fn compute(&self, rule: &Rule, end: i64, interval: Duration) -> Result<(Vec<(Labels, f64)>, bool), String> {
        let of_rule = |error: &dyn std::fmt::Display| format!("{}: {error}", rule.name);
        let answer = async {
            let (mut session, program, steps) = self.begin(rule, end, interval).await?;
            let value = session.compute(program, steps).await?;
            let is_estimated = session.is_estimated();
            session.end();
            Ok::<_, ApiError>((value, is_estimated))
        };
        let (value, is_estimated) = answer.await.map_err(|error| of_rule(&error))?;
        let series = match value {
            Value::Vector(series) => series,
            Value::Scalar(_) => return Err(of_rule(&"a rule must return an instant vector, not a scalar")),
        };
        let values = series
            .into_iter()
            .filter_map(|series| Some((series.labels.clone(), series.get(0)?)));
        Ok((values.collect(), is_estimated))
    }
}

/// The time between two samples.
///
/// # Errors
/// Where it is below a second.
pub(super) fn check_interval(config: &RemoteWriteConfig) -> Result<Duration, String> {
    let interval: Duration = config.remote_write_interval.into();
    match interval >= Duration::from_secs(1) {
        true => Ok(interval),
        false => Err("--remoteWrite.interval must be at least 1s".to_owned()),
    }
}

/// How far the last process came; `None` where there was none.
fn position(directory: &Path) -> Result<Option<i64>, String> {
    let path = directory.join(POSITION);
    let bad = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    match std::fs::read_to_string(&path) {
        Ok(text) => text.trim().parse().map(Some).map_err(|error| bad(&error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(bad(&error)),
    }
}
