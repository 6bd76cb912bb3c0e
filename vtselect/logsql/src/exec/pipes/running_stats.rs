//! `running_stats`, `total_stats`: window functions that add per-group aggregates to each row, in time order.

use std::cmp::Ordering;

use crate::ast::FieldPattern;
use crate::ast::pipes::{self, RunningFunc};
use crate::exec::groups::{ColumnSlice, GroupKeyTable, is_trace_id_field};
use crate::exec::row_store::RowStore;
use crate::exec::rows::RowColumn;
use crate::exec::{ArcStr, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};
use crate::fields::TIME;
use crate::value::{format_float, parse_float, parse_rfc3339};
use common_model::invariant::DebugUnwrap;
use common_plan::query::natural_order::compare_values;

/// Buffers all rows until the end of the input.
pub(super) struct RunningStatsExec {
    args: pipes::RunningStatsPipe,
    /// If true, each row gets the aggregate of its whole group instead of the running aggregate.
    total: bool,
    groups: GroupKeyTable,
    rows_by_group: Vec<Vec<usize>>,
    store: RowStore,
    memory: MemoryReservation,
}

impl RunningStatsExec {
    pub(super) fn running(args: &pipes::RunningStatsPipe, memory: MemoryReservation) -> Self {
        Self::new(args, false, memory)
    }

    pub(super) fn total(args: &pipes::RunningStatsPipe, memory: MemoryReservation) -> Self {
        Self::new(args, true, memory)
    }

    fn new(args: &pipes::RunningStatsPipe, total: bool, memory: MemoryReservation) -> Self {
        Self {
            groups: GroupKeyTable::new(args.by.len()),
            args: args.clone(),
            total,
            rows_by_group: Vec::new(),
            store: RowStore::default(),
            memory,
        }
    }

    /// Returns the row indexes of each group, sorted by time. Rows without a timestamp come last.
    fn sorted_groups(&self) -> Vec<Vec<usize>> {
        let times: Vec<Option<i64>> = match self.store.columns().iter().find(|column| &*column.name == TIME) {
            Some(column) => column.values.iter().map(|value| parse_rfc3339(value)).collect(),
            None => vec![None; self.store.len()],
        };
        let time = |row: &usize| times.get(*row).copied().flatten().map_or((1, 0), |ns| (0, ns));
        let sorted = |group: usize| {
            let mut rows = self.rows_by_group.get(group).cloned().debug_unwrap_or_default();
            rows.sort_by_key(time);
            rows
        };
        self.groups.in_partition_order().into_iter().map(sorted).collect()
    }

    /// Evaluates a function for every row, in the given order.
    fn evaluate(&self, func: &RunningFunc, order: &[Vec<usize>]) -> Vec<ArcStr> {
        let mut values = Vec::with_capacity(self.store.len());
        let is_by_trace = self.args.by.iter().any(|field| is_trace_id_field(field));
        let weight = |row: usize| if is_by_trace { 1 } else { self.store.weight(row) };
        for rows in order {
            let mut state = RunningAggregate::new(func, self.store.columns());
            if self.total {
                rows.iter().for_each(|row| state.update(*row, weight(*row)));
                let value = state.value();
                values.extend(rows.iter().map(|_| value.clone()));
            } else {
                values.extend(rows.iter().map(|row| {
                    state.update(*row, weight(*row));
                    state.value()
                }));
            }
        }
        values
    }
}

impl PipeExec for RunningStatsExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let columns = ColumnSlice::for_fields(&rows, &self.args.by);
        for row in 0..rows.len() {
            let (group, bytes) = self.groups.add(&columns, row);
            self.memory.grow(bytes + 2 * size_of::<usize>())?;
            match self.rows_by_group.get_mut(group) {
                Some(rows) => rows.push(self.store.len() + row),
                None => self.rows_by_group.push(vec![self.store.len() + row]),
            }
        }
        self.store.append(rows, &mut self.memory)?;
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let order = self.sorted_groups();
        let mut results = Vec::new();
        for call in &self.args.calls {
            let values = self.evaluate(&call.func, &order);
            self.memory
                .grow(values.iter().map(|value| size_of::<ArcStr>() + value.len()).sum())?;
            results.push((&call.result, values));
        }
        let set_results = |rows: &mut RowBlock, first: usize| {
            for (name, values) in &results {
                rows.set(name, values.iter().skip(first).take(rows.len()).cloned().collect());
            }
        };
        let store = std::mem::take(&mut self.store);
        store.emit(&order.concat(), set_results, out)
    }
}

/// The state of a function over the rows of a group seen so far.
struct RunningAggregate<'s> {
    func: &'s RunningFunc,
    columns: Vec<&'s RowColumn>,
    counts_all_rows: bool,
    rows: Vec<usize>,
    count: u64,
    sum: f64,
    best: Option<ArcStr>,
}

impl<'s> RunningAggregate<'s> {
    fn new(func: &'s RunningFunc, columns: &'s [RowColumn]) -> Self {
        let selects = |column: &&RowColumn| match func {
            RunningFunc::First(field, _) | RunningFunc::Last(field, _) => **field == *column.name,
            RunningFunc::Count(fields)
            | RunningFunc::Max(fields)
            | RunningFunc::Min(fields)
            | RunningFunc::Sum(fields) => fields.iter().any(|field| field.matches(&column.name)),
        };
        Self {
            func,
            columns: columns.iter().filter(selects).collect(),
            counts_all_rows: matches!(func, RunningFunc::Count(fields) if fields.iter().any(|field| field.is_all())),
            rows: Vec::new(),
            count: 0,
            sum: f64::NAN,
            best: None,
        }
    }

    fn update(&mut self, row: usize, weight: u32) {
        match self.func {
            RunningFunc::Count(_) => {
                let has_value = self.counts_all_rows || !self.row_values(row).is_empty();
                self.count += u64::from(has_value) * u64::from(weight);
            }
            RunningFunc::First(..) | RunningFunc::Last(..) => self.rows.push(row),
            RunningFunc::Max(fields) => self.keep_best(fields, row, Ordering::Greater),
            RunningFunc::Min(fields) => self.keep_best(fields, row, Ordering::Less),
            RunningFunc::Sum(_) => {
                for number in self.row_values(row).into_iter().filter_map(|value| parse_float(value)) {
                    let number = number * f64::from(weight);
                    self.sum = if self.sum.is_nan() { number } else { self.sum + number };
                }
            }
        }
    }

    /// As in `stats`, a named field that the row lacks has the smallest value.
    fn keep_best(&mut self, fields: &[FieldPattern], row: usize, better: Ordering) {
        let has_value = |field: &FieldPattern| {
            let column = self.columns.iter().find(|column| field.matches(&column.name));
            column
                .and_then(|column| column.values.get(row))
                .is_some_and(|value| !value.is_empty())
        };
        let lacks_field = fields.iter().any(|field| field.prefix().is_none() && !has_value(field));
        let missing = lacks_field.then(ArcStr::default);
        for value in self.row_values(row).into_iter().cloned().chain(missing) {
            if self
                .best
                .as_ref()
                .is_none_or(|best| compare_values(&value, best) == better)
            {
                self.best = Some(value);
            }
        }
    }

    /// Returns the row's non-empty values.
    fn row_values(&self, row: usize) -> Vec<&'s ArcStr> {
        let values = self.columns.iter().filter_map(|column| column.values.get(row));
        values.filter(|value| !value.is_empty()).collect()
    }

    fn value(&self) -> ArcStr {
        let offset = |offset: &u64| usize::try_from(*offset).unwrap_or(usize::MAX);
        let row = match self.func {
            RunningFunc::Count(_) => return self.count.to_string().into(),
            RunningFunc::Sum(_) => return format_float(self.sum).into(),
            RunningFunc::Max(_) | RunningFunc::Min(_) => return self.best.clone().unwrap_or_default(),
            RunningFunc::First(_, rows) => self.rows.get(offset(rows)),
            RunningFunc::Last(_, rows) => self.rows.iter().rev().nth(offset(rows)),
        };
        let value = row.and_then(|row| self.row_values(*row).into_iter().next());
        value.cloned().unwrap_or_default()
    }
}
