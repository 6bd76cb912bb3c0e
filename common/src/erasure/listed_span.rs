//! A span as a list names it: without any text of it.

use crate::ids::SpanId;
use crate::span::carried::CARRIER;
use crate::span::repeats::NO_START;
use crate::span::{Span, SpanKind};
use crate::value::find;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

/// What tells a span from the others of its trace. Its id alone does not: a client's and a server's span may share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedSpan {
    pub(super) id: SpanId,
    kind: SpanKind,
    /// `None` where it came without one
    start: Option<u64>,
    /// Some bits of a hash; `None` where it has no name
    name: Option<u32>,
    is_finished: bool,
}

impl ListedSpan {
    /// Of a span that has a start. Times are in nanoseconds.
    pub fn new(id: SpanId, kind: SpanKind, start: u64, duration: u64, name: &str) -> Self {
        Self {
            id,
            kind,
            start: Some(start),
            name: (!name.is_empty()).then(|| (xxh3_64(name.as_bytes()) >> 32) as u32),
            is_finished: duration > 0,
        }
    }

    pub fn of(span: &Span) -> Self {
        if span.kind == CARRIER {
            // Its events may be those of any span with its id.
            let unknown = Self::new(span.span_id, SpanKind::UNSPECIFIED, 0, 0, "");
            return Self { start: None, ..unknown };
        }
        let listed = Self::new(span.span_id, span.kind, span.start.0, span.duration_nanos(), &span.name);
        Self {
            start: listed.start.filter(|_| find(&span.attributes, NO_START).is_none()),
            ..listed
        }
    }

    /// Whether both are records of one span, by the rule of [`crate::span::repeats`].
    pub(super) fn is_same_span(&self, other: &Self) -> bool {
        if self.id != other.id {
            return false;
        }
        if !self.is_part() && !other.is_part() {
            return self == other;
        }
        let kinds_fit = self.kind == other.kind || [self.kind, other.kind].contains(&SpanKind::UNSPECIFIED);
        let may_be_renamed = self.is_finished != other.is_finished || self.start.is_some() != other.start.is_some();
        kinds_fit && agree(self.start, other.start) && (may_be_renamed || agree(self.name, other.name))
    }

    fn is_part(&self) -> bool {
        !self.is_finished || self.start.is_none() || self.name.is_none()
    }

    /// Reads what `Display` writes.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split(' ').collect();
        let [id, kind, start, name, is_finished] = words.as_slice() else {
            return None;
        };
        Some(Self {
            id: id.parse().ok()?,
            kind: SpanKind(kind.parse().ok()?),
            start: known(start).map(str::parse).transpose().ok()?,
            name: known(name).map(str::parse).transpose().ok()?,
            is_finished: is_finished.parse().ok()?,
        })
    }
}

/// What one of them does not say contradicts nothing.
fn agree<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

const UNKNOWN: &str = "-";

fn known(word: &str) -> Option<&str> {
    (word != UNKNOWN).then_some(word)
}

impl fmt::Display for ListedSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |number: Option<u64>| number.map_or_else(|| UNKNOWN.to_owned(), |number| number.to_string());
        let (start, name) = (word(self.start), word(self.name.map(u64::from)));
        write!(f, "{} {} {start} {name} {}", self.id, self.kind.0, self.is_finished)
    }
}
