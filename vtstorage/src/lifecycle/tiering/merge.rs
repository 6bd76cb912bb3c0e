//! Adopts a predecessor's partition, as a step of a rewrite job.
//!
//! The predecessor's version replaces the runs that this store has from the same folder, because it is newer. Spans
//! from other sources are kept: those that a backup had on its disks, and those that arrived after the restore. The
//! result contains each span of both versions once.

use super::adopt::{PendingAdoption, partition_version};
use super::rewrite::RewriteJob;
use super::{TieringError, to_cold_run, to_stored_run};
use common_cluster::{
    ColdPartition, ColdRun, MergedPartition, PartitionAdoption, PartitionOrigin, PartitionSampling, RecoveryChange,
};
use common_model::date::Date;
use vtstorage_object_storage::RunDescriptor;

/// One of the two versions of a partition.
struct PartitionContents {
    runs: Vec<ColdRun>,
    sampling: Option<PartitionSampling>,
}

fn total_spans(runs: &[ColdRun]) -> u64 {
    runs.iter().map(|run| run.spans).sum()
}

impl RewriteJob<'_> {
    pub(super) async fn adopt(&self, pending: &PendingAdoption) -> Result<(), TieringError> {
        let day = pending.day;
        // Another predecessor's version of the day may have been adopted in this job.
        let snapshot = self.service.metadata.snapshot()?;
        let existing = snapshot.tiering.days.get(&day);
        let may_discard = snapshot.tiering.to_repair.contains(&day);
        let mut foreign = Vec::new();
        for run in &pending.runs {
            let run = if may_discard {
                self.bucket.salvage(run, &self.writer).await?
            } else {
                Some(run.clone())
            };
            let Some(run) = run else { continue };
            // The predecessor may itself have adopted the run. Erasures must know all folders that hold its objects.
            let folders = self.bucket.run_folders(&run).await?;
            for folder in folders.iter().filter(|folder| !snapshot.knows_folder(folder)) {
                self.service.add_predecessor(folder).await?;
            }
            let slots = self.bucket.run_slots(&run).await?;
            foreign.push(to_cold_run(run, slots));
        }
        // A store that awaits its takeover has these runs in place of an upload, without knowing their sampling.
        let needs_sampling = existing.is_some_and(|existing| {
            existing.downsampled.is_none() && existing.origin == PartitionOrigin::Adopted(pending.folder.clone())
        });
        let merged = match existing {
            Some(existing)
                if existing.runs == foreign
                    && !needs_sampling
                    && self.downsampled_variant_exists(day, existing).await? =>
            {
                None
            }
            _ => self.merge_versions(pending, existing, foreign, may_discard).await?,
        };
        if let Some(merged) = &merged {
            tracing::info!(
                %day,
                folder = pending.folder,
                spans_here = existing.map_or(0, ColdPartition::spans),
                spans_there = pending.runs.iter().map(|run| run.spans).sum::<u64>(),
                spans_merged = total_spans(&merged.runs),
                "adopting a partition of another deployment"
            );
        }
        let adoption = PartitionAdoption {
            generation: self.writer.generation,
            folder: pending.folder.clone(),
            day,
            version: partition_version(&pending.runs),
            merged,
        };
        self.service
            .commit_recovery_change(RecoveryChange::Adopt(adoption.into()))
            .await
    }

    /// False if the state lists a downsampled variant next to the full one, but the predecessor has since deleted it
    /// after an undo.
    async fn downsampled_variant_exists(&self, day: Date, existing: &ColdPartition) -> Result<bool, TieringError> {
        for run in existing.downsampled.iter().flatten() {
            match self.bucket.run_slots(&to_stored_run(day, run)).await {
                Err(error) if error.is_loss() => return Ok(false),
                read => drop(read?),
            }
        }
        Ok(true)
    }

    /// Merges both versions. Returns `None` if the predecessor's version adds nothing.
    async fn merge_versions(
        &self,
        pending: &PendingAdoption,
        existing: Option<&ColdPartition>,
        foreign: Vec<ColdRun>,
        may_discard: bool,
    ) -> Result<Option<MergedPartition>, TieringError> {
        let day = pending.day;
        let existing_runs = existing.map_or(&[][..], |existing| &existing.runs);
        let mut local = Vec::new();
        for run in existing_runs {
            if !foreign.contains(run)
                && !self
                    .originates_in_folder(&to_stored_run(day, run), &pending.folder, may_discard)
                    .await?
            {
                local.push(run.clone());
            }
        }
        let has_only_local_runs = !local.is_empty() && local == existing_runs;
        if may_discard {
            local = self.salvage_runs(day, &local).await?;
        }
        let local = self.load_contents(day, local).await?;
        let foreign = self.load_contents(day, foreign).await?;
        let merged = self.union(day, local, foreign).await?;
        if has_only_local_runs && merged.runs == existing_runs {
            return Ok(None);
        }
        // Rules that keep no sample leave no weights, so only this store's record shows that the partition is
        // downsampled.
        let record = self
            .snapshot
            .context
            .downsampling
            .days
            .get(&day)
            .filter(|record| record.is_downsampled())
            // Runs that were taken in place of an upload may be a full version.
            .filter(|record| merged.runs != existing_runs || total_spans(existing_runs) <= record.spans_after);
        let has_no_extra_spans = existing
            .is_some_and(|existing| existing.downsampled.is_none() && total_spans(&merged.runs) <= existing.spans());
        let recorded = record.filter(|_| has_no_extra_spans).map(|record| PartitionSampling {
            one_in: record.one_in,
            spans_before: record.spans_before,
        });
        Ok(Some(MergedPartition {
            runs: self.filter_runs(day, &merged.runs).await?,
            sampling: recorded.or(merged.sampling),
        }))
    }

    /// True if a run is an earlier version of the folder's partition, or this store's remainder of such a version.
    async fn originates_in_folder(
        &self,
        run: &RunDescriptor,
        folder: &str,
        may_discard: bool,
    ) -> Result<bool, TieringError> {
        if run.folder() == folder {
            return Ok(true);
        }
        match self.bucket.run_folders(run).await {
            Err(error) if error.is_loss() && may_discard => Ok(false),
            folders => Ok(folders?.contains(folder)),
        }
    }

    async fn load_contents(&self, day: Date, runs: Vec<ColdRun>) -> Result<PartitionContents, TieringError> {
        let stored: Vec<RunDescriptor> = runs.iter().map(|run| to_stored_run(day, run)).collect();
        let sampling = self.bucket.infer_sampling(&stored).await?;
        Ok(PartitionContents { runs, sampling })
    }

    /// Adds one version to the other, and merges the records of spans that both have.
    ///
    /// A downsampled variant is added to a full one. Such a mixture counts as a full variant, so the retention rules
    /// still downsample it; the spans that only the sample has keep their weights. If both are of the same kind, the
    /// smaller version is added, which needs less memory.
    async fn union(
        &self,
        day: Date,
        local: PartitionContents,
        foreign: PartitionContents,
    ) -> Result<PartitionContents, TieringError> {
        let rank = |version: &PartitionContents| {
            let spans = total_spans(&version.runs);
            (spans > 0, version.sampling.is_none(), spans)
        };
        let (mut kept, other) = if rank(&local) >= rank(&foreign) {
            (local, foreign)
        } else {
            (foreign, local)
        };
        for run in other.runs {
            kept.runs = Box::pin(self.add_run(day, kept.runs, run)).await?;
        }
        Ok(kept)
    }
}
