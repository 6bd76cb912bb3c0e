//! Numbers the matched rows of a source densely. Vectors indexed by these positions need no space for the rows in
//! between.

use std::ops::Range;
use std::slice;
use vtstorage_format::rows::{LoadedRows, RankedRows, RowSet};

/// The matched rows of a source. A row's position is its zero-based rank among them.
pub(super) struct MatchedRows<'q> {
    pub(super) rows: &'q RowSet,
    /// Number of matched rows.
    pub(super) len: usize,
    /// Number of matched rows before each word of the bitmap. Empty if all rows match, in which case positions equal
    /// row numbers.
    word_ranks: Vec<u32>,
}

impl<'q> MatchedRows<'q> {
    pub(super) fn new(rows: &'q RowSet) -> Self {
        let len = rows.count() as usize;
        let word_ranks = if len == rows.row_count() as usize {
            Vec::new()
        } else {
            rows.word_ranks()
        };
        Self { rows, len, word_ranks }
    }

    /// Returns the position of a row, or `None` if it did not match.
    #[inline]
    pub(super) fn position(&self, row: u32) -> Option<usize> {
        if self.word_ranks.is_empty() {
            return Some(row as usize);
        }
        let word = row / 64;
        let before = *self.word_ranks.get(word as usize)?;
        self.rows.rank_in_word(row).map(|rank| (before + rank) as usize)
    }

    /// Returns the positions of the matched rows within `rows`.
    pub(super) fn positions(&self, rows: &Range<u32>) -> Range<usize> {
        self.count_before(rows.start)..self.count_before(rows.end)
    }

    fn count_before(&self, row: u32) -> usize {
        let word = row as usize / 64;
        match self.word_ranks.get(word).zip(self.rows.words().get(word)) {
            Some((before, bits)) => (before + (bits & !(u64::MAX << (row % 64))).count_ones()) as usize,
            None if self.word_ranks.is_empty() => row as usize,
            None => self.len,
        }
    }

    /// Calls `visit` with the position and value of each matched row that has a value.
    #[inline]
    pub(super) fn for_each_value<T>(&self, rows: &LoadedRows, values: &[T], mut visit: impl FnMut(usize, &T)) {
        match (rows, self.word_ranks.is_empty()) {
            (LoadedRows::Dense { start }, _) => self.for_each_dense_run(*start, values, |first, values| {
                (first..)
                    .zip(values)
                    .for_each(|(position, value)| visit(position, value));
            }),
            (LoadedRows::Sparse(rows), true) => rows.iter().zip(values).for_each(|(row, v)| visit(*row as usize, v)),
            (LoadedRows::Set(rows), true) => {
                rows.rows()
                    .iter()
                    .zip(values)
                    .for_each(|(row, v)| visit(row as usize, v));
            }
            (LoadedRows::Set(rows), false) => self.for_each_in_set(rows, |position, i| {
                if let Some(value) = values.get(i) {
                    visit(position, value);
                }
            }),
            (LoadedRows::Sparse(rows), false) if self.len * MERGE_JOIN_RATIO < rows.len() => {
                self.for_each_by_merge(rows, values, visit)
            }
            (LoadedRows::Sparse(rows), false) => {
                for (row, value) in rows.iter().zip(values) {
                    if let Some(position) = self.position(*row) {
                        visit(position, value);
                    }
                }
            }
        }
    }

    /// Calls `visit` with each run of consecutive matched rows: the position of the first row, and the run's values.
    /// Works on 64 rows at a time, because often all or none of them match.
    #[inline]
    pub(super) fn for_each_dense_run<T>(&self, start: u32, values: &[T], mut visit: impl FnMut(usize, &[T])) {
        if self.word_ranks.is_empty() {
            return visit(start as usize, values);
        }
        let first_rows = (0..self.rows.row_count()).step_by(64);
        for ((word, before), first) in self.rows.words().iter().zip(&self.word_ranks).zip(first_rows) {
            let mut remaining = *word;
            let mut position = *before as usize;
            let run_start = first.checked_sub(start).map(|index| index as usize);
            if remaining == u64::MAX
                && let Some(values) = run_start.and_then(|index| values.get(index..index + 64))
            {
                visit(position, values);
                continue;
            }
            while remaining != 0 {
                let row = first + remaining.trailing_zeros();
                if let Some(value) = row.checked_sub(start).and_then(|index| values.get(index as usize)) {
                    visit(position, slice::from_ref(value));
                }
                position += 1;
                remaining &= remaining - 1;
            }
        }
    }

    /// Calls `visit` for each matched row that is in `set`, with its position and its rank in `set`.
    #[inline]
    fn for_each_in_set(&self, set: &RankedRows, mut visit: impl FnMut(usize, usize)) {
        let words = self.rows.words().iter().zip(set.rows().words());
        let before = self.word_ranks.iter().zip(set.word_ranks());
        for ((matched_word, set_word), (matched_before, set_before)) in words.zip(before) {
            let mut both = matched_word & set_word;
            if *matched_word == u64::MAX {
                for value_index in *set_before.. {
                    if both == 0 {
                        break;
                    }
                    visit((matched_before + both.trailing_zeros()) as usize, value_index as usize);
                    both &= both - 1;
                }
                continue;
            }
            while both != 0 {
                let below = (both & both.wrapping_neg()) - 1;
                let position = matched_before + (matched_word & below).count_ones();
                let value_index = set_before + (set_word & below).count_ones();
                visit(position as usize, value_index as usize);
                both &= both - 1;
            }
        }
    }

    /// Merge-joins the matched rows with the sorted `rows` that have values.
    fn for_each_by_merge<T>(&self, rows: &[u32], values: &[T], mut visit: impl FnMut(usize, &T)) {
        let mut next = 0;
        for (position, row) in self.rows.iter().enumerate() {
            while rows.get(next).is_some_and(|value_row| *value_row < row) {
                next += 1;
            }
            if let (Some(value_row), Some(value)) = (rows.get(next), values.get(next))
                && *value_row == row
            {
                visit(position, value);
            }
        }
    }

    /// Calls `visit` with the row position and the value index of each of the `count` values whose row matched.
    pub(super) fn for_each_index(&self, rows: &LoadedRows, count: usize, mut visit: impl FnMut(usize, usize)) {
        if let (LoadedRows::Set(rows), false) = (rows, self.word_ranks.is_empty()) {
            return self.for_each_in_set(rows, visit);
        }
        rows.row_numbers(count).enumerate().for_each(|(i, row)| {
            if let Some(position) = self.position(row) {
                visit(position, i);
            }
        });
    }
}

/// If there are this many times more values than matched rows, it is faster to look up the value of each matched row.
const MERGE_JOIN_RATIO: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_follow_row_order() {
        for chosen in [vec![3, 63, 64, 129], (0..100).collect(), (0..130).collect()] {
            let mut rows = RowSet::empty(130);
            chosen.iter().for_each(|row| rows.insert(*row));
            let matched = MatchedRows::new(&rows);
            let dense: Vec<u32> = (1..130).collect();
            let sparse: Vec<u32> = (0..130).step_by(3).collect();
            let mut set = RowSet::empty(130);
            sparse.iter().for_each(|row| set.insert(*row));
            for (value_rows, values) in [
                (LoadedRows::Dense { start: 1 }, dense),
                (LoadedRows::Sparse(sparse.clone()), sparse.clone()),
                (LoadedRows::Set(RankedRows::new(set).into()), sparse),
            ] {
                let expected: Vec<(usize, u32)> = chosen
                    .iter()
                    .enumerate()
                    .filter(|(_, row)| values.contains(row))
                    .map(|(position, row)| (position, *row))
                    .collect();
                let mut found = Vec::new();
                matched.for_each_value(&value_rows, &values, |position, row| found.push((position, *row)));
                assert_eq!(found, expected);
                found.clear();
                matched.for_each_index(&value_rows, values.len(), |position, i| {
                    found.push((position, values[i]))
                });
                assert_eq!(found, expected);
            }
        }
    }
}
