//! `len`: returns the length of a value in bytes.

use super::per_block::derive_column;
use crate::ast::pipes::FieldFunctionPipe;
use crate::exec::RowBlock;

pub(super) fn apply(args: &FieldFunctionPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.field, &args.result, |value| value.len().to_string().into());
}
