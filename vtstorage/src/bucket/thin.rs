//! The thinned edition of a run. What is kept is the matter of `leaf`, as on a disk. A run has whole slots, so it has all that a trace
//! has on its day, and can be judged by itself.

use super::error::BucketError;
use super::format::{Manifest, Run, key_of};
use super::paths::Writer;
use super::read::Question;
use super::write::{Upload, Work};
use super::{Bucket, EPOCH};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::leaf::{Digests, Leaf, Traces, thinned_rows, traces_in};
use common::cluster::KeepRules;
use common::erasure::Doors;
use futures::FutureExt as _;
use std::sync::Arc;

impl Bucket {
    /// Writes the spans of a run that rules keep as a new one, and reads that back. `beside` has the runs with the same slots of the day
    /// before and the day after. The old run stays as it is.
    ///
    /// # Errors
    /// When any of these runs cannot be read, a rule cannot be judged, or the bucket does not take the new run.
    pub async fn thin(
        &self,
        engine: &Engine,
        run: &Run,
        beside: &[Run],
        rules: &KeepRules,
        writer: &Writer,
    ) -> Result<Run, BucketError> {
        let (manifest, mut neighbours) = (self.client.manifest(run).await?, Vec::new());
        for run in beside {
            neighbours.push(self.client.manifest(run).await?);
        }
        let mut whole = self.found_by(engine, run, rules).await?;
        let (writer, one_in, no_doors) = (writer.clone(), rules.one_in, Arc::new(Doors::default()));
        let doors = no_doors.clone();
        let job = move |work: &Work| {
            whole.extend(over_midnight(work, &manifest, &neighbours)?);
            let mut upload = Upload::new(work, writer, manifest.day);
            let mut chosen = Digests::new(manifest.slot_count);
            for entry in &manifest.objects {
                for block in work.object(entry)?.blocks {
                    work.go_on()?;
                    for batch in thinned_rows(&block.open(manifest.day)?, &whole, one_in, EPOCH)? {
                        chosen.add(&batch, &doors);
                        upload.add_rows(batch)?;
                    }
                }
            }
            upload.end_object()?;
            Ok((upload.finish(manifest.slot_count, manifest.slots)?, chosen.finish()))
        };
        let (thinned, chosen) = self.work(job).await?;
        match self.digest(&thinned, no_doors, |_| true).await? == chosen {
            true => Ok(thinned),
            false => {
                Err(StorageError::corrupt("downsampled copy", "the stored spans differ from the selected spans").into())
            }
        }
    }

    /// Also of tenants that have the day in their bin. No limit of queries holds, and nothing that queries have cached is pushed out.
    async fn found_by(&self, engine: &Engine, run: &Run, rules: &KeepRules) -> Result<Traces, BucketError> {
        let apart = self.apart();
        let tenants = apart.tenants(run).await?;
        let blocks = |plan, context| {
            let question = Question {
                runs: vec![run.clone()],
                first_local_day: u32::MAX,
                plan,
                context,
            };
            let bucket = apart.clone();
            async move { Ok(bucket.older_days(question, None).await?.0) }.boxed()
        };
        Ok(Leaf(engine).found_elsewhere(rules, run.day, &tenants, &blocks).await?)
    }
}

/// The traces of a run that have a span in one of its neighbours, and a few that it does not have. Few objects are read for that: the
/// indexes say which.
fn over_midnight(work: &Work, run: &Manifest, neighbours: &[Manifest]) -> Result<Traces, BucketError> {
    let (mut keys, mut over) = (Vec::new(), Traces::new());
    for entry in &run.objects {
        keys.extend(work.index(entry)?.into_iter().map(|(key, _)| key));
    }
    keys.sort_unstable();
    for neighbour in neighbours {
        for entry in &neighbour.objects {
            let suspects = work.blocks_with(entry, &keys)?;
            if suspects.is_empty() {
                continue;
            }
            let blocks = work.object(entry)?.blocks.into_iter().enumerate();
            for (_, block) in blocks.filter(|(number, _)| suspects.contains(number)) {
                work.go_on()?;
                let traces = traces_in(&block.open(neighbour.day)?)?.into_iter();
                over.extend(traces.filter(|(_, trace)| keys.binary_search(&key_of(trace.hash())).is_ok()));
            }
        }
    }
    Ok(over)
}
