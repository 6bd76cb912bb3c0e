//! A whole object in memory: one that is being made, and one that was read back.

use super::{BlockEntry, FORMAT, Names, ObjectEntry, Piece, chunk_of, chunks, entries_of, traces};
use crate::bucket::error::BucketError;
use crate::engine::block::{Block, BlockHeader, BlockId, BlockSummary, Caching, ChunkId, ChunkSource, EncodedBlock};
use crate::engine::error::StorageError;
use bytes::Bytes;
use std::sync::Arc;

const KIND: [u8; 4] = *b"vtsp";

/// An object is full with so many bytes: it is held in memory, and written anew for a single trace that is erased.
const FULL_BYTES: usize = 64 << 20;
/// Far fewer than entries of traces can number.
const FULL_BLOCKS: usize = 1_024;

fn beginning() -> Vec<u8> {
    [KIND, FORMAT.to_le_bytes()].concat()
}

/// The chunks of one block.
struct Held(Bytes);

impl ChunkSource for Held {
    fn chunk(&self, _day: u32, block: BlockId, chunk: ChunkId, _caching: Caching) -> Result<Bytes, StorageError> {
        chunk_of(&self.0, block, chunk)
    }
}

fn held(day: u32, header: BlockHeader, chunks: Bytes) -> Block {
    Block {
        id: BlockId::default(),
        day,
        header: Arc::new(header),
        chunks: Arc::new(Held(chunks)),
    }
}

/// A block as objects have it.
pub(in crate::bucket) struct PackedBlock {
    entry: BlockEntry,
    chunks: Bytes,
    names: Bytes,
    header: Bytes,
    /// Hashes of its traces, or what entries have of them
    traces: Vec<u64>,
}

/// An object that is being made.
pub(in crate::bucket) struct ObjectWriter {
    bytes: Vec<u8>,
    /// With their headers
    blocks: Vec<(BlockEntry, Bytes)>,
    traces: Vec<u64>,
    names: Names,
}

impl Default for ObjectWriter {
    fn default() -> Self {
        Self {
            bytes: beginning(),
            blocks: Vec::new(),
            traces: Vec::new(),
            names: Names::default(),
        }
    }
}

impl ObjectWriter {
    pub(in crate::bucket) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(in crate::bucket) fn is_full(&self) -> bool {
        self.bytes.len() >= FULL_BYTES || self.blocks.len() >= FULL_BLOCKS
    }

    pub(in crate::bucket) fn add(&mut self, block: EncodedBlock) -> Result<(), StorageError> {
        let chunks = Bytes::from(chunks::to_bytes(block.chunks)?);
        let open = held(block.day, block.header, chunks.clone());
        self.add_packed(PackedBlock {
            entry: BlockEntry::new(&BlockSummary::of(&open.header)),
            chunks,
            names: Names::of_block(&open, &block.catalogue)?.to_bytes()?.into(),
            header: open.header.to_bytes()?.into(),
            traces: block.traces.iter().map(|(_, hash)| *hash).collect(),
        })
    }

    /// Adds a block of another object as it is.
    pub(in crate::bucket) fn add_packed(&mut self, block: PackedBlock) -> Result<(), StorageError> {
        let (mut entry, number) = (block.entry, self.blocks.len());
        entry.chunks = Piece::append(&mut self.bytes, &block.chunks);
        entry.names = Piece::append(&mut self.bytes, &block.names);
        self.blocks.push((entry, block.header));
        let entries = block.traces.iter().map(|hash| traces::entry(*hash, number));
        self.traces.extend(entries);
        self.names.add(Names::from_bytes(&block.names)?, |_| true);
        Ok(())
    }

    /// Appends the index.
    pub(in crate::bucket) fn finish(mut self, name: String) -> Result<(ObjectEntry, Bytes), StorageError> {
        let (mut bytes, mut blocks, mut pages) = (self.bytes, Vec::new(), Vec::new());
        let index = bytes.len();
        for (mut entry, header) in self.blocks {
            entry.header = Piece::append(&mut bytes, &header);
            blocks.push(entry);
        }
        self.traces.sort_unstable();
        self.traces.dedup();
        for page in self.traces.chunks(traces::PAGE) {
            let entries: Vec<u8> = page.iter().flat_map(|entry| entry.to_le_bytes()).collect();
            pages.push((page[0], Piece::append(&mut bytes, &entries)));
        }
        let names = Piece::append(&mut bytes, &self.names.to_bytes()?);
        let entry = ObjectEntry {
            name,
            blocks,
            index: Piece::of(index, &bytes[index..]),
            traces: pages,
            names,
        };
        Ok((entry, bytes.into()))
    }
}

impl PackedBlock {
    pub(in crate::bucket) fn open(&self, day: u32) -> Result<Block, StorageError> {
        Ok(held(day, BlockHeader::from_bytes(&self.header)?, self.chunks.clone()))
    }

    /// What the index has of its traces, ascending.
    pub(in crate::bucket) fn trace_keys(&self) -> &[u64] {
        &self.traces
    }
}

/// An object that was read back.
pub(in crate::bucket) struct Object {
    pub(in crate::bucket) blocks: Vec<PackedBlock>,
}

impl Object {
    /// Fails unless each byte is the one that was written.
    pub(in crate::bucket) fn read(entry: &ObjectEntry, bytes: &Bytes) -> Result<Self, BucketError> {
        let cut = |piece: Piece| piece.cut(&entry.name, bytes, 0);
        if !bytes.starts_with(&beginning()) || bytes.len() as u64 != entry.bytes() {
            return Err(BucketError::damaged(&entry.name, "it has another beginning or length"));
        }
        cut(entry.index)?;
        let mut blocks = Vec::new();
        for block in &entry.blocks {
            blocks.push(PackedBlock {
                entry: block.clone(),
                chunks: cut(block.chunks)?,
                names: cut(block.names)?,
                header: cut(block.header)?,
                traces: Vec::new(),
            });
        }
        let no_block = || BucketError::damaged(&entry.name, "its index names a block that it lacks");
        for (_, page) in &entry.traces {
            for (key, block) in entries_of(&cut(*page)?) {
                blocks.get_mut(block).ok_or_else(no_block)?.traces.push(key);
            }
        }
        Ok(Self { blocks })
    }
}
