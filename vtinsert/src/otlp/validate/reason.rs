//! Why spans are rejected, and how that is told: as text for the client, as label for metrics.

use common::otlp::wire::WireError;
use std::fmt;

/// What is wrong with a span, or with the resource or scope it came under.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    TraceId,
    SpanId,
    ParentId,
    StartTooOld,
    /// It is too old as its day takes no more spans
    DayClosed,
    /// Seconds, milli- or microseconds in place of nanoseconds
    StartIn1970,
    StartTooNew,
    TooManyAttributes,
    /// It would take many times its size in memory
    MostlyEmpty,
    KeyTooLong,
    ValueTooDeep,
    NotUtf8,
    NotProtobuf,
    /// In a form that is neither protobuf nor OTLP
    Unreadable,
}

/// All reasons, in the order of the enumeration.
const REASONS: [Reason; 14] = [
    Reason::TraceId,
    Reason::SpanId,
    Reason::ParentId,
    Reason::StartTooOld,
    Reason::DayClosed,
    Reason::StartIn1970,
    Reason::StartTooNew,
    Reason::TooManyAttributes,
    Reason::MostlyEmpty,
    Reason::KeyTooLong,
    Reason::ValueTooDeep,
    Reason::NotUtf8,
    Reason::NotProtobuf,
    Reason::Unreadable,
];

/// Where a reason was found; a bad resource or scope takes all its spans with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Span,
    Resource,
    Scope,
}

const PLACES: [Place; 3] = [Place::Span, Place::Resource, Place::Scope];

impl From<WireError> for Reason {
    fn from(error: WireError) -> Self {
        match error {
            WireError::NotUtf8(_) => Self::NotUtf8,
            _ => Self::NotProtobuf,
        }
    }
}

impl Reason {
    /// The value of the label `reason` of `vt_rows_dropped_total`: VictoriaTraces' names where it has one.
    pub fn label(self) -> &'static str {
        match self {
            Self::TraceId => "invalid_trace_id",
            Self::SpanId => "invalid_span_id",
            Self::ParentId => "invalid_parent_span_id",
            Self::StartTooOld | Self::StartIn1970 => "too_small_timestamp",
            Self::DayClosed => "closed_day",
            Self::StartTooNew => "too_big_timestamp",
            Self::TooManyAttributes => "too_many_fields",
            Self::MostlyEmpty => "too_many_empty_fields",
            Self::KeyTooLong => "too_long_field_name",
            Self::ValueTooDeep => "too_deep_value",
            Self::NotUtf8 => "invalid_utf8",
            Self::NotProtobuf => "invalid_protobuf",
            Self::Unreadable => "invalid_span",
        }
    }

    /// All reasons that there are.
    pub fn all() -> impl Iterator<Item = Self> {
        REASONS.into_iter()
    }

    fn text(self) -> &'static str {
        match self {
            Self::TraceId => "trace id must be 16 bytes, not zero",
            Self::SpanId => "span id must be 8 bytes, not zero",
            Self::ParentId => "parent span id must be 8 bytes or absent",
            Self::StartTooOld => "start time is older than --retentionPeriod",
            Self::DayClosed => "start time is in a read-only partition",
            Self::StartIn1970 => {
                "start time is in 1970: timestamps must be Unix nanoseconds, not seconds or milliseconds"
            }
            Self::StartTooNew => "start time is later than --futureRetention allows",
            Self::TooManyAttributes => "more attributes than --insert.maxAttributesPerSpan",
            Self::MostlyEmpty => "too many attributes, events or links, most of them empty",
            Self::KeyTooLong => "attribute key longer than --insert.maxKeyLength",
            Self::ValueTooDeep => "attribute value nested deeper than --insert.maxValueDepth",
            Self::NotUtf8 => "string is not valid UTF-8",
            Self::NotProtobuf => "not valid protobuf",
            Self::Unreadable => "cannot be read",
        }
    }
}

/// How many spans of one message were rejected for what.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Rejections {
    counts: [[u64; REASONS.len()]; PLACES.len()],
}

impl Rejections {
    /// Counts `spans` more; none for a bad resource or scope that had no spans.
    pub fn add(&mut self, place: Place, reason: Reason, spans: u64) {
        if let Some(count) = self
            .counts
            .get_mut(place as usize)
            .and_then(|row| row.get_mut(reason as usize))
        {
            *count = count.saturating_add(spans);
        }
    }

    /// Counts what another list has, too.
    pub fn add_all(&mut self, others: &Self) {
        others
            .iter()
            .for_each(|(place, reason, spans)| self.add(place, reason, spans));
    }

    /// Has spans count for another reason than they were rejected for.
    pub(crate) fn rename(&mut self, from: Reason, to: Reason) {
        let renamed = |reason| if reason == from { to } else { reason };
        for (place, reason, spans) in std::mem::take(self).iter() {
            self.add(place, renamed(reason), spans);
        }
    }

    /// Whether spans were rejected for this reason.
    pub fn has(&self, reason: Reason) -> bool {
        self.iter().any(|(_, found, _)| found == reason)
    }

    /// Rejected spans.
    pub fn total(&self) -> u64 {
        self.counts.iter().flatten().sum()
    }

    /// Counts above zero.
    pub fn iter(&self) -> impl Iterator<Item = (Place, Reason, u64)> + '_ {
        self.counts.iter().zip(PLACES).flat_map(|(row, place)| {
            row.iter()
                .zip(REASONS)
                .filter(|(count, _)| **count > 0)
                .map(move |(count, reason)| (place, reason, *count))
        })
    }
}

impl fmt::Display for Rejections {
    /// `3 spans: trace id must be 16 bytes, not zero; 1 span: text is not valid utf-8 (resource)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write("span", f)
    }
}

impl Rejections {
    /// As it is displayed, with another word for what was rejected.
    pub(crate) fn write(&self, noun: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (place, reason, count)) in self.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            let plural = if count == 1 { "" } else { "s" };
            let place = match place {
                Place::Span => "",
                Place::Resource => " (in the resource)",
                Place::Scope => " (in the scope)",
            };
            write!(f, "{separator}{count} {noun}{plural}: {}{place}", reason.text())?;
        }
        Ok(())
    }
}
