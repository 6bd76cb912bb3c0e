//! Exports the spans of an extent as writes that another node can store, for repairs. Unreadable data fails the
//! export and is never skipped.

use crate::leaf::Leaf;
use crate::store::{BlockFinder, StepFilter, StoreView, background};
use common_cluster::{Extent, ReplicaWrite, RequestPart, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::RequestId;
use common_model::otlp::write::MessageWriter;
use common_model::time::{TimeRange, UnixNanos};
use futures::stream::BoxStream;
use std::ops::Range;
use tokio::sync::mpsc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{CachePolicy, StoredBlock};

#[cfg(test)]
mod tests;

/// Number of rows read at a time.
pub(super) const ROWS_PER_READ: usize = 1_024;
/// Approximate size of a message before compression.
const TARGET_MESSAGE_BYTES: usize = 1 << 20;
/// Maximum number of messages waiting for the consumer.
const MAX_QUEUED_MESSAGES: usize = 2;
/// A fast level, because a message is read once and then stored in another encoding.
const ZSTD_LEVEL: i32 = 1;

/// A stream of exported writes. An error ends it.
pub type ExportStream = BoxStream<'static, Result<ReplicaWrite, StorageError>>;

impl Leaf<'_> {
    /// Exports every span in the extent once. Each write has one tenant, one epoch and a single part without a request
    /// id. Spans stored during the export may be missing. Dropping the stream stops the export. `day`
    /// restricts it to one partition.
    pub fn export_day(self, extent: Extent, day: Option<Date>) -> ExportStream {
        let starts = day.map_or(TimeRange::ALL, Date::time_range);
        let (view, is_incomplete) = self.0.checked_stored_view(starts, Some(&extent));
        self.start_export(StepFilter { extent, starts }, view, is_incomplete)
    }

    /// Like [`Self::export_day`], but only guarantees the spans that arrived since `since`, for a replica that lost them
    /// from its WAL. Data that this store has lost itself does not fail the export: after a power failure, each replica
    /// gives the others whatever it has.
    pub fn export_since(self, extent: Extent, since: UnixNanos) -> ExportStream {
        let mut view = self.0.stored_view();
        view.retain_blocks_from(self.0.first_block_since(since));
        let starts = TimeRange::ALL;
        self.start_export(StepFilter { extent, starts }, view, false)
    }

    fn start_export(self, filter: StepFilter, view: StoreView, is_incomplete: bool) -> ExportStream {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let finder = self.0.block_finder();
        let spawn_error_sender = sender.clone();
        let spawned = background::spawn(move || {
            let export = SpanExporter {
                filter,
                finder,
                sender: sender.clone(),
            };
            let outcome = if is_incomplete {
                Err(ExportAbort::Failed(StorageError::corrupt(
                    "store",
                    "some data cannot be read",
                )))
            } else {
                export.export_view(&view)
            };
            if let Err(ExportAbort::Failed(error)) = outcome {
                // The receiver may be gone.
                let _ = sender.blocking_send(Err(error));
            }
        });
        if let Err(error) = spawned {
            let _ = spawn_error_sender.try_send(Err(error));
        }
        drop(spawn_error_sender);
        Box::pin(futures::stream::unfold(receiver, |mut receiver| async move {
            let next = receiver.recv().await?;
            Some((next, receiver))
        }))
    }
}

/// The reason an export ends early.
pub(super) enum ExportAbort {
    Failed(StorageError),
    /// The consumer dropped the stream.
    ReceiverDropped,
}

impl From<StorageError> for ExportAbort {
    fn from(error: StorageError) -> Self {
        Self::Failed(error)
    }
}

struct SpanExporter {
    filter: StepFilter,
    finder: BlockFinder,
    sender: mpsc::Sender<Result<ReplicaWrite, StorageError>>,
}

impl SpanExporter {
    fn export_view(&self, view: &StoreView) -> Result<(), ExportAbort> {
        for block in self.filter.blocks(view) {
            self.export_block(view, block).inspect_err(|stop| {
                if let ExportAbort::Failed(error) = stop {
                    self.finder.report_unreadable(block, error);
                }
            })?;
        }
        for head in view.batches() {
            let kept = self.filter.current_head_rows(view, head);
            let kept: Vec<usize> = kept.iter().map(|row| row as usize).collect();
            self.export_batch(&head.batch, &kept)?;
        }
        Ok(())
    }

    fn export_block(&self, view: &StoreView, block: &StoredBlock) -> Result<(), ExportAbort> {
        let open = block.open()?;
        let mut rows = open.rows(CachePolicy::NoFill);
        for (_, kept) in self.filter.current_block_rows(view, block, &mut rows)? {
            for ranges in chunk_ranges(&kept.ranges(), ROWS_PER_READ) {
                let batch = rows.read_rows(&ranges)?;
                let all: Vec<usize> = (0..batch.rows.len()).collect();
                self.export_batch(&batch, &all)?;
            }
        }
        Ok(())
    }

    fn export_batch(&self, batch: &SpanBatch, rows: &[usize]) -> Result<(), ExportAbort> {
        for rows in rows.chunks(rows_per_write(batch)) {
            let write = encode_write(batch, rows, self.filter.extent.slots)?;
            self.sender
                .blocking_send(Ok(write))
                .map_err(|_| ExportAbort::ReceiverDropped)?;
        }
        Ok(())
    }
}

/// Returns how many rows of a batch fit into a message of the usual size.
pub(super) fn rows_per_write(batch: &SpanBatch) -> usize {
    let bytes_per_row = batch.memory_bytes() / batch.rows.len().max(1);
    (TARGET_MESSAGE_BYTES / bytes_per_row.max(1)).max(1)
}

/// Encodes some rows of a batch as a write with a single part and no request id. `slots` is the number of slots in the
/// cluster.
pub(super) fn encode_write(batch: &SpanBatch, rows: &[usize], slots: u16) -> Result<ReplicaWrite, StorageError> {
    let mut out = MessageWriter::with_capacity(TARGET_MESSAGE_BYTES);
    batch.write_otlp(rows.to_vec(), &mut out)?;
    write_from_otlp(batch, rows, slots, &out.finish())
}

/// Like `encode_write`, for rows that are already encoded as `otlp`.
pub(super) fn write_from_otlp(
    batch: &SpanBatch,
    rows: &[usize],
    slots: u16,
    otlp: &[u8],
) -> Result<ReplicaWrite, StorageError> {
    let length = u32::try_from(otlp.len()).map_err(|_| StorageError::corrupt("spans", "more than 4 GiB at once"))?;
    let hashes = rows.iter().filter_map(|row| batch.rows.get(*row)).map(|row| row.hash);
    let slots: SlotSet = hashes.map(|hash| Slot::for_hash(hash, slots)).collect();
    let payload =
        zstd::bulk::compress(otlp, ZSTD_LEVEL).map_err(|e| StorageError::encode("spans for another node", e))?;
    Ok(ReplicaWrite {
        tenant: batch.tenant,
        epoch: batch.epoch,
        parts: vec![RequestPart {
            id: RequestId::default(),
            slots,
            bytes: length,
        }],
        length,
        payload: payload.into(),
        compressed: true,
    })
}

/// Splits row ranges into chunks of at most `max_rows` rows.
pub(super) fn chunk_ranges(ranges: &[Range<u32>], max_rows: usize) -> Vec<Vec<Range<u32>>> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut chunk_rows = 0;
    for range in ranges {
        let mut range = range.clone();
        while !range.is_empty() {
            let count = range.len().min(max_rows - chunk_rows);
            let end = range.start + count as u32;
            chunk.push(range.start..end);
            (range.start, chunk_rows) = (end, chunk_rows + count);
            if chunk_rows == max_rows {
                chunks.push(std::mem::take(&mut chunk));
                chunk_rows = 0;
            }
        }
    }
    chunks.extend(Some(chunk).filter(|chunk| !chunk.is_empty()));
    chunks
}
