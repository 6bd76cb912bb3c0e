//! Finding the blocks of a day, as far as they can be read.

use crate::engine::block::{BlockHeader, BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::Revision;
use crate::engine::store::control::damages::Damages;
use crate::engine::store::disk::catalogue::Catalogue;
use crate::engine::store::disk::chunks::ChunkStore;
use crate::engine::store::disk::damage_record::Damaged;
use crate::engine::store::disk::keys;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::memory::view::PartitionView;
use common::date::Date;
use rocksdb::ReadOptions;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Loads the blocks and the catalogue of a day.
pub(super) fn load_partition(
    rocks: &Rocks,
    chunks: &Arc<ChunkStore>,
    damages: &Damages,
    day: u32,
    catalogue: Catalogue,
) -> Result<PartitionView, StorageError> {
    let partition = Arc::new(Partition::new(day));
    let mut blocks = Blocks::new(chunks, damages, day);
    let scanned = rocks.scan(&partition.index, &[keys::HEADER], |key, value| {
        let id = keys::header_block(key).ok_or_else(|| StorageError::corrupt("header", "key"))?;
        blocks.add(id, value)
    });
    if let Err(why) = scanned {
        index_damage(rocks, damages, day, why)?;
        blocks.find(rocks, &partition)?;
    }
    let superseded = rocks.scan(&partition.index, &[keys::SUPERSEDED], |key, value| {
        // A record outlives its block if an earlier release has merged that.
        match keys::superseded_block(key).and_then(|id| blocks.blocks.get(&id)) {
            Some(block) => restore_superseded(block, value),
            None => Ok(()),
        }
    });
    if let Err(why) = superseded {
        index_damage(rocks, damages, day, why)?;
    }
    let named = rocks.scan(&partition.index, &[keys::NAME], |key, value| {
        match (keys::name_of(key), keys::seen_of(value)) {
            (Some((tenant, service, name)), Some(seen)) => catalogue.restore(tenant, service, name, seen),
            _ => tracing::error!(day = %Date(day), "skipping an unreadable catalogue entry"),
        }
        Ok(())
    });
    if let Err(why) = named {
        index_damage(rocks, damages, day, why)?;
    }
    Ok(PartitionView {
        day,
        blocks: blocks.blocks.into_values().collect(),
        catalogue: Arc::new(catalogue),
        chunk_bytes: blocks.chunk_bytes,
        partition,
    })
}

fn restore_superseded(block: &StoredBlock, record: &[u8]) -> Result<(), StorageError> {
    let rows = keys::superseded_of(record, block.summary.rows)?;
    block.superseded.add(Revision::FIRST, rows.iter());
    block.superseded.set_stored(&rows);
    Ok(())
}

/// Notes that the files of a day's index cannot be read, if that is it.
fn index_damage(rocks: &Rocks, damages: &Damages, day: u32, why: StorageError) -> Result<(), StorageError> {
    if !why.is_lasting_damage() {
        return Err(why);
    }
    tracing::error!(
        error = %why,
        day = %Date(day),
        "cannot read the whole index of a partition; serving the blocks that were found"
    );
    damages.add(Damaged::index(day, &why), None);
    rocks.stop_compactions(day);
    Ok(())
}

/// The blocks of a day, while they are found.
struct Blocks<'a> {
    chunks: &'a Arc<ChunkStore>,
    damages: &'a Damages,
    day: u32,
    blocks: BTreeMap<BlockId, Arc<StoredBlock>>,
    chunk_bytes: BTreeMap<BlockId, u32>,
}

impl<'a> Blocks<'a> {
    fn new(chunks: &'a Arc<ChunkStore>, damages: &'a Damages, day: u32) -> Self {
        Self {
            chunks,
            damages,
            day,
            blocks: BTreeMap::new(),
            chunk_bytes: BTreeMap::new(),
        }
    }

    /// Adds a block by its record, unless it is known as damaged, or is.
    fn add(&mut self, id: BlockId, record: &[u8]) -> Result<(), StorageError> {
        if self.damages.has(self.day, id) {
            return Ok(());
        }
        let read = keys::header_of(record).and_then(|(bytes, header)| Ok((bytes, BlockHeader::from_bytes(header)?)));
        match read {
            Ok((bytes, header)) => {
                self.chunk_bytes.insert(id, bytes);
                let block = StoredBlock::new(id, self.day, &header, self.chunks.clone());
                self.blocks.insert(id, Arc::new(block));
                self.chunks.keep_header(id, Arc::new(header));
                Ok(())
            }
            Err(e @ StorageError::NewerFormat { .. }) => Err(e),
            Err(e) => {
                self.put_aside(id, &e);
                Ok(())
            }
        }
    }

    fn put_aside(&self, id: BlockId, why: &StorageError) {
        tracing::error!(
            error = %why,
            day = %Date(self.day),
            block = id.0,
            "a block header cannot be read; the block is not served"
        );
        let part = Damaged {
            block: Some(id.0),
            ..Damaged::index(self.day, why)
        };
        self.damages.add(part, None);
    }

    /// Finds blocks by their chunks where their records cannot be read one after the other.
    fn find(&mut self, rocks: &Rocks, partition: &Partition) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.fill_cache(false);
        let chunks = rocks.family(&partition.chunks)?;
        let index = rocks.family(&partition.index)?;
        let mut entries = rocks.db().raw_iterator_cf_opt(&chunks, options);
        entries.seek_to_first();
        while let Some(id) = entries.key().and_then(keys::chunk_block) {
            match rocks.db().get_cf(&index, keys::header(id)?) {
                Ok(Some(record)) => self.add(id, &record)?,
                Ok(None) => {}
                Err(why) => self.put_aside(id, &StorageError::from(why)),
            }
            entries.seek(keys::chunks_of(id).1);
        }
        Ok(())
    }
}
