//! Questions about what sets some spans apart from others: of every field, how many spans of both have each value. Stores count
//! column by column, and answer with [`Groups`]: [`Counted`] says what they mean.

use super::groups::{Groups, KeyValue};
use super::scalar::Bucket;
use super::states::{Count, State, StateList};
use super::{AttrLevel, Column, EventField, Filter, GroupKey, LinkField, SpanField};
use crate::span::weight::STANDS_FOR;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Splits the spans that the plan finds into a selection and the rest, and counts both by the values of each field. Of a field of
/// events or links, the first value that a span has counts.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DifferencesQuery {
    /// Which of the plan's spans are the selection
    pub selection: Filter,
    /// Counts are kept apart by when spans start
    pub time: Option<Bucket>,
}

/// Some values of a field, which are told apart: all others are counted together.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FieldValues {
    pub column: Column,
    /// As the keys of groups have them ([`KeyValue::write`]). Where none is given, all are told apart
    pub values: Vec<Vec<u8>>,
}

/// The fields that are looked at, besides attributes: those whose values many spans share.
const FIELDS: [(Column, &str); 7] = [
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

/// What stands before the keys of attributes of events and links.
const EVENT: &str = "event.";
const LINK: &str = "link.";

/// What stands before an attribute's key in the name of its field.
fn prefix(level: AttrLevel) -> &'static str {
    match level {
        AttrLevel::Resource => "resource.",
        AttrLevel::Scope => "scope.",
        AttrLevel::Span => "span.",
    }
}

/// Spans that have something in common.
#[derive(Clone, PartialEq, Debug)]
pub struct Counted<'g> {
    pub of: CountedOf<'g>,
    /// The start of the bucket, if there are any
    pub time: Option<i64>,
    pub is_selected: bool,
    pub spans: u64,
}

/// What counted spans have in common.
#[derive(Clone, PartialEq, Debug)]
pub enum CountedOf<'g> {
    /// Nothing: these are all
    All,
    Value(Column, KeyValue<'g>),
    /// Another value than those that were asked for
    Other(Column),
    /// Nobody knows: the field has too many values
    TooMany(Column),
}

/// How many spans have a value, and the value as keys have it.
type Frequent = (u64, Vec<u8>);

/// What stands for all other values. No value has this form.
const OTHER: KeyValue<'static> = KeyValue::Shown("");

impl DifferencesQuery {
    /// A question about all of time.
    pub fn new(selection: Filter) -> Self {
        let time = None;
        Self { selection, time }
    }

    /// Appends what stands for all values that are not told apart.
    pub fn write_other(out: &mut Vec<u8>) {
        OTHER.write(out);
    }

    /// Values in a key: the field, its value, the time, and whether the spans are selected.
    const WIDTH: usize = 4;

    /// No groups yet.
    pub fn empty_groups(&self) -> Groups {
        Groups::new(Self::WIDTH, &[Self::fresh()])
    }

    /// The state of a group without spans.
    pub fn fresh() -> State {
        Count::default().into()
    }

    /// What puts spans into buckets of time.
    pub fn time_key(&self) -> Option<GroupKey> {
        self.time.map(|bucket| GroupKey {
            column: Column::Field(SpanField::Start),
            bucket: Some(bucket),
        })
    }

    /// The fields that are no attributes.
    pub fn fields() -> impl Iterator<Item = Column> {
        FIELDS.into_iter().map(|(field, _)| field)
    }

    /// Appends the first part of a key: that of a field, or of all spans. False for columns that are not looked at.
    pub fn write_field(column: Option<&Column>, out: &mut Vec<u8>) -> bool {
        match column.map(name_of) {
            None => KeyValue::Nothing.write(out),
            Some(None) => return false,
            Some(Some(name)) => KeyValue::Text(&name).write(out),
        }
        true
    }

    /// Appends what follows the field's part in the key of a field with too many values.
    pub fn write_too_many(out: &mut Vec<u8>) {
        (1..Self::WIDTH).for_each(|_| KeyValue::Nothing.write(out));
    }

    /// What the groups of an answer mean.
    pub fn counted(groups: &Groups) -> impl Iterator<Item = Counted<'_>> {
        let counts = match groups.states(0) {
            Some(StateList::Count(counts)) => counts.as_slice(),
            _ => &[],
        };
        let (counts, mut last) = (counts.iter().enumerate(), None);
        counts.filter_map(move |(group, spans)| counted(groups, group, spans.get(), &mut last))
    }

    /// Of each field the `most` values that most spans of the selection have, and as many of the rest, by the groups without a time.
    pub fn most_frequent(groups: &Groups, most: usize) -> Vec<FieldValues> {
        let mut known: BTreeMap<(Column, bool), Vec<Frequent>> = BTreeMap::new();
        for counted in Self::counted(groups).filter(|counted| counted.time.is_none()) {
            if let CountedOf::Value(column, value) = counted.of {
                let values = known.entry((column, counted.is_selected)).or_default();
                values.push((counted.spans, value.to_bytes()));
            }
        }
        let mut frequent: BTreeMap<Column, BTreeSet<Vec<u8>>> = BTreeMap::new();
        for ((column, _), mut values) in known {
            values.sort_by(|a, b| b.cmp(a));
            let first = values.into_iter().take(most).map(|(_, value)| value);
            frequent.entry(column).or_default().extend(first);
        }
        let field = |(column, values): (Column, BTreeSet<Vec<u8>>)| FieldValues {
            column,
            values: values.into_iter().collect(),
        };
        frequent.into_iter().map(field).collect()
    }

    /// The attributes that are not among the `most` frequent ones, by the groups without a time. An attribute ranks by its share of the
    /// selection or of the rest, whichever is greater: one that only the few selected spans have may be their explanation.
    pub fn rare_attributes(groups: &Groups, most: usize) -> BTreeSet<Column> {
        let mut all = [0u64; 2];
        let mut by_attribute: BTreeMap<Column, [u64; 2]> = BTreeMap::new();
        for counted in Self::counted(groups).filter(|counted| counted.time.is_none()) {
            let [rest, selection] = match counted.of {
                CountedOf::All => &mut all,
                CountedOf::Value(column, _) | CountedOf::Other(column) => by_attribute.entry(column).or_default(),
                CountedOf::TooMany(_) => continue,
            };
            let side = if counted.is_selected { selection } else { rest };
            *side += counted.spans;
        }
        for field in Self::fields() {
            by_attribute.remove(&field);
        }
        let greater_share = |spans: &[u64; 2]| {
            let sides = spans.iter().zip(all);
            let shares = sides.map(|(spans, all)| *spans as f64 / all.max(1) as f64);
            shares.fold(0.0, f64::max)
        };
        let mut ranked: Vec<(Column, [u64; 2])> = by_attribute.into_iter().collect();
        ranked.sort_by(|(_, a), (_, b)| greater_share(b).total_cmp(&greater_share(a)));
        ranked.into_iter().skip(most).map(|(column, _)| column).collect()
    }
}

impl FieldValues {
    /// The values of a field that are told apart, `None` being all of them; nothing if the field is not counted. Without `only`, all
    /// fields are.
    pub fn told_apart<'o>(only: Option<&'o [Self]>, column: &Column) -> Option<Option<&'o [Vec<u8>]>> {
        let Some(only) = only else { return Some(None) };
        let field = only.iter().find(|field| field.column == *column)?;
        Some((!field.values.is_empty()).then_some(field.values.as_slice()))
    }
}

/// `last` is the field of the group before, with its name: most groups have the same.
fn counted<'g>(
    groups: &'g Groups,
    group: usize,
    spans: u64,
    last: &mut Option<(&'g str, Column)>,
) -> Option<Counted<'g>> {
    let mut column_of = |name: &'g str| {
        if last.as_ref().is_none_or(|(known, _)| *known != name) {
            *last = Some((name, column_of(name)?));
        }
        last.as_ref().map(|(_, column)| column.clone())
    };
    let mut key = groups.key(group);
    let (field, value, time, selected) = (key.next()?, key.next()?, key.next()?, key.next()?);
    let of = match (field, value) {
        (KeyValue::Text(field), KeyValue::Nothing) => CountedOf::TooMany(column_of(field)?),
        (KeyValue::Text(field), value) if value == OTHER => CountedOf::Other(column_of(field)?),
        (KeyValue::Text(field), value) => CountedOf::Value(column_of(field)?, value),
        _ => CountedOf::All,
    };
    let time = match time {
        KeyValue::Int(time) => Some(time),
        _ => None,
    };
    let is_selected = selected == KeyValue::Bool(true);
    Some(Counted {
        of,
        time,
        is_selected,
        spans,
    })
}

fn name_of(column: &Column) -> Option<Arc<str>> {
    match column {
        // On a thinned day it would be the first thing that sets errors apart, and says only that a rule has kept them.
        Column::Attr {
            level: AttrLevel::Span,
            key,
        } if &**key == STANDS_FOR => None,
        Column::Attr { level, key } => Some(format!("{}{key}", prefix(*level)).into()),
        Column::Event {
            field: EventField::Attr(key),
            index: None,
        } => Some(format!("{EVENT}{key}").into()),
        Column::Link {
            field: LinkField::Attr(key),
            index: None,
        } => Some(format!("{LINK}{key}").into()),
        field => {
            let known = FIELDS.into_iter().find(|(known, _)| known == field);
            known.map(|(_, name)| name.into())
        }
    }
}

fn column_of(name: &str) -> Option<Column> {
    let attribute = AttrLevel::ALL.into_iter().find_map(|level| {
        let key = name.strip_prefix(prefix(level))?.into();
        Some(Column::Attr { level, key })
    });
    attribute
        .or_else(|| name.strip_prefix(EVENT).map(Column::event))
        .or_else(|| name.strip_prefix(LINK).map(Column::link))
        .or_else(|| Some(FIELDS.into_iter().find(|(_, known)| *known == name)?.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_has_a_name_of_its_own() {
        let attributes = [
            Column::span("name"),
            Column::resource(""),
            Column::scope("span.a"),
            Column::event("name"),
            Column::link("a"),
        ];
        for column in DifferencesQuery::fields().chain(attributes) {
            assert_eq!(name_of(&column).and_then(|name| column_of(&name)), Some(column));
        }
        assert_eq!(name_of(&Column::Field(SpanField::SpanId)), None);
    }
}
