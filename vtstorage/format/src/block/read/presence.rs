//! Counts, column by column, how many rows of a block have a displayable value.

use super::attributes::may_be_spilled_or_nested;
use super::{BlockRows, relations, values};
use crate::batch::CellKind;
use crate::block::header::{ColumnField, TableMeta};
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, RowSource};
use common_model::value::AttrValue;
use common_plan::query::{
    AttrLevel, Column, EVENT_FIELDS, EventField, LINK_FIELDS, LinkField, SPAN_FIELDS, SpanField, has_text, present_keys,
};
use hashbrown::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_disk::error::StorageError;

/// Receives a column and the number of rows that have a displayable value in it.
type ColumnCountVisitor<'v> = dyn FnMut(Column, u64) + 'v;
/// Returns an error if the work should stop.
type CancellationCheck<'v> = dyn FnMut() -> Result<(), StorageError> + 'v;

impl BlockRows<'_> {
    /// Calls `visit` for each column with the number of selected rows that have a displayable value in it. Calls
    /// `check` periodically.
    pub fn count_present(
        &mut self,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.count_fields(selection, check, visit)?;
        self.count_origins(AttrLevel::Resource, selection, visit)?;
        self.count_origins(AttrLevel::Scope, selection, visit)?;
        self.count_attributes(selection, check, visit)?;
        self.count_events(selection, check, visit)?;
        self.count_links(selection, check, visit)
    }

    /// Returns the span, event and link attributes that the selected rows may have.
    pub fn attribute_columns(&mut self, selection: &RowSet) -> Result<BTreeSet<Column>, StorageError> {
        let columns = &self.header().columns;
        let all = |table: &TableMeta| RowSet::from_range(table.rows, 0..table.rows);
        let span_columns = self
            .candidate_keys(&columns.spans, selection)?
            .into_iter()
            .map(Column::span);
        let event_columns = self
            .candidate_keys(&columns.events, &all(&columns.events))?
            .into_iter()
            .map(Column::event);
        let link_columns = self
            .candidate_keys(&columns.links, &all(&columns.links))?
            .into_iter()
            .map(Column::link);
        Ok(span_columns.chain(event_columns).chain(link_columns).collect())
    }

    fn count_fields(
        &mut self,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        for field in SPAN_FIELDS {
            check()?;
            let column = Column::Field(field);
            let count = match field {
                SpanField::TraceId | SpanField::SpanId | SpanField::Duration => u64::from(selection.count()),
                SpanField::ParentSpanId => u64::from(selection.count() - self.root_rows(selection)?.count()),
                _ => self
                    .load(&column, selection)?
                    .map_or(0, |loaded| count_displayed(&loaded, DisplayRule::NonEmpty, selection)),
            };
            report(column, count, visit);
        }
        Ok(())
    }

    /// Counts resource or scope attributes. Each resource or scope is examined once.
    fn count_origins(
        &mut self,
        level: AttrLevel,
        selection: &RowSet,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        let origins = self.origins(level, selection)?;
        let mut counts = vec![0; origins.attributes.len()];
        for (row, number) in origins
            .rows
            .row_numbers(origins.indexes.len())
            .zip(origins.indexes.iter())
        {
            if let Some(count) = counts.get_mut(number as usize) {
                *count += u64::from(selection.contains(row));
            }
        }
        for (attributes, count) in origins.attributes.iter().zip(counts).filter(|(_, count)| *count > 0) {
            present_keys(attributes, &mut |key| visit(Column::Attr { level, key }, count));
        }
        Ok(())
    }

    /// Counts span attributes. Most counts follow from the row shapes, so their values are not read.
    fn count_attributes(
        &mut self,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        let table = &self.header().columns.spans;
        let mut plain_counts = HashMap::new();
        for (column, count) in table.columns.iter().zip(self.column_counts(table, selection)?) {
            if let ColumnField::Attr(key) = &column.field
                && column.kind.is_some_and(CellKind::is_plain)
                && !may_be_spilled_or_nested(&mut self.pages, table, key)?
            {
                plain_counts.insert(key.as_str(), u64::from(count));
            }
        }
        for key in self.candidate_keys(table, selection)? {
            check()?;
            let plain_count = plain_counts.get(key.as_str()).copied();
            let column = Column::span(key);
            let count = match plain_count {
                Some(count) => count,
                None => self
                    .load(&column, selection)?
                    .map_or(0, |loaded| count_displayed_attribute(&loaded, selection)),
            };
            report(column, count, visit);
        }
        Ok(())
    }

    /// Like [`Self::link_values`], but for ids it only reports which links have one. Loading the ids would materialize
    /// their spans.
    fn link_presence(
        &mut self,
        field: &LinkField,
        owners: &[(u32, u32)],
    ) -> Result<Option<LoadedColumn>, StorageError> {
        // A link without a stored id refers to its span's trace or to its span's parent. A root span has no parent.
        let (stored, spans_without_default) = match field {
            LinkField::TraceId => (ColumnField::LinkTrace, RowSet::empty(self.row_count())),
            LinkField::SpanId => (ColumnField::LinkSpan, self.roots()?),
            _ => return self.link_values(field, owners),
        };
        let has_default = |(span, _): &(u32, u32)| !spans_without_default.contains(*span);
        let mut has_id: Vec<bool> = owners.iter().map(has_default).collect();
        let table = &self.header().columns.links;
        let all = RowSet::from_range(table.rows, 0..table.rows);
        if let Some(LoadedColumn { rows, values }) = self.load_sparse_field(table, &stored, &all)? {
            let ids = values::into_attr_values(values);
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
        Ok(Some(LoadedColumn {
            values: LoadedValues::Bool(vec![true; links.len()]),
            rows: LoadedRows::Sparse(links),
        }))
    }

    fn count_events(
        &mut self,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        let events = ChildTable {
            table: &self.header().columns.events,
            end: ColumnField::EventsEnd,
            fields: EVENT_FIELDS.to_vec(),
            attribute: |key| EventField::Attr(key.into()),
            values: Self::event_values,
            column: |field, index| Column::Event { field, index },
        };
        self.count_nested(events, selection, check, visit)
    }

    fn count_links(
        &mut self,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        let links = ChildTable {
            table: &self.header().columns.links,
            end: ColumnField::LinksEnd,
            fields: LINK_FIELDS.to_vec(),
            attribute: |key| LinkField::Attr(key.into()),
            values: Self::link_presence,
            column: |field, index| Column::Link { field, index },
        };
        self.count_nested(links, selection, check, visit)
    }

    fn count_nested<F: Clone>(
        &mut self,
        children: ChildTable<'_, Self, F>,
        selection: &RowSet,
        check: &mut CancellationCheck<'_>,
        visit: &mut ColumnCountVisitor<'_>,
    ) -> Result<(), StorageError> {
        let columns = &self.header().columns;
        let owners = relations::child_owners(self.pages(), columns, &children.end)?;
        let all = RowSet::from_range(children.table.rows, 0..children.table.rows);
        let keys = self
            .candidate_keys(children.table, &all)?
            .into_iter()
            .map(children.attribute);
        let fields = children.fields.into_iter().map(|field| (field, DisplayRule::NonEmpty));
        for (field, rule) in fields.chain(keys.map(|key| (key, DisplayRule::All))) {
            check()?;
            if let Some(loaded) = (children.values)(self, &field, &owners)? {
                for (index, count) in count_by_index(&loaded, rule, &owners, selection) {
                    visit((children.column)(field.clone(), Some(index)), count);
                }
            }
        }
        Ok(())
    }
}

/// Loads a field for all rows of an event or link table, given the owner of each row.
type ChildFieldLoader<R, F> = fn(&mut R, &F, &[(u32, u32)]) -> Result<Option<LoadedColumn>, StorageError>;

/// Describes the event table or the link table, whose fields have type `F`.
struct ChildTable<'b, R, F> {
    table: &'b TableMeta,
    /// The span column that holds the end offset of each span's rows in this table.
    end: ColumnField,
    /// All fields except attributes.
    fields: Vec<F>,
    attribute: fn(String) -> F,
    values: ChildFieldLoader<R, F>,
    column: fn(F, Option<u32>) -> Column,
}

fn report(column: Column, count: u64, visit: &mut ColumnCountVisitor<'_>) {
    if count > 0 {
        visit(column, count);
    }
}

/// Selects which values of a column are displayed to users.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DisplayRule {
    /// For attributes: all values, including the empty string and zero.
    All,
    /// For other fields: only non-empty, non-zero values.
    NonEmpty,
}

/// Counts the selected rows that have a displayable attribute value.
pub(super) fn count_displayed_attribute(loaded: &LoadedColumn, selection: &RowSet) -> u64 {
    count_displayed(loaded, DisplayRule::All, selection)
}

/// Counts the selected rows that have a displayable value.
fn count_displayed(loaded: &LoadedColumn, rule: DisplayRule, selection: &RowSet) -> u64 {
    let is_displayed = display_predicate(&loaded.values, rule);
    let rows = loaded.rows.row_numbers(loaded.values.len()).enumerate();
    let counted = rows.filter(|(i, row)| selection.contains(*row) && is_displayed(*i));
    counted.count() as u64
}

/// Counts the selected rows that have a displayable value, grouped by the index of the event or link.
fn count_by_index(
    loaded: &LoadedColumn,
    rule: DisplayRule,
    owners: &[(u32, u32)],
    selection: &RowSet,
) -> BTreeMap<u32, u64> {
    let is_displayed = display_predicate(&loaded.values, rule);
    let mut counts = BTreeMap::new();
    for (i, item) in loaded.rows.row_numbers(loaded.values.len()).enumerate() {
        if let Some((row, index)) = owners.get(item as usize)
            && selection.contains(*row)
            && is_displayed(i)
        {
            *counts.entry(*index).or_default() += 1;
        }
    }
    counts
}

/// Returns a predicate that tests whether the value at an index is displayed.
fn display_predicate(values: &LoadedValues, rule: DisplayRule) -> Box<dyn Fn(usize) -> bool + '_> {
    let displays_all = rule == DisplayRule::All;
    let is_value_displayed = move |value: &AttrValue| match value {
        AttrValue::Str(text) => displays_all || !text.is_empty(),
        AttrValue::Int(int) => displays_all || *int != 0,
        value => has_text(value),
    };
    match values {
        LoadedValues::Const { value, .. } => {
            let displayed = is_value_displayed(value);
            Box::new(move |_| displayed)
        }
        LoadedValues::Mixed(values) => Box::new(move |i| values.get(i).is_some_and(is_value_displayed)),
        _ if displays_all => Box::new(|_| true),
        LoadedValues::Dict { dict, codes } => {
            Box::new(move |i| codes.get(i).is_some_and(|code| !dict.get(code as usize).is_empty()))
        }
        LoadedValues::Str(texts) => Box::new(move |i| !texts.get(i).is_empty()),
        LoadedValues::Int(ints) => Box::new(move |i| ints.get(i).is_some_and(|int| int != 0)),
        LoadedValues::UInt(ints) => Box::new(move |i| ints.get(i).is_some_and(|int| int != 0)),
        LoadedValues::Double(_) | LoadedValues::Bool(_) | LoadedValues::TraceIds(_) | LoadedValues::SpanIds(_) => {
            Box::new(|_| true)
        }
    }
}
