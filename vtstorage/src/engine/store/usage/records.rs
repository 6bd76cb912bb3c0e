//! Weighs each large block once and writes that down, so that a question about all of the disk reads no block. Records can be made
//! again at any time: one that is lost or was never written costs time and nothing else.

use crate::engine::block::{Block, BlockId, Caching};
use crate::engine::error::StorageError;
use crate::engine::store::control::background;
use crate::engine::store::disk::keys;
use crate::engine::store::inner::StoreInner;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Between looks for new blocks.
const TICK: Duration = Duration::from_secs(1);

/// The CPU time of queries is written down so often, and at the end.
const SAVE: Duration = Duration::from_secs(60);

/// Blocks of fewer bytes are weighed when somebody asks: that is quick, and most are soon merged.
pub(super) const LEAST: u32 = 128 << 10;

/// After a block from before the start, the thread rests so many times as long as it worked. After an upgrade these are all blocks.
const REST: u32 = 3;

fn warn_of(outcome: Result<(), StorageError>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot read or write the records of query CPU time");
    }
}

impl StoreInner {
    /// The thread that weighs. It holds no block of a view, so that none is deleted later because of it.
    pub(crate) fn run_weighing(&self) {
        warn_of(self.restore_query_cpu());
        background::can_wait();
        let mut saved = Instant::now();
        let first_new = BlockId(self.next_block.load(Ordering::Relaxed));
        let (mut days, mut unseen, mut pause) = (BTreeMap::new(), BlockId(0), TICK);
        while self.weighing.wait(pause) {
            if saved.elapsed() >= SAVE {
                warn_of(self.save_query_cpu());
                saved = Instant::now();
            }
            days.extend(self.large_blocks_from(&mut unseen));
            pause = match days.pop_last() {
                None => TICK,
                Some((id, day)) => {
                    let since = Instant::now();
                    if let Err(error) = self.record_weights(day, id) {
                        // Mostly it was merged meanwhile. Damage is for queries and the scrub to report.
                        tracing::debug!(%error, block = id.0, "cannot compute the size breakdown of a block");
                    }
                    since.elapsed() * if id < first_new { REST } else { 0 }
                }
            };
        }
        warn_of(self.save_query_cpu());
    }

    /// The large blocks from `unseen` on, with their days; moves it behind them. Queries get to see blocks in the order of their ids.
    fn large_blocks_from(&self, unseen: &mut BlockId) -> Vec<(BlockId, u32)> {
        let (from, mut found) = (*unseen, Vec::new());
        for view in self.heads.partitions().values() {
            for (id, bytes) in view.chunk_bytes.range(from..) {
                *unseen = (*unseen).max(BlockId(id.0 + 1));
                found.extend((*bytes >= LEAST).then_some((*id, view.day)));
            }
        }
        found
    }

    /// Writes down the weights of a block, unless they are.
    fn record_weights(&self, day: u32, id: BlockId) -> Result<(), StorageError> {
        // A write to the index of a damaged day could have RocksDB compact it.
        if self.read_only.load(Ordering::Relaxed) || self.damages.is_suspect() || self.damages.spares(day) {
            return Ok(());
        }
        let (header, chunks) = (self.chunks.read_header(day, id)?, self.chunks.clone());
        let block = Block {
            id,
            day,
            header,
            chunks,
        };
        if block.recorded_weights().is_some() {
            return Ok(());
        }
        let record = block.rows(Caching::Skip).weights()?.to_bytes();
        // Whoever replaces the block deletes its record, and holds this lock: none is written after that.
        let _commit = self.commit.lock();
        let partitions = self.heads.partitions();
        let view = partitions.get(&day).filter(|view| view.block(id).is_some());
        let Some((view, record)) = view.zip(record) else {
            return Ok(());
        };
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.rocks.family(&view.partition.index)?, keys::weights(id)?, record);
        self.rocks.write(batch)
    }
}
