//! Removes invalid span links.

use super::add_warning;
use common_model::span::Span;

/// Removes links without a trace id and adds a warning for each.
pub(crate) fn remove_without_trace(spans: &mut [Span]) {
    for span in spans {
        let original_count = span.links.len();
        span.links.retain(|link| !link.trace_id.is_zero());
        for _ in span.links.len()..original_count {
            add_warning(span, "Invalid span link removed".to_owned());
        }
    }
}
