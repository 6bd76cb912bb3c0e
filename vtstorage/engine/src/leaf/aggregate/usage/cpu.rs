//! Attributes the CPU time of a query to its tenant, and to the values that its filter requires, such as one service.

use crate::leaf::query::LeafQuery;
use crate::store::{FilterValueHashes, UsageMeter};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::usage::{SpanUsageQuery, UsageTotals};
use common_plan::query::{AggregateGroups, Column, CompareOp, GroupKeyValue, Predicate, SpanFilter, TextMatch};
use hashbrown::HashMap;
use std::borrow::Cow;

/// Returns the attribute values that every span matching `filter` must have.
pub(in crate::leaf) fn required_values(filter: &SpanFilter) -> FilterValueHashes {
    match filter {
        SpanFilter::Test(column, predicate) => {
            let value = only_value(predicate);
            value
                .and_then(|value| attribute_hash(column, &value))
                .into_iter()
                .collect()
        }
        SpanFilter::And(conjuncts) => conjuncts
            .iter()
            .flat_map(|filter| required_values(filter).hashes())
            .collect(),
        SpanFilter::Or(disjuncts) => {
            let intersect = |one: FilterValueHashes, other: FilterValueHashes| {
                one.hashes().filter(|hash| other.contains(*hash)).collect()
            };
            disjuncts
                .iter()
                .map(required_values)
                .reduce(intersect)
                .unwrap_or_default()
        }
        _ => FilterValueHashes::default(),
    }
}

/// Returns the value that a predicate accepts as a string, if it accepts exactly one.
fn only_value(predicate: &Predicate) -> Option<Cow<'_, str>> {
    match predicate {
        Predicate::Is(value) | Predicate::Compare(CompareOp::Equal, value) => Some(value.to_text().into()),
        Predicate::Text(TextMatch::Equals(text)) | Predicate::Like(TextMatch::Equals(text)) => {
            Some(Cow::Borrowed(text))
        }
        Predicate::Field(TextFilter::Exact(text)) => Some(Cow::Borrowed(text)),
        Predicate::Field(TextFilter::In(values)) if values.len() == 1 => values.first().map(Cow::from),
        _ => None,
    }
}

/// Hashes an attribute key and value. The level is ignored, because many queries do not specify it.
fn attribute_hash(column: &Column, value: &str) -> Option<u64> {
    match column {
        Column::Attr { key, .. } => Some(FilterValueHashes::hash(key, value)),
        _ => None,
    }
}

/// Adds the CPU time of the tenant's queries to the groups of the values they filtered on. Queries that filtered on
/// none of these values go to the group without a value. If the plan's own filter requires values, only queries that
/// also required them are included.
pub(super) fn add_cpu_time(
    query: &LeafQuery,
    usage_query: &SpanUsageQuery,
    meter: &UsageMeter,
    groups: &mut AggregateGroups,
) {
    let required = required_values(&query.plan.filter);
    let mut accounts = meter.query_cpu(query.plan.range);
    accounts.retain(|(account, _)| {
        account.tenant == query.tenant() && required.hashes().all(|hash| account.filter_values.contains(hash))
    });
    // Maps a column index and a value hash to the encoded key value, if any group has that value.
    let mut values: HashMap<(usize, u64), Option<Vec<u8>>> = HashMap::new();
    for hash in accounts.iter().flat_map(|(account, _)| account.filter_values.hashes()) {
        values.extend((0..usage_query.by.len()).map(|column_index| ((column_index, hash), None)));
    }
    for group in (0..groups.len()).take_while(|_| !accounts.is_empty()) {
        for (column_index, (column, value)) in usage_query.by.iter().zip(groups.key(group)).enumerate() {
            if let Some(encoded) =
                attribute_hash(column, &value.text()).and_then(|hash| values.get_mut(&(column_index, hash)))
            {
                encoded.get_or_insert_with(|| value.to_bytes());
            }
        }
    }
    for (account, cpu) in accounts {
        let mut key = Vec::new();
        for column_index in 0..usage_query.by.len() {
            match account
                .filter_values
                .hashes()
                .find_map(|hash| values.get(&(column_index, hash))?.as_ref())
            {
                Some(value) => key.extend_from_slice(value),
                None => GroupKeyValue::Missing.write(&mut key),
            }
        }
        usage_query
            .time_key(usage_query.interval_index(account.time.0))
            .write(&mut key);
        UsageTotals {
            cpu,
            ..UsageTotals::default()
        }
        .add_to(groups, &key);
    }
}
