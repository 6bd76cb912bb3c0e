//! In-memory index of the stored hints: their numbers, sizes and arrival times for each target node. This module writes
//! nothing.

use crate::store::disk::rocks::RocksStore;
use crate::store::disk::{families, keys};
use common_cluster::{HintCount, NodeId};
use common_model::time::UnixNanos;
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

/// The metadata of a hint, available without reading its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HintIndexEntry {
    /// Size of the payload.
    pub(crate) bytes: u32,
    pub(crate) received: UnixNanos,
}

/// The hints for one node, by number.
#[derive(Clone, Debug, Default)]
struct TargetHints {
    hints: BTreeMap<u64, HintIndexEntry>,
    /// Number of hints that are being stored.
    pending: u64,
    /// Total size of the stored and pending hints.
    bytes: u64,
}

/// Index of the hints for all target nodes.
#[derive(Debug, Default)]
pub(crate) struct HintIndex {
    targets: BTreeMap<NodeId, TargetHints>,
    /// Total size of the stored and pending hints.
    total_bytes: u64,
    /// The last hint number that was assigned.
    last_number: u64,
}

impl HintIndex {
    /// Loads the index entries that were written with the hints.
    pub(crate) fn load(rocks: &RocksStore) -> Result<Self, StorageError> {
        let mut index = Self::default();
        rocks.scan(families::HINT_INDEX, &[], |key, value| {
            let (target, number) = keys::parse_hint(key).ok_or_else(|| StorageError::corrupt("hint", "index key"))?;
            let (bytes, received) = keys::parse_hint_entry(value)?;
            index.restore(target, number, HintIndexEntry { bytes, received });
            Ok(())
        })?;
        Ok(index)
    }

    /// Reserves space for a hint of `bytes` bytes, which counts toward the totals from now on. Returns its number, or
    /// `None` if the total would exceed `max_bytes`.
    pub(crate) fn reserve(&mut self, target: NodeId, bytes: u32, max_bytes: u64) -> Option<u64> {
        let total_bytes = self.total_bytes.saturating_add(u64::from(bytes));
        if total_bytes > max_bytes {
            return None;
        }
        self.total_bytes = total_bytes;
        let target = self.targets.entry(target).or_default();
        target.pending += 1;
        target.bytes += u64::from(bytes);
        self.last_number += 1;
        Some(self.last_number)
    }

    /// Releases the reservation of a hint that was not stored.
    pub(crate) fn release(&mut self, target: NodeId, bytes: u32) {
        self.total_bytes = self.total_bytes.saturating_sub(u64::from(bytes));
        if let Some(target_hints) = self.targets.get_mut(&target) {
            target_hints.pending = target_hints.pending.saturating_sub(1);
            target_hints.bytes = target_hints.bytes.saturating_sub(u64::from(bytes));
            self.remove_if_empty(target);
        }
    }

    /// Adds a stored hint for which space was reserved.
    pub(crate) fn add(&mut self, target: NodeId, number: u64, entry: HintIndexEntry) {
        let target = self.targets.entry(target).or_default();
        target.pending = target.pending.saturating_sub(1);
        target.hints.insert(number, entry);
    }

    /// Adds a hint that was found at startup.
    fn restore(&mut self, target: NodeId, number: u64, entry: HintIndexEntry) {
        self.last_number = self.last_number.max(number);
        self.total_bytes += u64::from(entry.bytes);
        let target = self.targets.entry(target).or_default();
        target.bytes += u64::from(entry.bytes);
        target.hints.insert(number, entry);
    }

    fn remove_if_empty(&mut self, target: NodeId) {
        let target_hints = self.targets.get(&target);
        if target_hints.is_some_and(|target_hints| target_hints.hints.is_empty() && target_hints.pending == 0) {
            self.targets.remove(&target);
        }
    }

    /// Removes hints and returns their total size.
    pub(crate) fn remove(&mut self, target: NodeId, numbers: &[u64]) -> u64 {
        let Some(target_hints) = self.targets.get_mut(&target) else {
            return 0;
        };
        let removed = numbers.iter().filter_map(|number| target_hints.hints.remove(number));
        let bytes = removed.map(|entry| u64::from(entry.bytes)).sum();
        target_hints.bytes = target_hints.bytes.saturating_sub(bytes);
        self.total_bytes = self.total_bytes.saturating_sub(bytes);
        self.remove_if_empty(target);
        bytes
    }

    /// Returns the total size of all hints, including those that are being stored.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Returns the oldest hints with a number above `after`, up to `max_bytes` in total, but at least one.
    pub(crate) fn oldest(&self, target: NodeId, after: u64, max_bytes: u64) -> Vec<u64> {
        let hints = self
            .targets
            .get(&target)
            .map(|target_hints| target_hints.hints.range(after + 1..));
        let mut sum = 0;
        let fits = |(_, entry): &(&u64, &HintIndexEntry)| {
            let first = sum == 0;
            sum += u64::from(entry.bytes).max(1);
            first || sum <= max_bytes
        };
        hints
            .into_iter()
            .flatten()
            .take_while(fits)
            .map(|(number, _)| *number)
            .collect()
    }

    pub(crate) fn contains(&self, target: NodeId, number: u64) -> bool {
        let target_hints = self.targets.get(&target);
        target_hints.is_some_and(|target_hints| target_hints.hints.contains_key(&number))
    }

    /// Counts the hints for a node, including those that are being stored.
    pub(crate) fn count(&self, target: NodeId) -> HintCount {
        self.targets
            .get(&target)
            .map_or_else(HintCount::default, TargetHints::count)
    }

    /// Returns the nodes that have hints, each with the arrival time of its oldest hint, or 0 if all are still being
    /// stored.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (NodeId, HintCount, UnixNanos)> + '_ {
        self.targets.iter().map(|(node, target)| {
            let oldest = target.hints.first_key_value();
            (
                *node,
                target.count(),
                oldest.map_or(UnixNanos(0), |(_, entry)| entry.received),
            )
        })
    }
}

impl TargetHints {
    fn count(&self) -> HintCount {
        HintCount {
            hints: self.hints.len() as u64 + self.pending,
            bytes: self.bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);

    fn entry(bytes: u32) -> HintIndexEntry {
        HintIndexEntry {
            bytes,
            received: UnixNanos(u64::from(bytes)),
        }
    }

    #[test]
    fn hints_are_counted_and_bounded() {
        let mut index = HintIndex::default();
        index.restore(A, 7, entry(10));
        assert_eq!(index.reserve(A, 20, 30), Some(8));
        assert_eq!(index.reserve(A, 1, 30), None, "pending writes count toward the limit");
        assert_eq!(index.count(A), HintCount { hints: 2, bytes: 30 });
        index.release(A, 20);
        assert_eq!(index.reserve(A, 15, 30), Some(9));
        assert_eq!(index.count(A), HintCount { hints: 2, bytes: 25 });
        index.add(A, 9, entry(15));
        assert_eq!(index.count(A), HintCount { hints: 2, bytes: 25 });
        assert_eq!(index.remove(A, &[7, 7, 100]), 10);
        assert_eq!(index.remove(A, &[9]), 15);
        assert_eq!(index.remove(A, &[9]), 0);
        assert_eq!((index.count(A), index.total_bytes()), (HintCount::default(), 0));
        assert_eq!(index.targets().count(), 0);
        assert!(index.reserve(A, 1, 30).is_some());
        assert_eq!(index.count(A).hints, 1);
        index.release(A, 1);
        assert_eq!(index.targets().count(), 0);
    }

    #[test]
    fn oldest_returns_hints_in_order_and_at_least_one() {
        let mut index = HintIndex::default();
        for number in [3, 1, 2, 9] {
            index.restore(A, number, entry(10));
        }
        assert_eq!(index.oldest(A, 0, 1), [1]);
        assert_eq!(index.oldest(A, 0, 25), [1, 2]);
        assert_eq!(index.oldest(A, 2, 1_000), [3, 9]);
        assert!(index.oldest(A, 9, 1_000).is_empty() && index.oldest(NodeId(2), 0, 9).is_empty());
    }
}
