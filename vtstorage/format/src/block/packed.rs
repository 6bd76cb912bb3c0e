//! A block as one message, in which form transfers send it to another node: a checksum, followed by the header and the
//! chunks as they are stored, and the catalog entries.

use crate::batch::SpanBatch;
use crate::block::{
    Block, BlockHeader, BlockId, CachePolicy, CatalogEntry, ChunkId, EncodedBlock, MemoryChunks, RowKey,
};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_64;

const SUBJECT: &str = "transferred block";

#[derive(Serialize, Deserialize)]
struct PackedBlock<'a> {
    header: &'a [u8],
    /// Stream, segment and contents.
    #[serde(borrow)]
    chunks: Vec<(u16, u16, &'a [u8])>,
    #[serde(borrow)]
    catalog: Vec<PackedCatalogEntry<'a>>,
}

#[derive(Serialize, Deserialize)]
struct PackedCatalogEntry<'a> {
    tenant: u64,
    service: &'a str,
    name: &'a str,
    kind: i32,
    first_seen: u64,
    last_seen: u64,
}

impl EncodedBlock {
    /// Serializes the block for another node.
    pub fn pack(&self) -> Result<Vec<u8>, StorageError> {
        let header = self.header.to_bytes()?;
        let chunks = self
            .chunks
            .iter()
            .map(|(id, bytes)| (id.stream, id.segment, bytes.as_slice()));
        let catalog = self.catalog.iter().map(|entry| PackedCatalogEntry {
            tenant: entry.tenant.0,
            service: &entry.service,
            name: &entry.name,
            kind: entry.kind,
            first_seen: entry.first_seen,
            last_seen: entry.last_seen,
        });
        let packed = PackedBlock {
            header: &header,
            chunks: chunks.collect(),
            catalog: catalog.collect(),
        };
        let body = postcard::to_stdvec(&packed).map_err(|error| StorageError::encode(SUBJECT, error))?;
        let mut message = xxh3_64(&body).to_le_bytes().to_vec();
        message.extend(body);
        Ok(message)
    }
}

/// A block from another node.
pub struct ReceivedBlock {
    pub encoded: EncodedBlock,
    /// The keys of all rows, by tenant.
    pub keys: Vec<(TenantId, Vec<RowKey>)>,
    in_memory: Block,
}

impl ReceivedBlock {
    /// Decodes all rows, as one batch per tenant.
    pub fn to_batches(&self) -> Result<Vec<SpanBatch>, StorageError> {
        self.in_memory.to_batches()
    }

    /// The inverse of [`EncodedBlock::pack`]. It decodes only the keys of the rows. The checksum shows that the other
    /// columns are as the encoder wrote them, which is all that a flush or a merge knows about its own blocks.
    pub fn unpack(message: &[u8]) -> Result<Self, StorageError> {
        let corrupt = |reason: &str| StorageError::corrupt(SUBJECT, reason);
        let (checksum, body) = message.split_first_chunk::<8>().ok_or_else(|| corrupt("too short"))?;
        if u64::from_le_bytes(*checksum) != xxh3_64(body) {
            return Err(corrupt("checksum mismatch"));
        }
        let packed: PackedBlock<'_> = postcard::from_bytes(body).map_err(|error| corrupt(&error.to_string()))?;
        let header = BlockHeader::from_bytes(packed.header)?;
        let chunks = packed.chunks.into_iter();
        let chunks: Vec<_> = chunks
            .map(|(stream, segment, bytes)| (ChunkId { stream, segment }, bytes.to_vec()))
            .collect();
        let day = UnixNanos(header.min_start).day();
        let in_memory = Block {
            id: BlockId::default(),
            day,
            header: Arc::new(header.clone()),
            chunks: Arc::new(MemoryChunks::new(chunks.clone())),
        };
        let keys = in_memory.rows(CachePolicy::NoFill).read_keys()?;
        let starts = header.min_start..=header.max_start;
        let rows = keys.iter().flat_map(|(_, rows)| rows);
        let rows_in_range = rows.filter(|row| starts.contains(&row.start)).count();
        if rows_in_range != header.rows as usize || UnixNanos(header.max_start).day() != day {
            return Err(corrupt("its rows contradict its header"));
        }
        let mut traces = Vec::new();
        for (tenant, rows) in &keys {
            traces.extend(rows.iter().map(|row| (*tenant, row.trace_hash)));
        }
        traces.dedup();
        let catalog = packed.catalog.into_iter().map(|entry| CatalogEntry {
            tenant: TenantId(entry.tenant),
            service: entry.service.to_owned(),
            name: entry.name.to_owned(),
            kind: entry.kind,
            first_seen: entry.first_seen,
            last_seen: entry.last_seen,
        });
        let encoded = EncodedBlock {
            day,
            header,
            chunks,
            traces,
            catalog: catalog.collect(),
            sources: Vec::new(),
        };
        Ok(Self {
            encoded,
            keys,
            in_memory,
        })
    }
}
