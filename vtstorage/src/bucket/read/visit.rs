//! The bucket as one query sees it: the source of its blocks' chunks, and the index of their traces. It blocks, but leaves its
//! thread's place to other queries while it waits for the network.

use super::Question;
use super::ahead::{self, Expected, Rank};
use super::bill::Bill;
use super::caches::{Caches, Key, OpenObject, OpenRun};
use crate::bucket::Bucket;
use crate::bucket::client::{AT_ONCE, Client};
use crate::bucket::error::BucketError;
use crate::bucket::format::{BlockEntry, Names, Piece, blocks_in, chunk_of};
use crate::engine::block::{BlockHeader, BlockId, Caching, ChunkId, ChunkSource, PageCache, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::{View, background};
use crate::leaf::TraceIndex;
use bytes::Bytes;
use common::contract::QueryContext;
use common::ids::TenantId;
use common::query::Shape;
use common::schedule::{give_way, hold, idle};
use common::time::TimeRange;
use futures::future::{BoxFuture, FutureExt as _, Shared};
use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use xxhash_rust::xxh3::Xxh3;

/// How often a query that waits looks whether it was cancelled.
const LOOK: Duration = Duration::from_millis(50);

/// To read a block costs a request: the index is asked for all but very many traces.
const TRACES_PER_BLOCK: usize = 4_096;

/// The one that it goes through, and one in which it looks something up.
const BLOCKS_PER_THREAD: usize = 2;

/// A piece that is here or under way.
type Download = Shared<BoxFuture<'static, Result<Bytes, BucketError>>>;

pub(super) struct Visit {
    client: Arc<Client>,
    caches: Arc<Caches>,
    bill: Arc<Bill>,
    context: QueryContext,
    tenant: TenantId,
    /// Those with blocks of the tenant, ascending by id
    objects: Vec<Arc<OpenObject>>,
    /// Whether `leaf` goes through blocks by their time, and not as the view has them
    goes_by_time: bool,
    /// Whether it runs on the bucket's own threads
    can_wait: bool,
    threads: usize,
    room_ahead: Arc<Semaphore>,
    blocks: Mutex<Blocks>,
}

/// The blocks that a query holds. The cache is not enough: one that it drops too soon would be read again for each chunk.
#[derive(Default)]
struct Blocks {
    expected: Expected,
    /// Not needed yet
    ahead: HashMap<BlockId, (Download, OwnedSemaphorePermit)>,
    /// Needed lately, the latest last
    used: VecDeque<UsedBlock>,
}

struct UsedBlock {
    id: BlockId,
    download: Download,
    by: ThreadId,
}

impl Blocks {
    /// A thread lets go of its own blocks, so that a fast one does not take away what a slow one still reads.
    fn note_use(&mut self, id: BlockId, download: Download, threads: usize) {
        let by = std::thread::current().id();
        if self.used.iter().filter(|used| used.by == by).count() >= BLOCKS_PER_THREAD {
            let oldest = self.used.iter().position(|used| used.by == by);
            self.used.remove(oldest.unwrap_or_default());
        }
        self.used.push_back(UsedBlock { id, download, by });
        // Threads come and go.
        if self.used.len() > BLOCKS_PER_THREAD * (threads + 1) {
            self.used.pop_front();
        }
    }
}

impl Visit {
    pub(super) fn new(
        bucket: &Bucket,
        caches: Arc<Caches>,
        bill: Arc<Bill>,
        runs: &[Arc<OpenRun>],
        Question { plan, context, .. }: &Question,
        can_wait: bool,
    ) -> Self {
        let has_tenant = |object: &&Arc<OpenObject>| object.entry.blocks.iter().any(|block| block.has(plan.tenant));
        let all = runs.iter().flat_map(|run| &run.objects);
        let mut objects: Vec<_> = all.filter(has_tenant).cloned().collect();
        objects.sort_unstable_by_key(|object| object.first);
        Self {
            client: bucket.client.clone(),
            caches,
            bill,
            context: context.clone(),
            tenant: plan.tenant,
            objects,
            goes_by_time: matches!(
                plan.shape,
                Shape::Search { .. } | Shape::Ranking { .. } | Shape::Rows(_) | Shape::Summaries(_)
            ),
            can_wait,
            threads: bucket.reader.pool.threads(),
            room_ahead: bucket.reader.ahead.clone(),
            blocks: Mutex::default(),
        }
    }

    /// All blocks of the tenant. Those in the range are expected to be read.
    pub(super) fn blocks(self: &Arc<Self>, range: TimeRange) -> Vec<Arc<StoredBlock>> {
        let (mut all, mut held) = (Vec::new(), self.blocks.lock());
        for object in &self.objects {
            for (id, block) in object.blocks().filter(|(_, block)| block.has(self.tenant)) {
                all.push(self.stored(object, id, block));
                if block.overlaps(range) {
                    held.expected.in_range.insert(self.rank(object, id, block));
                }
            }
        }
        all
    }

    /// The tenant's names in all objects.
    pub(super) fn names(&self) -> Result<Arc<Names>, StorageError> {
        let mut hash = Xxh3::with_seed(self.tenant.0);
        for object in &self.objects {
            hash.update(&object.first.0.to_le_bytes());
        }
        if let Some(names) = self.caches.names.get(&hash.digest128()) {
            return Ok(names);
        }
        let mut names = Names::default();
        self.each_index(self.objects.iter().collect(), |object, index| {
            let more = Names::from_bytes(&self.of_index(object, index, object.entry.names)?)?;
            names.add(more, |tenant| tenant == self.tenant);
            Ok(())
        })?;
        let names = Arc::new(names);
        self.caches.names.insert(hash.digest128(), names.clone(), names.size());
        Ok(names)
    }

    fn stored(self: &Arc<Self>, object: &OpenObject, id: BlockId, block: &BlockEntry) -> Arc<StoredBlock> {
        Arc::new(StoredBlock::summarized(id, object.day, block.summary(), self.clone()))
    }

    fn rank(&self, object: &OpenObject, id: BlockId, block: &BlockEntry) -> Rank {
        match self.goes_by_time {
            true => (block.max_start, id),
            false => (object.day.into(), id),
        }
    }

    fn find(&self, id: BlockId) -> Result<(&OpenObject, &BlockEntry), StorageError> {
        let found = || {
            let after = self.objects.partition_point(|object| object.first <= id);
            let object = self.objects.get(after.checked_sub(1)?)?;
            let number = usize::try_from(id.0 - object.first.0).ok()?;
            Some((&**object, object.entry.blocks.get(number)?))
        };
        found().ok_or_else(|| StorageError::corrupt("manifest", "it lacks a block"))
    }

    /// Begins a request that has been charged. It ends in the cache also if nobody waits for it any more.
    fn download(&self, object: &OpenObject, piece: Piece) -> Download {
        let (client, caches) = (self.client.clone(), self.caches.clone());
        let (name, key) = (object.entry.name.clone(), object.key_of(piece));
        let running = self.client.threads().spawn(async move {
            let bytes = client.piece(&name, piece).await?;
            caches.downloads.insert(key, bytes.clone(), bytes.len());
            Ok::<_, BucketError>(bytes)
        });
        let outcome = running.map(|outcome| outcome.unwrap_or_else(|_| Err(StorageError::Closed.into())));
        outcome.boxed().shared()
    }

    /// A piece from the cache, or else by a request.
    fn get(&self, object: &OpenObject, piece: Piece) -> Result<Download, StorageError> {
        if let Some(bytes) = self.caches.downloads.get(&object.key_of(piece)) {
            return Ok(std::future::ready(Ok(bytes)).boxed().shared());
        }
        self.bill.charge(piece.bytes)?;
        Ok(self.download(object, piece))
    }

    fn wait(&self, mut download: Download) -> Result<Bytes, StorageError> {
        let outcome = download.clone().now_or_never().unwrap_or_else(|| {
            let look = async {
                loop {
                    match tokio::time::timeout(LOOK, &mut download).await {
                        Ok(outcome) => return outcome,
                        Err(_) => self.context.check()?,
                    }
                }
            };
            idle(|| self.client.threads().block_on(look))
        });
        // Never damage of the store's, which an answer may leave out.
        outcome.map_err(|error| self.bill.failed(error).into())
    }

    /// Calls `each` with some objects. Where the disk has no copy of an index, it is given, too: many are under way at a time.
    fn each_index(
        &self,
        objects: Vec<&Arc<OpenObject>>,
        mut each: impl FnMut(&OpenObject, Option<&Bytes>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.yield_cpu();
        let mut under_way = VecDeque::new();
        for object in objects {
            give_way()?;
            match object.has_copy() {
                true => each(object, None)?,
                false => under_way.push_back((object, self.get(object, object.entry.index)?)),
            }
            if under_way.len() >= AT_ONCE
                && let Some((object, index)) = under_way.pop_front()
            {
                each(object, Some(&self.wait(index)?))?;
            }
        }
        let mut rest = under_way.into_iter();
        rest.try_for_each(|(object, index)| each(object, Some(&self.wait(index)?)))
    }

    /// A piece of an object's index: of the `whole` if it is at hand, of the copy on the disk, or of the bucket.
    fn of_index(&self, object: &OpenObject, whole: Option<&Bytes>, piece: Piece) -> Result<Bytes, StorageError> {
        let whole = match whole {
            Some(whole) => whole.clone(),
            None => match object.copied(piece) {
                Some(bytes) => return Ok(bytes),
                None => self.wait(self.get(object, object.entry.index)?)?,
            },
        };
        let bytes = piece.cut(&object.entry.name, &whole, object.entry.index.offset);
        Ok(Bytes::copy_from_slice(&bytes.map_err(|error| self.bill.failed(error))?))
    }

    fn page(&self, object: &OpenObject, index: Option<&Bytes>, piece: Piece) -> Result<Bytes, StorageError> {
        if let Some(page) = self.caches.pieces.get(&object.key_of(piece)) {
            return Ok(page);
        }
        let page = self.of_index(object, index, piece)?;
        self.caches
            .pieces
            .insert(object.key_of(piece), page.clone(), page.len());
        Ok(page)
    }

    /// Which blocks of an object may have traces, which are given by their hashes, ascending, and their places.
    fn look_up(
        &self,
        object: &OpenObject,
        index: Option<&Bytes>,
        traces: &[(u64, usize)],
    ) -> Result<Vec<(usize, usize)>, StorageError> {
        let (mut found, mut last) = (Vec::new(), None);
        let mut page = Bytes::new();
        for (hash, place) in traces.iter().filter(|(hash, _)| object.may_have(*hash)) {
            for piece in object.entry.pages_of(*hash) {
                if last.replace(piece) != Some(piece) {
                    page = self.page(object, index, piece)?;
                }
                found.extend(blocks_in(&page, *hash).map(|number| (*place, number)));
            }
        }
        Ok(found)
    }

    /// The chunks of a block.
    fn block(&self, id: BlockId) -> Result<Bytes, StorageError> {
        let (object, block) = self.find(id)?;
        let mut held = self.blocks.lock();
        let place = held.used.iter().position(|used| used.id == id);
        let download = match place.and_then(|place| held.used.remove(place)) {
            Some(used) => used.download,
            None => self.begin(&mut held, object, id, block)?,
        };
        held.note_use(id, download.clone(), self.threads);
        drop(held);
        if place.is_none() {
            hold(block.chunks.bytes as usize, "reading the bucket")?;
        }
        self.wait(download)
    }

    /// A block is needed that was not lately: gets it, and reads ahead.
    fn begin(
        &self,
        held: &mut Blocks,
        object: &OpenObject,
        id: BlockId,
        block: &BlockEntry,
    ) -> Result<Download, StorageError> {
        let (download, was_ahead) = match held.ahead.remove(&id) {
            Some((download, _room)) => (download, true),
            None => (self.get(object, block.chunks)?, false),
        };
        let next = held
            .expected
            .after(self.rank(object, id, block), was_ahead, held.ahead.len());
        for rank in next {
            let (object, block) = self.find(rank.1)?;
            let is_held = held.ahead.contains_key(&rank.1) || held.used.iter().any(|used| used.id == rank.1);
            if !is_held && !self.caches.downloads.has(&object.key_of(block.chunks)) {
                let kib = u32::try_from(block.chunks.bytes >> 10).unwrap_or(u32::MAX);
                let Ok(room) = self.room_ahead.clone().try_acquire_many_owned(kib) else {
                    break;
                };
                if !self.bill.charge_ahead(block.chunks.bytes, ahead::MOST as u64) {
                    break;
                }
                held.ahead.insert(rank.1, (self.download(object, block.chunks), room));
            }
            held.expected.remove(rank);
        }
        Ok(download)
    }

    /// Has the thread leave the CPU to queries of recent days. A pool makes its threads when it needs them, so they learn it here.
    fn yield_cpu(&self) {
        thread_local!(static YIELDS: Cell<bool> = const { Cell::new(false) });
        if self.can_wait && !YIELDS.replace(true) {
            background::can_wait();
        }
    }
}

impl ChunkSource for Visit {
    fn chunk(&self, _day: u32, block: BlockId, chunk: ChunkId, caching: Caching) -> Result<Bytes, StorageError> {
        let key = Key::Chunk(block, chunk);
        if let Some(bytes) = self.caches.pieces.get(&key) {
            return Ok(bytes);
        }
        let bytes = chunk_of(&self.block(block)?, block, chunk)?;
        if caching == Caching::Keep {
            self.caches.pieces.insert(key, bytes.clone(), bytes.len());
        }
        Ok(bytes)
    }

    fn header(&self, _day: u32, id: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        self.yield_cpu();
        if let Some(header) = self.caches.headers.get(&id) {
            return Ok(header);
        }
        let (object, block) = self.find(id)?;
        let header = Arc::new(BlockHeader::from_bytes(&self.of_index(object, None, block.header)?)?);
        self.caches.headers.insert(id, header.clone(), header.size());
        Ok(header)
    }

    fn pages(&self) -> Option<&PageCache> {
        Some(&self.caches.pages)
    }
}

impl TraceIndex for Arc<Visit> {
    fn blocks_of_traces(
        &self,
        _view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        // In their order, so that each page is read once.
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        let (mut found, mut named) = (vec![Vec::new(); hashes.len()], Vec::new());
        let may_have = |object: &&Arc<OpenObject>| hashes.iter().any(|hash| object.may_have(*hash));
        self.each_index(self.objects.iter().filter(may_have).collect(), |object, index| {
            let mut blocks: HashMap<usize, Arc<StoredBlock>> = HashMap::new();
            for (place, number) in self.look_up(object, index, &traces)? {
                let id = BlockId(object.first.0 + number as u64);
                if let Some(block) = object.entry.blocks.get(number).filter(|block| block.has(tenant)) {
                    let stored = blocks.entry(number).or_insert_with(|| {
                        named.push(self.rank(object, id, block));
                        self.stored(object, id, block)
                    });
                    found[place].push(stored.clone());
                }
            }
            Ok(())
        })?;
        self.blocks.lock().expected.named.extend(named);
        Ok(found)
    }

    fn traces_per_block(&self) -> usize {
        TRACES_PER_BLOCK
    }
}
