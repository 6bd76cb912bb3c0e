//! Who fills the disk. A tenant takes its part of each block, and of each day's index by its traces. `files` names all the rest of the
//! data directory, `records` weighs blocks before anybody asks, and `cpu_records` keeps the time of queries. `dry_write` says what
//! spans would take.

mod cpu_records;
mod dry_write;
mod files;
mod records;

use crate::engine::block::{StoredBlock, Weight};
use crate::engine::error::StorageError;
use crate::engine::store::control::query_cpu::{CpuAccount, NamedValues};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::{PartitionView, View};
use crate::engine::store::policy::editions::Sight;
use common::contract::{Payer, QueryContext};
use common::ids::TenantId;
use common::query::usage::{DiskKey, DiskPart, Used};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use dry_write::DryWrite;
use std::collections::BTreeMap;
use std::sync::Arc;

/// More than a trace's entry in the index takes. Where the files have more for each, they still hold entries of spans that were
/// deleted or moved: those must not count towards the quotas of the tenants that are left.
const MOST_PER_TRACE: f64 = 32.0;

/// Bytes by tenant and day since 1970-01-01, UTC.
pub type StoredBytes = BTreeMap<(TenantId, u32), u64>;

/// Tells what is used of a store, for as long as it is held.
#[derive(Clone, Debug)]
pub struct Meter(pub(super) Arc<StoreInner>);

impl Meter {
    /// What the index of a day takes for each trace, in bytes.
    pub fn index_per_trace(&self, day: &PartitionView) -> f64 {
        self.0.index_per_trace(day)
    }

    /// Tells what spans would take, with the memory of a query.
    pub fn dry_write<'a>(&'a self, context: &'a QueryContext) -> DryWrite<'a> {
        DryWrite::new(&self.0, context)
    }

    /// Who pays for a query that begins now.
    pub fn payer(&self, tenant: TenantId, named: NamedValues) -> Box<dyn Payer> {
        self.0.query_cpu.payer((self.0.environment.now)(), tenant, named)
    }

    /// The nanoseconds of CPU time that queries have taken which began in a range of time.
    pub fn query_cpu(&self, range: TimeRange) -> Vec<(CpuAccount, u64)> {
        self.0.query_cpu.within(range)
    }

    /// All that is in the data directory. Blocks.
    pub fn disk(&self) -> Result<BTreeMap<DiskKey, Used>, StorageError> {
        let (store, view) = (&self.0, self.0.heads.view());
        let shown = store.retention_floor.shown();
        let mut all: BTreeMap<DiskKey, Used> = BTreeMap::new();
        let mut add = |part, tenant: TenantId, day: u32, used: Used| {
            let key = match part == DiskPart::Bin || day < shown.of(tenant) {
                true => DiskKey {
                    part: DiskPart::Bin,
                    owner: None,
                },
                false => DiskKey {
                    part,
                    owner: Some((tenant, day)),
                },
            };
            all.entry(key).or_default().add(used);
        };
        let of_bytes = |bytes: f64| Used {
            bytes: bytes.round() as u64,
            ..Used::default()
        };
        let editions = store.editions.get();
        let is_shown = |block: &StoredBlock| editions.has(Sight::Shown, block.day, block.epoch());
        for partition in view.partitions() {
            let (day, per_trace) = (partition.day, store.index_per_trace(partition));
            let blocks = || partition.blocks.iter();
            // An edition that nobody sees waits to come back or to be deleted, as days in the bin do.
            for (tenant, weight) in tenants_of(&view, blocks().filter(|block| !is_shown(block)))? {
                add(
                    DiskPart::Bin,
                    tenant,
                    day,
                    of_bytes(weight.bytes + weight.traces * per_trace),
                );
            }
            for (tenant, weight) in tenants_of(&view, blocks().filter(|block| is_shown(block)))? {
                let spans = weight.spans;
                add(
                    DiskPart::Spans,
                    tenant,
                    day,
                    Used {
                        spans,
                        ..of_bytes(weight.bytes)
                    },
                );
                add(DiskPart::Index, tenant, day, of_bytes(weight.traces * per_trace));
            }
        }
        for ((tenant, day), spans) in spans_in_log(&view) {
            add(
                DiskPart::Spans,
                tenant,
                day,
                Used {
                    spans,
                    spans_in_log: spans,
                    ..Used::default()
                },
            );
        }
        for (CpuAccount { time, tenant, .. }, cpu) in self.query_cpu(TimeRange::ALL) {
            let key = DiskKey {
                part: DiskPart::Spans,
                owner: Some((tenant, time.day())),
            };
            all.entry(key).or_default().cpu += cpu;
        }
        let of_blocks = all.values().map(|used| used.bytes).sum();
        for (part, bytes) in store.beside_blocks(&view, of_blocks) {
            all.entry(DiskKey { part, owner: None }).or_default().bytes += bytes;
        }
        Ok(all)
    }
}

impl StoreInner {
    /// What each tenant's blocks take with their index, on all days that are on the disk. Blocks.
    pub(crate) fn stored_bytes(&self) -> Result<StoredBytes, StorageError> {
        let (view, mut stored) = (self.view_for(Sight::Fullest), StoredBytes::new());
        for partition in view.partitions() {
            let per_trace = self.index_per_trace(partition).min(MOST_PER_TRACE);
            for (tenant, weight) in tenants_of(&view, partition.blocks.iter())? {
                let bytes = weight.bytes + weight.traces * per_trace;
                stored.insert((tenant, partition.day), bytes.round() as u64);
            }
        }
        Ok(stored)
    }

    /// As the files are now: the newest entries are only in the log.
    fn index_per_trace(&self, day: &PartitionView) -> f64 {
        // Both editions have entries, and the asker may see only one.
        let partitions = self.heads.partitions();
        let day = partitions.get(&day.day).map_or(day, |all| &**all);
        let traces: u64 = day.blocks.iter().map(|block| u64::from(block.summary.traces)).sum();
        let index = self.rocks.family_size(&day.partition.index);
        index.saturating_sub(bytes_in_headers(day)) as f64 / traces.max(1) as f64
    }
}

fn bytes_in_chunks(day: &PartitionView) -> u64 {
    day.chunk_bytes.values().copied().map(u64::from).sum()
}

/// Small columns stand in the headers, which lie among the index: they count as the columns that they are.
fn bytes_in_headers(day: &PartitionView) -> u64 {
    let all: u64 = day.blocks.iter().map(|block| block.summary.bytes).sum();
    all.saturating_sub(bytes_in_chunks(day))
}

/// What each tenant has in some blocks.
fn tenants_of<'b>(
    view: &View,
    blocks: impl Iterator<Item = &'b Arc<StoredBlock>>,
) -> Result<BTreeMap<TenantId, Weight>, StorageError> {
    let mut tenants: BTreeMap<TenantId, Weight> = BTreeMap::new();
    for block in blocks {
        give_way()?;
        for (tenant, weight) in block.summary.tenants.iter().zip(current_weights(view, block)?) {
            tenants.entry(*tenant).or_default().add(weight);
        }
    }
    Ok(tenants)
}

/// What each tenant of a block takes. Superseded rows have their bytes, and are no spans.
fn current_weights(view: &View, block: &StoredBlock) -> Result<Vec<Weight>, StorageError> {
    let mut weights = match block.tenant_weights() {
        // It is nobody's until it is put aside: one such block must not keep all others from being counted.
        Err(why) if why.is_damage() => return Ok(Vec::new()),
        weights => weights?.to_vec(),
    };
    if let Some(superseded) = block.superseded.at(view.revision, block.summary.rows) {
        let (mut rows, mut end) = (superseded.iter().peekable(), 0);
        for weight in &mut weights {
            end += weight.spans;
            while rows.next_if(|row| u64::from(*row) < end).is_some() {
                weight.spans -= 1;
            }
        }
    }
    Ok(weights)
}

/// The spans of the heads by tenant and day.
fn spans_in_log(view: &View) -> BTreeMap<(TenantId, u32), u64> {
    let mut spans = BTreeMap::new();
    for head in view.batches() {
        let (current, tenant) = (view.current_rows_of_head(head), head.batch.tenant);
        let (first, last) = (UnixNanos(head.min_start).day(), UnixNanos(head.max_start).day());
        if current.is_none() && first == last {
            *spans.entry((tenant, first)).or_default() += head.batch.rows.len() as u64;
            continue;
        }
        let rows = (0..).zip(&head.batch.rows);
        for (_, row) in rows.filter(|(number, _)| current.as_ref().is_none_or(|rows| rows.contains(*number))) {
            *spans.entry((tenant, UnixNanos(row.start).day())).or_default() += 1;
        }
    }
    spans
}
