//! Rules out blocks by the times and the longest duration in their summaries, without any read.

use super::predicate::ColumnPredicate;
use super::value::IntPredicate;
use super::{RowFilter, RowFilterNode};
use common_plan::query::{Column, SpanField};
use vtstorage_format::block::BlockSummary;

impl RowFilter {
    /// Returns false only if no row of a block with this summary matches.
    pub fn may_match_summary(&self, summary: &BlockSummary) -> bool {
        self.conjuncts.iter().all(|(_, node)| node_may_match(node, summary))
    }
}

fn node_may_match(node: &RowFilterNode, summary: &BlockSummary) -> bool {
    match node {
        RowFilterNode::None => false,
        RowFilterNode::And(nodes) => nodes.iter().all(|node| node_may_match(node, summary)),
        RowFilterNode::Or(nodes) => nodes.iter().any(|node| node_may_match(node, summary)),
        RowFilterNode::Predicate(predicate) => predicate.if_absent || predicate_may_match(predicate, summary),
        _ => true,
    }
}

fn predicate_may_match(predicate: &ColumnPredicate, summary: &BlockSummary) -> bool {
    let Column::Field(field) = predicate.column else {
        return true;
    };
    let ints = predicate.value.for_ints();
    let (least, greatest) = match (field, ints) {
        (SpanField::Start, _) => (summary.min_start, summary.max_start),
        (SpanField::Duration, _) => (0, summary.max_duration),
        // A span that ends even later may have the duration 0, because durations are signed.
        (SpanField::End, IntPredicate::Within(_, max)) if max <= i128::from(i64::MAX) => {
            (0, summary.max_start.saturating_add(summary.max_duration))
        }
        _ => return true,
    };
    match ints {
        IntPredicate::Within(min, max) => min <= greatest.into() && max >= least.into(),
        IntPredicate::WithinDoubles(min, max) | IntPredicate::WithinDoublesNonZero(min, max) => {
            min <= greatest as f64 && max >= least as f64
        }
        _ => true,
    }
}
