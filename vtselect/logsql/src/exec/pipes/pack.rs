//! `pack_json`, `pack_logfmt`: serialize the fields of a row into one string.

use super::BlockTransform;
use crate::ast::pipes;
use crate::exec::rows::RowColumn;
use crate::exec::{RowBlock, json, logfmt};

pub(super) struct PackExec {
    args: pipes::PackPipe,
    json: bool,
}

impl PackExec {
    pub(super) fn json(args: &pipes::PackPipe) -> Self {
        let args = args.clone();
        Self { args, json: true }
    }

    pub(super) fn logfmt(args: &pipes::PackPipe) -> Self {
        let args = args.clone();
        Self { args, json: false }
    }

    fn selects(&self, column: &RowColumn) -> bool {
        let fields = &self.args.fields;
        fields.is_empty() || fields.iter().any(|pattern| pattern.matches(&column.name))
    }
}

impl BlockTransform for PackExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let columns: Vec<&RowColumn> = rows.columns.iter().filter(|column| self.selects(column)).collect();
        let pack = |row: usize| {
            let fields = columns.iter().filter_map(|column| {
                let value = column.values.get(row)?;
                Some((&*column.name, &**value))
            });
            if self.json {
                json::encode_object(fields)
            } else {
                logfmt::write(fields)
            }
        };
        let values = (0..rows.len()).map(|row| pack(row).into()).collect();
        rows.set(&self.args.result, values);
    }
}
