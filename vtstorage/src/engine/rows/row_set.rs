//! Sets of row numbers.

use std::ops::Range;

/// A set of row numbers within one block or batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowSet {
    words: Vec<u64>,
    rows: u32,
}

impl RowSet {
    /// None of `rows` rows.
    pub fn empty(rows: u32) -> Self {
        Self {
            words: vec![0; (rows as usize).div_ceil(64)],
            rows,
        }
    }

    /// All rows of `range`, of `rows` rows.
    pub fn of_range(rows: u32, range: Range<u32>) -> Self {
        let mut set = Self::empty(rows);
        set.insert_range(range);
        set
    }

    /// The rows that are not members.
    pub fn others(&self) -> Self {
        let mut others = Self::of_range(self.rows, 0..self.rows);
        others.subtract(self);
        others
    }

    /// Adds all rows of `range`.
    pub fn insert_range(&mut self, range: Range<u32>) {
        let (start, end) = (range.start as usize, range.end.min(self.rows) as usize);
        if start >= end {
            return;
        }
        let (first, last) = (start / 64, (end - 1) / 64);
        for (i, word) in self.words.iter_mut().enumerate().take(last + 1).skip(first) {
            let low = if i == first { u64::MAX << (start % 64) } else { u64::MAX };
            let high = if i == last {
                u64::MAX >> (63 - (end - 1) % 64)
            } else {
                u64::MAX
            };
            *word |= low & high;
        }
    }

    /// The number of rows that could be members.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    #[inline]
    pub fn insert(&mut self, row: u32) {
        if let Some(word) = self.words.get_mut(row as usize / 64) {
            *word |= 1 << (row % 64);
        }
    }

    /// Adds the rows `64 * word ..` whose bits are set, the lowest bit first; bits must not go beyond the last row.
    #[inline]
    pub fn insert_word(&mut self, word: usize, bits: u64) {
        if let Some(known) = self.words.get_mut(word) {
            *known |= bits;
        }
    }

    /// The rows by 64: the lowest bit is the first of them.
    pub fn words(&self) -> &[u64] {
        &self.words
    }

    #[inline]
    pub fn contains(&self, row: u32) -> bool {
        self.words
            .get(row as usize / 64)
            .is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// Whether any of these rows is a member.
    pub fn has_any(&self, rows: &Range<u32>) -> bool {
        rows.clone().any(|row| self.contains(row))
    }

    pub fn count(&self) -> u32 {
        self.words.iter().map(|w| w.count_ones()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.words.iter().all(|w| *w == 0)
    }

    /// Whether every row is a member.
    pub fn is_full(&self) -> bool {
        self.count() == self.rows
    }

    /// For each 64 rows the number of members before them.
    pub fn before_words(&self) -> Vec<u32> {
        let mut before = 0;
        let count = |word: &u64| {
            before += word.count_ones();
            before - word.count_ones()
        };
        self.words.iter().map(count).collect()
    }

    /// The number of members before `row` among the 64 rows that it is one of, if it is a member.
    #[inline]
    pub fn rank_in_word(&self, row: u32) -> Option<u32> {
        let word = *self.words.get(row as usize / 64)?;
        let bit = 1u64 << (row % 64);
        (word & bit != 0).then(|| (word & (bit - 1)).count_ones())
    }

    /// Whether all rows of `other` are members.
    pub fn contains_all(&self, other: &Self) -> bool {
        self.rows == other.rows && self.words.iter().zip(&other.words).all(|(a, b)| b & !a == 0)
    }

    /// Keeps the rows that are in `other` too.
    pub fn intersect(&mut self, other: &Self) {
        for (a, b) in self.words.iter_mut().zip(&other.words) {
            *a &= b;
        }
    }

    /// Adds the rows of `other`.
    pub fn union(&mut self, other: &Self) {
        for (a, b) in self.words.iter_mut().zip(&other.words) {
            *a |= b;
        }
    }

    /// Takes away the rows of `other`.
    pub fn subtract(&mut self, other: &Self) {
        for (a, b) in self.words.iter_mut().zip(&other.words) {
            *a &= !b;
        }
    }

    /// The members as ranges that do not touch, ascending.
    pub fn ranges(&self) -> Vec<Range<u32>> {
        let mut ranges: Vec<Range<u32>> = Vec::new();
        for row in self.iter() {
            match ranges.last_mut() {
                Some(last) if last.end == row => last.end += 1,
                _ => ranges.push(row..row + 1),
            }
        }
        ranges
    }

    /// The members, ascending.
    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        self.words.iter().enumerate().flat_map(|(i, word)| {
            let mut left = *word;
            std::iter::from_fn(move || {
                (left != 0).then(|| {
                    let bit = left.trailing_zeros();
                    left &= left - 1;
                    i as u32 * 64 + bit
                })
            })
        })
    }
}

/// A set of rows that knows how many of them lie before each row.
#[derive(Debug, PartialEq, Eq)]
pub struct RankedRows {
    rows: RowSet,
    before: Vec<u32>,
}

impl RankedRows {
    pub fn new(rows: RowSet) -> Self {
        let before = rows.before_words();
        Self { rows, before }
    }

    pub fn rows(&self) -> &RowSet {
        &self.rows
    }

    /// For each 64 rows the number of members before them.
    pub fn before(&self) -> &[u32] {
        &self.before
    }

    /// The number of members before `row`, if it is a member.
    pub fn place(&self, row: u32) -> Option<usize> {
        let before = *self.before.get(row as usize / 64)?;
        self.rows.rank_in_word(row).map(|rank| (before + rank) as usize)
    }

    /// The member with so many members before it.
    pub(super) fn nth(&self, index: u32) -> Option<u32> {
        let word = self.before.partition_point(|before| *before <= index).checked_sub(1)?;
        let mut bits = *self.rows.words.get(word)?;
        let below = index - self.before.get(word)?;
        if below >= bits.count_ones() {
            return None;
        }
        for _ in 0..below {
            bits &= bits - 1;
        }
        Some(word as u32 * 64 + bits.trailing_zeros())
    }

    /// Bytes of memory held.
    pub fn size(&self) -> usize {
        8 * self.rows.words.len() + 4 * self.before.len()
    }
}
