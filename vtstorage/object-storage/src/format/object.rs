//! Whole objects in memory: writing a new object, and decoding one that was downloaded.

use super::filters::FilterWriter;
use super::{
    FORMAT, ManifestBlockEntry, NameCatalog, ObjectEntry, ObjectPiece, StreamList, copy_chunk, page_entries, traces,
};
use crate::error::BucketError;
use bytes::Bytes;
use common_model::date::Date;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{
    Block, BlockHeader, BlockId, BlockSummary, CachePolicy, ChunkId, ChunkSource, EncodedBlock, StoredBlock,
};

const OBJECT_MAGIC: [u8; 4] = *b"vtsp";

/// Number of blocks at which an object is full, regardless of its size. Far below the number that trace index entries
/// can address.
const MAX_BLOCKS_PER_OBJECT: usize = 1_024;

fn object_header() -> Vec<u8> {
    [OBJECT_MAGIC, FORMAT.to_le_bytes()].concat()
}

/// The streams of one block in memory, in the order of its stream list.
struct InMemoryStreams(StreamList, Vec<Bytes>);

impl ChunkSource for InMemoryStreams {
    fn chunk(&self, _day: Date, block: BlockId, chunk: ChunkId, _caching: CachePolicy) -> Result<Bytes, StorageError> {
        let stream = self.0.index_of(chunk.stream).and_then(|index| self.1.get(index));
        copy_chunk(stream.map_or(&[], |stream| stream), block, chunk)
    }
}

/// Opens a block in memory. It is split into streams in the same way as for a query, so that verification sees what a
/// query would see.
fn in_memory_block(day: Date, header: BlockHeader, streams: StreamList, chunks: &Bytes) -> Result<Block, StorageError> {
    let split = streams.split("a block", &streams.indexes(), chunks);
    let split = split.map_err(|error| StorageError::corrupt("list of streams", error.to_string()))?;
    Ok(Block {
        id: BlockId::default(),
        day,
        header: Arc::new(header),
        chunks: Arc::new(InMemoryStreams(streams, split)),
    })
}

/// Makes a block readable by queries without storing it.
pub(crate) fn stored_in_memory(id: BlockId, block: EncodedBlock) -> Result<StoredBlock, StorageError> {
    let (streams, chunks) = StreamList::pack(&block.header, block.chunks)?;
    let open = in_memory_block(block.day, block.header, streams, &chunks)?;
    let stored = StoredBlock::new(id, open.day, &open.header, open.chunks);
    stored.pin_header(open.header);
    Ok(stored)
}

/// Opens a block from its three pieces.
pub(crate) fn open_block(day: Date, header: &[u8], streams: &[u8], chunks: &Bytes) -> Result<Block, StorageError> {
    in_memory_block(
        day,
        BlockHeader::from_bytes(header)?,
        StreamList::from_bytes(streams)?,
        chunks,
    )
}

/// Returns the column bytes of each tenant, in the order of the block header. Row counts are not enough: one tenant's
/// spans may be a hundred times as large as another's.
fn bytes_by_tenant(block: &Block) -> Result<Vec<u64>, StorageError> {
    let mut bytes = vec![0.0; block.header.tenants.len()];
    if bytes.len() == 1 {
        return Ok(vec![block.header.bytes]);
    }
    for hour in block.rows(CachePolicy::NoFill).compute_usage()?.hours {
        if let Some(tenant_bytes) = bytes.get_mut(hour.tenant as usize) {
            *tenant_bytes += hour.usage().bytes;
        }
    }
    Ok(bytes.into_iter().map(|bytes| bytes.round() as u64).collect())
}

/// A block in the form in which objects store it.
pub(crate) struct PackedBlock {
    entry: ManifestBlockEntry,
    chunks: Bytes,
    names: Bytes,
    header: Bytes,
    streams: Bytes,
    /// Hashes of the block's traces, or their truncated form from the trace index.
    traces: Vec<u64>,
}

/// Builds an object in memory.
pub(crate) struct ObjectWriter {
    bytes: Vec<u8>,
    /// The blocks so far, each with its header and its stream list.
    blocks: Vec<(ManifestBlockEntry, Bytes, Bytes)>,
    traces: Vec<u64>,
    names: NameCatalog,
    filters: FilterWriter,
}

impl Default for ObjectWriter {
    fn default() -> Self {
        Self {
            bytes: object_header(),
            blocks: Vec::new(),
            traces: Vec::new(),
            names: NameCatalog::default(),
            filters: FilterWriter::default(),
        }
    }
}

impl ObjectWriter {
    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(crate) fn is_full(&self, bytes: usize) -> bool {
        self.bytes.len() >= bytes || self.blocks.len() >= MAX_BLOCKS_PER_OBJECT
    }

    pub(crate) fn add(&mut self, block: EncodedBlock) -> Result<(), StorageError> {
        let (streams, chunks) = StreamList::pack(&block.header, block.chunks)?;
        let list = streams.to_bytes()?;
        let open = in_memory_block(block.day, block.header, streams, &chunks)?;
        self.add_packed(PackedBlock {
            entry: ManifestBlockEntry::new(&BlockSummary::from_header(&open.header), bytes_by_tenant(&open)?),
            chunks,
            names: NameCatalog::from_block(&open, &block.catalog)?.to_bytes()?.into(),
            header: open.header.to_bytes()?.into(),
            streams: list.into(),
            traces: block.traces.iter().map(|(_, hash)| *hash).collect(),
        })
    }

    /// Adds a block from another object without re-encoding it.
    pub(crate) fn add_packed(&mut self, block: PackedBlock) -> Result<(), StorageError> {
        // Tokens do not depend on the day.
        self.filters.add(self.blocks.len(), &block.open(Date::MIN)?)?;
        let mut entry = block.entry;
        let number = self.blocks.len();
        entry.chunks = ObjectPiece::append(&mut self.bytes, &block.chunks);
        entry.names = ObjectPiece::append(&mut self.bytes, &block.names);
        self.blocks.push((entry, block.header, block.streams));
        let entries = block.traces.iter().map(|hash| traces::entry(*hash, number));
        self.traces.extend(entries);
        self.names.merge(NameCatalog::from_bytes(&block.names)?, |_| true);
        Ok(())
    }

    /// Appends the index, and returns the object's manifest entry and its bytes.
    pub(crate) fn finish(mut self, name: String) -> Result<(ObjectEntry, Bytes), StorageError> {
        let mut bytes = self.bytes;
        let mut blocks = Vec::new();
        let mut pages = Vec::new();
        let index_offset = bytes.len();
        for (mut entry, header, streams) in self.blocks {
            entry.header = ObjectPiece::append(&mut bytes, &header);
            entry.streams = ObjectPiece::append(&mut bytes, &streams);
            blocks.push(entry);
        }
        self.traces.sort_unstable();
        self.traces.dedup();
        for page in self.traces.chunks(traces::ENTRIES_PER_PAGE) {
            let entries: Vec<u8> = page.iter().flat_map(|entry| entry.to_le_bytes()).collect();
            pages.push((page[0], ObjectPiece::append(&mut bytes, &entries)));
        }
        let names = ObjectPiece::append(&mut bytes, &self.names.to_bytes()?);
        self.filters.append_to(&mut bytes)?;
        let entry = ObjectEntry {
            name,
            blocks,
            index: ObjectPiece::new(index_offset, &bytes[index_offset..]),
            traces: pages,
            names,
        };
        Ok((entry, bytes.into()))
    }
}

impl PackedBlock {
    pub(crate) fn open(&self, day: Date) -> Result<Block, StorageError> {
        open_block(day, &self.header, &self.streams, &self.chunks)
    }

    /// Returns the trace index keys of the block's traces, in ascending order.
    pub(crate) fn trace_keys(&self) -> &[u64] {
        &self.traces
    }
}

/// Splits a downloaded object into its blocks. Fails unless every byte matches what was written.
pub(crate) fn decode_object(entry: &ObjectEntry, bytes: &Bytes) -> Result<Vec<PackedBlock>, BucketError> {
    let extract = |piece: ObjectPiece| piece.extract(&entry.name, bytes, 0);
    if !bytes.starts_with(&object_header()) || bytes.len() as u64 != entry.bytes() {
        return Err(BucketError::corrupt(&entry.name, "unexpected header or length"));
    }
    extract(entry.index)?;
    let mut blocks = Vec::new();
    for block in &entry.blocks {
        blocks.push(PackedBlock {
            entry: block.clone(),
            chunks: extract(block.chunks)?,
            names: extract(block.names)?,
            header: extract(block.header)?,
            streams: extract(block.streams)?,
            traces: Vec::new(),
        });
    }
    let missing_block = || BucketError::corrupt(&entry.name, "its index refers to a missing block");
    for (_, page) in &entry.traces {
        for (key, block) in page_entries(&extract(*page)?) {
            blocks.get_mut(block).ok_or_else(missing_block)?.traces.push(key);
        }
    }
    Ok(blocks)
}
