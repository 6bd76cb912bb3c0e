//! Encodes the chunks of a stream as one piece: the number of chunks (4 bytes); for each chunk, in ascending order, its
//! stream and segment (2 bytes each) and its end offset (4 bytes); then the chunks' bytes.

use bytes::Bytes;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, ChunkId};

pub(super) fn to_bytes(mut chunks: Vec<(ChunkId, Vec<u8>)>) -> Result<Vec<u8>, StorageError> {
    let to_u32 = |number: usize| u32::try_from(number).map_err(|_| StorageError::corrupt("block", "larger than 4 GiB"));
    chunks.sort_unstable_by_key(|(id, _)| *id);
    let mut bytes = to_u32(chunks.len())?.to_le_bytes().to_vec();
    let mut end = 0;
    for (id, chunk) in &chunks {
        end += chunk.len();
        bytes.extend(id.stream.to_le_bytes());
        bytes.extend(id.segment.to_le_bytes());
        bytes.extend(to_u32(end)?.to_le_bytes());
    }
    bytes.reserve(end);
    for (_, chunk) in &chunks {
        bytes.extend_from_slice(chunk);
    }
    Ok(bytes)
}

/// Returns a copy of one chunk, so that holding it does not keep the whole stream in memory.
pub(crate) fn copy_chunk(piece: &[u8], block: BlockId, chunk: ChunkId) -> Result<Bytes, StorageError> {
    let missing = || StorageError::MissingChunk {
        block: block.0,
        chunk: chunk.to_string(),
    };
    find(piece, chunk).map(Bytes::copy_from_slice).ok_or_else(missing)
}

fn find(piece: &[u8], chunk: ChunkId) -> Option<&[u8]> {
    let (count, rest) = piece.split_first_chunk::<4>()?;
    let (table, bytes) = rest.split_at_checked((u32::from_le_bytes(*count) as usize).checked_mul(8)?)?;
    let (table, _) = table.as_chunks::<8>();
    let id = |entry: &[u8; 8]| ChunkId {
        stream: u16::from_le_bytes([entry[0], entry[1]]),
        segment: u16::from_le_bytes([entry[2], entry[3]]),
    };
    let end = |entry: &[u8; 8]| (u64::from_le_bytes(*entry) >> 32) as usize;
    let index = table.binary_search_by_key(&chunk, id).ok()?;
    let start = table.get(..index)?.last().map_or(0, end);
    bytes.get(start..end(table.get(index)?))
}
