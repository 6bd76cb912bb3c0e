//! Stores those spans of another replica that are missing locally.

use super::export::{encode_write, rows_per_write};
use super::identity::{SpanIdentityVisitor, record_hash};
use super::scan::StepScanner;
use crate::leaf::Leaf;
use crate::store::{StepFilter, background};
use common_cluster::{PullItem, Slot, SlotDigest};
use common_model::ids::RequestId;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::collections::{BTreeMap, HashSet};
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// The rows that a store has in one step.
#[derive(Debug, Default)]
pub struct KnownSpans {
    /// For comparison with those of [`common_cluster::DigestKind::Step`].
    pub digests: BTreeMap<Slot, SlotDigest>,
    /// As many as fit in memory. They only save work: the store deduplicates a span that is written again.
    pub hashes: HashSet<u64>,
}

impl Leaf<'_> {
    pub(crate) async fn known_spans(self, step: StepFilter) -> Result<KnownSpans, StorageError> {
        let scanner = StepScanner::readable(self, &step);
        let memory = &self.0.replication_memory;
        let max_hashes = memory.max_values::<u64>();
        let collect = move || {
            let mut known = KnownSpans::default();
            for source in scanner.sources(&step) {
                scanner.visit(&step, source, |span, identity| {
                    let hash = record_hash(span, identity);
                    let slot = Slot::for_trace(span.trace, step.extent.slots);
                    known.digests.entry(slot).or_default().insert(hash);
                    if known.hashes.len() < max_hashes {
                        known.hashes.insert(hash);
                    }
                })?;
            }
            Ok(known)
        };
        memory.run(collect).await
    }

    pub(crate) async fn store_missing(
        self,
        item: PullItem,
        step: StepFilter,
        known: &KnownSpans,
    ) -> Result<u64, WriteError> {
        let _allowance = self.0.replication_memory.acquire_local().await?;
        let slots = step.extent.slots;
        let batches = match item {
            PullItem::Write(write) => vec![self.0.decode_write(&write)?],
            PullItem::Block(packed) => background::run(move || step.unpack(&packed)?.to_batches()).await?,
            PullItem::Step(_) | PullItem::End => Vec::new(),
        };
        let mut spans = 0;
        for batch in &batches {
            spans += self
                .store_rows(batch, &unknown_rows(batch, &known.hashes), slots)
                .await?;
        }
        Ok(spans)
    }

    /// Writes rows of another replica, except erased ones. Returns the number of `rows`.
    pub(super) async fn store_rows(self, batch: &SpanBatch, rows: &[usize], slots: u16) -> Result<u64, WriteError> {
        for rows in rows.chunks(rows_per_write(batch)) {
            let mut write = encode_write(batch, rows, slots)?;
            // With the id of an earlier repair, spans that were lost again would count as stored.
            let id = RequestId(xxh3_128_with_seed(&write.payload, UnixNanos::now().0));
            write.parts.iter_mut().for_each(|part| part.id = id);
            loop {
                match self.0.write_repaired(write.clone(), slots).await {
                    // Client writes take priority.
                    Err(WriteError::Overloaded { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                    outcome => break outcome?,
                }
            }
        }
        Ok(rows.len() as u64)
    }
}

/// Returns the rows of a batch whose hashes are not `known`.
pub(super) fn unknown_rows(batch: &SpanBatch, known: &HashSet<u64>) -> Vec<usize> {
    let mut hashes = Vec::with_capacity(batch.rows.len());
    let mut identities = SpanIdentityVisitor::new(|span, identity| hashes.push(record_hash(span, identity)));
    (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
    let rows = hashes.iter().enumerate();
    rows.filter(|(_, hash)| !known.contains(hash))
        .map(|(row, _)| row)
        .collect()
}
