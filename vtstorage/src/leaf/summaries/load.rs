//! Spans of a block or a head as a [`SpanTable`] has them.

use super::PreparedProgram;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedColumns, LoadedRows, RowSet, RowSource, Values};
use crate::leaf::query::Query;
use common::ids::SpanId;
use common::query::traces::{SpanNode, SpanTable};
use common::query::{Cells as _, Column, SpanField};
use common::schedule::give_way;
use common::value::AttrValue;
use std::ops::Range;

/// Rows of a source that follow each other, and the number of their trace; in the order of rows.
pub(super) type Runs = Vec<(Range<u32>, u32)>;

/// Adds the rows of `runs` to `table`, unless they are superseded.
pub(super) fn load(
    query: &Query,
    prepared: &PreparedProgram,
    source: &mut dyn RowSource,
    runs: &Runs,
    table: &mut SpanTable,
) -> Result<(), StorageError> {
    let (want, wanted) = load_fields(source, runs, &FIELDS)?;
    let first = table.len();
    wanted.nodes.into_iter().for_each(|node| table.push(node));
    let spans = || (first..).zip(wanted.rows.iter().copied());
    for (number, filter) in prepared.filters.iter().enumerate() {
        give_way()?;
        let holds = filter.narrow(source, query.tenant(), want.clone())?;
        let marked = spans().filter(|(_, row)| holds.contains(*row));
        marked.for_each(|(span, _)| table.mark(span, number));
    }
    for (number, column) in prepared.program.columns().iter().enumerate() {
        give_way()?;
        let loaded = LoadedColumns::load(source, std::slice::from_ref(column), &want)?;
        for (span, row) in spans() {
            loaded.row(row).any_cell(column, &mut |value| {
                table.add_cell(number, span, value.to_value());
                false
            });
        }
    }
    Ok(())
}

/// The rows of `runs` that are not superseded, with only their trace, start and duration.
pub(super) fn times(source: &mut dyn RowSource, runs: &Runs) -> Result<Vec<SpanNode>, StorageError> {
    let (_, wanted) = load_fields(source, runs, &[SpanField::Start, SpanField::Duration])?;
    Ok(wanted.nodes)
}

/// The rows of `runs` that are not superseded, and nodes for them in which `fields` are set.
fn load_fields(
    source: &mut dyn RowSource,
    runs: &Runs,
    fields: &[SpanField],
) -> Result<(RowSet, Wanted), StorageError> {
    let mut want = RowSet::empty(source.rows());
    runs.iter().for_each(|(rows, _)| want.insert_range(rows.clone()));
    source.keep_within(&mut want);
    let all = runs
        .iter()
        .flat_map(|(rows, trace)| rows.clone().map(move |row| (row, of_trace(*trace))));
    let (rows, nodes) = all.filter(|(row, _)| want.contains(*row)).unzip();
    let mut wanted = Wanted { rows, nodes };
    for field in fields {
        if let Some(loaded) = source.load(&Column::Field(*field), &want)? {
            wanted.set(*field, &loaded);
        }
    }
    Ok((want, wanted))
}

/// What a [`SpanNode`] is made of.
const FIELDS: [SpanField; 6] = [
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::Start,
    SpanField::Duration,
    SpanField::Kind,
    SpanField::Name,
];

fn of_trace(trace: u32) -> SpanNode {
    SpanNode {
        trace,
        ..SpanNode::default()
    }
}

/// Rows in ascending order, and what becomes of them.
struct Wanted {
    rows: Vec<u32>,
    nodes: Vec<SpanNode>,
}

impl Wanted {
    /// Sets a field of all spans for which it was loaded.
    fn set(&mut self, field: SpanField, loaded: &Loaded) {
        let Loaded { rows, values } = loaded;
        match (field, values) {
            (SpanField::SpanId, Values::SpanIds(ids)) => self.each(rows, ids.len(), |node, place| {
                node.span_id = id_at(ids, place);
            }),
            (SpanField::ParentSpanId, Values::SpanIds(ids)) => self.each(rows, ids.len(), |node, place| {
                node.parent = id_at(ids, place);
            }),
            (SpanField::Name, _) => self.set_names(loaded),
            (_, Values::UInt(numbers) | Values::Int(numbers)) => self.each(rows, numbers.len(), |node, place| {
                set_number(node, field, numbers.get(place).unwrap_or_default());
            }),
            (
                _,
                Values::Const {
                    value: AttrValue::Int(number),
                    count,
                },
            ) => self.each(rows, *count, |node, _| set_number(node, field, number.cast_unsigned())),
            _ => {}
        }
    }

    fn set_names(&mut self, Loaded { rows, values }: &Loaded) {
        match values {
            Values::Const {
                value: AttrValue::Str(name),
                count,
            } => {
                let name = SpanNode::name_of(name.as_bytes());
                self.each(rows, *count, |node, _| node.name = name);
            }
            Values::Dict { dict, codes } => {
                let names: Vec<u64> = dict.iter().map(SpanNode::name_of).collect();
                self.each(rows, codes.len(), |node, place| {
                    let code = codes.get(place).unwrap_or_default() as usize;
                    node.name = names.get(code).copied().unwrap_or_default();
                });
            }
            Values::Text(texts) => self.each(rows, texts.len(), |node, place| {
                node.name = SpanNode::name_of(texts.get(place));
            }),
            _ => {}
        }
    }

    /// Calls `set` for each wanted row that has one of `count` values, with the value's place.
    fn each(&mut self, rows: &LoadedRows, count: usize, mut set: impl FnMut(&mut SpanNode, usize)) {
        let mut wanted = self.rows.iter().zip(&mut self.nodes);
        if let LoadedRows::Dense { start } = rows {
            wanted.for_each(|(row, node)| {
                let place = row.checked_sub(*start).map(|place| place as usize);
                if let Some(place) = place.filter(|place| *place < count) {
                    set(node, place);
                }
            });
            return;
        }
        let mut next = wanted.next();
        for (place, loaded) in rows.row_numbers(count).enumerate() {
            while next.as_ref().is_some_and(|(row, _)| **row < loaded) {
                next = wanted.next();
            }
            match &mut next {
                Some((row, node)) if **row == loaded => set(node, place),
                Some(_) => {}
                None => return,
            }
        }
    }
}

fn id_at(ids: &[SpanId], place: usize) -> SpanId {
    ids.get(place).copied().unwrap_or_default()
}

fn set_number(node: &mut SpanNode, field: SpanField, number: u64) {
    match field {
        SpanField::Start => node.start = number,
        SpanField::Duration => node.duration = number,
        SpanField::Kind => node.kind = number as i32,
        _ => {}
    }
}
