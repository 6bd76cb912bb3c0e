//! Compares a selection of spans with the remaining spans. For each field, it finds the values whose relative frequency
//! differs most between the two sets.

use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_model::value::AttrValue;
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, GroupKeyValue, QueryPlan, QueryShape, SpanFilter,
};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Two sets of spans to compare. A span that matches both filters belongs to the selection.
#[derive(Clone, PartialEq, Debug)]
pub struct SpanSetComparison {
    pub tenant: TenantId,
    pub range: TimeRange,
    pub selection: SpanFilter,
    pub rest: SpanFilter,
    /// Maximum number of values to return per field.
    pub max_values: usize,
}

/// The result of comparing two sets of spans.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SpanSetDifferences {
    /// Number of spans in each set.
    pub spans: SpanSetCounts,
    /// Sorted by largest difference first.
    pub fields: Vec<FieldDifferences>,
}

/// Span counts in the selection and in the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SpanSetCounts {
    pub selection: u64,
    pub rest: u64,
}

/// The values of one field that differ most between the two sets.
#[derive(Clone, PartialEq, Debug)]
pub struct FieldDifferences {
    pub column: Column,
    /// Number of distinct values in both sets together, or `None` if there are too many to count.
    pub count: Option<usize>,
    /// The values whose relative frequency differs most.
    pub values: Vec<ValueDifference>,
}

/// The span counts of one value. Span kinds and statuses are given as numbers.
#[derive(Clone, PartialEq, Debug)]
pub struct ValueDifference {
    pub value: AttrValue,
    pub spans: SpanSetCounts,
    /// The value's relative frequency in the selection minus its relative frequency in the rest.
    pub difference: f64,
}

impl SpanSetComparison {
    /// Returns the query plan for this comparison.
    pub fn plan(&self) -> QueryPlan {
        let union = match (&self.selection, &self.rest) {
            (_, SpanFilter::All) | (SpanFilter::All, _) => SpanFilter::All,
            (selection, rest) => SpanFilter::any(vec![selection.clone(), rest.clone()]),
        };
        QueryPlan {
            tenant: self.tenant,
            range: self.range,
            filter: union,
            shape: QueryShape::Differences(DifferencesQuery::new(self.selection.clone())),
        }
    }

    /// Computes the differences from the groups that the plan returned.
    pub fn interpret(&self, groups: &AggregateGroups) -> SpanSetDifferences {
        let mut totals = SpanSetCounts::default();
        let mut fields: BTreeMap<Column, FieldValueCounts<'_>> = BTreeMap::new();
        for group in DifferencesQuery::decode_counts(groups) {
            match group.category {
                DifferenceCategory::All => totals.add(group.is_selected, group.spans),
                DifferenceCategory::Value(column, value) => fields.entry(column).or_default().add(value, |counts| {
                    counts.add(group.is_selected, group.spans);
                }),
                // `Other` cannot occur with this plan.
                DifferenceCategory::TooMany(column) | DifferenceCategory::Other(column) => {
                    fields.entry(column).or_default().has_too_many_values = true;
                }
            }
        }
        let mut fields: Vec<FieldDifferences> = fields
            .into_iter()
            .map(|(column, values)| values.finish(column, totals, self.max_values))
            .collect();
        fields.sort_by(|a, b| b.largest_difference().total_cmp(&a.largest_difference()));
        SpanSetDifferences { spans: totals, fields }
    }
}

impl SpanSetCounts {
    fn add(&mut self, is_selected: bool, spans: u64) {
        let side = if is_selected {
            &mut self.selection
        } else {
            &mut self.rest
        };
        *side += spans;
    }

    /// Returns the difference between the fractions of `totals` that these counts make up in the two sets.
    fn difference(self, totals: Self) -> f64 {
        let fraction = |part: u64, total: u64| if total == 0 { 0.0 } else { part as f64 / total as f64 };
        fraction(self.selection, totals.selection) - fraction(self.rest, totals.rest)
    }
}

/// Accumulates the counts of one field's values, keyed by their encoded bytes.
#[derive(Default)]
struct FieldValueCounts<'g> {
    counts: BTreeMap<Vec<u8>, (GroupKeyValue<'g>, SpanSetCounts)>,
    /// True if a node skipped this field because it has too many distinct values.
    has_too_many_values: bool,
}

impl<'g> FieldValueCounts<'g> {
    fn add(&mut self, value: GroupKeyValue<'g>, add: impl FnOnce(&mut SpanSetCounts)) {
        let mut bytes = Vec::new();
        value.write(&mut bytes);
        add(&mut self.counts.entry(bytes).or_insert((value, SpanSetCounts::default())).1);
    }

    fn finish(self, column: Column, totals: SpanSetCounts, max_values: usize) -> FieldDifferences {
        if self.has_too_many_values {
            let values = Vec::new();
            return FieldDifferences {
                column,
                count: None,
                values,
            };
        }
        let count = self.counts.len();
        let mut values: Vec<(GroupKeyValue<'_>, SpanSetCounts, f64)> = self
            .counts
            .into_values()
            .map(|(value, spans)| (value, spans, spans.difference(totals)))
            .collect();
        values.sort_by(|(_, a, x), (_, b, y)| match y.abs().total_cmp(&x.abs()) {
            Ordering::Equal => (b.selection, b.rest).cmp(&(a.selection, a.rest)),
            order => order,
        });
        values.truncate(max_values);
        let to_difference = |(value, spans, difference): (GroupKeyValue<'_>, SpanSetCounts, f64)| ValueDifference {
            value: to_attr_value(value),
            spans,
            difference,
        };
        FieldDifferences {
            column,
            count: Some(count),
            values: values.into_iter().map(to_difference).collect(),
        }
    }
}

impl FieldDifferences {
    fn largest_difference(&self) -> f64 {
        self.values.first().map_or(-1.0, |value| value.difference.abs())
    }
}

/// Converts a group key value to an owned attribute value.
pub fn to_attr_value(value: GroupKeyValue<'_>) -> AttrValue {
    match value {
        GroupKeyValue::Missing => AttrValue::Empty,
        GroupKeyValue::Int(number) => number.into(),
        GroupKeyValue::Double(number) => number.into(),
        GroupKeyValue::Bool(value) => value.into(),
        GroupKeyValue::Text(text) | GroupKeyValue::Formatted(text) => text.into(),
        value @ (GroupKeyValue::TraceId(_) | GroupKeyValue::SpanId(_)) => AttrValue::Str(value.text().into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::span::{Span, StatusCode};
    use common_model::value::Attribute;
    use common_plan::contract::QueryContext;
    use common_plan::query::{Predicate, QueryResult, SpanField};

    #[test]
    fn values_common_to_failed_spans_rank_first() {
        let span = |version: &str, user: i64, failed: bool| Span {
            name: "GET".into(),
            attributes: vec![Attribute::new("version", version), Attribute::new("user", user)],
            status_code: if failed { StatusCode::ERROR } else { StatusCode::UNSET },
            ..Span::default()
        };
        let mut spans: Vec<Span> = (0..8).map(|user| span("1", user, false)).collect();
        spans.extend([span("2", 1, true), span("2", 2, true), span("2", 3, false)]);
        let failed = Predicate::Is(i64::from(StatusCode::ERROR.0).into());
        let comparison = SpanSetComparison {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            selection: SpanFilter::Test(Column::Field(SpanField::StatusCode), failed),
            rest: SpanFilter::All,
            max_values: 1,
        };
        let result =
            common_memory_store::evaluate_plan(&comparison.plan(), &spans, &QueryContext::unlimited()).unwrap();
        let QueryResult::Groups { groups, .. } = result else {
            panic!("{result:?}")
        };
        let found = comparison.interpret(&groups);
        let counts = |selection, rest| SpanSetCounts { selection, rest };
        assert_eq!(found.spans, counts(2, 9));
        let field_for = |column: Column| found.fields.iter().find(|field| field.column == column).unwrap();
        let version = field_for(Column::span("version"));
        assert_eq!((version.count, version.values.len()), (Some(2), 1));
        let first = &version.values[0];
        // The version that is absent from the selection differs by the same amount.
        assert_eq!((first.value.clone(), first.spans), ("2".into(), counts(2, 1)));
        assert!((first.difference - 8.0 / 9.0).abs() < 1e-9);
        assert_eq!(field_for(Column::span("user")).count, Some(8));
        assert_eq!(field_for(Column::Field(SpanField::Name)).values[0].difference, 0.0);
        assert_eq!(found.fields[0].column, Column::Field(SpanField::StatusCode));
    }
}
