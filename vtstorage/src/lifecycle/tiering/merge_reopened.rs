//! Merges the spans that a cold partition received while it was reopened, as a step of a rewrite job.
//!
//! The result has each span once. Of a record with a downsampling weight and one without, the latter is kept: it comes
//! from a full copy, which also has the spans that the weight represented. A finished or failed record replaces an
//! earlier state of its span.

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
            let (disjoint, overlapping): (Vec<ColdRun>, Vec<ColdRun>) = std::mem::take(&mut partition.runs)
                .into_iter()
                .partition(|existing| existing.slots.intersection(&run.slots).is_empty());
            partition.runs = disjoint;
            partition.runs.extend(self.add_run(day, overlapping, run).await?);
        }
        Ok(())
    }

    /// Returns runs with the spans of `existing` and `added`. Existing runs lose the records that `added` replaces.
    async fn add_run(&self, day: Date, existing: Vec<ColdRun>, added: ColdRun) -> Result<Vec<ColdRun>, TieringError> {
        let existing_stored: Vec<RunDescriptor> = existing.iter().map(|run| to_stored_run(day, run)).collect();
        let added_stored = to_stored_run(day, &added);
        let new_spans = self
            .bucket
            .subtract_unweighted(&added_stored, &existing_stored, &self.writer)
            .await?;
        let Some(new_spans) = new_spans else {
            return Ok(existing);
        };
        let mut merged = Vec::new();
        for run in existing {
            let stored = to_stored_run(day, &run);
            let remainder = self
                .bucket
                .subtract(&stored, std::slice::from_ref(&new_spans), &self.writer)
                .await?;
            merged.extend(remainder.map(|remainder| to_cold_run(remainder, run.slots)));
        }
        merged.push(to_cold_run(new_spans, added.slots));
        Ok(merged)
    }
}
