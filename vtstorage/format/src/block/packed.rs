//! A block as one message, in which form transfers send it to another node: a checksum, followed by the header and the
//! chunks as they are stored, and the catalog entries.

use crate::batch::SpanBatch;
use crate::block::{Block, BlockHeader, BlockId, CatalogEntry, ChunkId, EncodedBlock, MemoryChunks};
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

    /// The inverse of [`Self::pack`]. It decodes all rows to prove that they are readable, and returns them too, as one
    /// batch per tenant.
    pub fn unpack(message: &[u8]) -> Result<(Self, Vec<SpanBatch>), StorageError> {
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
        let batches = in_memory.to_batches()?;
        let starts = header.min_start..=header.max_start;
        let rows = batches.iter().flat_map(|batch| &batch.rows);
        let rows_in_range = rows.filter(|row| starts.contains(&row.start)).count();
        if rows_in_range != header.rows as usize || UnixNanos(header.max_start).day() != day {
            return Err(corrupt("its rows contradict its header"));
        }
        let mut traces = Vec::new();
        for batch in &batches {
            traces.extend(batch.rows.iter().map(|row| (batch.tenant, row.hash)));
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
        let block = Self {
            day,
            header,
            chunks,
            traces,
            catalog: catalog.collect(),
            sources: Vec::new(),
        };
        Ok((block, batches))
    }
}
