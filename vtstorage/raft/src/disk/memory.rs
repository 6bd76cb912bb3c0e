//! An in-memory metadata store for tests and simulations. It can simulate disk failures, and crashes that lose unsynced
//! writes.

use super::{MetaBatch, MetaChange, MetaDisk, MetaFamily, MetaRecord};
use crate::identity;
use common_cluster::NodeId;
use common_macros::boxed_async;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::time::Duration;
use tokio::sync::watch;

type RecordMap = BTreeMap<(MetaFamily, Vec<u8>), Vec<u8>>;

#[derive(Debug, Default)]
struct MemoryDiskContents {
    durable: RecordMap,
    /// Batches that are written but not synced yet, in write order.
    pending: Vec<(u64, MetaBatch)>,
    /// Sequence number of the newest batch.
    written: u64,
    /// Sequence number of the newest durable batch.
    synced: u64,
    failing: bool,
}

/// An in-memory metadata store. It outlives the node that uses it: to restart the node, pass the same disk again.
#[derive(Debug, Default)]
pub struct MemoryDisk {
    contents: Mutex<MemoryDiskContents>,
    /// Duration of a sync.
    sync_delay: Duration,
    /// The column family whose writes do not complete.
    hanging: watch::Sender<Option<MetaFamily>>,
}

impl MemoryDisk {
    /// Creates a disk whose syncs take `delay`, so that a crash can occur between a write and its sync.
    pub fn with_delay(delay: Duration) -> Self {
        Self {
            sync_delay: delay,
            ..Self::default()
        }
    }

    /// Like `with_delay`, but the disk already contains the node id `node`.
    pub fn for_node(node: NodeId, delay: Duration) -> Self {
        let disk = Self::with_delay(delay);
        if let Ok((key, value)) = identity::initial_record(node) {
            disk.contents.lock().durable.insert((MetaFamily::Node, key), value);
        }
        disk
    }

    /// Simulates a power failure: unsynced writes are lost.
    pub fn crash(&self) {
        self.contents.lock().pending.clear();
    }

    /// Returns a new disk with the durable contents of this one, like a backup.
    pub fn copy(&self) -> Self {
        let contents = MemoryDiskContents {
            durable: self.contents.lock().durable.clone(),
            ..MemoryDiskContents::default()
        };
        Self {
            contents: Mutex::new(contents),
            ..Self::with_delay(self.sync_delay)
        }
    }

    /// Makes all further writes fail, or succeed again.
    pub fn set_failing(&self, failing: bool) {
        self.contents.lock().failing = failing;
    }

    /// Makes writes to `family` hang, or with `None`, lets them complete.
    pub fn set_hanging(&self, family: Option<MetaFamily>) {
        self.hanging.send_replace(family);
    }
}

impl MetaBatch {
    fn writes_to(&self, family: MetaFamily) -> bool {
        self.changes.iter().any(|change| match change {
            MetaChange::Put(changed, ..) | MetaChange::DeleteRange(changed, ..) => *changed == family,
        })
    }
}

impl MemoryDiskContents {
    fn check(&self) -> io::Result<()> {
        if self.failing {
            Err(io::Error::other("the disk was made to fail"))
        } else {
            Ok(())
        }
    }

    /// Makes all batches up to `last_batch` durable. Fails if that batch was lost in a crash.
    fn sync(&mut self, last_batch: u64) -> io::Result<()> {
        let count = self.pending.partition_point(|(number, _)| *number <= last_batch);
        for (number, batch) in self.pending.drain(..count) {
            for change in batch.changes {
                apply(&mut self.durable, change);
            }
            self.synced = number;
        }
        if last_batch <= self.synced {
            Ok(())
        } else {
            Err(io::Error::other("lost in a crash"))
        }
    }
}

fn apply(keys: &mut RecordMap, change: MetaChange) {
    match change {
        MetaChange::Put(family, key, value) => {
            keys.insert((family, key), value);
        }
        MetaChange::DeleteRange(family, from, to) => {
            let range = (Bound::Included((family, from)), Bound::Excluded((family, to)));
            let deleted_keys: Vec<_> = keys.range(range).map(|(key, _)| key.clone()).collect();
            for key in deleted_keys {
                keys.remove(&key);
            }
        }
    }
}

#[boxed_async]
impl MetaDisk for MemoryDisk {
    fn load(&self, family: MetaFamily) -> io::Result<Vec<MetaRecord>> {
        let contents = self.contents.lock();
        let records = contents
            .durable
            .iter()
            .filter(|((record_family, _), _)| *record_family == family);
        Ok(records.map(|((_, key), value)| (key.clone(), value.clone())).collect())
    }

    fn is_memory(&self) -> bool {
        true
    }

    async fn commit(&self, batch: MetaBatch) -> io::Result<()> {
        let mut hanging = self.hanging.subscribe();
        let proceeds = |family: &Option<MetaFamily>| family.is_none_or(|family| !batch.writes_to(family));
        hanging.wait_for(proceeds).await.map(drop).map_err(io::Error::other)?;
        let number = {
            let mut contents = self.contents.lock();
            contents.check()?;
            contents.written += 1;
            let number = contents.written;
            contents.pending.push((number, batch));
            number
        };
        if !self.sync_delay.is_zero() {
            tokio::time::sleep(self.sync_delay).await;
        }
        let mut contents = self.contents.lock();
        contents.check()?;
        contents.sync(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    fn put(key: u8) -> MetaBatch {
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::Log, [key], vec![key]);
        batch
    }

    #[tokio::test]
    async fn crash_loses_unsynced_writes() {
        let disk = MemoryDisk::with_delay(Duration::from_millis(5));
        disk.commit(put(1)).await.unwrap();
        assert!(disk.commit(put(2)).now_or_never().is_none());
        disk.crash();
        disk.commit(put(3)).await.unwrap();
        let keys: Vec<_> = disk
            .load(MetaFamily::Log)
            .unwrap()
            .into_iter()
            .map(|(key, _)| key)
            .collect();
        assert_eq!(keys, [[1], [3]]);
    }

    #[tokio::test]
    async fn failing_disk_returns_errors() {
        let disk = MemoryDisk::default();
        disk.set_failing(true);
        assert!(disk.commit(put(1)).await.is_err());
        disk.set_failing(false);
        disk.commit(put(1)).await.unwrap();
    }
}
