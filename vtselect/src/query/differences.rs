//! What sets a selection of spans apart from others: of each field, the values whose shares of both sets differ most.

use super::{QueryRequest, QueryRunner};
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::{Answer, Column, CountedOf, DifferencesQuery, Filter, Groups, KeyValue, Plan, Shape};
use common::time::TimeRange;
use common::value::AttrValue;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Two sets of spans to compare. Spans that both filters hold for belong to the selection.
#[derive(Clone, PartialEq, Debug)]
pub struct Compared {
    pub tenant: TenantId,
    pub range: TimeRange,
    pub selection: Filter,
    pub rest: Filter,
    /// How many values are given of each field
    pub values: usize,
}

/// How two sets differ.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Differences {
    /// How many spans there are
    pub spans: Sides,
    /// Those with the largest difference first
    pub fields: Vec<FieldDifferences>,
    /// Something could not be reached and is left out
    pub partial: bool,
}

/// Spans of both sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sides {
    pub selection: u64,
    pub rest: u64,
}

/// The values of a field.
#[derive(Clone, PartialEq, Debug)]
pub struct FieldDifferences {
    pub column: Column,
    /// How many different ones both sets have together; `None` where there are too many to count them
    pub count: Option<usize>,
    /// Those whose shares differ most
    pub values: Vec<ValueDifference>,
}

/// Spans with a value. Kinds and statuses are their numbers.
#[derive(Clone, PartialEq, Debug)]
pub struct ValueDifference {
    pub value: AttrValue,
    pub spans: Sides,
    /// Its share of the selection minus its share of the rest
    pub difference: f64,
}

impl Compared {
    /// The question to storage.
    pub fn plan(&self) -> Plan {
        let all = match (&self.selection, &self.rest) {
            (_, Filter::All) | (Filter::All, _) => Filter::All,
            (selection, rest) => Filter::any(vec![selection.clone(), rest.clone()]),
        };
        Plan {
            tenant: self.tenant,
            range: self.range,
            filter: all,
            shape: Shape::Differences(DifferencesQuery::new(self.selection.clone())),
        }
    }

    /// What the groups of its answer mean.
    pub fn read(&self, groups: &Groups) -> Differences {
        let mut all = Sides::default();
        let mut fields: BTreeMap<Column, Values<'_>> = BTreeMap::new();
        for counted in DifferencesQuery::counted(groups) {
            match counted.of {
                CountedOf::All => all.add(counted.is_selected, counted.spans),
                CountedOf::Value(column, value) => fields.entry(column).or_default().add(value, |sides| {
                    sides.add(counted.is_selected, counted.spans);
                }),
                // None is asked for that could be another one.
                CountedOf::TooMany(column) | CountedOf::Other(column) => {
                    fields.entry(column).or_default().are_too_many = true;
                }
            }
        }
        let mut fields: Vec<FieldDifferences> = fields
            .into_iter()
            .map(|(column, values)| values.finish(column, all, self.values))
            .collect();
        fields.sort_by(|a, b| b.largest().total_cmp(&a.largest()));
        Differences {
            spans: all,
            fields,
            partial: false,
        }
    }
}

/// Has storage compare the two sets.
///
/// # Errors
/// Those of the query.
pub async fn differences(
    runner: &QueryRunner,
    compared: &Compared,
    asked: QueryRequest,
) -> Result<Differences, QueryError> {
    let whole = runner.run(compared.plan(), asked).await?;
    let Answer::Groups { groups, .. } = whole.answer else {
        return Err(QueryError::unexpected());
    };
    Ok(Differences {
        partial: whole.partial.is_set(),
        ..compared.read(&groups)
    })
}

impl Sides {
    fn add(&mut self, is_selected: bool, spans: u64) {
        let side = if is_selected {
            &mut self.selection
        } else {
            &mut self.rest
        };
        *side += spans;
    }

    /// The difference of the shares that these spans are of all.
    fn difference(self, all: Self) -> f64 {
        let share = |part: u64, all: u64| if all == 0 { 0.0 } else { part as f64 / all as f64 };
        share(self.selection, all.selection) - share(self.rest, all.rest)
    }
}

/// The values of one field under way, by the bytes that stand for them.
#[derive(Default)]
struct Values<'g> {
    known: BTreeMap<Vec<u8>, (KeyValue<'g>, Sides)>,
    /// A node has counted none
    are_too_many: bool,
}

impl<'g> Values<'g> {
    fn add(&mut self, value: KeyValue<'g>, add: impl FnOnce(&mut Sides)) {
        let mut bytes = Vec::new();
        value.write(&mut bytes);
        add(&mut self.known.entry(bytes).or_insert((value, Sides::default())).1);
    }

    fn finish(self, column: Column, all: Sides, most: usize) -> FieldDifferences {
        if self.are_too_many {
            let values = Vec::new();
            return FieldDifferences {
                column,
                count: None,
                values,
            };
        }
        let count = self.known.len();
        let mut values: Vec<(KeyValue<'_>, Sides, f64)> = self
            .known
            .into_values()
            .map(|(value, spans)| (value, spans, spans.difference(all)))
            .collect();
        values.sort_by(|(_, a, x), (_, b, y)| match y.abs().total_cmp(&x.abs()) {
            Ordering::Equal => (b.selection, b.rest).cmp(&(a.selection, a.rest)),
            order => order,
        });
        values.truncate(most);
        let owned = |(value, spans, difference): (KeyValue<'_>, Sides, f64)| ValueDifference {
            value: owned(value),
            spans,
            difference,
        };
        FieldDifferences {
            column,
            count: Some(count),
            values: values.into_iter().map(owned).collect(),
        }
    }
}

impl FieldDifferences {
    fn largest(&self) -> f64 {
        self.values.first().map_or(-1.0, |value| value.difference.abs())
    }
}

pub(crate) fn owned(value: KeyValue<'_>) -> AttrValue {
    match value {
        KeyValue::Nothing => AttrValue::Empty,
        KeyValue::Int(number) => number.into(),
        KeyValue::Double(number) => number.into(),
        KeyValue::Bool(value) => value.into(),
        KeyValue::Text(text) | KeyValue::Shown(text) => text.into(),
        value @ (KeyValue::TraceId(_) | KeyValue::SpanId(_)) => AttrValue::Str(value.text().into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::contract::QueryContext;
    use common::memory;
    use common::query::{Predicate, SpanField};
    use common::span::{Span, StatusCode};
    use common::value::Attribute;

    #[test]
    fn the_values_that_failures_share_come_first() {
        let span = |version: &str, user: i64, failed: bool| Span {
            name: "GET".into(),
            attributes: vec![Attribute::new("version", version), Attribute::new("user", user)],
            status_code: if failed { StatusCode::ERROR } else { StatusCode::UNSET },
            ..Span::default()
        };
        let mut spans: Vec<Span> = (0..8).map(|user| span("1", user, false)).collect();
        spans.extend([span("2", 1, true), span("2", 2, true), span("2", 3, false)]);
        let failed = Predicate::Is(i64::from(StatusCode::ERROR.0).into());
        let compared = Compared {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            selection: Filter::Test(Column::Field(SpanField::StatusCode), failed),
            rest: Filter::All,
            values: 1,
        };
        let answer = memory::answer(&compared.plan(), &spans, &QueryContext::unlimited()).unwrap();
        let Answer::Groups { groups, .. } = answer else {
            panic!("{answer:?}")
        };
        let found = compared.read(&groups);
        let sides = |selection, rest| Sides { selection, rest };
        assert_eq!(found.spans, sides(2, 9));
        let of = |column: Column| found.fields.iter().find(|field| field.column == column).unwrap();
        let version = of(Column::span("version"));
        assert_eq!((version.count, version.values.len()), (Some(2), 1));
        let first = &version.values[0];
        // A version that nobody of the selection has differs as much.
        assert_eq!((first.value.clone(), first.spans), ("2".into(), sides(2, 1)));
        assert!((first.difference - 8.0 / 9.0).abs() < 1e-9);
        assert_eq!(of(Column::span("user")).count, Some(8));
        assert_eq!(of(Column::Field(SpanField::Name)).values[0].difference, 0.0);
        assert_eq!(found.fields[0].column, Column::Field(SpanField::StatusCode));
    }
}
