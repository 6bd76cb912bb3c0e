//! The identity of a span in an erasure list. It contains none of the span's strings.

use crate::ids::SpanId;
use crate::span::dedup::{MICROSECOND, MISSING_START_KEY, SpanEnding, may_be_same_time, portable_kind};
use crate::span::detached_events::DETACHED_EVENT_KIND;
use crate::span::{Span, SpanKind, StatusCode};
use crate::value::find;
use std::collections::BTreeMap;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The fields that distinguish a span from the others in its trace. The span id is not enough, because a client span
/// and a server span may share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedSpan {
    pub(super) id: SpanId,
    kind: SpanKind,
    /// `None` if the span arrived without a start time.
    start: Option<u64>,
    /// 32 bits of a hash of the name; `None` if the span has no name.
    name: Option<u32>,
    is_finished: bool,
    /// Only if another span may have all the other fields in common. Without it, the entry covers such spans too.
    ending: Option<SpanEnding>,
}

impl ListedSpan {
    /// Creates the identity of a span that has a start time. Times are in nanoseconds.
    pub fn new(id: SpanId, kind: SpanKind, start: u64, duration: u64, name: &str) -> Self {
        Self {
            id,
            kind,
            start: Some(start),
            name: (!name.is_empty()).then(|| (xxh3_64(name.as_bytes()) >> 32) as u32),
            is_finished: duration > 0,
            ending: None,
        }
    }

    /// Narrows the identity, so that it excludes the spans whose endings conflict with this one.
    #[must_use]
    pub fn with_ending(self, ending: SpanEnding) -> Self {
        Self {
            ending: Some(ending),
            ..self
        }
    }

    /// Returns the identities of the spans of one trace, in their order. They have an ending only where it is needed,
    /// because release 0.7.0 cannot read it.
    pub fn for_trace(spans: &[Span]) -> Vec<Self> {
        let mut counts: BTreeMap<Self, usize> = BTreeMap::new();
        for span in spans {
            *counts.entry(Self::from_span(span).shared_fields()).or_default() += 1;
        }
        let identify = |span: &Span| {
            let listed = Self::from_span(span);
            // With times in whole seconds, as CI exporters have them, such a span may still arrive.
            let is_coarse = listed.start.is_some_and(|start| start.is_multiple_of(NANOS_PER_SECOND));
            if is_coarse || (listed.start.is_some() && counts.get(&listed.shared_fields()) > Some(&1)) {
                listed.with_ending(span.ending())
            } else {
                listed
            }
        };
        spans.iter().map(identify).collect()
    }

    /// Returns the fields that are equal in spans that differ only in their endings.
    fn shared_fields(self) -> Self {
        Self {
            is_finished: true,
            ending: None,
            ..self
        }
    }

    pub(super) fn has_ending(&self) -> bool {
        self.ending.is_some()
    }

    pub fn from_span(span: &Span) -> Self {
        if span.kind == DETACHED_EVENT_KIND {
            // A detached event may belong to any span with this id.
            let unknown = Self::new(span.span_id, SpanKind::UNSPECIFIED, 0, 0, "");
            return Self { start: None, ..unknown };
        }
        let listed = Self::new(span.span_id, span.kind, span.start.0, span.duration_nanos(), &span.name);
        Self {
            start: listed
                .start
                .filter(|_| find(&span.attributes, MISSING_START_KEY).is_none()),
            ..listed
        }
    }

    /// True if both are records of the same span, by the rule in [`crate::span::dedup`].
    pub(super) fn is_same_span(&self, other: &Self) -> bool {
        if self.id != other.id {
            return false;
        }
        if self.start.is_some() && self.shared_fields() == other.shared_fields() {
            let endings = self.ending.zip(other.ending);
            return endings.is_none_or(|(ending, other)| ending.is_compatible_with(other));
        }
        if self.may_be_lossy_copy(other) {
            return true;
        }
        if !self.is_partial() && !other.is_partial() {
            return false;
        }
        let kinds_fit = self.kind == other.kind || [self.kind, other.kind].contains(&SpanKind::UNSPECIFIED);
        let may_be_renamed = self.is_finished != other.is_finished || self.start.is_some() != other.start.is_some();
        kinds_fit
            && are_compatible(self.start, other.start)
            && (may_be_renamed || are_compatible(self.name, other.name))
    }

    /// True if one record may be a lossy copy of the other. Most entries have no duration, so only the starts are compared.
    fn may_be_lossy_copy(&self, other: &Self) -> bool {
        let Some((start, other_start)) = self.start.zip(other.start) else {
            return false;
        };
        let is_same_start = if start == other_start {
            start.is_multiple_of(MICROSECOND)
        } else {
            may_be_same_time(start, other_start)
        };
        // A hash does not show whether a name was lowercased, so a start that lost its nanoseconds has to suffice.
        let names_fit = self.name == other.name || (1..MICROSECOND).contains(&start.abs_diff(other_start));
        is_same_start && names_fit && portable_kind(self.kind) == portable_kind(other.kind)
    }

    fn is_partial(&self) -> bool {
        !self.is_finished || self.start.is_none() || self.name.is_none()
    }

    /// Parses the output of `Display`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split(' ').collect();
        let [id, kind, start, name, is_finished, ending @ ..] = words.as_slice() else {
            return None;
        };
        let ending = match ending {
            [] => None,
            // The parentheses reveal a truncated number.
            [duration, status] => Some(SpanEnding {
                duration: duration.strip_prefix('(')?.parse().ok()?,
                status: StatusCode(status.strip_suffix(')')?.parse().ok()?),
            }),
            _ => return None,
        };
        Some(Self {
            id: id.parse().ok()?,
            kind: SpanKind(kind.parse().ok()?),
            start: unless_unknown(start).map(str::parse).transpose().ok()?,
            name: unless_unknown(name).map(str::parse).transpose().ok()?,
            is_finished: is_finished.parse().ok()?,
            ending,
        })
    }
}

/// True if the values are equal or either one is unknown.
fn are_compatible<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

const UNKNOWN: &str = "-";

fn unless_unknown(word: &str) -> Option<&str> {
    (word != UNKNOWN).then_some(word)
}

impl fmt::Display for ListedSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |number: Option<u64>| number.map_or_else(|| UNKNOWN.to_owned(), |number| number.to_string());
        let start = word(self.start);
        let name = word(self.name.map(u64::from));
        write!(f, "{} {} {start} {name} {}", self.id, self.kind.0, self.is_finished)?;
        match self.ending {
            Some(SpanEnding { duration, status }) => write!(f, " ({duration} {})", status.0),
            None => Ok(()),
        }
    }
}
