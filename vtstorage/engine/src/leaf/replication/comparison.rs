//! The digests with which two replicas compare their spans: see [`DigestKind`]. They are sums over rows, so the digests
//! of blocks add up to that of a partition however its rows are divided, and a duplicate changes the result.

use super::export::{ROWS_PER_READ, chunk_ranges};
use super::identity::record_hash;
use super::scan::{ScanSource, StepScanner};
use crate::leaf::Leaf;
use crate::store::{DigestGroup, DigestRecord, DigestRecords, StepFilter, StoreView};
use common_cluster::{DigestKind, Extent, Slot, SlotDigest, TransferStep};
use common_model::date::Date;
use common_model::otlp::encode::protobuf;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::StoredBlock;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

type Digests = BTreeMap<Slot, SlotDigest>;

impl Leaf<'_> {
    /// Returns the digests of the beginning of `step`, and where they end.
    pub(crate) async fn comparison_digests(
        self,
        kind: DigestKind,
        mut step: StepFilter,
    ) -> Result<TransferStep, StorageError> {
        let records = self.0.digest_records.clone();
        let mut records_guard = None;
        if kind == DigestKind::Partition {
            records_guard = Some(records.lock().await);
            if let Some(day) = first_day(&StepScanner::readable(self, &step), &step) {
                step.starts.end = day.end();
            }
        }
        let scanner = StepScanner::complete(self, &step)?;
        let memory = &self.0.replication_memory;
        let max_spans = memory.max_values::<(u64, (Slot, u64))>();
        let compute = move || {
            let _records_guard = records_guard;
            let digests = match kind {
                DigestKind::Partition => partition_digests(&scanner, &step, &records)?,
                DigestKind::Step => step_digests(&scanner, &mut step, max_spans)?,
                DigestKind::Contents => content_digests(&scanner, &step)?,
            };
            Ok(TransferStep {
                end: step.starts.end,
                digests,
                ..TransferStep::default()
            })
        };
        memory.run(compute).await
    }
}

/// Returns the first day that may have spans of the step.
fn first_day(scanner: &StepScanner, step: &StepFilter) -> Option<Date> {
    let days = scanner.sources(step).into_iter().map(|source| match source {
        ScanSource::Head(head) => UnixNanos(head.min_start).max(step.starts.start).day(),
        ScanSource::Block(block) => block.day,
    });
    days.min()
}

fn partition_digests(
    scanner: &StepScanner,
    step: &StepFilter,
    records: &DigestRecords,
) -> Result<Digests, StorageError> {
    let mut digests = Digests::new();
    let mut groups: BTreeMap<DigestGroup, Vec<&StoredBlock>> = BTreeMap::new();
    for source in scanner.sources(step) {
        match source {
            ScanSource::Head(_) => add_rows(scanner, step, source, &mut digests)?,
            ScanSource::Block(block) => groups.entry(DigestGroup::for_block(block)).or_default().push(block),
        }
    }
    // A record covers all slots, because each other replica asks for different ones.
    let all_rows = StepFilter {
        extent: Extent::all(step.extent.slots),
        starts: TimeRange::ALL,
    };
    for (group, blocks) in groups {
        let fingerprint = fingerprint(&scanner.view, &blocks, step.extent.slots);
        let record = match records.read(group).filter(|record| record.fingerprint == fingerprint) {
            Some(record) => record,
            None => {
                let mut digests = Digests::new();
                for block in blocks {
                    add_rows(scanner, &all_rows, ScanSource::Block(block), &mut digests)?;
                    metrics::counter!("vt_verification_read_spans_total").increment(block.summary.rows.into());
                }
                let record = DigestRecord { fingerprint, digests };
                records.write(group, &record)?;
                record
            }
        };
        let slots = step.extent.slots_at(group.epoch);
        for (slot, digest) in record.digests.into_iter().filter(|(slot, _)| slots.contains(*slot)) {
            digests.entry(slot).or_default().merge(digest);
        }
    }
    Ok(digests)
}

/// Identifies the rows of `blocks` that the view includes. Blocks are immutable, and their ids are not reused.
fn fingerprint(view: &StoreView, blocks: &[&StoredBlock], slots: u16) -> u64 {
    let mut hasher = Xxh3::with_seed(slots.into());
    for block in blocks {
        hasher.update(&block.id.0.to_be_bytes());
        for range in view
            .current_rows_of_block(block)
            .map(|rows| rows.complement().ranges())
            .iter()
            .flatten()
        {
            hasher.update(&range.start.to_be_bytes());
            hasher.update(&range.end.to_be_bytes());
        }
        for tenant in block.summary.tenants.iter() {
            hasher.update(&[view.retains(*tenant, block.day).into()]);
        }
    }
    hasher.digest()
}

fn add_rows(
    scanner: &StepScanner,
    step: &StepFilter,
    source: ScanSource<'_>,
    digests: &mut Digests,
) -> Result<(), StorageError> {
    scanner.visit(step, source, |span, identity| {
        let slot = Slot::for_trace(span.trace, step.extent.slots);
        digests.entry(slot).or_default().insert(record_hash(span, identity));
    })
}

fn step_digests(scanner: &StepScanner, step: &mut StepFilter, max_spans: usize) -> Result<Digests, StorageError> {
    let spans = scanner.collect_earliest(step, max_spans, |step, source, spans| {
        scanner.visit(step, source, |span, identity| {
            let slot = Slot::for_trace(span.trace, step.extent.slots);
            spans.push((span.start, (slot, record_hash(span, identity))));
        })
    })?;
    let mut digests = Digests::new();
    for (_, (slot, hash)) in spans {
        digests.entry(slot).or_default().insert(hash);
    }
    Ok(digests)
}

fn content_digests(scanner: &StepScanner, step: &StepFilter) -> Result<Digests, StorageError> {
    let slots = step.extent.slots;
    let mut digests = Digests::new();
    for source in scanner.sources(step) {
        match source {
            ScanSource::Head(head) => {
                let rows = step.current_head_rows(&scanner.view, head);
                add_contents(&head.batch, rows.iter().map(|row| row as usize), slots, &mut digests)?;
            }
            ScanSource::Block(block) => scanner.read_block(step, block, |reader, _, rows| {
                for ranges in chunk_ranges(&rows.ranges(), ROWS_PER_READ) {
                    let batch = reader.read_rows(&ranges)?;
                    add_contents(&batch, 0..batch.rows.len(), slots, &mut digests)?;
                }
                Ok(())
            })?,
        }
    }
    Ok(digests)
}

fn add_contents(
    batch: &SpanBatch,
    rows: impl Iterator<Item = usize>,
    slots: u16,
    digests: &mut Digests,
) -> Result<(), StorageError> {
    let mut reader = SpanReader::new(batch);
    for row in rows {
        let mut span = reader.span(row)?;
        // Their order can depend on the other spans of a block.
        span.attributes.sort_by(|a, b| a.key.cmp(&b.key));
        let slot = Slot::for_trace(span.trace_id, slots);
        digests
            .entry(slot)
            .or_default()
            .insert(xxh3_64_with_seed(&protobuf(&[span]), batch.tenant.0));
    }
    Ok(())
}
