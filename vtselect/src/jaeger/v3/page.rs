//! Pages of a search. Each goes on behind the last item of the one before, which its token names: so spans that come meanwhile shift
//! nothing, and any node can answer.

use common::ids::{SpanId, TraceId};
use common::span::{Span, SpanKind};
use std::cmp::Reverse;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// Which page is wanted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Page {
    /// `None` for the first
    pub(super) after: Option<Position>,
}

/// Where a span or a trace stands in the order of answers: the newest first, and then by ids. As a text it is a page's token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Position {
    start: Reverse<u64>,
    pub(super) trace: TraceId,
    span: SpanId,
    /// A client and its server may share their id
    kind: SpanKind,
}

impl Position {
    pub(super) fn of_span(span: &Span) -> Self {
        Self {
            start: Reverse(span.start.0),
            trace: span.trace_id,
            span: span.span_id,
            kind: span.kind,
        }
    }

    /// Of a trace whose latest matching span starts then.
    pub(super) fn of_trace(start: u64, trace: TraceId) -> Self {
        Self {
            start: Reverse(start),
            trace,
            span: SpanId::default(),
            kind: SpanKind::UNSPECIFIED,
        }
    }

    pub(super) fn start(&self) -> u64 {
        self.start.0
    }
}

impl Display for Position {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}_{}_{}_{}", self.start(), self.trace, self.span, self.kind.0)
    }
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(token: &str) -> Result<Self, Self::Err> {
        let read = || {
            let [start, trace, span, kind]: [&str; 4] = token.splitn(4, '_').collect::<Vec<_>>().try_into().ok()?;
            Some(Self {
                start: Reverse(start.parse().ok()?),
                trace: trace.parse().ok()?,
                span: span.parse().ok()?,
                kind: SpanKind(kind.parse().ok()?),
            })
        };
        read().ok_or("expected the nextPageToken of an earlier response")
    }
}
