//! Counts the values of all fields for findings, and limits the result to the most frequent fields. Applications that
//! put ids or feature flags into attribute keys have thousands of rare keys: they cost memory and time, and some of
//! them always look anomalous by chance.

use super::finding::{is_span_attribute, may_be_cause};
use super::reader::AnalysisReader;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, GroupKeyValue, QueryShape, SpanFilter,
    TrackedFieldValues,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of fields that an analysis considers.
const MAX_FIELDS: usize = 512;
/// A span attribute has a long tail, as ids do, if this many of its values occur once, and these are at least half.
const MIN_TAIL_VALUES: usize = 300;
/// Maximum number of counted values of such an attribute.
const MAX_FREQUENT_VALUES: usize = 100;
/// Minimum number of stored spans with each of these values.
const MIN_FREQUENT_SPANS: u64 = 3;

/// Runs `query` and returns its result for the most frequent fields.
pub(super) fn count_values(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filter: SpanFilter,
    query: DifferencesQuery,
) -> Result<AggregateGroups, QueryError> {
    let count = |shape| reader.query_groups(range, filter.clone(), shape);
    match count(QueryShape::Differences(query.clone())) {
        Ok(groups) => Ok(without_rare_fields(groups)),
        // Totals need a fraction of the memory of counts per time bucket, and show which fields are worth counting per
        // time bucket.
        Err(QueryError::OverBudget { .. }) if query.time.is_some() => {
            let totals = count(QueryShape::Differences(DifferencesQuery::new(query.selection.clone())))?;
            let fields = ranked_fields(&totals).into_iter().take(MAX_FIELDS);
            count(QueryShape::DifferencesOf(query, fields.map(all_values).collect()))
        }
        Err(error) => Err(error),
    }
}

/// Returns the fields and values in `range` that may be the cause of an anomaly, and have enough spans to show one.
pub(super) fn frequent_values(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    mean_weight: f64,
) -> Result<Vec<TrackedFieldValues>, QueryError> {
    let totals = count_values(reader, range, SpanFilter::All, DifferencesQuery::new(SpanFilter::None))?;
    let mut by_field = BTreeMap::<Column, Vec<_>>::new();
    for entry in DifferencesQuery::decode_counts(&totals) {
        if let DifferenceCategory::Value(column, value) = entry.category {
            by_field.entry(column).or_default().push((value, entry.spans));
        }
    }
    let causes = by_field.into_iter().filter(|(column, _)| may_be_cause(column));
    Ok(causes
        .filter_map(|(column, counts)| without_long_tail(column, counts, mean_weight))
        .collect())
}

/// `counts` has the weighted number of spans with each value. Returns `None` if no value is left.
fn without_long_tail(
    column: Column,
    mut counts: Vec<(GroupKeyValue<'_>, u64)>,
    mean_weight: f64,
) -> Option<TrackedFieldValues> {
    // Services may sample at different rates, so the weight of one span is taken from the field itself.
    let one_span = counts
        .iter()
        .map(|(_, spans)| *spans)
        .min()?
        .min(mean_weight.ceil() as u64);
    let tail = counts.iter().filter(|(_, spans)| *spans == one_span).count();
    if !is_span_attribute(&column) || tail < MIN_TAIL_VALUES.max(counts.len() / 2) {
        return Some(all_values(column));
    }
    counts.retain(|(_, spans)| *spans >= one_span.saturating_mul(MIN_FREQUENT_SPANS));
    counts.sort_by_cached_key(|(value, spans)| (Reverse(*spans), value.to_bytes()));
    let values = Vec::from_iter(
        counts
            .iter()
            .take(MAX_FREQUENT_VALUES)
            .map(|(value, _)| value.to_bytes()),
    );
    (!values.is_empty()).then_some(TrackedFieldValues { column, values })
}

fn all_values(column: Column) -> TrackedFieldValues {
    let values = Vec::new();
    TrackedFieldValues { column, values }
}

fn without_rare_fields(groups: AggregateGroups) -> AggregateGroups {
    let rare: BTreeSet<Column> = ranked_fields(&groups).into_iter().skip(MAX_FIELDS).collect();
    if rare.is_empty() {
        return groups;
    }
    let name = |column: &Column| {
        let mut name = Vec::new();
        DifferencesQuery::write_field(Some(column), &mut name);
        name
    };
    let rare: BTreeSet<Vec<u8>> = rare.iter().map(name).collect();
    let is_kept = |group: &usize| {
        let field = groups.key(*group).next();
        field.is_none_or(|field| !rare.contains(&field.to_bytes()))
    };
    groups.select(&(0..groups.len()).filter(is_kept).collect::<Vec<_>>())
}

/// Returns the fields that have counts, most frequent first. A field is ranked by the greater of its shares in the
/// selection and in the rest, because a key that only the few selected spans have may be what explains them.
fn ranked_fields(groups: &AggregateGroups) -> Vec<Column> {
    let mut all = [0u64; 2];
    let mut by_field: BTreeMap<Column, [u64; 2]> = BTreeMap::new();
    for entry in DifferencesQuery::decode_counts(groups) {
        let [rest, selected] = match entry.category {
            DifferenceCategory::All => &mut all,
            DifferenceCategory::Value(column, _) | DifferenceCategory::Other(column) => {
                by_field.entry(column).or_default()
            }
            DifferenceCategory::TooMany(_) => continue,
        };
        let side = if entry.is_selected { selected } else { rest };
        *side += entry.spans;
    }
    let greater_share = |spans: [u64; 2]| {
        let shares = spans.into_iter().zip(all);
        let shares = shares.map(|(spans, all)| spans as f64 / all.max(1) as f64);
        shares.fold(0.0, f64::max)
    };
    let fields = by_field.into_iter();
    let mut fields: Vec<(Column, f64)> = fields.map(|(column, spans)| (column, greater_share(spans))).collect();
    fields.sort_by(|a, b| b.1.total_cmp(&a.1));
    fields.into_iter().map(|(column, _)| column).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::failed;
    use crate::time_steps::{NANOS_PER_MINUTE, TimeSteps};
    use common_memory_store::evaluate_plan;
    use common_model::ids::TenantId;
    use common_model::span::{Span, StatusCode};
    use common_model::value::Attribute;
    use common_plan::contract::QueryContext;
    use common_plan::query::QueryPlan;

    /// Each key `flag.N` is on two spans. Only one span fails, and only that one has the key `retry`.
    fn spans() -> Vec<Span> {
        let flagged = (0..4 * MAX_FIELDS).map(|number| Span {
            attributes: vec![
                Attribute::new(format!("flag.{}", number / 2).as_str(), "on"),
                Attribute::new("region", "eu"),
            ],
            ..Span::default()
        });
        let failing = Span {
            attributes: vec![Attribute::new("retry", "yes")],
            status_code: StatusCode::ERROR,
            ..Span::default()
        };
        flagged.chain([failing]).collect()
    }

    #[test]
    fn only_the_most_frequent_fields_are_counted_whether_or_not_all_fit_in_memory() {
        let spans = spans();
        let context = QueryContext::unlimited();
        for all_fit in [true, false] {
            let execute = |plan: QueryPlan| match &plan.shape {
                QueryShape::Differences(query) if query.time.is_some() && !all_fit => Err(QueryError::OverBudget {
                    limit_bytes: 0,
                    what: "counting".into(),
                }),
                _ => evaluate_plan(&plan, &spans, &context),
            };
            let reader = AnalysisReader {
                executor: &execute,
                context: &context,
                tenant: TenantId::default(),
                filter: SpanFilter::All,
            };
            let query = DifferencesQuery {
                selection: failed(),
                time: Some(TimeSteps::new(TimeRange::ALL, NANOS_PER_MINUTE).bucket()),
            };
            let groups = count_values(&reader, TimeRange::ALL, SpanFilter::All, query).unwrap();
            let fields = ranked_fields(&groups);
            assert_eq!(fields.len(), MAX_FIELDS);
            assert!(fields.contains(&Column::span("region")) && fields.contains(&Column::span("retry")));
            let totals =
                DifferencesQuery::decode_counts(&groups).filter(|entry| entry.category == DifferenceCategory::All);
            assert_eq!(totals.map(|entry| entry.spans).sum::<u64>(), spans.len() as u64);
        }
    }

    #[test]
    fn ids_are_skipped_but_a_frequent_value_among_them_is_tracked() {
        let span = |number: i64| Span {
            attributes: vec![
                Attribute::new("request.id", number),
                Attribute::new("user.id", if number % 100 == 0 { -1 } else { number }),
                Attribute::new("customer", number % 400),
            ],
            ..Span::default()
        };
        let spans: Vec<Span> = (0..2_000).map(span).collect();
        let context = QueryContext::unlimited();
        let reader = AnalysisReader {
            executor: &|plan: QueryPlan| evaluate_plan(&plan, &spans, &context),
            context: &context,
            tenant: TenantId::default(),
            filter: SpanFilter::All,
        };
        let one_user = TrackedFieldValues {
            column: Column::span("user.id"),
            values: vec![GroupKeyValue::Int(-1).to_bytes()],
        };
        let fields = frequent_values(&reader, TimeRange::ALL, 1.0).unwrap();
        assert_eq!(fields, [all_values(Column::span("customer")), one_user]);
    }
}
