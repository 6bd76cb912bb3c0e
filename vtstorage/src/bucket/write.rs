//! Some slots of a store's day become a run. A store's blocks cannot be copied as they are: they have rows of other slots, too. So
//! their rows are read in the order of time, and encoded anew.

use super::client::Client;
use super::config::Sizes;
use super::error::BucketError;
use super::format::{Manifest, ObjectEntry, ObjectWriter, Run};
use super::pace::Pace;
use super::paths::{self, Writer};
use super::{Bucket, EPOCH};
use crate::engine::batch::SpanBatch;
use crate::engine::block::{BlockOptions, Caching, KeptRows, StoredBlock, encode};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::engine::store::{Engine, Sight, View, background};
use common::cluster::{Extent, SlotSet};
use common::schedule::Restraint as _;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::cell::Cell;
use std::sync::{Arc, Weak};
use std::time::Instant;

/// Rows that take so much memory become a block, however few they are: a block is read whole for a single trace.
const BLOCK_MEMORY: usize = 64 << 20;

impl Bucket {
    /// Writes what a store has of a day in an extent: the edition that is shown, of all tenants that keep the day. Nothing of that may
    /// be written to the store meanwhile. What an attempt that fails leaves behind, [`Self::settle`] deletes.
    ///
    /// # Errors
    /// When some of it cannot be read, or the bucket does not take it.
    pub async fn write(&self, engine: &Engine, day: u32, extent: Extent, writer: &Writer) -> Result<Run, BucketError> {
        let view = view_of(engine, day, &extent).await?;
        let writer = writer.clone();
        self.work(move |work| {
            let mut upload = Upload::new(work, writer, day);
            let mut blocks: Vec<_> = view.blocks().filter(|block| block.day == day).collect();
            blocks.sort_by_key(|block| (block.summary.min_start, block.id));
            for block in blocks {
                work.go_on()?;
                for batch in rows_of(&view, block, &extent)? {
                    upload.add_rows(batch)?;
                }
            }
            upload.end_object()?;
            let mut slots = SlotSet::new();
            extent.ranges.iter().for_each(|range| slots.extend(&range.slots));
            upload.finish(extent.slots, slots)
        })
        .await
    }

    /// Does long work on a thread that can wait.
    pub(super) async fn work<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Work) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        let waiting = Arc::new(());
        let work = Work {
            client: self.client.clone(),
            caller: Arc::downgrade(&waiting),
            pace: self.reader.pace.clone(),
            working_since: Cell::new(Instant::now()),
            sizes: self.sizes,
        };
        let _cold = self.reader.pace.begin();
        background::done(move || Ok(job(&work))).await?
    }
}

/// A view that has all rows of the day in blocks.
async fn view_of(engine: &Engine, day: u32, extent: &Extent) -> Result<View, StorageError> {
    let first = u64::from(day).saturating_mul(NANOS_PER_DAY);
    let range = TimeRange::new(UnixNanos(first), UnixNanos(first.saturating_add(NANOS_PER_DAY - 1)));
    let has_heads = |view: &View| {
        let heads = view.batches();
        let near = heads.filter(|head| range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start)));
        let mut rows = near.flat_map(|head| &head.batch.rows);
        rows.any(|row| UnixNanos(row.start).day() == day)
    };
    if has_heads(&engine.stored_view()) {
        engine.force_flush().await?;
    }
    match engine.view_for(Sight::Shown, range, Some(extent)) {
        (_, true) => Err(StorageError::corrupt("store", "part of the partition cannot be read")),
        (view, _) if has_heads(&view) => Err(StorageError::Directory("the partition is still receiving spans".into())),
        (view, _) => Ok(view.of_days(range)),
    }
}

/// The rows of a block that go to the bucket, by tenant.
fn rows_of(view: &View, block: &StoredBlock, extent: &Extent) -> Result<Vec<SpanBatch>, StorageError> {
    let slots = extent.slots_at(block.epoch());
    if slots.is_empty() {
        return Ok(Vec::new());
    }
    let (open, current) = (block.open()?, view.current_rows_of_block(block));
    let (mut rows, mut batches) = (open.rows(Caching::Skip), Vec::new());
    let tenants = block.summary.tenants.iter();
    for tenant in tenants.filter(|tenant| view.keeps(**tenant, block.day)) {
        let mut kept = match rows.slots_kept(*tenant, extent.slots, &slots)? {
            KeptRows::Nothing => continue,
            KeptRows::All => RowSet::of_range(rows.rows(), rows.tenant_rows(*tenant)),
            KeptRows::Some(kept) => kept,
        };
        if let Some(current) = &current {
            kept.intersect(current);
        }
        if !kept.is_empty() {
            batches.push(rows.read_rows(&kept.ranges())?);
        }
    }
    Ok(batches)
}

/// The bucket as a thread that may block has it.
pub(super) struct Work {
    pub(super) client: Arc<Client>,
    caller: Weak<()>,
    pace: Arc<Pace>,
    /// It has neither rested nor waited since then
    working_since: Cell<Instant>,
    sizes: Sizes,
}

impl Work {
    /// To be called for each block: it rests while queries of recent days come, and fails once nobody waits for the outcome.
    pub(super) fn go_on(&self) -> Result<(), BucketError> {
        self.pace.rest(self.working_since.get().elapsed());
        self.working_since.set(Instant::now());
        match self.caller.strong_count() {
            0 => Err(StorageError::Closed.into()),
            _ => Ok(()),
        }
    }

    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, BucketError>>) -> Result<T, BucketError> {
        self.go_on()?;
        // A request may be retried for minutes, which must not hold up a shutdown.
        let abandoned = async {
            while self.caller.strong_count() > 0 {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        };
        let outcome = self.client.threads().block_on(async {
            tokio::select! {
                outcome = request => outcome,
                () = abandoned => Err(StorageError::Closed.into()),
            }
        });
        self.working_since.set(Instant::now());
        outcome
    }
}

/// A run that is being written.
pub(super) struct Upload<'w> {
    work: &'w Work,
    writer: Writer,
    day: u32,
    /// Rows of the next block
    batches: Vec<Arc<SpanBatch>>,
    rows: usize,
    memory: usize,
    pub(super) object: ObjectWriter,
    /// Those that are in the bucket
    pub(super) objects: Vec<ObjectEntry>,
}

impl<'w> Upload<'w> {
    pub(super) fn new(work: &'w Work, writer: Writer, day: u32) -> Self {
        Self {
            work,
            writer,
            day,
            batches: Vec::new(),
            rows: 0,
            memory: 0,
            object: ObjectWriter::default(),
            objects: Vec::new(),
        }
    }

    pub(super) fn add_rows(&mut self, mut batch: SpanBatch) -> Result<(), BucketError> {
        let (rows, memory) = (batch.rows.len(), batch.memory_bytes());
        if self.rows + rows > self.work.sizes.block_rows || self.memory + memory > BLOCK_MEMORY {
            self.end_block()?;
        }
        if self.object.is_full(self.work.sizes.object) {
            self.end_object()?;
        }
        batch.epoch = EPOCH;
        self.batches.push(batch.into());
        self.rows += rows;
        self.memory += memory;
        Ok(())
    }

    fn end_block(&mut self) -> Result<(), StorageError> {
        (self.rows, self.memory) = (0, 0);
        let blocks = encode(&std::mem::take(&mut self.batches), &BlockOptions::default())?;
        blocks.into_iter().try_for_each(|block| self.object.add(block))
    }

    /// Stores what is in no object yet.
    pub(super) fn end_object(&mut self) -> Result<(), BucketError> {
        self.end_block()?;
        if !self.object.is_empty() {
            let name = self.writer.new_name(self.day, paths::SPANS)?;
            let (entry, bytes) = std::mem::take(&mut self.object).finish(name)?;
            self.work.wait(self.work.client.put(&entry.name, bytes))?;
            self.objects.push(entry);
        }
        Ok(())
    }

    /// Stores the manifest: last, so that all is there that it names.
    pub(super) fn finish(self, slot_count: u16, slots: SlotSet) -> Result<Run, BucketError> {
        let manifest = Manifest {
            day: self.day,
            slot_count,
            slots,
            objects: self.objects,
        };
        let (run, bytes) = manifest.to_run(self.writer.new_name(self.day, paths::MANIFEST)?)?;
        self.work.wait(self.work.client.put(&run.manifest, bytes.into()))?;
        Ok(run)
    }
}
