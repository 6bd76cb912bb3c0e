//! All spans of a trace with the little that says how it went: who called whom, when, and what failed.

use super::records::{self, MISSING, ROOT, Record};
use common::ids::{SpanId, TraceId};
use common::span::{SpanKind, StatusCode};
use common::time::UnixNanos;
use std::sync::Arc;

/// Times are cut to this, 73 years, so that sums and differences of two cannot overflow.
pub(super) const LONGEST: i64 = 1 << 61;

/// A trace of at least one span. No span is its own ancestor.
#[derive(Clone, Debug)]
pub struct Outline {
    pub id: TraceId,
    /// When its first span begins
    pub origin: UnixNanos,
    /// In the order of their start
    pub spans: Vec<OutlineSpan>,
    pub texts: Arc<OutlineTexts>,
}

/// What the codes of spans stand for. Traces that were read together share them.
#[derive(Default, Debug)]
pub struct OutlineTexts {
    pub names: Vec<Arc<str>>,
    pub services: Vec<Arc<str>>,
    pub attributes: Vec<Arc<str>>,
}

/// Times are nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutlineSpan {
    pub id: SpanId,
    pub parent: Parent,
    /// Since the origin
    pub start: i64,
    pub duration: i64,
    /// How much later `start` is than its sender said, because that one's clock is wrong
    pub moved: i64,
    pub kind: SpanKind,
    pub status: StatusCode,
    pub name: u32,
    pub service: u32,
    pub attribute: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Parent {
    #[default]
    None,
    /// The span names one that is not stored
    Missing,
    At(usize),
}

impl Parent {
    /// Out of its [`Self::number`].
    pub fn of_number(number: i64) -> Self {
        match usize::try_from(number) {
            Ok(place) => Self::At(place),
            Err(_) if number == ROOT => Self::None,
            Err(_) => Self::Missing,
        }
    }

    /// The place, or -1 for none, or -2 for a missing one.
    pub fn number(self) -> i64 {
        match self {
            Self::None => ROOT,
            Self::Missing => MISSING,
            Self::At(place) => i64::try_from(place).unwrap_or(MISSING),
        }
    }

    pub fn place(self) -> Option<usize> {
        match self {
            Self::At(place) => Some(place),
            Self::None | Self::Missing => None,
        }
    }
}

impl OutlineSpan {
    pub fn end(&self) -> i64 {
        self.start + self.duration
    }

    pub fn is_failed(&self) -> bool {
        self.status == StatusCode::ERROR
    }

    /// The codes of service and name.
    pub fn operation(&self) -> (u32, u32) {
        (self.service, self.name)
    }

    /// Whether `child` takes a message that this span sent. Nobody waits for it then.
    pub(super) fn sends_to(&self, child: &Self) -> bool {
        self.kind == SpanKind::PRODUCER && child.kind == SpanKind::CONSUMER
    }
}

/// A time within the bounds of an outline.
pub(super) fn bounded(nanos: u64) -> i64 {
    i64::try_from(nanos).unwrap_or(LONGEST).min(LONGEST)
}

impl Outline {
    /// Of what storage has; nothing without spans.
    pub(super) fn stored(id: TraceId, mut records: Vec<Record>, texts: Arc<OutlineTexts>) -> Option<Self> {
        records::order(&mut records);
        let origin = records.first()?.start;
        let span = |(record, parent): (&Record, i64)| OutlineSpan {
            id: record.id,
            parent: Parent::of_number(parent),
            start: bounded(record.start - origin),
            duration: bounded(record.duration),
            moved: 0,
            kind: SpanKind(record.kind.into()),
            status: StatusCode(record.status.into()),
            name: record.name,
            service: record.service,
            attribute: record.attribute,
        };
        Some(Self {
            id,
            origin: UnixNanos(origin),
            spans: records.iter().zip(records::parents(&records)).map(span).collect(),
            texts,
        })
    }

    /// Of spans that somebody brings, in any order.
    ///
    /// # Errors
    /// Without spans, and where one has a parent or a text that is not there.
    pub fn given(origin: UnixNanos, mut spans: Vec<OutlineSpan>, texts: OutlineTexts) -> Result<Self, String> {
        if spans.is_empty() {
            return Err("the trace has no spans".to_owned());
        }
        for (place, span) in spans.iter().enumerate() {
            let codes = [
                ("parent", span.parent.place(), spans.len()),
                ("name", Some(span.name as usize), texts.names.len()),
                ("service", Some(span.service as usize), texts.services.len()),
                (
                    "attribute",
                    span.attribute.map(|code| code as usize),
                    texts.attributes.len(),
                ),
            ];
            for (what, code, count) in codes {
                if let Some(code) = code.filter(|code| *code >= count) {
                    return Err(format!("span {place} has {what} {code}, but there are only {count}"));
                }
            }
        }
        let mut parents: Vec<i64> = spans.iter().map(|span| span.parent.number()).collect();
        records::open_circles(&mut parents);
        for (span, parent) in spans.iter_mut().zip(parents) {
            span.parent = Parent::of_number(parent);
            span.start = span.start.clamp(-LONGEST, LONGEST);
            span.duration = span.duration.clamp(0, LONGEST);
        }
        let mut outline = Self {
            id: TraceId::default(),
            origin,
            spans,
            texts: Arc::new(texts),
        };
        outline.sort();
        Ok(outline)
    }

    pub fn name(&self, span: usize) -> &Arc<str> {
        &self.texts.names[self.spans[span].name as usize]
    }

    pub fn service(&self, span: usize) -> &Arc<str> {
        &self.texts.services[self.spans[span].service as usize]
    }

    /// How long the message waited that a span takes from its parent, if it does.
    pub(super) fn waited(&self, span: usize) -> Option<i64> {
        let span = &self.spans[span];
        let parent = &self.spans[span.parent.place()?];
        parent.sends_to(span).then(|| (span.start - parent.end()).max(0))
    }

    /// When a span ended by the clock of its sender.
    pub(super) fn recorded_end(&self, span: usize) -> UnixNanos {
        let span = &self.spans[span];
        UnixNanos((self.origin.0).saturating_add_signed(span.end().saturating_sub(span.moved)))
    }

    /// Brings spans into the order of their start, and has the first one begin at the origin. Their places change.
    pub(super) fn sort(&mut self) {
        let mut order: Vec<usize> = (0..self.spans.len()).collect();
        order.sort_by_key(|span| self.spans[*span].start);
        let mut places = vec![0; order.len()];
        for (place, span) in order.iter().enumerate() {
            places[*span] = place;
        }
        let first = order.first().map_or(0, |span| self.spans[*span].start);
        let placed = |span: OutlineSpan| OutlineSpan {
            parent: span.parent.place().map_or(span.parent, |up| Parent::At(places[up])),
            start: (span.start - first).min(LONGEST),
            ..span
        };
        self.spans = order.iter().map(|span| placed(self.spans[*span])).collect();
        self.origin = UnixNanos(self.origin.0.saturating_add_signed(first));
    }
}
