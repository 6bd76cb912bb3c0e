//! Loads the spans of a block or head into a [`TraceSpanTable`].

use super::PreparedTraceQuery;
use crate::leaf::query::LeafQuery;
use common_model::ids::SpanId;
use common_model::invariant::DebugUnwrap;
use common_model::value::AttrValue;
use common_plan::query::traces::{SpanNode, TraceSpanTable};
use common_plan::query::{Column, ColumnAccess as _, SpanField};
use common_plan::schedule::maybe_yield;
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedColumns, LoadedRows, LoadedValues, RowSet, RowSource};

/// Ranges of consecutive rows of a source, each with the number of its trace, in row order.
pub(super) type TraceRowRuns = Vec<(Range<u32>, u32)>;

/// Adds the rows of `runs` to `table`, unless they are superseded.
pub(super) fn load_spans(
    query: &LeafQuery,
    trace_query: &PreparedTraceQuery,
    source: &mut dyn RowSource,
    runs: &TraceRowRuns,
    table: &mut TraceSpanTable,
) -> Result<(), StorageError> {
    let (visible_rows, builder) = load_fields(source, runs, &NODE_FIELDS)?;
    let first = table.len();
    builder.nodes.into_iter().for_each(|node| table.push(node));
    let spans = || (first..).zip(builder.rows.iter().copied());
    for (index, filter) in trace_query.filters.iter().enumerate() {
        maybe_yield()?;
        let matching = filter.filter_candidates(source, query.tenant(), visible_rows.clone())?;
        let matching_spans = spans().filter(|(_, row)| matching.contains(*row));
        matching_spans.for_each(|(span, _)| table.set_filter_match(span, index));
    }
    for (index, column) in trace_query.compiled.columns().iter().enumerate() {
        maybe_yield()?;
        let loaded = LoadedColumns::load(source, std::slice::from_ref(column), &visible_rows)?;
        for (span, row) in spans() {
            loaded.row(row).any_value(column, &mut |value| {
                table.add_cell(index, span, value.to_value());
                false
            });
        }
    }
    Ok(())
}

/// Returns the rows of `runs` that are not superseded, each with a node that has `fields` set.
pub(super) fn load_nodes(
    source: &mut dyn RowSource,
    runs: &TraceRowRuns,
    fields: &[SpanField],
) -> Result<impl DoubleEndedIterator<Item = (u32, SpanNode)> + use<>, StorageError> {
    let (_, builder) = load_fields(source, runs, fields)?;
    Ok(builder.rows.into_iter().zip(builder.nodes))
}

/// Returns the rows of `runs` that are not superseded, and a node for each of them with `fields` set.
fn load_fields(
    source: &mut dyn RowSource,
    runs: &TraceRowRuns,
    fields: &[SpanField],
) -> Result<(RowSet, SpanNodeBuilder), StorageError> {
    let mut visible_rows = RowSet::empty(source.row_count());
    runs.iter()
        .for_each(|(rows, _)| visible_rows.insert_range(rows.clone()));
    source.retain_visible(&mut visible_rows);
    let all_rows = runs
        .iter()
        .flat_map(|(rows, trace)| rows.clone().map(move |row| (row, empty_node(*trace))));
    let (rows, nodes) = all_rows.filter(|(row, _)| visible_rows.contains(*row)).unzip();
    let mut builder = SpanNodeBuilder { rows, nodes };
    for field in fields {
        if let Some(loaded) = source.load(&Column::Field(*field), &visible_rows)? {
            builder.set_field(*field, &loaded);
        }
    }
    Ok((visible_rows, builder))
}

/// Returns a number for each row of the source. Those of `rows` are their values of `field`, or 0. Ids are big-endian, so
/// that they keep their order.
pub(super) fn numbers_by_row(
    source: &mut dyn RowSource,
    field: SpanField,
    rows: &RowSet,
) -> Result<Vec<u64>, StorageError> {
    let mut numbers = Vec::new();
    if let Some(LoadedColumn { rows, values }) = source.load(&Column::Field(field), rows)? {
        match &values {
            LoadedValues::UInt(values) | LoadedValues::Int(values) => values.copy_to(0..values.len(), &mut numbers),
            LoadedValues::SpanIds(ids) => numbers.extend(ids.iter().map(|id| u64::from_be_bytes(id.0))),
            _ => numbers.extend((0..values.len()).map(|index| values.int(index).unwrap_or_default().cast_unsigned())),
        }
        if !matches!(rows, LoadedRows::Dense { start: 0 }) {
            let loaded = std::mem::replace(&mut numbers, vec![0; source.row_count() as usize]);
            for (row, number) in rows.row_numbers(loaded.len()).zip(loaded) {
                if let Some(slot) = numbers.get_mut(row as usize) {
                    *slot = number;
                }
            }
        }
    }
    numbers.resize(source.row_count() as usize, 0);
    Ok(numbers)
}

/// The fields of a [`SpanNode`].
pub(super) const NODE_FIELDS: [SpanField; 7] = [
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::Start,
    SpanField::Duration,
    SpanField::Kind,
    SpanField::StatusCode,
    SpanField::Name,
];

fn empty_node(trace: u32) -> SpanNode {
    SpanNode {
        trace,
        ..SpanNode::default()
    }
}

/// Rows in ascending order, with the node that is being built for each.
struct SpanNodeBuilder {
    rows: Vec<u32>,
    nodes: Vec<SpanNode>,
}

impl SpanNodeBuilder {
    /// Sets a field on all nodes for which a value was loaded.
    fn set_field(&mut self, field: SpanField, loaded: &LoadedColumn) {
        let LoadedColumn { rows, values } = loaded;
        match (field, values) {
            (SpanField::SpanId, LoadedValues::SpanIds(ids)) => {
                self.for_each_value(rows, ids.len(), |node, value_index| {
                    node.span_id = id_at(ids, value_index);
                })
            }
            (SpanField::ParentSpanId, LoadedValues::SpanIds(ids)) => {
                self.for_each_value(rows, ids.len(), |node, value_index| {
                    node.parent = id_at(ids, value_index);
                })
            }
            (SpanField::Name, _) => self.set_names(loaded),
            (_, LoadedValues::UInt(numbers) | LoadedValues::Int(numbers)) => {
                self.for_each_value(rows, numbers.len(), |node, value_index| {
                    set_number(node, field, numbers.get(value_index).debug_unwrap_or_default());
                })
            }
            (
                _,
                LoadedValues::Const {
                    value: AttrValue::Int(number),
                    count,
                },
            ) => self.for_each_value(rows, *count, |node, _| set_number(node, field, number.cast_unsigned())),
            _ => {}
        }
    }

    fn set_names(&mut self, LoadedColumn { rows, values }: &LoadedColumn) {
        match values {
            LoadedValues::Const {
                value: AttrValue::Str(name),
                count,
            } => {
                let name = SpanNode::hash_name(name.as_bytes());
                self.for_each_value(rows, *count, |node, _| node.name_hash = name);
            }
            LoadedValues::Dict { dict, codes } => {
                let names: Vec<u64> = dict.iter().map(SpanNode::hash_name).collect();
                self.for_each_value(rows, codes.len(), |node, value_index| {
                    let code = codes.get(value_index).debug_unwrap_or_default() as usize;
                    node.name_hash = names.get(code).copied().unwrap_or_default();
                });
            }
            LoadedValues::Str(strings) => self.for_each_value(rows, strings.len(), |node, value_index| {
                node.name_hash = SpanNode::hash_name(strings.get(value_index));
            }),
            _ => {}
        }
    }

    /// Calls `set` for each node whose row has one of the `count` values, passing the index of that value.
    fn for_each_value(&mut self, rows: &LoadedRows, count: usize, mut set: impl FnMut(&mut SpanNode, usize)) {
        let mut nodes = self.rows.iter().zip(&mut self.nodes);
        if let LoadedRows::Dense { start } = rows {
            nodes.for_each(|(row, node)| {
                let value_index = row.checked_sub(*start).map(|value_index| value_index as usize);
                if let Some(value_index) = value_index.filter(|value_index| *value_index < count) {
                    set(node, value_index);
                }
            });
            return;
        }
        let mut next = nodes.next();
        for (value_index, loaded_row) in rows.row_numbers(count).enumerate() {
            while next.as_ref().is_some_and(|(row, _)| **row < loaded_row) {
                next = nodes.next();
            }
            match &mut next {
                Some((row, node)) if **row == loaded_row => set(node, value_index),
                Some(_) => {}
                None => return,
            }
        }
    }
}

fn id_at(ids: &[SpanId], value_index: usize) -> SpanId {
    ids.get(value_index).copied().debug_unwrap_or_default()
}

fn set_number(node: &mut SpanNode, field: SpanField, number: u64) {
    match field {
        SpanField::Start => node.start = number,
        SpanField::Duration => node.duration = number,
        SpanField::Kind => node.kind = number as i32,
        SpanField::StatusCode => node.status.0 = number as i32,
        _ => {}
    }
}
