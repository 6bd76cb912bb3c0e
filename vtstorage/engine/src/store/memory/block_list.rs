//! The blocks of a partition, with statistics that spare queries a visit to each of them.

use common_model::ids::{Epoch, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use vtstorage_format::block::{BlockLocation, StoredBlock};

/// The memory of a block besides its [`StoredBlock`] and its tenants: the superseded rows, and its entries in the lists
/// of its partition and of the group filters.
const OVERHEAD_BYTES_PER_BLOCK: usize = 176;

static NEXT_VERSION: AtomicU64 = AtomicU64::new(0);

/// Blocks in ascending order of their ids.
#[derive(Clone, Debug, Default)]
pub struct BlockList {
    blocks: Vec<Arc<StoredBlock>>,
    /// Computed on first use after each change.
    stats: OnceLock<Arc<BlockListStats>>,
}

#[derive(Debug)]
pub(crate) struct BlockListStats {
    /// Lists with the same version have the same blocks.
    pub(crate) version: u64,
    /// Includes superseded rows.
    pub(crate) rows: u64,
    pub(crate) memory_bytes: usize,
    max_duration: u64,
    pub(crate) by_tenant: BTreeMap<TenantId, Vec<TenantBlocks>>,
    /// Indexes into the list, by descending latest start.
    newest_first: Vec<u32>,
}

/// The totals of a tenant's blocks in one epoch and, in object storage, one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TenantBlocks {
    pub(crate) epoch: Epoch,
    pub(crate) cold_run: Option<u64>,
    pub(crate) blocks: usize,
    pub(crate) rows: u64,
    /// The bytes of each block, in proportion to the tenant's rows.
    pub(crate) bytes: f64,
    /// The starts of all spans in these blocks, also those of other tenants.
    pub(crate) starts: TimeRange,
}

impl BlockList {
    pub(crate) fn insert(&mut self, block: Arc<StoredBlock>) {
        let index = self.blocks.partition_point(|known| known.id < block.id);
        self.blocks.insert(index, block);
        self.stats.take();
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&Arc<StoredBlock>) -> bool) {
        self.blocks.retain(keep);
        self.stats.take();
    }

    pub(crate) fn stats(&self) -> &BlockListStats {
        self.stats.get_or_init(|| BlockListStats::new(&self.blocks).into())
    }

    pub(crate) fn of_tenant(&self, tenant: TenantId) -> &[TenantBlocks] {
        self.stats().by_tenant.get(&tenant).map_or(&[], Vec::as_slice)
    }

    /// Like [`Self::newest_first`], for the blocks whose spans all start before `time`, and may last until then.
    pub(crate) fn lasting_until(&self, tenant: TenantId, time: UnixNanos) -> impl Iterator<Item = &Arc<StoredBlock>> {
        let first_start = UnixNanos(time.0.saturating_sub(self.stats().max_duration));
        self.newest_first(tenant, TimeRange::new(first_start, time))
            .filter(move |block| {
                let gap = time.0.saturating_sub(block.summary.max_start);
                (1..=block.summary.max_duration).contains(&gap)
            })
    }

    /// Returns the blocks with rows of `tenant` that overlap `range`, by descending latest start.
    pub(crate) fn newest_first(&self, tenant: TenantId, range: TimeRange) -> impl Iterator<Item = &Arc<StoredBlock>> {
        let indexes = match self.of_tenant(tenant) {
            [] => &[],
            _ => self.stats().newest_first.as_slice(),
        };
        indexes
            .iter()
            .filter_map(|index| self.blocks.get(*index as usize))
            .take_while(move |block| block.summary.max_start >= range.start.0)
            .filter(move |block| block.summary.min_start <= range.end.0 && block.summary.rows_of(tenant) > 0)
    }
}

impl BlockListStats {
    fn new(blocks: &[Arc<StoredBlock>]) -> Self {
        let mut newest_first: Vec<u32> = (0..blocks.len() as u32).collect();
        newest_first.sort_by_cached_key(|index| Reverse(blocks[*index as usize].summary.max_start));
        let mut stats = Self {
            version: NEXT_VERSION.fetch_add(1, Ordering::Relaxed),
            rows: 0,
            memory_bytes: 0,
            max_duration: 0,
            by_tenant: BTreeMap::new(),
            newest_first,
        };
        blocks.iter().for_each(|block| stats.add(block));
        stats
    }

    fn add(&mut self, block: &StoredBlock) {
        let summary = &block.summary;
        self.rows += u64::from(summary.rows);
        self.max_duration = self.max_duration.max(summary.max_duration);
        self.memory_bytes += size_of::<StoredBlock>()
            + OVERHEAD_BYTES_PER_BLOCK
            + size_of_val(&*summary.tenant_rows)
            + size_of_val(&*summary.tenants) / Arc::strong_count(&summary.tenants);
        let cold_run = match block.location {
            BlockLocation::Local(_) => None,
            BlockLocation::Cold { run, .. } => Some(run),
        };
        for (tenant, rows) in summary.tenants.iter().zip(&summary.tenant_rows) {
            let added = TenantBlocks {
                epoch: summary.epoch,
                cold_run,
                blocks: 1,
                rows: u64::from(*rows),
                bytes: summary.bytes as f64 * f64::from(*rows) / f64::from(summary.rows.max(1)),
                starts: summary.starts(),
            };
            let totals = self.by_tenant.entry(*tenant).or_default();
            let is_same = |total: &&mut TenantBlocks| (total.epoch, total.cold_run) == (added.epoch, cold_run);
            match totals.iter_mut().rfind(is_same) {
                Some(total) => total.add(added),
                None => totals.push(added),
            }
        }
    }
}

impl TenantBlocks {
    fn add(&mut self, other: Self) {
        self.blocks += other.blocks;
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.starts.start = self.starts.start.min(other.starts.start);
        self.starts.end = self.starts.end.max(other.starts.end);
    }
}

/// The blocks must be sorted by id.
impl From<Vec<Arc<StoredBlock>>> for BlockList {
    fn from(blocks: Vec<Arc<StoredBlock>>) -> Self {
        let stats = OnceLock::new();
        Self { blocks, stats }
    }
}

impl Deref for BlockList {
    type Target = [Arc<StoredBlock>];

    fn deref(&self) -> &Self::Target {
        &self.blocks
    }
}

impl<'l> IntoIterator for &'l BlockList {
    type Item = &'l Arc<StoredBlock>;
    type IntoIter = std::slice::Iter<'l, Arc<StoredBlock>>;

    fn into_iter(self) -> Self::IntoIter {
        self.blocks.iter()
    }
}
