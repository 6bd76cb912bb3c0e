//! Verifies runs by reading them back from the bucket, bypassing all caches and local copies. This must succeed before
//! any node evicts a partition from its disk.

use super::BucketStore;
use super::client::BucketClient;
use super::error::BucketError;
use super::format::{ObjectEntry, PackedBlock, RunDescriptor, RunManifest, decode_object, trace_key};
use super::write::BucketWorker;
use common_cluster::{Slot, SlotDigest};
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_engine::leaf::DigestBuilder;
use vtstorage_format::batch::SpanBatch;

impl BucketStore {
    /// Computes the digest of each non-empty slot of a run, in the same way as a local store: it covers the tenants
    /// that `keeps_tenant` accepts, and omits traces that have tombstones. Decodes the whole run, and checks that each
    /// trace is in the index.
    ///
    /// # Errors
    /// Fails if any part of the run is unreadable or corrupt.
    pub async fn digest(
        &self,
        run: &RunDescriptor,
        tombstones: Arc<TombstoneSet>,
        keeps_tenant: impl Fn(TenantId) -> bool + Send + 'static,
    ) -> Result<BTreeMap<Slot, SlotDigest>, BucketError> {
        let manifest = self.client.get_manifest(run).await?;
        self.run_job(move |worker| {
            let mut digests = DigestBuilder::new(manifest.slot_count);
            for object in &manifest.objects {
                worker.read_back(manifest.day, object, |batch| {
                    if keeps_tenant(batch.tenant) {
                        digests.add(batch, &tombstones);
                    }
                })?;
            }
            Ok(digests.finish())
        })
        .await
    }
}

impl BucketClient {
    pub(super) async fn get_manifest(&self, run: &RunDescriptor) -> Result<RunManifest, BucketError> {
        self.get_checked(&run.manifest, 0, |bytes| RunManifest::decode(run, &bytes))
            .await
    }
}

impl BucketWorker {
    /// Downloads an object, verifies its checksums and returns its blocks.
    pub(super) fn read_object(&self, entry: &ObjectEntry) -> Result<Vec<PackedBlock>, BucketError> {
        // Like `get_checked`, but the decoding counts as work of this job, and not as waiting.
        let download = || self.wait(self.client.get(&entry.name, entry.bytes()));
        match decode_object(entry, &download()?) {
            Err(BucketError::Corrupt { .. }) => decode_object(entry, &download()?),
            decoded => decoded,
        }
    }

    /// Downloads an object and calls `visit` with each batch of its rows.
    pub(super) fn read_back(
        &self,
        day: Date,
        entry: &ObjectEntry,
        mut visit: impl FnMut(&SpanBatch),
    ) -> Result<(), BucketError> {
        for block in self.read_object(entry)? {
            self.checkpoint()?;
            let is_indexed = |hash: u64| block.trace_keys().binary_search(&trace_key(hash)).is_ok();
            for batch in block.open(day)?.to_batches()? {
                if !batch.rows.iter().all(|row| is_indexed(row.hash)) {
                    return Err(BucketError::corrupt(&entry.name, "a trace is missing from its index"));
                }
                visit(&batch);
            }
        }
        Ok(())
    }
}
