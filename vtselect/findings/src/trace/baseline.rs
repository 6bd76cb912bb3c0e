//! Baselines from the hour before a trace: how long operations take, how often they repeat a call, and how long their
//! messages wait.

use super::analysis::AnalyzedTrace;
use super::causes::{self, TraceBaseline, TraceCause};
use super::outline::clamp_nanos;
use super::queue_waits::{self, QueueWait};
use super::read::{TraceReader, operation_filter, similar_spans_filter};
use crate::reader::{count, id_filter, median_duration, starts_in, strings_filter};
use crate::statistics::upper_median;
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::derived::{self, DerivedField};
use common_plan::query::states::State;
use common_plan::query::{AggregateGroups, Column, GroupKeyValue, RowOrder, SpanField, SpanFilter};
use futures::future::try_join_all;
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);
/// Minimum number of calls for a baseline.
const MIN_BASELINE_CALLS: usize = 20;
/// Maximum number of operations that get a baseline. Those with the longest calls on the critical path are chosen.
const MAX_OPERATIONS: usize = 200;
/// Maximum number of span names whose baseline is split by derived operation. Those with the longest calls are chosen.
const MAX_SPLIT_NAMES: usize = 30;
/// Operations are derived row by row, so only for about this many calls per span name. That still gives a baseline to
/// an operation with 1 % of the calls.
const MAX_DERIVED_CALLS: u64 = 4_000;
/// More calls are sampled from the start of this many intervals of the hour.
const DERIVED_SAMPLE_INTERVALS: u32 = 12;
/// Maximum number of consumers that get a baseline wait. Those with the longest waits are chosen.
const MAX_CONSUMERS: usize = 3;
/// A sample is drawn from this many intervals of the hour, so that it does not consist only of the last minutes, which
/// may be the incident.
const SAMPLE_INTERVALS: u32 = 4;
/// Number of parents per interval whose calls are counted. It is large enough to contain the rarer kinds of request.
const SAMPLED_PARENTS_PER_INTERVAL: usize = 100;
/// A number of calls is common if one in this many parents reaches it.
const COMMON_CALL_COUNT_DIVISOR: usize = 25;

const NAME: Column = Column::Field(SpanField::Name);

/// A trace evaluated against the baseline of the preceding hour.
#[derive(Debug)]
pub struct TraceDiagnosis {
    pub trace: Arc<AnalyzedTrace>,
    /// At most three, the most severe first
    pub causes: Vec<TraceCause>,
    /// Queue waits found through parents and through links, longest first
    pub waits: Vec<QueueWait>,
    /// Median duration by [`super::TraceOutline::operation_key`], for operations on the critical path with enough calls
    pub medians: HashMap<(u32, u32), i64>,
}

/// How a call's duration ranks among the calls of its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationRank {
    pub calls: u64,
    /// Number of those calls that were faster, and that were slower
    pub faster: u64,
    pub slower: u64,
    /// In nanoseconds
    pub median: i64,
}

/// Returns the hour before `origin`. It excludes `origin`, and thus the trace itself.
pub(super) fn hour_before(origin: UnixNanos) -> TimeRange {
    TimeRange::new(
        origin.saturating_sub(HOUR),
        origin.saturating_sub(Duration::from_nanos(1)),
    )
}

impl TraceReader<'_> {
    /// Determines which spans are to blame, using the hour before the trace as the baseline.
    pub async fn diagnose(self, trace: AnalyzedTrace) -> Result<TraceDiagnosis, QueryError> {
        let origin = trace.outline.origin;
        self.diagnose_with_baseline_before(Arc::new(trace), origin).await
    }

    /// Like `diagnose`, with the hour before another time as the baseline. Otherwise an incident that has lasted half
    /// an hour would itself be the baseline.
    pub async fn diagnose_with_baseline_before(
        self,
        trace: Arc<AnalyzedTrace>,
        before: UnixNanos,
    ) -> Result<TraceDiagnosis, QueryError> {
        let shared = trace.clone();
        let select_targets = move |_: &_| Ok::<_, QueryError>((longest_calls(&shared), causes::find_loops(&shared)));
        let (operations, loops) = self.session.run_on_pool(select_targets).await?;
        let calls = try_join_all(
            loops
                .iter()
                .map(|group_index| self.baseline_call_count(&trace, *group_index, before)),
        );
        let (durations, calls, waits) = futures::try_join!(
            self.median_durations(&trace, &operations, before),
            calls,
            self.waits_with_baseline(&trace, before)
        )?;
        let calls = loops.into_iter().zip(calls);
        let calls = calls
            .filter_map(|(group_index, baseline)| Some((group_index, baseline?)))
            .collect();
        let baseline = TraceBaseline { durations, calls };
        let build_diagnosis = move |_: &_| {
            Ok(TraceDiagnosis {
                causes: causes::find_causes(&trace, &waits, &baseline),
                trace,
                waits,
                medians: baseline.durations,
            })
        };
        self.session.run_on_pool(build_diagnosis).await
    }

    /// Ranks a call that took `duration` among the calls in the hour before `origin`. `None` if there are too few of
    /// them. With a derived `operation`, only the calls of that operation count.
    pub async fn duration_rank(
        self,
        (service, name): (&Arc<str>, &Arc<str>),
        operation: Option<&str>,
        duration: u64,
        origin: UnixNanos,
    ) -> Result<Option<DurationRank>, QueryError> {
        let by_name = self
            .rank_among(operation_filter(service, name), duration, origin)
            .await?;
        let (Some(rank), Some(operation)) = (by_name, operation.filter(|operation| *operation != &**name)) else {
            return Ok(by_name);
        };
        let filter = sampled_calls_filter((service, name), rank.calls, origin)
            .and(SpanFilter::text_equals(DerivedField::Operation.column(), operation));
        match self.rank_among(filter, duration, origin).await {
            Err(QueryError::OverBucketLimit(_)) => Ok(by_name),
            result => result,
        }
    }

    async fn rank_among(
        self,
        filter: SpanFilter,
        duration: u64,
        origin: UnixNanos,
    ) -> Result<Option<DurationRank>, QueryError> {
        let duration_between = |min: i128, max: i128| Some(SpanFilter::between(SpanField::Duration, min, max));
        let faster = duration_between(i64::MIN.into(), i128::from(duration) - 1);
        let slower = duration_between(i128::from(duration) + 1, i128::from(u64::MAX) + 1);
        let functions = vec![count(None), median_duration(), count(faster), count(slower)];
        let groups = self.groups(hour_before(origin), filter, Vec::new(), functions).await?;
        let rank = |group| {
            let number = |function| function_result(&groups, group, function).unwrap_or_default();
            Some(DurationRank {
                median: reliable_median(&groups, group)?,
                calls: number(0),
                faster: number(2),
                slower: number(3),
            })
        };
        Ok((0..groups.len()).find_map(rank))
    }

    async fn median_durations(
        self,
        trace: &AnalyzedTrace,
        calls: &[usize],
        before: UnixNanos,
    ) -> Result<HashMap<(u32, u32), i64>, QueryError> {
        let outline = &trace.outline;
        let services = strings_filter(
            Column::service(),
            calls.iter().map(|span| outline.service(*span).clone()),
        );
        let filter = services.and(strings_filter(
            NAME,
            calls.iter().map(|span| outline.name(*span).clone()),
        ));
        let by = vec![Column::service(), NAME];
        let functions = vec![count(None), median_duration()];
        let groups = self.groups(hour_before(before), filter, by, functions).await?;
        let by_name = groups_by_key(&groups);
        let mut medians = HashMap::new();
        let mut split_names = Vec::new();
        let mut samples = Vec::new();
        for &span in calls {
            let names = (outline.service(span), outline.name(span));
            let Some(&group) = by_name.get(&(&**names.0, &**names.1)) else {
                continue;
            };
            if outline.specific_operation(span).is_none() {
                medians.extend(reliable_median(&groups, group).map(|median| (outline.operation_key(span), median)));
            } else if split_names.len() < MAX_SPLIT_NAMES && !split_names.contains(&names) {
                let call_count = function_result(&groups, group, 0).unwrap_or_default();
                samples.push(sampled_calls_filter(names, call_count, before));
                split_names.push(names);
            }
        }
        if samples.is_empty() {
            return Ok(medians);
        }
        let by = vec![Column::service(), DerivedField::Operation.column()];
        let functions = vec![count(None), median_duration()];
        let filter = SpanFilter::any(samples);
        let operations = self.groups(hour_before(before), filter, by, functions).await?;
        let by_operation = groups_by_key(&operations);
        let median = |span: &usize| {
            let key = (&**outline.service(*span), &**outline.specific_operation(*span)?);
            let median = reliable_median(&operations, *by_operation.get(&key)?)?;
            Some((outline.operation_key(*span), median))
        };
        medians.extend(calls.iter().filter_map(median));
        Ok(medians)
    }

    /// Returns the usual number of such calls that the parent operation of a call group makes in the baseline.
    async fn baseline_call_count(
        self,
        trace: &AnalyzedTrace,
        group_index: usize,
        before: UnixNanos,
    ) -> Result<Option<u64>, QueryError> {
        let outline = &trace.outline;
        let call_group = &trace.call_groups[group_index];
        let Some(parent) = outline.spans[call_group.members[0]].parent.index() else {
            return Ok(None);
        };
        let filter = similar_spans_filter(outline, parent);
        let mut parents = self.sample(filter, SAMPLED_PARENTS_PER_INTERVAL, before).await?;
        if parents.len() < MIN_BASELINE_CALLS {
            return Ok(None);
        }
        // The parents of all routes may share a name. For a rare route, they are still better than no baseline.
        if let Some(operation) = outline.specific_operation(parent) {
            let is_same = |span: &Span| derived::operation(span).as_str() == &**operation;
            if parents.iter().filter(|span| is_same(span)).count() >= MIN_BASELINE_CALLS {
                parents.retain(is_same);
            }
        }
        let filter = id_filter(SpanField::TraceId, parents.iter().map(|span| span.trace_id)).and(id_filter(
            SpanField::ParentSpanId,
            parents.iter().map(|span| span.span_id),
        ));
        let ids = [SpanField::TraceId, SpanField::ParentSpanId].map(Column::Field);
        let operation = if call_group.operation.is_some() {
            DerivedField::Operation.column()
        } else {
            NAME
        };
        let by = ids.into_iter().chain([Column::service(), operation]).collect();
        let groups = self.groups(TimeRange::ALL, filter, by, vec![count(None)]).await?;
        let mut calls: HashMap<_, u64> = parents.iter().map(|span| ((span.trace_id, span.span_id), 0)).collect();
        for group in 0..groups.len() {
            if let [
                GroupKeyValue::TraceId(trace),
                GroupKeyValue::SpanId(parent),
                service,
                name,
            ] = groups.key(group).collect::<Vec<_>>()[..]
                && call_group.matches(key_str(service), key_str(name))
                && let Some(calls) = calls.get_mut(&(trace, parent))
            {
                *calls += function_result(&groups, group, 0).unwrap_or_default();
            }
        }
        parents.sort_by_key(|span| span.start);
        let counts: Vec<u64> = parents
            .iter()
            .map(|span| calls[&(span.trace_id, span.span_id)])
            .collect();
        Ok(usual_call_count(counts, call_group.members.len() as u64))
    }

    /// Returns all queue waits of a trace. The longest ones get a baseline.
    async fn waits_with_baseline(self, trace: &AnalyzedTrace, before: UnixNanos) -> Result<Vec<QueueWait>, QueryError> {
        let linked = self.waits_by_links(&trace.outline).await?;
        let mut waits = queue_waits::longest_waits(trace.waits.iter().cloned().chain(linked).collect());
        let mut consumers = Vec::new();
        for wait in &waits {
            if consumers.len() < MAX_CONSUMERS && !consumers.contains(&wait.consumer) {
                consumers.push(wait.consumer.clone());
            }
        }
        for consumer in consumers {
            let filter = operation_filter(&consumer.0, &consumer.1);
            let consumers = self.sample(filter, MIN_BASELINE_CALLS, before).await?;
            let messages = self.consumed_messages(&consumers).await?;
            let waited: Vec<i64> = messages.iter().flatten().map(|message| message.waited).collect();
            let baseline = Some(waited)
                .filter(|waited| waited.len() >= MIN_BASELINE_CALLS)
                .and_then(|waited| upper_median(waited, Ord::cmp));
            for wait in waits.iter_mut().filter(|wait| wait.consumer == consumer) {
                wait.baseline = baseline;
            }
        }
        Ok(waits)
    }

    /// Returns the first `limit` spans of each interval of the hour before `origin`.
    async fn sample(self, filter: SpanFilter, limit: usize, origin: UnixNanos) -> Result<Vec<Span>, QueryError> {
        let order = RowOrder::ByNumber {
            column: Column::Field(SpanField::Start),
            descending: false,
        };
        let intervals = (0..SAMPLE_INTERVALS).map(|interval| {
            let end = origin.saturating_sub(HOUR / SAMPLE_INTERVALS * interval);
            let range = TimeRange::new(end.saturating_sub(HOUR / SAMPLE_INTERVALS), hour_before(end).end);
            self.spans(range, filter.clone(), Some((limit, order.clone())))
        });
        let mut sample = Vec::new();
        for mut spans in try_join_all(intervals).await? {
            spans.sort_by_key(|span| span.start);
            sample.extend(spans.into_iter().take(limit));
        }
        Ok(sample)
    }
}

/// Returns the baseline for a parent with `calls` calls, given the counts of earlier parents in order of time.
///
/// One operation may serve several kinds of request, each with its own number of calls. If enough parents made about as
/// many calls or more, the baseline is their median. Otherwise it is the median of all. Only the older half decides
/// this, because the newer half may belong to the same incident.
pub(super) fn usual_call_count(counts: Vec<u64>, calls: u64) -> Option<u64> {
    let older = &counts[..counts.len().div_ceil(2)];
    let is_similar = |count: &u64| causes::is_within_baseline(calls, *count);
    let similar: Vec<u64> = older.iter().copied().filter(is_similar).collect();
    let is_common = similar.len() >= older.len().div_ceil(COMMON_CALL_COUNT_DIVISOR).max(2);
    upper_median(if is_common { similar } else { counts }, Ord::cmp)
}

/// Matches at most about [`MAX_DERIVED_CALLS`] of the `calls` spans with this service and name in the hour before
/// `origin`.
fn sampled_calls_filter((service, name): (&Arc<str>, &Arc<str>), calls: u64, origin: UnixNanos) -> SpanFilter {
    let filter = operation_filter(service, name);
    if calls <= MAX_DERIVED_CALLS {
        return filter;
    }
    let interval = HOUR / DERIVED_SAMPLE_INTERVALS;
    let sampled = interval.mul_f64(MAX_DERIVED_CALLS as f64 / calls as f64);
    let window = |number: u32| {
        let start = origin.saturating_sub(interval * number);
        TimeRange::new(start, start.saturating_add(sampled))
    };
    filter.and(starts_in((1..=DERIVED_SAMPLE_INTERVALS).map(window)))
}

/// Returns the indexes of groups by their two strings.
fn groups_by_key(groups: &AggregateGroups) -> HashMap<(&str, &str), usize> {
    let keyed = |group: usize| {
        let mut key = groups.key(group).map(key_str);
        Some(((key.next()?, key.next()?), group))
    };
    (0..groups.len()).filter_map(keyed).collect()
}

/// Returns the longest call of each operation on the critical path, longest first.
fn longest_calls(trace: &AnalyzedTrace) -> Vec<usize> {
    let spans = &trace.outline.spans;
    let mut longest: HashMap<(u32, u32), usize> = HashMap::new();
    for index in (0..spans.len()).filter(|index| trace.path.on_path[*index]) {
        let known = longest.entry(trace.outline.operation_key(index)).or_insert(index);
        if spans[index].duration > spans[*known].duration {
            *known = index;
        }
    }
    let mut calls: Vec<usize> = longest.into_values().collect();
    calls.sort_unstable_by_key(|index| (Reverse(spans[*index].duration), *index));
    calls.truncate(MAX_OPERATIONS);
    calls
}

/// Returns the result of a [`count`] or [`median_duration`] function for a group.
pub(super) fn function_result(groups: &AggregateGroups, group: usize, function: usize) -> Option<u64> {
    match groups.group_states(group).get(function)? {
        State::Count(count) => Some(count.get()),
        // For many values the median is an estimate, which may be fractional.
        State::Quantile(all) => all.text(0.5).parse::<f64>().ok().map(|median| median.round() as u64),
        _ => None,
    }
}

/// Returns the median of a group whose first two functions are a count and the median. `None` if it has too few calls.
fn reliable_median(groups: &AggregateGroups, group: usize) -> Option<i64> {
    let has_enough_calls = function_result(groups, group, 0)? >= MIN_BASELINE_CALLS as u64;
    function_result(groups, group, 1)
        .filter(|_| has_enough_calls)
        .map(clamp_nanos)
}

fn key_str(key: GroupKeyValue<'_>) -> &str {
    match key {
        GroupKeyValue::Text(text) | GroupKeyValue::Formatted(text) => text,
        _ => "",
    }
}
