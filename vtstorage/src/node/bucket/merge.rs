//! Adopts a predecessor's partition, as a step of a rewrite job.
//!
//! The predecessor's version replaces what this store has from the same folder, as it is the later one. Spans from anywhere else stay:
//! those that a backup had on its disks, and those that arrived after the restore. The result has each span of both once.

use super::adopt::{PendingAdoption, version_of};
use super::rewrite::Rewrite;
use super::{Trouble, moved_run, run_of};
use crate::bucket::Run;
use common::cluster::{Adoption, MergedPartition, MovedDay, MovedRun, RecoveryChange, Sampling};
use common::date::Date;

/// One of the two versions of a partition.
struct Version {
    runs: Vec<MovedRun>,
    sampling: Option<Sampling>,
}

fn spans(runs: &[MovedRun]) -> u64 {
    runs.iter().map(|run| run.spans).sum()
}

impl Rewrite<'_> {
    pub(super) async fn adopt(&self, pending: &PendingAdoption) -> Result<(), Trouble> {
        let day = pending.day;
        // Another predecessor's version of the day may have been adopted in this job.
        let now = self.node.ledger.current().await?;
        let known = now.days.days.get(&day);
        let may_discard = now.days.to_repair.contains(&day);
        let mut theirs = Vec::new();
        for run in &pending.runs {
            let run = if may_discard {
                self.bucket.salvage(run, &self.writer).await?
            } else {
                Some(run.clone())
            };
            let Some(run) = run else { continue };
            // The predecessor may have adopted it in turn: an erasure has to know all folders that hold its objects.
            let folders = self.bucket.folders_of(&run).await?;
            for folder in folders.iter().filter(|folder| !now.knows_folder(folder)) {
                self.node.add_predecessor(folder).await?;
            }
            let slots = self.bucket.slots_of(&run).await?;
            theirs.push(moved_run(run, slots));
        }
        let merged = match known {
            Some(known) if known.runs == theirs && self.has_its_downsampled_copy(day, known).await? => None,
            _ => self.merged(pending, known, theirs, may_discard).await?,
        };
        if let Some(merged) = &merged {
            tracing::info!(
                day = %Date(day),
                folder = pending.folder,
                spans_here = known.map_or(0, MovedDay::spans),
                spans_there = pending.runs.iter().map(|run| run.spans).sum::<u64>(),
                spans_merged = spans(&merged.runs),
                "adopting a partition of another deployment"
            );
        }
        let adoption = Adoption {
            generation: self.writer.generation,
            folder: pending.folder.clone(),
            day,
            version: version_of(&pending.runs),
            merged,
        };
        self.node.recover(RecoveryChange::Adopt(adoption.into())).await
    }

    /// False if the state has a downsampled copy beside the full one that the predecessor has deleted since, after an undo.
    async fn has_its_downsampled_copy(&self, day: u32, known: &MovedDay) -> Result<bool, Trouble> {
        for run in known.thinned.iter().flatten() {
            match self.bucket.slots_of(&run_of(day, run)).await {
                Err(why) if why.is_loss() => return Ok(false),
                read => drop(read?),
            }
        }
        Ok(true)
    }

    /// `None` if the predecessor's version adds nothing.
    async fn merged(
        &self,
        pending: &PendingAdoption,
        known: Option<&MovedDay>,
        theirs: Vec<MovedRun>,
        may_discard: bool,
    ) -> Result<Option<MergedPartition>, Trouble> {
        let day = pending.day;
        let known_runs = known.map_or(&[][..], |known| &known.runs);
        let mut own = Vec::new();
        for run in known_runs {
            if !theirs.contains(run) && !self.lies_in(&run_of(day, run), &pending.folder, may_discard).await? {
                own.push(run.clone());
            }
        }
        let has_only_own = !own.is_empty() && own == known_runs;
        if may_discard {
            own = self.salvaged(day, &own).await?;
        }
        let own = self.version(day, own).await?;
        let theirs = self.version(day, theirs).await?;
        let merged = self.union(day, own, theirs).await?;
        if has_only_own && merged.runs == known_runs {
            return Ok(None);
        }
        // Rules that keep no sample leave no weights, so only this store's record knows that the day is downsampled.
        let record = self.now.facts.keeping.days.get(&day).filter(|record| record.is_shown());
        let is_as_sparse = known.is_some_and(|known| known.thinned.is_none() && spans(&merged.runs) <= known.spans());
        let recorded = record.filter(|_| is_as_sparse).map(|record| Sampling {
            one_in: record.one_in,
            spans_before: record.spans_before,
        });
        Ok(Some(MergedPartition {
            runs: self.sifted(day, &merged.runs).await?,
            sampling: recorded.or(merged.sampling),
        }))
    }

    /// True if a run is an earlier version of the folder's partition, or what this store has left of one.
    async fn lies_in(&self, run: &Run, folder: &str, may_discard: bool) -> Result<bool, Trouble> {
        if run.folder() == folder {
            return Ok(true);
        }
        match self.bucket.folders_of(run).await {
            Err(why) if why.is_loss() && may_discard => Ok(false),
            folders => Ok(folders?.contains(folder)),
        }
    }

    async fn version(&self, day: u32, runs: Vec<MovedRun>) -> Result<Version, Trouble> {
        let stored: Vec<Run> = runs.iter().map(|run| run_of(day, run)).collect();
        let sampling = self.bucket.sampling_of(&stored).await?;
        Ok(Version { runs, sampling })
    }

    /// One version as it is, and the spans of the other that it lacks.
    ///
    /// A full copy is never the one that loses spans to a downsampled one: a sampled span would count for others that are there as
    /// well. Such a mixture counts as a full copy, so that the retention rules still downsample it; its sampled spans keep their
    /// weights. Between equals, the smaller version is rewritten.
    async fn union(&self, day: u32, own: Version, theirs: Version) -> Result<Version, Trouble> {
        let rank = |version: &Version| {
            let spans = spans(&version.runs);
            (spans > 0, version.sampling.is_none(), spans)
        };
        let (mut kept, other) = if rank(&own) >= rank(&theirs) {
            (own, theirs)
        } else {
            (theirs, own)
        };
        let kept_runs: Vec<Run> = kept.runs.iter().map(|run| run_of(day, run)).collect();
        let mut rest = Vec::new();
        for run in &other.runs {
            let left = self
                .bucket
                .subtract(&run_of(day, run), &kept_runs, &self.writer)
                .await?;
            rest.extend(left.map(|left| moved_run(left, run.slots.clone())));
        }
        kept.runs.extend(rest);
        Ok(kept)
    }
}
