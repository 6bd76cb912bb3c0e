//! Support for pipes that transform each block independently, with helpers that modify a single column.

use std::borrow::Cow;
use std::sync::Arc;

use super::condition::ConditionMask;
use crate::exec::{ArcStr, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

/// An in-place transformation that depends only on the current block.
pub(super) trait BlockTransform: Send {
    fn apply(&mut self, rows: &mut RowBlock);
}

/// Adapts a block transform to the pipe interface.
pub(super) struct PerBlockExec<T>(pub(super) T);

impl<T: BlockTransform> PipeExec for PerBlockExec<T> {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        self.0.apply(&mut rows);
        out(rows)
    }
}

/// A string function that caches its last result, because consecutive rows often have the same value.
pub(super) struct MemoizedFn<F> {
    function: F,
    last: Option<(ArcStr, ArcStr)>,
}

impl<F: FnMut(&str) -> ArcStr> MemoizedFn<F> {
    pub(super) fn new(function: F) -> Self {
        Self { function, last: None }
    }

    pub(super) fn call(&mut self, value: &ArcStr) -> ArcStr {
        if let Some((seen, result)) = &self.last
            && (Arc::ptr_eq(seen, value) || seen == value)
        {
            return result.clone();
        }
        let result = (self.function)(value);
        self.last = Some((value.clone(), result.clone()));
        result
    }
}

/// Sets the column `result` to `function` applied to the column `field`.
pub(super) fn derive_column(rows: &mut RowBlock, field: &str, result: &str, function: impl FnMut(&str) -> ArcStr) {
    let mut function = MemoizedFn::new(function);
    let values = match rows.column(field) {
        Some(column) => column.values.iter().map(|value| function.call(value)).collect(),
        None => vec![function.call(&ArcStr::default()); rows.len()],
    };
    rows.set(result, values);
}

/// Applies `function` to `field` in the rows that `mask` selects. A borrowed result means that the value is unchanged.
pub(super) fn update_column(
    rows: &mut RowBlock,
    field: &str,
    mask: &ConditionMask,
    mut function: impl FnMut(&str) -> Cow<'_, str>,
) {
    if rows.column(field).is_none() && matches!(function(""), Cow::Borrowed(_)) {
        return;
    }
    let mut last: Option<(ArcStr, Option<ArcStr>)> = None;
    for (row, value) in rows.column_mut(field).values.iter_mut().enumerate() {
        if !mask.contains(row) {
            continue;
        }
        let cached = last
            .as_ref()
            .filter(|(seen, _)| Arc::ptr_eq(seen, value) || seen == value);
        let new = match cached {
            Some((_, new)) => new.clone(),
            None => {
                let new = match function(value) {
                    Cow::Borrowed(_) => None,
                    Cow::Owned(new) => Some(ArcStr::from(new)),
                };
                last = Some((value.clone(), new.clone()));
                new
            }
        };
        if let Some(new) = new {
            *value = new;
        }
    }
}
