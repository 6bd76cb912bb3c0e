//! A run without what is erased, or without a tenant. Objects that have none of that stay, and the new manifest names them, too. Of
//! the others, only the blocks that have some are encoded anew.

use super::error::BucketError;
use super::format::{Object, ObjectEntry, Run, entries_of, key_of};
use super::paths::Writer;
use super::write::{Upload, Work};
use super::{Bucket, EPOCH};
use crate::engine::batch::{DecodeLimits, SpanBatch};
use crate::engine::block::{Block, BlockOptions, EncodedBlock, encode_without};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::Sifted;
use crate::leaf::identity_hashes;
use common::erasure::{Doors, ErasureList};
use common::ids::TenantId;
use common::otlp::encode::protobuf;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// So many spans that have changed are decoded together.
const AT_A_TIME: usize = 4_096;

/// What has to go.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    pub lists: Vec<Arc<ErasureList>>,
    /// With all their spans
    pub tenants: Vec<TenantId>,
    /// Identity hashes of single spans, ascending
    pub spans: Vec<u64>,
}

impl Bucket {
    /// Writes a run anew without something, and reads back what it wrote. `None` where the run has none of it. The old run is there
    /// until [`Self::settle`] deletes it.
    ///
    /// # Errors
    /// When the run cannot be read, or the bucket does not take the new one.
    pub async fn rewrite(&self, run: &Run, removal: &Removal, writer: &Writer) -> Result<Option<Run>, BucketError> {
        let manifest = self.client.manifest(run).await?;
        let (removal, writer) = (removal.clone(), writer.clone());
        let job = move |work: &Work| {
            let sieve = Sieve::new(removal, manifest.day);
            let mut upload = Upload::new(work, writer, manifest.day);
            for entry in &manifest.objects {
                sieve.object(work, entry, &mut upload)?;
            }
            let is_changed = upload.objects != manifest.objects;
            let finish = || upload.finish(manifest.slot_count, manifest.slots);
            is_changed.then(finish).transpose()
        };
        let new: Option<Run> = self.work(job).await?;
        if let Some(new) = &new {
            self.client.manifest(new).await?;
        }
        Ok(new)
    }
}

impl Work {
    /// The key of each trace of an object, with the number of a block that has it.
    pub(super) fn index(&self, entry: &ObjectEntry) -> Result<Vec<(u64, usize)>, BucketError> {
        let (index, mut entries) = (self.wait(self.client.piece(&entry.name, entry.index))?, Vec::new());
        for (_, page) in &entry.traces {
            entries.extend(entries_of(&page.cut(&entry.name, &index, entry.index.offset)?));
        }
        Ok(entries)
    }

    /// The numbers of an object's blocks that have a trace with one of these keys, which ascend.
    pub(super) fn blocks_with(&self, entry: &ObjectEntry, keys: &[u64]) -> Result<BTreeSet<usize>, BucketError> {
        let entries = self.index(entry)?.into_iter();
        let listed = entries.filter(|(key, _)| keys.binary_search(key).is_ok());
        Ok(listed.map(|(_, block)| block).collect())
    }
}

/// A [`Removal`] made ready.
struct Sieve {
    day: u32,
    doors: Doors,
    /// What indexes have of the listed traces, ascending
    keys: Vec<u64>,
    tenants: Vec<TenantId>,
    spans: Vec<u64>,
}

impl Sieve {
    fn new(removal: Removal, day: u32) -> Self {
        let traces = removal.lists.iter().flat_map(|list| list.traces());
        let mut keys: Vec<u64> = traces.map(|trace| key_of(trace.hash())).collect();
        keys.sort_unstable();
        Self {
            day,
            doors: Doors::of(&removal.lists),
            keys,
            tenants: removal.tenants,
            spans: removal.spans,
        }
    }

    /// Adds an object to the new run, or what is left of it.
    fn object(&self, work: &Work, entry: &ObjectEntry, upload: &mut Upload<'_>) -> Result<(), BucketError> {
        let suspects = self.suspects(work, entry)?;
        let Object { blocks } = match suspects.is_empty() {
            true => Object { blocks: Vec::new() },
            false => work.object(entry)?,
        };
        let mut changed = BTreeMap::new();
        for (number, block) in blocks.iter().enumerate().filter(|(at, _)| suspects.contains(at)) {
            work.go_on()?;
            changed.extend(self.rest_of(&block.open(self.day)?)?.map(|rest| (number, rest)));
        }
        if changed.is_empty() {
            upload.objects.push(entry.clone());
            return Ok(());
        }
        for (number, block) in blocks.into_iter().enumerate() {
            match changed.remove(&number) {
                Some(rest) => rest.into_iter().try_for_each(|block| upload.object.add(block))?,
                None => upload.object.add_packed(block)?,
            }
        }
        let before = upload.objects.len();
        upload.end_object()?;
        // The old one is about to be deleted, and no disk has these spans any more.
        let mut written = upload.objects.iter().skip(before);
        written.try_for_each(|entry| work.object(entry).map(drop))
    }

    /// The numbers of the blocks that may have something that has to go.
    fn suspects(&self, work: &Work, entry: &ObjectEntry) -> Result<BTreeSet<usize>, BucketError> {
        if !self.spans.is_empty() {
            return Ok((0..entry.blocks.len()).collect());
        }
        let blocks = entry.blocks.iter().enumerate();
        let of_tenants = blocks.filter(|(_, block)| self.tenants.iter().any(|tenant| block.has(*tenant)));
        let mut suspects: BTreeSet<usize> = of_tenants.map(|(number, _)| number).collect();
        if !self.keys.is_empty() {
            suspects.extend(work.blocks_with(entry, &self.keys)?);
        }
        Ok(suspects)
    }

    /// What takes the place of a block; `None` where it stays.
    fn rest_of(&self, block: &Block) -> Result<Option<Vec<EncodedBlock>>, StorageError> {
        let (mut batches, mut left_out, mut is_changed) = (Vec::new(), Vec::new(), false);
        for batch in block.to_batches()? {
            if self.tenants.contains(&batch.tenant) {
                is_changed = true;
                continue;
            }
            let sifted = Sifted::of(&batch, &self.doors)?.rows;
            is_changed |= !sifted.is_empty();
            let mut leaving = RowSet::empty(batch.rows.len() as u32);
            sifted.iter().for_each(|(row, _)| leaving.insert(*row as u32));
            if !self.spans.is_empty() {
                let hashes = (0..).zip(identity_hashes(&batch));
                for (row, _) in hashes.filter(|(_, hash)| self.spans.binary_search(hash).is_ok()) {
                    leaving.insert(row);
                    is_changed = true;
                }
            }
            let changed: Vec<_> = sifted.iter().filter_map(|(_, span)| span.as_ref()).collect();
            for spans in changed.chunks(AT_A_TIME) {
                let otlp = protobuf(spans.iter().copied());
                batches.push(SpanBatch::decode(batch.tenant, EPOCH, otlp, DecodeLimits::default())?.into());
                left_out.push(None);
            }
            batches.push(Arc::new(batch));
            left_out.push(Some(leaving));
        }
        let encode = || encode_without(&batches, &left_out, &BlockOptions::default());
        is_changed.then(encode).transpose()
    }
}
