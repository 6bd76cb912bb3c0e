//! Exports one step of a transfer as encoded blocks. Each stored block has only a few rows of the requested slots, so
//! those of consecutive blocks are combined as in a merge. Unreadable data fails the export and is never skipped.

use super::export::ExportAbort;
use super::scan::StepScanner;
use crate::leaf::Leaf;
use crate::store::{BLOCK_ROWS, StepFilter, background};
use common_cluster::{PullItem, PullItemStream};
use common_plan::contract::WriteError;
use futures::StreamExt as _;
use futures::TryFutureExt as _;
use std::sync::Arc;
use tokio::sync::mpsc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockOptions, encode_excluding};
use vtstorage_format::rows::RowSet;

impl Leaf<'_> {
    /// Exports every span of a step once. Dropping the stream stops the export and releases its view.
    pub(crate) fn export_step(self, step: StepFilter) -> Result<PullItemStream, StorageError> {
        let scanner = StepScanner::complete(self, &step)?;
        let memory = self.0.replication_memory.clone();
        let (sender, mut receiver) = mpsc::channel(1);
        let mut exporter = BlockExporter {
            step,
            options: self.0.block_options(),
            max_pending_bytes: memory.task_bytes(),
            pending: PendingBlock::default(),
            sender,
        };
        let items = async move {
            let allowance = memory.acquire_for_export().await?;
            background::spawn(move || {
                let _allowance = allowance;
                if let Err(ExportAbort::Failed(error)) = exporter.export_view(scanner) {
                    // The receiver may be gone.
                    let _ = exporter.sender.blocking_send(Err(error.into()));
                }
            })?;
            Ok::<_, WriteError>(futures::stream::poll_fn(move |context| receiver.poll_recv(context)))
        };
        Ok(items.try_flatten_stream().boxed())
    }
}

/// The rows that have been read for the next block.
#[derive(Default)]
struct PendingBlock {
    batches: Vec<Arc<SpanBatch>>,
    excluded_rows: Vec<Option<RowSet>>,
    rows: usize,
    bytes: usize,
}

struct BlockExporter {
    step: StepFilter,
    options: BlockOptions,
    /// Large spans fill a block once they take this much memory.
    max_pending_bytes: usize,
    pending: PendingBlock,
    sender: mpsc::Sender<Result<PullItem, WriteError>>,
}

impl BlockExporter {
    fn export_view(&mut self, mut scanner: StepScanner) -> Result<(), ExportAbort> {
        let view = &mut scanner.view;
        let mut blocks: Vec<_> = self.step.blocks(view).into_iter().cloned().collect();
        // The target sets the pace. Pin only the blocks not yet read, because rewrites wait for their space.
        let _pinned_partitions: Vec<_> = view.partitions().map(|day| day.partition.clone()).collect();
        view.partitions = Arc::default();
        // Queries prune blocks by time, so each new block should cover a short time range.
        blocks.sort_by_key(|block| (block.epoch(), block.summary.max_start));
        for block in blocks {
            if self.sender.is_closed() {
                return Err(ExportAbort::ReceiverDropped);
            }
            let mut batches = Vec::new();
            scanner.read_block(&self.step, &block, |reader, _, rows| {
                batches.push(reader.read_rows(&rows.ranges())?);
                Ok(())
            })?;
            drop(block);
            for batch in batches {
                self.add(Arc::new(batch), None)?;
            }
        }
        for head in scanner.view.batches() {
            let rows = self.step.current_head_rows(&scanner.view, head);
            if !rows.is_empty() {
                self.add(head.batch.clone(), Some(rows.complement()))?;
            }
        }
        self.send_pending()
    }

    fn add(&mut self, batch: Arc<SpanBatch>, excluded_rows: Option<RowSet>) -> Result<(), ExportAbort> {
        let pending = &mut self.pending;
        pending.rows += batch.rows.len() - excluded_rows.as_ref().map_or(0, |rows| rows.count() as usize);
        pending.bytes += batch.memory_bytes();
        pending.batches.push(batch);
        pending.excluded_rows.push(excluded_rows);
        if pending.rows >= BLOCK_ROWS as usize || pending.bytes >= self.max_pending_bytes {
            self.send_pending()?;
        }
        Ok(())
    }

    fn send_pending(&mut self) -> Result<(), ExportAbort> {
        let blocks = encode_excluding(&self.pending.batches, &self.pending.excluded_rows, &self.options)?;
        self.pending = PendingBlock::default();
        for block in blocks {
            let item = PullItem::Block(block.pack()?.into());
            self.sender
                .blocking_send(Ok(item))
                .map_err(|_| ExportAbort::ReceiverDropped)?;
        }
        Ok(())
    }
}
