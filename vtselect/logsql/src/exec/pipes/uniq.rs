//! `uniq`, `field_values`: return the distinct values of the given fields, in order of first appearance.

use super::{CountedTuples, limit_or_max};
use crate::ast::pipes;
use crate::exec::groups::{ColumnSlice, GroupKeyTable, is_trace_id_field};
use crate::exec::rows::OUTPUT_BLOCK_ROWS;
use crate::exec::{ArcStr, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};
use common_model::invariant::DebugUnwrap;

/// Collects distinct tuples, with their row counts if requested. Without counts, new tuples are emitted immediately.
pub(super) struct UniqExec {
    by: Vec<String>,
    filter: String,
    hits: Option<String>,
    limit: usize,
    groups: GroupKeyTable,
    counts: Vec<u64>,
    over_limit: bool,
    memory: MemoryReservation,
}

impl UniqExec {
    /// A limit of 0 means unlimited. If there are more tuples than the limit, an arbitrary subset is returned with 0
    /// hits each.
    pub(super) fn new(args: &pipes::UniqPipe, memory: MemoryReservation) -> Self {
        Self {
            by: args.by.clone(),
            filter: args.filter.clone(),
            hits: args.hits.clone(),
            limit: limit_or_max(args.limit),
            groups: GroupKeyTable::new(args.by.len()),
            counts: Vec::new(),
            over_limit: false,
            memory,
        }
    }

    /// Counts a row. Returns its group if the group is new and within the limit.
    fn count_row(&mut self, columns: &[ColumnSlice<'_>], row: usize, weight: u64) -> Result<Option<usize>, ExecError> {
        let entry = if self.groups.len() == self.limit {
            self.groups.find(columns, row).map(|group| (group, 0))
        } else {
            Some(self.groups.add(columns, row))
        };
        let Some((group, bytes)) = entry else {
            self.over_limit = true;
            return Ok(None);
        };
        if let Some(count) = self.counts.get_mut(group) {
            *count += weight;
            return Ok(None);
        }
        self.counts.push(weight);
        self.memory.grow(bytes + size_of::<u64>())?;
        Ok(Some(group))
    }

    /// Adds rows and returns the new groups.
    fn add(&mut self, rows: &RowBlock) -> Result<Vec<usize>, ExecError> {
        let columns = ColumnSlice::for_fields(rows, &self.by);
        let mut new_groups = Vec::new();
        for row in 0..rows.len() {
            if !passes_filter(&self.filter, &columns, row) {
                continue;
            }
            new_groups.extend(self.count_row(&columns, row, rows.weight(row).into())?);
            if self.over_limit {
                break;
            }
        }
        Ok(new_groups)
    }

    fn to_rows(&self, groups: &[usize]) -> RowBlock {
        let mut rows = self.groups.to_rows(&self.by, groups);
        if let Some(name) = &self.hits {
            let hits = |group: &usize| {
                if self.over_limit {
                    0
                } else {
                    self.counts.get(*group).copied().debug_unwrap_or_default()
                }
            };
            rows.set(
                name,
                groups
                    .iter()
                    .map(|group| ArcStr::from(hits(group).to_string()))
                    .collect(),
            );
        }
        rows
    }
}

fn passes_filter(substring: &str, columns: &[ColumnSlice<'_>], row: usize) -> bool {
    substring.is_empty() || columns.iter().any(|column| column.get(row).contains(substring))
}

/// Returns the counted tuples that pass the filter of the pipe.
fn filtered_tuples(args: &pipes::UniqPipe, counted: &mut dyn CountedTuples) -> Vec<usize> {
    let all: Vec<usize> = (0..counted.counts().len()).collect();
    if args.filter.is_empty() {
        return all;
    }
    let mut passed = Vec::new();
    for block in all.chunks(OUTPUT_BLOCK_ROWS) {
        let rows = counted.rows(block);
        let columns = ColumnSlice::for_fields(&rows, &args.by);
        for (row, tuple) in block.iter().enumerate() {
            if passes_filter(&args.filter, &columns, row) {
                passed.push(*tuple);
            }
        }
    }
    passed
}

/// Emits tuples from precomputed counts, in the same form as [`UniqExec`].
pub(super) fn emit_from_counts(
    args: &pipes::UniqPipe,
    counted: &mut dyn CountedTuples,
    out: &mut RowBlockSink<'_>,
) -> Result<(), ExecError> {
    let mut tuples = filtered_tuples(args, counted);
    let limit = limit_or_max(args.limit);
    let is_over_limit = tuples.len() > limit;
    tuples.truncate(limit);
    for block in tuples.chunks(OUTPUT_BLOCK_ROWS) {
        let mut rows = counted.rows(block);
        if let Some(name) = &args.hits {
            let count = |tuple: &usize| {
                if is_over_limit {
                    0
                } else {
                    counted.counts().get(*tuple).copied().debug_unwrap_or_default()
                }
            };
            rows.set(
                name,
                block
                    .iter()
                    .map(|tuple| ArcStr::from(count(tuple).to_string()))
                    .collect(),
            );
        }
        if out(rows)? == RowDemand::Enough {
            break;
        }
    }
    Ok(())
}

impl PipeExec for UniqExec {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        if self.by.iter().any(|field| is_trace_id_field(field)) {
            rows.set_weights(Vec::new());
        }
        let new_groups = self.add(&rows)?;
        let full = self.over_limit || self.hits.is_none() && self.groups.len() == self.limit;
        let demand = if self.hits.is_none() && !new_groups.is_empty() {
            out(self.to_rows(&new_groups))?
        } else {
            RowDemand::More
        };
        Ok(if full { RowDemand::Enough } else { demand })
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        if self.hits.is_some() {
            let groups: Vec<usize> = (0..self.groups.len()).collect();
            for block in groups.chunks(OUTPUT_BLOCK_ROWS) {
                if out(self.to_rows(block))? == RowDemand::Enough {
                    break;
                }
            }
        }
        Ok(())
    }
}
