//! What a node holds of an extent, as messages that another node can store: for transfers. Nothing is left out that
//! cannot be read: then it fails.

use crate::engine::batch::SpanBatch;
use crate::engine::block::{Block, Caching, KeptRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::engine::store::{BlockFinder, View, background};
use crate::leaf::Leaf;
use crate::leaf::extent::RowExtent;
use common::cluster::{Extent, ReplicaWrite, RequestPart, Slot, SlotSet};
use common::ids::{RequestId, TenantId};
use common::otlp::write::MessageWriter;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use futures::stream::BoxStream;
use std::ops::Range;
use tokio::sync::mpsc;

#[cfg(test)]
mod tests;

/// Rows that are read at a time.
const ROWS: usize = 1_024;
/// About how large a message becomes, before compression.
const MESSAGE: usize = 1 << 20;
/// Messages that wait to be taken.
const WAITING: usize = 2;
/// Fast: it is read once, and encoded otherwise then.
const LEVEL: i32 = 1;

/// Messages, or why there are no more.
pub type Exports = BoxStream<'static, Result<ReplicaWrite, StorageError>>;

impl Leaf<'_> {
    /// All spans in an extent, each once, as messages of one tenant and epoch whose one part bears no request id. What is
    /// stored while they are taken may be missing. Dropping the stream ends the reading.
    pub fn export(self, extent: Extent) -> Exports {
        self.export_of(extent, None)
    }

    /// As [`Self::export`], of one day (since 1970-01-01, UTC) if any.
    pub fn export_of(self, extent: Extent, day: Option<u32>) -> Exports {
        let (view, damaged) = self
            .0
            .stored_view_of(day.map_or(TimeRange::ALL, range_of), Some(&extent));
        self.begin_export(extent, view, day, damaged)
    }

    /// As [`Self::export`], at least of what came since a time, for a replica whose log has lost that. What this store
    /// has lost itself is no obstacle: after a power cut each replica gives the others what it has.
    pub fn export_since(self, extent: Extent, since: UnixNanos) -> Exports {
        let mut view = self.0.stored_view();
        view.keep_blocks_from(self.0.first_block_since(since));
        self.begin_export(extent, view, None, false)
    }

    fn begin_export(self, extent: Extent, view: View, day: Option<u32>, damaged: bool) -> Exports {
        let (sender, receiver) = mpsc::channel(WAITING);
        let finder = self.0.block_finder();
        let no_thread = sender.clone();
        let begun = background::begin(move || {
            let export = Export {
                slots: extent.slots,
                day,
                finder,
                extent: RowExtent::new(extent),
                sender: sender.clone(),
            };
            let outcome = match damaged {
                true => Err(Stop::Failed(StorageError::corrupt("store", "some data cannot be read"))),
                false => export.view(&view),
            };
            if let Err(Stop::Failed(why)) = outcome {
                // Nobody need listen any more.
                let _ = sender.blocking_send(Err(why));
            }
        });
        if let Err(why) = begun {
            let _ = no_thread.try_send(Err(why));
        }
        drop(no_thread);
        Box::pin(futures::stream::unfold(receiver, |mut receiver| async move {
            let next = receiver.recv().await?;
            Some((next, receiver))
        }))
    }
}

pub(super) fn range_of(day: u32) -> TimeRange {
    let first = u64::from(day) * NANOS_PER_DAY;
    TimeRange::new(UnixNanos(first), UnixNanos(first + (NANOS_PER_DAY - 1)))
}

/// Why an export ends early.
enum Stop {
    Failed(StorageError),
    /// Nobody takes what it gives
    Left,
}

impl From<StorageError> for Stop {
    fn from(why: StorageError) -> Self {
        Self::Failed(why)
    }
}

struct Export {
    slots: u16,
    day: Option<u32>,
    finder: BlockFinder,
    extent: RowExtent,
    sender: mpsc::Sender<Result<ReplicaWrite, StorageError>>,
}

impl Export {
    fn view(&self, view: &View) -> Result<(), Stop> {
        let wanted = |day| self.day.is_none_or(|wanted| wanted == day);
        let blocks = view
            .blocks()
            .filter(|block| wanted(block.day) && self.extent.has_epoch(block.epoch()));
        for block in blocks {
            self.whole_block(view, block).inspect_err(|stop| {
                if let Stop::Failed(why) = stop {
                    self.finder.unreadable(block, why);
                }
            })?;
        }
        for head in view.batches() {
            let rows = head.batch.rows.len() as u32;
            let mut kept = match self.extent.of_batch(&head.batch) {
                KeptRows::Nothing => continue,
                KeptRows::All => RowSet::of_range(rows, 0..rows),
                KeptRows::Some(kept) => kept,
            };
            if let Some(current) = view.current_rows_of_head(head) {
                kept.intersect(&current);
            }
            let start = |row: &usize| head.batch.rows.get(*row).map_or(0, |row| row.start);
            let kept = kept.iter().map(|row| row as usize);
            let kept: Vec<usize> = kept.filter(|row| wanted(UnixNanos(start(row)).day())).collect();
            self.batch(&head.batch, &kept)?;
        }
        Ok(())
    }

    fn whole_block(&self, view: &View, block: &StoredBlock) -> Result<(), Stop> {
        let current = view.current_rows_of_block(block);
        let block = block.open()?;
        let tenants = block.header.tenants.iter().map(|of| TenantId(of.tenant));
        let mut kept = tenants.filter(|tenant| view.keeps(*tenant, block.day));
        kept.try_for_each(|tenant| self.block(&block, tenant, current.as_ref()))
    }

    fn block(&self, block: &Block, tenant: TenantId, current: Option<&RowSet>) -> Result<(), Stop> {
        let mut rows = block.rows(Caching::Skip);
        let mut kept = match self.extent.of_block(block.epoch(), tenant, &mut rows)? {
            KeptRows::Nothing => return Ok(()),
            KeptRows::All => RowSet::of_range(block.header.rows, rows.tenant_rows(tenant)),
            KeptRows::Some(kept) => kept,
        };
        if let Some(current) = current {
            kept.intersect(current);
        }
        for ranges in portions(&kept.ranges(), ROWS) {
            let batch = rows.read_rows(&ranges)?;
            let all: Vec<usize> = (0..batch.rows.len()).collect();
            self.batch(&batch, &all)?;
        }
        Ok(())
    }

    fn batch(&self, batch: &SpanBatch, rows: &[usize]) -> Result<(), Stop> {
        let each = batch.memory_bytes() / batch.rows.len().max(1);
        for rows in rows.chunks((MESSAGE / each.max(1)).max(1)) {
            let write = message(batch, rows, self.slots)?;
            self.sender.blocking_send(Ok(write)).map_err(|_| Stop::Left)?;
        }
        Ok(())
    }
}

/// Some rows of a batch as a write whose one part has no request id. `slots` is the cluster's number of them.
pub(super) fn message(batch: &SpanBatch, rows: &[usize], slots: u16) -> Result<ReplicaWrite, StorageError> {
    let mut out = MessageWriter::with_capacity(MESSAGE);
    batch.write_otlp(rows.to_vec(), &mut out)?;
    packed(batch, rows, slots, &out.finish())
}

/// The same, where these rows are written as `otlp`.
pub(super) fn packed(batch: &SpanBatch, rows: &[usize], slots: u16, otlp: &[u8]) -> Result<ReplicaWrite, StorageError> {
    let length = u32::try_from(otlp.len()).map_err(|_| StorageError::corrupt("spans", "more than 4 GiB at once"))?;
    let hashes = rows.iter().filter_map(|row| batch.rows.get(*row)).map(|row| row.hash);
    let slots: SlotSet = hashes.map(|hash| Slot::of_hash(hash, slots)).collect();
    let payload = zstd::bulk::compress(otlp, LEVEL).map_err(|e| StorageError::Directory(e.to_string()))?;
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

/// Ranges cut into portions of up to so many rows.
pub(super) fn portions(ranges: &[Range<u32>], rows: usize) -> Vec<Vec<Range<u32>>> {
    let (mut portions, mut portion, mut taken) = (Vec::new(), Vec::new(), 0);
    for range in ranges {
        let mut range = range.clone();
        while !range.is_empty() {
            let part = range.len().min(rows - taken);
            let end = range.start + part as u32;
            portion.push(range.start..end);
            (range.start, taken) = (end, taken + part);
            if taken == rows {
                portions.push(std::mem::take(&mut portion));
                taken = 0;
            }
        }
    }
    portions.extend(Some(portion).filter(|portion| !portion.is_empty()));
    portions
}
