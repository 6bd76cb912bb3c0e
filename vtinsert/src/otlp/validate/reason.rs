//! Reasons for rejecting spans, with their messages for clients and their metric labels.

use common_model::otlp::wire::ProtobufError;
use std::fmt;
use strum::VariantArray;

/// The reason why a span, or its resource or scope, is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum SpanRejectReason {
    InvalidTraceId,
    InvalidSpanId,
    InvalidParentId,
    StartTooOld,
    /// The span is too old because its partition is read-only.
    ReadOnlyPartition,
    /// The start time is probably in seconds, milliseconds or microseconds instead of nanoseconds.
    StartIn1970,
    StartTooNew,
    TooManyAttributes,
    /// The span has so many empty elements that it would take many times its encoded size in memory.
    MostlyEmpty,
    KeyTooLong,
    ValueTooDeep,
    NotUtf8,
    NotProtobuf,
    /// The span could not be translated from a Jaeger or Zipkin format.
    Unreadable,
}

/// The level at which a problem was found. An invalid resource or scope causes all its spans to be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum RejectLocation {
    Span,
    Resource,
    Scope,
}

impl From<ProtobufError> for SpanRejectReason {
    fn from(error: ProtobufError) -> Self {
        match error {
            ProtobufError::NotUtf8(_) => Self::NotUtf8,
            _ => Self::NotProtobuf,
        }
    }
}

impl SpanRejectReason {
    /// Returns the `reason` label for `vt_rows_dropped_total`. Uses the same values as VictoriaTraces where it has an
    /// equivalent.
    pub fn label(self) -> &'static str {
        match self {
            Self::InvalidTraceId => "invalid_trace_id",
            Self::InvalidSpanId => "invalid_span_id",
            Self::InvalidParentId => "invalid_parent_span_id",
            Self::StartTooOld | Self::StartIn1970 => "too_small_timestamp",
            Self::ReadOnlyPartition => "closed_day",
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

    /// Returns the explanation that the sender receives.
    pub(crate) fn message_at(self, location: RejectLocation) -> String {
        let location = match location {
            RejectLocation::Span => "",
            RejectLocation::Resource => " (in the resource)",
            RejectLocation::Scope => " (in the scope)",
        };
        format!("{}{location}", self.message())
    }

    fn message(self) -> &'static str {
        match self {
            Self::InvalidTraceId => "trace id must be 16 bytes, not zero",
            Self::InvalidSpanId => "span id must be 8 bytes, not zero",
            Self::InvalidParentId => "parent span id must be 8 bytes or absent",
            Self::StartTooOld => "start time is older than --retentionPeriod",
            Self::ReadOnlyPartition => "start time is in a read-only partition",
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

/// Number of rejected spans in one message, by location and reason.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SpanRejections {
    counts: [[u64; SpanRejectReason::VARIANTS.len()]; RejectLocation::VARIANTS.len()],
}

impl SpanRejections {
    /// Adds `spans` to the count. `spans` is zero for an invalid resource or scope that has no spans.
    pub fn add(&mut self, location: RejectLocation, reason: SpanRejectReason, spans: u64) {
        if let Some(count) = self
            .counts
            .get_mut(location as usize)
            .and_then(|row| row.get_mut(reason as usize))
        {
            *count = count.saturating_add(spans);
        }
    }

    /// Adds all counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        other
            .iter()
            .for_each(|(location, reason, spans)| self.add(location, reason, spans));
    }

    /// Moves the counts of reason `from` to reason `to`.
    pub(crate) fn reclassify(&mut self, from: SpanRejectReason, to: SpanRejectReason) {
        let map_reason = |reason| if reason == from { to } else { reason };
        for (location, reason, spans) in std::mem::take(self).iter() {
            self.add(location, map_reason(reason), spans);
        }
    }

    /// True if any span was rejected for this reason.
    pub fn has(&self, reason: SpanRejectReason) -> bool {
        self.iter().any(|(_, found, _)| found == reason)
    }

    /// Returns the total number of rejected spans.
    pub fn total(&self) -> u64 {
        self.counts.iter().flatten().sum()
    }

    /// Iterates over the non-zero counts.
    pub fn iter(&self) -> impl Iterator<Item = (RejectLocation, SpanRejectReason, u64)> + '_ {
        self.counts
            .iter()
            .zip(RejectLocation::VARIANTS)
            .flat_map(|(row, location)| {
                row.iter()
                    .zip(SpanRejectReason::VARIANTS)
                    .filter(|(count, _)| **count > 0)
                    .map(move |(count, reason)| (*location, *reason, *count))
            })
    }
}

impl fmt::Display for SpanRejections {
    /// Formats as `3 spans: trace id must be 16 bytes, not zero; 1 span: string is not valid UTF-8 (in the resource)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_with_noun("span", f)
    }
}

impl SpanRejections {
    /// Formats like `Display`, with `noun` in place of "span".
    pub(crate) fn fmt_with_noun(&self, noun: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (location, reason, count)) in self.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            let plural = if count == 1 { "" } else { "s" };
            write!(f, "{separator}{count} {noun}{plural}: {}", reason.message_at(location))?;
        }
        Ok(())
    }
}
