//! Writes spans as a flush does, and keeps nothing but the sizes. No byte of them reaches the disk.

use super::records::LEAST;
use crate::engine::batch::SpanBatch;
use crate::engine::block::{Block, BlockId, BlockSummary, Caching, EncodedBlock, MemoryChunks, encode};
use crate::engine::error::StorageError;
use crate::engine::store::disk::catalogue::Catalogue;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::contract::QueryContext;
use common::query::usage::Used;
use std::collections::BTreeMap;
use std::sync::Arc;

const PURPOSE: &str = "estimating the stored size of spans";

/// Spans of one day on their way into blocks that nobody stores.
pub struct DryWrite<'a> {
    store: &'a StoreInner,
    context: &'a QueryContext,
    head: Vec<Arc<SpanBatch>>,
    /// Reserved for the head
    head_bytes: usize,
    blocks: u64,
    spans: u64,
    chunk_bytes: u64,
    /// Of chunks, and of the columns that stand in headers
    column_bytes: u64,
    catalogue: Catalogue,
    index: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl<'a> DryWrite<'a> {
    pub(super) fn new(store: &'a StoreInner, context: &'a QueryContext) -> Self {
        Self {
            store,
            context,
            head: Vec::new(),
            head_bytes: 0,
            blocks: 0,
            spans: 0,
            chunk_bytes: 0,
            column_bytes: 0,
            catalogue: Catalogue::new(store.config.storage_max_names_per_service),
            index: BTreeMap::new(),
        }
    }

    /// Gathers spans as a head does, so that they become blocks of the same sizes.
    pub fn add(&mut self, batch: SpanBatch) -> Result<(), StorageError> {
        self.context.reserve(batch.memory_bytes(), PURPOSE)?;
        self.head_bytes += batch.memory_bytes();
        self.head.push(Arc::new(batch));
        let (rows, limits) = (self.head.iter().map(|batch| batch.rows.len()), self.store.heads.limits);
        match rows.sum::<usize>() >= limits.rows || self.head_bytes >= limits.bytes {
            true => self.flush(),
            false => Ok(()),
        }
    }

    /// What a day with just these spans would take, as [`super::Meter::disk`] counts it.
    pub fn finish(mut self) -> Result<Used, StorageError> {
        self.flush()?;
        Ok(Used {
            spans: self.spans,
            bytes: (self.chunk_bytes + families::size_as_index(&self.index)?).max(self.column_bytes),
            ..Used::default()
        })
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        for block in encode(&std::mem::take(&mut self.head), &self.store.block_options())? {
            self.add_block(block)?;
        }
        self.context.release(std::mem::take(&mut self.head_bytes));
        Ok(())
    }

    fn add_block(&mut self, block: EncodedBlock) -> Result<(), StorageError> {
        self.blocks += 1;
        let (id, size) = (BlockId(self.blocks), block.chunks.iter().map(|(_, bytes)| bytes.len()));
        let chunk_bytes = u32::try_from(size.sum::<usize>()).unwrap_or(u32::MAX);
        self.spans += u64::from(block.header.rows);
        self.chunk_bytes += u64::from(chunk_bytes);
        self.column_bytes += BlockSummary::of(&block.header).bytes;
        let header = keys::header_value(chunk_bytes, &block.header.to_bytes()?);
        self.index.insert(keys::header(id)?.into(), header);
        for (tenant, hash) in &block.traces {
            let key = keys::trace(*tenant, *hash, keys::short(id)?);
            self.index.insert(key.into(), Vec::new());
        }
        let names = self.catalogue.change(block.catalogue.iter());
        for (tenant, service, name, seen) in &names.entries {
            (self.index).insert(keys::name(*tenant, service, name), keys::seen(*seen).into());
        }
        self.catalogue.apply(names);
        if chunk_bytes >= LEAST {
            let block = Block {
                id,
                day: block.day,
                header: Arc::new(block.header),
                chunks: Arc::new(MemoryChunks::new(block.chunks)),
            };
            let record = block.rows(Caching::Skip).weights()?.to_bytes();
            self.index.insert(keys::weights(id)?.into(), record.unwrap_or_default());
        }
        Ok(())
    }
}
