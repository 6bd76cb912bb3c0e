//! From what a stop at any moment left behind to a store in order: partitions half made or half dropped, chunks without
//! a header, a log that ends after the last flush.
//!
//! The steps, in this order: partitions are finished or removed; chunks that no header names are deleted; blocks are loaded
//! (`blocks`); the log is replayed (`replay`). Where its files are damaged, what was read of it becomes blocks, and it is begun
//! anew.
//!
//! | Stopped at ([`Failpoint`](super::Failpoint)) | On the disk | What becomes of it |
//! |---|---|---|
//! | `wal.before` | Nothing of the batch | The client sends it again |
//! | `wal.after`, `flush.sealed` | Record and request ids in the log | Replayed; when the client sends it again, it is known |
//! | `flush.chunk`, `flush.chunks` | The log, and chunks with an `unowned` mark | Chunks deleted, log replayed |
//! | `flush.committed`, `flush.done` | Whole blocks; the log begins after them | Blocks loaded |
//! | `merge.chunks` | The old blocks, and chunks with an `unowned` mark | Chunks deleted |
//! | `merge.committed`, `merge.delete` | The new blocks, and the chunks of the old ones with `unowned` marks | Old chunks deleted |
//! | `partition.recorded`, `.half_made`, `.made` | Recorded as `Creating`; no span is in it | Removed; the flush makes it anew |
//! | `partition.drop_recorded`, `.half_dropped` | Recorded as `Dropping` | The drop is finished |

mod blocks;
mod replay;

use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use crate::engine::store::control::arrivals::Arrivals;
use crate::engine::store::control::damages::Damages;
use crate::engine::store::control::hints::Hints;
use crate::engine::store::disk::blocks::delete_chunks;
use crate::engine::store::disk::catalogue::Catalogue;
use crate::engine::store::disk::chunks::ChunkStore;
use crate::engine::store::disk::log_open::LogFound;
use crate::engine::store::disk::partition::{Partition, PartitionState};
use crate::engine::store::disk::partitions::{destroy, put_state};
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::Recovered;
use crate::engine::store::memory::view::Partitions;
use crate::engine::store::setup::config::StorageConfig;
use crate::engine::store::setup::environment::Environment;
use blocks::load_partition;
use common::date::Date;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Puts partitions and blocks in order and loads them.
pub(crate) fn load(
    rocks: &Rocks,
    chunks: &Arc<ChunkStore>,
    damages: &Damages,
    config: &StorageConfig,
    environment: &Environment,
    log: LogFound,
) -> Result<Recovered, StorageError> {
    let is_damaged = log != LogFound::Whole;
    finish_partitions(rocks, environment, is_damaged)?;
    delete_unowned(rocks)?;
    if is_damaged {
        // Chunks of blocks may be missing: all is looked at soon.
        damages.set_suspect(true);
    }
    let days = rocks
        .partition_families()
        .iter()
        .filter_map(|name| Partition::day_of_family(name))
        .collect::<BTreeSet<_>>();
    let mut partitions = Partitions::new();
    for day in days {
        let catalogue = Catalogue::new(config.storage_max_names_per_service);
        let view = load_partition(rocks, chunks, damages, day, catalogue)?;
        partitions.insert(day, Arc::new(view));
    }
    let last = partitions
        .values()
        .filter_map(|view| view.blocks.last())
        .map(|block| block.id.0 + 1)
        .max();
    let next_block = rocks.meta_number(keys::NEXT_BLOCK)?.max(last.unwrap_or_default());
    let arrivals = Arrivals::default();
    rocks.scan(families::META, keys::ARRIVAL, |key, first| {
        let at = keys::arrival_time(key).ok_or_else(|| StorageError::corrupt("arrival", "key"))?;
        arrivals.restore(at, BlockId(keys::number(first)?));
        Ok(())
    })?;
    Ok(Recovered {
        partitions,
        arrivals,
        hints: Hints::load(rocks)?,
        flushed: rocks.meta_number(keys::FLUSHED)?,
        next_block,
    })
}

/// Drops what is not live, and records of days that were dropped on a disk too full to say so; what has column families without
/// a record is live. Where the log `is_damaged`, the record may be of an earlier partition of the day: then one with blocks is
/// live, whatever is recorded. Retention drops it again if need be.
fn finish_partitions(rocks: &Rocks, environment: &Environment, is_damaged: bool) -> Result<(), StorageError> {
    let mut states = Vec::new();
    rocks.scan(families::META, &[keys::PARTITION], |key, value| {
        let day = keys::partition_day(key).ok_or_else(|| StorageError::corrupt("partition record", "key"))?;
        states.push((day, PartitionState::from_bytes(value)?));
        Ok(())
    })?;
    for (day, state) in &states {
        let partition = Partition::new(*day);
        let is_there = rocks.has_family(&partition.chunks) || rocks.has_family(&partition.index);
        if *state == PartitionState::Live && is_there {
            continue;
        }
        if is_damaged && has_blocks(rocks, *day)? {
            tracing::warn!(
                day = %Date(*day),
                ?state,
                "kept a partition that was marked for deletion, because the WAL is damaged; retention will drop it if necessary"
            );
            put_state(rocks, *day, PartitionState::Live)?;
        } else {
            tracing::info!(
                day = %Date(*day),
                ?state,
                "removing a partition that was partly created or partly dropped when the process stopped"
            );
            destroy(rocks, &environment.failpoints, *day)?;
        }
    }
    let mut recorded = states.into_iter().map(|(day, _)| day).collect::<BTreeSet<_>>();
    for name in rocks.partition_families() {
        let Some(day) = Partition::day_of_family(&name) else {
            continue;
        };
        let partition = Partition::new(day);
        rocks.create_family(&partition.chunks)?;
        rocks.create_family(&partition.index)?;
        if recorded.insert(day) {
            tracing::warn!(day = %Date(day), "found spans of a partition that has no record; serving them");
            put_state(rocks, day, PartitionState::Live)?;
        }
    }
    Ok(())
}

fn has_blocks(rocks: &Rocks, day: u32) -> Result<bool, StorageError> {
    let index = Partition::new(day).index;
    let mut found = false;
    if rocks.has_family(&index) {
        rocks.scan(&index, &[keys::HEADER], |_, _| {
            found = true;
            Ok(())
        })?;
    }
    Ok(found)
}

/// Deletes chunks that no header names: of interrupted flushes and merges, and of the inputs of finished merges.
fn delete_unowned(rocks: &Rocks) -> Result<(), StorageError> {
    let mut unowned = Vec::new();
    rocks.scan(families::META, &[keys::UNOWNED], |key, _| {
        unowned.extend(keys::unowned_block(key));
        Ok(())
    })?;
    if unowned.is_empty() {
        return Ok(());
    }
    let mut owned = WriteBatch::default();
    for (day, block) in std::mem::take(&mut unowned) {
        // The mark goes with the commit that writes the header. Both are there only if the log has lost that commit,
        // and the header was in a file already.
        match has_header(rocks, day, block) {
            Ok(true) => owned.delete_cf(&rocks.family(families::META)?, keys::unowned(day, block)),
            Ok(false) => unowned.push((day, block)),
            Err(why) if why.is_lasting_damage() => {}
            Err(why) => return Err(why),
        }
    }
    rocks.write(owned)?;
    tracing::info!(blocks = unowned.len(), "deleting incomplete blocks");
    delete_chunks(rocks, &unowned)
}

fn has_header(rocks: &Rocks, day: u32, block: BlockId) -> Result<bool, StorageError> {
    let index = Partition::new(day).index;
    if !rocks.has_family(&index) {
        return Ok(false);
    }
    let header = rocks.db().get_pinned_cf(&rocks.family(&index)?, keys::header(block)?);
    Ok(header?.is_some())
}
