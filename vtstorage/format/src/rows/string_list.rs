//! A compact list of byte strings.

use common_plan::contract::QueryError;
use common_plan::schedule::reserve_memory;

/// Number of bytes per column that do not count against a query's memory limit.
const UNACCOUNTED_BYTES: usize = 1 << 20;

/// A list of byte strings stored in one buffer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StringList {
    bytes: Vec<u8>,
    /// End offset of each string in `bytes`.
    ends: Vec<u32>,
}

impl StringList {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn push(&mut self, text: &[u8]) {
        self.bytes.extend_from_slice(text);
        self.ends.push(self.bytes.len() as u32);
    }

    /// Appends all strings of `other`.
    pub fn append(&mut self, other: &Self) {
        let base = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&other.bytes);
        self.ends.extend(other.ends.iter().map(|end| base + end));
    }

    /// Returns the string at `index`, or an empty string if `index` is out of bounds.
    #[inline]
    pub fn get(&self, index: usize) -> &[u8] {
        let end = self.ends.get(index).copied().unwrap_or_default() as usize;
        let start = index
            .checked_sub(1)
            .and_then(|i| self.ends.get(i))
            .copied()
            .unwrap_or_default() as usize;
        self.bytes.get(start..end).unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|i| self.get(i))
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + 4 * self.ends.len()
    }

    /// Charges the growth since the list had `previous_bytes` to the current query's memory budget.
    ///
    /// Call this while the strings are being read: by the time all are loaded, other threads have allocated theirs too.
    /// Short strings are not charged, because a block has few rows, so a query that reads only short strings is never
    /// rejected.
    ///
    /// # Errors
    /// Fails if the query exceeds its memory limit.
    pub fn charge_growth_since(&self, previous_bytes: usize) -> Result<(), QueryError> {
        let chargeable = |bytes: usize| bytes.saturating_sub(UNACCOUNTED_BYTES);
        match chargeable(self.memory_bytes()).saturating_sub(chargeable(previous_bytes)) {
            0 => Ok(()),
            growth => reserve_memory(growth, "reading strings"),
        }
    }

    /// Releases spare capacity.
    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
    }

    /// Returns the buffer and the end offset of each string.
    pub fn parts(&self) -> (&[u8], &[u32]) {
        (&self.bytes, &self.ends)
    }

    /// Creates a list from a buffer and the end offset of each string. Returns `None` unless the offsets are ascending
    /// and within the buffer.
    pub fn from_parts(bytes: Vec<u8>, ends: Vec<u32>) -> Option<Self> {
        let ascending = ends.is_sorted() && ends.last().is_none_or(|last| *last as usize <= bytes.len());
        ascending.then_some(Self { bytes, ends })
    }
}
