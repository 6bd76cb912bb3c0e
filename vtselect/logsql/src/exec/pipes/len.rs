//! `len`: returns the length of a value in bytes.

use super::BlockTransform;
use super::per_block::derive_column;
use crate::ast::pipes::FieldFunctionPipe;
use crate::exec::RowBlock;

pub(super) struct LenExec(FieldFunctionPipe);

impl LenExec {
    pub(super) fn new(args: &FieldFunctionPipe) -> Self {
        Self(args.clone())
    }
}

impl BlockTransform for LenExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        derive_column(rows, &self.0.field, &self.0.result, |value| {
            value.len().to_string().into()
        });
    }
}
