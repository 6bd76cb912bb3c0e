//! Crash recovery. A crash at any point can leave partly created or partly dropped partitions, chunks without a header,
//! and WAL records written after the last flush.
//!
//! Recovery runs these steps in order: complete or remove unfinished partitions, delete chunks that no header
//! references, load the blocks (`blocks`, `summaries`), and replay the WAL (`replay`). If WAL files are corrupt, the
//! readable records are flushed to blocks and the WAL is recreated.
//!
//! Recovery deletes no spans because of an I/O error. One in a partition hides the affected data until `reinstate` can
//! read it. Any other fails the start, which is then retried.
//!
//! | Crash at ([`Failpoint`](super::Failpoint)) | State on disk | Recovery |
//! |---|---|---|
//! | `wal.before` | No trace of the batch | The client retries |
//! | `wal.after`, `flush.sealed` | Record and request ids in the WAL | Replayed; a retry is recognized as a duplicate |
//! | `flush.chunk`, `flush.chunks` | The WAL, and chunks with an orphan marker | Chunks deleted, WAL replayed |
//! | `flush.committed`, `flush.done` | Complete blocks; the WAL starts after them | Blocks loaded |
//! | `merge.chunks` | The old blocks, and chunks with an orphan marker | Chunks deleted |
//! | `merge.committed`, `merge.delete` | The new blocks, and old chunks with orphan markers | Old chunks deleted |
//! | `partition.recorded`, `.half_made`, `.made` | An empty partition in state `Creating` | Removed, later recreated |
//! | `partition.drop_recorded`, `.half_dropped` | A partition in state `Dropping` | The drop is completed |

mod blocks;
mod replay;
mod summaries;
mod variants;

pub(crate) use replay::WalReplay;

use crate::store::control::arrivals::ArrivalIndex;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::disk::blocks::delete_chunks;
use crate::store::disk::catalog::PartitionCatalog;
use crate::store::disk::chunks::ChunkStore;
use crate::store::disk::partition::{Partition, PartitionState};
use crate::store::disk::partitions::{destroy, put_state};
use crate::store::disk::rocks::RocksStore;
use crate::store::disk::wal_open::WalIntegrity;
use crate::store::disk::{families, keys};
use crate::store::hints::HintIndex;
use crate::store::inner::RecoveredStore;
use crate::store::memory::view::PartitionMap;
use crate::store::setup::config::StorageConfig;
use crate::store::setup::environment::StoreEnvironment;
use blocks::load_partition;
use common_model::date::Date;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;
use std::sync::Arc;
use summaries::SummaryRecovery;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

/// A damaged WAL may have lost the commits of the last blocks, but not their group filters. A new block with one of
/// their ids would be searched with the wrong filter.
const BLOCK_IDS_SKIPPED_AFTER_LOSS: u64 = 1 << 14;

/// Cleans up unfinished partitions and blocks, and loads the rest.
pub(crate) fn load(
    rocks: &Arc<RocksStore>,
    chunks: &Arc<ChunkStore>,
    corruption: &CorruptionTracker,
    config: &StorageConfig,
    environment: &StoreEnvironment,
    wal_integrity: WalIntegrity,
) -> Result<RecoveredStore, StorageError> {
    let wal_is_corrupt = wal_integrity != WalIntegrity::Intact;
    recover_partitions(rocks, environment, wal_is_corrupt)?;
    delete_orphan_chunks(rocks)?;
    if wal_is_corrupt {
        // Chunks of blocks may be missing, so have all blocks scrubbed soon.
        corruption.set_suspect(true);
    }
    let days = rocks
        .partition_families()
        .iter()
        .filter_map(|name| Partition::day_of_family(name))
        .collect::<BTreeSet<_>>();
    let mut partitions = PartitionMap::new();
    let mut summaries = SummaryRecovery::begin(rocks, corruption)?;
    for day in days {
        let catalog = PartitionCatalog::in_index(rocks.clone(), day, config.storage_max_names_per_service);
        let view = load_partition(rocks, chunks, corruption, &mut summaries, day, catalog)?;
        partitions.insert(day, Arc::new(view));
    }
    summaries.finish()?;
    let after_last_block = partitions
        .values()
        .filter_map(|view| view.blocks.last())
        .map(|block| block.id.0 + 1)
        .max();
    let mut next_block = rocks
        .meta_number(keys::NEXT_BLOCK)?
        .max(after_last_block.unwrap_or_default());
    if corruption.has_wal_loss() {
        next_block = next_block.saturating_add(BLOCK_IDS_SKIPPED_AFTER_LOSS);
    }
    let arrivals = ArrivalIndex::default();
    rocks.scan(families::META, keys::ARRIVAL, |key, first| {
        let arrival_time = keys::parse_arrival(key).ok_or_else(|| StorageError::corrupt("arrival", "key"))?;
        arrivals.restore(arrival_time, BlockId(keys::parse_u64(first)?));
        Ok(())
    })?;
    Ok(RecoveredStore {
        partitions,
        arrivals,
        hints: HintIndex::load(rocks)?,
        flushed: rocks.meta_number(keys::FLUSHED)?,
        next_block,
    })
}

/// Removes partitions that are not live, and the records of partitions that were dropped while the disk was too full to
/// record it. A partition that has column families but no record is treated as live. If `wal_is_corrupt`, the record
/// may belong to an earlier partition of the same day, so a partition with blocks is kept regardless of its recorded
/// state. Retention drops it again if necessary.
fn recover_partitions(
    rocks: &RocksStore,
    environment: &StoreEnvironment,
    wal_is_corrupt: bool,
) -> Result<(), StorageError> {
    let mut states = Vec::new();
    rocks.scan(families::META, &[keys::PARTITION], |key, value| {
        let day = keys::parse_partition(key).ok_or_else(|| StorageError::corrupt("partition record", "key"))?;
        states.push((day, PartitionState::from_bytes(value)?));
        Ok(())
    })?;
    for (day, state) in &states {
        let partition = Partition::new(*day);
        let exists = rocks.has_family(&partition.chunks) || rocks.has_family(&partition.index);
        if *state == PartitionState::Live && exists {
            continue;
        }
        if wal_is_corrupt && has_blocks(rocks, *day)? {
            tracing::warn!(
                %day,
                ?state,
                "kept a partition that was marked for deletion, because the WAL is damaged; retention will drop it if necessary"
            );
            put_state(rocks, &[*day], PartitionState::Live)?;
        } else {
            tracing::info!(
                %day,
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
            tracing::warn!(%day, "found spans of a partition that has no record; serving them");
            put_state(rocks, &[day], PartitionState::Live)?;
        }
    }
    Ok(())
}

fn has_blocks(rocks: &RocksStore, day: Date) -> Result<bool, StorageError> {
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

/// Deletes chunks that no header references: the output of interrupted flushes and merges, and the input of completed
/// merges.
fn delete_orphan_chunks(rocks: &RocksStore) -> Result<(), StorageError> {
    let mut orphans = Vec::new();
    rocks.scan(families::META, &[keys::ORPHAN], |key, _| {
        if key != keys::summaries_marker().as_slice() {
            orphans.extend(keys::parse_orphan(key));
        }
        Ok(())
    })?;
    if orphans.is_empty() {
        return Ok(());
    }
    let mut obsolete_markers = WriteBatch::default();
    for (day, block) in std::mem::take(&mut orphans) {
        // The commit that writes the header also deletes the orphan marker. Both exist only if the WAL lost that commit
        // after the header had already been flushed to a file.
        match has_header(rocks, day, block) {
            Ok(true) => obsolete_markers.delete_cf(&rocks.family(families::META)?, keys::orphan(day, block)),
            Ok(false) => orphans.push((day, block)),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    rocks.write(obsolete_markers)?;
    tracing::info!(blocks = orphans.len(), "deleting incomplete blocks");
    delete_chunks(rocks, &orphans)
}

fn has_header(rocks: &RocksStore, day: Date, block: BlockId) -> Result<bool, StorageError> {
    let index = Partition::new(day).index;
    if !rocks.has_family(&index) {
        return Ok(false);
    }
    let header = rocks.db().get_pinned_cf(&rocks.family(&index)?, keys::header(block)?);
    Ok(header?.is_some())
}
