//! Deletes editions that nobody will see again, and writes down what the store has to remember of them. A block is of one edition, so
//! it goes whole. What is left to do is read off the blocks: a stop at any step is harmless.

use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::editions::Editions;
use crate::engine::store::setup::failpoint::Failpoint;
use common::cluster::Keeping;
use common::date::Date;
use rocksdb::WriteBatch;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

impl StoreInner {
    pub(crate) fn recall_editions(&self) -> Result<(), StorageError> {
        let own: Option<Keeping> = self.read_json(keys::KEEPING)?;
        self.editions.set_own(own.map(Arc::new));
        let for_good = self.read_json(keys::THINNED_FOR_GOOD)?;
        self.editions.set_thinned_for_good(for_good.unwrap_or_default());
        Ok(())
    }

    fn read_json<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StorageError> {
        let stored = self.rocks.db().get_cf(&self.rocks.family(families::META)?, key)?;
        let read = stored.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        read.map_err(|e| StorageError::corrupt("record of downsampled partitions", e.to_string()))
    }

    fn write_json(&self, key: &[u8], value: &impl Serialize) -> Result<(), StorageError> {
        let bytes = serde_json::to_vec(value).map_err(|e| StorageError::Directory(e.to_string()))?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.rocks.family(families::META)?, key, bytes);
        self.rocks.write_synced(batch)
    }

    /// Changes the record of a store that is alone, if `change` says that it has. The inner error is its own.
    pub(crate) fn change_own_keeping(
        &self,
        change: impl FnOnce(&mut Keeping) -> Result<bool, String>,
    ) -> Result<Result<(), String>, StorageError> {
        let _writing = self.editions.writing.lock();
        let mut own = Keeping::clone(&self.editions.own().unwrap_or_default());
        match change(&mut own) {
            Ok(true) => self.write_json(keys::KEEPING, &own)?,
            unchanged => return Ok(unchanged.map(drop)),
        }
        // Writes look at the closed days while they hold the doors: so none that has seen the former ones is still on its way.
        let _doors = self.erasures.doors.write();
        self.editions.set_own(Some(own.into()));
        Ok(Ok(()))
    }

    pub(crate) fn forget_own_keeping(&self) -> Result<(), StorageError> {
        let _writing = self.editions.writing.lock();
        let mut batch = WriteBatch::default();
        batch.delete_cf(&self.rocks.family(families::META)?, keys::KEEPING);
        self.rocks.write_synced(batch)?;
        self.editions.set_own(None);
        Ok(())
    }

    /// Whether any row may be out of somebody's sight. That the state knows of no thinned day is not enough: it may have forgotten one.
    pub(crate) fn has_editions(&self, editions: &Editions) -> bool {
        editions.first_untouched_day() > 0 || self.rocks.directory().may_have_editions()
    }

    /// The blocks that are surplus by the editions as they are known now. Days that have left the bin go as a whole.
    pub(crate) fn surplus_blocks(&self) -> Vec<Arc<StoredBlock>> {
        let editions = self.editions.get();
        if !self.has_editions(&editions) {
            return Vec::new();
        }
        let partitions = self.heads.partitions();
        let kept = partitions.range(self.retention_floor.gone_before()..);
        let surplus = kept.flat_map(|(day, view)| {
            let of_day = editions.of_day(*day);
            view.blocks.iter().filter(move |block| of_day.is_surplus(block.epoch()))
        });
        surplus.cloned().collect()
    }

    /// Deletes those of some blocks that are surplus. The editions must be known as of a moment after the blocks were there.
    pub(crate) fn delete_surplus(&self, blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
        // Files are compacted once, after all blocks, and not each time that the thread of `expiry` looks.
        let _alone = self.expiry.pass.lock();
        let (mut days, mut spans) = (BTreeSet::new(), 0);
        let is_surplus = |block: &Arc<StoredBlock>| self.editions.get().of_day(block.day).is_surplus(block.epoch());
        for block in blocks.into_iter().filter(is_surplus) {
            if !block.epoch().is_thinned() {
                self.note_thinned_for_good(block.day)?;
            }
            days.insert(block.day);
            spans += self.delete_block(block)?;
            self.hit(Failpoint::EditionBlockDeleted)?;
        }
        for day in days {
            let view = self.heads.partitions().get(&day).cloned();
            let tenants = view.map(|view| view.catalogue.tenants()).unwrap_or_default();
            (tenants.into_iter()).try_for_each(|tenant| self.forget_unused_names(day, tenant))?;
            tracing::info!(day = %Date(day), "deleted the inactive copy (full or downsampled) of a partition");
        }
        self.counters.surplus_rows.add(spans);
        Ok(())
    }

    /// Deletes what an earlier attempt has left of a thinned edition, which is in no head.
    pub(crate) fn delete_thinned(&self, day: u32) -> Result<(), StorageError> {
        if self.editions.get().thinned_for_good.contains(&day) {
            let why =
                "this node has deleted the full copy of the partition, but the cluster state has no record of that";
            return Err(StorageError::corrupt("record of downsampled partitions", why));
        }
        let _alone = self.expiry.pass.lock();
        // One by one: a merge may bring up another one.
        let next = || {
            let view = self.heads.partitions().get(&day).cloned()?;
            view.blocks.iter().find(|block| block.epoch().is_thinned()).cloned()
        };
        while let Some(block) = next() {
            self.delete_block(block)?;
        }
        Ok(())
    }

    fn note_thinned_for_good(&self, day: u32) -> Result<(), StorageError> {
        let _writing = self.editions.writing.lock();
        let mut days = self.editions.get().thinned_for_good.clone();
        if !days.insert(day) {
            return Ok(());
        }
        let partitions = self.heads.partitions();
        days.retain(|day| partitions.contains_key(day));
        self.write_json(keys::THINNED_FOR_GOOD, &days)?;
        self.editions.set_thinned_for_good(days);
        self.hit(Failpoint::EditionFinal)
    }

    /// Unless a merge has replaced it meanwhile. Gives the number of rows that are gone.
    fn delete_block(&self, block: Arc<StoredBlock>) -> Result<u64, StorageError> {
        self.ensure_open()?;
        let begun = Instant::now();
        // First: after a stop nobody would know any more that files of this day hold what was deleted.
        self.rocks.note_unreclaimed(block.day, true)?;
        let spans = self.drop_block(block)?;
        self.rest_for_queries(begun);
        Ok(spans)
    }
}
