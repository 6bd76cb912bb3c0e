//! Reads runs back from the bucket itself, past all caches and copies: the proof before anybody lets go of a day.

use super::Bucket;
use super::client::Client;
use super::error::BucketError;
use super::format::{Manifest, Object, ObjectEntry, Run, key_of};
use super::write::Work;
use crate::engine::batch::SpanBatch;
use crate::leaf::Digests;
use common::cluster::{Slot, SlotDigest};
use common::erasure::Doors;
use common::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Bucket {
    /// The digest of each slot of a run that has spans, as a store makes it: of the tenants that it `keeps`, and without the traces
    /// that the doors name. All of the run is decoded, and each trace is looked for in its index.
    ///
    /// # Errors
    /// When any of it cannot be read, or is not what was written.
    pub async fn digest(
        &self,
        run: &Run,
        doors: Arc<Doors>,
        keeps: impl Fn(TenantId) -> bool + Send + 'static,
    ) -> Result<BTreeMap<Slot, SlotDigest>, BucketError> {
        let manifest = self.client.manifest(run).await?;
        self.work(move |work| {
            let mut digests = Digests::new(manifest.slot_count);
            for object in &manifest.objects {
                work.read_back(manifest.day, object, |batch| {
                    if keeps(batch.tenant) {
                        digests.add(batch, &doors);
                    }
                })?;
            }
            Ok(digests.finish())
        })
        .await
    }
}

impl Client {
    pub(super) async fn manifest(&self, run: &Run) -> Result<Manifest, BucketError> {
        Manifest::of_run(run, &self.get(&run.manifest, 0).await?)
    }
}

impl Work {
    pub(super) fn object(&self, entry: &ObjectEntry) -> Result<Object, BucketError> {
        Object::read(entry, &self.wait(self.client.get(&entry.name, entry.bytes()))?)
    }

    /// Calls `each` with all rows of an object.
    pub(super) fn read_back(
        &self,
        day: u32,
        entry: &ObjectEntry,
        mut each: impl FnMut(&SpanBatch),
    ) -> Result<(), BucketError> {
        for block in self.object(entry)?.blocks {
            self.go_on()?;
            let is_indexed = |hash: u64| block.trace_keys().binary_search(&key_of(hash)).is_ok();
            for batch in block.open(day)?.to_batches()? {
                if !batch.rows.iter().all(|row| is_indexed(row.hash)) {
                    return Err(BucketError::damaged(&entry.name, "a trace is missing from its index"));
                }
                each(&batch);
            }
        }
        Ok(())
    }
}
