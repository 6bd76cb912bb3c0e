//! The runs that queries could not read. They are reported to operators until they are readable again or gone, also when no further
//! query asks for them.

use super::bill::Bill;
use crate::bucket::Bucket;
use crate::bucket::client::Retries;
use crate::bucket::error::BucketError;
use crate::bucket::format::{Object, Run};
use common::contract::CostMeter;
use common::ids::TenantId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bounds the requests of one round of checks.
const MAX_RUNS: usize = 64;

/// Between two checks of an object that is still failing.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The same for a damaged object, whose check downloads all of it.
const DAMAGE_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// By the name of the run's manifest.
#[derive(Default)]
pub(super) struct FailedReads(Mutex<BTreeMap<String, FailedRead>>);

#[derive(Clone)]
struct FailedRead {
    error: BucketError,
    next_check: Instant,
}

impl FailedReads {
    pub(super) fn record(&self, manifest: &str, error: &BucketError) {
        let mut reads = self.0.lock();
        if reads.len() < MAX_RUNS && !reads.contains_key(manifest) {
            let read = FailedRead {
                error: error.clone(),
                next_check: Instant::now(),
            };
            reads.insert(manifest.to_owned(), read);
        } else if let Some(read) = reads.get_mut(manifest) {
            read.update(error);
        }
    }
}

impl FailedRead {
    /// An outage must not hide that an object is lost.
    fn update(&mut self, error: &BucketError) {
        if error.is_loss() || !self.error.is_loss() {
            self.error = error.clone();
        }
    }
}

impl Bucket {
    /// For operators: a read that queries need and that fails, or a transfer that keeps retrying.
    pub fn failure(&self) -> Option<String> {
        let reads = self.reader.failed_reads.0.lock();
        let Some(first) = reads.values().next() else {
            return self.client.retried_error().map(|error| format!("retrying: {error}"));
        };
        let others = match reads.len() - 1 {
            0 => String::new(),
            count => format!(" (and at least {count} more objects)"),
        };
        Some(format!("queries fail: {}{others}", first.error))
    }

    /// The error of the latest request, if it failed.
    pub fn last_error(&self) -> Option<BucketError> {
        self.client.last_error()
    }

    /// Why a query could not read this run, if the cause is specific to the run and not an outage.
    pub fn read_error(&self, run: &Run) -> Option<BucketError> {
        let reads = self.reader.failed_reads.0.lock();
        let error = &reads.get(&run.manifest)?.error;
        (!error.is_transient()).then(|| error.clone())
    }

    /// Forgets the failed reads that succeed now, and those of runs that are not among the current ones.
    pub async fn recheck_failed_reads(&self, current_runs: impl FnOnce() -> Vec<Run>) {
        let reads = &self.reader.failed_reads.0;
        if reads.lock().is_empty() {
            return;
        }
        let runs = current_runs();
        reads
            .lock()
            .retain(|manifest, _| runs.iter().any(|run| run.manifest == *manifest));
        let checker = Self {
            client: Arc::new(self.client.with_retries(Retries::None)),
            ..self.clone()
        };
        for run in runs {
            let failed = reads.lock().get(&run.manifest).cloned();
            let Some(failed) = failed.filter(|failed| failed.next_check <= Instant::now()) else {
                continue;
            };
            let Err(error) = checker.read_again(&run, &failed.error).await else {
                reads.lock().remove(&run.manifest);
                continue;
            };
            if let Some(read) = reads.lock().get_mut(&run.manifest) {
                read.update(&error);
                read.next_check = match error {
                    BucketError::Damaged { .. } => Instant::now() + DAMAGE_CHECK_INTERVAL,
                    _ => Instant::now() + CHECK_INTERVAL,
                };
            }
        }
    }

    async fn read_again(&self, run: &Run, error: &BucketError) -> Result<(), BucketError> {
        let bill = Bill::new(self.reader.tariff, TenantId::default(), CostMeter::default());
        let open = self
            .open_runs(std::slice::from_ref(run), &self.reader.caches(), &bill.into())
            .await?;
        // If no object has the name, it was the manifest, which has just been read.
        let Some(entry) = open.iter().find_map(|run| run.entry(error.object()?).cloned()) else {
            return Ok(());
        };
        if matches!(error, BucketError::Damaged { .. }) {
            let bytes = self.client.get(&entry.name, entry.bytes()).await?;
            return self
                .client
                .blocking(move || Object::read(&entry, &bytes).map(drop))
                .await?;
        }
        // The last byte, so that a truncated object fails too.
        let end = entry.bytes();
        self.client
            .read(&entry.name, end.saturating_sub(1)..end, |_| Ok(()))
            .await
    }
}
