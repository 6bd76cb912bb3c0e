//! Queries that compare a selection of spans with the rest: for every field, they count the spans with each value on
//! both sides. Stores count column by column and return [`AggregateGroups`], which decode to [`DifferenceCount`]s.

use super::groups::{AggregateGroups, GroupKeyValue};
use super::scalar::BucketSpec;
use super::states::{Count, State, StateList};
use super::{AttrLevel, Column, EventField, GroupKey, LinkField, SpanField, SpanFilter};
use common_model::span::weight::WEIGHT_KEY;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Splits the spans that match the plan into a selection and the rest, and counts both by the values of each field. For
/// event and link fields, only a span's first value counts.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DifferencesQuery {
    /// Defines the selection among the plan's spans.
    pub selection: SpanFilter,
    /// If set, counts are split into time buckets by span start.
    pub time: Option<BucketSpec>,
}

/// The values of a field that are counted individually. All other values are counted together.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TrackedFieldValues {
    pub column: Column,
    /// Encoded as in group keys ([`GroupKeyValue::write`]). If empty, all values are counted individually.
    pub values: Vec<Vec<u8>>,
}

/// The intrinsic fields that are compared in addition to attributes. Their values are shared by many spans.
const COMPARED_FIELDS: [(Column, &str); 7] = [
    (Column::Field(SpanField::Name), "name"),
    (Column::Field(SpanField::Kind), "kind"),
    (Column::Field(SpanField::StatusCode), "status"),
    (Column::Field(SpanField::StatusMessage), "status_message"),
    (Column::Field(SpanField::ScopeName), "scope_name"),
    (Column::Field(SpanField::ScopeVersion), "scope_version"),
    (EVENT_NAME, "event_name"),
];

const EVENT_NAME: Column = Column::Event {
    field: EventField::Name,
    index: None,
};

/// Prefixes of the field names of event and link attributes.
const EVENT_PREFIX: &str = "event.";
const LINK_PREFIX: &str = "link.";

/// Returns the prefix of the field names of attributes at this level.
fn prefix(level: AttrLevel) -> &'static str {
    match level {
        AttrLevel::Resource => "resource.",
        AttrLevel::Scope => "scope.",
        AttrLevel::Span => "span.",
    }
}

/// One decoded group of a differences result: the number of spans in a category.
#[derive(Clone, PartialEq, Debug)]
pub struct DifferenceCount<'g> {
    pub category: DifferenceCategory<'g>,
    /// Start of the time bucket, if the counts are split by time.
    pub time: Option<i64>,
    pub is_selected: bool,
    pub spans: u64,
}

/// The set of spans that a count refers to.
#[derive(Clone, PartialEq, Debug)]
pub enum DifferenceCategory<'g> {
    /// All spans.
    All,
    /// Spans with this value in the field.
    Value(Column, GroupKeyValue<'g>),
    /// Spans with a value other than the requested ones.
    Other(Column),
    /// Not counted, because the field has too many distinct values.
    TooMany(Column),
}

/// A span count and the encoded value that it belongs to.
type ValueFrequency = (u64, Vec<u8>);

/// Placeholder for all other values. No real value has this encoding.
const OTHER_VALUES: GroupKeyValue<'static> = GroupKeyValue::Formatted("");

impl DifferencesQuery {
    /// Creates a query without time buckets.
    pub fn new(selection: SpanFilter) -> Self {
        let time = None;
        Self { selection, time }
    }

    /// Appends the placeholder for values that are not counted individually.
    pub fn write_other(out: &mut Vec<u8>) {
        OTHER_VALUES.write(out);
    }

    /// Number of values in a group key: the field, its value, the time bucket, and whether the spans are selected.
    const KEY_WIDTH: usize = 4;

    /// Returns an empty result.
    pub fn empty_groups(&self) -> AggregateGroups {
        AggregateGroups::new(Self::KEY_WIDTH, &[Self::initial_state()])
    }

    /// Returns the initial state of a group.
    pub fn initial_state() -> State {
        Count::default().into()
    }

    /// Returns the group key that assigns spans to time buckets.
    pub fn time_key(&self) -> Option<GroupKey> {
        self.time.map(|bucket| GroupKey {
            column: Column::Field(SpanField::Start),
            bucket: Some(bucket),
        })
    }

    /// Returns the compared fields that are not attributes.
    pub fn fields() -> impl Iterator<Item = Column> {
        COMPARED_FIELDS.into_iter().map(|(field, _)| field)
    }

    /// Appends the first key component: the field name, or the marker for all spans if `column` is `None`. Returns
    /// false for columns that are not compared.
    pub fn write_field(column: Option<&Column>, out: &mut Vec<u8>) -> bool {
        match column.map(field_name) {
            None => GroupKeyValue::Missing.write(out),
            Some(None) => return false,
            Some(Some(name)) => GroupKeyValue::Text(&name).write(out),
        }
        true
    }

    /// Appends the remaining key components for a field with too many values.
    pub fn write_too_many(out: &mut Vec<u8>) {
        (1..Self::KEY_WIDTH).for_each(|_| GroupKeyValue::Missing.write(out));
    }

    /// Decodes the groups of a result.
    pub fn decode_counts(groups: &AggregateGroups) -> impl Iterator<Item = DifferenceCount<'_>> {
        let counts = match groups.states(0) {
            Some(StateList::Count(counts)) => counts.as_slice(),
            _ => &[],
        };
        let counts = counts.iter().enumerate();
        let mut last = None;
        counts.filter_map(move |(group, spans)| decode_count(groups, group, spans.get(), &mut last))
    }

    /// Returns, for each field, the `limit` most frequent values in the selection and the `limit` most frequent values
    /// in the rest. Uses only the groups without a time bucket.
    pub fn most_frequent(groups: &AggregateGroups, limit: usize) -> Vec<TrackedFieldValues> {
        let mut frequencies: BTreeMap<(Column, bool), Vec<ValueFrequency>> = BTreeMap::new();
        for count in Self::decode_counts(groups).filter(|count| count.time.is_none()) {
            if let DifferenceCategory::Value(column, value) = count.category {
                let values = frequencies.entry((column, count.is_selected)).or_default();
                values.push((count.spans, value.to_bytes()));
            }
        }
        let mut frequent: BTreeMap<Column, BTreeSet<Vec<u8>>> = BTreeMap::new();
        for ((column, _), mut values) in frequencies {
            values.sort_by(|a, b| b.cmp(a));
            let first = values.into_iter().take(limit).map(|(_, value)| value);
            frequent.entry(column).or_default().extend(first);
        }
        let field = |(column, values): (Column, BTreeSet<Vec<u8>>)| TrackedFieldValues {
            column,
            values: values.into_iter().collect(),
        };
        frequent.into_iter().map(field).collect()
    }

    /// Returns the attributes that are not among the `limit` most frequent ones, using only the groups without a time
    /// bucket. An attribute is ranked by its share of the selection or of the rest, whichever is greater: an attribute
    /// that only a few selected spans have may be what explains them.
    pub fn rare_attributes(groups: &AggregateGroups, limit: usize) -> BTreeSet<Column> {
        let mut totals = [0u64; 2];
        let mut by_attribute: BTreeMap<Column, [u64; 2]> = BTreeMap::new();
        for count in Self::decode_counts(groups).filter(|count| count.time.is_none()) {
            let [rest, selection] = match count.category {
                DifferenceCategory::All => &mut totals,
                DifferenceCategory::Value(column, _) | DifferenceCategory::Other(column) => {
                    by_attribute.entry(column).or_default()
                }
                DifferenceCategory::TooMany(_) => continue,
            };
            let side = if count.is_selected { selection } else { rest };
            *side += count.spans;
        }
        for field in Self::fields() {
            by_attribute.remove(&field);
        }
        let greater_share = |spans: &[u64; 2]| {
            let sides = spans.iter().zip(totals);
            let shares = sides.map(|(spans, total)| *spans as f64 / total.max(1) as f64);
            shares.fold(0.0, f64::max)
        };
        let mut ranked: Vec<(Column, [u64; 2])> = by_attribute.into_iter().collect();
        ranked.sort_by(|(_, a), (_, b)| greater_share(b).total_cmp(&greater_share(a)));
        ranked.into_iter().skip(limit).map(|(column, _)| column).collect()
    }
}

impl TrackedFieldValues {
    /// Returns the values of `column` that are counted individually: `Some(None)` means all values, and `None` means
    /// that the field is not counted. If `only` is `None`, all fields are counted.
    pub fn tracked_values<'o>(only: Option<&'o [Self]>, column: &Column) -> Option<Option<&'o [Vec<u8>]>> {
        let Some(only) = only else { return Some(None) };
        let field = only.iter().find(|field| field.column == *column)?;
        Some((!field.values.is_empty()).then_some(field.values.as_slice()))
    }
}

/// Decodes one group. `last` caches the name and column of the previous group's field, because most groups have the
/// same one.
fn decode_count<'g>(
    groups: &'g AggregateGroups,
    group: usize,
    spans: u64,
    last: &mut Option<(&'g str, Column)>,
) -> Option<DifferenceCount<'g>> {
    let mut cached_column = |name: &'g str| {
        if last.as_ref().is_none_or(|(known, _)| *known != name) {
            *last = Some((name, parse_field_name(name)?));
        }
        last.as_ref().map(|(_, column)| column.clone())
    };
    let mut key = groups.key(group);
    let field = key.next()?;
    let value = key.next()?;
    let time = key.next()?;
    let selected = key.next()?;
    let category = match (field, value) {
        (GroupKeyValue::Text(field), GroupKeyValue::Missing) => DifferenceCategory::TooMany(cached_column(field)?),
        (GroupKeyValue::Text(field), value) if value == OTHER_VALUES => {
            DifferenceCategory::Other(cached_column(field)?)
        }
        (GroupKeyValue::Text(field), value) => DifferenceCategory::Value(cached_column(field)?, value),
        _ => DifferenceCategory::All,
    };
    let time = match time {
        GroupKeyValue::Int(time) => Some(time),
        _ => None,
    };
    let is_selected = selected == GroupKeyValue::Bool(true);
    Some(DifferenceCount {
        category,
        time,
        is_selected,
        spans,
    })
}

fn field_name(column: &Column) -> Option<Arc<str>> {
    match column {
        // In a downsampled partition the weight would be the top difference of error spans, although it only shows that
        // a retention rule kept them.
        Column::Attr {
            level: AttrLevel::Span,
            key,
        } if &**key == WEIGHT_KEY => None,
        Column::Attr { level, key } => Some(format!("{}{key}", prefix(*level)).into()),
        Column::Event {
            field: EventField::Attr(key),
            index: None,
        } => Some(format!("{EVENT_PREFIX}{key}").into()),
        Column::Link {
            field: LinkField::Attr(key),
            index: None,
        } => Some(format!("{LINK_PREFIX}{key}").into()),
        field => {
            let known = COMPARED_FIELDS.into_iter().find(|(known, _)| known == field);
            known.map(|(_, name)| name.into())
        }
    }
}

fn parse_field_name(name: &str) -> Option<Column> {
    let attribute = AttrLevel::ALL.into_iter().find_map(|level| {
        let key = name.strip_prefix(prefix(level))?.into();
        Some(Column::Attr { level, key })
    });
    attribute
        .or_else(|| name.strip_prefix(EVENT_PREFIX).map(Column::event))
        .or_else(|| name.strip_prefix(LINK_PREFIX).map(Column::link))
        .or_else(|| Some(COMPARED_FIELDS.into_iter().find(|(_, known)| *known == name)?.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_names_round_trip() {
        let attributes = [
            Column::span("name"),
            Column::resource(""),
            Column::scope("span.a"),
            Column::event("name"),
            Column::link("a"),
        ];
        for column in DifferencesQuery::fields().chain(attributes) {
            assert_eq!(
                field_name(&column).and_then(|name| parse_field_name(&name)),
                Some(column)
            );
        }
        assert_eq!(field_name(&Column::Field(SpanField::SpanId)), None);
    }
}
