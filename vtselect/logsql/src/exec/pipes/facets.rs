//! `facets`: returns the most frequent values of every field.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use hashbrown::HashMap;

use crate::ast::pipes;
use crate::exec::groups::is_trace_id_field;
use crate::exec::{ArcStr, ExecContext, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};
use common_plan::query::natural_order::compare_values;

/// Builds facets from precomputed value counts.
pub struct FacetsBuilder(FacetsExec);

impl FacetsBuilder {
    /// Creates an empty builder.
    pub fn new(args: &pipes::FacetsPipe, context: &ExecContext) -> Self {
        Self(FacetsExec::new(args, MemoryReservation::new(&context.query, "facets")))
    }

    /// Adds the values of one field. `values` has a single column, and `counts` gives the number of rows for each
    /// value. Rows without a value must be included too.
    pub fn add(&mut self, values: &RowBlock, counts: &[u64]) -> Result<(), ExecError> {
        // Use the largest total: trace ids are counted without weights, so their total can be lower.
        self.0.total_rows = self.0.total_rows.max(counts.iter().sum());
        self.0
            .add(values, |_, row| counts.get(row).copied().unwrap_or_default())
    }

    /// Returns the facets of all fields.
    pub fn into_rows(self) -> RowBlock {
        self.0.to_rows()
    }
}

pub(super) struct FacetsExec {
    args: pipes::FacetsPipe,
    total_rows: u64,
    /// Hits per value for each field, or `None` for an excluded field.
    fields: BTreeMap<ArcStr, Option<HashMap<ArcStr, u64>>>,
    memory: MemoryReservation,
}

impl FacetsExec {
    pub(super) fn new(args: &pipes::FacetsPipe, memory: MemoryReservation) -> Self {
        Self {
            args: *args,
            total_rows: 0,
            fields: BTreeMap::new(),
            memory,
        }
    }

    /// Returns the most frequent values of a field, or none if the field has the same value in all rows.
    fn top_values<'f>(&self, values: &'f HashMap<ArcStr, u64>) -> Vec<(&'f ArcStr, u64)> {
        let mut hits: Vec<(&ArcStr, u64)> = values.iter().map(|(value, hits)| (value, *hits)).collect();
        if let [(_, hits)] = hits.as_slice()
            && *hits == self.total_rows
            && !self.args.keep_const_fields
        {
            return Vec::new();
        }
        hits.sort_unstable_by(compare);
        hits.truncate(usize::try_from(self.args.limit).unwrap_or(usize::MAX));
        hits
    }
}

fn compare((a, a_hits): &(&ArcStr, u64), (b, b_hits): &(&ArcStr, u64)) -> Ordering {
    b_hits
        .cmp(a_hits)
        .then_with(|| compare_values(a, b))
        .then_with(|| a.cmp(b))
}

impl FacetsExec {
    /// Adds rows. `row_count` returns how many times a given row counts for a given field.
    fn add(&mut self, rows: &RowBlock, row_count: impl Fn(&str, usize) -> u64) -> Result<(), ExecError> {
        for column in &rows.columns {
            let field = self
                .fields
                .entry(column.name.clone())
                .or_insert_with(|| Some(HashMap::new()));
            let non_empty = column.values.iter().enumerate().filter(|(_, value)| !value.is_empty());
            for (row, value) in non_empty {
                let Some(values) = field else {
                    break;
                };
                if let Some(hits) = values.get_mut(value) {
                    *hits += row_count(&column.name, row);
                    continue;
                }
                let too_many = values.len() as u64 >= self.args.max_values_per_field;
                if too_many || value.len() as u64 > self.args.max_value_len {
                    *field = None;
                } else {
                    self.memory.grow(value.len() + 48)?;
                    values.insert(value.clone(), row_count(&column.name, row));
                }
            }
        }
        Ok(())
    }

    fn to_rows(&self) -> RowBlock {
        let mut columns: [Vec<ArcStr>; 3] = Default::default();
        for (name, values) in &self.fields {
            for (value, hits) in values.iter().flat_map(|values| self.top_values(values)) {
                let row = [name.clone(), value.clone(), hits.to_string().into()];
                columns
                    .iter_mut()
                    .zip(row)
                    .for_each(|(column, value)| column.push(value));
            }
        }
        let mut rows = RowBlock::new(columns[0].len());
        for (name, values) in ["field_name", "field_value", "hits"].into_iter().zip(columns) {
            rows.set(name, values);
        }
        rows
    }
}

impl PipeExec for FacetsExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let weight = |row: usize| u64::from(rows.weight(row));
        self.total_rows += (0..rows.len()).map(weight).sum::<u64>();
        self.add(
            &rows,
            |field, row| if is_trace_id_field(field) { 1 } else { weight(row) },
        )?;
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        out(self.to_rows()).map(drop)
    }
}
