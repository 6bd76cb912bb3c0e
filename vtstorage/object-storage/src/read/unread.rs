//! Looks for signs that a query of recent data misses cold spans. Such a query must neither depend on the bucket nor pay
//! for it, so only the local copies of manifests and indexes are read.

use super::caches::{OpenObject, OpenRun};
use super::source::{look_up, pages_for};
use crate::{BucketStore, RunDescriptor};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use vtstorage_engine::leaf::UnreadPartitions;

/// Maximum number of index pages that one plan reads.
const MAX_INDEX_PAGES: usize = 256;

struct UnreadRuns {
    bucket: BucketStore,
    tenant: TenantId,
    /// Newest first.
    runs: Vec<RunDescriptor>,
    pages_read: AtomicUsize,
}

impl BucketStore {
    /// Describes runs that a query of `tenant` leaves out.
    pub fn unread_partitions(&self, tenant: TenantId, mut runs: Vec<RunDescriptor>) -> Arc<dyn UnreadPartitions> {
        runs.sort_by_key(|run| Reverse(run.day));
        Arc::new(UnreadRuns {
            bucket: self.clone(),
            tenant,
            runs,
            pages_read: AtomicUsize::new(0),
        })
    }
}

impl UnreadRuns {
    fn objects(&self) -> impl Iterator<Item = Arc<OpenObject>> {
        let runs = self.runs.iter().filter_map(|run| self.open(run));
        runs.flat_map(|run| run.objects.clone())
    }

    fn open(&self, run: &RunDescriptor) -> Option<Arc<OpenRun>> {
        let caches = self.bucket.reader.caches();
        caches.runs.get(&run.manifest).or_else(|| {
            let index = self.bucket.local_indexes.for_run(run);
            Some(caches.insert_run(run.manifest.clone(), index.manifest(run)?, &index))
        })
    }
}

impl UnreadPartitions for UnreadRuns {
    fn has_span_lasting_until(&self, time: UnixNanos) -> bool {
        self.objects().filter(|object| object.max_end >= time.0).any(|object| {
            let mut blocks = object.entry.blocks.iter().filter(|block| block.has_tenant(self.tenant));
            blocks.any(|block| block.max_start.saturating_add(block.max_duration) >= time.0)
        })
    }

    fn has_any_trace(&self, hashes: &[u64]) -> bool {
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        for object in self.objects() {
            let remaining = MAX_INDEX_PAGES.saturating_sub(self.pages_read.load(Ordering::Relaxed));
            if remaining == 0 {
                break;
            }
            let pages = pages_for(&object, &traces).into_iter().take(remaining);
            let pages: Vec<_> = pages
                .filter_map(|page| Some((page, object.read_local_piece(page)?)))
                .collect();
            self.pages_read.fetch_add(pages.len(), Ordering::Relaxed);
            let numbers = object
                .traces_in_slots(&traces)
                .flat_map(|(hash, _)| look_up(&object, &pages, hash));
            let mut blocks = numbers.filter_map(|number| object.entry.blocks.get(number));
            if blocks.any(|block| block.has_tenant(self.tenant)) {
                return true;
            }
        }
        false
    }
}
