//! `drop_empty_fields`: drops rows that have no values. Empty fields already count as absent.

use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) fn apply(_: &pipes::NoArgumentsPipe, rows: &mut RowBlock) {
    let mut keep = vec![false; rows.len()];
    for column in &mut rows.columns {
        for (keep, value) in keep.iter_mut().zip(&column.values) {
            *keep |= !value.is_empty();
        }
    }
    rows.columns
        .retain(|column| column.values.iter().any(|value| !value.is_empty()));
    if keep.contains(&false) {
        rows.retain(&keep);
    }
}
