//! Bitmaps of row numbers.

use std::ops::Range;

/// A set of row numbers within one block or batch, stored as a bitmap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowSet {
    words: Vec<u64>,
    row_count: u32,
}

impl RowSet {
    /// Creates an empty set over `row_count` rows.
    pub fn empty(row_count: u32) -> Self {
        Self {
            words: vec![0; (row_count as usize).div_ceil(64)],
            row_count,
        }
    }

    /// Creates a set over `row_count` rows that contains the rows of `range`.
    pub fn from_range(row_count: u32, range: Range<u32>) -> Self {
        let mut set = Self::empty(row_count);
        set.insert_range(range);
        set
    }

    /// Returns the set of rows that are not members.
    pub fn complement(&self) -> Self {
        let mut others = Self::from_range(self.row_count, 0..self.row_count);
        others.subtract(self);
        others
    }

    /// Adds all rows of `range`.
    #[inline]
    pub fn insert_range(&mut self, range: Range<u32>) {
        for (word, bits) in self.words_of(range) {
            self.insert_word(word, bits);
        }
    }

    /// Returns the indexes of the words that a range covers, each with the bits of its rows.
    #[inline]
    fn words_of(&self, range: Range<u32>) -> impl Iterator<Item = (usize, u64)> + use<> {
        let start = range.start as usize;
        let end = range.end.min(self.row_count) as usize;
        let words = if start < end {
            start / 64..end.div_ceil(64)
        } else {
            0..0
        };
        words.map(move |word| {
            let low = u64::MAX << start.saturating_sub(64 * word);
            let high = u64::MAX >> (64 * word + 64).saturating_sub(end);
            (word, low & high)
        })
    }

    /// Inserts the members that `other` has in `range`, moved so that the range begins at `start`.
    pub fn insert_from(&mut self, start: u32, other: &Self, range: Range<u32>) {
        let mut copied = 0;
        while copied < range.len() as u32 {
            let (from, to) = (range.start + copied, start + copied);
            // As many bits as stay within one word on both sides.
            let count = (range.end - from).min(64 - from % 64).min(64 - to % 64);
            let word = other.words().get(from as usize / 64).copied().unwrap_or_default();
            let bits = (word >> (from % 64)) & (u64::MAX >> (64 - count));
            self.insert_word(to as usize / 64, bits << (to % 64));
            copied += count;
        }
    }

    /// Returns the total number of rows, including those that are not members.
    pub fn row_count(&self) -> u32 {
        self.row_count
    }

    #[inline]
    pub fn insert(&mut self, row: u32) {
        if let Some(word) = self.words.get_mut(row as usize / 64) {
            *word |= 1 << (row % 64);
        }
    }

    /// Adds row `64 * word + i` for each bit `i` that is set in `bits`. Bits beyond the last row must not be set.
    #[inline]
    pub fn insert_word(&mut self, word: usize, bits: u64) {
        if let Some(existing) = self.words.get_mut(word) {
            *existing |= bits;
        }
    }

    /// Returns the bitmap, with 64 rows per word. The lowest bit of a word is its first row.
    pub fn words(&self) -> &[u64] {
        &self.words
    }

    #[inline]
    pub fn contains(&self, row: u32) -> bool {
        self.words
            .get(row as usize / 64)
            .is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// True if any row of the range is a member.
    #[inline]
    pub fn contains_any(&self, rows: &Range<u32>) -> bool {
        let mut words = self.words_of(rows.clone());
        words.any(|(word, bits)| self.words.get(word).is_some_and(|members| members & bits != 0))
    }

    pub fn count(&self) -> u32 {
        self.words.iter().map(|w| w.count_ones()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.words.iter().all(|w| *w == 0)
    }

    /// True if every row is a member.
    pub fn is_full(&self) -> bool {
        self.count() == self.row_count
    }

    /// Returns, for each word, the number of members in all preceding words.
    pub fn word_ranks(&self) -> Vec<u32> {
        let mut total = 0;
        let count = |word: &u64| {
            total += word.count_ones();
            total - word.count_ones()
        };
        self.words.iter().map(count).collect()
    }

    /// Returns the number of members before `row` within its word, or `None` if `row` is not a member.
    #[inline]
    pub fn rank_in_word(&self, row: u32) -> Option<u32> {
        let word = *self.words.get(row as usize / 64)?;
        let bit = 1u64 << (row % 64);
        (word & bit != 0).then(|| (word & (bit - 1)).count_ones())
    }

    /// True if all rows of `other` are members.
    pub fn contains_all(&self, other: &Self) -> bool {
        self.row_count == other.row_count && self.words.iter().zip(&other.words).all(|(a, b)| b & !a == 0)
    }

    /// Keeps only the rows that are also in `other`.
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

    /// Removes the rows of `other`.
    pub fn subtract(&mut self, other: &Self) {
        for (a, b) in self.words.iter_mut().zip(&other.words) {
            *a &= !b;
        }
    }

    /// Returns the members as maximal ranges in ascending order.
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

    /// Iterates over the members in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        self.words.iter().enumerate().flat_map(|(i, word)| {
            let mut remaining = *word;
            std::iter::from_fn(move || {
                (remaining != 0).then(|| {
                    let bit = remaining.trailing_zeros();
                    remaining &= remaining - 1;
                    i as u32 * 64 + bit
                })
            })
        })
    }
}

/// A row set with an index for rank and select queries.
#[derive(Debug, PartialEq, Eq)]
pub struct RankedRows {
    rows: RowSet,
    word_ranks: Vec<u32>,
}

impl RankedRows {
    pub fn new(rows: RowSet) -> Self {
        let word_ranks = rows.word_ranks();
        Self { rows, word_ranks }
    }

    pub fn rows(&self) -> &RowSet {
        &self.rows
    }

    /// Returns, for each word, the number of members in all preceding words.
    pub fn word_ranks(&self) -> &[u32] {
        &self.word_ranks
    }

    /// Returns the number of members before `row`, or `None` if `row` is not a member.
    pub fn rank(&self, row: u32) -> Option<usize> {
        let word_rank = *self.word_ranks.get(row as usize / 64)?;
        self.rows.rank_in_word(row).map(|rank| (word_rank + rank) as usize)
    }

    /// Returns the member with rank `index`.
    pub(super) fn nth(&self, index: u32) -> Option<u32> {
        let word = self
            .word_ranks
            .partition_point(|word_rank| *word_rank <= index)
            .checked_sub(1)?;
        let mut bits = *self.rows.words.get(word)?;
        let rank_in_word = index - self.word_ranks.get(word)?;
        if rank_in_word >= bits.count_ones() {
            return None;
        }
        for _ in 0..rank_in_word {
            bits &= bits - 1;
        }
        Some(word as u32 * 64 + bits.trailing_zeros())
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        8 * self.rows.words.len() + 4 * self.word_ranks.len()
    }
}
