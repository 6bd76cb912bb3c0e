//! Tiered storage on a node: moves old partitions to object storage and manages them there. The list of cold partitions
//! is replicated metadata ([`common_cluster::TieringState`]); [`vtstorage_object_storage`] writes and reads the
//! objects.
//!
//! | Module | Purpose |
//! |---|---|
//! | `query` | Runs queries over local and cold partitions together |
//! | `closing`, `reopen` | Makes partitions read-only when they are due, and writable again on request |
//! | `merge_reopened` | Leader task: adds the new spans of a reopened cold partition to it |
//! | `upload` | Uploads this node's share of a partition and verifies it |
//! | `leader`, `rewrite` | Leader tasks: starting the next move, releasing local copies, retention, erasure |
//! | `downsample` | Leader task: downsamples partitions that were moved in full |
//! | `folder`, `marker`, `lease` | Checks that the flags name the right bucket, and who owns a folder in it |
//! | `adopt`, `merge`, `take_over` | After a restore: reads the predecessor's folder and takes it over |
//! | `read_only`, `take_over_effect` | Before the takeover: keeps jobs from writing; lists what it would delete |
//! | `restored` | Right after a restore: reports what the backup does not know about the bucket |
//! | `gc`, `inventory` | Deletes unreferenced objects; keeps local indexes and usage statistics up to date |
//! | `report`, `repair` | Status for operators, and recovery from lost objects |
//! | `metadata`, `config` | Commits metadata changes; flags |
//!
//! All steps that write or delete run sequentially in one loop. Each step acts on the current state, so work that a
//! crash or failure left unfinished is picked up again.

mod adopt;
mod closing;
mod config;
mod downsample;
mod folder;
mod gc;
mod inventory;
mod leader;
mod lease;
mod marker;
mod merge;
mod merge_reopened;
mod metadata;
mod query;
mod read_only;
mod reopen;
mod repair;
mod report;
mod restored;
mod rewrite;
mod take_over;
mod take_over_effect;
#[cfg(test)]
mod tests;
mod upload;

pub use config::TieringConfig;
pub(crate) use folder::load_store_name;
pub(crate) use report::TieringApiDoc;

use super::closing_gate::ClosingGate;
use super::metadata_store::{MetadataError, MetadataStore};
use crate::job::{BackgroundJob, JobRunner};
use crate::snapshots::RestoreRecord;
use common_base::backoff::Backoff;
use common_cluster::{
    ColdRun, DownsamplingState, NodeId, PredecessorFolder, SlotSet, TieringChange, TieringFolder, TieringState,
};
use common_model::date::Date;
use common_plan::contract::WriteError;
use config::TieringPolicy;
use lease::LeaseHolder;
use metadata::{TieringMetadata, TieringSnapshot};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::Engine;
use vtstorage_object_storage::{BucketError, BucketStore, RunDescriptor};

/// Interval between two checks for pending work.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Subdirectory of the data directory that caches the indexes of cold partitions. It is not part of snapshots.
const INDEX_DIR: &str = "bucket-index";

/// The reason why a tiering operation failed.
#[derive(Debug, thiserror::Error)]
enum TieringError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(
        "--bucket.url={url} lacks the marker object {marker} that was written to {written_to}: correct the flag, or \
         copy the whole bucket. If only the marker is lost, run `vtctl bucket repair`; if the bucket is permanently \
         lost, run `vtctl bucket discard all`"
    )]
    NoMarker {
        url: String,
        marker: String,
        written_to: String,
    },
    #[error(
        "another process has just changed {name} in the bucket. If this persists, the server mishandles conditional writes: set \
         AWS_CONDITIONAL_PUT=disabled"
    )]
    MarkerChanged { name: String },
    #[error(
        "--bucket.url={url} has none of the folders {folders:?} that this deployment reads: correct the flag. If the \
         bucket is permanently lost, run `vtctl bucket discard all`"
    )]
    NoPredecessor { url: String, folders: Vec<String> },
    #[error("the leader does not own a folder in the bucket yet")]
    NotOwner,
    #[error(
        "writes and deletions in the bucket are suspended after a forced recovery, because the excluded storage nodes \
         may still use it. Bring them back, replace them, or run `vtctl remove NODE` for each"
    )]
    SuspendedAfterForcedRecovery,
    #[error("this node has no --bucket.url")]
    BucketNotConfigured,
    #[error("expected a date such as 2026-03-14, or `all`, got {0:?}")]
    InvalidDate(String),
    #[error("partition {0} is not in the bucket")]
    NotInBucket(Date),
    /// An admin request was rejected because it would do harm.
    #[error(transparent)]
    Rejected(#[from] take_over::TakeOverRejection),
    #[error("the attempt was aborted")]
    Aborted,
    #[error("{day}, node {node}: {cause}")]
    UploadFailed { day: Date, node: NodeId, cause: Box<Self> },
    #[error("what was read back of slot {slot} is not what is on the disk")]
    ReadBackDiffers { slot: u16 },
    #[error("the folder in the bucket has just changed")]
    FolderChanged,
    #[error("another deployment now owns the folder {0} in the bucket: nothing is deleted there")]
    FolderLost(String),
    #[error("--bucket.adopt={folder}: the folder does not exist or contains no partitions; the bucket has {folders:?}")]
    NoSuchFolder { folder: String, folders: Vec<String> },
    #[error("this node has not received the list of erasure {0} yet")]
    ErasureListMissing(u64),
}

impl TieringError {
    fn no_marker(bucket: &BucketStore, own_folder: &TieringFolder) -> Self {
        Self::NoMarker {
            url: bucket.url().to_owned(),
            marker: marker::FolderMarker::object_name(&own_folder.name),
            written_to: own_folder.url.clone(),
        }
    }

    /// True if a job had to write, which a restored or cloned store must not do yet. That is not a fault.
    fn needs_takeover(&self) -> bool {
        matches!(self, Self::Bucket(BucketError::ReadOnly))
    }

    /// True if an object is missing or corrupt, as opposed to the bucket being unreachable.
    fn is_data_loss(&self) -> bool {
        matches!(self, Self::Bucket(error) if error.is_loss())
    }
}

/// The bucket and tiering policy configured by flags. It is opened before the store, so that invalid flags stop the
/// process immediately.
pub struct ConfiguredBucket {
    bucket: Option<BucketStore>,
    policy: TieringPolicy,
    directory: Box<Path>,
}

impl ConfiguredBucket {
    /// Opens the bucket without sending a request, so a node can start while its bucket is down. `directory` is the
    /// node's `--storageDataPath`.
    ///
    /// # Errors
    /// Fails if the flags or the credentials are invalid.
    pub fn open(config: &TieringConfig, directory: &Path) -> io::Result<Self> {
        let bucket = BucketStore::open(&config.bucket, &directory.join(INDEX_DIR)).map_err(io::Error::other)?;
        Ok(Self {
            policy: config.policy(bucket.is_some()).map_err(io::Error::other)?,
            bucket,
            directory: directory.into(),
        })
    }
}

/// Runs the tiering jobs of one node, and serves queries that may need cold partitions.
pub struct TieringService {
    engine: Arc<Engine>,
    bucket: Option<BucketStore>,
    policy: TieringPolicy,
    metadata: TieringMetadata,
    lease: LeaseHolder,
    /// Local directory with the indexes of cold partitions.
    index_dir: PathBuf,
    /// Ends the backoff after a failed round, because an admin request may have removed the cause.
    wake: Notify,
    /// The error of the last health check of the bucket, if it failed.
    health_error: Mutex<Option<String>>,
    runner: JobRunner,
    /// On the leader, the reason why a partition that is due cannot be downsampled.
    downsampling_error: Mutex<Option<String>>,
    /// On the leader, the partitions whose last adoption failed because it had to write to the bucket.
    adoptions_needing_takeover: Mutex<Vec<Date>>,
    /// The time at which [`Self::run`] was called.
    started_at: OnceLock<Instant>,
    has_unacknowledged_restore: bool,
    /// The folders in the bucket. They are listed only after a restore.
    folders_at_startup: Mutex<Vec<String>>,
}

/// State that the tiering loop keeps between rounds. All of it can be rebuilt.
#[derive(Default)]
struct TieringLoopState {
    closing_gate: ClosingGate,
    leader: leader::TieringLeaderState,
    inventory: inventory::ColdInventory,
    gc: gc::ObjectGcState,
}

struct TieringJob<'s> {
    service: &'s TieringService,
    loop_state: TieringLoopState,
}

impl BackgroundJob for TieringJob<'_> {
    const NAME: &'static str = "tiering";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(30));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = TieringError;

    async fn step(&mut self) -> Result<(), TieringError> {
        self.service.run_round(&mut self.loop_state).await
    }

    async fn wait_for_wakeup(&mut self) {
        self.service.wake.notified().await;
    }
}

impl TieringService {
    /// Creates the service. The caller must run [`Self::run`].
    ///
    /// # Errors
    /// Fails if the name that identifies this store in the bucket cannot be read or persisted.
    pub fn new(
        engine: Arc<Engine>,
        store: Arc<dyn MetadataStore>,
        configured: ConfiguredBucket,
    ) -> io::Result<Arc<Self>> {
        let needs_name = configured.bucket.is_some() && store.state().is_some_and(|state| state.is_standalone());
        let standalone_name = folder::load_store_name(&configured.directory, needs_name)?;
        engine.with_tiering_status(|findings| findings.is_unconfigured = configured.bucket.is_none());
        Ok(Arc::new(Self {
            engine,
            lease: LeaseHolder::new(&configured.directory, configured.policy.lease_period),
            index_dir: configured.directory.join(INDEX_DIR),
            wake: Notify::new(),
            bucket: configured.bucket,
            policy: configured.policy,
            runner: JobRunner::watching(store.states()),
            metadata: TieringMetadata::new(store, standalone_name),
            health_error: Mutex::default(),
            downsampling_error: Mutex::default(),
            adoptions_needing_takeover: Mutex::default(),
            started_at: OnceLock::new(),
            has_unacknowledged_restore: RestoreRecord::is_unacknowledged(&configured.directory),
            folders_at_startup: Mutex::default(),
        }))
    }

    /// Returns the name under which this data directory owns or owned a folder in the bucket; empty if it has none.
    pub(super) fn standalone_name(&self) -> &str {
        &self.metadata.standalone_name
    }

    /// Runs all tiering tasks until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        self.started_at.get_or_init(Instant::now);
        let job = TieringJob {
            service: &self,
            loop_state: TieringLoopState::default(),
        };
        // Separate tasks: uploading a partition can be slow, and requests to a failing bucket can take long to time
        // out.
        tokio::join!(
            self.runner.run(job),
            self.run_health_checks(),
            self.publish_status(),
            self.list_folders_after_restore(),
            self.recheck_failed_reads()
        );
    }

    /// Runs each step once. A failed step does not block the others.
    async fn run_round(&self, loop_state: &mut TieringLoopState) -> Result<(), TieringError> {
        if self.metadata.has_pending_import() {
            return Ok(());
        }
        let expiry_result = self.expire_cold_partitions().await;
        let Some(configured) = &self.bucket else {
            return expiry_result.and(self.run_round_without_bucket().await);
        };
        let bucket = &self.bucket_for_jobs(configured);
        let inventory_result = self.refresh_inventory(bucket, &mut loop_state.inventory).await;
        // Also runs before the next move begins: only garbage collection writes the record of the partition that has
        // just moved, and a restored store depends on that record. If it fails, the second call below reports the
        // error.
        let _recorded = self.collect_garbage_if_due(bucket, &mut loop_state.gc).await;
        // Boxed, because the futures are otherwise nested too deeply for the compiler.
        let leader_result = Box::pin(self.run_leader_round(bucket, loop_state)).await;
        // The leader may just have found that this store is a copy.
        let bucket = &self.bucket_for_jobs(configured);
        let close_result = self.close_if_due(bucket, &mut loop_state.closing_gate).await;
        let upload_result = self.upload_if_assigned(bucket, &mut loop_state.gc).await;
        let gc_result = self.collect_garbage_if_due(bucket, &mut loop_state.gc).await;
        leader_result
            .and(close_result)
            .and(upload_result)
            .and(gc_result)
            .and(inventory_result)
            .and(expiry_result)
    }

    /// Removes partitions past their retention from the metadata. This needs neither the bucket nor the lease, so
    /// partitions expire even while the bucket is lost. Only the lease holder deletes their objects.
    async fn expire_cold_partitions(&self) -> Result<(), TieringError> {
        if !self.metadata.store.is_leader() || self.engine.cold_partitions().days.is_empty() {
            return Ok(());
        }
        let snapshot = self.metadata.snapshot()?;
        if snapshot
            .tiering
            .days
            .range(..snapshot.context.first_day)
            .next()
            .is_none()
        {
            return Ok(());
        }
        tracing::info!(before = %snapshot.context.first_day, "partitions in the bucket are past their retention");
        self.metadata.commit(TieringChange::DropExpired).await
    }

    /// Runs a round without `--bucket.url`. A store that once had a bucket no longer needs one after its last cold
    /// partition is gone.
    async fn run_round_without_bucket(&self) -> Result<(), TieringError> {
        let tiering = self.engine.cold_partitions();
        // The indexes and rollups contain service and operation names, which erasures must also remove.
        if tiering.generation > 0 && tiering.days.is_empty() && self.index_dir.exists() {
            self.engine.purge_cold_rollups(&tiering).await?;
            let removed = tokio::fs::remove_dir_all(&self.index_dir).await;
            removed.map_err(|error| StorageError::Directory(format!("{}: {error}", self.index_dir.display())))?;
        }
        if tiering.folder.is_none() {
            return Ok(());
        }
        let Some(snapshot) = self.metadata.try_snapshot() else {
            return Ok(());
        };
        if self.metadata.store.is_leader() && snapshot.tiering.job.is_some() {
            return self.abort_job(snapshot.tiering.generation, None).await;
        }
        if snapshot.tiering.days.is_empty() && snapshot.tiering.has_applied_erasure(snapshot.context.erasure) {
            self.engine
                .with_tiering_status(|findings| findings.erased_through = snapshot.context.erasure);
        }
        Ok(())
    }
}

impl TieringSnapshot {
    /// Number of past days that any tenant retains, including the trash.
    fn days_kept(&self) -> u32 {
        self.context.today.days_since(self.context.first_day)
    }

    /// True for this store's own folder and for the folders of its predecessors.
    fn knows_folder(&self, folder: &str) -> bool {
        self.may_change_folder(folder) || self.tiering.predecessors.contains_key(folder)
    }

    fn may_change_folder(&self, folder: &str) -> bool {
        self.tiering
            .folder
            .as_ref()
            .is_some_and(|own_folder| own_folder.name == folder)
            || self
                .tiering
                .predecessors
                .get(folder)
                .is_some_and(PredecessorFolder::is_writable)
    }

    /// True if cold partitions may still contain spans that must be erased.
    fn has_pending_erasure(&self) -> bool {
        !self.tiering.days.is_empty()
            && self
                .erasures
                .active()
                .any(|erasure| erasure.number > self.tiering.erased)
    }
}

fn to_stored_run(day: Date, cold_run: &ColdRun) -> RunDescriptor {
    RunDescriptor {
        day,
        manifest: cold_run.manifest.clone(),
        checksum: cold_run.checksum,
        spans: cold_run.spans,
        bytes: cold_run.bytes,
    }
}

fn to_cold_run(run: RunDescriptor, slots: SlotSet) -> ColdRun {
    ColdRun {
        slots,
        manifest: run.manifest,
        checksum: run.checksum,
        spans: run.spans,
        bytes: run.bytes,
    }
}

/// Returns the runs of the selected days that contain any of `slots`, or all their runs if `slots` is `None`. Includes
/// both variants of a partition that has two.
fn runs_of_all_variants(
    tiering: &TieringState,
    includes_day: impl Fn(Date) -> bool,
    slots: Option<&SlotSet>,
) -> Vec<RunDescriptor> {
    let partitions = tiering.days.iter().filter(|(day, _)| includes_day(**day));
    let all = partitions.flat_map(|(day, partition)| partition.all_runs().map(|run| (*day, run)));
    filter_runs_by_slots(all, slots)
}

/// Like `runs_of_all_variants`, but for one variant of each partition: the one that `downsampling` makes visible, or
/// the fullest one if it is `None`.
fn visible_runs(
    tiering: &TieringState,
    downsampling: Option<&DownsamplingState>,
    includes_day: impl Fn(Date) -> bool,
    slots: Option<&SlotSet>,
) -> Vec<RunDescriptor> {
    let record = |day: &Date| downsampling.and_then(|downsampling| downsampling.days.get(day));
    let partitions = tiering.days.iter().filter(|(day, _)| includes_day(**day));
    let all = partitions.flat_map(|(day, partition)| partition.visible_runs(record(day)).iter().map(|run| (*day, run)));
    filter_runs_by_slots(all, slots)
}

fn filter_runs_by_slots<'r>(
    runs: impl Iterator<Item = (Date, &'r ColdRun)>,
    slots: Option<&SlotSet>,
) -> Vec<RunDescriptor> {
    let runs = runs.filter(|(_, run)| slots.is_none_or(|slots| !run.slots.intersection(slots).is_empty()));
    runs.map(|(day, run)| to_stored_run(day, run)).collect()
}
