//! Uploads some slots of a local partition as a run. Local blocks cannot be copied unchanged, because they also contain
//! rows of other slots. So their rows are read in time order and re-encoded.

use super::client::BucketClient;
use super::config::BucketSizeLimits;
use super::error::BucketError;
use super::format::{ObjectEntry, ObjectWriter, RunDescriptor, RunManifest};
use super::paths::{self, WriterIdentity};
use super::throttle::ColdWorkThrottle;
use super::{BucketStore, COLD_EPOCH};
use common_cluster::{Extent, SlotSet};
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::schedule::PoolThrottle as _;
use std::cell::Cell;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{Engine, StepFilter, StoreView, VariantSelector, background};
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockOptions, CachePolicy, StoredBlock, encode};

/// Rows that take this much memory form a block regardless of their number, because a block is read whole even for a
/// single trace.
const MAX_BLOCK_MEMORY: usize = 64 << 20;
/// Interval at which a job that waits for a request checks whether it was canceled.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl BucketStore {
    /// Uploads the part of a local partition that lies in `extent`: the visible variant, for all tenants that still
    /// retain the partition. That data must not be written to during the upload. [`Self::commit_partition`] deletes the
    /// objects that a failed attempt leaves behind.
    ///
    /// # Errors
    /// Fails if some of the data cannot be read, or cannot be written to the bucket.
    pub async fn write(
        &self,
        engine: &Engine,
        day: Date,
        extent: Extent,
        writer: &WriterIdentity,
    ) -> Result<RunDescriptor, BucketError> {
        let view = flushed_view(engine, day, &extent).await?;
        let writer = writer.clone();
        self.run_job(move |worker| {
            let mut upload = RunUploader::new(worker, writer, day);
            let mut blocks: Vec<_> = view.blocks().filter(|block| block.day == day).collect();
            blocks.sort_by_key(|block| (block.summary.min_start, block.id));
            for block in blocks {
                worker.checkpoint()?;
                for batch in rows_to_upload(&view, block, &extent)? {
                    upload.add_rows(batch)?;
                }
            }
            upload.flush_object()?;
            let mut slots = SlotSet::new();
            extent.ranges.iter().for_each(|range| slots.extend(&range.slots));
            upload.finish(extent.slots, slots)
        })
        .await
    }

    /// Runs a long job on a low-priority thread.
    pub(super) async fn run_job<T: Send + 'static>(
        &self,
        job: impl FnOnce(&BucketWorker) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        let caller_alive = Arc::new(());
        let worker = BucketWorker {
            client: self.client.clone(),
            caller: Arc::downgrade(&caller_alive),
            throttle: self.reader.throttle.clone(),
            working_since: Cell::new(Instant::now()),
            sizes: self.sizes,
        };
        let _cold_work = self.reader.throttle.begin();
        background::run(move || Ok(job(&worker))).await?
    }
}

/// Returns a view in which all rows of the partition are in blocks. Flushes the heads if necessary.
pub(super) async fn flushed_view(engine: &Engine, day: Date, extent: &Extent) -> Result<StoreView, StorageError> {
    let range = day.time_range();
    let has_heads = |view: &StoreView| {
        let heads = view.batches();
        let overlapping = heads.filter(|head| range.overlaps(UnixNanos(head.min_start), UnixNanos(head.max_start)));
        let mut rows = overlapping.flat_map(|head| &head.batch.rows);
        rows.any(|row| UnixNanos(row.start).day() == day)
    };
    if has_heads(&engine.stored_view()) {
        engine.force_flush().await?;
    }
    let (view, is_incomplete) = engine.view_for(VariantSelector::Visible, range, Some(extent));
    if is_incomplete {
        return Err(StorageError::corrupt("store", "part of the partition cannot be read"));
    }
    if has_heads(&view) {
        return Err(StorageError::Directory("the partition is still receiving spans".into()));
    }
    Ok(view.blocks_in_range(range))
}

/// Returns the rows of a block to upload, in one batch per tenant.
pub(super) fn rows_to_upload(
    view: &StoreView,
    block: &StoredBlock,
    extent: &Extent,
) -> Result<Vec<SpanBatch>, StorageError> {
    if extent.slots_at(block.epoch()).is_empty() {
        return Ok(Vec::new());
    }
    let filter = StepFilter {
        extent: extent.clone(),
        starts: TimeRange::ALL,
    };
    let open = block.open()?;
    let mut rows = open.rows(CachePolicy::NoFill);
    let by_tenant = filter.current_block_rows(view, block, &mut rows)?;
    by_tenant
        .iter()
        .map(|(_, kept)| rows.read_rows(&kept.ranges()))
        .collect()
}

/// Blocking access to the bucket, for a job on a background thread.
pub(super) struct BucketWorker {
    pub(super) client: Arc<BucketClient>,
    /// The future that waits for the job holds the only strong reference, so dropping it cancels the job.
    caller: Weak<()>,
    throttle: Arc<ColdWorkThrottle>,
    /// The last time the thread slept or waited for a request.
    working_since: Cell<Instant>,
    pub(super) sizes: BucketSizeLimits,
}

impl BucketWorker {
    /// Must be called for each block. Sleeps while queries of recent data are arriving, and fails once the caller has
    /// stopped waiting for the job.
    pub(super) fn checkpoint(&self) -> Result<(), BucketError> {
        self.throttle.after_time_slice(self.working_since.get().elapsed());
        self.working_since.set(Instant::now());
        if self.is_canceled() {
            return Err(StorageError::Closed.into());
        }
        Ok(())
    }

    fn is_canceled(&self) -> bool {
        self.caller.strong_count() == 0
    }

    /// Blocks until a request completes or the job is canceled.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, BucketError>>) -> Result<T, BucketError> {
        self.checkpoint()?;
        // A request may be retried for minutes, which must not delay a shutdown.
        let canceled = async {
            while !self.is_canceled() {
                tokio::time::sleep(CANCEL_CHECK_INTERVAL).await;
            }
        };
        let outcome = self.client.runtime().block_on(async {
            tokio::select! {
                outcome = request => outcome,
                () = canceled => Err(StorageError::Closed.into()),
            }
        });
        self.working_since.set(Instant::now());
        outcome
    }
}

/// Writes a run: collects rows into blocks and blocks into objects, and uploads them.
pub(super) struct RunUploader<'w> {
    worker: &'w BucketWorker,
    writer: WriterIdentity,
    day: Date,
    /// Rows for the next block.
    batches: Vec<Arc<SpanBatch>>,
    rows: usize,
    memory: usize,
    pub(super) current_object: ObjectWriter,
    /// The objects that are already in the bucket.
    pub(super) objects: Vec<ObjectEntry>,
}

impl<'w> RunUploader<'w> {
    pub(super) fn new(worker: &'w BucketWorker, writer: WriterIdentity, day: Date) -> Self {
        Self {
            worker,
            writer,
            day,
            batches: Vec::new(),
            rows: 0,
            memory: 0,
            current_object: ObjectWriter::default(),
            objects: Vec::new(),
        }
    }

    pub(super) fn add_rows(&mut self, mut batch: SpanBatch) -> Result<(), BucketError> {
        let rows = batch.rows.len();
        let memory = batch.memory_bytes();
        if self.rows + rows > self.worker.sizes.block_rows || self.memory + memory > MAX_BLOCK_MEMORY {
            self.flush_block()?;
        }
        if self.current_object.is_full(self.worker.sizes.object_bytes) {
            self.flush_object()?;
        }
        batch.epoch = COLD_EPOCH;
        self.batches.push(batch.into());
        self.rows += rows;
        self.memory += memory;
        Ok(())
    }

    fn flush_block(&mut self) -> Result<(), StorageError> {
        self.rows = 0;
        self.memory = 0;
        let blocks = encode(&std::mem::take(&mut self.batches), &BlockOptions::default())?;
        blocks.into_iter().try_for_each(|block| self.current_object.add(block))
    }

    /// Uploads all buffered rows and blocks as an object.
    pub(super) fn flush_object(&mut self) -> Result<(), BucketError> {
        self.flush_block()?;
        if !self.current_object.is_empty() {
            let name = self.writer.new_name(self.day, paths::SPANS_KIND)?;
            let (entry, bytes) = std::mem::take(&mut self.current_object).finish(name)?;
            self.worker.wait(self.worker.client.put(&entry.name, bytes))?;
            self.objects.push(entry);
        }
        Ok(())
    }

    /// Uploads the manifest. It is written last, so that all objects that it lists exist.
    pub(super) fn finish(self, slot_count: u16, slots: SlotSet) -> Result<RunDescriptor, BucketError> {
        let manifest = RunManifest {
            day: self.day,
            slot_count,
            slots,
            objects: self.objects,
        };
        let (run, bytes) = manifest.encode(self.writer.new_name(self.day, paths::MANIFEST_KIND)?)?;
        self.worker.wait(self.worker.client.put(&run.manifest, bytes.into()))?;
        Ok(run)
    }
}
