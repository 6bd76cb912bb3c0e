//! Which columns rows of a block show something in, counted column by column.

use super::attributes::may_be_elsewhere;
use super::{BlockRows, nested, values};
use crate::engine::batch::CellKind;
use crate::engine::block::header::{Field, TableMeta};
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedRows, RowSet, RowSource, Values};
use common::query::{
    AttrLevel, Column, EVENT_FIELDS, EventField, LINK_FIELDS, LinkField, SPAN_FIELDS, SpanField, has_text, present_keys,
};
use common::value::AttrValue;
use hashbrown::HashMap;
use std::collections::{BTreeMap, BTreeSet};

/// Takes a column and how many rows show it.
type Visit<'v> = dyn FnMut(Column, u64) + 'v;
/// Says whether to go on.
type Check<'v> = dyn FnMut() -> Result<(), StorageError> + 'v;

impl BlockRows<'_> {
    /// Calls `visit` for each column with the number of `wanted` rows that show something in it; `check` is called now
    /// and then.
    pub fn count_present(
        &mut self,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        self.count_fields(wanted, check, visit)?;
        self.count_origins(AttrLevel::Resource, wanted, visit)?;
        self.count_origins(AttrLevel::Scope, wanted, visit)?;
        self.count_attributes(wanted, check, visit)?;
        self.count_events(wanted, check, visit)?;
        self.count_links(wanted, check, visit)
    }

    /// The attributes of spans, events and links that `wanted` rows may have.
    pub fn attributes(&mut self, wanted: &RowSet) -> Result<BTreeSet<Column>, StorageError> {
        let columns = &self.header().columns;
        let all = |table: &TableMeta| RowSet::of_range(table.rows, 0..table.rows);
        let of_spans = self
            .candidate_keys(&columns.spans, wanted)?
            .into_iter()
            .map(Column::span);
        let of_events = self
            .candidate_keys(&columns.events, &all(&columns.events))?
            .into_iter()
            .map(Column::event);
        let of_links = self
            .candidate_keys(&columns.links, &all(&columns.links))?
            .into_iter()
            .map(Column::link);
        Ok(of_spans.chain(of_events).chain(of_links).collect())
    }

    fn count_fields(
        &mut self,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        for field in SPAN_FIELDS {
            check()?;
            let column = Column::Field(field);
            let count = match field {
                SpanField::TraceId | SpanField::SpanId | SpanField::Duration => u64::from(wanted.count()),
                SpanField::ParentSpanId => u64::from(wanted.count() - self.without_parent(wanted)?.count()),
                _ => self
                    .load(&column, wanted)?
                    .map_or(0, |loaded| count(&loaded, Shows::NonEmpty, wanted)),
            };
            report(column, count, visit);
        }
        Ok(())
    }

    /// Resources or scopes: each is looked at once.
    fn count_origins(&mut self, level: AttrLevel, wanted: &RowSet, visit: &mut Visit<'_>) -> Result<(), StorageError> {
        let origins = self.origins(level, wanted)?;
        let mut counts = vec![0; origins.attributes.len()];
        for (row, number) in origins
            .rows
            .row_numbers(origins.numbers.len())
            .zip(origins.numbers.iter())
        {
            if let Some(count) = counts.get_mut(number as usize) {
                *count += u64::from(wanted.contains(row));
            }
        }
        for (attributes, count) in origins.attributes.iter().zip(counts).filter(|(_, count)| *count > 0) {
            present_keys(attributes, &mut |key| visit(Column::Attr { level, key }, count));
        }
        Ok(())
    }

    /// Attributes of the spans themselves. The shapes of rows give the count of most of them, so their values are not read.
    fn count_attributes(
        &mut self,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let table = &self.header().columns.spans;
        let mut plain_counts = HashMap::new();
        for (column, count) in table.columns.iter().zip(self.column_counts(table, wanted)?) {
            if let Field::Attr(key) = &column.field
                && column.kind.is_some_and(CellKind::is_plain)
                && !may_be_elsewhere(&mut self.pages, table, key)?
            {
                plain_counts.insert(key.as_str(), u64::from(count));
            }
        }
        for key in self.candidate_keys(table, wanted)? {
            check()?;
            let known = plain_counts.get(key.as_str()).copied();
            let column = Column::span(key);
            let count = match known {
                Some(count) => count,
                None => self
                    .load(&column, wanted)?
                    .map_or(0, |loaded| count_shown(&loaded, wanted)),
            };
            report(column, count, visit);
        }
        Ok(())
    }

    /// As [`Self::link_values`], but for ids it only says which links have one. Loading ids would read the whole rows of their spans.
    fn link_presence(&mut self, field: &LinkField, owners: &[(u32, u32)]) -> Result<Option<Loaded>, StorageError> {
        // A link without a stored id refers to the trace of its span, or to the span's parent, which a root lacks.
        let (stored, spans_without_default) = match field {
            LinkField::TraceId => (Field::LinkTrace, RowSet::empty(self.rows())),
            LinkField::SpanId => (Field::LinkSpan, self.roots()?),
            _ => return self.link_values(field, owners),
        };
        let has_default = |(span, _): &(u32, u32)| !spans_without_default.contains(*span);
        let mut has_id: Vec<bool> = owners.iter().map(has_default).collect();
        let table = &self.header().columns.links;
        let all = RowSet::of_range(table.rows, 0..table.rows);
        if let Some(Loaded { rows, values }) = self.of_table(table, &stored, &all)? {
            let ids = values::into_list(values);
            for (link, id) in rows.row_numbers(ids.len()).zip(&ids) {
                if let Some(has_id) = has_id.get_mut(link as usize) {
                    *has_id = matches!(id, AttrValue::Bytes(id) if id.iter().any(|byte| *byte != 0));
                }
            }
        }
        let links: Vec<u32> = (0..)
            .zip(has_id)
            .filter_map(|(link, has_id)| has_id.then_some(link))
            .collect();
        Ok(Some(Loaded {
            values: Values::Bool(vec![true; links.len()]),
            rows: LoadedRows::Sparse(links),
        }))
    }

    fn count_events(
        &mut self,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let events = Nested {
            table: &self.header().columns.events,
            end: Field::EventsEnd,
            fields: EVENT_FIELDS.to_vec(),
            attribute: |key| EventField::Attr(key.into()),
            values: Self::event_values,
            column: |field, index| Column::Event { field, index },
        };
        self.count_nested(events, wanted, check, visit)
    }

    fn count_links(
        &mut self,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let links = Nested {
            table: &self.header().columns.links,
            end: Field::LinksEnd,
            fields: LINK_FIELDS.to_vec(),
            attribute: |key| LinkField::Attr(key.into()),
            values: Self::link_presence,
            column: |field, index| Column::Link { field, index },
        };
        self.count_nested(links, wanted, check, visit)
    }

    fn count_nested<F: Clone>(
        &mut self,
        nested: Nested<'_, Self, F>,
        wanted: &RowSet,
        check: &mut Check<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let spans = &self.header().columns.spans;
        let owners = nested::owners(self.pages(), spans, &nested.end)?;
        let all = RowSet::of_range(nested.table.rows, 0..nested.table.rows);
        let keys = self
            .candidate_keys(nested.table, &all)?
            .into_iter()
            .map(nested.attribute);
        let fields = nested.fields.into_iter().map(|field| (field, Shows::NonEmpty));
        for (field, shows) in fields.chain(keys.map(|key| (key, Shows::All))) {
            check()?;
            if let Some(loaded) = (nested.values)(self, &field, &owners)? {
                for (index, count) in count_by_index(&loaded, shows, &owners, wanted) {
                    visit((nested.column)(field.clone(), Some(index)), count);
                }
            }
        }
        Ok(())
    }
}

/// Gives the values of a field in all rows of a table, whose owners are known.
type Load<R, F> = fn(&mut R, &F, &[(u32, u32)]) -> Result<Option<Loaded>, StorageError>;

/// The events or the links of spans: a table of its own, whose fields are `F`.
struct Nested<'b, R, F> {
    table: &'b TableMeta,
    /// The spans' column that says where their rows end
    end: Field,
    /// All fields but attributes
    fields: Vec<F>,
    attribute: fn(String) -> F,
    values: Load<R, F>,
    column: fn(F, Option<u32>) -> Column,
}

fn report(column: Column, count: u64, visit: &mut Visit<'_>) {
    if count > 0 {
        visit(column, count);
    }
}

/// Which values of a column are shown to people.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shows {
    /// Of attributes also the empty text and zero
    All,
    /// Of other fields only what says something
    NonEmpty,
}

/// The wanted rows that show a value of an attribute.
pub(super) fn count_shown(loaded: &Loaded, wanted: &RowSet) -> u64 {
    count(loaded, Shows::All, wanted)
}

/// The wanted rows with a value that is shown.
fn count(loaded: &Loaded, shows: Shows, wanted: &RowSet) -> u64 {
    let is_shown = shown(&loaded.values, shows);
    let rows = loaded.rows.row_numbers(loaded.values.len()).enumerate();
    let counted = rows.filter(|(i, row)| wanted.contains(*row) && is_shown(*i));
    counted.count() as u64
}

/// The wanted rows by the place of the event or link that has a value that is shown.
fn count_by_index(loaded: &Loaded, shows: Shows, owners: &[(u32, u32)], wanted: &RowSet) -> BTreeMap<u32, u64> {
    let is_shown = shown(&loaded.values, shows);
    let mut counts = BTreeMap::new();
    for (i, item) in loaded.rows.row_numbers(loaded.values.len()).enumerate() {
        if let Some((row, index)) = owners.get(item as usize)
            && wanted.contains(*row)
            && is_shown(i)
        {
            *counts.entry(*index).or_default() += 1;
        }
    }
    counts
}

/// Whether a value, by its place, is shown.
fn shown(values: &Values, shows: Shows) -> Box<dyn Fn(usize) -> bool + '_> {
    let shows_all = shows == Shows::All;
    let of_value = move |value: &AttrValue| match value {
        AttrValue::Str(text) => shows_all || !text.is_empty(),
        AttrValue::Int(int) => shows_all || *int != 0,
        value => has_text(value),
    };
    match values {
        Values::Const { value, .. } => {
            let shown = of_value(value);
            Box::new(move |_| shown)
        }
        Values::Mixed(values) => Box::new(move |i| values.get(i).is_some_and(of_value)),
        _ if shows_all => Box::new(|_| true),
        Values::Dict { dict, codes } => {
            Box::new(move |i| codes.get(i).is_some_and(|code| !dict.get(code as usize).is_empty()))
        }
        Values::Text(texts) => Box::new(move |i| !texts.get(i).is_empty()),
        Values::Int(ints) => Box::new(move |i| ints.get(i).is_some_and(|int| int != 0)),
        Values::UInt(ints) => Box::new(move |i| ints.get(i).is_some_and(|int| int != 0)),
        Values::Double(_) | Values::Bool(_) | Values::TraceIds(_) | Values::SpanIds(_) => Box::new(|_| true),
    }
}
