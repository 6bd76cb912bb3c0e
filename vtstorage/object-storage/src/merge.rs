//! Compares two versions of a partition that must be merged, as after a restore from a backup: their folders, their
//! sampling, and the spans that only one of them has.

use super::BucketStore;
use super::error::BucketError;
use super::format::{RunDescriptor, RunManifest};
use super::paths::{self, WriterIdentity};
use super::rewrite::RemovalSpec;
use super::write::{BucketWorker, flushed_view, rows_to_upload};
use common_cluster::{Extent, PartitionSampling, SlotSet};
use common_model::date::Date;
use common_model::span::weight::{self, WEIGHT_KEY};
use std::collections::BTreeSet;
use vtstorage_engine::leaf::{identity_hashes, visit_copy_hashes};
use vtstorage_engine::store::Engine;
use vtstorage_format::block::BlockHeader;
use vtstorage_format::block::header::ColumnField;

impl BucketStore {
    /// Returns the slots that a run covers.
    ///
    /// # Errors
    /// Fails if the run's manifest cannot be read.
    pub async fn run_slots(&self, run: &RunDescriptor) -> Result<SlotSet, BucketError> {
        Ok(self.client.get_manifest(run).await?.slots)
    }

    /// Returns the owners' folders that contain the manifest and the objects of a run.
    ///
    /// # Errors
    /// Fails if the run's manifest cannot be read.
    pub async fn run_folders(&self, run: &RunDescriptor) -> Result<BTreeSet<String>, BucketError> {
        let manifest = self.client.get_manifest(run).await?;
        let objects = manifest.objects.iter().map(|object| &object.name);
        let names = objects.chain([&run.manifest]);
        Ok(names.map(|name| paths::parse_owner(name).to_owned()).collect())
    }

    /// Derives the sampling of these runs from their span weights, or returns `None` if no span has a weight. Reads
    /// only the indexes.
    ///
    /// # Errors
    /// Fails if an index cannot be read.
    pub async fn infer_sampling(&self, runs: &[RunDescriptor]) -> Result<Option<PartitionSampling>, BucketError> {
        let mut sampling = PartitionSampling {
            one_in: 1,
            spans_before: runs.iter().map(|run| run.spans).sum(),
        };
        for run in runs {
            for object in self.client.get_manifest(run).await?.objects {
                let index = self.client.get_piece(&object.name, object.index).await?;
                for block in &object.blocks {
                    let header = block.header.extract(&object.name, &index, object.index.offset)?;
                    let (sampled, weight) = sampled_spans(&BlockHeader::from_bytes(&header)?);
                    sampling.one_in = sampling.one_in.max(weight);
                    sampling.spans_before += u64::from(sampled) * u64::from(weight - 1);
                }
            }
        }
        Ok((sampling.one_in > 1).then_some(sampling))
    }

    /// Returns a run without the spans that `others` also have, or `None` if no span is left. Reads all overlapping
    /// runs in full, and needs 9 bytes of memory per span of `run`.
    ///
    /// # Errors
    /// Fails if a run cannot be read, or the new one cannot be written.
    pub async fn subtract(
        &self,
        run: &RunDescriptor,
        others: &[RunDescriptor],
        writer: &WriterIdentity,
    ) -> Result<Option<RunDescriptor>, BucketError> {
        let manifest = self.client.get_manifest(run).await?;
        let overlapping = self.manifests_with_slots(others, &manifest.slots).await?;
        let compare = move |worker: &BucketWorker| {
            let mut hashes = Vec::new();
            for object in &manifest.objects {
                worker.read_back(manifest.day, object, |batch| hashes.extend(identity_hashes(batch)))?;
            }
            shared_spans(worker, hashes, &overlapping)
        };
        let (spans, all_shared) = self.run_job(compare).await?;
        if all_shared {
            return Ok(None);
        }
        let removal = RemovalSpec {
            spans,
            ..RemovalSpec::default()
        };
        let rest = self.rewrite(run, &removal, writer).await?;
        Ok(Some(rest.unwrap_or_else(|| run.clone())))
    }

    /// True if `runs` have every span that [`Self::write`] would upload. Its cost is that of [`Self::subtract`].
    ///
    /// # Errors
    /// Fails if the local partition or a run cannot be read.
    pub async fn has_local_spans(
        &self,
        engine: &Engine,
        day: Date,
        extent: Extent,
        runs: &[RunDescriptor],
    ) -> Result<bool, BucketError> {
        let overlapping = self.manifests_with_slots(runs, &extent.slot_set()).await?;
        let view = flushed_view(engine, day, &extent).await?;
        self.run_job(move |worker| {
            let mut hashes = Vec::new();
            for block in view.blocks().filter(|block| block.day == day) {
                worker.checkpoint()?;
                for batch in rows_to_upload(&view, block, &extent)? {
                    hashes.extend(identity_hashes(&batch));
                }
            }
            let (_, all_shared) = shared_spans(worker, hashes, &overlapping)?;
            Ok(all_shared)
        })
        .await
    }

    pub(super) async fn manifests_with_slots(
        &self,
        runs: &[RunDescriptor],
        slots: &SlotSet,
    ) -> Result<Vec<RunManifest>, BucketError> {
        let mut manifests = Vec::new();
        for run in runs {
            let manifest = self.client.get_manifest(run).await?;
            if !manifest.slots.intersection(slots).is_empty() {
                manifests.push(manifest);
            }
        }
        Ok(manifests)
    }
}

/// Returns the number of spans in a block that have a weight, and the maximum weight, which is at least 1.
fn sampled_spans(header: &BlockHeader) -> (u32, u32) {
    let mut columns = header.columns.spans.columns.iter();
    let weights = columns.find(|column| matches!(&column.field, ColumnField::Attr(key) if key == WEIGHT_KEY));
    let Some(weights) = weights else { return (0, 1) };
    let max_weight = weights.bounds.map_or(1, |(_, max)| weight::from_int(max.cast_signed()));
    (weights.count, max_weight)
}

/// Returns the identity hashes that `others` also have, sorted, and whether these are all of `hashes`.
fn shared_spans(
    worker: &BucketWorker,
    mut hashes: Vec<u64>,
    others: &[RunManifest],
) -> Result<(Vec<u64>, bool), BucketError> {
    hashes.sort_unstable();
    hashes.dedup();
    let mut is_shared = vec![false; hashes.len()];
    for other in others {
        for_each_covered_hash(worker, other, |hash| {
            if let Ok(index) = hashes.binary_search(&hash) {
                is_shared[index] = true;
            }
        })?;
    }
    let all_shared = is_shared.iter().all(|shared| *shared);
    let mut flags = is_shared.into_iter();
    hashes.retain(|_| flags.next().unwrap_or(false));
    Ok((hashes, all_shared))
}

/// Visits the identity hashes of the spans of a run, and those of their lossy copies.
fn for_each_covered_hash(
    worker: &BucketWorker,
    run: &RunManifest,
    mut visit: impl FnMut(u64),
) -> Result<(), BucketError> {
    for object in &run.objects {
        worker.read_back(run.day, object, |batch| {
            (0..batch.rows.len()).for_each(|row| visit_copy_hashes(batch, row, &mut visit));
        })?;
    }
    Ok(())
}
