//! The columns of blocks that one query reads. `leaf` asks for one chunk after the other, and a request takes as long as about a
//! megabyte does. So a block that is missed is read whole, and shows which columns the query uses. Of the blocks that are expected after
//! it, just these columns are read, many blocks at a time.

use super::ahead::{Among, Expected, Rank};
use super::caches::Key;
use super::objects::{BlockInObject, Objects};
use super::requests::{Download, Requests};
use crate::bucket::format::Streams;
use crate::bucket::pace::Pace;
use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use bytes::Bytes;
use common::schedule::hold;
use parking_lot::Mutex;
use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Blocks that are read ahead.
const AHEAD: usize = 64;
/// The same while queries of recent days want the CPUs, which downloads take, too.
const AHEAD_UNDER_PRESSURE: usize = 4;

/// KiB of the room for reading ahead that a request takes at least: that bounds the connections of all queries.
const LEAST_ROOM: u32 = 256;

/// The one that it goes through, and one in which it looks something up.
const BLOCKS_PER_THREAD: usize = 2;

pub(super) struct Columns {
    requests: Arc<Requests>,
    objects: Arc<Objects>,
    pace: Arc<Pace>,
    /// KiB that all queries may read ahead
    room: Arc<Semaphore>,
    /// Nobody waits for the bucket while it is locked
    reading: Mutex<Reading>,
}

struct Reading {
    expected: Expected<HeldBlock>,
    /// Needed lately, the latest last. The cache is not enough: what it drops too soon would be read again for each chunk
    used: VecDeque<(ThreadId, HeldBlock)>,
    threads: usize,
    /// All that the query has used
    columns: HashSet<u32>,
    /// Whether it has gone through a block since it last missed a column that it was not known to use
    knows_columns: bool,
}

/// What a query has asked for of a block.
struct HeldBlock {
    id: BlockId,
    streams: Arc<Streams>,
    /// By the places of their streams
    downloads: Vec<(Range<usize>, Download<Arc<Stretch>>)>,
    /// How many columns the query had used when it asked for them; `usize::MAX` once it has asked for all
    asked_for: usize,
    /// It was read whole to see which columns are used
    shows_columns: bool,
}

/// Streams that one request has read.
struct Stretch {
    streams: Vec<Bytes>,
    _room: Option<OwnedSemaphorePermit>,
}

enum StreamSource {
    Cached(Bytes),
    /// With its position among the streams of the download
    Asked(Download<Arc<Stretch>>, usize),
}

impl HeldBlock {
    fn new(id: BlockId, streams: Arc<Streams>) -> Self {
        Self {
            id,
            streams,
            downloads: Vec::new(),
            asked_for: 0,
            shows_columns: false,
        }
    }

    fn asked(&self, place: usize) -> Option<StreamSource> {
        let (places, download) = self.downloads.iter().find(|(places, _)| places.contains(&place))?;
        Some(StreamSource::Asked(download.clone(), place - places.start))
    }

    fn bytes(&self) -> u64 {
        let all = self.downloads.iter();
        all.map(|(places, _)| self.streams.bytes(places)).sum()
    }
}

impl Reading {
    fn take_used(&mut self, id: BlockId) -> Option<HeldBlock> {
        let place = self.used.iter().position(|(_, held)| held.id == id)?;
        self.used.remove(place).map(|(_, held)| held)
    }

    /// The calling thread goes on to another block.
    fn move_on(&mut self) {
        let thread = std::thread::current().id();
        for (_, held) in self.used.iter_mut().filter(|(by, _)| *by == thread) {
            self.knows_columns |= std::mem::take(&mut held.shows_columns);
        }
    }

    /// A thread lets go of its own blocks, so that a fast one does not take away what a slow one still reads.
    fn put_used(&mut self, held: HeldBlock) {
        let thread = std::thread::current().id();
        if self.used.iter().filter(|(by, _)| *by == thread).count() >= BLOCKS_PER_THREAD {
            let oldest = self.used.iter().position(|(by, _)| *by == thread);
            self.used.remove(oldest.unwrap_or_default());
        }
        self.used.push_back((thread, held));
        // Threads come and go.
        if self.used.len() > BLOCKS_PER_THREAD * (self.threads + 1) {
            self.used.pop_front();
        }
    }
}

impl Columns {
    pub(super) fn new(reader: &super::Reader, requests: Arc<Requests>, objects: Arc<Objects>) -> Self {
        let threads = reader.pool.threads();
        Self {
            requests,
            objects,
            pace: reader.pace.clone(),
            room: reader.room.clone(),
            reading: Mutex::new(Reading {
                expected: Expected::new(threads),
                used: VecDeque::new(),
                threads,
                columns: HashSet::new(),
                knows_columns: false,
            }),
        }
    }

    pub(super) fn expect(&self, among: Among, blocks: Vec<Rank>) {
        self.reading.lock().expected.expect(among, blocks);
    }

    /// The chunks of a block's stream, if it has such a one.
    pub(super) fn stream(&self, block: BlockInObject<'_>, number: u16) -> Result<Option<Bytes>, StorageError> {
        let streams = self.streams_of(block)?;
        let Some(place) = streams.place_of(number) else {
            return Ok(None);
        };
        let (source, newly_held) = self.need(block, streams, place)?;
        hold(newly_held as usize, "reading the bucket")?;
        Ok(match source {
            Some(StreamSource::Asked(download, at)) => self.requests.wait(download)?.streams.get(at).cloned(),
            Some(StreamSource::Cached(bytes)) => Some(bytes),
            None => None,
        })
    }

    fn streams_of(&self, block: BlockInObject<'_>) -> Result<Arc<Streams>, StorageError> {
        let of_used = |(_, held): &(ThreadId, HeldBlock)| (held.id == block.id).then(|| held.streams.clone());
        let used = self.reading.lock().used.iter().find_map(of_used);
        match used {
            Some(streams) => Ok(streams),
            None => Streams::from_bytes(&self.requests.of_index(block.object, block.entry.streams)?).map(Arc::new),
        }
    }

    /// Sees to it that a stream is here or under way, and reads ahead. Gives the bytes that the calling thread has begun to hold, too.
    fn need(
        &self,
        block: BlockInObject<'_>,
        streams: Arc<Streams>,
        place: usize,
    ) -> Result<(Option<StreamSource>, u64), StorageError> {
        let reading = &mut *self.reading.lock();
        let is_new_column = reading.columns.insert(streams.column(place));
        let used = reading.take_used(block.id);
        let (is_new_block, held_before) = (used.is_none(), used.as_ref().map_or(0, HeldBlock::bytes));
        let mut held = used.unwrap_or_else(|| {
            reading.move_on();
            let guess = reading.expected.take(block.rank);
            guess.unwrap_or_else(|| HeldBlock::new(block.id, streams))
        });
        let cached = || self.requests.caches.downloads.get(&Key::Stream(block.id, place));
        let source = held.asked(place).or_else(|| cached().map(StreamSource::Cached));
        let is_missed = source.is_none();
        if is_missed && (is_new_column || !is_new_block || !reading.knows_columns) {
            (held.shows_columns, reading.knows_columns) = (true, false);
        }
        // A query that finds all in the cache asks for nothing.
        if is_missed || (is_new_block && reading.knows_columns) {
            let columns = reading.knows_columns.then_some(&reading.columns);
            for places in self.lacking(block, &held, columns, is_missed.then_some(place)) {
                self.requests.bill.charge(held.streams.bytes(&places))?;
                self.ask(block, &mut held, places, None);
            }
            if is_new_block {
                self.read_ahead(reading, block.rank, is_missed)?;
            }
        }
        let found = (source.or_else(|| held.asked(place)), held.bytes() - held_before);
        reading.put_used(held);
        Ok(found)
    }

    fn read_ahead(&self, reading: &mut Reading, needed: Rank, is_missed: bool) -> Result<(), StorageError> {
        let is_pressed = self.pace.is_pressed(Instant::now());
        let window = if is_pressed { AHEAD_UNDER_PRESSURE } else { AHEAD };
        let next = reading.expected.next(needed, is_missed, window);
        if !reading.knows_columns {
            let guessed = reading.expected.guesses().map(|held| held.id);
            let blocks = guessed.chain(next.iter().map(|(_, id)| *id));
            let bytes = blocks.map(|id| Ok(self.objects.find(id)?.entry.chunks.bytes));
            // Little is read whole sooner than the columns are known.
            if is_pressed || bytes.sum::<Result<u64, StorageError>>()? > self.requests.sizes.whole_ahead {
                return Ok(());
            }
        }
        for rank in next {
            let block = self.objects.find(rank.1)?;
            let new = || {
                let streams = self.requests.at_hand(block.object, block.entry.streams)?;
                Some(HeldBlock::new(block.id, Streams::from_bytes(&streams).ok()?.into()))
            };
            if reading.expected.guess(rank, new).is_none() {
                break;
            }
        }
        let columns = reading.knows_columns.then_some(&reading.columns);
        for held in reading.expected.guesses().take(window) {
            if !self.ask_ahead(self.objects.find(held.id)?, held, columns) {
                break;
            }
        }
        Ok(())
    }

    /// Asks for what a block lacks of some columns, or of all. False where there is no room for that, or no request to spare.
    fn ask_ahead(&self, block: BlockInObject<'_>, held: &mut HeldBlock, columns: Option<&HashSet<u32>>) -> bool {
        let wanted = columns.map_or(usize::MAX, HashSet::len);
        if held.asked_for >= wanted {
            return true;
        }
        for places in self.lacking(block, held, columns, None) {
            let bytes = held.streams.bytes(&places);
            let kib = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).max(LEAST_ROOM);
            let room = self.room.clone().try_acquire_many_owned(kib).ok();
            if room.is_none() || !self.requests.bill.charge_ahead(bytes, AHEAD as u64) {
                return false;
            }
            self.ask(block, held, places, room);
        }
        held.asked_for = wanted;
        true
    }

    /// The requests for what is neither asked for nor cached of some columns, or of all.
    fn lacking(
        &self,
        block: BlockInObject<'_>,
        held: &HeldBlock,
        columns: Option<&HashSet<u32>>,
        missed: Option<usize>,
    ) -> Vec<Range<usize>> {
        let (gap, cache) = (self.requests.sizes.gap, &self.requests.caches.downloads);
        let columns = columns.filter(|_| block.entry.chunks.bytes > gap);
        let is_lacking = |place: usize| {
            let is_wanted = columns.is_none_or(|columns| columns.contains(&held.streams.column(place)));
            is_wanted && held.asked(place).is_none() && !cache.has(&Key::Stream(block.id, place))
        };
        let gap = if columns.is_some() { gap } else { u64::MAX };
        // What was missed may have come to the cache since then, and leave it again.
        held.streams
            .stretches(|place| missed == Some(place) || is_lacking(place), gap)
    }

    /// Begins a request that has been charged.
    fn ask(
        &self,
        block: BlockInObject<'_>,
        held: &mut HeldBlock,
        places: Range<usize>,
        room: Option<OwnedSemaphorePermit>,
    ) {
        let (client, caches) = (self.requests.client.clone(), self.requests.caches.clone());
        let (name, id, list) = (block.object.entry.name.clone(), block.id, held.streams.clone());
        let (range, asked) = (block.entry.chunks.part(&list.range(&places)), places.clone());
        let download = self.requests.begin(async move {
            let read = client.read(&name, range, |read| list.cut(&name, &asked, &read)).await?;
            // Copies: a stream that the cache keeps must not keep the others.
            let streams: Vec<Bytes> = read.iter().map(|stream| Bytes::copy_from_slice(stream)).collect();
            for (place, stream) in asked.zip(&streams) {
                let key = Key::Stream(id, place);
                caches.downloads.insert(key, stream.clone(), stream.len());
            }
            Ok(Arc::new(Stretch { streams, _room: room }))
        });
        held.downloads.push((places, download));
    }
}
