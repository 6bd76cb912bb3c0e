//! A whole object in memory: one that is being made, and one that was read back.

use super::{BlockEntry, FORMAT, Names, ObjectEntry, Piece, Streams, chunk_of, entries_of, traces};
use crate::bucket::error::BucketError;
use crate::engine::block::{Block, BlockHeader, BlockId, BlockSummary, Caching, ChunkId, ChunkSource, EncodedBlock};
use crate::engine::error::StorageError;
use bytes::Bytes;
use std::sync::Arc;

const KIND: [u8; 4] = *b"vtsp";

/// An object is full with so many, too: far fewer than entries of traces can number.
const FULL_BLOCKS: usize = 1_024;

fn beginning() -> Vec<u8> {
    [KIND, FORMAT.to_le_bytes()].concat()
}

/// The streams of one block, by their places.
struct Held(Streams, Vec<Bytes>);

impl ChunkSource for Held {
    fn chunk(&self, _day: u32, block: BlockId, chunk: ChunkId, _caching: Caching) -> Result<Bytes, StorageError> {
        let stream = self.0.place_of(chunk.stream).and_then(|place| self.1.get(place));
        chunk_of(stream.map_or(&[], |stream| stream), block, chunk)
    }
}

/// It is cut into streams as a query does it, so that who reads it back finds what a query would.
fn held(day: u32, header: BlockHeader, streams: Streams, chunks: &Bytes) -> Result<Block, StorageError> {
    let cut = streams.cut("a block", &streams.places(), chunks);
    let cut = cut.map_err(|error| StorageError::corrupt("list of streams", error.to_string()))?;
    Ok(Block {
        id: BlockId::default(),
        day,
        header: Arc::new(header),
        chunks: Arc::new(Held(streams, cut)),
    })
}

/// A block from its three pieces.
pub(in crate::bucket) fn open_block(
    day: u32,
    header: &[u8],
    streams: &[u8],
    chunks: &Bytes,
) -> Result<Block, StorageError> {
    held(
        day,
        BlockHeader::from_bytes(header)?,
        Streams::from_bytes(streams)?,
        chunks,
    )
}

/// In the order of its header. The spans of one tenant may be a hundred times as large as those of another.
fn bytes_by_tenant(block: &Block) -> Result<Vec<u64>, StorageError> {
    let mut bytes = vec![0.0; block.header.tenants.len()];
    if bytes.len() == 1 {
        return Ok(vec![block.header.bytes]);
    }
    for hour in block.rows(Caching::Skip).weights()?.hours {
        if let Some(own) = bytes.get_mut(hour.tenant as usize) {
            *own += hour.weight().bytes;
        }
    }
    Ok(bytes.into_iter().map(|bytes| bytes.round() as u64).collect())
}

/// A block as objects have it.
pub(in crate::bucket) struct PackedBlock {
    entry: BlockEntry,
    chunks: Bytes,
    names: Bytes,
    header: Bytes,
    streams: Bytes,
    /// Hashes of its traces, or what entries have of them
    traces: Vec<u64>,
}

/// An object that is being made.
pub(in crate::bucket) struct ObjectWriter {
    bytes: Vec<u8>,
    /// With their headers and their lists of streams
    blocks: Vec<(BlockEntry, Bytes, Bytes)>,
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

    pub(in crate::bucket) fn is_full(&self, bytes: usize) -> bool {
        self.bytes.len() >= bytes || self.blocks.len() >= FULL_BLOCKS
    }

    pub(in crate::bucket) fn add(&mut self, block: EncodedBlock) -> Result<(), StorageError> {
        let (streams, chunks) = Streams::pack(&block.header, block.chunks)?;
        let list = streams.to_bytes()?;
        let open = held(block.day, block.header, streams, &chunks)?;
        self.add_packed(PackedBlock {
            entry: BlockEntry::new(&BlockSummary::of(&open.header), bytes_by_tenant(&open)?),
            chunks,
            names: Names::of_block(&open, &block.catalogue)?.to_bytes()?.into(),
            header: open.header.to_bytes()?.into(),
            streams: list.into(),
            traces: block.traces.iter().map(|(_, hash)| *hash).collect(),
        })
    }

    /// Adds a block of another object as it is.
    pub(in crate::bucket) fn add_packed(&mut self, block: PackedBlock) -> Result<(), StorageError> {
        let (mut entry, number) = (block.entry, self.blocks.len());
        entry.chunks = Piece::append(&mut self.bytes, &block.chunks);
        entry.names = Piece::append(&mut self.bytes, &block.names);
        self.blocks.push((entry, block.header, block.streams));
        let entries = block.traces.iter().map(|hash| traces::entry(*hash, number));
        self.traces.extend(entries);
        self.names.add(Names::from_bytes(&block.names)?, |_| true);
        Ok(())
    }

    /// Appends the index.
    pub(in crate::bucket) fn finish(mut self, name: String) -> Result<(ObjectEntry, Bytes), StorageError> {
        let (mut bytes, mut blocks, mut pages) = (self.bytes, Vec::new(), Vec::new());
        let index = bytes.len();
        for (mut entry, header, streams) in self.blocks {
            entry.header = Piece::append(&mut bytes, &header);
            entry.streams = Piece::append(&mut bytes, &streams);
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
        open_block(day, &self.header, &self.streams, &self.chunks)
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
            return Err(BucketError::damaged(&entry.name, "unexpected header or length"));
        }
        cut(entry.index)?;
        let mut blocks = Vec::new();
        for block in &entry.blocks {
            blocks.push(PackedBlock {
                entry: block.clone(),
                chunks: cut(block.chunks)?,
                names: cut(block.names)?,
                header: cut(block.header)?,
                streams: cut(block.streams)?,
                traces: Vec::new(),
            });
        }
        let no_block = || BucketError::damaged(&entry.name, "its index refers to a missing block");
        for (_, page) in &entry.traces {
            for (key, block) in entries_of(&cut(*page)?) {
                blocks.get_mut(block).ok_or_else(no_block)?.traces.push(key);
            }
        }
        Ok(Self { blocks })
    }
}
