//! Stores the digests of groups of blocks, so that verification reads only the groups that have changed. A record can be
//! computed again at any time, so a missing or unreadable one only costs time.

use super::blocks::BlockSet;
use super::control::context::StoreContext;
use super::disk::keys;
use super::disk::partition::Partition;
use super::disk_monitor::DiskMonitor;
use common_cluster::{Slot, SlotDigest};
use common_model::date::Date;
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

const RECORD_VERSION: u8 = 1;
/// A record per block would have about 8 kB, which is more than a block of late spans.
const BLOCK_IDS_PER_GROUP: u64 = 256;

/// The blocks of one partition and epoch with nearby ids. Ids ascend, so late spans do not change old groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct DigestGroup {
    day: Date,
    pub(crate) epoch: Epoch,
    number: u64,
}

impl DigestGroup {
    pub(crate) fn for_block(block: &StoredBlock) -> Self {
        Self {
            day: block.day,
            epoch: block.epoch(),
            number: block.id.0 / BLOCK_IDS_PER_GROUP,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DigestRecord {
    /// Identifies the rows that the digests were computed from.
    pub(crate) fingerprint: u64,
    pub(crate) digests: BTreeMap<Slot, SlotDigest>,
}

/// The records of a store. They are in the index of their partition, and are dropped with it.
#[derive(Debug)]
pub(crate) struct DigestRecords {
    context: Arc<StoreContext>,
    blocks: Arc<BlockSet>,
    disk: Arc<DiskMonitor>,
    compute_lock: Arc<Mutex<()>>,
}

impl DigestRecords {
    pub(crate) fn new(context: Arc<StoreContext>, blocks: Arc<BlockSet>, disk: Arc<DiskMonitor>) -> Self {
        Self {
            context,
            blocks,
            disk,
            compute_lock: Arc::default(),
        }
    }

    /// All other replicas ask for the same partition at about the same time. With this lock, only one of them reads it.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<()> {
        self.compute_lock.clone().lock_owned().await
    }

    pub(crate) fn read(&self, group: DigestGroup) -> Option<DigestRecord> {
        let rocks = &self.context.rocks;
        let index = rocks.family(&Partition::new(group.day).index).ok()?;
        let bytes = rocks
            .db()
            .get_pinned_cf(&index, keys::digests(group.epoch, group.number));
        postcard::from_bytes(bytes.ok()??.strip_prefix(&[RECORD_VERSION])?).ok()
    }

    /// Stores a record if that is safe. Fails once the store is closed, which ends a long computation.
    pub(crate) fn write(&self, group: DigestGroup, record: &DigestRecord) -> Result<(), StorageError> {
        self.context.ensure_open()?;
        // A write to the index of a corrupt partition could trigger a compaction of it.
        let may_compact_corrupt_files = self.blocks.corruption().is_compaction_blocked(group.day)
            && !self.context.rocks.are_compactions_stopped(group.day);
        if self.disk.is_read_only() || may_compact_corrupt_files {
            return Ok(());
        }
        let bytes = postcard::to_extend(record, vec![RECORD_VERSION]);
        let bytes = bytes.map_err(|error| StorageError::encode("digests", error))?;
        // Keeps the partition from being dropped.
        let _commit = self.blocks.lock_commit();
        let partitions = self.blocks.partitions();
        let Some(view) = partitions.get(&group.day) else {
            return Ok(());
        };
        let key = keys::digests(group.epoch, group.number);
        self.context.rocks.put(&view.partition.index, key, bytes)
    }
}
