//! Cursor-based pagination of searches. The page token identifies the last item of the previous page, so newly ingested
//! spans do not shift pages, and any node can serve the next one.

use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_plan::query::traces::SpanNode;
use std::cmp::Reverse;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

/// The `variant` of a cursor that follows all spans with its other fields.
const LAST_VARIANT: u64 = u64::MAX;

/// The requested page.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageRequest {
    /// `None` for the first page.
    pub(super) after: Option<PageCursor>,
}

/// Sort key of a span or trace in the results: newest first, then by ids. Its string form is the page token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct PageCursor {
    start: Reverse<u64>,
    pub(super) trace: TraceId,
    span: SpanId,
    /// Tie-breaker, because a client span and its server span may share an id.
    kind: SpanKind,
    /// Tie-breaker for spans that differ only in their name or duration.
    variant: u64,
}

impl PageCursor {
    pub(super) fn from_span(span: &Span) -> Self {
        Self {
            start: Reverse(span.start.0),
            trace: span.trace_id,
            span: span.span_id,
            kind: span.kind,
            variant: SpanNode::hash_name(span.name.as_bytes()) ^ span.duration_nanos(),
        }
    }

    /// Returns the cursor of a trace whose latest matching span starts at `start`.
    pub(super) fn for_trace(start: u64, trace: TraceId) -> Self {
        Self {
            start: Reverse(start),
            trace,
            span: SpanId::default(),
            kind: SpanKind::UNSPECIFIED,
            variant: LAST_VARIANT,
        }
    }

    pub(super) fn start(&self) -> u64 {
        self.start.0
    }
}

impl Display for PageCursor {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}_{}_{}_{}", self.start(), self.trace, self.span, self.kind.0)?;
        if self.variant != LAST_VARIANT {
            write!(out, ".{}", self.variant)?;
        }
        Ok(())
    }
}

/// The string is not a page token.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("expected the nextPageToken of an earlier response")]
pub(super) struct InvalidPageToken;

impl FromStr for PageCursor {
    type Err = InvalidPageToken;

    fn from_str(token: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (token, variant) = match token.split_once('.') {
                Some((token, variant)) => (token, variant.parse().ok()?),
                None => (token, LAST_VARIANT),
            };
            let [start, trace, span, kind]: [&str; 4] = token.splitn(4, '_').collect::<Vec<_>>().try_into().ok()?;
            Some(Self {
                start: Reverse(start.parse().ok()?),
                trace: trace.parse().ok()?,
                span: span.parse().ok()?,
                kind: SpanKind(kind.parse().ok()?),
                variant,
            })
        };
        parse().ok_or(InvalidPageToken)
    }
}
