//! Decides which spans of a trace report the same call, and which of them counts.
//!
//! Nesting alone is no evidence: where a trace context leaks, different calls are nested too.

use super::CallReporter;
use super::lookup::{CallSpan, TokenReport};
use crate::role::SpanRole;
use common_model::ids::{SpanId, TraceId};
use common_model::span::SpanKind;
use common_model::span::parents::{SpanLineage, resolve_tree};
use common_plan::contract::QueryError;
use common_plan::query::AggregateGroups;
use common_plan::schedule::maybe_yield;
use std::collections::{BTreeMap, HashMap};

/// A span may extend this far beyond the span that wraps it, because their clocks are read separately.
const CLOCK_TOLERANCE_NANOS: u64 = 5_000_000;

/// A span is compared with this many earlier spans that have its id or token counts. Beyond them, it can only match a
/// concurrent span of another instrumentation.
pub(super) const MAX_COMPARISONS: usize = 64;

/// A span that must not be counted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DuplicateSpan {
    pub trace: TraceId,
    pub span: SpanId,
    /// The span that counts instead. For a span with the total of several calls, one of these
    pub counted: SpanId,
    pub(crate) reporter: CallReporter,
}

/// Returns the duplicates among the spans in the result of [`candidates_plan`](super::candidates_plan).
///
/// # Errors
/// Fails if the query is canceled.
pub fn find_duplicates(candidates: &AggregateGroups) -> Result<Vec<DuplicateSpan>, QueryError> {
    let mut spans = Vec::with_capacity(candidates.len());
    for group in 0..candidates.len() {
        maybe_yield()?;
        spans.extend(CallSpan::from_key(candidates.key(group)));
    }
    spans.sort_unstable_by_key(|span| (span.trace, span.start, span.id));
    // A span can have several records if it was resent during a placement change.
    spans.dedup_by_key(|span| (span.trace, span.id));

    let mut duplicates = Vec::new();
    for trace in spans.chunk_by(|a, b| a.trace == b.trace) {
        maybe_yield()?;
        let mut calls = TraceCalls::new(trace);
        calls.match_nested_spans();
        calls.match_unrelated_spans(|span| Some(&*span.call_id).filter(|id| !id.is_empty()))?;
        calls.match_unrelated_spans(|span| Some((span.input?.reported, span.output.map(|output| output.reported))))?;
        calls.match_totals_around_agents();
        duplicates.extend(calls.duplicates());
    }
    Ok(duplicates)
}

/// A span that later ones are compared with. Its other fields also cover the earlier spans with its key.
#[derive(Clone, Copy)]
struct UnmatchedSpan {
    index: usize,
    latest_end: u64,
    has_several_scopes: bool,
}

/// The candidates of one trace, sorted by start and grouped into calls.
struct TraceCalls<'s, 'g> {
    spans: &'s [CallSpan<'g>],
    /// For each duplicate, the index of a span that replaces it
    replaced_by: Vec<Option<usize>>,
    /// For each span that counts, all spans of its call
    members: Vec<Vec<usize>>,
}

impl<'s, 'g> TraceCalls<'s, 'g> {
    fn new(spans: &'s [CallSpan<'g>]) -> Self {
        Self {
            spans,
            replaced_by: vec![None; spans.len()],
            members: (0..spans.len()).map(|index| vec![index]).collect(),
        }
    }

    /// Returns for each span the index of the candidate that its `ancestor` id refers to. There are no cycles.
    fn resolve(&self, ancestor: fn(&CallSpan<'_>) -> Option<SpanId>) -> Vec<Option<usize>> {
        let lineages = self.spans.iter().map(|span| SpanLineage {
            id: span.id,
            parent: ancestor(span),
            kind: SpanKind::UNSPECIFIED,
            start: span.start,
        });
        resolve_tree(lineages).iter().map(|parent| parent.index()).collect()
    }

    fn match_nested_spans(&mut self) {
        let spans = self.spans;
        let enclosing = self.resolve(|span| span.enclosing);
        let mut children = BTreeMap::<usize, Vec<usize>>::new();
        for (index, span) in spans.iter().enumerate() {
            if let Some(outer) = enclosing[index].filter(|outer| is_tool(&spans[*outer]) == is_tool(span)) {
                children.entry(outer).or_default().push(index);
            }
        }
        let mut pairs = Vec::new();
        for (outer, children) in children {
            let wrapped = children
                .iter()
                .copied()
                .filter(|inner| wraps(&spans[outer], &spans[*inner]));
            let wrapped: Vec<usize> = wrapped.collect();
            // After retries, the outer span reports the attempt that succeeded.
            let twin = (children.iter().copied())
                .filter(|inner| is_same_nested_call(&spans[outer], &spans[*inner]))
                .max_by_key(|inner| spans[*inner].rating);
            if is_total(&spans[outer], wrapped.iter().map(|inner| &spans[*inner])) {
                self.replaced_by[outer] = wrapped.first().copied();
            } else if let Some(twin) = twin {
                pairs.push((outer, twin));
            }
        }
        let is_total: Vec<bool> = self.replaced_by.iter().map(Option::is_some).collect();
        for (outer, twin) in pairs {
            if is_total[twin] {
                // The outer span repeats a total, and must not replace any of its calls.
                let counted = self.counted(outer);
                self.replace(counted, self.counted(twin));
            } else {
                self.merge(outer, twin);
            }
        }
    }

    /// Matches spans without a model operation that repeat the sum of the calls below their agents and tools.
    fn match_totals_around_agents(&mut self) {
        let spans = self.spans;
        let enclosing_calls = self.resolve(|span| span.enclosing_call);
        let mut sums = HashMap::<usize, (u64, usize)>::new();
        for (index, span) in spans.iter().enumerate() {
            if let (Some(outer), Some(input)) = (enclosing_calls[index], span.input)
                && matches!(
                    spans[self.counted(index)].role,
                    SpanRole::Model | SpanRole::InferredModel
                )
                && !is_tool(span)
            {
                let (sum, _) = sums.entry(outer).or_insert((0, index));
                *sum = sum.saturating_add(input.normalized);
            }
        }
        for (index, span) in spans.iter().enumerate() {
            if let Some(&(sum, inner)) = sums.get(&index)
                && span.role != SpanRole::Model
                && self.replaced_by[index].is_none()
                && (span.has_only_usage() || span.input.is_some_and(|input| input.normalized == sum))
                && wraps(span, &spans[inner])
                && !have_different_ids(span, &spans[inner])
            {
                self.replace(index, self.counted(inner));
            }
        }
    }

    /// Matches spans with equal keys. An instrumentation that does not set the trace context creates no ancestor of the
    /// client's span.
    fn match_unrelated_spans<K: Ord>(&mut self, key: impl Fn(&'s CallSpan<'g>) -> Option<K>) -> Result<(), QueryError> {
        let spans = self.spans;
        let mut earlier_by_key = BTreeMap::<K, Vec<UnmatchedSpan>>::new();
        for (index, span) in spans.iter().enumerate() {
            let Some(key) = key(span).filter(|_| self.replaced_by[index].is_none()) else {
                continue;
            };
            let earlier = earlier_by_key.entry(key).or_default();
            let may_match_up_to = |other: &UnmatchedSpan| {
                span.start < other.latest_end && (other.has_several_scopes || spans[other.index].scope != span.scope)
            };
            let twin = (earlier.iter().rev().enumerate())
                .take_while(|(rank, other)| *rank < MAX_COMPARISONS || may_match_up_to(other))
                .map(|(_, other)| other.index)
                .find(|other| self.is_same_unrelated_call(*other, index));
            if let Some(twin) = twin {
                self.merge(twin, index);
            } else {
                let last = earlier.last().copied();
                earlier.push(UnmatchedSpan {
                    index,
                    latest_end: last.map_or(0, |last| last.latest_end).max(span.end()),
                    has_several_scopes: last
                        .is_some_and(|last| last.has_several_scopes || spans[last.index].scope != span.scope),
                });
            }
            maybe_yield()?;
        }
        Ok(())
    }

    fn is_same_unrelated_call(&self, earlier: usize, later: usize) -> bool {
        let first = &self.spans[earlier];
        let second = &self.spans[later];
        if is_tool(first) != is_tool(second)
            || have_different_ids(first, second)
            || have_different_tokens(first, second)
        {
            return false;
        }
        let overlap = second.start < first.end();
        if is_tool(first) {
            return have_same_id(first, second) && overlap && first.subject == second.subject;
        }
        // One instrumentation reports a call once, so two of its spans are two calls, however similar.
        let scopes = |index| {
            self.members[self.counted(index)]
                .iter()
                .map(|member| &self.spans[*member].scope)
        };
        let scopes_differ = scopes(earlier).all(|scope| scopes(later).all(|other| scope != other));
        if have_same_id(first, second) {
            overlap || scopes_differ
        } else {
            overlap && scopes_differ
        }
    }

    /// Returns the span that counts for the call of a span.
    fn counted(&self, mut index: usize) -> usize {
        while let Some(replacement) = self.replaced_by[index] {
            index = replacement;
        }
        index
    }

    fn merge(&mut self, first: usize, second: usize) {
        let mut pair = [self.counted(first), self.counted(second)];
        pair.sort_by_key(|index| preference(&self.spans[*index]));
        self.replace(pair[0], pair[1]);
    }

    fn replace(&mut self, duplicate: usize, counted: usize) {
        if duplicate != counted {
            self.replaced_by[duplicate] = Some(counted);
            let members = std::mem::take(&mut self.members[duplicate]);
            self.members[counted].extend(members.into_iter().take(MAX_COMPARISONS));
        }
    }

    fn duplicates(&self) -> impl Iterator<Item = DuplicateSpan> {
        let duplicates = (self.spans.iter().enumerate()).filter(|(index, _)| self.replaced_by[*index].is_some());
        duplicates.map(|(index, span)| DuplicateSpan {
            trace: span.trace,
            span: span.id,
            counted: self.spans[self.counted(index)].id,
            reporter: span.reporter(),
        })
    }
}

/// Of the spans of one call, the one with the greatest key counts. Among equals, that is the innermost model span,
/// which is closest to the provider, and the outermost tool span, which is closest to the agent.
fn preference(span: &CallSpan<'_>) -> impl Ord + use<> {
    let duration = i128::from(span.duration);
    let start = i128::from(span.start);
    let position = if is_tool(span) {
        (duration, -start)
    } else {
        (-duration, start)
    };
    let is_readable = span.role != SpanRole::Incomplete;
    (
        is_readable,
        !span.has_only_usage(),
        span.rating,
        span.role == SpanRole::Model,
        position,
        span.id,
    )
}

fn is_tool(span: &CallSpan<'_>) -> bool {
    span.role == SpanRole::Tool
}

fn wraps(outer: &CallSpan<'_>, inner: &CallSpan<'_>) -> bool {
    inner.start < outer.end()
        && outer.start <= inner.start.saturating_add(CLOCK_TOLERANCE_NANOS)
        && inner.end() <= outer.end().saturating_add(CLOCK_TOLERANCE_NANOS)
}

/// True if `outer` only repeats the total usage of the model calls that it wraps.
fn is_total<'s, 'g: 's>(outer: &CallSpan<'_>, wrapped: impl Iterator<Item = &'s CallSpan<'g>>) -> bool {
    let calls: Vec<_> = wrapped.filter(|inner| inner.role != SpanRole::Incomplete).collect();
    let inputs: Vec<u64> = calls.iter().filter_map(|call| Some(call.input?.normalized)).collect();
    match outer.role {
        SpanRole::Incomplete => !calls.is_empty(),
        SpanRole::InferredModel if inputs.len() == 1 => calls.iter().all(|call| !have_different_ids(outer, call)),
        SpanRole::InferredModel => !inputs.is_empty(),
        _ => inputs.len() > 1 && outer.input.map(|input| input.normalized) == Some(inputs.iter().sum()),
    }
}

fn is_same_nested_call(outer: &CallSpan<'_>, inner: &CallSpan<'_>) -> bool {
    if have_same_id(outer, inner) {
        return true;
    }
    if have_different_tokens(outer, inner) {
        return false;
    }
    if have_different_ids(outer, inner) {
        // Gateways and frameworks make up response ids of their own, so only equal counts can tell.
        let has_counts = |span: &CallSpan<'_>| span.input.is_some() && span.output.is_some();
        return outer.scope != inner.scope && wraps(outer, inner) && has_counts(outer) && has_counts(inner);
    }
    if outer.input.is_some() && inner.input.is_some() {
        inner.start < outer.end()
    } else {
        // Tools and failed calls have no tokens, and not every instrumentation sees those of a stream.
        wraps(outer, inner) && !outer.subject.is_empty() && outer.subject == inner.subject
    }
}

fn have_same_id(a: &CallSpan<'_>, b: &CallSpan<'_>) -> bool {
    !a.call_id.is_empty() && a.call_id == b.call_id
}

fn have_different_ids(a: &CallSpan<'_>, b: &CallSpan<'_>) -> bool {
    !a.call_id.is_empty() && !b.call_id.is_empty() && a.call_id != b.call_id
}

/// Instrumentations differ in whether they see the cache and reasoning, so either form of a count may match.
fn have_different_tokens(a: &CallSpan<'_>, b: &CallSpan<'_>) -> bool {
    let differ = |a: Option<TokenReport>, b: Option<TokenReport>| {
        a.zip(b)
            .is_some_and(|(a, b)| a.reported != b.reported && a.normalized != b.normalized)
    };
    differ(a.input, b.input) || differ(a.output, b.output)
}
