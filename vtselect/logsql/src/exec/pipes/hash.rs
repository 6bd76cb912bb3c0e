//! `hash`: computes the xxHash64 of a value and keeps the low 53 bits, which fit exactly in a JSON number.

use xxhash_rust::xxh64::xxh64;

use super::per_block::derive_column;
use crate::ast::pipes::FieldFunctionPipe;
use crate::exec::RowBlock;

pub(super) fn apply(args: &FieldFunctionPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.field, &args.result, |value| {
        (xxh64(value.as_bytes(), 0) & ((1 << 53) - 1)).to_string().into()
    });
}
