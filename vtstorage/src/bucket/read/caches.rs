//! What queries have read from the bucket, in memory and within a budget.

use crate::bucket::copies::RunCopy;
use crate::bucket::format::{Manifest, Names, ObjectEntry, Piece, Run};
use crate::engine::block::{BlockHeader, BlockId, PageCache};
use bytes::Bytes;
use common::cluster::{Slot, SlotSet};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Blocks get their ids when their manifest is read: far above those of any store, and none twice.
static NEXT_BLOCK: AtomicU64 = AtomicU64::new(1 << 63);

/// About what an entry takes beside its value.
const ENTRY: u64 = 128;

/// A manifest that was read.
pub(super) struct OpenRun {
    /// The name of the manifest
    pub(super) name: String,
    pub(super) slots: SlotSet,
    pub(super) objects: Vec<Arc<OpenObject>>,
}

impl OpenRun {
    /// The entry of the run's object with this name.
    pub(super) fn entry(&self, name: &str) -> Option<&ObjectEntry> {
        let mut entries = self.objects.iter().map(|object| &object.entry);
        entries.find(|entry| entry.name == name)
    }
}

pub(super) struct OpenObject {
    pub(super) day: u32,
    pub(super) entry: ObjectEntry,
    /// The id of its first block; the others follow. It names the object, too
    pub(super) first: BlockId,
    /// Its place in its run
    number: usize,
    copy: RunCopy,
    slots: Arc<RunSlots>,
}

struct RunSlots {
    set: SlotSet,
    /// The first and the last of them
    ends: (Slot, Slot),
    /// How many there are in all
    count: u16,
}

impl OpenObject {
    /// Those of some traces that are in its slots. They ascend by their hashes, as slots do.
    pub(super) fn own<'a>(&'a self, traces: &'a [(u64, usize)]) -> impl Iterator<Item = (u64, usize)> + 'a {
        let (slots, slot) = (&*self.slots, move |hash: u64| Slot::of_hash(hash, self.slots.count));
        let first = traces.partition_point(|(hash, _)| slot(*hash) < slots.ends.0);
        let from_first = traces.get(first..).unwrap_or_default().iter().copied();
        let near = from_first.take_while(move |(hash, _)| slot(*hash) <= slots.ends.1);
        near.filter(move |(hash, _)| slots.set.contains(slot(*hash)))
    }

    /// A piece of its index, if the disk has it. Blocks.
    pub(super) fn copied(&self, piece: Piece) -> Option<Bytes> {
        self.copy.piece(self.number, &self.entry, piece)
    }

    pub(super) fn key_of(&self, piece: Piece) -> Key {
        Key::Piece(self.first, piece.offset, piece.bytes)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Key {
    /// By its object, its offset and its length
    Piece(BlockId, u64, u64),
    /// By its block and its place there
    Stream(BlockId, usize),
}

#[derive(Clone)]
struct ByBytes;

impl<K, V> Weighter<K, (V, u64)> for ByBytes {
    fn weight(&self, _: &K, (_, bytes): &(V, u64)) -> u64 {
        bytes + ENTRY
    }
}

/// A cache whose values are put in with their size.
pub(super) struct Bounded<K, V>(Cache<K, (V, u64), ByBytes>);

impl<K: Eq + Hash, V: Clone> Bounded<K, V> {
    /// The fewer values fit, the fewer shards it has: one that is larger than a shard is not kept.
    fn new(bytes: u64, typical: u64) -> Self {
        let values = usize::try_from(bytes / typical).unwrap_or(usize::MAX).max(16);
        Self(Cache::with_weighter(values, bytes, ByBytes))
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        self.0.get(key).map(|(value, _)| value)
    }

    pub(super) fn has(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn insert(&self, key: K, value: V, bytes: usize) {
        self.0.insert(key, (value, bytes as u64));
    }
}

pub(super) struct Caches {
    /// By the name of their manifest
    pub(super) runs: Bounded<String, Arc<OpenRun>>,
    /// What requests gave: streams of blocks, and whole indexes
    pub(super) downloads: Bounded<Key, Bytes>,
    /// Of indexes
    pub(super) pieces: Bounded<Key, Bytes>,
    pub(super) headers: Bounded<BlockId, Arc<BlockHeader>>,
    /// Of a tenant in some objects, by a hash of all that
    pub(super) names: Bounded<u128, Arc<Names>>,
    pub(super) pages: PageCache,
    /// The manifests of all runs that it may have anything of
    seen: Mutex<HashSet<String>>,
}

impl Caches {
    pub(super) fn new(bytes: u64) -> Self {
        let percent = |share: u64| bytes / 100 * share;
        Self {
            runs: Bounded::new(percent(12), 64 << 10),
            downloads: Bounded::new(percent(33), 256 << 10),
            pieces: Bounded::new(percent(7), 8 << 10),
            headers: Bounded::new(percent(5), 32 << 10),
            names: Bounded::new(percent(3), 1 << 20),
            pages: PageCache::new(percent(40)),
            seen: Mutex::default(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        let read = self.runs.0.weight() + self.downloads.0.weight() + self.pieces.0.weight();
        read + self.headers.0.weight() + self.names.0.weight() + self.pages.bytes()
    }

    pub(super) fn has_seen_others_than(&self, runs: &[Run]) -> bool {
        let names: HashSet<&str> = runs.iter().map(|run| run.manifest.as_str()).collect();
        self.seen.lock().iter().any(|name| !names.contains(name.as_str()))
    }

    /// Gives the blocks of a manifest their ids, and keeps it.
    pub(super) fn open(&self, name: String, manifest: Manifest, copy: &RunCopy) -> Arc<OpenRun> {
        let bytes = manifest.objects.iter().map(memory_of).sum();
        let (day, slots) = (manifest.day, manifest.slots);
        let run_slots = Arc::new(RunSlots {
            ends: slots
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
                first: BlockId(NEXT_BLOCK.fetch_add(entry.blocks.len().max(1) as u64, Ordering::Relaxed)),
                entry,
                number,
                copy: copy.clone(),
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

fn memory_of(object: &ObjectEntry) -> usize {
    let tenants = object.blocks.iter().map(|block| size_of_val(&block.tenants[..]));
    size_of::<OpenObject>() + size_of_val(&object.blocks[..]) + size_of_val(&object.traces[..]) + tenants.sum::<usize>()
}
