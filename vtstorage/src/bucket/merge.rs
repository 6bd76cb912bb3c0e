//! What it takes to merge two versions of a partition: their folders, their sampling, and the spans that only one of them has.

use super::Bucket;
use super::error::BucketError;
use super::format::{Manifest, Run};
use super::paths::{self, Writer};
use super::rewrite::Removal;
use super::write::Work;
use crate::engine::block::BlockHeader;
use crate::engine::block::header::Field;
use crate::leaf::identity_hashes;
use common::cluster::{Sampling, SlotSet};
use common::span::weight::{self, STANDS_FOR};
use std::collections::BTreeSet;

impl Bucket {
    /// # Errors
    /// When the run's manifest cannot be read.
    pub async fn slots_of(&self, run: &Run) -> Result<SlotSet, BucketError> {
        Ok(self.client.manifest(run).await?.slots)
    }

    /// The stores' folders in which a run has its manifest and its objects.
    ///
    /// # Errors
    /// When its manifest cannot be read.
    pub async fn folders_of(&self, run: &Run) -> Result<BTreeSet<String>, BucketError> {
        let manifest = self.client.manifest(run).await?;
        let objects = manifest.objects.iter().map(|object| &object.name);
        let names = objects.chain([&run.manifest]);
        Ok(names.map(|name| paths::owner_of(name).to_owned()).collect())
    }

    /// `None` if no span of these runs has a weight. It reads their indexes only.
    ///
    /// # Errors
    /// When an index cannot be read.
    pub async fn sampling_of(&self, runs: &[Run]) -> Result<Option<Sampling>, BucketError> {
        let mut sampling = Sampling {
            one_in: 1,
            spans_before: runs.iter().map(|run| run.spans).sum(),
        };
        for run in runs {
            for object in self.client.manifest(run).await?.objects {
                let index = self.client.piece(&object.name, object.index).await?;
                for block in &object.blocks {
                    let header = block.header.cut(&object.name, &index, object.index.offset)?;
                    let (sampled, weight) = sampled_spans(&BlockHeader::from_bytes(&header)?);
                    sampling.one_in = sampling.one_in.max(weight);
                    sampling.spans_before += u64::from(sampled) * u64::from(weight - 1);
                }
            }
        }
        Ok((sampling.one_in > 1).then_some(sampling))
    }

    /// The run without the spans that `others` have; `None` if no span is left. It reads all of them, and holds 9 bytes for each span
    /// of `run`.
    ///
    /// # Errors
    /// When a run cannot be read, or the bucket does not accept the new one.
    pub async fn subtract(&self, run: &Run, others: &[Run], writer: &Writer) -> Result<Option<Run>, BucketError> {
        let manifest = self.client.manifest(run).await?;
        let mut overlapping = Vec::new();
        for other in others {
            let other = self.client.manifest(other).await?;
            if !other.slots.intersection(&manifest.slots).is_empty() {
                overlapping.push(other);
            }
        }
        let compare = move |work: &Work| shared_spans(work, &manifest, &overlapping);
        let (spans, is_all) = self.work(compare).await?;
        if is_all {
            return Ok(None);
        }
        let removal = Removal {
            spans,
            ..Removal::default()
        };
        let rest = self.rewrite(run, &removal, writer).await?;
        Ok(Some(rest.unwrap_or_else(|| run.clone())))
    }
}

/// How many spans of a block have a weight, and the greatest weight, which is at least 1.
fn sampled_spans(header: &BlockHeader) -> (u32, u32) {
    let mut columns = header.columns.spans.columns.iter();
    let weights = columns.find(|column| matches!(&column.field, Field::Attr(key) if key == STANDS_FOR));
    let Some(weights) = weights else { return (0, 1) };
    let greatest = weights.bounds.map_or(1, |(_, max)| weight::of_int(max.cast_signed()));
    (weights.count, greatest)
}

/// The identity hashes of the spans of `run` that `others` have too, ascending, and whether these are all of its spans.
fn shared_spans(work: &Work, run: &Manifest, others: &[Manifest]) -> Result<(Vec<u64>, bool), BucketError> {
    let mut own = Vec::new();
    for_each_span(work, run, |hash| own.push(hash))?;
    own.sort_unstable();
    own.dedup();
    let mut is_shared = vec![false; own.len()];
    for other in others {
        for_each_span(work, other, |hash| {
            if let Ok(index) = own.binary_search(&hash) {
                is_shared[index] = true;
            }
        })?;
    }
    let is_all = is_shared.iter().all(|shared| *shared);
    let mut flags = is_shared.into_iter();
    own.retain(|_| flags.next().unwrap_or(false));
    Ok((own, is_all))
}

fn for_each_span(work: &Work, run: &Manifest, mut visit: impl FnMut(u64)) -> Result<(), BucketError> {
    for object in &run.objects {
        work.read_back(run.day, object, |batch| {
            identity_hashes(batch).into_iter().for_each(&mut visit);
        })?;
    }
    Ok(())
}
