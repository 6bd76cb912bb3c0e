//! `stats`: groups rows and aggregates each group.

use super::PipeCondition;
use super::condition::ConditionMask;
use super::per_block::MemoizedFn;
use crate::ast::pipes::{self, StatsGroupBy};
use crate::exec::groups::{ColumnSlice, GroupKeyTable, is_trace_id_field};
use crate::exec::rows::OUTPUT_BLOCK_ROWS;
use crate::exec::stats::{State, StatsFunction, StatsInputColumns, build_function};
use crate::exec::{ArcStr, ExecContext, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};
use crate::value::{format_rfc3339, parse_rfc3339};

pub(super) struct StatsExec {
    by: Vec<StatsGroupBy>,
    calls: Vec<CompiledStatsCall>,
    groups: GroupKeyTable,
    accumulators: Vec<Vec<StatsAccumulator>>,
    /// Scratch space for grouping a block: the position of each group in the block's list of groups.
    block_positions: Vec<Option<usize>>,
    /// Weight of each group when grouping by trace. Groups beyond the end have weight 1.
    weights: Vec<u32>,
    rate_seconds: f64,
    memory: MemoryReservation,
}

/// An aggregate function with its condition and result field.
struct CompiledStatsCall {
    function: Box<dyn StatsFunction>,
    condition: PipeCondition,
    result: String,
}

/// The state of one function for one group.
struct StatsAccumulator {
    state: State,
    rows: usize,
    next_measurement_rows: usize,
    bytes: usize,
}

impl StatsExec {
    pub(super) fn new(
        args: &pipes::StatsPipe,
        context: &ExecContext,
        memory: MemoryReservation,
    ) -> Result<Self, ExecError> {
        let call = |call: &pipes::StatsCall| {
            Ok(CompiledStatsCall {
                function: build_function(&call.func),
                condition: PipeCondition::new(&call.condition, context)?,
                result: call.result.clone(),
            })
        };
        Ok(Self {
            by: args.by.clone(),
            calls: args.calls.iter().map(call).collect::<Result<_, ExecError>>()?,
            groups: GroupKeyTable::new(args.by.len()),
            accumulators: Vec::new(),
            block_positions: Vec::new(),
            weights: Vec::new(),
            rate_seconds: args.time_bucket_seconds().unwrap_or(context.rate_seconds),
            memory,
        })
    }

    /// Groups the rows of a block. Returns each group that occurs in the block, with its row indexes.
    fn group_rows(&mut self, rows: &RowBlock) -> Result<Vec<(usize, Vec<usize>)>, ExecError> {
        if self.by.is_empty() {
            self.ensure_global_group()?;
            return Ok(vec![(0, (0..rows.len()).collect())]);
        }
        let buckets: Vec<Option<Vec<ArcStr>>> = self.by.iter().map(|by| bucket_values(rows, by)).collect();
        let columns = self.by.iter().zip(&buckets).map(|(by, bucket)| match bucket {
            Some(values) => ColumnSlice::from_slice(values),
            None => ColumnSlice::for_field(rows, &by.field),
        });
        let columns: Vec<ColumnSlice<'_>> = columns.collect();
        let mut grouped: Vec<(usize, Vec<usize>)> = Vec::new();
        for row in 0..rows.len() {
            let (group, bytes) = self.groups.add(&columns, row);
            if group == self.accumulators.len() {
                self.memory.grow(bytes)?;
                self.add_accumulators()?;
            }
            let existing = self.block_positions.get(group).copied().flatten();
            match existing.and_then(|position| grouped.get_mut(position)) {
                Some((_, rows)) => rows.push(row),
                None => {
                    self.set_block_position(group, Some(grouped.len()));
                    grouped.push((group, vec![row]));
                }
            }
        }
        grouped
            .iter()
            .for_each(|(group, _)| self.set_block_position(*group, None));
        Ok(grouped)
    }

    /// When grouping by trace, input rows count once and the weight moves to the group's output row. Counting the
    /// output rows then estimates the number of traces.
    fn move_weights_to_traces(&mut self, rows: &mut RowBlock, grouped: &[(usize, Vec<usize>)]) {
        if !rows.has_weights()
            || !self
                .by
                .iter()
                .any(|by| by.bucket.is_none() && is_trace_id_field(&by.field))
        {
            return;
        }
        self.weights.resize(self.accumulators.len(), 1);
        for (group, members) in grouped {
            if let Some(weight) = self.weights.get_mut(*group) {
                *weight = members.iter().map(|row| rows.weight(*row)).fold(*weight, u32::max);
            }
        }
        rows.set_weights(Vec::new());
    }

    fn set_block_position(&mut self, group: usize, position: Option<usize>) {
        if let Some(entry) = self.block_positions.get_mut(group) {
            *entry = position;
        }
    }

    /// Creates the single group of a `stats` without `by`. It exists even if there are no rows.
    fn ensure_global_group(&mut self) -> Result<(), ExecError> {
        if self.accumulators.is_empty() {
            self.groups.add(&[], 0);
            self.add_accumulators()?;
        }
        Ok(())
    }

    fn add_accumulators(&mut self) -> Result<(), ExecError> {
        let overhead = size_of::<Vec<StatsAccumulator>>() + size_of::<Option<usize>>();
        self.memory
            .grow(overhead + self.calls.len() * size_of::<StatsAccumulator>())?;
        let new_accumulator = |call: &CompiledStatsCall| StatsAccumulator {
            state: call.function.new_state(),
            rows: 0,
            next_measurement_rows: 0,
            bytes: 0,
        };
        self.accumulators.push(self.calls.iter().map(new_accumulator).collect());
        self.block_positions.push(None);
        Ok(())
    }

    fn finish_groups(&mut self, groups: &[usize]) -> RowBlock {
        let names: Vec<String> = self.by.iter().map(|by| by.field.clone()).collect();
        let mut rows = self.groups.to_rows(&names, groups);
        if !self.weights.is_empty() {
            let weight = |group: &usize| self.weights.get(*group).copied().unwrap_or(1);
            rows.set_weights(groups.iter().map(weight).collect());
        }
        let mut results = vec![Vec::with_capacity(groups.len()); self.calls.len()];
        for group in groups {
            let accumulators = self
                .accumulators
                .get_mut(*group)
                .map(std::mem::take)
                .unwrap_or_default();
            for ((call, accumulator), values) in self.calls.iter().zip(accumulators).zip(&mut results) {
                values.push(call.function.finish(accumulator.state, self.rate_seconds));
            }
        }
        for (call, values) in self.calls.iter().zip(results) {
            rows.set(&call.result, values);
        }
        rows
    }
}

impl StatsAccumulator {
    /// Adds rows to the state. Measuring its memory takes time proportional to its size, so this is done at growing
    /// intervals.
    fn update(
        &mut self,
        function: &dyn StatsFunction,
        columns: &mut StatsInputColumns<'_>,
        rows: &[usize],
        memory: &mut MemoryReservation,
    ) -> Result<(), ExecError> {
        columns.for_each_weight_run(rows, |columns, rows| function.update(&mut self.state, columns, rows));
        self.rows += rows.len();
        if self.rows < self.next_measurement_rows {
            return Ok(());
        }
        self.next_measurement_rows = self.rows + self.rows / 4 + 16;
        let bytes = self.state.memory_bytes();
        memory.shrink(self.bytes.saturating_sub(bytes));
        memory.grow(bytes.saturating_sub(self.bytes))?;
        self.bytes = bytes;
        Ok(())
    }
}

impl PipeExec for StatsExec {
    fn push(&mut self, mut rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let grouped = self.group_rows(&rows)?;
        self.move_weights_to_traces(&mut rows, &grouped);
        for (i, call) in self.calls.iter().enumerate() {
            let mask = call.condition.mask(&rows);
            let mut columns = call.function.bind(&rows);
            for (group, members) in &grouped {
                let Some(accumulator) = self
                    .accumulators
                    .get_mut(*group)
                    .and_then(|accumulators| accumulators.get_mut(i))
                else {
                    continue;
                };
                match &mask {
                    ConditionMask::All => {
                        accumulator.update(&*call.function, &mut columns, members, &mut self.memory)?
                    }
                    mask => {
                        let members: Vec<usize> = members.iter().copied().filter(|row| mask.contains(*row)).collect();
                        accumulator.update(&*call.function, &mut columns, &members, &mut self.memory)?;
                    }
                }
            }
        }
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        if self.by.is_empty() {
            self.ensure_global_group()?;
        }
        let groups: Vec<usize> = (0..self.accumulators.len()).collect();
        for block in groups.chunks(OUTPUT_BLOCK_ROWS) {
            if out(self.finish_groups(block))? == RowDemand::Enough {
                break;
            }
        }
        Ok(())
    }
}

/// Maps a field's values to their buckets. Returns `None` if the field is not bucketed.
fn bucket_values(rows: &RowBlock, by: &StatsGroupBy) -> Option<Vec<ArcStr>> {
    let bucket = by.bucket?;
    let column = rows.column(&by.field)?;
    // Consecutive timestamps differ but usually share a bucket, so reuse the formatted string.
    let mut last_time: Option<(i64, ArcStr)> = None;
    let mut truncate = MemoizedFn::new(|value: &str| {
        let Some(ns) = parse_timestamp(value).map(|ns| bucket.truncate_time(ns)) else {
            return ArcStr::from(bucket.apply(value));
        };
        match &last_time {
            Some((last, text)) if *last == ns => text.clone(),
            _ => {
                let text = ArcStr::from(format_rfc3339(ns));
                last_time = Some((ns, text.clone()));
                text
            }
        }
    });
    Some(column.values.iter().map(|value| truncate.call(value)).collect())
}

/// Parses a value that bucketing treats as a timestamp.
fn parse_timestamp(value: &str) -> Option<i64> {
    let starts_as_date = value.as_bytes().get(4) == Some(&b'-') && value.starts_with(|c: char| c.is_ascii_digit());
    starts_as_date.then(|| parse_rfc3339(value)).flatten()
}
