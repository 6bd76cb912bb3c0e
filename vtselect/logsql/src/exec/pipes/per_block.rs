//! Support for pipes that transform each block independently, with helpers that modify a single column.

use std::borrow::Cow;
use std::sync::Arc;

use super::condition::{ConditionMask, PipeCondition};
use crate::exec::{ArcStr, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand};

/// Returns the executor of a pipe that applies `transform` to each block in place.
pub(super) fn block<A: Clone + Send + 'static>(
    args: &A,
    transform: impl Fn(&A, &mut RowBlock) + Send + 'static,
) -> Box<dyn PipeExec> {
    let args = args.clone();
    Box::new(PerBlockExec { args, transform })
}

/// Like [`block`], for a pipe that takes an `if` condition.
pub(super) fn block_if<A: Clone + Send + 'static>(
    args: &A,
    condition: PipeCondition,
    transform: fn(&A, &PipeCondition, &mut RowBlock),
) -> Box<dyn PipeExec> {
    block(args, move |args, rows| transform(args, &condition, rows))
}

struct PerBlockExec<A, F> {
    args: A,
    transform: F,
}

impl<A: Send, F: Fn(&A, &mut RowBlock) + Send> PipeExec for PerBlockExec<A, F> {
    fn push(&mut self, mut rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        (self.transform)(&self.args, &mut rows);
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
