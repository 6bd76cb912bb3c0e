//! The source from which blocks read their headers and chunks: a cache for each on top of RocksDB, plus the cache of
//! decoded pages. It treats chunks as opaque bytes.

use super::keys;
use super::partition::Partition;
use super::rocks::RocksStore;
use crate::store::policy::cache_budget::CacheBudget;
use bytes::Bytes;
use common_model::date::Date;
use rocksdb::ReadOptions;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{Block, BlockHeader, BlockId, CachePolicy, ChunkId, ChunkSource, PageCache};
use vtstorage_format::cache::SizeLimitedCache;

/// Approximate size of a chunk, used to size the cache's table initially.
const TYPICAL_CHUNK_BYTES: u64 = 32 << 10;

/// Approximate size of a header.
const TYPICAL_HEADER_BYTES: u64 = 16 << 10;

/// Chunks and headers of all blocks.
pub(crate) struct ChunkStore {
    rocks: Arc<RocksStore>,
    cache: SizeLimitedCache<(BlockId, ChunkId), Bytes>,
    pages: PageCache,
    headers: SizeLimitedCache<BlockId, Arc<BlockHeader>>,
}

impl std::fmt::Debug for ChunkStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChunkStore")
            .field("cached_bytes", &self.cache.bytes())
            .finish_non_exhaustive()
    }
}

impl ChunkStore {
    /// Creates a store whose caches are limited to `sizes`.
    pub(crate) fn new(rocks: Arc<RocksStore>, sizes: CacheBudget) -> Self {
        Self {
            rocks,
            cache: SizeLimitedCache::new(sizes.chunks, TYPICAL_CHUNK_BYTES),
            pages: PageCache::new(sizes.pages),
            headers: SizeLimitedCache::new(sizes.headers, TYPICAL_HEADER_BYTES),
        }
    }

    pub(crate) fn resize_caches(&self, sizes: CacheBudget) {
        self.cache.set_capacity(sizes.chunks);
        self.pages.set_capacity(sizes.pages);
        self.headers.set_capacity(sizes.headers);
    }

    /// Returns the size of the cached headers.
    pub(crate) fn header_bytes(&self) -> usize {
        usize::try_from(self.headers.bytes()).unwrap_or(usize::MAX)
    }

    /// Adds the header of a block to the cache.
    pub(crate) fn cache_header(&self, block: BlockId, header: Arc<BlockHeader>) {
        let bytes = header.memory_bytes();
        self.headers.insert(block, header, bytes);
    }

    /// Reads the header of a block, bypassing the cache.
    pub(crate) fn read_header(&self, day: Date, block: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        let missing = || StorageError::MissingChunk {
            block: block.0,
            chunk: "header".into(),
        };
        let db = self.rocks.db();
        let family = db.cf_handle(&Partition::new(day).index).ok_or_else(missing)?;
        let value = db.get_pinned_cf(&family, keys::header(block)?)?.ok_or_else(missing)?;
        let (_, header) = keys::parse_header_value(&value)?;
        BlockHeader::from_bytes(header).map(Arc::new)
    }

    /// Opens a block for background work, without adding its header to the cache.
    pub(crate) fn open_uncached(self: &Arc<Self>, day: Date, id: BlockId) -> Result<Block, StorageError> {
        Ok(Block {
            id,
            day,
            header: self.read_header(day, id)?,
            chunks: self.clone(),
        })
    }

    /// Returns the combined size of the chunk cache and the page cache.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cache.bytes() + self.pages.bytes()
    }

    /// Reads chunks of a block, bypassing the cache.
    fn read(&self, day: Date, block: BlockId, chunks: &[ChunkId]) -> Result<Vec<Bytes>, StorageError> {
        let missing = |chunk: &ChunkId| StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        };
        let Some(family) = self.rocks.db().cf_handle(&Partition::new(day).chunks) else {
            return chunks.iter().map(|chunk| Err(missing(chunk))).collect();
        };
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let db = self.rocks.db();
        let values = match chunks {
            [chunk] => vec![db.get_pinned_cf_opt(&family, keys::chunk(block, *chunk), &options)],
            chunks => {
                let keys = chunks
                    .iter()
                    .map(|chunk| keys::chunk(block, *chunk))
                    .collect::<Vec<_>>();
                db.batched_multi_get_cf_opt(&family, &keys, true, &options)
            }
        };
        let values = chunks.iter().zip(values);
        values
            .map(|(chunk, value)| {
                value?
                    .map(|value| Bytes::copy_from_slice(&value))
                    .ok_or_else(|| missing(chunk))
            })
            .collect()
    }
}

impl ChunkSource for ChunkStore {
    fn chunk(&self, day: Date, block: BlockId, chunk: ChunkId, caching: CachePolicy) -> Result<Bytes, StorageError> {
        let read = self.chunks(day, block, &[chunk], caching)?.pop();
        read.ok_or_else(|| StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        })
    }

    fn chunks(
        &self,
        day: Date,
        block: BlockId,
        chunk_ids: &[ChunkId],
        caching: CachePolicy,
    ) -> Result<Vec<Bytes>, StorageError> {
        let cached = |chunk: &ChunkId| self.cache.get(&(block, *chunk));
        let mut found = chunk_ids.iter().map(cached).collect::<Vec<_>>();
        let absent = chunk_ids.iter().zip(&found).filter(|(_, found)| found.is_none());
        let absent = absent.map(|(chunk, _)| *chunk).collect::<Vec<_>>();
        if !absent.is_empty() {
            let mut read = self.read(day, block, &absent)?.into_iter();
            for (chunk, entry) in chunk_ids.iter().zip(&mut found).filter(|(_, entry)| entry.is_none()) {
                *entry = read.next();
                if let (Some(bytes), CachePolicy::Fill) = (&entry, caching) {
                    self.cache.insert((block, *chunk), bytes.clone(), bytes.len());
                }
            }
        }
        Ok(found.into_iter().flatten().collect())
    }

    fn header(&self, day: Date, block: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        if let Some(header) = self.headers.get(&block) {
            return Ok(header);
        }
        let header = self.read_header(day, block)?;
        self.cache_header(block, header.clone());
        Ok(header)
    }

    fn usage_record(&self, day: Date, block: BlockId) -> Option<Vec<u8>> {
        let db = self.rocks.db();
        let family = db.cf_handle(&Partition::new(day).index)?;
        db.get_cf(&family, keys::block_usage(block).ok()?).ok()?
    }

    fn page_cache(&self) -> Option<&PageCache> {
        Some(&self.pages)
    }
}
