//! Summarizes the work below a tool call: a few of its descendant spans, and the span in which its failure originated.

use super::content::{MAX_NAME_BYTES, strip_stack_trace};
use super::excerpt::ellipsize;
use crate::trace::outline::TraceOutline;
use crate::trace::tree::OutlineTree;
use common_model::span::SpanKind;
use common_plan::query::{Column, SpanField};
use serde::Serialize;
use std::cmp::Reverse;
use std::iter::successors;
use std::sync::Arc;

const MAX_LISTED_SPANS: usize = 6;

/// Returns the columns that describe a span next to its name. The first one with a value is used.
pub(super) fn remark_columns() -> Vec<Column> {
    let keys = [
        "db.query.text",
        "db.statement",
        "http.response.status_code",
        "http.status_code",
        "messaging.destination.name",
        "error.type",
    ];
    let mut columns = vec![Column::Field(SpanField::StatusMessage)];
    columns.extend(keys.map(Column::span));
    columns
}

/// The most relevant descendants of a tool's span.
#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct DownstreamSpans {
    /// In tree order
    pub spans: Vec<DownstreamSpan>,
    pub more_spans: usize,
    /// If the tool failed, its deepest failed descendant
    pub cause: Option<DownstreamSpan>,
}

/// A descendant of a tool's span.
#[derive(Debug, Serialize)]
pub struct DownstreamSpan {
    pub span: String,
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub remark: Option<Arc<str>>,
    pub duration: i64,
    pub failed: bool,
    /// Number of listed spans that are its ancestors
    pub depth: usize,
}

/// Returns the deepest failed descendant of each span. The search follows failed children if there are any, and the
/// last of several, because the parent evidently recovered from the earlier ones.
pub(super) fn failure_origins(outline: &TraceOutline, tree: &OutlineTree) -> Vec<Option<usize>> {
    let mut origins = vec![None; outline.spans.len()];
    for &span in tree.preorder.iter().rev() {
        let children = || tree.children(span).iter().rev().copied();
        let failed = children().find(|child| outline.spans[*child].is_failed());
        origins[span] = match failed {
            Some(child) => origins[child].or(Some(child)),
            None => children().find_map(|child| origins[child]),
        };
    }
    origins
}

impl DownstreamSpans {
    /// `descendants` must be in tree order.
    pub(super) fn new(outline: &TraceOutline, tool: usize, descendants: &[usize], cause: Option<usize>) -> Self {
        let priority = |index: &usize| {
            let span = &outline.spans[descendants[*index]];
            let is_other_service = span.service != outline.spans[tool].service;
            let is_cause = cause == Some(descendants[*index]);
            let is_entry = is_other_service && span.kind == SpanKind::SERVER;
            Reverse((is_cause, span.is_failed(), is_entry, is_other_service, span.duration))
        };
        let mut indexes: Vec<usize> = (0..descendants.len()).collect();
        indexes.sort_by_key(priority);
        indexes.truncate(MAX_LISTED_SPANS);
        indexes.sort_unstable();
        let listed: Vec<usize> = indexes.into_iter().map(|index| descendants[index]).collect();
        let depth = |span: usize| {
            let ancestors = successors(Some(span), |span| outline.spans[*span].parent.index()).skip(1);
            ancestors
                .take_while(|ancestor| *ancestor != tool)
                .filter(|ancestor| listed.contains(ancestor))
                .count()
        };
        let cause = cause.filter(|_| outline.spans[tool].is_failed());
        Self {
            spans: listed
                .iter()
                .map(|span| describe_span(outline, *span, depth(*span)))
                .collect(),
            more_spans: descendants.len() - listed.len(),
            cause: cause.map(|span| describe_span(outline, span, 0)),
        }
    }
}

fn describe_span(outline: &TraceOutline, span: usize, depth: usize) -> DownstreamSpan {
    let outline_span = &outline.spans[span];
    let remark = outline_span
        .attribute
        .and_then(|code| outline.strings.attributes.get(code as usize));
    DownstreamSpan {
        span: outline_span.id.to_string(),
        service: ellipsize(outline.service(span), MAX_NAME_BYTES),
        name: ellipsize(outline.name(span), MAX_NAME_BYTES),
        remark: remark.map(|remark| ellipsize(&strip_stack_trace(remark), MAX_NAME_BYTES)),
        duration: outline_span.duration,
        failed: outline_span.is_failed(),
        depth,
    }
}
