//! Finds the trace ids that may lack their last digits. A parser cannot refuse them, because it cannot tell them from
//! the complete ids that Tempo and Jaeger show without leading zeros.

use common_model::value::AttrValue;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, CompareOp, Predicate, SpanField, SpanFilter, TextMatch};

/// Returns such an id, padded with zeros, if it is among those that `condition` selects.
pub(super) fn cut_off_id(condition: &SpanFilter) -> Option<&str> {
    match condition {
        SpanFilter::Or(alternatives) => alternatives.iter().find_map(cut_off_id),
        SpanFilter::Test(Column::Field(SpanField::TraceId), predicate) => {
            selected_values(predicate).into_iter().find(|id| is_almost_complete(id))
        }
        _ => None,
    }
}

fn selected_values(predicate: &Predicate) -> Vec<&str> {
    match predicate {
        Predicate::Compare(CompareOp::Equal, AttrValue::Str(id)) | Predicate::Text(TextMatch::Equals(id)) => {
            vec![&**id]
        }
        Predicate::Text(TextMatch::In(ids)) | Predicate::Like(TextMatch::In(ids)) => {
            ids.iter().map(|id| &**id).collect()
        }
        Predicate::Field(TextFilter::Exact(id) | TextFilter::Phrase(id)) => vec![id.as_str()],
        Predicate::Field(TextFilter::In(ids)) => ids.iter().map(String::as_str).collect(),
        _ => Vec::new(),
    }
}

/// True if up to five digits are missing from 64 or 128 bits. Filters refuse ids that lack more.
fn is_almost_complete(id: &str) -> bool {
    matches!(id.trim_start_matches('0').len(), 11..=15 | 27..=31)
}
