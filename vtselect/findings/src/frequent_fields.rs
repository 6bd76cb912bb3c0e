//! Counts the values of all fields for findings, and limits the result to the most frequent fields. Applications that
//! put ids or feature flags into attribute keys have thousands of rare keys: they cost memory and time, and some of
//! them always look anomalous by chance.

use super::reader::AnalysisReader;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, QueryShape, SpanFilter, TrackedFieldValues,
};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of fields that an analysis considers.
const MAX_FIELDS: usize = 512;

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
            let all_values = |column| TrackedFieldValues {
                column,
                values: Vec::new(),
            };
            let fields = ranked_fields(&totals).into_iter().take(MAX_FIELDS);
            count(QueryShape::DifferencesOf(query, fields.map(all_values).collect()))
        }
        Err(error) => Err(error),
    }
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
                execute: &execute,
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
}
