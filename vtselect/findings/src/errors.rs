//! Error grouping: groups failed spans by operation, exception and message, finds a real example of each group, and
//! detects which groups are new.

use super::SpanOperation;
use super::change_point::Proportion;
use super::failures::{FailureGrouping, FailureKey};
use super::first_seen::FirstSeenQuery;
use super::reader::{AnalysisReader, ExampleSpan, count, failed, group_by, group_number, id_filter, strings_filter};
use super::time_steps::{NANOS_PER_MINUTE, TimeSteps, preceding_range};
use super::weights::OperationWeights;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::derived::Outcome;
use common_plan::query::{Column, SpanField, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const MAX_REPORTED_GROUPS: usize = 100;
/// A group is only new if it did not occur for at least this long before the range.
const MIN_ABSENCE_NANOS: u64 = 60 * NANOS_PER_MINUTE;
/// It must have more stored spans than this.
const MIN_NEW_SPANS: f64 = 2.0;
/// It must also occur often enough now that this many earlier occurrences would have been expected.
const MIN_EXPECTED_OCCURRENCES: f64 = 7.0;
/// Number of recent traces with failures whose root spans are checked.
const MAX_CHECKED_TRACES: usize = 200;

/// Summary of the failed spans in a time range.
#[derive(Clone, PartialEq, Debug)]
pub struct ErrorSummary {
    /// New groups first, then those with an exception, then the most frequent
    pub groups: Vec<ErrorGroup>,
    /// Total number of groups and of failed spans, including those not reported
    pub total_groups: usize,
    pub spans: u64,
    /// Among recent traces with a failure and a root span, the proportion whose root span neither failed nor was refused
    pub succeeded: Proportion,
}

/// Failures that are identical except for numbers in the message. If there are too many such groups, they may also
/// differ in the span name or the message.
#[derive(Clone, PartialEq, Debug)]
pub struct ErrorGroup {
    pub operation: SpanOperation,
    /// The exception type in the span's first event
    pub exception: String,
    /// The derived error of the latest failure, without the exception type
    pub message: String,
    /// The derived error of the failures, with `<N>` for its numbers. Empty if the groups do not differ by it
    pub pattern: String,
    /// True if other failures in the group have a different message
    pub message_varies: bool,
    pub spans: u64,
    pub first: UnixNanos,
    pub last: UnixNanos,
    /// True if the error first occurred at `first`, although the operation had spans before
    pub is_new: bool,
    /// Number of spans per time step, starting with the step that contains the start of the range
    pub steps: Vec<u64>,
    /// The latest failure
    pub example: Option<ExampleSpan>,
}

/// Parameters of an error summary.
pub struct ErrorSummaryQuery {
    pub range: TimeRange,
    /// Step length in nanoseconds. Steps start at multiples of it
    pub step: u64,
}

type ErrorGroupMap = BTreeMap<FailureKey, ErrorGroup>;

/// Groups the failed spans in the query's range.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn summarize_errors(reader: &AnalysisReader<'_>, query: &ErrorSummaryQuery) -> Result<ErrorSummary, QueryError> {
    let [finest, coarser @ ..] = FailureGrouping::ALL;
    let mut outcome = query.summarize(reader, finest);
    for grouping in coarser {
        if matches!(outcome, Err(QueryError::OverBudget { .. })) {
            reader.report_limit(
                "the kinds of errors exceed --search.maxMemoryPerQuery, so fewer details tell them apart",
            );
            outcome = query.summarize(reader, grouping);
        }
    }
    outcome
}

impl ErrorSummaryQuery {
    fn summarize(&self, reader: &AnalysisReader<'_>, grouping: FailureGrouping) -> Result<ErrorSummary, QueryError> {
        let memory = reader.context.scoped();
        let mut error_groups = self.group_failures(reader, grouping, &memory)?;
        if !error_groups.is_empty() {
            self.mark_new(reader, grouping, &mut error_groups)?;
        }
        let mut error_groups = Vec::from_iter(error_groups);
        error_groups.sort_by_key(|(_, group)| (!group.is_new, Reverse(group.spans), group.exception.is_empty()));
        let total_groups = error_groups.len();
        let spans = error_groups.iter().map(|(_, group)| group.spans).sum();
        if total_groups > MAX_REPORTED_GROUPS {
            reader.report_limit(&format!(
                "at most {MAX_REPORTED_GROUPS} of {total_groups} kinds of errors are listed"
            ));
        }
        error_groups.truncate(MAX_REPORTED_GROUPS);
        // One failure also fails the spans around it, but usually only its origin has an exception.
        error_groups.sort_by_key(|(_, group)| (!group.is_new, group.exception.is_empty()));
        find_examples(reader, self.range, grouping, &mut error_groups)?;
        Ok(ErrorSummary {
            groups: error_groups.into_iter().map(|(_, group)| group).collect(),
            total_groups,
            spans,
            succeeded: root_success_rate(reader, self.range)?,
        })
    }

    fn group_failures(
        &self,
        reader: &AnalysisReader<'_>,
        grouping: FailureGrouping,
        memory: &QueryContext,
    ) -> Result<ErrorGroupMap, QueryError> {
        let steps = TimeSteps::new(self.range, self.step);
        // With each group, the hash of one of its errors.
        let mut groups: BTreeMap<FailureKey, (ErrorGroup, i64)> = BTreeMap::new();
        for count in grouping.count(reader, self.range, steps)? {
            maybe_yield()?;
            if !groups.contains_key(&count.key) {
                let bytes =
                    2 * size_of::<ErrorGroup>() + 3 * count.key.pattern.len() + steps.count() * size_of::<u64>();
                memory.reserve(bytes, "grouping errors")?;
            }
            let (group, hash) = groups.entry(count.key).or_insert_with_key(|key| {
                let group = ErrorGroup {
                    operation: key.operation.clone(),
                    exception: key.exception.clone(),
                    // Until an example is found.
                    message: without_exception(&key.pattern, &key.exception).to_owned(),
                    pattern: key.pattern.clone(),
                    message_varies: false,
                    spans: 0,
                    first: count.starts.start,
                    last: count.starts.end,
                    is_new: false,
                    steps: vec![0; steps.count()],
                    example: None,
                };
                (group, count.error_hashes[0])
            });
            group.spans += count.spans;
            group.message_varies |= count.error_hashes != [*hash; 2];
            group.first = group.first.min(count.starts.start);
            group.last = group.last.max(count.starts.end);
            if let Some(step) = group.steps.get_mut(count.step) {
                *step += count.spans;
            }
        }
        Ok(groups.into_iter().map(|(key, (group, _))| (key, group)).collect())
    }

    fn mark_new(
        &self,
        reader: &AnalysisReader<'_>,
        grouping: FailureGrouping,
        error_groups: &mut ErrorGroupMap,
    ) -> Result<(), QueryError> {
        let earlier = preceding_range(self.range, MIN_ABSENCE_NANOS);
        let mut known = BTreeSet::new();
        for count in grouping.count(reader, earlier, TimeSteps::new(earlier, earlier.end.0))? {
            maybe_yield()?;
            known.extend(Some(count.key).filter(|key| error_groups.contains_key(key)));
        }
        let mut candidates: Vec<&mut ErrorGroup> = error_groups
            .iter_mut()
            .filter(|(key, error_group)| !known.contains(key) && error_group.spans as f64 > MIN_NEW_SPANS)
            .map(|(_, error_group)| error_group)
            .collect();
        if candidates.is_empty() {
            return Ok(());
        }
        let mut by = SpanOperation::group_keys();
        by.pop_if(|_| candidates.iter().all(|group| group.operation.name.is_none()));
        let query = FirstSeenQuery {
            by,
            read_key: |mut key| SpanOperation::from_group_key(&mut key),
        };
        let operations = candidates.iter().map(|group| group.operation.clone()).collect();
        // Other services may have ids in their names.
        let services = candidates.iter().map(|group| group.operation.service.clone());
        let of_services = reader.restricted(strings_filter(Column::service(), services));
        let first_starts =
            query.first_starts(&of_services, TimeRange::new(earlier.start, self.range.end), &operations)?;
        let whole_range = TimeSteps::new(self.range, self.range.end.0);
        let weights = OperationWeights::read(reader, self.range, whole_range, &failed())?;
        for error_group in &mut candidates {
            let first_start = first_starts.get(&error_group.operation).unwrap_or(&error_group.first);
            let nanos_before_error = error_group.first.0.saturating_sub(first_start.0) as f64;
            let nanos_since_error = self
                .range
                .end
                .0
                .saturating_sub(error_group.first.0)
                .max(NANOS_PER_MINUTE) as f64;
            let [weight, _] = weights.means(&error_group.operation, TimeRange::ALL);
            let stored_spans = error_group.spans as f64 / weight;
            error_group.is_new = stored_spans > MIN_NEW_SPANS
                && (stored_spans - 1.0) * (1.0 + nanos_before_error / nanos_since_error).ln()
                    >= MIN_EXPECTED_OCCURRENCES;
        }
        Ok(())
    }
}

/// Removes the exception type from the start of an error, because a group reports it separately.
fn without_exception<'e>(error: &'e str, exception: &str) -> &'e str {
    match error.strip_prefix(exception) {
        Some("") => "",
        Some(rest) => rest.strip_prefix(": ").unwrap_or(error),
        None => error,
    }
}

/// Sets the example and the message of each group from its latest failure.
fn find_examples(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    grouping: FailureGrouping,
    error_groups: &mut [(FailureKey, ErrorGroup)],
) -> Result<(), QueryError> {
    let latest = |(_, group): &(FailureKey, ErrorGroup)| {
        SpanFilter::between(SpanField::Start, group.last.0, group.last.0).and(group.operation.filter())
    };
    let filter = SpanFilter::any(error_groups.iter().map(latest).collect());
    let failures = grouping.read(reader, range, &filter, 100 * MAX_REPORTED_GROUPS)?;
    for (key, group) in error_groups {
        let mut matching = failures.iter().filter(|failure| failure.span.start == group.last);
        if let Some(failure) = matching.find(|failure| failure.key == *key) {
            group.message = without_exception(&failure.error, &group.exception).to_owned();
            group.example = Some(failure.span);
        }
    }
    Ok(())
}

fn root_success_rate(reader: &AnalysisReader<'_>, range: TimeRange) -> Result<Proportion, QueryError> {
    let newest = reader.newest_traces(range, failed(), MAX_CHECKED_TRACES)?;
    let traces = id_filter(SpanField::TraceId, newest);
    let roots = traces.and(SpanFilter::without_parent());
    let functions = vec![count(Some(Outcome::Ok.filter())), count(None)];
    // Group by trace, so that each trace counts once regardless of its weight.
    let by = vec![group_by(Column::Field(SpanField::TraceId))];
    let groups = reader.unfiltered().aggregate(TimeRange::ALL, roots, by, functions)?;
    let total = |function| (0..groups.len()).fold(0.0, |sum, group| sum + group_number(&groups, function, group));
    let [hits, all] = [0, 1].map(total);
    Ok(Proportion { hits, total: all })
}
