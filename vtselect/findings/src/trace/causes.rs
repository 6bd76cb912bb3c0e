//! Decides which spans of a trace are to blame, based on the critical path compared with the baseline, repeated calls,
//! queue waits and the originating failure.

use super::analysis::AnalyzedTrace;
use super::queue_waits::QueueWait;
use hashbrown::HashMap;
use std::cmp::Reverse;

const MAX_CAUSES: usize = 3;
/// Anything that takes less than `1 / SIGNIFICANCE_DIVISOR` of the request's duration is ignored.
const SIGNIFICANCE_DIVISOR: i64 = 10;
/// Among the dozens of spans of a healthy request, some are always slow by chance. So a span is blamed only if the
/// whole request took this multiple of its median, which is one test per trace. Unlike a high percentile, the median
/// is not raised by the first minutes of an incident.
const SLOW_REQUEST_FACTOR: i64 = 2;
/// An order of magnitude is beyond chance, so a span at this multiple of its median is blamed in any request.
const OUTLIER_FACTOR: i64 = 10;
/// Minimum number of siblings with merely similar names that count as a loop. Fewer are likely the steps of a fixed
/// sequence.
const MIN_SIMILAR_LOOP_CALLS: usize = 20;
/// Queue waits vary more than durations, so a wait is only anomalous at this multiple of the median.
const WAIT_ANOMALY_FACTOR: i64 = 5;
/// Minimum excess of a reported wait over its baseline, in nanoseconds.
const MIN_EXCESS_WAIT_NANOS: i64 = 100_000_000;
/// Minimum length of a reported wait that has no baseline.
const MIN_WAIT_WITHOUT_BASELINE_NANOS: i64 = 1_000_000_000;

/// A span that is to blame, with the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceCause {
    /// Index of the span. For repeated calls, the first of them
    pub span: usize,
    pub reason: TraceCauseReason,
    /// True if the span is also the originating failure or refusal
    pub is_first_failure: bool,
}

/// Why a span is to blame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceCauseReason {
    /// The span took much longer than `baseline`, the median of its operation in nanoseconds
    Slow {
        baseline: i64,
    },
    /// The calls of this group in [`AnalyzedTrace::call_groups`] ran sequentially. `baseline` is the usual number of
    /// such calls under such a parent
    Repeated {
        group_index: usize,
        baseline: Option<u64>,
        matches_baseline: bool,
    },
    Waited(QueueWait),
    Failed,
}

/// Baseline values from the preceding hour, for operations with enough calls.
#[derive(Default, Debug)]
pub(super) struct TraceBaseline {
    /// Median duration by derived operation
    pub(super) durations: HashMap<(u32, u32), i64>,
    /// Usual number of calls by index in [`AnalyzedTrace::call_groups`]
    pub(super) calls: HashMap<usize, u64>,
}

impl TraceBaseline {
    fn median(&self, trace: &AnalyzedTrace, span: usize) -> Option<i64> {
        self.durations.get(&trace.outline.operation_key(span)).copied()
    }
}

/// True if `calls` is less than one and a half times the baseline.
pub(super) fn is_within_baseline(calls: u64, baseline: u64) -> bool {
    calls.saturating_mul(2) < baseline.saturating_mul(3)
}

/// Returns at most three causes, the most severe first.
pub(super) fn find_causes(trace: &AnalyzedTrace, waits: &[QueueWait], baseline: &TraceBaseline) -> Vec<TraceCause> {
    let cause = |span, reason| TraceCause {
        span,
        reason,
        is_first_failure: false,
    };
    let repeated = |group_index: usize| {
        let members = &trace.call_groups[group_index].members;
        let baseline = baseline.calls.get(&group_index).copied();
        let matches_baseline = baseline.is_some_and(|baseline| is_within_baseline(members.len() as u64, baseline));
        let reason = TraceCauseReason::Repeated {
            group_index,
            baseline,
            matches_baseline,
        };
        cause(members[0], reason)
    };
    let loops = find_loops(trace).into_iter().map(repeated);
    let (expected_loops, mut causes): (Vec<_>, Vec<_>) = loops.partition(|cause| {
        matches!(
            cause.reason,
            TraceCauseReason::Repeated {
                matches_baseline: true,
                ..
            }
        )
    });
    if let Some((span, median)) = find_slow_span(trace, baseline) {
        // If a span is slow because of its repeated calls, those calls are the cause.
        let excess = trace.outline.spans[span].duration - median;
        let explaining_cause = causes.iter().position(|cause| explains(trace, cause, span, excess));
        if let Some(index) = explaining_cause {
            causes[..=index].rotate_right(1);
        } else {
            let (span, median) = find_slow_repeated_call(trace, baseline, span, excess).unwrap_or((span, median));
            if is_beyond_chance(trace, baseline, span, median) {
                causes.insert(0, cause(span, TraceCauseReason::Slow { baseline: median }));
            }
        }
    }
    if let Some(wait) = waits.iter().find(|wait| is_anomalous_wait(wait, trace.duration())) {
        causes.insert(
            causes.len().min(1),
            cause(wait.span, TraceCauseReason::Waited(wait.clone())),
        );
    }
    causes.truncate(MAX_CAUSES);
    if let Some(failed) = trace.first_failure() {
        let is_same =
            |cause: &TraceCause| cause.span == failed && !matches!(cause.reason, TraceCauseReason::Repeated { .. });
        let index = causes.iter().position(is_same).unwrap_or_else(|| {
            causes.truncate(MAX_CAUSES - 1);
            causes.push(cause(failed, TraceCauseReason::Failed));
            causes.len() - 1
        });
        causes[index].is_first_failure = true;
        // Why a request failed matters more than why it was slow.
        if trace.is_unsuccessful() {
            causes[..=index].rotate_right(1);
        }
    }
    causes.extend(expected_loops);
    causes.truncate(MAX_CAUSES);
    causes
}

/// Returns the groups of repeated calls that run sequentially and take a significant part of the request, longest
/// first.
pub(super) fn find_loops(trace: &AnalyzedTrace) -> Vec<usize> {
    let matters = |index: &usize| {
        let group = &trace.call_groups[*index];
        let has_parent = trace.outline.spans[group.members[0]].parent.index().is_some();
        let is_loop = group.is_sequential && (group.is_exact || group.members.len() >= MIN_SIMILAR_LOOP_CALLS);
        has_parent && is_loop && group.total >= trace.duration() / SIGNIFICANCE_DIVISOR
    };
    let mut found: Vec<usize> = (0..trace.call_groups.len()).filter(matters).collect();
    found.sort_by_key(|index| Reverse(trace.call_groups[*index].total));
    found.truncate(MAX_CAUSES);
    found
}

/// True if `cause` is a group of repeated calls directly under `span` that accounts for half of its excess duration.
fn explains(trace: &AnalyzedTrace, cause: &TraceCause, span: usize, excess: i64) -> bool {
    let is_child = trace.outline.spans[cause.span].parent.index() == Some(span);
    is_child
        && matches!(cause.reason, TraceCauseReason::Repeated { group_index, .. } if trace.call_groups[group_index].total >= excess / 2)
}

fn is_anomalous_wait(wait: &QueueWait, request_duration: i64) -> bool {
    match wait.baseline {
        Some(baseline) => {
            wait.waited / WAIT_ANOMALY_FACTOR >= baseline
                && wait.waited - baseline >= MIN_EXCESS_WAIT_NANOS.max(request_duration / SIGNIFICANCE_DIVISOR)
        }
        None => wait.waited >= MIN_WAIT_WITHOUT_BASELINE_NANOS.max(request_duration),
    }
}

/// Returns the span that explains why the request is slow, and its median.
fn find_slow_span(trace: &AnalyzedTrace, baseline: &TraceBaseline) -> Option<(usize, i64)> {
    let span = descend_to_slow_span(trace, baseline, trace.root);
    let median = baseline.median(trace, span)?;
    let excess = trace.outline.spans[span].duration - median;
    (excess > 0 && excess >= median / 2 && excess >= trace.duration() / SIGNIFICANCE_DIVISOR).then_some((span, median))
}

/// True if a slow span with this median is more than the variation of a healthy request.
fn is_beyond_chance(trace: &AnalyzedTrace, baseline: &TraceBaseline, span: usize, median: i64) -> bool {
    let request_median = baseline.median(trace, trace.root);
    request_median.is_none_or(|request_median| trace.duration() / SLOW_REQUEST_FACTOR >= request_median)
        || trace.outline.spans[span].duration / OUTLIER_FACTOR >= median
}

/// Descends the critical path as long as one child accounts for half of the excess duration. Returns the span where it
/// stops.
fn descend_to_slow_span(trace: &AnalyzedTrace, baseline: &TraceBaseline, start: usize) -> usize {
    let excess = |span: usize| excess_on_path(trace, baseline, span);
    let mut current = start;
    loop {
        let mut next = None;
        let mut max_excess = excess(current).map_or(1, |excess| (excess / 2).max(1));
        let mut stack = trace.tree.children(current).to_vec();
        while let Some(child) = stack.pop() {
            match excess(child) {
                _ if !trace.path.on_path[child] => {}
                Some(child_excess) if child_excess >= max_excess => (next, max_excess) = (Some(child), child_excess),
                Some(_) => {}
                // A span without a baseline is skipped, and its children are evaluated instead.
                None => stack.extend(trace.tree.children(child)),
            }
        }
        let Some(next) = next else { return current };
        current = next;
    }
}

/// Returns how much longer a span took than its median. A span that mostly ran beside the critical path cannot have
/// delayed the request by more than its time on the path.
fn excess_on_path(trace: &AnalyzedTrace, baseline: &TraceBaseline, span: usize) -> Option<i64> {
    let excess = trace.outline.spans[span].duration - baseline.median(trace, span)?;
    Some(excess.min(trace.path.total_time[span]))
}

/// Finds slow calls of one operation under `parent` that together account for half of its excess duration, although no
/// single one does. Returns the span that explains the slowest of them, and its median.
fn find_slow_repeated_call(
    trace: &AnalyzedTrace,
    baseline: &TraceBaseline,
    parent: usize,
    parent_excess: i64,
) -> Option<(usize, i64)> {
    let slow_call = |child: &usize| {
        let excess = excess_on_path(trace, baseline, *child)?;
        let is_slow = excess > 0 && excess >= baseline.median(trace, *child)? / 2;
        is_slow.then_some((trace.outline.operation_key(*child), excess, *child))
    };
    let mut calls: Vec<_> = trace.tree.children(parent).iter().filter_map(slow_call).collect();
    calls.sort_unstable();
    let (_, _, slowest) = calls
        .chunk_by(|a, b| a.0 == b.0)
        .find(|same| same.iter().map(|(_, excess, _)| excess).sum::<i64>() >= parent_excess / 2)?
        .last()?;
    let span = descend_to_slow_span(trace, baseline, *slowest);
    Some((span, baseline.median(trace, span)?))
}
