//! Maps an arrival time to the blocks that can hold spans received after it. Blocks record when their spans started,
//! not when they arrived, but a replica that lost the tail of its WAL must fetch everything that arrived in that
//! interval, however old the spans are.

use crate::store::disk::keys;
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_format::block::BlockId;

/// Minimum time between two entries.
const ENTRY_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of entries, which covers about a month. A replica that was down for longer has been replaced.
const MAX_ENTRIES: usize = 4_500;

/// Maps a time to the first block created from then on. Block ids ascend, so no earlier block holds spans that arrived
/// later. Clones share the entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArrivalIndex(Arc<Mutex<BTreeMap<UnixNanos, BlockId>>>);

impl ArrivalIndex {
    /// Restores a persisted entry.
    pub(crate) fn restore(&self, time: UnixNanos, first_block: BlockId) {
        self.0.lock().insert(time, first_block);
    }

    /// Adds an entry, if one is due, to the commit of new blocks that begin with `first_block`.
    pub(crate) fn record(
        &self,
        now: UnixNanos,
        first_block: BlockId,
        meta: &impl rocksdb::AsColumnFamilyRef,
        batch: &mut WriteBatch,
    ) {
        let mut entries = self.0.lock();
        let last = entries.last_key_value().map_or(UnixNanos(0), |(time, _)| *time);
        if now < last.saturating_add(ENTRY_INTERVAL) {
            return;
        }
        // The entry stays correct even if the commit fails, because later blocks have higher ids.
        entries.insert(now, first_block);
        batch.put_cf(meta, keys::arrival(now), keys::sequence(first_block.0));
        while entries.len() > MAX_ENTRIES
            && let Some((time, _)) = entries.pop_first()
        {
            batch.delete_cf(meta, keys::arrival(time));
        }
    }

    /// Returns the first block that can hold spans received at or after `since`.
    pub(crate) fn first_block(&self, since: UnixNanos) -> BlockId {
        let entries = self.0.lock();
        let before = entries.range(..=since).next_back();
        before.map_or(BlockId(0), |(_, first)| *first)
    }

    /// Like [`Self::first_block`], for a time from a sender's clock. If that is ahead, the latest arrivals still count.
    pub(crate) fn first_block_by_sender_clock(&self, since: UnixNanos) -> BlockId {
        let last = self.0.lock().last_key_value().map_or(UnixNanos(0), |(time, _)| *time);
        self.first_block(since.min(last.saturating_sub(ENTRY_INTERVAL)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_block_is_the_last_entry_at_or_before_the_time() {
        let arrivals = ArrivalIndex::default();
        let time = |minute: u64| UnixNanos::from_secs(minute * 60);
        assert_eq!(
            arrivals.first_block(time(5)),
            BlockId(0),
            "no arrivals are recorded yet"
        );
        for (minute, block) in [(10, 3), (20, 8)] {
            arrivals.restore(time(minute), BlockId(block));
        }
        let first = [9, 10, 19, 20, 99].map(|minute| arrivals.first_block(time(minute)).0);
        assert_eq!(first, [0, 3, 3, 8, 8]);
    }
}
