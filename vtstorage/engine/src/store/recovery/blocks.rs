//! Loads the readable blocks of a partition at startup: from their summary records if possible, otherwise from their
//! headers.

use super::summaries::SummaryRecovery;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::disk::blocks::blocks_with_chunks;
use crate::store::disk::catalog::PartitionCatalog;
use crate::store::disk::chunks::ChunkStore;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::disk::keys;
use crate::store::disk::partition::Partition;
use crate::store::disk::rocks::RocksStore;
use crate::store::disk::summary_record::SummaryRecord;
use crate::store::memory::view::PartitionView;
use common_model::date::Date;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, BlockId, StoredBlock};
use vtstorage_format::rows::DedupRevision;

/// Loads the blocks and the catalog of a partition.
pub(super) fn load_partition(
    rocks: &RocksStore,
    chunks: &Arc<ChunkStore>,
    corruption: &CorruptionTracker,
    summaries: &mut SummaryRecovery<'_>,
    day: Date,
    catalog: PartitionCatalog,
) -> Result<PartitionView, StorageError> {
    let partition = Arc::new(Partition::new(day));
    let mut loader = BlockLoader::new(chunks, corruption, day);
    let records = summaries
        .read(&partition)
        .or_else(|error| handle_index_error(rocks, corruption, day, error).map(|()| None))?;
    match records {
        Some(records) => records.into_iter().for_each(|(id, record)| loader.add(id, record)),
        None => loader.load_headers(rocks, &partition, summaries)?,
    }
    let superseded = rocks.scan(&partition.index, &[keys::SUPERSEDED], |key, value| {
        // The record outlives its block if an earlier release merged the block.
        match keys::parse_superseded_key(key).and_then(|id| loader.blocks.get(&id)) {
            Some(block) => restore_superseded(block, value),
            None => Ok(()),
        }
    });
    if let Err(error) = superseded {
        handle_index_error(rocks, corruption, day, error)?;
    }
    if let Err(error) = catalog.load() {
        handle_index_error(rocks, corruption, day, error)?;
    }
    Ok(PartitionView {
        day,
        blocks: Vec::from_iter(loader.blocks.into_values()).into(),
        catalog: Arc::new(catalog),
        chunk_bytes: loader.chunk_bytes,
        partition,
    })
}

fn restore_superseded(block: &StoredBlock, record: &[u8]) -> Result<(), StorageError> {
    let rows = keys::parse_superseded_value(record, block.summary.rows)?;
    block.superseded.add(DedupRevision::FIRST, rows.iter());
    block.superseded.mark_persisted(&rows);
    Ok(())
}

/// Records the partition's index as corrupt if `error` may be permanent. Any other error is returned.
fn handle_index_error(
    rocks: &RocksStore,
    corruption: &CorruptionTracker,
    day: Date,
    error: StorageError,
) -> Result<(), StorageError> {
    if !error.is_damage() {
        return Err(error);
    }
    tracing::error!(
        error = %error,
        %day,
        "cannot read the whole index of a partition; serving the blocks that were found"
    );
    corruption.add(CorruptPart::index(day, &error), None);
    rocks.stop_compactions(day);
    Ok(())
}

/// Collects the blocks of a partition as they are found.
struct BlockLoader<'a> {
    chunks: &'a Arc<ChunkStore>,
    corruption: &'a CorruptionTracker,
    day: Date,
    blocks: BTreeMap<BlockId, Arc<StoredBlock>>,
    chunk_bytes: BTreeMap<BlockId, u32>,
}

impl<'a> BlockLoader<'a> {
    fn new(chunks: &'a Arc<ChunkStore>, corruption: &'a CorruptionTracker, day: Date) -> Self {
        Self {
            chunks,
            corruption,
            day,
            blocks: BTreeMap::new(),
            chunk_bytes: BTreeMap::new(),
        }
    }

    fn add(&mut self, id: BlockId, mut record: SummaryRecord) {
        if let Some((_, previous)) = self.blocks.last_key_value() {
            record.summary.share_tenants(&previous.summary);
        }
        self.chunk_bytes.insert(id, record.chunk_bytes);
        let block = StoredBlock::from_summary(id, self.day, record.summary, self.chunks.clone());
        self.blocks.insert(id, Arc::new(block));
    }

    /// Adds the blocks from their headers, and repairs their summary records.
    fn load_headers(
        &mut self,
        rocks: &RocksStore,
        partition: &Partition,
        summaries: &mut SummaryRecovery<'_>,
    ) -> Result<(), StorageError> {
        let mut records = BTreeMap::new();
        let scanned = rocks.scan(&partition.index, &[keys::HEADER], |key, value| {
            let id = keys::parse_header_key(key).ok_or_else(|| StorageError::corrupt("header", "key"))?;
            // A corrupt block gets an empty record. If its corruption is ever forgotten, its header is read again.
            let mut encoded = Vec::new();
            if let Some(record) = self.summarize(id, value)? {
                encoded = record.to_bytes()?;
                self.add(id, record);
            }
            records.insert(id, encoded);
            Ok(())
        });
        if let Err(error) = scanned {
            handle_index_error(rocks, self.corruption, self.day, error)?;
            // Other blocks may be missing now than when the loss was accepted.
            self.corruption.revoke_accepted_index(self.day);
            summaries.mark_incomplete();
            return self.discover_from_chunks(rocks, partition);
        }
        summaries
            .repair(partition, records)
            .or_else(|error| handle_index_error(rocks, self.corruption, self.day, error))
    }

    /// Decodes a header record. Returns `None` if the block is known or found to be corrupt.
    fn summarize(&self, id: BlockId, record: &[u8]) -> Result<Option<SummaryRecord>, StorageError> {
        if self.corruption.contains_block(self.day, id) {
            return Ok(None);
        }
        let decoded =
            keys::parse_header_value(record).and_then(|(bytes, header)| Ok((bytes, BlockHeader::from_bytes(header)?)));
        match decoded {
            Ok((chunk_bytes, header)) => Ok(Some(SummaryRecord::new(&header, chunk_bytes))),
            Err(e @ StorageError::NewerFormat { .. }) => Err(e),
            Err(e) => {
                self.quarantine(id, &e);
                Ok(None)
            }
        }
    }

    fn quarantine(&self, id: BlockId, error: &StorageError) {
        tracing::error!(
            error = %error,
            day = %self.day,
            block = id.0,
            "a block header cannot be read; the block is not served"
        );
        let part = CorruptPart {
            block: Some(id.0),
            ..CorruptPart::index(self.day, error)
        };
        self.corruption.add(part, None);
    }

    /// Finds blocks through their chunks. This is the fallback when the header records cannot be scanned.
    fn discover_from_chunks(&mut self, rocks: &RocksStore, partition: &Partition) -> Result<(), StorageError> {
        let index = rocks.family(&partition.index)?;
        // The whole partition already counts as incomplete, so it does not matter if this stops early.
        for id in blocks_with_chunks(rocks, self.day).map_while(Result::ok) {
            match rocks.db().get_cf(&index, keys::header(id)?) {
                Ok(Some(header)) => {
                    if let Some(record) = self.summarize(id, &header)? {
                        self.add(id, record);
                    }
                }
                Ok(None) => {}
                Err(error) => self.quarantine(id, &StorageError::from(error)),
            }
        }
        Ok(())
    }
}
