//! The bucket as one query sees it: the source of its blocks' chunks, and the index of their traces.

use super::Reader;
use super::ahead::Among;
use super::caches::OpenObject;
use super::columns::Columns;
use super::objects::{BlockInObject, Objects};
use super::requests::Requests;
use crate::bucket::format::{Names, Piece, blocks_in, chunk_of};
use crate::bucket::pace::ColdWork;
use crate::engine::block::{BlockHeader, BlockId, Caching, ChunkId, ChunkSource, PageCache, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::View;
use crate::leaf::TraceIndex;
use bytes::Bytes;
use common::ids::TenantId;
use common::time::TimeRange;
use std::collections::HashMap;
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// To read a block costs a request: the index is asked for all but very many traces.
const TRACES_PER_BLOCK: usize = 4_096;

pub(super) struct Visit {
    requests: Arc<Requests>,
    objects: Arc<Objects>,
    columns: Columns,
    _cold: Option<ColdWork>,
}

impl Visit {
    pub(super) fn new(reader: &Reader, requests: Requests, objects: Objects, cold: Option<ColdWork>) -> Arc<Self> {
        let (requests, objects) = (Arc::new(requests), Arc::new(objects));
        Arc::new(Self {
            columns: Columns::new(reader, requests.clone(), objects.clone()),
            requests,
            objects,
            _cold: cold,
        })
    }

    /// The blocks of the tenant in a range, or also all others.
    pub(super) fn blocks(self: &Arc<Self>, range: TimeRange, with_others: bool) -> Vec<Arc<StoredBlock>> {
        let (mut blocks, mut in_range, mut all) = (Vec::new(), Vec::new(), Vec::new());
        for block in self.objects.blocks() {
            let is_in_range = block.entry.overlaps(range);
            in_range.extend(is_in_range.then_some(block.rank));
            all.extend(with_others.then_some(block.rank));
            blocks.extend((is_in_range || with_others).then(|| self.stored(block)));
        }
        self.columns.expect(Among::InRange, in_range);
        self.columns.expect(Among::All, all);
        blocks
    }

    fn stored(self: &Arc<Self>, block: BlockInObject<'_>) -> Arc<StoredBlock> {
        let (day, summary) = (block.object.day, block.entry.summary());
        Arc::new(StoredBlock::summarized(block.id, day, summary, self.clone()))
    }

    /// [`Self::names`], if they are in the cache.
    pub(super) fn known_names(&self) -> Option<Arc<Names>> {
        self.requests.caches.names.get(&self.key_of_names())
    }

    /// The tenant's names in all objects.
    pub(super) fn names(&self) -> Result<Arc<Names>, StorageError> {
        let mut names = Names::default();
        let wanted = self.objects.iter().map(|object| (object, vec![object.entry.names]));
        self.requests.each_index(wanted, |_, pieces| {
            for (_, more) in pieces {
                names.add(Names::from_bytes(more)?, |tenant| tenant == self.objects.tenant);
            }
            Ok(())
        })?;
        let (names, cache) = (Arc::new(names), &self.requests.caches.names);
        cache.insert(self.key_of_names(), names.clone(), names.size());
        Ok(names)
    }

    fn key_of_names(&self) -> u128 {
        let mut hash = Xxh3::with_seed(self.objects.tenant.0);
        for object in self.objects.iter() {
            hash.update(&object.first.0.to_le_bytes());
        }
        hash.digest128()
    }
}

impl ChunkSource for Visit {
    fn chunk(&self, _day: u32, block: BlockId, chunk: ChunkId, _caching: Caching) -> Result<Bytes, StorageError> {
        let stream = self.columns.stream(self.objects.find(block)?, chunk.stream)?;
        chunk_of(&stream.unwrap_or_default(), block, chunk)
    }

    fn header(&self, _day: u32, id: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        let cache = &self.requests.caches.headers;
        if let Some(header) = cache.get(&id) {
            return Ok(header);
        }
        let block = self.objects.find(id)?;
        let bytes = self.requests.of_index(block.object, block.entry.header)?;
        let header = Arc::new(BlockHeader::from_bytes(&bytes)?);
        cache.insert(id, header.clone(), header.size());
        Ok(header)
    }

    fn pages(&self) -> Option<&PageCache> {
        Some(&self.requests.caches.pages)
    }
}

/// The pages of an object's index that may have some traces, ascending.
fn pages_for(object: &OpenObject, traces: &[(u64, usize)]) -> Vec<Piece> {
    let own = object.own(traces);
    let mut pages: Vec<Piece> = own.flat_map(|(hash, _)| object.entry.pages_of(hash)).collect();
    pages.sort_unstable_by_key(|page| page.offset);
    pages.dedup();
    pages
}

/// The blocks that these pages name for a trace, by their numbers.
fn look_up<'a>(object: &'a OpenObject, pages: &'a [(Piece, Bytes)], hash: u64) -> impl Iterator<Item = usize> + 'a {
    let read = move |page: Piece| pages.get(pages.binary_search_by_key(&page.offset, |(of, _)| of.offset).ok()?);
    let own = object.entry.pages_of(hash).filter_map(read);
    own.flat_map(move |(_, page)| blocks_in(page, hash))
}

impl TraceIndex for Arc<Visit> {
    fn blocks_of_traces(
        &self,
        _view: &View,
        _tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        let (mut found, mut named) = (vec![Vec::new(); hashes.len()], HashMap::new());
        let wanted = self.objects.iter().map(|object| (object, pages_for(object, &traces)));
        self.requests.each_index(wanted, |object, pages| {
            for (hash, place) in object.own(&traces) {
                for block in look_up(object, pages, hash).filter_map(|number| self.objects.block(object, number)) {
                    let stored = named.entry(block.rank).or_insert_with(|| self.stored(block));
                    found[place].push(stored.clone());
                }
            }
            Ok(())
        })?;
        self.columns.expect(Among::Named, named.into_keys().collect());
        Ok(found)
    }

    fn traces_per_block(&self) -> usize {
        TRACES_PER_BLOCK
    }
}
