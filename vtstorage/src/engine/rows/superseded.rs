//! Rows that no longer count, because another record of their span does. Blocks and batches never change: who reads one leaves these
//! rows out, and so does whoever writes it anew.

use super::RowSet;
use parking_lot::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the arrivals that have superseded rows. A view sees the rows that were superseded after it was taken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Revision(u64);

impl Revision {
    /// Before all views
    pub const FIRST: Self = Self(0);
    /// After all views
    pub const LATEST: Self = Self(u64::MAX);

    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The superseded rows of a block or a head batch. They only become more.
#[derive(Debug, Default)]
pub struct SupersededRows {
    rows: RwLock<Vec<(Revision, u32)>>,
    /// How many of them are noted on the disk
    stored: AtomicUsize,
}

impl SupersededRows {
    /// Adds rows that are not among them yet.
    pub fn add(&self, since: Revision, rows: impl IntoIterator<Item = u32>) {
        self.rows.write().extend(rows.into_iter().map(|row| (since, row)));
    }

    pub fn len(&self) -> usize {
        self.rows.read().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Those that were superseded at a revision, of so many rows; `None` where none was, as of most blocks and batches.
    pub fn at(&self, revision: Revision, rows: u32) -> Option<RowSet> {
        let all = self.rows.read();
        let mut superseded = all.iter().filter(|(since, _)| *since <= revision).peekable();
        superseded.peek()?;
        let mut set = RowSet::empty(rows);
        superseded.for_each(|(_, row)| set.insert(*row));
        Some(set)
    }

    /// All of them, of so many rows, if the disk lacks some.
    pub fn unless_stored(&self, rows: u32) -> Option<RowSet> {
        let lacks_some = self.stored.load(Ordering::Relaxed) < self.len();
        lacks_some.then(|| self.at(Revision::LATEST, rows)).flatten()
    }

    /// These are on the disk now.
    pub fn set_stored(&self, rows: &RowSet) {
        self.stored.store(rows.count() as usize, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_does_not_lose_rows_that_are_superseded_later() {
        let (rows, first) = (SupersededRows::default(), Revision::FIRST);
        rows.add(first.next(), [7]);
        rows.add(first.next().next(), [3, 70]);
        let at = |revision| rows.at(revision, 100).map(|set| set.iter().collect::<Vec<_>>());
        assert_eq!(at(first), None);
        assert_eq!(at(first.next()), Some(vec![7]));
        assert_eq!(at(Revision::LATEST), Some(vec![3, 7, 70]));
    }

    #[test]
    fn rows_that_come_while_others_are_stored_are_stored_next() {
        let rows = SupersededRows::default();
        rows.add(Revision::FIRST, [7]);
        let written = rows.unless_stored(100).unwrap();
        rows.add(Revision::FIRST, [8]);
        rows.set_stored(&written);
        let written = rows.unless_stored(100).unwrap();
        assert_eq!(written.count(), 2);
        rows.set_stored(&written);
        assert!(rows.unless_stored(100).is_none());
    }
}
