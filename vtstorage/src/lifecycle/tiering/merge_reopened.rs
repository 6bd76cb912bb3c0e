//! Merges the spans that a cold partition received while it was reopened, as a step of a rewrite job.

use super::rewrite::RewriteJob;
use super::{TieringError, to_cold_run, to_stored_run};
use common_cluster::{ColdPartition, ColdRun};
use common_model::date::Date;
use vtstorage_object_storage::RunDescriptor;

impl RewriteJob<'_> {
    /// Moves the unmerged runs of a partition with a single variant into that variant.
    pub(super) async fn merge_reopened(&self, day: Date, partition: &mut ColdPartition) -> Result<(), TieringError> {
        let mut unmerged = std::mem::take(&mut partition.unmerged);
        if !unmerged.is_empty() && self.snapshot.tiering.to_repair.contains(&day) {
            unmerged = self.salvage_runs(day, &unmerged).await?;
        }
        for run in unmerged {
            let stored = to_stored_run(day, &run);
            // After a restore: the predecessor has since merged the run into the version that this store adopts.
            if stored.folder() != self.writer.owner && !self.bucket.is_intact(&stored).await? {
                tracing::warn!(%day, spans = run.spans, "skipping imported spans that a predecessor has deleted");
                continue;
            }
            partition.runs = self.add_run(day, std::mem::take(&mut partition.runs), run).await?;
        }
        Ok(())
    }

    /// Returns runs that have each span of `existing` and `added` once. The existing runs keep their order.
    pub(super) async fn add_run(
        &self,
        day: Date,
        existing: Vec<ColdRun>,
        added: ColdRun,
    ) -> Result<Vec<ColdRun>, TieringError> {
        let overlaps = |run: &ColdRun| !run.slots.intersection(&added.slots).is_empty();
        let overlapping = existing.iter().filter(|run| overlaps(run));
        let overlapping: Vec<RunDescriptor> = overlapping.map(|run| to_stored_run(day, run)).collect();
        let combined = self
            .bucket
            .combine(&overlapping, &to_stored_run(day, &added), &self.writer)
            .await?;
        let mut runs = existing;
        for (run, rest) in runs.iter_mut().filter(|run| overlaps(run)).zip(combined.existing) {
            *run = to_cold_run(rest, run.slots.clone());
        }
        runs.extend(
            combined
                .added
                .into_iter()
                .map(|run| to_cold_run(run, added.slots.clone())),
        );
        runs.retain(|run| run.spans > 0);
        Ok(runs)
    }
}
