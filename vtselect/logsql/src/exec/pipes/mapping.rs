//! `copy`, `rename`: copy or rename columns.
//!
//! An exact source name that no row has clears its target. A prefix pattern applies only to the fields a row has: where
//! the row has no source value, the target is unchanged.

use crate::ast::{FieldPattern, pipes};
use crate::exec::rows::RowColumn;
use crate::exec::{ArcStr, RowBlock};

pub(super) fn copy(args: &pipes::FieldMappingPipe, rows: &mut RowBlock) {
    for (from, to) in &args.pairs {
        if from.prefix().is_some() {
            for (name, target) in targets(rows, from, to) {
                let values = rows.column(&name).map(|column| column.values.clone());
                set_non_empty(rows, &target, values.unwrap_or_default());
            }
        } else if from != to {
            match rows.column(from.as_str()).map(|column| column.values.clone()) {
                Some(values) => rows.set(to.as_str(), values),
                None => drop(rows.remove(to.as_str())),
            }
        }
    }
}

pub(super) fn rename(args: &pipes::FieldMappingPipe, rows: &mut RowBlock) {
    for (from, to) in &args.pairs {
        if from.prefix().is_some() {
            rename_all(rows, from, to);
        } else if from != to {
            rows.remove(to.as_str());
            if let Some(column) = rows.columns.iter_mut().find(|column| &*column.name == from.as_str()) {
                column.name = to.as_str().into();
            }
        }
    }
}

/// Removes all source columns first, because a target may have the name of another source.
fn rename_all(rows: &mut RowBlock, from: &FieldPattern, to: &FieldPattern) {
    let removed: Vec<(String, Option<RowColumn>)> = targets(rows, from, to)
        .into_iter()
        .map(|(name, target)| (target, rows.remove(&name)))
        .collect();
    for (target, column) in removed {
        set_non_empty(rows, &target, column.map(|column| column.values).unwrap_or_default());
    }
}

/// Returns the columns that match `from`, with their target names. They are sorted by name, because column order can
/// differ between blocks.
fn targets(rows: &RowBlock, from: &FieldPattern, to: &FieldPattern) -> Vec<(ArcStr, String)> {
    let selected = rows.columns.iter().filter(|column| from.matches(&column.name));
    let mut targets: Vec<_> = selected
        .map(|column| (column.name.clone(), from.rename(to, &column.name)))
        .filter(|(name, target)| &**name != target)
        .collect();
    targets.sort_unstable();
    targets
}

/// Writes the non-empty values to the column `target`.
fn set_non_empty(rows: &mut RowBlock, target: &str, values: Vec<ArcStr>) {
    if rows.column(target).is_none() {
        rows.set(target, values);
        return;
    }
    let target_values = &mut rows.column_mut(target).values;
    for (target_value, value) in target_values
        .iter_mut()
        .zip(values)
        .filter(|(_, value)| !value.is_empty())
    {
        *target_value = value;
    }
}
