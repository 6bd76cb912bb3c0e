//! `delete`: removes columns.

use super::BlockTransform;
use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) struct DeleteExec {
    fields: pipes::FieldListPipe,
}

impl DeleteExec {
    pub(super) fn new(args: &pipes::FieldListPipe) -> Self {
        Self { fields: args.clone() }
    }
}

impl BlockTransform for DeleteExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        rows.columns.retain(|column| !self.fields.matches(&column.name));
    }
}
