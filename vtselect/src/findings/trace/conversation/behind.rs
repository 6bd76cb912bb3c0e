//! What happened behind a tool: a few of the spans below it, and the one with which its failure began.

use super::super::outline::Outline;
use super::super::tree::Tree;
use super::excerpt::shortened;
use super::notes::{LONGEST_NAME, without_stack};
use common::query::{Column, SpanField};
use common::span::SpanKind;
use serde::Serialize;
use std::cmp::Reverse;
use std::iter::successors;
use std::sync::Arc;

const MAX_LISTED: usize = 6;

/// What is said of a span beside its name: the first of these that it has.
pub(super) fn remarks() -> Vec<Column> {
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

#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Behind {
    /// In the order of the tree
    pub spans: Vec<SpanBehind>,
    pub more_spans: usize,
    /// Of a tool that failed: the deepest failed span below it
    pub cause: Option<SpanBehind>,
}

#[derive(Debug, Serialize)]
pub struct SpanBehind {
    pub span: String,
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub remark: Option<Arc<str>>,
    pub duration: i64,
    pub failed: bool,
    /// How many of the listed spans are above it
    pub depth: usize,
}

/// For each span, the deepest failed one below it. The way goes through failed children where there are any, and of several through
/// the last: those before it were survived.
pub(super) fn causes(outline: &Outline, tree: &Tree) -> Vec<Option<usize>> {
    let mut causes = vec![None; outline.spans.len()];
    for &span in tree.order.iter().rev() {
        let children = || tree.children(span).iter().rev().copied();
        let failed = children().find(|child| outline.spans[*child].is_failed());
        causes[span] = match failed {
            Some(child) => causes[child].or(Some(child)),
            None => children().find_map(|child| causes[child]),
        };
    }
    causes
}

impl Behind {
    /// `below` is in the order of the tree.
    pub(super) fn of(outline: &Outline, tool: usize, below: &[usize], cause: Option<usize>) -> Self {
        let weight = |at: &usize| {
            let span = &outline.spans[below[*at]];
            let is_elsewhere = span.service != outline.spans[tool].service;
            let is_cause = cause == Some(below[*at]);
            let is_entry = is_elsewhere && span.kind == SpanKind::SERVER;
            Reverse((is_cause, span.is_failed(), is_entry, is_elsewhere, span.duration))
        };
        let mut places: Vec<usize> = (0..below.len()).collect();
        places.sort_by_key(weight);
        places.truncate(MAX_LISTED);
        places.sort_unstable();
        let listed: Vec<usize> = places.into_iter().map(|at| below[at]).collect();
        let depth = |span: usize| {
            let way = successors(Some(span), |span| outline.spans[*span].parent.place()).skip(1);
            way.take_while(|up| *up != tool)
                .filter(|up| listed.contains(up))
                .count()
        };
        let cause = cause.filter(|_| outline.spans[tool].is_failed());
        Self {
            spans: listed
                .iter()
                .map(|span| described(outline, *span, depth(*span)))
                .collect(),
            more_spans: below.len() - listed.len(),
            cause: cause.map(|span| described(outline, span, 0)),
        }
    }
}

fn described(outline: &Outline, span: usize, depth: usize) -> SpanBehind {
    let own = &outline.spans[span];
    let remark = own
        .attribute
        .and_then(|code| outline.texts.attributes.get(code as usize));
    SpanBehind {
        span: own.id.to_string(),
        service: shortened(outline.service(span), LONGEST_NAME),
        name: shortened(outline.name(span), LONGEST_NAME),
        remark: remark.map(|remark| shortened(&without_stack(remark), LONGEST_NAME)),
        duration: own.duration,
        failed: own.is_failed(),
        depth,
    }
}
