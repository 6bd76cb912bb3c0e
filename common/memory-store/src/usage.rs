//! Reference implementation of storage usage queries. Spans in memory are counted, but use no disk space.

use common_model::span::Span;
use common_plan::query::usage::{UsageQuery, UsageTotals};
use common_plan::query::{AggregateGroups, GroupKey};

/// `matching` are the spans that match the plan.
pub(super) fn groups(query: &UsageQuery, matching: &[&Span]) -> AggregateGroups {
    let mut groups = query.empty_groups();
    let query = match query {
        UsageQuery::Spans(query) if !query.by_part => query,
        _ => return groups,
    };
    let one_span = UsageTotals {
        spans: 1,
        spans_in_wal: 1,
        ..UsageTotals::default()
    };
    for span in matching {
        let mut key = Vec::new();
        for column in query.by.iter().cloned() {
            GroupKey { column, bucket: None }.write_for_span(span, &mut key);
        }
        query.time_key(query.interval_index(span.start.0)).write(&mut key);
        one_span.add_to(&mut groups, &key);
    }
    groups
}
