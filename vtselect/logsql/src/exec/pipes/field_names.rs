//! `field_names`: returns each field name with the number of rows that have a value for it.

use std::collections::BTreeMap;

use crate::ast::pipes::FieldNamesPipe;
use crate::exec::{ArcStr, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct FieldNamesExec {
    args: FieldNamesPipe,
    hits: BTreeMap<ArcStr, u64>,
    memory: MemoryReservation,
}

impl FieldNamesExec {
    pub(super) fn new(args: &FieldNamesPipe, memory: MemoryReservation) -> Self {
        Self {
            args: args.clone(),
            hits: BTreeMap::new(),
            memory,
        }
    }
}

impl PipeExec for FieldNamesExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        for column in &rows.columns {
            let non_empty = column.values.iter().enumerate().filter(|(_, value)| !value.is_empty());
            let count: u64 = non_empty.map(|(row, _)| u64::from(rows.weight(row))).sum();
            match self.hits.get_mut(&column.name) {
                Some(hits) => *hits += count,
                None if count > 0 => {
                    self.memory.grow(column.name.len() + 64)?;
                    self.hits.insert(column.name.clone(), count);
                }
                None => {}
            }
        }
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        out(field_name_rows(&self.args, std::mem::take(&mut self.hits))).map(drop)
    }
}

/// Builds the result of `field_names` from the row count of each field.
pub fn field_name_rows(args: &FieldNamesPipe, mut hits: BTreeMap<ArcStr, u64>) -> RowBlock {
    hits.retain(|name, _| name.contains(&args.filter));
    let mut rows = RowBlock::new(hits.len());
    rows.set(&args.result, hits.keys().cloned().collect());
    rows.set(
        args.hits_field(),
        hits.values().map(|hits| ArcStr::from(hits.to_string())).collect(),
    );
    rows
}
