//! Describes the versions of a partition that must be merged after a restore: their slots, folders and sampling.

use super::BucketStore;
use super::error::BucketError;
use super::format::RunDescriptor;
use super::paths;
use common_cluster::{PartitionSampling, SlotSet};
use common_model::span::weight::{self, WEIGHT_KEY};
use std::collections::BTreeSet;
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
}

/// Returns the number of spans in a block that have a weight, and the maximum weight, which is at least 1.
fn sampled_spans(header: &BlockHeader) -> (u32, u32) {
    let mut columns = header.columns.spans.columns.iter();
    let weights = columns.find(|column| matches!(&column.field, ColumnField::Attr(key) if key == WEIGHT_KEY));
    let Some(weights) = weights else { return (0, 1) };
    let max_weight = weights.bounds.map_or(1, |(_, max)| weight::from_int(max.cast_signed()));
    (weights.count, max_weight)
}
