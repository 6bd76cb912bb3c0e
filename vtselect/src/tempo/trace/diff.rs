//! Compares two traces span by span. Two spans match if they have the same service, name and kind, and their parents
//! match. Several such siblings are paired in order.

use super::tree::SpanHierarchy;
use crate::otlp_names::{otlp_kind_name, otlp_status_name};
use common_model::span::{Span, SpanKind, Trace};
use serde::Serialize;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

/// Durations always differ slightly. Differences of up to one millisecond are ignored.
const DURATION_TOLERANCE_NANOS: u64 = 1_000_000;
/// Differences of up to one tenth of the longer duration are also ignored.
const DURATION_TOLERANCE_DIVISOR: u64 = 10;

/// Maximum total length of the paths of all changed spans. Further changes are counted but not listed.
const MAX_TOTAL_PATH_LEN: usize = 1 << 20;

/// The list of changes between two traces, in the `trace-patch-v0` format.
#[derive(Serialize, Debug)]
pub(in crate::tempo) struct TracePatch {
    version: &'static str,
    base: DiffedTraceInfo,
    compare: DiffedTraceInfo,
    pub(super) stats: TracePatchStats,
    pub(super) modified: Vec<ModifiedSpan>,
    pub(super) added: Vec<UnmatchedSpan>,
    pub(super) removed: Vec<UnmatchedSpan>,
    pub(in crate::tempo) warnings: Vec<TraceDiffWarning>,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
struct DiffedTraceInfo {
    trace_id: String,
    span_count: usize,
}

#[derive(Serialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(super) struct TracePatchStats {
    span_count_a: usize,
    span_count_b: usize,
    pub(super) matched_spans: usize,
    pub(super) modified_spans: usize,
    pub(super) added_spans: usize,
    pub(super) removed_spans: usize,
    pub(super) field_changes: usize,
    pub(super) attribute_changes: usize,
    event_changes: usize,
    truncated: bool,
}

/// A span that is in both traces and has changed.
#[derive(Serialize, Debug)]
pub(super) struct ModifiedSpan {
    pub(super) span: DiffSpanLocation,
    changes: Vec<SpanChange>,
    /// For the per-service counts: 1 if the span newly has an error, -1 if its error is resolved, otherwise 0.
    #[serde(skip)]
    pub(super) error_delta: i8,
}

/// Identifies a span. `path` has the index among siblings of each span from the root down to this one.
#[derive(Serialize, Debug)]
pub(super) struct DiffSpanLocation {
    path: Vec<usize>,
    pub(super) service: String,
    name: String,
    kind: &'static str,
}

#[derive(Serialize, Debug)]
struct SpanChange {
    op: &'static str,
    target: SpanChangeTarget,
    before: Value,
    after: Value,
}

#[derive(Serialize, Debug)]
#[serde(tag = "type", rename_all = "lowercase")]
enum SpanChangeTarget {
    Field { name: &'static str },
    Attribute { scope: &'static str, key: String },
}

/// A span that is in only one of the traces.
#[derive(Serialize, Debug)]
pub(super) struct UnmatchedSpan {
    target: UnmatchedSpanTarget,
    pub(super) span: DiffSpanSnapshot,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
struct UnmatchedSpanTarget {
    /// The target type, which is always `span`.
    #[serde(rename = "type")]
    what: &'static str,
    path: Vec<usize>,
}

#[derive(Serialize, Debug)]
pub(super) struct DiffSpanSnapshot {
    #[serde(flatten)]
    pub(super) location: DiffSpanLocation,
    duration_nanos: u64,
    pub(super) status: &'static str,
}

/// A caveat about the comparison, such as a partial trace.
#[derive(Serialize, Debug)]
pub(in crate::tempo) struct TraceDiffWarning {
    pub(in crate::tempo) code: &'static str,
    pub(in crate::tempo) message: String,
}

/// Returns the changes from `base` to `other`.
pub(in crate::tempo) fn diff_traces(base: &Trace, other: &Trace) -> TracePatch {
    let before = DiffSpanForest::new(base);
    let after = DiffSpanForest::new(other);
    let pairs = match_spans(&before, &after);
    let mut patch = TracePatch {
        version: "trace-patch-v0",
        base: trace_info(base),
        compare: trace_info(other),
        stats: TracePatchStats {
            span_count_a: base.spans.len(),
            span_count_b: other.spans.len(),
            matched_spans: pairs.len(),
            ..TracePatchStats::default()
        },
        modified: Vec::new(),
        added: Vec::new(),
        removed: Vec::new(),
        warnings: Vec::new(),
    };
    let mut path_budget = MAX_TOTAL_PATH_LEN;
    let mut base_matched = vec![false; base.spans.len()];
    let mut other_matched = vec![false; other.spans.len()];
    for (base_index, other_index) in pairs {
        if let (Some(base_matched), Some(other_matched)) =
            (base_matched.get_mut(base_index), other_matched.get_mut(other_index))
        {
            (*base_matched, *other_matched) = (true, true);
        }
        if let (Some(old), Some(new)) = (base.spans.get(base_index), other.spans.get(other_index)) {
            patch.record_pair((old, new), || after.locate(other_index, &mut path_budget));
        }
    }
    patch.removed = unmatched_spans(&before, &base_matched, &mut patch.stats.removed_spans, &mut path_budget);
    patch.added = unmatched_spans(&after, &other_matched, &mut patch.stats.added_spans, &mut path_budget);
    patch.stats.truncated = path_budget == 0;
    patch
}

fn trace_info(trace: &Trace) -> DiffedTraceInfo {
    DiffedTraceInfo {
        trace_id: trace.trace_id.to_string(),
        span_count: trace.spans.len(),
    }
}

impl TracePatch {
    fn record_pair(&mut self, (old, new): (&Span, &Span), locate: impl FnOnce() -> Option<DiffSpanLocation>) {
        let fields = field_changes(old, new);
        let attributes = attribute_changes(old, new);
        let events = count_event_changes(old, new);
        if fields.is_empty() && attributes.is_empty() && events == 0 {
            return;
        }
        let is_error = |span: &Span| i8::from(span.status_code == common_model::span::StatusCode::ERROR);
        self.stats.modified_spans += 1;
        self.stats.field_changes += fields.len();
        self.stats.attribute_changes += attributes.len();
        self.stats.event_changes += events;
        if let Some(span) = locate() {
            self.modified.push(ModifiedSpan {
                span,
                changes: fields.into_iter().chain(attributes).collect(),
                error_delta: is_error(new) - is_error(old),
            });
        }
    }
}

/// Returns the spans of one trace that have no match in the other.
fn unmatched_spans(
    side: &DiffSpanForest<'_>,
    is_matched: &[bool],
    count: &mut usize,
    path_budget: &mut usize,
) -> Vec<UnmatchedSpan> {
    let mut unmatched = Vec::new();
    for (index, span) in side.spans.iter().enumerate() {
        if is_matched.get(index).copied().unwrap_or_default() {
            continue;
        }
        *count += 1;
        if let Some(location) = side.locate(index, path_budget) {
            unmatched.push(UnmatchedSpan {
                target: UnmatchedSpanTarget {
                    what: "span",
                    path: location.path.clone(),
                },
                span: DiffSpanSnapshot {
                    location,
                    duration_nanos: span.duration_nanos(),
                    status: otlp_status_name(span.status_code),
                },
            });
        }
    }
    unmatched
}

/// A trace with its tree structure, which can have several roots.
struct DiffSpanForest<'t> {
    spans: &'t [Span],
    tree: SpanHierarchy,
    roots: Vec<usize>,
    /// The index of each span among its siblings.
    sibling_indices: Vec<usize>,
}

impl<'t> DiffSpanForest<'t> {
    fn new(trace: &'t Trace) -> Self {
        let tree = SpanHierarchy::new(&trace.spans);
        let roots = (0..trace.spans.len()).filter(|span| tree.parent(*span).is_none());
        let roots: Vec<usize> = roots.collect();
        let mut sibling_indices = vec![0; trace.spans.len()];
        for siblings in tree.children.iter().chain([&roots]) {
            for (index, span) in siblings.iter().enumerate() {
                if let Some(entry) = sibling_indices.get_mut(*span) {
                    *entry = index;
                }
            }
        }
        let spans = &trace.spans;
        Self {
            spans,
            tree,
            roots,
            sibling_indices,
        }
    }

    /// Returns the location of a span, or `None` once `path_budget` is used up.
    fn locate(&self, span: usize, path_budget: &mut usize) -> Option<DiffSpanLocation> {
        let ancestors = std::iter::successors(Some(span), |span| self.tree.parent(*span));
        // Parent references may form a cycle.
        let ancestors = ancestors.take((*path_budget).min(self.spans.len()));
        let mut path: Vec<usize> = ancestors
            .filter_map(|span| self.sibling_indices.get(span).copied())
            .collect();
        path.reverse();
        *path_budget -= path.len().min(*path_budget);
        let located = self.spans.get(span).filter(|_| *path_budget > 0)?;
        Some(DiffSpanLocation {
            path,
            service: located.service_name().into_owned(),
            name: located.name.to_string(),
            kind: otlp_kind_name(located.kind),
        })
    }
}

/// Returns the index pairs of matching spans.
fn match_spans(before: &DiffSpanForest<'_>, after: &DiffSpanForest<'_>) -> Vec<(usize, usize)> {
    let mut pairs = Vec::new();
    let mut next = 0;
    pair_siblings(before, after, (&before.roots, &after.roots), &mut pairs);
    while let Some((base_index, other_index)) = pairs.get(next).copied() {
        next += 1;
        let siblings = (before.tree.children(base_index), after.tree.children(other_index));
        pair_siblings(before, after, siblings, &mut pairs);
    }
    pairs
}

fn pair_siblings(
    before: &DiffSpanForest<'_>,
    after: &DiffSpanForest<'_>,
    (old, new): (&[usize], &[usize]),
    pairs: &mut Vec<(usize, usize)>,
) {
    type SpanMatchKey<'s> = (Cow<'s, str>, &'s str, SpanKind);
    fn match_key<'s>(side: &DiffSpanForest<'s>, span: usize) -> Option<SpanMatchKey<'s>> {
        let span = side.spans.get(span)?;
        Some((span.service_name(), &span.name, span.kind))
    }
    let mut unpaired: HashMap<Option<SpanMatchKey<'_>>, Vec<usize>> = HashMap::new();
    for span in old.iter().rev() {
        unpaired.entry(match_key(before, *span)).or_default().push(*span);
    }
    for span in new {
        if let Some(old) = unpaired.get_mut(&match_key(after, *span)).and_then(Vec::pop) {
            pairs.push((old, *span));
        }
    }
}

fn field_changes(old: &Span, new: &Span) -> Vec<SpanChange> {
    let mut changes = Vec::new();
    let before = old.duration_nanos();
    let after = new.duration_nanos();
    if before.abs_diff(after) > DURATION_TOLERANCE_NANOS.max(before.max(after) / DURATION_TOLERANCE_DIVISOR) {
        changes.push(field_change("duration_nanos", before.into(), after.into()));
    }
    if old.status_code != new.status_code {
        let before = otlp_status_name(old.status_code);
        let after = otlp_status_name(new.status_code);
        changes.push(field_change("status", before.into(), after.into()));
    }
    changes
}

fn field_change(name: &'static str, before: Value, after: Value) -> SpanChange {
    SpanChange {
        op: "modify",
        target: SpanChangeTarget::Field { name },
        before,
        after,
    }
}

fn attribute_changes(old: &Span, new: &Span) -> Vec<SpanChange> {
    let values = |span: &Span| -> BTreeMap<String, Value> {
        let attributes = span.attributes.iter().rev();
        attributes
            .map(|attribute| (attribute.key.to_string(), attribute.value.to_json()))
            .collect()
    };
    let mut before = values(old);
    let after = values(new);
    let mut changes = Vec::new();
    for (key, after) in after {
        match before.remove(&key) {
            Some(before) if before == after => {}
            Some(before) => changes.push(attribute_change("modify", key, before, after)),
            None => changes.push(attribute_change("add", key, Value::Null, after)),
        }
    }
    changes.extend(
        before
            .into_iter()
            .map(|(key, before)| attribute_change("remove", key, before, Value::Null)),
    );
    changes
}

fn attribute_change(op: &'static str, key: String, before: Value, after: Value) -> SpanChange {
    SpanChange {
        op,
        target: SpanChangeTarget::Attribute { scope: "span", key },
        before,
        after,
    }
}

/// Returns the number of events that only one of the spans has, matching events by name.
fn count_event_changes(old: &Span, new: &Span) -> usize {
    let mut counts: HashMap<&str, i64> = HashMap::new();
    for (span, sign) in [(old, -1), (new, 1)] {
        span.events
            .iter()
            .for_each(|event| *counts.entry(&event.name).or_default() += sign);
    }
    counts.values().map(|count| count.unsigned_abs() as usize).sum()
}
