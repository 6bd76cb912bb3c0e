//! Tracks the runs that queries could not read. They are reported to operators until they are readable again or
//! deleted, even if no further query needs them.

use crate::BucketStore;
use crate::client::BucketRetryPolicy;
use crate::error::BucketError;
use crate::format::{RunDescriptor, decode_object};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of tracked runs. Bounds the requests of one round of checks.
const MAX_RUNS: usize = 64;

/// Interval between checks of an object that is still failing.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between checks of a corrupt object. Such a check downloads the whole object.
const CORRUPTION_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The failed reads, keyed by the name of the run's manifest.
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
    /// Stores the latest error, except that an outage must not hide that an object is lost.
    fn update(&mut self, error: &BucketError) {
        if error.is_loss() || !self.error.is_loss() {
            self.error = error.clone();
        }
    }
}

impl BucketStore {
    /// Describes a current problem for operators: a failing read that queries need, or a job that keeps retrying.
    pub fn failure(&self) -> Option<String> {
        let reads = self.reader.failed_reads.0.lock();
        let Some(first) = reads.values().next() else {
            return self.client.retrying_error().map(|error| format!("retrying: {error}"));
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

    /// Returns the error with which a query failed to read this run, if it is specific to the run and not an outage.
    pub fn read_error(&self, run: &RunDescriptor) -> Option<BucketError> {
        let reads = self.reader.failed_reads.0.lock();
        let error = &reads.get(&run.manifest)?.error;
        (!error.is_transient()).then(|| error.clone())
    }

    /// Retries the failed reads. Forgets those that now succeed, and those of runs that no longer exist.
    pub async fn recheck_failed_reads(&self, current_runs: impl FnOnce() -> Vec<RunDescriptor>) {
        let reads = &self.reader.failed_reads.0;
        if reads.lock().is_empty() {
            return;
        }
        let runs = current_runs();
        reads
            .lock()
            .retain(|manifest, _| runs.iter().any(|run| run.manifest == *manifest));
        let checker = Self {
            client: Arc::new(self.client.with_retries(BucketRetryPolicy::None)),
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
                    BucketError::Corrupt { .. } => Instant::now() + CORRUPTION_CHECK_INTERVAL,
                    _ => Instant::now() + CHECK_INTERVAL,
                };
            }
        }
    }

    async fn read_again(&self, run: &RunDescriptor, error: &BucketError) -> Result<(), BucketError> {
        let open = self.open_run_without_query(run).await?;
        // If no object has this name, the error concerned the manifest, which has just been read successfully.
        let Some(entry) = error.object().and_then(|name| open.entry(name)).cloned() else {
            return Ok(());
        };
        if matches!(error, BucketError::Corrupt { .. }) {
            let bytes = self.client.get(&entry.name, entry.bytes()).await?;
            return self
                .client
                .run_blocking(move || decode_object(&entry, &bytes).map(drop))
                .await?;
        }
        // Read the last byte, so that a truncated object also fails.
        let end = entry.bytes();
        self.client
            .read(&entry.name, end.saturating_sub(1)..end, |_| Ok(()))
            .await
    }
}
