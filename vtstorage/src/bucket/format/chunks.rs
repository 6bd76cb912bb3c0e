//! The chunks of a stream as one piece: their number (4 bytes); for each, ascending, its stream and its segment (2 bytes each) and
//! where it ends (4 bytes); then their bytes.

use crate::engine::block::{BlockId, ChunkId};
use crate::engine::error::StorageError;
use bytes::Bytes;

pub(super) fn to_bytes(mut chunks: Vec<(ChunkId, Vec<u8>)>) -> Result<Vec<u8>, StorageError> {
    let short = |number: usize| u32::try_from(number).map_err(|_| StorageError::corrupt("block", "larger than 4 GiB"));
    chunks.sort_unstable_by_key(|(id, _)| *id);
    let (mut bytes, mut end) = (short(chunks.len())?.to_le_bytes().to_vec(), 0);
    for (id, chunk) in &chunks {
        end += chunk.len();
        bytes.extend(id.stream.to_le_bytes());
        bytes.extend(id.segment.to_le_bytes());
        bytes.extend(short(end)?.to_le_bytes());
    }
    bytes.reserve(end);
    for (_, chunk) in &chunks {
        bytes.extend_from_slice(chunk);
    }
    Ok(bytes)
}

/// A copy of one chunk: whoever keeps it does not keep the whole stream.
pub(in crate::bucket) fn chunk_of(piece: &[u8], block: BlockId, chunk: ChunkId) -> Result<Bytes, StorageError> {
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
    let place = table.binary_search_by_key(&chunk, id).ok()?;
    let start = table.get(..place)?.last().map_or(0, end);
    bytes.get(start..end(table.get(place)?))
}
