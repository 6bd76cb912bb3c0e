//! Size-limited memory caches for the data that queries have read from the bucket.

use super::erased::BlockMasks;
use crate::format::{NameCatalog, ObjectEntry, ObjectPiece, RunDescriptor, RunManifest};
use crate::local_index::LocalRunIndex;
use bytes::Bytes;
use common_cluster::{Slot, SlotSet};
use common_model::date::Date;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vtstorage_format::block::{BlockHeader, BlockId, BlockLocation, PageCache};
use vtstorage_format::cache::SizeLimitedCache;

/// Cold blocks get their ids when their manifest is read. The ids are far above those of any local store, and are never
/// reused.
static NEXT_BLOCK_ID: AtomicU64 = AtomicU64::new(1 << 63);

/// Returns the first of `count` consecutive ids.
pub(super) fn allocate_block_ids(count: usize) -> BlockId {
    BlockId(NEXT_BLOCK_ID.fetch_add(count as u64, Ordering::Relaxed))
}

/// A run whose manifest has been read.
pub(super) struct OpenRun {
    /// Name of the manifest.
    pub(super) name: String,
    pub(super) slots: SlotSet,
    pub(super) objects: Vec<Arc<OpenObject>>,
}

impl OpenRun {
    /// Returns the entry of the run's object with this name.
    pub(super) fn entry(&self, name: &str) -> Option<&ObjectEntry> {
        let mut entries = self.objects.iter().map(|object| &object.entry);
        entries.find(|entry| entry.name == name)
    }
}

pub(super) struct OpenObject {
    pub(super) day: Date,
    pub(super) entry: ObjectEntry,
    /// No span of the object ends later.
    pub(super) max_end: u64,
    /// Id of the object's first block. The other blocks have consecutive ids. It also identifies the object in cache
    /// keys.
    pub(super) first_block_id: BlockId,
    /// Position of the object in its run.
    number: usize,
    /// Identifies the run also after a restart.
    run_key: u64,
    local_index: LocalRunIndex,
    slots: Arc<RunSlots>,
}

struct RunSlots {
    set: SlotSet,
    /// The first and the last slot in `set`.
    bounds: (Slot, Slot),
    /// Total number of slots in the cluster.
    count: u16,
}

impl OpenObject {
    /// Returns those of `traces` that are in the object's slots. Each is a trace hash and its position in the caller's
    /// list. They must be sorted by hash, which is also slot order.
    pub(super) fn traces_in_slots<'a>(&'a self, traces: &'a [(u64, usize)]) -> impl Iterator<Item = (u64, usize)> + 'a {
        let slots = &*self.slots;
        let slot = move |hash: u64| Slot::for_hash(hash, self.slots.count);
        let first = traces.partition_point(|(hash, _)| slot(*hash) < slots.bounds.0);
        let from_first = traces.get(first..).unwrap_or_default().iter().copied();
        let within_bounds = from_first.take_while(move |(hash, _)| slot(*hash) <= slots.bounds.1);
        within_bounds.filter(move |(hash, _)| slots.set.contains(slot(*hash)))
    }

    /// Reads a piece of the object's index from the local copy, if there is one. Does blocking I/O.
    pub(super) fn read_local_piece(&self, piece: ObjectPiece) -> Option<Bytes> {
        self.local_index.piece(self.number, &self.entry, piece)
    }

    /// Like [`Self::read_local_piece`], for unverified bytes at an offset within the index.
    pub(super) fn read_local_range(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        self.local_index.read(self.number, offset, length)
    }

    /// Returns the location of one of the object's blocks.
    pub(super) fn location(&self, block: BlockId) -> BlockLocation {
        BlockLocation::Cold {
            run: self.run_key,
            object: self.number as u32,
            block: (block.0 - self.first_block_id.0) as u32,
        }
    }

    pub(super) fn cache_key(&self, piece: ObjectPiece) -> BucketCacheKey {
        BucketCacheKey::Piece(self.first_block_id, piece.offset, piece.bytes)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum BucketCacheKey {
    /// Object, offset and length of a piece.
    Piece(BlockId, u64, u64),
    /// Block, and index in its stream list.
    Stream(BlockId, usize),
}

pub(super) struct BucketCaches {
    /// Keyed by manifest name.
    pub(super) runs: SizeLimitedCache<String, Arc<OpenRun>>,
    /// Downloaded data: streams of blocks, and whole indexes.
    pub(super) downloads: SizeLimitedCache<BucketCacheKey, Bytes>,
    /// Pieces of indexes.
    pub(super) pieces: SizeLimitedCache<BucketCacheKey, Bytes>,
    pub(super) headers: SizeLimitedCache<BlockId, Arc<BlockHeader>>,
    /// A tenant's names in a set of objects, keyed by a hash of the tenant and the objects.
    pub(super) names: SizeLimitedCache<u128, Arc<NameCatalog>>,
    /// Keyed by the object and a hash of the erasures. Usually empty, so it has no share of the total size.
    pub(super) masks: SizeLimitedCache<(BlockId, u128), BlockMasks>,
    pub(super) pages: PageCache,
    /// Manifest names of all runs of which the caches may hold data.
    seen: Mutex<HashSet<String>>,
}

impl BucketCaches {
    pub(super) fn new(bytes: u64) -> Self {
        let percent = |share: u64| bytes / 100 * share;
        Self {
            runs: SizeLimitedCache::new(percent(12), 64 << 10),
            downloads: SizeLimitedCache::new(percent(33), 256 << 10),
            pieces: SizeLimitedCache::new(percent(7), 8 << 10),
            headers: SizeLimitedCache::new(percent(5), 32 << 10),
            names: SizeLimitedCache::new(percent(3), 1 << 20),
            masks: SizeLimitedCache::new(percent(5), 1 << 20),
            pages: PageCache::new(percent(40)),
            seen: Mutex::default(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        let read = self.runs.bytes() + self.downloads.bytes() + self.pieces.bytes();
        read + self.headers.bytes() + self.names.bytes() + self.masks.bytes() + self.pages.bytes()
    }

    pub(super) fn may_hold_other_runs(&self, runs: &[RunDescriptor]) -> bool {
        let names: HashSet<&str> = runs.iter().map(|run| run.manifest.as_str()).collect();
        self.seen.lock().iter().any(|name| !names.contains(name.as_str()))
    }

    /// Assigns ids to the blocks of a manifest, and caches the run.
    pub(super) fn insert_run(&self, name: String, manifest: RunManifest, local_index: &LocalRunIndex) -> Arc<OpenRun> {
        let bytes = manifest.objects.iter().map(memory_size).sum();
        let day = manifest.day;
        let slots = manifest.slots;
        let run_slots = Arc::new(RunSlots {
            bounds: slots
                .iter()
                .next()
                .zip(slots.iter().last())
                .unwrap_or((Slot(0), Slot(0))),
            set: slots.clone(),
            count: manifest.slot_count,
        });
        let open = |(number, entry): (usize, ObjectEntry)| {
            Arc::new(OpenObject {
                day,
                first_block_id: allocate_block_ids(entry.blocks.len().max(1)),
                max_end: entry
                    .blocks
                    .iter()
                    .map(|block| block.max_start.saturating_add(block.max_duration))
                    .max()
                    .unwrap_or(0),
                entry,
                number,
                local_index: local_index.clone(),
                run_key: BlockLocation::run_key(&name),
                slots: run_slots.clone(),
            })
        };
        let objects = manifest.objects.into_iter().enumerate().map(open).collect();
        let run = Arc::new(OpenRun {
            name: name.clone(),
            slots,
            objects,
        });
        self.seen.lock().insert(name.clone());
        self.runs.insert(name, run.clone(), bytes);
        run
    }
}

fn memory_size(object: &ObjectEntry) -> usize {
    let tenants = object.blocks.iter().map(|block| size_of_val(&block.tenants[..]));
    size_of::<OpenObject>() + size_of_val(&object.blocks[..]) + size_of_val(&object.traces[..]) + tenants.sum::<usize>()
}
