//! Detects consumers and servers whose spans have stopped although they still get messages or calls. The fraction of
//! messages or calls without a receiving span does not vary with load, so it is tested like an error rate.

use super::period::{SilentPeriod, minutes_in};
use super::senders::{Delivery, Senders, read_deliveries};
use crate::concurrent_reads::read_each;
use crate::detector::AnomalyCandidate;
use crate::operation::kind_filter;
use crate::operation_scan::{aggregate_histograms, read_cell};
use crate::prefetch::Prefetcher;
use crate::reader::{AnalysisReader, failed};
use crate::time_series::{OperationSeries, spans_per_step};
use crate::time_steps::TimeSteps;
use crate::{AnomalyFinding, AnomalySymptom, Proportion, SpanOperation};
use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of stopped operations that are examined. Those with the most traffic are kept.
const MAX_EXAMINED_OPERATIONS: usize = 12;
/// Spans may arrive this long after their end, because exporters and collectors send batches.
pub(crate) const EXPORT_DELAY: Duration = Duration::from_secs(45);
/// Spans are exported when they end, so this quantile of their durations adds to the delay.
const DURATION_QUANTILE: f64 = 0.9;
/// Messages or calls must have lacked their receiver for this long.
const MIN_SILENT_MINUTES: f64 = 1.0;
/// A silence must be this many times as long as the ordinary pauses, and lack this many spans at the usual rate.
const MIN_PAUSE_FACTOR: f64 = 2.0;
const MIN_MISSING_SPANS: f64 = 5.0;
/// Senders are counted in windows of this length, or long enough for this many spans of a rare operation.
const MIN_WINDOW_MINUTES: f64 = 5.0;
const MIN_WINDOW_SPANS: f64 = 60.0;
/// The fraction of the messages or calls without a receiver may be this large in the baseline, and must now be this
/// large.
const MAX_BASELINE_FRACTION: f64 = 0.25;
const MIN_CURRENT_FRACTION: f64 = 0.9;
/// The senders must keep this fraction of their rate, in addition to what the receiver never got. A smaller rest may
/// always have gone elsewhere without showing in the sample.
const MIN_REMAINING_TRAFFIC: f64 = 0.15;
/// If more of the calls fail, the failure is the finding.
const MAX_FAILED_FRACTION: f64 = 0.5;

/// A consumer operation, or all server spans of a service, without recent spans.
pub(super) struct StoppedReceiver {
    operation: SpanOperation,
    period: SilentPeriod,
    /// The spans of later messages or calls may still arrive
    settled_until: UnixNanos,
}

/// Returns the receivers whose silence is longer than their ordinary pauses, servers first.
pub(super) fn find_stopped_receivers(all_series: &[OperationSeries]) -> Vec<StoppedReceiver> {
    let mut receivers: BTreeMap<SpanOperation, Vec<&OperationSeries>> = BTreeMap::new();
    for series in all_series {
        let operation = match series.operation.kind {
            SpanKind::SERVER => series.operation.without_name(),
            SpanKind::CONSUMER => series.operation.clone(),
            _ => continue,
        };
        receivers.entry(operation).or_default().push(series);
    }
    let mut stopped: Vec<StoppedReceiver> = receivers
        .into_iter()
        .filter_map(|(operation, parts)| StoppedReceiver::from_series(operation, &parts))
        .collect();
    stopped.sort_by(|a, b| b.period.usual_rate().total_cmp(&a.period.usual_rate()));
    stopped.truncate(MAX_EXAMINED_OPERATIONS);
    stopped.sort_by_key(|receiver| receiver.operation.kind != SpanKind::SERVER);
    stopped
}

impl StoppedReceiver {
    fn from_series(operation: SpanOperation, parts: &[&OperationSeries]) -> Option<Self> {
        let steps = parts.first()?.steps;
        let period = SilentPeriod::from_counts(steps, spans_per_step(parts.iter().copied(), steps))?;
        let minutes = minutes_in(period.range());
        if minutes < MIN_SILENT_MINUTES + MIN_PAUSE_FACTOR * period.longest_ordinary_pause() as f64
            || minutes * period.usual_rate() < MIN_MISSING_SPANS
        {
            return None;
        }
        let settled_until = period.range().end.saturating_sub(EXPORT_DELAY);
        (settled_until > period.range().start).then_some(Self {
            operation,
            period,
            settled_until,
        })
    }

    pub(super) fn is_explained_by(&self, finding: &AnomalyFinding) -> bool {
        finding.symptom == AnomalySymptom::Unreported && finding.suspect == self.operation.service
    }

    /// Returns a candidate if messages or calls are still sent to the operation, and nothing has taken its place.
    pub(super) fn examine(
        &self,
        reader: &AnalysisReader<'_>,
        required_evidence: f64,
    ) -> Result<Option<AnomalyCandidate>, QueryError> {
        let usual = self.window_until(self.period.last_usual_time());
        let history = self.period.steps.full_range();
        let prefetcher = Prefetcher::new(reader);
        let reader = &reader.with_executor(&prefetcher);
        prefetcher.queue(reader, |reader| self.is_anything_sent(&reader.unfiltered()));
        prefetcher.queue(reader, |reader| self.period.read_onset(reader, self.operation.filter()));
        prefetcher.queue(reader, |reader| self.read_duration(reader, usual));
        prefetcher.queue(reader, |reader| Senders::read(reader, &self.operation, usual, history));

        // The series may have been filtered.
        if reader
            .proportion(self.period.range(), self.operation.filter(), failed())?
            .total
            > 0.0
        {
            return Ok(None);
        }
        if !self.is_anything_sent(&reader.unfiltered())? {
            return Ok(None);
        }
        let since = self.period.read_onset(reader, self.operation.filter())?;
        let mut recent = self.window_until(self.settled_until.saturating_sub(self.read_duration(reader, usual)?));
        recent.start = recent.start.max(since);
        if minutes_in(recent) < MIN_SILENT_MINUTES {
            return Ok(None);
        }
        let Some(senders) = Senders::read(reader, &self.operation, usual, history)? else {
            return Ok(None);
        };

        // Messages that were sent later may have been waiting in the queue when the consumer stopped.
        let before = self.window_until(senders.oldest_start);
        let reader = &reader.unfiltered();
        prefetcher.queue(reader, |reader| self.is_finished_job(reader, &senders));
        prefetcher.queue(reader, |reader| reader.proportion(before, senders.filter(), failed()));
        let failures = reader.proportion(recent, senders.filter(), failed())?;
        if failures.total <= 0.0
            || failures.fraction() > MAX_FAILED_FRACTION
            || self.is_finished_job(reader, &senders)?
        {
            return Ok(None);
        }

        let succeeded = senders.filter().and(!failed());
        let kind = self.operation.kind;
        let until_silence = TimeRange::new(history.start, self.period.range().start);
        let periods = [(before, until_silence), (recent, history)];
        let deliveries = read_each(reader, &periods, |reader, (sent, received)| {
            read_deliveries(reader, succeeded.clone(), kind, *sent, *received)
        })?;
        let [earlier, latest]: [_; 2] = deliveries.try_into().map_err(|_| QueryError::unexpected())?;
        let (baseline, current) = self.missing_fractions(&earlier, &latest);
        if baseline.fraction() > MAX_BASELINE_FRACTION
            || current.fraction() < MIN_CURRENT_FRACTION
            || current.evidence_above(baseline) < required_evidence
        {
            return Ok(None);
        }
        let rate = (failures.total - failures.hits) / minutes_in(recent);
        let earlier_rate = reader.proportion(before, senders.filter(), failed())?.total / minutes_in(before);
        if rate < (baseline.fraction() + MIN_REMAINING_TRAFFIC) * earlier_rate {
            return Ok(None);
        }

        let symptom = match kind {
            SpanKind::CONSUMER => AnomalySymptom::Unconsumed,
            _ => AnomalySymptom::Unreported,
        };
        let Some(mut candidate) = self.period.to_candidate(self.operation.clone(), symptom, since, rate) else {
            return Ok(None);
        };
        candidate.required_evidence = required_evidence;
        candidate.examples = latest.iter().map(|delivery| delivery.sent).collect();
        let finding = &mut candidate.finding;
        finding.current = current.fraction();
        finding.baseline = baseline.fraction();
        finding.example = candidate.examples.first().copied();
        for (sender, peer) in senders.operations {
            finding.add_impacted_caller(&sender);
            if symptom == AnomalySymptom::Unconsumed && finding.peer.is_none() {
                finding.peer = peer;
            }
        }
        Ok(Some(candidate))
    }

    /// True if any service has sent a message or call in the second half of the silence. If all traffic has stopped,
    /// this saves looking up the senders of each operation.
    fn is_anything_sent(&self, reader: &AnalysisReader<'_>) -> Result<bool, QueryError> {
        let TimeRange { start, end } = self.period.range();
        let middle = UnixNanos(start.0.midpoint(self.settled_until.0));
        let is_sent = SpanFilter::any([SpanKind::CLIENT, SpanKind::PRODUCER].map(kind_filter).into());
        Ok(reader.proportion(TimeRange::new(middle, end), is_sent, failed())?.total > 0.0)
    }

    fn read_duration(&self, reader: &AnalysisReader<'_>, range: TimeRange) -> Result<Duration, QueryError> {
        let steps = TimeSteps::in_whole_minutes(range, 1);
        let groups = aggregate_histograms(reader, steps, &self.operation.filter(), Vec::new())?;
        let cells = (0..groups.len()).map(|group| read_cell(&groups, group, steps));
        let series = OperationSeries::new(self.operation.clone(), steps, cells.collect());
        Ok(Duration::from_nanos(
            series.estimate_quantile(|_| true, DURATION_QUANTILE) as u64,
        ))
    }

    fn window_until(&self, end: UnixNanos) -> TimeRange {
        let minutes = (MIN_WINDOW_SPANS / self.period.usual_rate()).max(MIN_WINDOW_MINUTES);
        TimeRange::new(end.saturating_sub(Duration::from_secs((minutes * 60.0) as u64)), end)
    }

    /// True if this is a consumer that ran only briefly, for messages that had been produced without it. The pauses of
    /// such a job are too long to show in its series.
    fn is_finished_job(&self, reader: &AnalysisReader<'_>, senders: &Senders) -> Result<bool, QueryError> {
        match self.period.recent_first_activity() {
            Some(started) if self.operation.kind == SpanKind::CONSUMER => {
                let pause = Duration::from_secs(60 * self.period.longest_ordinary_pause() as u64);
                let before_start = self.window_until(started.saturating_sub(EXPORT_DELAY + pause));
                Ok(reader.proportion(before_start, senders.filter(), failed())?.total > 0.0)
            }
            _ => Ok(false),
        }
    }

    /// Returns the proportions of the earlier and of the latest deliveries that the operation has not received.
    /// Another receiver counts as its successor, as after a renaming, unless both used to get the same messages, as
    /// consumer groups do.
    fn missing_fractions(&self, earlier: &[Delivery], latest: &[Delivery]) -> (Proportion, Proportion) {
        let is_own = |receiver: &SpanOperation| receiver.intersects(&self.operation);
        let mut baseline = Proportion::default();
        let mut other_groups: BTreeSet<&SpanOperation> = BTreeSet::new();
        for delivery in earlier {
            let is_received = delivery.receivers.iter().any(is_own);
            baseline += Proportion::single(!is_received, 1.0);
            if is_received {
                other_groups.extend(delivery.receivers.iter().filter(|receiver| !is_own(receiver)));
            }
        }
        let mut current = Proportion::default();
        for delivery in latest {
            let is_missing = delivery
                .receivers
                .iter()
                .all(|receiver| other_groups.contains(receiver));
            current += Proportion::single(is_missing, 1.0);
        }
        (baseline, current)
    }
}
