//! What a node keeps of the bucket follows the runs that there are.

use super::bill::Bill;
use super::caches::Caches;
use crate::bucket::Bucket;
use crate::bucket::client::AT_ONCE;
use crate::bucket::error::BucketError;
use crate::bucket::format::Run;
use crate::engine::error::StorageError;
use common::cluster::DayStock;
use common::contract::CostMeter;
use common::ids::TenantId;
use futures::stream::{self, StreamExt as _};
use metrics::{describe_gauge, gauge};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

impl Bucket {
    /// Takes all that this node has of other runs out of its memory and off its disk: its step of an erasure. It needs no bucket.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn forget_all_but(&self, runs: &[Run]) -> Result<(), BucketError> {
        if self.reader.caches().has_seen_others_than(runs) {
            // Decoded pages cannot be found by their run. Freed when the lock is not held.
            let empty = Arc::new(Caches::new(self.reader.cache_bytes));
            let old = std::mem::replace(&mut *self.reader.caches.lock(), empty);
            self.client.blocking(move || drop(old)).await?;
        }
        let (copies, runs) = (self.copies.clone(), runs.to_vec());
        self.client.blocking(move || copies.remove_all_but(&runs)).await?
    }

    /// As [`Self::forget_all_but`] for `all`. Then it has the disk hold the manifests of all, from which any node can restore a lost
    /// one, and the indexes of `own`. Queries of other runs take one more request for each.
    ///
    /// # Errors
    /// When the disk or the bucket fails. What can be fetched is fetched all the same.
    pub async fn keep(&self, all: &[Run], own: &[Run]) -> Result<(), BucketError> {
        describe_gauge!(
            "vt_bucket_cache_bytes",
            "Memory used to cache data read from the bucket"
        );
        describe_gauge!(
            "vt_bucket_index_bytes",
            "Size of the local copies of bucket indexes on this node's disk"
        );
        self.forget_all_but(all).await?;
        gauge!("vt_bucket_cache_bytes").set(self.reader.caches().bytes() as f64);
        let (copies, runs) = (self.copies.clone(), all.to_vec());
        let make_room = move || copies.make_room_for(&runs);
        self.client.blocking(make_room).await??;
        // The next call fetches what is left, so long retries would only hold up the caller's other work.
        let bucket = self.retrying_for(Duration::MAX);
        let own: HashSet<&str> = own.iter().map(|run| run.manifest.as_str()).collect();
        let fetch = |run: &Run| bucket.clone().copy(run.clone(), own.contains(run.manifest.as_str()));
        let fetches: Vec<_> = all.iter().map(fetch).collect();
        let outcomes: Vec<_> = stream::iter(fetches).buffer_unordered(AT_ONCE).boxed().collect().await;
        gauge!("vt_bucket_index_bytes").set(outcomes.iter().flatten().sum::<u64>() as f64);
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    async fn copy(self, run: Run, with_indexes: bool) -> Result<u64, BucketError> {
        let (client, copy) = (self.client.clone(), self.copies.of(&run));
        let fetch = async move { copy.complete(&client, &run, with_indexes).await };
        let fetched = self.client.threads().spawn(fetch).await;
        fetched.map_err(|_| StorageError::Closed)?
    }

    /// What each tenant has in a run.
    ///
    /// # Errors
    /// When its manifest cannot be read.
    pub async fn tenants(&self, run: &Run) -> Result<BTreeMap<TenantId, DayStock>, BucketError> {
        let bill = Bill::new(self.reader.tariff, TenantId::default(), CostMeter::default());
        let open = self
            .retrying_for(Duration::MAX)
            .open_runs(std::slice::from_ref(run), &self.reader.caches(), &bill.into())
            .await?;
        let mut all = BTreeMap::<TenantId, DayStock>::new();
        let objects = open.iter().flat_map(|run| &run.objects);
        for block in objects.flat_map(|object| &object.entry.blocks) {
            for ((tenant, rows), bytes) in block.tenants.iter().zip(&block.tenant_bytes) {
                let own = all.entry(*tenant).or_default();
                (own.spans, own.bytes) = (own.spans + u64::from(*rows), own.bytes.saturating_add(*bytes));
            }
        }
        Ok(all)
    }
}
