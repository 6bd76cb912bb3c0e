//! Divides a transfer into steps, and computes their digests. A step is a range of start times. Unlike a set of slots,
//! that can be made as small as needed, and few blocks overlap it.
//!
//! These digests decide which spans need not be copied. So, unlike those in `digest`, they distinguish epochs and
//! weights, and they include every span that survives the erasures, even if its trace is listed.

use super::digest::{HashesBySlot, into_digests};
use super::identity::SpanIdentityVisitor;
use super::scan::{ScanSource, StepScanner};
use crate::leaf::Leaf;
use crate::store::{RowEdits, StepFilter, StoreView};
use common_cluster::{Extent, Slot, SlotDigest, TransferStep};
use common_model::erasure::TombstoneSet;
use common_model::ids::{Epoch, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rows::RowSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The assumed size of a span if there is no block to measure.
const TYPICAL_SPAN_BYTES: u64 = 40;
/// Number of blocks from which the share of a transfer's slots is estimated.
const SAMPLE_BLOCKS: usize = 32;

impl Leaf<'_> {
    /// Returns the step that begins at `from`: about `max_bytes` of the earliest spans, within one partition.
    pub(crate) async fn plan_step(
        self,
        extent: Extent,
        from: UnixNanos,
        max_bytes: u64,
    ) -> Result<TransferStep, StorageError> {
        let starts = TimeRange::new(from, UnixNanos::MAX);
        let remaining = StepFilter { extent, starts };
        let scan = StepScan::new(self, &remaining)?;
        let memory = &self.0.replication_memory;
        let max_spans = memory.max_values::<(u64, HashedSpan)>() as u64;
        memory
            .run(move || {
                let view = &scan.scanner.view;
                let blocks = remaining.blocks(view);
                let mut partitions = blocks.chunk_by(|a, b| a.day == b.day);
                let first_partition = partitions.next().unwrap_or_default();
                let mut step = remaining.clone();
                if let (Some(block), Some(_)) = (first_partition.first(), partitions.next()) {
                    step.starts.end = block.day.end();
                }
                let span_bytes = bytes_per_span(first_partition);
                let digests = scan.digests(&mut step, (max_bytes / span_bytes).clamp(1, max_spans) as usize)?;
                let bytes = digests.values().map(|digest| digest.spans).sum::<u64>() * span_bytes;
                Ok(TransferStep {
                    end: step.starts.end,
                    bytes,
                    later_bytes: estimate_bytes(view, &remaining, &blocks).saturating_sub(bytes),
                    digests,
                })
            })
            .await
    }

    pub(crate) async fn step_digest(self, mut step: StepFilter) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let scan = StepScan::new(self, &step)?;
        self.0
            .replication_memory
            .run(move || scan.digests(&mut step, usize::MAX))
            .await
    }
}

fn bytes_per_span(blocks: &[&Arc<StoredBlock>]) -> u64 {
    let bytes: u64 = blocks.iter().map(|block| block.summary.bytes).sum();
    let rows: u64 = blocks.iter().map(|block| u64::from(block.summary.rows)).sum();
    bytes.checked_div(rows).unwrap_or(TYPICAL_SPAN_BYTES).max(1)
}

/// Estimates the size of the matching rows of `blocks` from a sample. It serves only to report progress, so it skips
/// unreadable blocks.
fn estimate_bytes(view: &StoreView, filter: &StepFilter, blocks: &[&Arc<StoredBlock>]) -> u64 {
    let count_matching = |block: &StoredBlock| -> Result<u32, StorageError> {
        let open = block.open()?;
        let by_tenant = filter.current_block_rows(view, block, &mut open.rows(CachePolicy::NoFill))?;
        Ok(by_tenant.iter().map(|(_, rows)| rows.count()).sum())
    };
    let mut matching = 0_u64;
    let mut sampled = 0_u64;
    for block in blocks.iter().step_by(blocks.len() / SAMPLE_BLOCKS + 1) {
        if let Ok(rows) = count_matching(block) {
            matching += u64::from(rows);
            sampled += u64::from(block.summary.rows);
        }
    }
    let bytes: u64 = blocks.iter().map(|block| block.summary.bytes).sum();
    (bytes as f64 * matching as f64 / sampled.max(1) as f64) as u64
}

struct HashedSpan {
    trace_hash: u64,
    identity_hash: u64,
}

impl HashedSpan {
    fn new(epoch: Epoch, weight: u32, trace: TraceId, identity: &[u8]) -> Self {
        Self {
            trace_hash: TraceId::hash(&trace),
            identity_hash: xxh3_64_with_seed(identity, (u64::from(weight) << 32) | u64::from(epoch.0)),
        }
    }
}

fn digests_by_slot(spans: Vec<(u64, HashedSpan)>, slots: u16) -> BTreeMap<Slot, SlotDigest> {
    let mut hashes = HashesBySlot::new();
    for (_, span) in spans {
        let slot = Slot::for_hash(span.trace_hash, slots);
        hashes.entry(slot).or_default().push(span.identity_hash);
    }
    into_digests(hashes).collect()
}

/// Hashes the spans of a step.
struct StepScan {
    scanner: StepScanner,
    tombstones: Arc<TombstoneSet>,
}

impl StepScan {
    fn new(leaf: Leaf<'_>, step: &StepFilter) -> Result<Self, StorageError> {
        Ok(Self {
            scanner: StepScanner::complete(leaf, step)?,
            tombstones: leaf.0.tombstones(),
        })
    }

    /// If the step has more than `max_spans`, moves its end to an earlier time.
    fn digests(&self, step: &mut StepFilter, max_spans: usize) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let spans = self
            .scanner
            .collect_earliest(step, max_spans, |step, source, spans| match source {
                ScanSource::Head(head) => {
                    self.hash_batch(&head.batch, &step.current_head_rows(&self.scanner.view, head), spans)
                }
                ScanSource::Block(block) => self.hash_block(step, block, spans),
            })?;
        Ok(digests_by_slot(spans, step.extent.slots))
    }

    fn hash_block(
        &self,
        step: &StepFilter,
        block: &StoredBlock,
        out: &mut Vec<(u64, HashedSpan)>,
    ) -> Result<(), StorageError> {
        self.scanner.read_block(step, block, |reader, tenant, rows| {
            let mut spans = Vec::new();
            let mut identities = SpanIdentityVisitor::new(|span, identity| {
                spans.push((span.start, HashedSpan::new(block.epoch(), 1, span.trace, identity)));
            });
            identities.visit_rows(reader, (tenant, block.epoch()), rows)?;

            // Only the whole span shows its weight, and whether an erasure removes it.
            let mut to_decode = RowSet::empty(rows.row_count());
            for (row, (start, span)) in rows.iter().zip(spans) {
                if block.epoch().is_downsampled() || self.tombstones.may_contain(span.trace_hash) {
                    to_decode.insert(row);
                } else {
                    out.push((start, span));
                }
            }
            if !to_decode.is_empty() {
                let batch = reader.read_rows(&to_decode.ranges())?;
                self.hash_batch(
                    &batch,
                    &RowSet::from_range(to_decode.count(), 0..to_decode.count()),
                    out,
                )?;
            }
            Ok(())
        })
    }

    fn hash_batch(
        &self,
        batch: &SpanBatch,
        rows: &RowSet,
        out: &mut Vec<(u64, HashedSpan)>,
    ) -> Result<(), StorageError> {
        let mut erased = RowSet::empty(rows.row_count());
        for (row, replacement) in RowEdits::from_tombstones(batch, &self.tombstones)?.rows {
            if replacement.is_none() {
                erased.insert(row as u32);
            }
        }
        let mut reader = SpanReader::new(batch);
        for row in rows.iter().filter(|row| !erased.contains(*row)) {
            // A partition that is downsampled again may keep the same spans with other weights.
            let weight = if batch.epoch.is_downsampled() {
                reader.span(row as usize)?.weight()
            } else {
                1
            };
            let mut identities = SpanIdentityVisitor::new(|span, identity| {
                out.push((span.start, HashedSpan::new(batch.epoch, weight, span.trace, identity)));
            });
            identities.visit_row(batch, row as usize);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::{TODAY, open, trace_id};
    use common_model::ids::{SpanId, TenantId};
    use common_model::otlp::encode::protobuf;
    use common_model::span::Span;
    use vtstorage_format::batch::DecodeLimits;

    const SPAN_COUNT: u32 = 8;

    fn weighted_span(number: u32) -> Span {
        let start = TODAY.start().0 + u64::from(number);
        let mut span = Span {
            trace_id: trace_id(u64::from(number)),
            span_id: SpanId([1; 8]),
            name: "checkout".into(),
            start: UnixNanos(start),
            end: UnixNanos(start + 5),
            ..Span::default()
        };
        span.set_weight(number + 1);
        span
    }

    /// Nodes of different releases compare these digests in each step of a transfer.
    #[tokio::test]
    async fn step_digests_match_golden_file() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let spans: Vec<Span> = (0..SPAN_COUNT).map(weighted_span).collect();
        for (name, epoch) in [("step", Epoch(3)), ("downsampled step", Epoch(3).downsampled())] {
            let batch =
                SpanBatch::decode(TenantId(7), epoch, protobuf(&spans), DecodeLimits { max_columns: 6 }).unwrap();
            let step = StepFilter {
                extent: Extent::all(4),
                starts: TimeRange::ALL,
            };
            let scan = StepScan::new(Leaf(&engine), &step).unwrap();
            let mut hashed = Vec::new();
            scan.hash_batch(&batch, &RowSet::from_range(SPAN_COUNT, 0..SPAN_COUNT), &mut hashed)
                .unwrap();
            assert_eq!(hashed.len(), spans.len());
            let digests = digests_by_slot(hashed, step.extent.slots).into_iter();
            let digests: Vec<_> = digests
                .map(|(slot, digest)| (slot.0, digest.spans, digest.sum))
                .collect();
            common_testing::golden::assert_text_matches("digests.txt", name, &format!("{digests:?}"));
        }
    }
}
