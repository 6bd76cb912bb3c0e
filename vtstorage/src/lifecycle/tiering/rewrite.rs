//! Leader task that rewrites cold partitions. A rewrite removes erased spans, tenants whose retention has ended, a
//! variant that can never become visible again, and lost objects if an operator requests that. Adopted partitions go
//! through the same path, so that they bring back no erased spans.

use super::adopt::{PendingAdoption, PredecessorListings};
use super::folder::OwnedFolder;
use super::gc::ObjectGcState;
use super::inventory::ColdInventory;
use super::marker::JobId;
use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService, to_cold_run, to_stored_run};
use common_cluster::{ColdPartition, ColdRun, DownsamplingStage, ErasureRecord, TieringChange};
use common_model::date::Date;
use common_model::erasure::{ErasureList, sha256};
use std::sync::Arc;
use vtstorage_engine::store::Failpoint;
use vtstorage_object_storage::{BucketStore, RemovalSpec, WriterIdentity};

impl TieringService {
    pub(super) async fn rewrite_if_due(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        predecessors: &PredecessorListings,
        inventory: &ColdInventory,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let tiering = &snapshot.tiering;
        let has_obsolete_variant = |(day, partition): (&Date, &ColdPartition)| {
            partition.has_obsolete_variant(snapshot.context.downsampling.days.get(day))
        };
        let adoptions = predecessors.due_adoptions(snapshot);
        let has_other_work = !adoptions.is_empty()
            || inventory.has_expired_tenant_data(snapshot)
            || tiering.has_unmerged_runs()
            || tiering.days.iter().any(has_obsolete_variant);
        // A job found here was left unfinished by another leader, or by this one before a restart.
        let is_unfinished = tiering.job.is_some() && tiering.current_upload().is_none();
        let is_urgent = snapshot.has_pending_erasure()
            || is_unfinished
            || tiering.to_repair.iter().any(|day| tiering.days.contains_key(day));
        if !(is_urgent || (has_other_work && tiering.job.is_none())) {
            return Ok(());
        }
        let folder = self.verify_write_access(bucket).await?;
        let job @ JobId { generation, token } = folder.next_job();
        let begin = TieringChange::BeginRewrite { generation, token };
        self.metadata.commit(begin).await?;
        let job_future = async {
            self.lease.record_job(bucket, &folder.name, job).await?;
            let adoption_result = self.adopt_all(bucket, &folder, generation, &adoptions, gc).await;
            self.rewrite_all(bucket, &folder, generation, gc).await?;
            Ok(adoption_result)
        };
        match job_future.await {
            // A partition that cannot be adopted does not block erasures.
            Ok(adoption_result) => self
                .metadata
                .commit(TieringChange::EndRewrite { generation })
                .await
                .and(adoption_result),
            Err(error) => self.abort_job(generation, None).await.and(Err(error)),
        }
    }

    /// Prepares a job that applies all erasures with a number above the one returned by `last_applied_erasure`.
    pub(super) async fn begin_rewrite<'a>(
        &'a self,
        bucket: &'a BucketStore,
        writer: WriterIdentity,
        last_applied_erasure: impl FnOnce(&TieringSnapshot) -> u64,
    ) -> Result<RewriteJob<'a>, TieringError> {
        // Read the state only now, so that it includes all erasures that the job will count as applied.
        let snapshot = self.metadata.latest_snapshot().await?;
        let last_applied = last_applied_erasure(&snapshot);
        let mut lists = Vec::new();
        for erasure in snapshot
            .erasures
            .active()
            .filter(|erasure| erasure.number > last_applied)
        {
            lists.push(self.load_erasure_list(erasure).await?);
        }
        Ok(RewriteJob {
            service: self,
            bucket,
            writer,
            snapshot,
            erasure_lists: lists,
        })
    }

    /// Adopts all pending partitions. A failed partition does not block the others.
    async fn adopt_all(
        &self,
        bucket: &BucketStore,
        folder: &OwnedFolder,
        generation: u64,
        adoptions: &[PendingAdoption],
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        if adoptions.is_empty() {
            return Ok(());
        }
        let rewrite = self.begin_rewrite(bucket, folder.writer(generation), |_| 0).await?;
        let mut outcome = Ok(());
        let mut needing_takeover = Vec::new();
        for adoption in adoptions {
            let result = rewrite.adopt(adoption).await;
            if result.as_ref().is_err_and(TieringError::needs_takeover) {
                needing_takeover.push(adoption.day);
            }
            outcome = outcome.and(result);
            gc.mark_dirty(adoption.day);
        }
        *self.adoptions_needing_takeover.lock() = needing_takeover;
        outcome
    }

    /// Rewrites all partitions that need it. A failed partition does not block the others.
    async fn rewrite_all(
        &self,
        bucket: &BucketStore,
        folder: &OwnedFolder,
        generation: u64,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let writer = folder.writer(generation);
        let rewrite = self
            .begin_rewrite(bucket, writer, |snapshot| snapshot.tiering.erased)
            .await?;
        let tiering = &rewrite.snapshot.tiering;
        let mut outcome = Ok(());
        for (&day, existing) in &tiering.days {
            let result = match rewrite.rewrite_partition(day, existing.clone()).await {
                Ok(partition) if partition == *existing && !tiering.to_repair.contains(&day) => continue,
                Ok(partition) => self.commit_partition(generation, day, partition).await,
                Err(error) => Err(error),
            };
            gc.mark_dirty(day);
            outcome = outcome.and(result);
        }
        outcome
    }

    async fn commit_partition(&self, generation: u64, day: Date, partition: ColdPartition) -> Result<(), TieringError> {
        self.engine.hit_failpoint(Failpoint::TieringRewritten)?;
        self.metadata
            .commit(TieringChange::Put {
                generation,
                day,
                moved: partition,
            })
            .await
    }

    /// Loads the list of an erasure from local disk. If it is missing, this node's own erasure pass fetches it.
    async fn load_erasure_list(&self, erasure: &ErasureRecord) -> Result<Arc<ErasureList>, TieringError> {
        let text = self.engine.erasure_list(erasure.request.id).await?;
        let hash = erasure.request.list_sha256.clone();
        let read = move || ErasureList::parse(&text.filter(|text| sha256(text) == hash)?).ok();
        let list = tokio::task::spawn_blocking(read).await.ok().flatten();
        list.map(Arc::new)
            .ok_or(TieringError::ErasureListMissing(erasure.number))
    }
}

/// One rewrite job.
pub(super) struct RewriteJob<'a> {
    pub(super) service: &'a TieringService,
    pub(super) bucket: &'a BucketStore,
    pub(super) writer: WriterIdentity,
    /// The metadata as of the start of the job.
    pub(super) snapshot: TieringSnapshot,
    erasure_lists: Vec<Arc<ErasureList>>,
}

impl RewriteJob<'_> {
    /// Rewrites one partition and returns its new metadata.
    async fn rewrite_partition(&self, day: Date, mut partition: ColdPartition) -> Result<ColdPartition, TieringError> {
        self.drop_obsolete_variant(day, &mut partition).await?;
        if self.snapshot.tiering.to_repair.contains(&day) {
            partition.runs = self.salvage_runs(day, &partition.runs).await?;
        }
        Box::pin(self.merge_reopened(day, &mut partition)).await?;
        partition.runs = self.filter_runs(day, &partition.runs).await?;
        if let Some(downsampled) = &mut partition.downsampled {
            *downsampled = self.filter_runs(day, downsampled).await?;
        }
        Ok(partition)
    }

    /// Of a partition's two variants, keeps only those that can still become visible.
    async fn drop_obsolete_variant(&self, day: Date, partition: &mut ColdPartition) -> Result<(), TieringError> {
        let record = self
            .snapshot
            .context
            .downsampling
            .days
            .get(&day)
            .filter(|record| record.is_downsampled());
        let (Some(record), Some(downsampled)) = (record, partition.downsampled.take()) else {
            return Ok(());
        };
        let is_final = record.stage == DownsamplingStage::Final;
        // Half a day has passed since the downsampled variant was verified, and it is about to become the only copy.
        if (is_final || self.snapshot.tiering.to_repair.contains(&day))
            && !self.are_runs_intact(day, &downsampled).await?
        {
            tracing::warn!(
                %day,
                "objects of a downsampled partition are missing from the bucket: reverting to the full copy, which \
                 will be downsampled again"
            );
            let generation = self.writer.generation;
            return (self
                .service
                .metadata
                .commit(TieringChange::DownsampleAgain { generation, day }))
            .await;
        }
        if is_final {
            partition.runs = downsampled
        } else {
            partition.downsampled = Some(downsampled)
        }
        Ok(())
    }

    async fn are_runs_intact(&self, day: Date, runs: &[ColdRun]) -> Result<bool, TieringError> {
        for run in runs {
            if !self.bucket.is_intact(&to_stored_run(day, run)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the runs without their lost objects.
    pub(super) async fn salvage_runs(&self, day: Date, runs: &[ColdRun]) -> Result<Vec<ColdRun>, TieringError> {
        let mut remaining = Vec::new();
        for original in runs {
            let run = self.bucket.salvage(&to_stored_run(day, original), &self.writer).await?;
            remaining.extend(run.map(|run| to_cold_run(run, original.slots.clone())));
        }
        // If the folder was unmounted meanwhile, all objects appear to be missing.
        self.service.verify_write_access(self.bucket).await?;
        remaining.retain(|run| run.spans > 0);
        let spans = |runs: &[ColdRun]| runs.iter().map(|run| run.spans).sum::<u64>();
        let lost = spans(runs) - spans(&remaining);
        tracing::warn!(
            %day, lost,
            "discarded the lost objects of a partition in the bucket, as requested by an operator"
        );
        Ok(remaining)
    }

    /// Returns the runs without erased spans, and without tenants that no longer retain this day.
    pub(super) async fn filter_runs(&self, day: Date, runs: &[ColdRun]) -> Result<Vec<ColdRun>, TieringError> {
        let mut remaining = Vec::new();
        for original in runs {
            let run = to_stored_run(day, original);
            let tenants = self.bucket.tenant_usage(&run).await?;
            let is_relevant = |list: &&Arc<ErasureList>| tenants.contains_key(&list.tenant());
            let expired = tenants
                .keys()
                .filter(|tenant| self.snapshot.may_delete_tenant_day(**tenant, day));
            let removal = RemovalSpec {
                lists: self.erasure_lists.iter().filter(is_relevant).cloned().collect(),
                tenants: expired.copied().collect(),
                ..RemovalSpec::default()
            };
            let rewritten = if removal.lists.is_empty() && removal.tenants.is_empty() {
                None
            } else {
                self.bucket.rewrite(&run, &removal, &self.writer).await?
            };
            remaining.push(to_cold_run(rewritten.unwrap_or(run), original.slots.clone()));
        }
        remaining.retain(|run| run.spans > 0);
        Ok(remaining)
    }
}
