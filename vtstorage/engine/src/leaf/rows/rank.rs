//! Sort keys of rows, and the collector of the top rows.

use std::cmp::Ordering;

/// A totally ordered number. Numbers compare by their nearest double first, and integers then by their difference from
/// it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SortableNumber {
    /// The bits of the double, transformed so that they sort in the same order.
    ordered_bits: u64,
    remainder: i32,
}

impl SortableNumber {
    pub(super) fn from_int(number: i128) -> Self {
        let nearest = number as f64;
        Self {
            ordered_bits: to_ordered_bits(nearest),
            // At most 1,024 for 64-bit integers.
            remainder: i32::try_from(number - nearest as i128).unwrap_or_default(),
        }
    }

    /// Returns `None` for NaN.
    pub(super) fn from_double(number: f64) -> Option<Self> {
        (!number.is_nan()).then(|| Self {
            ordered_bits: to_ordered_bits(number),
            remainder: 0,
        })
    }

    /// Returns the nearest double.
    pub(super) fn to_double(self) -> f64 {
        f64::from_bits(if self.ordered_bits & SIGN_BIT == 0 {
            !self.ordered_bits
        } else {
            self.ordered_bits & !SIGN_BIT
        })
    }
}

const SIGN_BIT: u64 = 1 << 63;

/// Maps a double to bits that sort in the same order. Negative zero equals zero.
fn to_ordered_bits(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits & SIGN_BIT == 0 { bits | SIGN_BIT } else { !bits }
}

/// The sort key of a row in the requested order. The greatest rank comes first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RowRank {
    pub(super) number: Option<SortableNumber>,
    descending: bool,
}

impl RowRank {
    pub(super) fn new(number: Option<SortableNumber>, descending: bool) -> Self {
        Self { number, descending }
    }
}

impl Ord for RowRank {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.number, other.number) {
            (Some(a), Some(b)) if self.descending => a.cmp(&b),
            (Some(a), Some(b)) => b.cmp(&a),
            (a, b) => a.is_some().cmp(&b.is_some()),
        }
    }
}

impl PartialOrd for RowRank {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A source index and a row number in that source.
pub(super) type SourceRow = (u32, u32);

/// A row's rank, source index and row number.
pub(super) type RankedSourceRow = (RowRank, u32, u32);

/// Keeps the `limit` highest-ranked rows added so far. Ties are broken arbitrarily.
#[derive(Debug)]
pub(super) struct TopRows {
    limit: usize,
    rows: Vec<RankedSourceRow>,
}

impl TopRows {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            rows: Vec::new(),
        }
    }

    /// Returns the rank that a row must exceed to be included, or `None` until the limit is reached.
    pub(super) fn threshold(&self) -> Option<RowRank> {
        (self.rows.len() >= self.limit)
            .then(|| self.rows.iter().map(|row| row.0).min())
            .flatten()
    }

    pub(super) fn add(&mut self, mut rows: Vec<RankedSourceRow>) {
        truncate_to_top(&mut rows, self.limit);
        self.rows.append(&mut rows);
        truncate_to_top(&mut self.rows, self.limit);
    }

    /// Returns the allocated size in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.rows.capacity() * size_of::<RankedSourceRow>()
    }

    pub(super) fn into_rows(self) -> Vec<SourceRow> {
        self.rows.into_iter().map(|(_, source, row)| (source, row)).collect()
    }
}

/// Keeps the `limit` highest-ranked rows.
fn truncate_to_top(rows: &mut Vec<RankedSourceRow>, limit: usize) {
    if rows.len() > limit {
        rows.select_nth_unstable_by(limit, |a, b| b.0.cmp(&a.0));
        rows.truncate(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_doubles_share_one_total_order() {
        let double = |d| SortableNumber::from_double(d).unwrap();
        let big = (1i128 << 53) + 1;
        let ascending = [
            double(f64::NEG_INFINITY),
            SortableNumber::from_int(i128::from(i64::MIN)),
            double(-1.5),
            SortableNumber::from_int(-1),
            SortableNumber::from_int(0),
            double(0.5),
            SortableNumber::from_int(big - 1),
            SortableNumber::from_int(big),
            SortableNumber::from_int(i128::from(u64::MAX)),
            double(1e300),
        ];
        assert!(ascending.is_sorted_by(|a, b| a < b), "{ascending:?}");
        assert_eq!(double(-0.0), SortableNumber::from_int(0));
        assert_eq!(SortableNumber::from_double(f64::NAN), None);
        for number in [-1.5, 0.0, 1e300] {
            assert_eq!(double(number).to_double(), number);
        }
    }

    #[test]
    fn highest_ranked_rows_are_kept() {
        let rank = |n: i128| RowRank::new(Some(SortableNumber::from_int(n)), false);
        let mut top = TopRows::new(2);
        top.add(vec![(RowRank::new(None, false), 0, 0), (rank(7), 0, 1)]);
        assert_eq!(top.threshold(), Some(RowRank::new(None, false)));
        top.add(vec![(rank(5), 1, 2), (rank(9), 1, 3)]);
        assert_eq!(top.threshold(), Some(rank(7)));
        let mut rows = top.into_rows();
        rows.sort_unstable();
        assert_eq!(rows, [(0, 1), (1, 2)]);
    }
}
