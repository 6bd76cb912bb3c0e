//! Entry point of anomaly detection. Runs the individual checks in order, cheap scans first.

use super::blame::PlaceSample;
use super::call_counts::{CallsByParent, select_growing_operations};
use super::call_graph::find_call_graph_anomalies;
use super::callees::scan_callees;
use super::candidates::{coincident_detector, confirming_detector, detect_new, is_new, strongest_onset};
use super::change_point::is_sufficient_baseline;
use super::concurrent_reads::{BackgroundRead, read_each};
use super::correlations::ComparedFields;
use super::details::{add_host, resolve_suspected_peers};
use super::detector::{AnomalyCandidate, AnomalyDetector, MAX_EXAMPLES};
use super::environment::environment_conditions;
use super::example_traces::ExampleTraces;
use super::grouping::{ServiceAnomaly, group_into_incidents};
use super::impact::harm_per_span;
use super::incident_values::IncidentMeasurer;
use super::minor_slowdowns::{discard_minor_slowdowns, is_minor};
use super::operation_scan::{merge_rare_names, scan_operations};
use super::operation_sketches::read_operation_sketches;
use super::prefetch::Prefetcher;
use super::queue_waits::{late_consumer_filter, read_queue_waits};
use super::reader::{AnalysisReader, TraceSearchHit, count, group_number};
use super::root_cause::find_root_causes;
use super::silence::find_silence;
use super::span_sample::{SpanSample, SpanVolume, count_stored_spans};
use super::subgroups::{pilot_window, read_subgroup_series};
use super::summary::summarize;
use super::time_series::OperationSeries;
use super::time_steps::TimeSteps;
use super::weights::OperationWeights;
use super::{AnomalyFinding, AnomalySymptom};
use common_model::ids::TraceId;
use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::trace_sample::or_rolled_up;
use common_plan::query::{SpanFilter, TraceOrder};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Maximum number of candidates of one check that are followed up. Those with the highest impact are kept.
const MAX_CANDIDATES_PER_CHECK: usize = 40;
/// Maximum number of reported findings, and how many of them get correlated values.
const MAX_REPORTED_FINDINGS: usize = 12;
const MAX_CORRELATED_FINDINGS: usize = 6;
/// Number of findings for which whole traces are compared, if their own spans have no correlated value.
const MAX_TRACE_CORRELATED_FINDINGS: usize = 2;
/// Maximum number of other anomalies, and of impacted callers, that a finding lists.
const MAX_EVIDENCE: usize = 12;
const MAX_IMPACTED_CALLERS: usize = 40;
/// Limits on loading example traces: traces per candidate and per anomaly of the call graph, spans per trace, and
/// spans in total.
const TRACES_PER_CANDIDATE: usize = 10;
const TRACES_PER_SERVICE: usize = 3;
pub(super) const MAX_SPANS_PER_TRACE: u64 = 5_000;
pub(super) const MAX_LOADED_SPANS: usize = 50_000;
/// The checks that rollups cannot answer read about this many spans for a [`SpanSample`], from windows of this size.
const MAX_SAMPLED_SPANS: f64 = 500_000.0;
const MAX_WINDOW_SPANS: f64 = 100_000.0;
/// Notifications are evaluated all day, so they read smaller windows, and run all checks only up to this many spans.
const MAX_NOTIFICATION_WINDOW_SPANS: f64 = 20_000.0;
const MAX_FULL_NOTIFICATION_SPANS: f64 = 300_000.0;

const PER_SPAN_SYMPTOMS: [AnomalySymptom; 3] =
    [AnomalySymptom::Failing, AnomalySymptom::Refused, AnomalySymptom::Slower];

/// How thorough anomaly detection is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DetectionDepth {
    /// Durations and failures of whole operations, and the call graph, in the last three hours
    Quick,
    /// The same checks over the whole range, if that is longer
    Operations,
    /// Also the calls to each callee, queue waits, repeated calls, subgroups, and the values that correlate with each finding
    Full,
    /// Like `Full` for a small tenant. For a busy one, only whole operations and queue waits are checked until they show
    /// an anomaly, and the version is the only value that is compared
    Notification,
}

/// The detected anomalies, and the coverage of the search.
#[derive(Clone, PartialEq, Debug)]
pub struct AnomalyReport {
    /// One finding per incident, highest recent impact first
    pub findings: Vec<AnomalyFinding>,
    /// Number of further root causes that are not listed
    pub omitted: usize,
    /// Start of the data that spans were compared with
    pub baseline_start: UnixNanos,
    /// Number of operations with spans in the range that were evaluated
    pub evaluated_operations: usize,
    /// Number of operations with too little data for a baseline
    pub skipped_operations: usize,
    /// True if there are consumers, but storage could not report their queue waits
    pub waits_unavailable: bool,
    /// True if the call graph could not be analyzed
    pub call_graph_unavailable: bool,
    /// True if callees, queue waits, repeated calls and attribute values were checked in a sample of the spans
    pub is_sampled: bool,
}

/// Finds operations that are worse in `report_range` than their baseline. The range must not end in the future.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn detect_anomalies(
    reader: &AnalysisReader<'_>,
    report_range: TimeRange,
    mut depth: DetectionDepth,
) -> Result<AnomalyReport, QueryError> {
    let minutes = TimeSteps::recent(report_range);
    let stored = BackgroundRead::new(reader, |reader| count_stored_spans(reader, minutes));
    let all_series = read_operations(&stored.alongside(reader), minutes)?;
    let volume = SpanVolume::read(reader, minutes, &all_series, stored.finish()?)?;
    if depth == DetectionDepth::Notification && volume.stored_spans() <= MAX_FULL_NOTIFICATION_SPANS {
        depth = DetectionDepth::Full;
    }
    let sample = if depth == DetectionDepth::Notification {
        volume.sample(MAX_NOTIFICATION_WINDOW_SPANS)
    } else {
        volume.sample(MAX_WINDOW_SPANS).thin(MAX_SAMPLED_SPANS)
    };
    let is_detailed = matches!(depth, DetectionDepth::Full | DetectionDepth::Notification);
    let needs_waits = is_detailed
        && all_series
            .iter()
            .any(|series| series.operation.kind == SpanKind::CONSUMER);
    // These three depend on no other check. Finishing one also advances those above it, so they finish in reverse order.
    let silences = BackgroundRead::new(reader, |reader| check_silence(reader, &all_series, report_range));
    let reader = &silences.alongside(reader);
    let call_graph = BackgroundRead::new(reader, |reader| {
        find_call_graph_anomalies(reader, &volume, MAX_EXAMPLES)
    });
    let reader = &call_graph.alongside(reader);
    let queue_waits = BackgroundRead::new(reader, |reader| {
        if needs_waits {
            read_queue_waits(&reader.restricted(or_rolled_up(sample.filter())), minutes)
        } else {
            Ok(None)
        }
    });
    let reader = &queue_waits.alongside(reader);
    let prefetcher = Prefetcher::new(reader);
    let reader = &reader.with_executor(&prefetcher);
    let sampled_reader = sample.restrict(reader);
    let mut search = AnomalySearch {
        reader,
        prefetcher: &prefetcher,
        report_range,
        sample: &sample,
        sampled_reader: &sampled_reader,
        candidates: Vec::new(),
        service_anomalies: Vec::new(),
        traces_to_load: BTreeSet::new(),
        omitted: 0,
        weights: OperationWeights::read(&sampled_reader, minutes.full_range(), minutes, &SpanFilter::All)?.into(),
    };
    search.prefetch_examples(&all_series);
    let needs_causes = depth != DetectionDepth::Notification || search.has_ongoing_anomaly(&all_series);
    let sampled_series = if is_detailed && needs_causes {
        search.read_sampled_series(&all_series, minutes)?
    } else {
        Vec::new()
    };
    search.check_operations(&all_series, &sampled_series)?;
    let waits = queue_waits.finish()?;
    let waits_unavailable = needs_waits && waits.is_none();
    if let Some(waits) = waits {
        let selection_factor = all_series.len().div_ceil(waits.len().max(1));
        let source = SeriesSource::SampleAndRollups { totals: &all_series };
        search.detect_symptom(&waits, AnomalySymptom::Waiting, selection_factor, source)?;
    }
    search.detect_coincident(&all_series, &PER_SPAN_SYMPTOMS, SeriesSource::AllSpans)?;
    let mut is_sampled = is_detailed && !sample.is_complete();
    if depth == DetectionDepth::Full {
        is_sampled |= pilot_window(&sampled_series, minutes, volume.mean_weight).is_some();
        prefetcher.queue(&sampled_reader, |reader| {
            search.read_call_counts(reader, &sampled_series)
        });
        search.check_subgroups(&sampled_series, volume.mean_weight)?;
    }
    search.check_call_counts(&sampled_series)?;
    let long_steps = TimeSteps::for_long_range(report_range).filter(|_| depth != DetectionDepth::Quick);
    let long_series = long_steps.map(|steps| search.check_long_range(steps)).transpose()?;
    let all_series = long_series.as_ref().unwrap_or(&all_series);
    let call_graph_unavailable = needs_causes && !search.check_call_graph(&call_graph)?;
    let (evaluated_operations, skipped_operations) = count_coverage(all_series, report_range);
    let first = |series: &OperationSeries| series.cells.iter().map(|cell| series.steps.start(cell.step)).min();
    let (findings, omitted) = search.into_findings(depth, &silences)?;
    if omitted > 0 {
        reader.report_limit("only the anomalies with the highest impact are listed: narrow the filter to see others");
    }
    Ok(AnomalyReport {
        findings,
        omitted,
        baseline_start: all_series.iter().filter_map(first).min().unwrap_or(report_range.start),
        evaluated_operations,
        skipped_operations,
        waits_unavailable,
        call_graph_unavailable,
        is_sampled,
    })
}

fn read_operations(reader: &AnalysisReader<'_>, steps: TimeSteps) -> Result<Vec<OperationSeries>, QueryError> {
    let all_series = match read_operation_sketches(reader, steps)? {
        Some(all_series) => all_series,
        None => scan_operations(reader, steps, &SpanFilter::All)?,
    };
    Ok(merge_rare_names(all_series))
}

fn check_silence(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
    report_range: TimeRange,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    let mut silences = find_silence(reader, all_series, report_range)?;
    for silence in &mut silences {
        silence.impact *= harm_per_span(silence.finding.symptom, silence.finding.operation.kind, 0.0);
        silence.affects_requests = true;
    }
    Ok(silences)
}

/// Computes [`AnomalyReport::evaluated_operations`] and [`AnomalyReport::skipped_operations`].
fn count_coverage(all_series: &[OperationSeries], report_range: TimeRange) -> (usize, usize) {
    let is_in_range = |series: &&OperationSeries| {
        series
            .cells
            .iter()
            .any(|c| c.step >= series.steps.index_of(report_range.start))
    };
    let has_baseline = |series: &&OperationSeries| {
        let proportions = series.proportions(|_| 0.0);
        // A change needs at least two steps, so the baseline must come before those.
        let mut with_spans = proportions.iter().enumerate().filter(|(_, step)| step.total > 0.0);
        let earlier = with_spans.nth_back(1).and_then(|(step, _)| proportions.get(..step));
        earlier.is_some_and(is_sufficient_baseline)
    };
    let in_range = all_series.iter().filter(is_in_range);
    let evaluated_operations = in_range.clone().filter(has_baseline).count();
    (evaluated_operations, in_range.count() - evaluated_operations)
}

/// The spans that a time series has counted.
#[derive(Clone, Copy)]
enum SeriesSource<'s> {
    AllSpans,
    Sample,
    /// The sample, and any other spans that rollups have counted. `totals` has the series of all spans
    SampleAndRollups {
        totals: &'s [OperationSeries],
    },
}

/// A check that shares the round trips of the others.
type BackgroundCheck<'a> = BackgroundRead<'a, Vec<AnomalyCandidate>>;

/// State of one anomaly detection run.
struct AnomalySearch<'a> {
    reader: &'a AnalysisReader<'a>,
    /// The executor of both readers
    prefetcher: &'a Prefetcher<'a>,
    report_range: TimeRange,
    sample: &'a SpanSample,
    sampled_reader: &'a AnalysisReader<'a>,
    candidates: Vec<AnomalyCandidate>,
    service_anomalies: Vec<ServiceAnomaly>,
    traces_to_load: BTreeSet<TraceId>,
    /// Number of candidates that were not followed up
    omitted: usize,
    /// The weights in the time range of the last scan
    weights: Rc<OperationWeights>,
}

impl AnomalySearch<'_> {
    /// Queues the searches for examples of whole operations. Their checks run later, because they skip the anomalies that
    /// more specific checks have found.
    fn prefetch_examples(&self, all_series: &[OperationSeries]) {
        self.prefetcher.queue(self.reader, |reader| {
            let detector = confirming_detector(all_series, 1, self.report_range, &self.weights);
            let mut found = detect_new(&detector, all_series, &PER_SPAN_SYMPTOMS, &[])?;
            if let Some(since) = strongest_onset(&found) {
                let detector = coincident_detector(all_series, since, self.report_range, &self.weights);
                let coincident = detect_new(&detector, all_series, &PER_SPAN_SYMPTOMS, &found)?;
                found.extend(coincident);
            }
            found.sort_by(|a, b| b.impact.total_cmp(&a.impact));
            found.truncate(MAX_CANDIDATES_PER_CHECK);
            read_each(reader, &found, search_examples)
        });
    }

    /// True if a whole operation is worse than its baseline. Reads no spans.
    fn has_ongoing_anomaly(&self, all_series: &[OperationSeries]) -> bool {
        let detector = confirming_detector(all_series, 1, self.report_range, &self.weights);
        let mut found = all_series
            .iter()
            .flat_map(|series| PER_SPAN_SYMPTOMS.map(|symptom| detector.detect(series, symptom)))
            .flatten();
        found.any(|candidate| !candidate.change.has_ended && !is_minor(&candidate.finding))
    }

    /// Returns the series of the operations in the sample, with which series of parts of them can be compared.
    fn read_sampled_series(
        &self,
        all_series: &[OperationSeries],
        steps: TimeSteps,
    ) -> Result<Vec<OperationSeries>, QueryError> {
        if self.sample.is_complete() {
            return Ok(all_series.to_vec());
        }
        scan_operations(self.sampled_reader, steps, &SpanFilter::All).map(merge_rare_names)
    }

    /// Checks durations and failures. The calls to each callee in `sampled_series` come first, because they are more
    /// specific.
    fn check_operations(
        &mut self,
        all_series: &[OperationSeries],
        sampled_series: &[OperationSeries],
    ) -> Result<(), QueryError> {
        let by_callee = scan_callees(self.sampled_reader, sampled_series)?;
        let selection_factor = all_series.len().div_ceil(by_callee.len().max(1));
        self.detect_confirmed(&by_callee, &PER_SPAN_SYMPTOMS, selection_factor, SeriesSource::Sample)?;
        let known_count = self.candidates.len();
        self.detect_confirmed(all_series, &PER_SPAN_SYMPTOMS, 1, SeriesSource::AllSpans)?;
        // If no callee has become slower, there are merely more calls to one that was always slow. That only follows if
        // the sample is large enough to show the slowdown.
        let weights = self.weights.clone();
        let detector = confirming_detector(all_series, 1, self.report_range, &weights);
        let is_mix_of_callees = |candidate: &mut AnomalyCandidate| {
            let finding = &candidate.finding;
            let is_same = |series: &&OperationSeries| series.operation == finding.operation;
            let is_slower = |series| detector.detect(series, AnomalySymptom::Slower).is_some();
            finding.symptom == AnomalySymptom::Slower
                && by_callee.iter().any(|series| is_same(&series))
                && sampled_series.iter().find(is_same).is_some_and(is_slower)
        };
        self.candidates
            .extract_if(known_count.., is_mix_of_callees)
            .for_each(drop);
        Ok(())
    }

    /// Checks durations and failures in longer steps, and returns their series.
    fn check_long_range(&mut self, steps: TimeSteps) -> Result<Vec<OperationSeries>, QueryError> {
        let all_series = read_operations(self.reader, steps)?;
        self.weights = OperationWeights::read(self.reader, steps.full_range(), steps, &SpanFilter::All)?.into();
        self.detect_confirmed(&all_series, &PER_SPAN_SYMPTOMS, 1, SeriesSource::AllSpans)?;
        Ok(all_series)
    }

    /// Checks the call graph. Returns false if reading its traces exceeds a limit.
    fn check_call_graph(&mut self, call_graph: &BackgroundCheck<'_>) -> Result<bool, QueryError> {
        let found = call_graph.finish();
        let Some(mut found) = self.reader.optional_check("calls between services", found)? else {
            return Ok(false);
        };
        found.retain(|candidate| candidate.during.end >= self.report_range.start);
        let in_scope = read_each(self.reader, &found, matches_filter)?;
        for (candidate, is_in_scope) in found.into_iter().zip(in_scope) {
            let examples = candidate.examples.iter().take(TRACES_PER_SERVICE);
            self.traces_to_load.extend(examples.map(|example| example.trace));
            self.service_anomalies.push(ServiceAnomaly { candidate, is_in_scope });
        }
        Ok(true)
    }

    fn detect_symptom(
        &mut self,
        all_series: &[OperationSeries],
        symptom: AnomalySymptom,
        selection_factor: usize,
        source: SeriesSource<'_>,
    ) -> Result<(), QueryError> {
        self.detect_confirmed(all_series, &[symptom], selection_factor, source)?;
        self.detect_coincident(all_series, &[symptom], source)
    }

    /// Detects changes that began together with a confirmed anomaly. Less evidence is required, because the onset is
    /// given and such a change never raises an alarm on its own.
    fn detect_coincident(
        &mut self,
        all_series: &[OperationSeries],
        symptoms: &[AnomalySymptom],
        source: SeriesSource<'_>,
    ) -> Result<(), QueryError> {
        let Some(since) = strongest_onset(&self.candidates) else {
            return Ok(());
        };
        let weights = self.weights.clone();
        let detector = coincident_detector(all_series, since, self.report_range, &weights);
        self.run_detector(detector, all_series, symptoms, source)
    }

    /// See [`confirming_detector`].
    fn detect_confirmed(
        &mut self,
        all_series: &[OperationSeries],
        symptoms: &[AnomalySymptom],
        selection_factor: usize,
        source: SeriesSource<'_>,
    ) -> Result<(), QueryError> {
        let weights = self.weights.clone();
        let detector = confirming_detector(all_series, selection_factor, self.report_range, &weights);
        self.run_detector(detector, all_series, symptoms, source)
    }

    fn run_detector(
        &mut self,
        detector: AnomalyDetector<'_>,
        all_series: &[OperationSeries],
        symptoms: &[AnomalySymptom],
        source: SeriesSource<'_>,
    ) -> Result<(), QueryError> {
        let mut found = detect_new(&detector, all_series, symptoms, &self.candidates)?;
        for candidate in &mut found {
            self.extrapolate(candidate, all_series, source);
        }
        found.sort_by(|a, b| b.impact.total_cmp(&a.impact));
        if detector.fixed_onset.is_none() {
            self.omitted += found.len().saturating_sub(MAX_CANDIDATES_PER_CHECK);
        }
        found.truncate(MAX_CANDIDATES_PER_CHECK);
        // An anomaly of one name also shows in all names together, which then counts as the duplicate.
        found.sort_by_key(|candidate| candidate.finding.operation.name.is_none());
        let examples = read_each(self.reader, &found, search_examples)?;
        for (mut candidate, examples) in found.into_iter().zip(examples) {
            if is_new(&candidate, &self.candidates) && self.add_examples(&mut candidate, examples) {
                self.candidates.push(candidate);
            }
        }
        Ok(())
    }

    /// Scales the counts of a candidate that was found in `all_series` up to all spans.
    fn extrapolate(&self, candidate: &mut AnomalyCandidate, all_series: &[OperationSeries], source: SeriesSource<'_>) {
        let totals = match source {
            _ if self.sample.is_complete() => return,
            SeriesSource::AllSpans => return,
            SeriesSource::Sample => &[],
            SeriesSource::SampleAndRollups { totals } => totals,
        };
        let is_same = |series: &&OperationSeries| series.operation == candidate.finding.operation;
        match (all_series.iter().find(is_same), totals.iter().find(is_same)) {
            (Some(counted), Some(all)) => self.sample.extrapolate_to(candidate, counted, all),
            _ => self.sample.extrapolate(candidate),
        }
    }

    /// Adds example spans to a candidate. Returns false if the affected spans turn out to come from too few traces.
    fn add_examples(&mut self, candidate: &mut AnomalyCandidate, found: Vec<TraceSearchHit>) -> bool {
        let are_few = candidate.affected_filter().is_some() && found.len() < TRACES_PER_CANDIDATE;
        if are_few && candidate.change.evidence_for_events(found.len() as f64) < candidate.required_evidence {
            return false;
        }
        let small = found.iter().filter(|found| found.span_count <= MAX_SPANS_PER_TRACE);
        self.traces_to_load
            .extend(small.take(TRACES_PER_CANDIDATE).map(|found| found.example.trace));
        candidate.examples = found.into_iter().map(|found| found.example).collect();
        true
    }

    fn check_subgroups(&mut self, sampled_series: &[OperationSeries], mean_weight: f64) -> Result<(), QueryError> {
        let (subgroups, tested_values) =
            read_subgroup_series(self.sampled_reader, sampled_series, &self.candidates, mean_weight)?;
        self.detect_confirmed(&subgroups, &PER_SPAN_SYMPTOMS, tested_values, SeriesSource::Sample)
    }

    fn read_call_counts(
        &self,
        reader: &AnalysisReader<'_>,
        all_series: &[OperationSeries],
    ) -> Result<Vec<CallsByParent>, QueryError> {
        let growing = select_growing_operations(all_series, &self.candidates, strongest_onset(&self.candidates));
        read_each(reader, &growing, |reader, series| CallsByParent::read(reader, series))
    }

    fn check_call_counts(&mut self, all_series: &[OperationSeries]) -> Result<(), QueryError> {
        for callers in self.read_call_counts(self.sampled_reader, all_series)? {
            let known_count = self.candidates.len();
            self.detect_symptom(
                std::slice::from_ref(&callers.series),
                AnomalySymptom::Repeated,
                all_series.len(),
                SeriesSource::Sample,
            )?;
            for candidate in self.candidates.iter_mut().skip(known_count) {
                callers.complete_candidate(candidate, MAX_EXAMPLES);
                self.traces_to_load
                    .extend(candidate.examples.iter().take(3).map(|example| example.trace));
            }
        }
        Ok(())
    }

    /// Returns the incidents to report, and the number of omitted ones.
    fn into_findings(
        mut self,
        depth: DetectionDepth,
        silences: &BackgroundCheck<'_>,
    ) -> Result<(Vec<AnomalyFinding>, usize), QueryError> {
        discard_minor_slowdowns(&mut self.candidates, &mut self.service_anomalies);
        let unfiltered = self.reader.unfiltered();
        let anomaly_count = self.candidates.len() + self.service_anomalies.len();
        let environment = unfiltered.restricted(environment_conditions(&self.reader.filter));
        let report_range = self.report_range;
        let places = BackgroundRead::new(&environment, |reader| match anomaly_count {
            0 | 1 => Ok(PlaceSample::default()),
            _ => PlaceSample::read(reader, report_range),
        });
        let spans = if anomaly_count == 0 {
            Vec::new()
        } else {
            let ids = self.traces_to_load.iter().copied();
            places.alongside(&unfiltered).whole_traces(ids, MAX_LOADED_SPANS)?
        };
        let traces = ExampleTraces::new(&spans);
        let mut causes = find_root_causes(std::mem::take(&mut self.candidates), &traces)?;
        resolve_suspected_peers(&unfiltered, &mut causes)?;
        causes.extend(silences.finish()?);
        let mut service_anomalies = std::mem::take(&mut self.service_anomalies);
        for anomaly in &mut service_anomalies {
            add_host(&mut anomaly.candidate, &traces);
        }
        let mut causes = group_into_incidents(causes, service_anomalies, &traces, &places.finish()?)?;
        let omitted = self.omitted + causes.len().saturating_sub(MAX_REPORTED_FINDINGS);
        let measurer = IncidentMeasurer {
            reader: self.reader,
            sample: self.sample,
        };
        causes.truncate(MAX_REPORTED_FINDINGS);
        self.prefetcher.queue(self.reader, |reader| {
            let sample = self.sample;
            IncidentMeasurer { reader, sample }.measure_all(&causes)
        });
        for (rank, cause) in causes.iter_mut().enumerate() {
            if let Some(fields) = compared_fields(rank, depth) {
                measurer.correlate(cause, fields)?;
            }
        }
        let mut findings = Vec::new();
        for mut cause in measurer.measure_all(&causes)? {
            cause.finding.summary = summarize(&cause);
            if let Some(shared) = &cause.shared {
                cause.finding.summary = shared.introduce(&cause.finding.summary);
                cause.finding.suspect = shared.place().unwrap_or(&cause.finding.suspect).clone();
            }
            cause.finding.evidence.truncate(MAX_EVIDENCE);
            cause.finding.impacted_callers.truncate(MAX_IMPACTED_CALLERS);
            findings.push(cause.finding);
        }
        Ok((findings, omitted))
    }
}

/// True if any span of a candidate matches the reader's filter.
fn matches_filter(reader: &AnalysisReader<'_>, candidate: &AnomalyCandidate) -> Result<bool, QueryError> {
    if reader.filter == SpanFilter::All {
        return Ok(true);
    }
    let population = candidate.population.clone();
    let groups = reader.aggregate(candidate.during, population, Vec::new(), vec![count(None)])?;
    Ok(group_number(&groups, 0, 0) > 0.0)
}

/// Returns the newest traces with an affected span, if a filter can select those.
fn search_examples(
    reader: &AnalysisReader<'_>,
    candidate: &AnomalyCandidate,
) -> Result<Vec<TraceSearchHit>, QueryError> {
    let (affected, limit) = match (candidate.affected_filter(), candidate.finding.symptom) {
        (Some(affected), _) => (affected, TRACES_PER_CANDIDATE),
        (None, AnomalySymptom::Waiting) => (late_consumer_filter(candidate), MAX_EXAMPLES),
        (None, _) => return Ok(Vec::new()),
    };
    let filter = candidate.population.clone().and(affected);
    reader.search(candidate.during, filter, TraceOrder::Newest, limit)
}

/// Returns the fields in which correlated values are searched for the incident at this rank.
fn compared_fields(rank: usize, depth: DetectionDepth) -> Option<ComparedFields> {
    match depth {
        _ if rank >= MAX_CORRELATED_FINDINGS => None,
        DetectionDepth::Quick | DetectionDepth::Operations => None,
        DetectionDepth::Notification => Some(ComparedFields::Version),
        DetectionDepth::Full if rank < MAX_TRACE_CORRELATED_FINDINGS => Some(ComparedFields::WholeTraces),
        DetectionDepth::Full => Some(ComparedFields::All),
    }
}
