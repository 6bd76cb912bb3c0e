//! `coalesce`: selects the first non-empty value.

use crate::ast::pipes;
use crate::exec::{ArcStr, RowBlock};

pub(super) fn apply(args: &pipes::CoalescePipe, rows: &mut RowBlock) {
    let mut values = vec![ArcStr::default(); rows.len()];
    for pattern in &args.fields {
        let mut columns: Vec<_> = rows
            .columns
            .iter()
            .filter(|column| pattern.matches(&column.name))
            .collect();
        columns.sort_unstable_by_key(|column| &column.name);
        for column in columns {
            for (value, candidate) in values
                .iter_mut()
                .zip(&column.values)
                .filter(|(value, _)| value.is_empty())
            {
                *value = candidate.clone();
            }
        }
    }
    let default = ArcStr::from(args.default.as_str());
    for value in values.iter_mut().filter(|value| value.is_empty()) {
        *value = default.clone();
    }
    rows.set(&args.result, values);
}
