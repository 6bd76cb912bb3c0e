//! Creates the downsampled variant of a run. The engine decides which spans are kept, as it does for local partitions.
//! A run has whole slots, so it contains all spans that a trace has on that day, and can be evaluated on its own.

use super::error::BucketError;
use super::format::{RunDescriptor, RunManifest, trace_key};
use super::paths::WriterIdentity;
use super::read::BucketQuery;
use super::write::{BucketWorker, RunUploader};
use super::{BucketStore, COLD_EPOCH};
use common_cluster::RetentionRules;
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use futures::FutureExt as _;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::{DigestBuilder, Leaf, TenantTraceSet, downsample_block, traces_in_block};
use vtstorage_engine::store::Engine;

impl BucketStore {
    /// Writes a new run with the spans that the retention rules keep, and verifies it. `adjacent_runs` are the runs
    /// with the same slots of the previous and the next day. The old run is not changed.
    ///
    /// # Errors
    /// Fails if any of these runs cannot be read, a rule cannot be evaluated, or the new run cannot be written.
    pub async fn downsample(
        &self,
        engine: &Engine,
        run: &RunDescriptor,
        adjacent_runs: &[RunDescriptor],
        rules: &RetentionRules,
        writer: &WriterIdentity,
    ) -> Result<RunDescriptor, BucketError> {
        let manifest = self.client.get_manifest(run).await?;
        let mut neighbors = Vec::new();
        for run in adjacent_runs {
            neighbors.push(self.client.get_manifest(run).await?);
        }
        let mut kept_traces = self.find_matching_traces(engine, run, rules).await?;
        let writer = writer.clone();
        let one_in = rules.one_in;
        let no_tombstones = Arc::new(TombstoneSet::default());
        let tombstones = no_tombstones.clone();
        let job = move |worker: &BucketWorker| {
            kept_traces.extend(traces_crossing_midnight(worker, &manifest, &neighbors)?);
            let mut upload = RunUploader::new(worker, writer, manifest.day);
            let mut selected = DigestBuilder::new(manifest.slot_count);
            for entry in &manifest.objects {
                for block in worker.read_object(entry)? {
                    worker.checkpoint()?;
                    for batch in downsample_block(&block.open(manifest.day)?, &kept_traces, one_in, COLD_EPOCH)? {
                        selected.add(&batch, &tombstones);
                        upload.add_rows(batch)?;
                    }
                }
            }
            upload.flush_object()?;
            Ok((upload.finish(manifest.slot_count, manifest.slots)?, selected.finish()))
        };
        let (downsampled, selected) = self.run_job(job).await?;
        if self.digest(&downsampled, no_tombstones, |_| true).await? == selected {
            Ok(downsampled)
        } else {
            Err(StorageError::corrupt("downsampled copy", "the stored spans differ from the selected spans").into())
        }
    }

    /// Returns the traces that match the rules, including those of tenants for which the partition is in the trash.
    /// Query limits do not apply, and nothing is evicted from the query caches.
    async fn find_matching_traces(
        &self,
        engine: &Engine,
        run: &RunDescriptor,
        rules: &RetentionRules,
    ) -> Result<TenantTraceSet, BucketError> {
        let job_store = self.for_background_job();
        let tenants = job_store.tenant_usage(run).await?;
        let open_blocks = |plan, context| {
            let query = BucketQuery {
                runs: vec![run.clone()],
                first_local_day: Date::MAX,
                plan,
                context,
            };
            let bucket = job_store.clone();
            async move { Ok(bucket.prepare_cold_partitions(query, None).await?.0) }.boxed()
        };
        Ok(Leaf(engine)
            .match_rules_in_cold_partition(rules, run.day, &tenants, &open_blocks)
            .await?)
    }
}

/// Returns the traces of a run that also have a span in a neighboring day's run, plus a few false positives. Only
/// objects whose trace index lists one of these traces are read.
fn traces_crossing_midnight(
    worker: &BucketWorker,
    run: &RunManifest,
    neighbors: &[RunManifest],
) -> Result<TenantTraceSet, BucketError> {
    let mut keys = Vec::new();
    let mut crossing = TenantTraceSet::new();
    for entry in &run.objects {
        keys.extend(worker.read_trace_index(entry)?.into_iter().map(|(key, _)| key));
    }
    keys.sort_unstable();
    for neighbor in neighbors {
        for entry in &neighbor.objects {
            let candidates = worker.blocks_with_traces(entry, &keys)?;
            if candidates.is_empty() {
                continue;
            }
            let blocks = worker.read_object(entry)?.into_iter().enumerate();
            for (_, block) in blocks.filter(|(number, _)| candidates.contains(number)) {
                worker.checkpoint()?;
                let traces = traces_in_block(&block.open(neighbor.day)?)?.into_iter();
                crossing.extend(traces.filter(|(_, trace)| keys.binary_search(&trace_key(trace.hash())).is_ok()));
            }
        }
    }
    Ok(crossing)
}
