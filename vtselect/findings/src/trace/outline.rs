//! A compact form of all spans of a trace, with just their call structure, timing and status.

use super::details::OutlineDetails;
use super::records::{self, OutlineRecord};
use common_model::ids::{SpanId, TraceId};
use common_model::span::parents::{ParentRef, break_cycles, resolve_tree};
use common_model::span::{SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_plan::query::derived::Outcome;
use std::ops::Range;
use std::sync::Arc;

/// Times are clamped to this value, 73 years, so that the sum or difference of two cannot overflow.
pub(super) const MAX_NANOS: i64 = 1 << 61;

/// The outline of a trace. It has at least one span, and no span is its own ancestor.
#[derive(Clone, Debug)]
pub struct TraceOutline {
    pub id: TraceId,
    /// Start time of the first span
    pub origin: UnixNanos,
    /// Sorted by start time
    pub spans: Vec<OutlineSpan>,
    pub strings: Arc<OutlineStrings>,
    /// Empty unless [`super::TraceReader::with_details`] added them
    pub(super) details: OutlineDetails,
}

/// The strings that the codes in outline spans refer to. Traces that were read together share them.
#[derive(Default, Debug)]
pub struct OutlineStrings {
    pub names: Vec<Arc<str>>,
    pub services: Vec<Arc<str>>,
    pub attributes: Vec<Arc<str>>,
}

/// A span of an outline. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutlineSpan {
    pub id: SpanId,
    pub parent: ParentRef,
    /// Relative to the outline's origin
    pub start: i64,
    pub duration: i64,
    /// Clock skew correction: how much later `start` is than the sender reported
    pub clock_shift: i64,
    pub kind: SpanKind,
    /// As the sender set it. Judgements use the outcome
    pub status: StatusCode,
    pub outcome: Outcome,
    pub name: u32,
    pub service: u32,
    pub attribute: Option<u32>,
}

impl OutlineSpan {
    pub fn end(&self) -> i64 {
        self.start + self.duration
    }

    pub fn is_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// Returns the part of the duration that none of the `waits` covers. They must be sorted by their start.
    pub(crate) fn time_outside(&self, waits: impl IntoIterator<Item = Range<i64>>) -> i64 {
        let mut remaining = self.duration;
        let mut covered_until = self.start;
        for wait in waits {
            let end = wait.end.min(self.end());
            remaining -= (end - wait.start.max(covered_until)).max(0);
            covered_until = covered_until.max(end);
        }
        remaining
    }

    /// Returns the codes of the service and the name.
    pub fn operation(&self) -> (u32, u32) {
        (self.service, self.name)
    }

    /// True if `child` consumes a message that this span produced. In that case nothing waits for the child.
    pub(super) fn sends_to(&self, child: &Self) -> bool {
        self.kind == SpanKind::PRODUCER && child.kind == SpanKind::CONSUMER
    }
}

/// Clamps a time to the range that an outline supports.
pub(super) fn clamp_nanos(nanos: u64) -> i64 {
    i64::try_from(nanos).unwrap_or(MAX_NANOS).min(MAX_NANOS)
}

/// The reason why the spans supplied by a client do not form an outline.
#[derive(Debug, thiserror::Error)]
pub enum OutlineError {
    #[error("the trace has no spans")]
    NoSpans,
    #[error("span {index} has {field} {code}, but there are only {count}")]
    DanglingReference {
        index: usize,
        field: &'static str,
        code: usize,
        count: usize,
    },
}

impl TraceOutline {
    /// Builds an outline from stored spans. `None` if there are none.
    pub(super) fn from_records(
        id: TraceId,
        mut records: Vec<OutlineRecord>,
        strings: Arc<OutlineStrings>,
    ) -> Option<Self> {
        records::sort_and_dedup(&mut records);
        let origin = records.first()?.start;
        let span = |(record, parent): (&OutlineRecord, ParentRef)| OutlineSpan {
            id: record.id,
            parent,
            start: clamp_nanos(record.start - origin),
            duration: clamp_nanos(record.duration),
            clock_shift: 0,
            kind: SpanKind(record.kind.into()),
            status: StatusCode(record.status.into()),
            outcome: record.outcome,
            name: record.name,
            service: record.service,
            attribute: record.attribute,
        };
        Some(Self {
            id,
            origin: UnixNanos(origin),
            spans: records
                .iter()
                .zip(resolve_tree(records.iter().map(OutlineRecord::lineage)))
                .map(span)
                .collect(),
            strings,
            details: OutlineDetails::default(),
        })
    }

    /// Builds an outline from spans supplied by a client, in any order.
    ///
    /// # Errors
    /// Returns an error if there are no spans, or a span refers to a parent or string that does not exist.
    pub fn from_spans(
        origin: UnixNanos,
        mut spans: Vec<OutlineSpan>,
        strings: OutlineStrings,
    ) -> Result<Self, OutlineError> {
        if spans.is_empty() {
            return Err(OutlineError::NoSpans);
        }
        for (index, span) in spans.iter().enumerate() {
            let codes = [
                ("parent", span.parent.index(), spans.len()),
                ("name", Some(span.name as usize), strings.names.len()),
                ("service", Some(span.service as usize), strings.services.len()),
                (
                    "attribute",
                    span.attribute.map(|code| code as usize),
                    strings.attributes.len(),
                ),
            ];
            for (field, code, count) in codes {
                if let Some(code) = code.filter(|code| *code >= count) {
                    return Err(OutlineError::DanglingReference {
                        index,
                        field,
                        code,
                        count,
                    });
                }
            }
        }
        let mut parents: Vec<ParentRef> = spans.iter().map(|span| span.parent).collect();
        break_cycles(&mut parents);
        for (span, parent) in spans.iter_mut().zip(parents) {
            span.parent = parent;
            span.start = span.start.clamp(-MAX_NANOS, MAX_NANOS);
            span.duration = span.duration.clamp(0, MAX_NANOS);
        }
        let mut outline = Self {
            id: TraceId::default(),
            origin,
            spans,
            strings: Arc::new(strings),
            details: OutlineDetails::default(),
        };
        outline.sort();
        Ok(outline)
    }

    pub fn name(&self, span: usize) -> &Arc<str> {
        &self.strings.names[self.spans[span].name as usize]
    }

    pub fn service(&self, span: usize) -> &Arc<str> {
        &self.strings.services[self.spans[span].service as usize]
    }

    /// Returns the queue wait of a span that consumes a message from its parent. `None` for other spans.
    pub(super) fn queue_wait(&self, span: usize) -> Option<i64> {
        let span = &self.spans[span];
        let parent = &self.spans[span.parent.index()?];
        parent.sends_to(span).then(|| (span.start - parent.end()).max(0))
    }

    /// Returns the end time of a span as reported by its sender, without skew correction.
    pub(super) fn recorded_end(&self, span: usize) -> UnixNanos {
        let span = &self.spans[span];
        UnixNanos((self.origin.0).saturating_add_signed(span.end().saturating_sub(span.clock_shift)))
    }

    /// Sorts the spans by start time, and moves the origin to the start of the first one. This changes span indexes.
    pub(super) fn sort(&mut self) {
        let mut order: Vec<usize> = (0..self.spans.len()).collect();
        order.sort_by_key(|span| self.spans[*span].start);
        let mut new_indexes = vec![0; order.len()];
        for (index, span) in (0..).zip(&order) {
            new_indexes[*span] = index;
        }
        let first = order.first().map_or(0, |span| self.spans[*span].start);
        let reindexed = |span: OutlineSpan| OutlineSpan {
            parent: span
                .parent
                .index()
                .map_or(span.parent, |parent| ParentRef::At(new_indexes[parent])),
            start: (span.start - first).min(MAX_NANOS),
            ..span
        };
        self.spans = order.iter().map(|span| reindexed(self.spans[*span])).collect();
        self.origin = UnixNanos(self.origin.0.saturating_add_signed(first));
    }
}
