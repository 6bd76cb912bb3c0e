//! The input columns of a stats function within one block.

use std::collections::HashSet;
use std::sync::Arc;

use common_plan::query::scalar::parse_number;

use crate::ast::FieldPattern;
use crate::exec::{ArcStr, RowBlock};

/// The columns of one block that a function reads.
#[derive(Debug, Clone)]
pub struct StatsInputColumns<'r> {
    columns: Vec<StatsInputColumn<'r>>,
    block: &'r RowBlock,
    /// Weight of the rows that are currently being passed to the function.
    weight: u32,
    /// True if the function reads all fields (`*`).
    all_fields: bool,
}

/// An input column, which may be missing from the block.
#[derive(Debug, Clone, Copy)]
pub(super) struct StatsInputColumn<'r> {
    pub(super) name: Option<&'r ArcStr>,
    values: &'r [ArcStr],
    /// True if the column was selected by its exact name. Rows without a value then contribute an empty value.
    /// Otherwise they are skipped.
    selected_by_name: bool,
    /// True if an earlier argument selects the same field, as in `sum(a, a*)`.
    is_repeated: bool,
}

impl<'r> StatsInputColumns<'r> {
    /// Selects the columns for `fields`, in that order. A field that the block lacks becomes a column of empty values.
    /// A prefix expands to the block's matching columns.
    pub fn select(rows: &'r RowBlock, fields: &[FieldPattern]) -> Self {
        let mut columns = Vec::with_capacity(fields.len());
        let mut selected: HashSet<&str> = HashSet::new();
        for field in fields {
            if field.prefix().is_none() {
                let column = rows.column(field.as_str());
                columns.push(StatsInputColumn {
                    name: column.map(|column| &column.name),
                    values: column.map_or(&[], |column| column.values.as_slice()),
                    selected_by_name: true,
                    is_repeated: !selected.insert(field.as_str()),
                });
                continue;
            }
            for column in rows.columns.iter().filter(|column| field.matches(&column.name)) {
                columns.push(StatsInputColumn {
                    name: Some(&column.name),
                    values: &column.values,
                    selected_by_name: false,
                    is_repeated: !selected.insert(&column.name),
                });
            }
        }
        Self {
            columns,
            block: rows,
            weight: 1,
            all_fields: fields.iter().any(FieldPattern::is_all),
        }
    }

    /// Calls `visit` for each run of consecutive rows with the same weight, in row order.
    pub fn for_each_weight_run(&mut self, rows: &[usize], mut visit: impl FnMut(&Self, &[usize])) {
        let block = self.block;
        if !block.has_weights() {
            return visit(self, rows);
        }
        for run in rows.chunk_by(|a, b| block.weight(*a) == block.weight(*b)) {
            self.weight = run.first().map_or(1, |row| block.weight(*row));
            visit(self, run);
        }
    }

    /// Number of spans that each current row represents. Functions that count or sum multiply by it. Functions that
    /// list or select values do not.
    pub(super) fn weight(&self) -> u64 {
        self.weight.into()
    }

    /// Returns the first column, or an empty column if there is none.
    pub(super) fn first(&self) -> StatsInputColumn<'r> {
        self.columns.first().copied().unwrap_or(StatsInputColumn {
            name: None,
            values: &[],
            selected_by_name: true,
            is_repeated: false,
        })
    }

    /// Returns the columns after the first `skip`.
    pub(super) fn after(&self, skip: usize) -> &[StatsInputColumn<'r>] {
        self.columns.get(skip..).unwrap_or(&[])
    }

    /// True if the function reads every field of a row.
    pub(super) fn reads_all_fields(&self) -> bool {
        self.all_fields
    }

    /// Calls `visit` with each value and its run length, column by column. Rows without a value are skipped, except in
    /// columns selected by name, where they yield the empty string. Each field is visited once.
    pub(super) fn for_each(&self, rows: &[usize], mut visit: impl FnMut(&ArcStr, u64)) {
        let empty = ArcStr::default();
        for column in self.columns.iter().filter(|column| !column.is_repeated) {
            if column.values.is_empty() {
                if column.selected_by_name && !rows.is_empty() {
                    visit(&empty, rows.len() as u64);
                }
                continue;
            }
            let mut run: Option<(&ArcStr, u64)> = None;
            for value in rows.iter().filter_map(|row| column.values.get(*row)) {
                match &mut run {
                    Some((last, count)) if Arc::ptr_eq(last, value) => *count += 1,
                    _ => {
                        if let Some((last, count)) = run.replace((value, 1)) {
                            column.visit_run(last, count, &mut visit);
                        }
                    }
                }
            }
            if let Some((last, count)) = run {
                column.visit_run(last, count, &mut visit);
            }
        }
    }

    /// Like [`Self::for_each`], but only for values that are numbers, durations or sizes. The run length is multiplied
    /// by the weight.
    pub(super) fn for_each_number(&self, rows: &[usize], mut visit: impl FnMut(f64, u64)) {
        self.for_each(rows, |value, count| {
            if let Some(number) = parse_number(value) {
                visit(number, count * self.weight());
            }
        });
    }

    /// Counts the rows that have a value in at least one column.
    pub(super) fn count_non_empty(&self, rows: &[usize]) -> u64 {
        let has_value = |row: &&usize| self.columns.iter().any(|column| !column.get(**row).is_empty());
        rows.iter().filter(has_value).count() as u64
    }

    /// Returns a row's non-empty fields, sorted and deduplicated by name, ignoring the first `skip` columns.
    pub(super) fn row_fields(&self, skip: usize, row: usize) -> Vec<(ArcStr, ArcStr)> {
        let fields = self.after(skip).iter().filter_map(|column| {
            let value = column.values.get(row).filter(|value| !value.is_empty())?;
            Some((column.name?.clone(), value.clone()))
        });
        let mut fields: Vec<_> = fields.collect();
        fields.sort_by(|(a, _), (b, _)| a.cmp(b));
        fields.dedup_by(|(a, _), (b, _)| a == b);
        fields
    }

    /// Number of rows in the block.
    pub fn rows(&self) -> usize {
        self.block.len()
    }
}

impl<'r> StatsInputColumn<'r> {
    /// Returns the row's value, or the empty string if it is missing.
    pub(super) fn get(&self, row: usize) -> &'r str {
        self.values.get(row).map_or("", |value| value)
    }

    /// Returns the row's value as an owned string.
    pub(super) fn get_cloned(&self, row: usize) -> ArcStr {
        self.values.get(row).cloned().unwrap_or_default()
    }

    fn visit_run(&self, value: &ArcStr, count: u64, visit: &mut impl FnMut(&ArcStr, u64)) {
        if self.selected_by_name || !value.is_empty() {
            visit(value, count);
        }
    }
}
