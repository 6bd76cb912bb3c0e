//! Merges several traces into one call tree. Children are matched by operation and kind under the same parent, and
//! repeated calls are summed. If a consumer's parent is its producer, the queue wait becomes a separate step.

use crate::statistics::upper_median;
use crate::trace::analysis::AnalyzedTrace;
use common_model::ids::{SpanId, TraceId};
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::schedule::{maybe_yield, reserve_memory};
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;

/// Upper bound on the memory for one step of one trace, including its part of the response.
const BYTES_PER_STEP: usize = 512;

/// The calls of one operation at one position in the merged tree.
#[derive(Clone, Debug)]
pub struct ComparisonStep {
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub kind: SpanKind,
    /// True if the step represents the queue wait before the operation rather than the operation itself
    pub is_wait: bool,
    /// Index of the parent step
    pub parent: Option<usize>,
    pub subject: StepStats,
    /// For several traces, the median of each value
    pub other: StepStats,
    /// The longest call in each trace of the other side that has this step
    pub(super) other_examples: Vec<(TraceId, SpanId)>,
}

/// One side's statistics for a step. Times are in nanoseconds, summed over all calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct StepStats {
    pub calls: u64,
    pub time: i64,
    pub self_time: i64,
    /// The longest call
    pub example: Option<(TraceId, SpanId)>,
    longest: i64,
    /// Number of failed calls
    pub failed: u64,
    /// The first failed call
    pub failed_example: Option<(TraceId, SpanId)>,
}

impl ComparisonStep {
    /// Returns the absolute difference between the self times of both sides.
    pub(super) fn difference(&self) -> u64 {
        self.subject.self_time.abs_diff(self.other.self_time)
    }
}

impl StepStats {
    fn add(&mut self, span: (TraceId, SpanId), time: i64, self_time: i64) {
        if self.calls == 0 || time > self.longest {
            (self.example, self.longest) = (Some(span), time);
        }
        self.calls += 1;
        self.time = self.time.saturating_add(time);
        self.self_time = self.self_time.saturating_add(self_time);
    }

    fn add_failure(&mut self, span: (TraceId, SpanId)) {
        self.failed += 1;
        self.failed_example.get_or_insert(span);
    }
}

/// Uniquely identifies a step.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct StepKey<'a> {
    parent: Option<usize>,
    service: &'a Arc<str>,
    name: &'a Arc<str>,
    kind: SpanKind,
    is_wait: bool,
}

/// A step with its statistics in each trace.
struct MergedStep<'a> {
    key: StepKey<'a>,
    children: Vec<usize>,
    /// `(trace number, statistics)` pairs, sorted by trace number
    sides: Vec<(usize, StepStats)>,
}

#[derive(Default)]
struct StepTreeBuilder<'a> {
    steps: Vec<MergedStep<'a>>,
    roots: Vec<usize>,
    index_by_key: HashMap<StepKey<'a>, usize>,
}

impl<'a> StepTreeBuilder<'a> {
    fn add(&mut self, trace: &'a AnalyzedTrace, trace_number: usize) -> Result<(), QueryError> {
        let outline = &trace.outline;
        let mut step_by_span = vec![0; outline.spans.len()];
        for (done, &index) in trace.tree.preorder.iter().enumerate() {
            if done % 256 == 0 {
                maybe_yield()?;
            }
            let span = &outline.spans[index];
            let key = StepKey {
                parent: span.parent.index().map(|parent| step_by_span[parent]),
                service: outline.service(index),
                name: outline.name(index),
                kind: span.kind,
                is_wait: false,
            };
            let example = (outline.id, span.id);
            if let Some(waited) = outline.queue_wait(index) {
                let step = self.find_or_add_step(StepKey { is_wait: true, ..key });
                self.stats_mut(step, trace_number)?.add(example, waited, waited);
            }
            step_by_span[index] = self.find_or_add_step(key);
            let side = self.stats_mut(step_by_span[index], trace_number)?;
            side.add(example, span.duration, trace.self_times[index]);
            if span.is_failed() {
                side.add_failure(example);
            }
        }
        Ok(())
    }

    fn find_or_add_step(&mut self, key: StepKey<'a>) -> usize {
        let next = self.steps.len();
        let index = *self.index_by_key.entry(key).or_insert(next);
        if index == next {
            match key.parent {
                Some(parent) => self.steps[parent].children.push(index),
                None => self.roots.push(index),
            }
            self.steps.push(MergedStep {
                key,
                children: Vec::new(),
                sides: Vec::new(),
            });
        }
        index
    }

    /// Returns the statistics of a step for the trace that is being added.
    fn stats_mut(&mut self, step: usize, trace_number: usize) -> Result<&mut StepStats, QueryError> {
        let sides = &mut self.steps[step].sides;
        if sides.last().is_none_or(|(last_trace, _)| *last_trace != trace_number) {
            reserve_memory(BYTES_PER_STEP, "comparing traces")?;
            sides.push((trace_number, StepStats::default()));
        }
        let last = sides.len() - 1;
        Ok(&mut sides[last].1)
    }
}

/// Merges the traces and returns all steps, each before its children.
pub(in crate::trace) fn merge(
    subject: &AnalyzedTrace,
    others: &[AnalyzedTrace],
) -> Result<Vec<ComparisonStep>, QueryError> {
    let mut builder = StepTreeBuilder::default();
    for (trace_number, trace) in [subject].into_iter().chain(others).enumerate() {
        builder.add(trace, trace_number)?;
    }
    let mut steps = Vec::new();
    let mut stack: Vec<_> = builder.roots.iter().rev().map(|root| (*root, None)).collect();
    while let Some((index, parent)) = stack.pop() {
        maybe_yield()?;
        let merged = &builder.steps[index];
        let subject_stats = merged.sides.first().filter(|(trace_number, _)| *trace_number == 0);
        let rest = merged.sides.iter().filter(|(trace_number, _)| *trace_number > 0);
        let rest: Vec<StepStats> = rest.map(|(_, side)| *side).collect();
        let subject = subject_stats.map(|(_, side)| *side).unwrap_or_default();
        let other = median(&rest, others.len());
        // A step that fewer than half of the other traces have is absent from their median.
        if subject.calls == 0 && other.calls == 0 {
            continue;
        }
        stack.extend(merged.children.iter().rev().map(|child| (*child, Some(steps.len()))));
        steps.push(ComparisonStep {
            service: merged.key.service.clone(),
            name: merged.key.name.clone(),
            kind: merged.key.kind,
            is_wait: merged.key.is_wait,
            parent,
            subject,
            other,
            other_examples: rest.iter().filter_map(|side| side.example).collect(),
        });
    }
    Ok(steps)
}

/// Returns the median of each value over `trace_count` traces, of which only some may have the step. The example comes
/// from the trace with the median time.
fn median(sides: &[StepStats], trace_count: usize) -> StepStats {
    let all = || (0..trace_count).map(|trace_number| sides.get(trace_number).copied().unwrap_or_default());
    let time = upper_median(all().map(|side| side.time), Ord::cmp).unwrap_or_default();
    StepStats {
        calls: upper_median(all().map(|side| side.calls), Ord::cmp).unwrap_or_default(),
        time,
        self_time: upper_median(all().map(|side| side.self_time), Ord::cmp).unwrap_or_default(),
        failed: upper_median(all().map(|side| side.failed), Ord::cmp).unwrap_or_default(),
        failed_example: sides.iter().find_map(|side| side.failed_example),
        ..sides.iter().find(|side| side.time == time).copied().unwrap_or_default()
    }
}

/// Returns the step indexes, sorted by descending difference in self time.
pub(in crate::trace) fn by_difference(steps: &[ComparisonStep]) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..steps.len()).collect();
    indexes.sort_by_key(|index| Reverse(steps[*index].difference()));
    indexes
}
