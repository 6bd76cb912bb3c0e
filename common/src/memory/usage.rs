//! What spans in memory use: they are counted, and take no bytes of any disk.

use crate::query::usage::{UsageQuery, Used};
use crate::query::{GroupKey, Groups};
use crate::span::Span;

/// `matching` are the spans that match the plan.
pub(super) fn groups(query: &UsageQuery, matching: &[&Span]) -> Groups {
    let mut groups = query.empty_groups();
    let query = match query {
        UsageQuery::Spans(query) if !query.by_part => query,
        _ => return groups,
    };
    let one = Used {
        spans: 1,
        spans_in_log: 1,
        ..Used::default()
    };
    for span in matching {
        let mut key = Vec::new();
        for column in query.by.iter().cloned() {
            GroupKey { column, bucket: None }.write_of(span, &mut key);
        }
        query.time_key(query.passed(span.start.0)).write(&mut key);
        one.add_to(&mut groups, &key);
    }
    groups
}
