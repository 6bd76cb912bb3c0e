//! Lists of texts.

use common::contract::QueryError;
use common::schedule::hold;

/// Up to so many bytes of a column, nobody asks what its texts take.
const UNCOUNTED: usize = 1 << 20;

/// Many byte strings in one buffer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Texts {
    bytes: Vec<u8>,
    /// End of each text in `bytes`
    ends: Vec<u32>,
}

impl Texts {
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

    /// Adds all of `more`.
    pub fn append(&mut self, more: &Self) {
        let before = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&more.bytes);
        self.ends.extend(more.ends.iter().map(|end| before + end));
    }

    /// The text at `index`; empty beyond the end.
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

    /// Bytes of memory held.
    pub fn size(&self) -> usize {
        self.bytes.len() + 4 * self.ends.len()
    }

    /// Counts what was added since there were `before` bytes as memory of the query that reads them, and once more for what it
    /// makes of them, such as the keys of groups. To be called while texts are read: when all are there, other threads have
    /// theirs, too. Short texts do not count, as a block has few rows: so whoever reads nothing else is not refused.
    ///
    /// # Errors
    /// When the query may not hold as much.
    pub fn hold_since(&self, before: usize) -> Result<(), QueryError> {
        let counted = |bytes: usize| bytes.saturating_sub(UNCOUNTED);
        match counted(self.size()).saturating_sub(counted(before)) {
            0 => Ok(()),
            more => hold(2 * more, "reading strings"),
        }
    }

    /// Gives room back that no text takes.
    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
    }

    /// The buffer and the end of each text in it.
    pub fn parts(&self) -> (&[u8], &[u32]) {
        (&self.bytes, &self.ends)
    }

    /// Texts from a buffer and the end of each text in it; ends must ascend within the buffer.
    pub fn from_parts(bytes: Vec<u8>, ends: Vec<u32>) -> Option<Self> {
        let ascending = ends.is_sorted() && ends.last().is_none_or(|last| *last as usize <= bytes.len());
        ascending.then_some(Self { bytes, ends })
    }
}
