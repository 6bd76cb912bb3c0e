//! Rewrites a run without erased data or without some tenants. Unaffected objects stay in place, and the new manifest
//! refers to them. In the other objects, only the affected blocks are re-encoded.

use super::error::BucketError;
use super::format::{ObjectEntry, RunDescriptor, page_entries, trace_key};
use super::paths::WriterIdentity;
use super::write::{BucketWorker, RunUploader};
use super::{BucketStore, COLD_EPOCH};
use common_model::date::Date;
use common_model::erasure::{ErasureList, TombstoneSet};
use common_model::ids::TenantId;
use common_model::otlp::encode::protobuf;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::identity_hashes;
use vtstorage_engine::store::RowEdits;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};
use vtstorage_format::block::{Block, BlockOptions, EncodedBlock, encode_excluding};
use vtstorage_format::rows::RowSet;

/// Number of modified spans that are decoded in one batch.
pub(crate) const SPANS_PER_BATCH: usize = 4_096;

/// The data to remove from a run.
#[derive(Clone, Debug, Default)]
pub struct RemovalSpec {
    pub lists: Vec<Arc<ErasureList>>,
    /// Tenants whose spans are all removed.
    pub tenants: Vec<TenantId>,
    /// Identity hashes of individual spans, sorted.
    pub spans: Vec<u64>,
}

impl BucketStore {
    /// Writes a new run without the data in `removal`, and reads back what it wrote. Returns `None` if the run has no
    /// such data. The old run remains until [`Self::commit_partition`] deletes it.
    ///
    /// # Errors
    /// Fails if the run cannot be read, or the new one cannot be written.
    pub async fn rewrite(
        &self,
        run: &RunDescriptor,
        removal: &RemovalSpec,
        writer: &WriterIdentity,
    ) -> Result<Option<RunDescriptor>, BucketError> {
        let manifest = self.client.get_manifest(run).await?;
        let removal = removal.clone();
        let writer = writer.clone();
        let job = move |worker: &BucketWorker| {
            let filter = RemovalFilter::new(removal, manifest.day);
            let mut upload = RunUploader::new(worker, writer, manifest.day);
            for entry in &manifest.objects {
                filter.filter_object(worker, entry, &mut upload)?;
            }
            let is_changed = upload.objects != manifest.objects;
            let finish = || upload.finish(manifest.slot_count, manifest.slots);
            is_changed.then(finish).transpose()
        };
        let new: Option<RunDescriptor> = self.run_job(job).await?;
        if let Some(new) = &new {
            // Read the manifest back. The new objects were verified as they were written.
            self.client.get_manifest(new).await?;
        }
        Ok(new)
    }
}

impl BucketWorker {
    /// Reads an object's trace index: pairs of a trace key and the number of a block that contains the trace.
    pub(super) fn read_trace_index(&self, entry: &ObjectEntry) -> Result<Vec<(u64, usize)>, BucketError> {
        let index = self.wait(self.client.get_piece(&entry.name, entry.index))?;
        let mut entries = Vec::new();
        for (_, page) in &entry.traces {
            entries.extend(page_entries(&page.extract(&entry.name, &index, entry.index.offset)?));
        }
        Ok(entries)
    }

    /// Returns the numbers of an object's blocks that contain a trace with one of the sorted `keys`.
    pub(super) fn blocks_with_traces(&self, entry: &ObjectEntry, keys: &[u64]) -> Result<BTreeSet<usize>, BucketError> {
        let entries = self.read_trace_index(entry)?.into_iter();
        let listed = entries.filter(|(key, _)| keys.binary_search(key).is_ok());
        Ok(listed.map(|(_, block)| block).collect())
    }
}

/// A [`RemovalSpec`] prepared for lookups.
struct RemovalFilter {
    day: Date,
    tombstones: TombstoneSet,
    /// Trace index keys of the traces in the erasure lists, sorted.
    keys: Vec<u64>,
    tenants: Vec<TenantId>,
    spans: Vec<u64>,
}

impl RemovalFilter {
    fn new(removal: RemovalSpec, day: Date) -> Self {
        let traces = removal.lists.iter().flat_map(|list| list.traces());
        let mut keys: Vec<u64> = traces.map(|trace| trace_key(trace.hash())).collect();
        keys.sort_unstable();
        Self {
            day,
            tombstones: TombstoneSet::from_lists(&removal.lists),
            keys,
            tenants: removal.tenants,
            spans: removal.spans,
        }
    }

    /// Adds an object to the new run: unchanged, or rewritten without the removed data.
    fn filter_object(
        &self,
        worker: &BucketWorker,
        entry: &ObjectEntry,
        upload: &mut RunUploader<'_>,
    ) -> Result<(), BucketError> {
        let candidates = self.candidates(worker, entry)?;
        let blocks = if candidates.is_empty() {
            Vec::new()
        } else {
            worker.read_object(entry)?
        };
        let mut changed = BTreeMap::new();
        for (number, block) in blocks
            .iter()
            .enumerate()
            .filter(|(index, _)| candidates.contains(index))
        {
            worker.checkpoint()?;
            changed.extend(
                self.filter_block(&block.open(self.day)?)?
                    .map(|replacements| (number, replacements)),
            );
        }
        if changed.is_empty() {
            upload.objects.push(entry.clone());
            return Ok(());
        }
        for (number, block) in blocks.into_iter().enumerate() {
            match changed.remove(&number) {
                Some(replacements) => replacements
                    .into_iter()
                    .try_for_each(|block| upload.current_object.add(block))?,
                None => upload.current_object.add_packed(block)?,
            }
        }
        let first_new = upload.objects.len();
        upload.flush_object()?;
        // Verify the new object, because the old one is about to be deleted and no disk has these spans any more.
        let mut written = upload.objects.iter().skip(first_new);
        written.try_for_each(|entry| worker.read_object(entry).map(drop))
    }

    /// Returns the numbers of the blocks that may contain data to remove.
    fn candidates(&self, worker: &BucketWorker, entry: &ObjectEntry) -> Result<BTreeSet<usize>, BucketError> {
        if !self.spans.is_empty() {
            return Ok((0..entry.blocks.len()).collect());
        }
        let blocks = entry.blocks.iter().enumerate();
        let tenant_blocks = blocks.filter(|(_, block)| self.tenants.iter().any(|tenant| block.has_tenant(*tenant)));
        let mut candidates: BTreeSet<usize> = tenant_blocks.map(|(number, _)| number).collect();
        if !self.keys.is_empty() {
            candidates.extend(worker.blocks_with_traces(entry, &self.keys)?);
        }
        Ok(candidates)
    }

    /// Returns the blocks that replace `block`, or `None` if it is unaffected.
    fn filter_block(&self, block: &Block) -> Result<Option<Vec<EncodedBlock>>, StorageError> {
        let mut batches = Vec::new();
        let mut excluded = Vec::new();
        let mut is_changed = false;
        for batch in block.to_batches()? {
            if self.tenants.contains(&batch.tenant) {
                is_changed = true;
                continue;
            }
            let affected = RowEdits::from_tombstones(&batch, &self.tombstones)?.rows;
            is_changed |= !affected.is_empty();
            let mut removed_rows = RowSet::empty(batch.rows.len() as u32);
            affected.iter().for_each(|(row, _)| removed_rows.insert(*row as u32));
            if !self.spans.is_empty() {
                let hashes = (0..).zip(identity_hashes(&batch));
                for (row, _) in hashes.filter(|(_, hash)| self.spans.binary_search(hash).is_ok()) {
                    removed_rows.insert(row);
                    is_changed = true;
                }
            }
            // A span that only loses an attribute is removed above, and added again here without it.
            let changed: Vec<_> = affected.iter().filter_map(|(_, span)| span.as_ref()).collect();
            for spans in changed.chunks(SPANS_PER_BATCH) {
                let otlp = protobuf(spans.iter().copied());
                batches.push(SpanBatch::decode(batch.tenant, COLD_EPOCH, otlp, DecodeLimits::default())?.into());
                excluded.push(None);
            }
            batches.push(Arc::new(batch));
            excluded.push(Some(removed_rows));
        }
        let encode = || encode_excluding(&batches, &excluded, &BlockOptions::default());
        is_changed.then(encode).transpose()
    }
}
