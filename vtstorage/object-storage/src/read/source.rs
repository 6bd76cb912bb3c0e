//! The bucket as one query sees it: the chunk source for its cold blocks, and the index of their traces.

use super::BucketReader;
use super::caches::OpenObject;
use super::columns::ColumnFetcher;
use super::erased::{BlockMask, BlockMasks, PendingErasures};
use super::objects::{BlockInObject, QueryObjects};
use super::prefetch::CandidateSet;
use super::requests::QueryDownloader;
use crate::format::{NameCatalog, ObjectPiece, candidate_blocks, copy_chunk};
use crate::throttle::ColdWorkGuard;
use bytes::Bytes;
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use common_model::ids::{TenantId, TraceId};
use common_model::time::TimeRange;
use common_plan::schedule::with_memory_scope;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::TraceIndex;
use vtstorage_engine::leaf::filter::TokenCondition;
use vtstorage_engine::store::StoreView;
use vtstorage_format::block::{BlockHeader, BlockId, CachePolicy, ChunkId, ChunkSource, PageCache, StoredBlock};
use xxhash_rust::xxh3::Xxh3;

/// Number of index lookups that cost as much as scanning one block. It is high, because a scan needs a request.
const LOOKUPS_PER_BLOCK_SCAN: usize = 4_096;

pub(super) struct ColdBlockSource {
    downloader: Arc<QueryDownloader>,
    objects: Arc<QueryObjects>,
    columns: ColumnFetcher,
    masks: OnceLock<BlockMasks>,
    _cold_work: Option<ColdWorkGuard>,
}

impl ColdBlockSource {
    pub(super) fn new(
        reader: &BucketReader,
        downloader: QueryDownloader,
        objects: QueryObjects,
        cold_work: Option<ColdWorkGuard>,
    ) -> Arc<Self> {
        let downloader = Arc::new(downloader);
        let objects = Arc::new(objects);
        Arc::new(Self {
            columns: ColumnFetcher::new(reader, downloader.clone(), objects.clone()),
            downloader,
            objects,
            masks: OnceLock::new(),
            _cold_work: cold_work,
        })
    }

    /// Returns the tenant's blocks that overlap `range`, or all of its blocks if `include_all` is true.
    pub(super) fn blocks(self: &Arc<Self>, range: TimeRange, include_all: bool) -> Vec<Arc<StoredBlock>> {
        let mut blocks = Vec::new();
        let mut in_range = Vec::new();
        let mut all = Vec::new();
        for block in self.objects.blocks() {
            let is_in_range = block.entry.overlaps(range);
            in_range.extend(is_in_range.then_some(block.rank));
            all.extend(include_all.then_some(block.rank));
            if is_in_range || include_all {
                blocks.push(self.stored_block(block));
                blocks.extend(self.replacements(block.id));
            }
        }
        blocks.sort_unstable_by_key(|block| block.id);
        self.columns.add_candidates(CandidateSet::InRange, in_range);
        self.columns.add_candidates(CandidateSet::All, all);
        blocks
    }

    fn stored_block(self: &Arc<Self>, block: BlockInObject<'_>) -> Arc<StoredBlock> {
        let day = block.object.day;
        let summary = block.entry.summary();
        let mut stored = StoredBlock::from_summary(block.id, day, summary, self.clone());
        if let Some(mask) = self.mask(block.id) {
            stored.superseded = Arc::clone(&mask.hidden_rows);
        }
        Arc::new(stored.with_location(block.object.location(block.id)))
    }

    fn mask(&self, block: BlockId) -> Option<&Arc<BlockMask>> {
        self.masks.get()?.get(&block)
    }

    /// Returns the blocks that must be read together with this one.
    fn replacements(&self, block: BlockId) -> Vec<Arc<StoredBlock>> {
        self.mask(block).map_or_else(Vec::new, |mask| mask.replacements.clone())
    }

    /// Hides the listed data in all blocks that this source returns from now on.
    pub(super) fn hide_erased(self: &Arc<Self>, erasures: &PendingErasures) -> Result<(), StorageError> {
        let mut hash = Xxh3::new();
        for id in erasures.keys() {
            hash.update(&id.0.to_le_bytes());
        }
        let erasures_hash = hash.digest128();
        let mut masks = BlockMasks::new();
        let mut uncached = Vec::new();
        for object in self.objects.iter() {
            match self
                .downloader
                .caches
                .masks
                .get(&(object.first_block_id, erasures_hash))
            {
                Some(cached) => masks.extend(cached),
                None => uncached.push(object),
            }
        }
        if !uncached.is_empty() {
            masks.extend(self.compute_masks(&uncached, erasures, erasures_hash)?);
        }
        self.masks.get_or_init(|| masks);
        Ok(())
    }

    /// Caches the masks of each object at once, so that a query that times out still makes progress for the next.
    fn compute_masks(
        self: &Arc<Self>,
        objects: &[&OpenObject],
        erasures: &PendingErasures,
        erasures_hash: u128,
    ) -> Result<BlockMasks, StorageError> {
        let tombstones = TombstoneSet::from_lists(erasures.values());
        let ids: Vec<TraceId> = erasures.values().flat_map(|list| list.traces()).collect();
        let mut traces: Vec<(u64, usize)> = ids.iter().map(TraceId::hash).zip(0..).collect();
        traces.sort_unstable();
        let mut all_masks = BlockMasks::new();
        let pieces_by_object = objects.iter().map(|&object| (object, pages_for(object, &traces)));
        self.downloader.for_each_index(pieces_by_object, |object, pages| {
            let mut traces_by_block: BTreeMap<usize, Vec<TraceId>> = BTreeMap::new();
            for (hash, index) in object.traces_in_slots(&traces) {
                for number in look_up(object, pages, hash) {
                    traces_by_block.entry(number).or_default().push(ids[index]);
                }
            }
            let mut masks = BlockMasks::new();
            for (number, listed) in traces_by_block {
                if let Some(block) = self.objects.block(object, number) {
                    let stored = self.stored_block(block);
                    let compute = || BlockMask::compute(&stored, self.objects.tenant, &listed, &tombstones);
                    masks.insert(block.id, Arc::new(with_memory_scope(compute)?));
                }
            }
            let bytes = masks.values().map(|mask| mask.memory_bytes()).sum();
            let key = (object.first_block_id, erasures_hash);
            self.downloader.caches.masks.insert(key, masks.clone(), bytes);
            all_masks.extend(masks);
            Ok(())
        })?;
        Ok(all_masks)
    }

    /// Returns the result of [`Self::names`] if it is cached.
    pub(super) fn cached_names(&self) -> Option<Arc<NameCatalog>> {
        self.downloader.caches.names.get(&self.names_cache_key())
    }

    /// Returns the tenant's services, operations and attribute keys in all objects.
    pub(super) fn names(&self) -> Result<Arc<NameCatalog>, StorageError> {
        let mut names = NameCatalog::default();
        let pieces_by_object = self.objects.iter().map(|object| (object, vec![object.entry.names]));
        self.downloader.for_each_index(pieces_by_object, |_, pieces| {
            for (_, bytes) in pieces {
                names.merge(NameCatalog::from_bytes(bytes)?, |tenant| tenant == self.objects.tenant);
            }
            Ok(())
        })?;
        let names = Arc::new(names);
        let cache = &self.downloader.caches.names;
        cache.insert(self.names_cache_key(), names.clone(), names.size());
        Ok(names)
    }

    fn names_cache_key(&self) -> u128 {
        let mut hash = Xxh3::with_seed(self.objects.tenant.0);
        for object in self.objects.iter() {
            hash.update(&object.first_block_id.0.to_le_bytes());
        }
        hash.digest128()
    }
}

impl ChunkSource for ColdBlockSource {
    fn chunk(&self, _day: Date, block: BlockId, chunk: ChunkId, _caching: CachePolicy) -> Result<Bytes, StorageError> {
        let stream = self.columns.stream(self.objects.find(block)?, chunk.stream)?;
        copy_chunk(&stream.unwrap_or_default(), block, chunk)
    }

    fn header(&self, _day: Date, id: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        let cache = &self.downloader.caches.headers;
        if let Some(header) = cache.get(&id) {
            return Ok(header);
        }
        let block = self.objects.find(id)?;
        let bytes = self.downloader.index_piece(block.object, block.entry.header)?;
        let header = Arc::new(BlockHeader::from_bytes(&bytes)?);
        cache.insert(id, header.clone(), header.memory_bytes());
        Ok(header)
    }

    fn page_cache(&self) -> Option<&PageCache> {
        Some(&self.downloader.caches.pages)
    }
}

/// Returns the pages of an object's trace index that may contain some of `traces`, sorted by offset.
pub(super) fn pages_for(object: &OpenObject, traces: &[(u64, usize)]) -> Vec<ObjectPiece> {
    let in_slots = object.traces_in_slots(traces);
    let mut pages: Vec<ObjectPiece> = in_slots
        .flat_map(|(hash, _)| object.entry.pages_for_trace(hash))
        .collect();
    pages.sort_unstable_by_key(|page| page.offset);
    pages.dedup();
    pages
}

/// Returns the numbers of the blocks that these pages list for a trace.
pub(super) fn look_up<'a>(
    object: &'a OpenObject,
    pages: &'a [(ObjectPiece, Bytes)],
    hash: u64,
) -> impl Iterator<Item = usize> + 'a {
    let read = move |page: ObjectPiece| {
        pages.get(
            pages
                .binary_search_by_key(&page.offset, |(piece, _)| piece.offset)
                .ok()?,
        )
    };
    let matching_pages = object.entry.pages_for_trace(hash).filter_map(read);
    matching_pages.flat_map(move |(_, page)| candidate_blocks(page, hash))
}

/// Finds the cold blocks that contain a trace.
pub(super) struct ColdTraceIndex(pub(super) Arc<ColdBlockSource>);

impl TraceIndex for ColdTraceIndex {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.blocks_of_traces_within(view, tenant, hashes, TimeRange::ALL)
    }

    fn blocks_of_traces_within(
        &self,
        _view: &StoreView,
        _tenant: TenantId,
        hashes: &[u64],
        window: TimeRange,
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let source = &self.0;
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        let mut found = vec![Vec::new(); hashes.len()];
        let mut blocks_by_rank = HashMap::new();
        let objects = source
            .objects
            .iter()
            .filter(|object| window.overlaps(object.day.start(), object.day.end()));
        let pieces_by_object = objects.map(|object| (object, pages_for(object, &traces)));
        source.downloader.for_each_index(pieces_by_object, |object, pages| {
            for (hash, index) in object.traces_in_slots(&traces) {
                for block in look_up(object, pages, hash).filter_map(|number| source.objects.block(object, number)) {
                    let stored = blocks_by_rank
                        .entry(block.rank)
                        .or_insert_with(|| source.stored_block(block));
                    found[index].push(stored.clone());
                    found[index].extend(source.replacements(block.id));
                }
            }
            Ok(())
        })?;
        source
            .columns
            .add_candidates(CandidateSet::FromIndex, blocks_by_rank.into_keys().collect());
        Ok(found)
    }

    fn cold_block_may_match(&self, block: &StoredBlock, condition: &Arc<TokenCondition>) -> bool {
        let source = &self.0;
        let block = source.objects.find(block.id).ok();
        block.is_none_or(|block| source.columns.filters.may_match(&source.downloader, block, condition))
    }

    fn lookups_per_block_scan(&self) -> usize {
        LOOKUPS_PER_BLOCK_SCAN
    }
}
