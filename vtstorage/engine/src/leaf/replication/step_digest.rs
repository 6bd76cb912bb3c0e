//! Divides a transfer into steps, and computes their digests. A step is a range of start times. Unlike a set of slots,
//! that can be made as small as needed, and few blocks overlap it.
//!
//! These digests decide which spans need not be copied. So, unlike those in `digest`, they distinguish epochs and
//! weights, and they include every span that survives the erasures, even if its trace is listed.

use super::digest::{HashesBySlot, into_digests};
use super::identity::{SpanIdentityVisitor, start_in_identity};
use crate::leaf::Leaf;
use crate::store::{BlockFinder, RowEdits, StepFilter, StoreView, background};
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

/// Bounds the memory for the hashes of a step.
const MAX_STEP_SPANS: u64 = 2 << 20;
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
        let view = self.view_for_step(&remaining)?;
        let mut scan = StepScan::new(self, remaining.clone());
        background::run(move || {
            let blocks = remaining.blocks(&view);
            let mut partitions = blocks.chunk_by(|a, b| a.day == b.day);
            let first_partition = partitions.next().unwrap_or_default();
            if let (Some(block), Some(_)) = (first_partition.first(), partitions.next()) {
                scan.step.starts.end = block.day.end();
            }
            let span_bytes = bytes_per_span(first_partition);
            scan.max_spans = (max_bytes / span_bytes).clamp(1, MAX_STEP_SPANS) as usize;
            scan.visit_view(&view)?;
            let bytes = scan.spans.len() as u64 * span_bytes;
            Ok(TransferStep {
                end: scan.step.starts.end,
                bytes,
                later_bytes: estimate_bytes(&view, &remaining, &blocks).saturating_sub(bytes),
                digests: scan.into_digests(),
            })
        })
        .await
    }

    pub(crate) async fn step_digest(self, step: StepFilter) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        let view = self.view_for_step(&step)?;
        let mut scan = StepScan::new(self, step);
        background::run(move || {
            scan.visit_view(&view)?;
            Ok(scan.into_digests())
        })
        .await
    }

    /// Returns a view of the partitions of a step, unless some of its spans may be missing.
    pub(super) fn view_for_step(self, step: &StepFilter) -> Result<StoreView, StorageError> {
        let (view, is_incomplete) = self.0.checked_stored_view(step.starts, Some(&step.extent));
        if is_incomplete {
            return Err(StorageError::corrupt("store", "some data cannot be read"));
        }
        let mut in_range = view.blocks_in_range(step.starts);
        in_range.heads = view.heads;
        Ok(in_range)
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
    start: u64,
    trace_hash: u64,
    identity_hash: u64,
}

impl HashedSpan {
    fn new(epoch: Epoch, weight: u32, trace: TraceId, identity: &[u8]) -> Self {
        Self {
            start: start_in_identity(identity),
            trace_hash: TraceId::hash(&trace),
            identity_hash: xxh3_64_with_seed(identity, (u64::from(weight) << 32) | u64::from(epoch.0)),
        }
    }
}

/// Collects the spans of a step. If there are more than `max_spans`, it moves the end of the step to an earlier time.
struct StepScan {
    step: StepFilter,
    max_spans: usize,
    spans: Vec<HashedSpan>,
    tombstones: Arc<TombstoneSet>,
    finder: BlockFinder,
}

impl StepScan {
    fn new(leaf: Leaf<'_>, step: StepFilter) -> Self {
        Self {
            step,
            max_spans: usize::MAX,
            spans: Vec::new(),
            tombstones: leaf.0.tombstones(),
            finder: leaf.0.block_finder(),
        }
    }

    fn visit_view(&mut self, view: &StoreView) -> Result<(), StorageError> {
        for head in view.batches() {
            let rows = self.step.current_head_rows(view, head);
            if !rows.is_empty() {
                self.visit_batch(&head.batch, &rows)?;
            }
        }
        let mut blocks = self.step.blocks(view);
        // In this order the step is full early, and the remaining blocks are beyond its end.
        blocks.sort_by_key(|block| block.summary.max_start);
        let mut shorten_above = self.max_spans;
        for block in blocks {
            if self.step.may_match(block) {
                let visited = self.visit_block(view, block);
                visited.inspect_err(|error| self.finder.report_unreadable(block, error))?;
            }
            if self.spans.len() > shorten_above {
                self.shorten();
                shorten_above = self.spans.len() + self.spans.len() / 4;
            }
        }
        self.shorten();
        Ok(())
    }

    fn visit_block(&mut self, view: &StoreView, block: &StoredBlock) -> Result<(), StorageError> {
        let open = block.open()?;
        let mut reader = open.rows(CachePolicy::NoFill);
        for (tenant, rows) in self.step.current_block_rows(view, block, &mut reader)? {
            let mut spans = Vec::new();
            let mut identities = SpanIdentityVisitor::new(None, |trace, identity: &[u8], _| {
                spans.push(HashedSpan::new(block.epoch(), 1, trace, identity));
            });
            identities.visit_rows(&mut reader, (tenant, block.epoch()), &rows)?;
            // Only the whole span shows its weight, and whether an erasure removes it.
            let mut to_decode = RowSet::empty(rows.row_count());
            for (row, span) in rows.iter().zip(spans) {
                if block.epoch().is_downsampled() || self.tombstones.may_contain(span.trace_hash) {
                    to_decode.insert(row);
                } else {
                    self.spans.push(span);
                }
            }
            if !to_decode.is_empty() {
                let batch = reader.read_rows(&to_decode.ranges())?;
                self.visit_batch(&batch, &RowSet::from_range(to_decode.count(), 0..to_decode.count()))?;
            }
        }
        Ok(())
    }

    fn visit_batch(&mut self, batch: &SpanBatch, rows: &RowSet) -> Result<(), StorageError> {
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
            let mut identities = SpanIdentityVisitor::new(None, |trace, identity: &[u8], _| {
                self.spans.push(HashedSpan::new(batch.epoch, weight, trace, identity));
            });
            identities.visit_row(batch, row as usize);
        }
        Ok(())
    }

    /// Keeps the earliest `max_spans` spans, and those that start at the same time as the last of them.
    fn shorten(&mut self) {
        if self.spans.len() > self.max_spans {
            let (_, last, _) = self
                .spans
                .select_nth_unstable_by_key(self.max_spans - 1, |span| span.start);
            let end = last.start;
            self.spans.retain(|span| span.start <= end);
            self.step.starts.end = UnixNanos(end);
        }
    }

    fn into_digests(self) -> BTreeMap<Slot, SlotDigest> {
        let mut hashes = HashesBySlot::new();
        for span in self.spans {
            let slot = Slot::for_hash(span.trace_hash, self.step.extent.slots);
            hashes.entry(slot).or_default().push(span.identity_hash);
        }
        into_digests(hashes).collect()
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
            let mut scan = StepScan::new(Leaf(&engine), step);
            scan.visit_batch(&batch, &RowSet::from_range(SPAN_COUNT, 0..SPAN_COUNT))
                .unwrap();
            assert_eq!(scan.spans.len(), spans.len());
            let digests = scan.into_digests().into_iter();
            let digests: Vec<_> = digests
                .map(|(slot, digest)| (slot.0, digest.spans, digest.sum))
                .collect();
            common_testing::golden::assert_text_matches("digests.txt", name, &format!("{digests:?}"));
        }
    }
}
