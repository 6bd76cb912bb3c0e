//! Tracks superseded rows: rows that are hidden because another record of the same span replaces them. Blocks and
//! batches are immutable, so readers skip these rows, and rewrites drop them.

use super::RowSet;
use parking_lot::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the writes that have superseded rows. A view still sees the rows that were superseded after it was created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct DedupRevision(u64);

impl DedupRevision {
    /// Precedes the revision of every view.
    pub const FIRST: Self = Self(0);
    /// Follows the revision of every view.
    pub const LATEST: Self = Self(u64::MAX);

    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The superseded rows of a block or head batch. The set only grows.
#[derive(Debug, Default)]
pub struct SupersededRows {
    rows: RwLock<Vec<(DedupRevision, u32)>>,
    /// Number of these rows that are persisted on disk.
    persisted_count: AtomicUsize,
}

impl SupersededRows {
    /// Marks rows as superseded from revision `since` on. They must not be in the set already.
    pub fn add(&self, since: DedupRevision, rows: impl IntoIterator<Item = u32>) {
        self.rows.write().extend(rows.into_iter().map(|row| (since, row)));
    }

    pub fn len(&self) -> usize {
        self.rows.read().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the rows that were superseded as of `revision`, as a set over `row_count` rows. Returns `None` if there
    /// are none, which is the case for most blocks and batches.
    pub fn as_of(&self, revision: DedupRevision, row_count: u32) -> Option<RowSet> {
        let all = self.rows.read();
        let mut superseded = all.iter().filter(|(since, _)| *since <= revision).peekable();
        superseded.peek()?;
        let mut set = RowSet::empty(row_count);
        superseded.for_each(|(_, row)| set.insert(*row));
        Some(set)
    }

    /// Returns all superseded rows, as a set over `row_count` rows, if some of them are not persisted yet.
    pub fn snapshot_if_dirty(&self, row_count: u32) -> Option<RowSet> {
        let is_dirty = self.persisted_count.load(Ordering::Relaxed) < self.len();
        is_dirty.then(|| self.as_of(DedupRevision::LATEST, row_count)).flatten()
    }

    /// Records that `rows` have been persisted.
    pub fn mark_persisted(&self, rows: &RowSet) {
        self.persisted_count.store(rows.count() as usize, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn view_still_sees_rows_superseded_later() {
        let rows = SupersededRows::default();
        let first = DedupRevision::FIRST;
        rows.add(first.next(), [7]);
        rows.add(first.next().next(), [3, 70]);
        let superseded_at = |revision| rows.as_of(revision, 100).map(|set| set.iter().collect::<Vec<_>>());
        assert_eq!(superseded_at(first), None);
        assert_eq!(superseded_at(first.next()), Some(vec![7]));
        assert_eq!(superseded_at(DedupRevision::LATEST), Some(vec![3, 7, 70]));
    }

    #[test]
    fn rows_added_during_persist_are_persisted_next_time() {
        let rows = SupersededRows::default();
        rows.add(DedupRevision::FIRST, [7]);
        let written = rows.snapshot_if_dirty(100).unwrap();
        rows.add(DedupRevision::FIRST, [8]);
        rows.mark_persisted(&written);
        let written = rows.snapshot_if_dirty(100).unwrap();
        assert_eq!(written.count(), 2);
        rows.mark_persisted(&written);
        assert!(rows.snapshot_if_dirty(100).is_none());
    }
}
