//! `json_array_len`: returns the length of a JSON array, or 0 for any other value.

use super::per_block::derive_column;
use crate::ast::pipes::FieldFunctionPipe;
use crate::exec::{RowBlock, json};

pub(super) fn apply(args: &FieldFunctionPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.field, &args.result, |value| {
        json::array_items(value).len().to_string().into()
    });
}
