//! Spans and traces as OTLP defines them (`opentelemetry.proto.trace.v1`), with every field kept.

use crate::ids::{SpanId, TraceId};
use crate::time::UnixNanos;
use crate::value::{AttrValue, Attribute, find_path};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

pub mod dedup;
pub mod detached_events;
pub mod parents;
pub mod sampling;
pub mod weight;

/// Attribute key of a resource that names its service.
pub const SERVICE_NAME: &str = "service.name";

/// Attribute key under which a span keeps `Span.type`. OpenTelemetry proposes it for formats that lack this field.
pub const SPAN_TYPE_KEY: &str = "otel.span.type";

/// `Span.SpanKind`. An open enumeration, so unknown values are preserved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct SpanKind(pub i32);

impl SpanKind {
    pub const UNSPECIFIED: Self = Self(0);
    pub const INTERNAL: Self = Self(1);
    pub const SERVER: Self = Self(2);
    pub const CLIENT: Self = Self(3);
    pub const PRODUCER: Self = Self(4);
    pub const CONSUMER: Self = Self(5);

    /// Lower-case name; empty for unspecified and unknown kinds.
    pub fn name(self) -> &'static str {
        match self {
            Self::INTERNAL => "internal",
            Self::SERVER => "server",
            Self::CLIENT => "client",
            Self::PRODUCER => "producer",
            Self::CONSUMER => "consumer",
            _ => "",
        }
    }

    /// Parses a lowercase name. `unspecified` and the empty string give [`Self::UNSPECIFIED`].
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "" | "unspecified" => Self::UNSPECIFIED,
            "internal" => Self::INTERNAL,
            "server" => Self::SERVER,
            "client" => Self::CLIENT,
            "producer" => Self::PRODUCER,
            "consumer" => Self::CONSUMER,
            _ => return None,
        })
    }
}

/// `Status.StatusCode`: an open enumeration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct StatusCode(pub i32);

impl StatusCode {
    pub const UNSET: Self = Self(0);
    pub const OK: Self = Self(1);
    pub const ERROR: Self = Self(2);
}

/// The entity that emitted the spans, typically a service instance.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Resource {
    pub attributes: Vec<Attribute>,
    pub dropped_attributes_count: u32,
    /// `ResourceSpans.schema_url`
    pub schema_url: Arc<str>,
}

impl Resource {
    /// Returns the string form of `service.name`, which searches match against. Empty if the attribute is missing.
    pub fn service_name(&self) -> Cow<'_, str> {
        match find_path(&self.attributes, SERVICE_NAME) {
            None => Cow::Borrowed(""),
            Some(AttrValue::Str(name)) => Cow::Borrowed(name),
            Some(other) => Cow::Owned(other.to_text()),
        }
    }
}

/// The instrumentation library that created the spans.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct InstrumentationScope {
    pub name: Arc<str>,
    pub version: Arc<str>,
    pub attributes: Vec<Attribute>,
    pub dropped_attributes_count: u32,
    /// `ScopeSpans.schema_url`
    pub schema_url: Arc<str>,
}

/// A timestamped event of a span.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SpanEvent {
    pub time: UnixNanos,
    pub name: Arc<str>,
    pub attributes: Vec<Attribute>,
    pub dropped_attributes_count: u32,
}

/// A reference to another span. Ids that are empty or have the wrong length, which occurs in practice, are treated as
/// absent.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SpanLink {
    pub trace_id: TraceId,
    pub span_id: SpanId,
    pub trace_state: Arc<str>,
    pub attributes: Vec<Attribute>,
    pub dropped_attributes_count: u32,
    pub flags: u32,
}

/// One span, with its resource and instrumentation scope.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Span {
    pub trace_id: TraceId,
    pub span_id: SpanId,
    /// Absent for a root span.
    pub parent_span_id: Option<SpanId>,
    pub trace_state: Arc<str>,
    pub flags: u32,
    pub name: Arc<str>,
    pub kind: SpanKind,
    pub start: UnixNanos,
    pub end: UnixNanos,
    pub attributes: Vec<Attribute>,
    pub dropped_attributes_count: u32,
    pub events: Vec<SpanEvent>,
    pub dropped_events_count: u32,
    pub links: Vec<SpanLink>,
    pub dropped_links_count: u32,
    pub status_code: StatusCode,
    pub status_message: Arc<str>,
    pub resource: Arc<Resource>,
    pub scope: Arc<InstrumentationScope>,
}

/// Returns end minus start in nanoseconds. Returns 0 if the end is unset, is before the start, or is more than 292
/// years after it.
pub fn duration_nanos(start: u64, end: u64) -> u64 {
    end.wrapping_sub(start).cast_signed().max(0).cast_unsigned()
}

/// Records with the same identity are the same span, unless their endings conflict. See [`dedup`].
pub type SpanIdentity<'a> = (TraceId, SpanId, SpanKind, UnixNanos, &'a str);

impl Span {
    /// See [`duration_nanos`].
    pub fn duration_nanos(&self) -> u64 {
        duration_nanos(self.start.0, self.end.0)
    }

    pub fn identity(&self) -> SpanIdentity<'_> {
        (self.trace_id, self.span_id, self.kind, self.start, &self.name)
    }

    pub fn ending(&self) -> dedup::SpanEnding {
        dedup::SpanEnding {
            duration: self.duration_nanos(),
            status: self.status_code,
        }
    }

    /// Returns the name of the service that emitted the span. Empty if the resource has none.
    pub fn service_name(&self) -> Cow<'_, str> {
        self.resource.service_name()
    }
}

/// The spans of one trace, deduplicated and ordered by start time.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Trace {
    pub trace_id: TraceId,
    pub spans: Vec<Span>,
}

impl Trace {
    /// Sorts spans by (start, span id), and merges duplicate records of the same span.
    pub fn new(trace_id: TraceId, mut spans: Vec<Span>) -> Self {
        let order = |a: &Span, b: &Span| {
            let by_identity = (a.start, a.span_id, a.kind, &a.name).cmp(&(b.start, b.span_id, b.kind, &b.name));
            by_identity.then_with(|| b.ending().cmp(&a.ending()))
        };
        spans.sort_by(order);
        if dedup::may_have_duplicates(&spans) {
            spans = dedup::deduplicate(spans);
            spans.sort_by(order);
        }
        Self { trace_id, spans }
    }

    /// The earliest start of its spans; 0 for an empty trace.
    pub fn start(&self) -> UnixNanos {
        self.spans.iter().map(|s| s.start).min().unwrap_or_default()
    }
}
