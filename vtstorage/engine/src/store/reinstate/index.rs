//! Puts back the index of a partition. If it was unreadable at startup, then blocks, superseded rows and names are
//! missing from memory, and are loaded now.

use super::missing_partition;
use crate::store::disk::catalog::PartitionCatalog;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::disk::keys;
use crate::store::inner::StoreInner;
use crate::store::memory::view::PartitionView;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::DedupRevision;

impl StoreInner {
    pub(super) fn reinstate_index(&self, part: &CorruptPart) -> Result<(), StorageError> {
        let day = part.day;
        let view = self.blocks.partitions().get(&day).cloned();
        let view = view.ok_or_else(missing_partition)?;
        self.scrubber().verify_index(day)?;
        self.blocks.probe_index(&view)?;
        drop(view);

        let _commit = self.blocks.lock_commit();
        if !self.blocks.corruption().contains(part) {
            return Ok(());
        }
        let mut partitions = (*self.blocks.partitions()).clone();
        let view = Arc::make_mut(partitions.get_mut(&day).ok_or_else(missing_partition)?);
        let unlisted = self.unlisted_blocks(view, part)?;
        let max_names = self.context.config.storage_max_names_per_service;
        let catalog = PartitionCatalog::in_index(self.rocks.clone(), day, max_names);
        catalog.load()?;
        view.catalog = catalog.into();
        for block in &view.blocks {
            self.load_superseded(block)?;
        }
        // A new list has a new version, so results that were cached with the superseded rows are not used.
        view.blocks = view.blocks.to_vec().into();
        self.heads.install(partitions, None);
        self.blocks.corruption().reinstate(part, unlisted)
    }

    /// Returns a part for each block that has a header but is not in the view. The caller holds the commit lock.
    fn unlisted_blocks(&self, view: &PartitionView, index: &CorruptPart) -> Result<Vec<CorruptPart>, StorageError> {
        let mut parts = Vec::new();
        self.rocks.scan(&view.partition.index, &[keys::HEADER], |key, _| {
            let id = keys::parse_header_key(key).ok_or_else(|| StorageError::corrupt("header", "key"))?;
            if view.block(id).is_none() {
                parts.push(CorruptPart {
                    block: Some(id.0),
                    ..index.clone()
                });
            }
            Ok(())
        })?;
        Ok(parts)
    }

    /// Adds the superseded rows that the index has for a block to those in memory.
    pub(super) fn load_superseded(&self, block: &StoredBlock) -> Result<(), StorageError> {
        let Some(record) = self.read_from_index(block.day, &keys::superseded(block.id)?)? else {
            return Ok(());
        };
        let stored = keys::parse_superseded_value(&record, block.summary.rows)?;
        self.heads.with_inserts_paused(|| {
            let known = block.superseded.as_of(DedupRevision::LATEST, block.summary.rows);
            let is_new = |row: &u32| known.as_ref().is_none_or(|known| !known.contains(*row));
            block.superseded.add(DedupRevision::FIRST, stored.iter().filter(is_new));
        });
        Ok(())
    }
}
