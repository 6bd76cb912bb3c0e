//! The rule for counters: each interval adds whatever the stored spans have beyond what was already counted. That
//! covers the spans of the interval itself, those of an outage, and late spans of the last days. Times are in
//! milliseconds.

use super::error::RemoteWriteError;
use super::evaluator::{CounterValues, RuleEvaluator};
use super::position::WritePosition;
use super::totals::{CounterTotals, DAY_MILLIS, first_interval_start};
use super::windows::CountedWindow;
use metrics::counter;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// Late spans count if they belong to the current day or this many earlier ones, which is the default retention.
const TRACKED_DAYS: i64 = 7;

/// Further recounts wait for the next interval after this time, so that they do not hold up its samples.
const RECOUNT_TIME_LIMIT: Duration = Duration::from_secs(20);

/// Everything that a writer needs to continue the counters of another.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct CounterCheckpoint {
    /// The end of the last counted interval.
    pub(super) until: i64,
    /// Identifies the rules that `windows` were counted with.
    rules_hash: u64,
    pub(super) totals: CounterTotals,
    /// Oldest first.
    windows: Vec<CountedWindow>,
}

impl CounterCheckpoint {
    /// Returns the counters as they were written before the interval that ends at `end`. Whatever was written after
    /// the `stored` checkpoint, or without one, is recomputed from the spans.
    pub(super) async fn restore(
        evaluator: &RuleEvaluator,
        stored: Option<Self>,
        position: Option<WritePosition>,
        end: i64,
    ) -> Result<Self, RemoteWriteError> {
        let previous = end - evaluator.interval;
        let replaced = match stored {
            Some(mut checkpoint) if checkpoint.matches_rules(evaluator) => {
                let written = position.map_or(0, |position| position.until.min(previous));
                checkpoint.catch_up(evaluator, written).await?;
                checkpoint.find_labels(evaluator, end).await?;
                return Ok(checkpoint);
            }
            other => other,
        };
        let day_start = first_interval_start(end, evaluator.interval);
        let earlier_days = split_days(tracked_since(end)..day_start, evaluator.interval);
        let mut checkpoint = Self {
            until: day_start,
            rules_hash: hash_rules(evaluator),
            totals: CounterTotals::default(),
            windows: earlier_days.into_iter().map(CountedWindow::uncounted).collect(),
        };
        checkpoint.totals.add(CounterValues::new(), (end, evaluator.interval));
        checkpoint.catch_up(evaluator, previous).await?;
        match position.filter(|position| position.until == previous) {
            None => checkpoint.totals.mark_unwritten(),
            Some(position) if position.is_by_start && day_start < previous => {
                let written = evaluator.counter_values(day_start..previous, None).await?;
                checkpoint.totals.set_minimums(previous, written);
            }
            Some(_) => {}
        }
        if let Some(replaced) = replaced {
            checkpoint.totals.continue_from(replaced.totals);
        }
        // From now on, spans of earlier days are late.
        checkpoint.add_late_spans(evaluator, end).await;
        Ok(checkpoint)
    }

    pub(super) fn matches_rules(&self, evaluator: &RuleEvaluator) -> bool {
        self.rules_hash == hash_rules(evaluator)
    }

    /// Counts the spans that the samples at `end` include. Does nothing if that interval is already counted, so that
    /// a sample that is sent twice has the same value.
    pub(super) async fn advance(&mut self, evaluator: &RuleEvaluator, end: i64) -> Result<(), RemoteWriteError> {
        if self.until >= end {
            return Ok(());
        }
        for range in split_days(self.until.max(tracked_since(end))..end, evaluator.interval) {
            self.count(evaluator, range, end).await?;
        }
        self.windows.retain(|window| window.range.end > tracked_since(end));
        self.add_late_spans(evaluator, end).await;
        self.windows.dedup_by(|next, window| window.absorb(next, end));
        Ok(())
    }

    /// Counts the spans that a writer without this checkpoint has written until `written`.
    async fn catch_up(&mut self, evaluator: &RuleEvaluator, written: i64) -> Result<(), RemoteWriteError> {
        for range in split_days(self.until.max(tracked_since(written))..written, evaluator.interval) {
            let end = range.end;
            self.count(evaluator, range, end).await?;
        }
        Ok(())
    }

    /// Reads the labels of the active counters from their spans, newest first. A counter whose spans are gone is not
    /// written until it increases again.
    async fn find_labels(&mut self, evaluator: &RuleEvaluator, end: i64) -> Result<(), RemoteWriteError> {
        let deadline = Instant::now() + RECOUNT_TIME_LIMIT;
        let day_start = first_interval_start(end, evaluator.interval);
        for window in self.windows.iter().rev() {
            // Few counters are active only through late spans of earlier days, so those must not hold up the others.
            let is_optional = window.range.end <= day_start;
            if !self.totals.lacks_labels(end) || (is_optional && Instant::now() > deadline) {
                break;
            }
            let long_spans = Some(evaluator.long_spans);
            match evaluator.counter_values(window.range.clone(), long_spans).await {
                Ok(values) => _ = self.totals.record_labels(values),
                Err(error) if is_optional => report_failed_recount(&error),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds a new window to the samples at `end`.
    async fn count(&mut self, evaluator: &RuleEvaluator, range: Range<i64>, end: i64) -> Result<(), RemoteWriteError> {
        // The span counts come first, so that a span that arrives in between causes a recount.
        let (span_counts, _) = evaluator.span_counts(range.clone()).await?;
        let long_spans = Some(evaluator.long_spans);
        let values = evaluator.counter_values(range.clone(), long_spans).await?;
        self.until = range.end;
        let window = CountedWindow::counted(range, &span_counts, &values, end);
        self.windows.push(window);
        self.totals.add(values, (end, evaluator.interval));
        Ok(())
    }

    /// Recounts the windows that may have changed, and adds their increases to the samples at `end`. A window that
    /// cannot be read stays as it is until a later interval.
    async fn add_late_spans(&mut self, evaluator: &RuleEvaluator, end: i64) {
        self.find_outdated_windows(evaluator, end).await;
        let mut due = Vec::new();
        let mut unchanged = Vec::new();
        for window in self.windows.iter_mut().rev() {
            if window.is_outdated && window.may_recount(end) {
                due.push(window);
            } else if window.has_spans() && window.may_recount(end) {
                unchanged.push(window);
            }
        }
        due.extend(unchanged.into_iter().min_by_key(|window| window.recounted_at));
        let deadline = Instant::now() + RECOUNT_TIME_LIMIT;
        for window in due {
            if Instant::now() > deadline {
                break;
            }
            window.recounted_at = end;
            let long_spans = Some(evaluator.long_spans);
            match evaluator.counter_values(window.range.clone(), long_spans).await {
                Ok(values) => self
                    .totals
                    .add(window.record_recount(values), (end, evaluator.interval)),
                Err(error) => report_failed_recount(&error),
            }
        }
    }

    /// Compares the span counts of each window with the stored spans, which rollups make cheap. A change also affects
    /// all later windows: a long span counts where it ends, and a late parent completes the calls of its children.
    async fn find_outdated_windows(&mut self, evaluator: &RuleEvaluator, end: i64) {
        let mut follows_change = false;
        let mut follows_spans = false;
        for mut window in std::mem::take(&mut self.windows) {
            if window.recounted_at < end {
                match evaluator.span_counts(window.range.clone()).await {
                    // Downsampled partitions accept no spans, and their estimates would look like late spans.
                    Ok((_, true)) => continue,
                    Ok((span_counts, false)) => {
                        follows_change |= window.update_span_counts(&span_counts) && window.is_counted();
                        follows_spans |= window.has_spans();
                        if !window.is_counted() && !follows_spans {
                            window.record_recount(CounterValues::new());
                        }
                        window.is_outdated |= !window.is_counted();
                    }
                    Err(error) => report_failed_recount(&error),
                }
            }
            window.is_outdated |= follows_change;
            self.windows.push(window);
        }
    }
}

fn report_failed_recount(error: &RemoteWriteError) {
    counter!("vt_remote_write_errors_total").increment(1);
    tracing::warn!(%error, "cannot count late spans for remote write; retrying with a later interval");
}

fn tracked_since(end: i64) -> i64 {
    ((end - 1).div_euclid(DAY_MILLIS) - TRACKED_DAYS).max(0) * DAY_MILLIS
}

/// Splits a range where the counters restart.
fn split_days(mut range: Range<i64>, interval: i64) -> Vec<Range<i64>> {
    let mut days = Vec::new();
    while !range.is_empty() {
        let start = first_interval_start(range.end, interval).max(range.start);
        days.push(start..range.end);
        range.end = start;
    }
    days.reverse();
    days
}

/// Hashes everything that determines the values of a window.
fn hash_rules(evaluator: &RuleEvaluator) -> u64 {
    let mut text = format!(
        "{} {}",
        evaluator.rules.tenant,
        evaluator.long_spans.threshold.as_nanos()
    );
    for rule in evaluator.rules.counters() {
        text.push_str(&format!("\n{} {}", rule.name, rule.query(Duration::ZERO)));
    }
    xxh3_64(text.as_bytes())
}
