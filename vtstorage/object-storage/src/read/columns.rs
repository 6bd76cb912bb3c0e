//! Fetches the columns of blocks for one query. The engine reads one chunk at a time, and the latency of a request
//! equals the transfer time of about a megabyte. So a block that misses the cache is read whole, which reveals the
//! columns that the query uses. For the blocks expected after it, only these columns are prefetched, many blocks at a
//! time.
//!
//! A *stream* is the unit of download: a column of a block has one or more, and small columns share some.

use super::caches::BucketCacheKey;
use super::filters::ColdFilterProbe;
use super::objects::{BlockInObject, QueryObjects};
use super::prefetch::{BlockRank, CandidateSet, PrefetchPlanner};
use super::requests::{QueryDownloader, SharedDownload};
use crate::format::StreamList;
use crate::throttle::ColdWorkThrottle;
use bytes::Bytes;
use common_plan::schedule::reserve_memory;
use parking_lot::Mutex;
use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

/// Number of blocks that are prefetched.
const PREFETCH_BLOCKS: usize = 64;
/// Number of blocks that are prefetched while queries of recent data need the CPUs, which downloads also use.
const THROTTLED_PREFETCH_BLOCKS: usize = 4;

/// Minimum share of the prefetch budget per request, in KiB. This bounds the number of connections of all queries.
const MIN_PREFETCH_KIB: u32 = 256;

/// A thread holds the block that it is scanning, and one in which it looks something up.
const BLOCKS_PER_THREAD: usize = 2;

pub(super) struct ColumnFetcher {
    downloader: Arc<QueryDownloader>,
    objects: Arc<QueryObjects>,
    throttle: Arc<ColdWorkThrottle>,
    /// Prefetch budget of all queries, one permit per KiB.
    prefetch_permits: Arc<Semaphore>,
    /// Its lock is acquired after `state`.
    pub(super) filters: ColdFilterProbe,
    /// Never held while waiting for the bucket.
    state: Mutex<ColumnFetchState>,
}

struct ColumnFetchState {
    planner: PrefetchPlanner<HeldBlock>,
    /// Recently used blocks, most recent last. The cache is not enough: a block that it evicts too early would be
    /// downloaded again for each chunk.
    used: VecDeque<(ThreadId, HeldBlock)>,
    threads: usize,
    /// All columns that the query has used.
    columns: HashSet<u32>,
    /// True if `columns` is assumed to be complete, so that only they are requested. Set when a probe block is
    /// finished, and cleared when the next probe starts.
    knows_columns: bool,
}

/// The downloads that a query has started for one block.
struct HeldBlock {
    id: BlockId,
    streams: Arc<StreamList>,
    /// Each download with the index range of its streams.
    downloads: Vec<(Range<usize>, SharedDownload<Arc<DownloadedStreams>>)>,
    /// Number of columns that the query had used when this block was prefetched, or `usize::MAX` once all columns were
    /// requested.
    requested_columns: usize,
    /// True if the block was read whole to learn which columns the query uses.
    is_probe: bool,
}

/// The streams that one request has read.
struct DownloadedStreams {
    streams: Vec<Bytes>,
    _permit: Option<OwnedSemaphorePermit>,
}

enum StreamSource {
    Cached(Bytes),
    /// A download, and the position of the stream within it.
    Requested(SharedDownload<Arc<DownloadedStreams>>, usize),
}

impl HeldBlock {
    fn new(id: BlockId, streams: Arc<StreamList>) -> Self {
        Self {
            id,
            streams,
            downloads: Vec::new(),
            requested_columns: 0,
            is_probe: false,
        }
    }

    fn find_download(&self, index: usize) -> Option<StreamSource> {
        let (indexes, download) = self.downloads.iter().find(|(indexes, _)| indexes.contains(&index))?;
        Some(StreamSource::Requested(download.clone(), index - indexes.start))
    }

    fn bytes(&self) -> u64 {
        let all = self.downloads.iter();
        all.map(|(indexes, _)| self.streams.bytes(indexes)).sum()
    }
}

impl ColumnFetchState {
    fn take_used(&mut self, id: BlockId) -> Option<HeldBlock> {
        let index = self.used.iter().position(|(_, held)| held.id == id)?;
        self.used.remove(index).map(|(_, held)| held)
    }

    /// Records that the calling thread moves on to another block.
    fn finish_block(&mut self) {
        let thread = std::thread::current().id();
        for (_, held) in self.used.iter_mut().filter(|(owner, _)| *owner == thread) {
            self.knows_columns |= std::mem::take(&mut held.is_probe);
        }
    }

    /// Records a block as recently used. A thread evicts only its own blocks, so that a fast thread does not evict what
    /// a slow one is still reading.
    fn put_used(&mut self, held: HeldBlock) {
        let thread = std::thread::current().id();
        if self.used.iter().filter(|(owner, _)| *owner == thread).count() >= BLOCKS_PER_THREAD {
            let oldest = self.used.iter().position(|(owner, _)| *owner == thread);
            self.used.remove(oldest.unwrap_or_default());
        }
        self.used.push_back((thread, held));
        // Also bound the total, because the query's threads change over time.
        if self.used.len() > BLOCKS_PER_THREAD * (self.threads + 1) {
            self.used.pop_front();
        }
    }
}

impl ColumnFetcher {
    pub(super) fn new(
        reader: &super::BucketReader,
        downloader: Arc<QueryDownloader>,
        objects: Arc<QueryObjects>,
    ) -> Self {
        let threads = reader.pool.threads();
        Self {
            downloader,
            objects,
            throttle: reader.throttle.clone(),
            prefetch_permits: reader.prefetch_permits.clone(),
            filters: ColdFilterProbe::default(),
            state: Mutex::new(ColumnFetchState {
                planner: PrefetchPlanner::new(threads),
                used: VecDeque::new(),
                threads,
                columns: HashSet::new(),
                knows_columns: false,
            }),
        }
    }

    /// Announces blocks that the query may read.
    pub(super) fn add_candidates(&self, set: CandidateSet, blocks: Vec<BlockRank>) {
        self.state.lock().planner.add_candidates(set, blocks);
    }

    /// Returns the chunks of a block's stream, or `None` if the block has no such stream.
    pub(super) fn stream(&self, block: BlockInObject<'_>, number: u16) -> Result<Option<Bytes>, StorageError> {
        let streams = self.stream_list(block)?;
        let Some(index) = streams.index_of(number) else {
            return Ok(None);
        };
        let (source, newly_held) = self.ensure_stream(block, streams, index)?;
        reserve_memory(newly_held as usize, "reading the bucket")?;
        Ok(match source {
            Some(StreamSource::Requested(download, position)) => {
                self.downloader.wait(download)?.streams.get(position).cloned()
            }
            Some(StreamSource::Cached(bytes)) => Some(bytes),
            None => None,
        })
    }

    fn stream_list(&self, block: BlockInObject<'_>) -> Result<Arc<StreamList>, StorageError> {
        let if_same_block = |(_, held): &(ThreadId, HeldBlock)| (held.id == block.id).then(|| held.streams.clone());
        let used = self.state.lock().used.iter().find_map(if_same_block);
        match used {
            Some(streams) => Ok(streams),
            None => {
                StreamList::from_bytes(&self.downloader.index_piece(block.object, block.entry.streams)?).map(Arc::new)
            }
        }
    }

    /// Ensures that a stream is cached or being downloaded, and prefetches. Also returns the number of bytes that the
    /// calling thread newly holds.
    fn ensure_stream(
        &self,
        block: BlockInObject<'_>,
        streams: Arc<StreamList>,
        index: usize,
    ) -> Result<(Option<StreamSource>, u64), StorageError> {
        let state = &mut *self.state.lock();
        let is_new_column = state.columns.insert(streams.column(index));
        let used = state.take_used(block.id);
        let is_new_block = used.is_none();
        let held_before = used.as_ref().map_or(0, HeldBlock::bytes);
        let mut held = used.unwrap_or_else(|| {
            state.finish_block();
            let guess = state.planner.take(block.rank);
            guess.unwrap_or_else(|| HeldBlock::new(block.id, streams))
        });
        let cached = || {
            self.downloader
                .caches
                .downloads
                .get(&BucketCacheKey::Stream(block.id, index))
        };
        let source = held.find_download(index).or_else(|| cached().map(StreamSource::Cached));
        let is_missed = source.is_none();
        if is_missed && (is_new_column || !is_new_block || !state.knows_columns) {
            // The known columns are incomplete. Read this block whole, to learn which ones the query uses.
            held.is_probe = true;
            state.knows_columns = false;
        }
        // A query that finds everything in the cache makes no request.
        if is_missed || (is_new_block && state.knows_columns) {
            let columns = state.knows_columns.then_some(&state.columns);
            for indexes in self.missing_ranges(block, &held, columns, is_missed.then_some(index)) {
                self.downloader.budget.charge(held.streams.bytes(&indexes))?;
                self.start_download(block, &mut held, indexes, None);
            }
            if is_new_block {
                self.prefetch(state, block.rank, is_missed)?;
            }
        }
        let source = source.or_else(|| held.find_download(index));
        let newly_held = held.bytes() - held_before;
        state.put_used(held);
        Ok((source, newly_held))
    }

    /// Requests the blocks that are expected after `needed`. `is_missed` is true if that block had to be requested.
    fn prefetch(&self, state: &mut ColumnFetchState, needed: BlockRank, is_missed: bool) -> Result<(), StorageError> {
        let is_throttled = self.throttle.is_throttled(Instant::now());
        let window = if is_throttled {
            THROTTLED_PREFETCH_BLOCKS
        } else {
            PREFETCH_BLOCKS
        };
        let mut next = state.planner.next_guesses(needed, is_missed, window);
        // A query that needs a block without a match is reading the other spans of its traces.
        if state.planner.is_scanning() && !self.is_skipped(needed) {
            next.retain(|rank| !self.is_skipped(*rank));
        }
        if !state.knows_columns {
            let guessed = state.planner.guesses().map(|held| held.id);
            let blocks = guessed.chain(next.iter().map(|(_, id)| *id));
            let bytes = blocks.map(|id| Ok(self.objects.find(id)?.entry.chunks.bytes));
            // For a small amount of data, reading whole blocks is faster than waiting until the columns are known.
            if is_throttled
                || bytes.sum::<Result<u64, StorageError>>()? > self.downloader.sizes.max_whole_block_prefetch
            {
                return Ok(());
            }
        }
        for rank in next {
            let block = self.objects.find(rank.1)?;
            let new = || {
                let streams = self.downloader.cached_piece(block.object, block.entry.streams)?;
                Some(HeldBlock::new(block.id, StreamList::from_bytes(&streams).ok()?.into()))
            };
            if state.planner.guess(rank, new).is_none() {
                break;
            }
        }
        let columns = state.knows_columns.then_some(&state.columns);
        for held in state.planner.guesses().take(window) {
            if !self.prefetch_block(self.objects.find(held.id)?, held, columns) {
                break;
            }
        }
        Ok(())
    }

    fn is_skipped(&self, (_, id): BlockRank) -> bool {
        let block = self.objects.find(id);
        block.is_ok_and(|block| self.filters.is_skipped(&self.downloader, block))
    }

    /// Requests a block's missing streams for `columns`, or for all columns. Returns false if the prefetch budget or
    /// the request limit does not allow it.
    fn prefetch_block(&self, block: BlockInObject<'_>, held: &mut HeldBlock, columns: Option<&HashSet<u32>>) -> bool {
        let column_count = columns.map_or(usize::MAX, HashSet::len);
        if held.requested_columns >= column_count {
            return true;
        }
        for indexes in self.missing_ranges(block, held, columns, None) {
            let bytes = held.streams.bytes(&indexes);
            let kib = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).max(MIN_PREFETCH_KIB);
            let permit = self.prefetch_permits.clone().try_acquire_many_owned(kib).ok();
            if permit.is_none()
                || !self
                    .downloader
                    .budget
                    .try_charge_prefetch(bytes, PREFETCH_BLOCKS as u64)
            {
                return false;
            }
            self.start_download(block, held, indexes, permit);
        }
        held.requested_columns = column_count;
        true
    }

    /// Returns the stream ranges to request: those of `columns`, or of all columns, that are neither requested nor
    /// cached.
    fn missing_ranges(
        &self,
        block: BlockInObject<'_>,
        held: &HeldBlock,
        columns: Option<&HashSet<u32>>,
        missed: Option<usize>,
    ) -> Vec<Range<usize>> {
        let gap = self.downloader.sizes.max_gap;
        let cache = &self.downloader.caches.downloads;
        let columns = columns.filter(|_| block.entry.chunks.bytes > gap);
        let is_missing = |index: usize| {
            let is_wanted = columns.is_none_or(|columns| columns.contains(&held.streams.column(index)));
            is_wanted
                && held.find_download(index).is_none()
                && !cache.contains(&BucketCacheKey::Stream(block.id, index))
        };
        let gap = if columns.is_some() { gap } else { u64::MAX };
        // Always include the missed stream: it may have entered the cache since the miss, and may be evicted again.
        held.streams
            .coalesce(|index| missed == Some(index) || is_missing(index), gap)
    }

    /// Starts a request that has already been charged to the budget.
    fn start_download(
        &self,
        block: BlockInObject<'_>,
        held: &mut HeldBlock,
        indexes: Range<usize>,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        let client = self.downloader.client.clone();
        let caches = self.downloader.caches.clone();
        let name = block.object.entry.name.clone();
        let id = block.id;
        let list = held.streams.clone();
        let range = block.entry.chunks.subrange(&list.range(&indexes));
        let requested = indexes.clone();
        let download = self.downloader.spawn(async move {
            let read = client
                .read(&name, range, |read| list.split(&name, &requested, &read))
                .await?;
            // Copy each stream, so that a cached one does not keep the others in memory.
            let streams: Vec<Bytes> = read.iter().map(|stream| Bytes::copy_from_slice(stream)).collect();
            for (index, stream) in requested.zip(&streams) {
                let key = BucketCacheKey::Stream(id, index);
                caches.downloads.insert(key, stream.clone(), stream.len());
            }
            Ok(Arc::new(DownloadedStreams {
                streams,
                _permit: permit,
            }))
        });
        held.downloads.push((indexes, download));
    }
}
