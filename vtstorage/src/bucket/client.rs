//! Requests to the bucket: each has a deadline, and is counted. They run on threads of their own that can wait, since TLS and
//! checksums of a scan would hold up the node's other connections.

mod conditional;
mod retry;

pub use conditional::VersionedObject;
pub(super) use retry::Retries;

use super::address::Address;
use super::config::BucketConfig;
use super::error::{BucketError, RequestFailure};
use super::format::Piece;
use crate::engine::error::StorageError;
use crate::engine::store::background;
use bytes::Bytes;
use futures::TryStreamExt as _;
use metrics::{counter, describe_counter, describe_histogram, histogram};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use retry::Health;
use std::error::Error;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, Runtime};

/// A request gets its time limit once more for so many bytes.
const BYTES_PER_TIMEOUT: u64 = 8 << 20;

/// So many requests are under way at a time where many small ones are needed.
pub(super) const AT_ONCE: usize = 32;

const READ: &str = "read";
const WRITE: &str = "write";
const LIST: &str = "list";
const DELETE: &str = "delete";

/// Clones share their connections and counters.
#[derive(Clone)]
pub(super) struct Client {
    url: String,
    address: Address,
    /// Gives up a failing request within a second. [`Self::retried`] adds the longer retries
    store: Arc<dyn ObjectStore>,
    threads: Arc<Threads>,
    timeout: Duration,
    retries: Retries,
    retry_period: Duration,
    health: Arc<Health>,
    reads: Arc<Priced>,
    writes: Arc<Priced>,
}

/// Requests of one price.
struct Priced {
    per_million: f64,
    made: AtomicU64,
}

impl Priced {
    fn new(per_million: f64) -> Self {
        let made = AtomicU64::new(0);
        Self { per_million, made }
    }

    fn millionths(&self) -> f64 {
        self.made.load(Ordering::Relaxed) as f64 * self.per_million
    }
}

/// A runtime that may be dropped on a thread of any runtime.
struct Threads {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl Threads {
    fn start() -> std::io::Result<Self> {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads((cpus / 4).max(2))
            .max_blocking_threads(AT_ONCE)
            .thread_name("vt-bucket-io")
            .on_thread_start(background::can_wait)
            .enable_all()
            .build()?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Client {
    pub(super) fn open(url: &str, config: &BucketConfig) -> Result<Self, BucketError> {
        describe_metrics();
        let address = Address::parse(url)?;
        Ok(Self {
            url: url.to_owned(),
            store: address.open(config)?,
            address,
            threads: Threads::start().map_err(background::no_thread)?.into(),
            timeout: config.bucket_timeout.as_duration(),
            retries: Retries::Transfer,
            retry_period: config.bucket_retry_period.as_duration(),
            health: Arc::default(),
            reads: Priced::new(config.bucket_price_per_million_reads).into(),
            writes: Priced::new(config.bucket_price_per_million_writes).into(),
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Where requests run; threads that may block wait for them by it.
    pub(super) fn threads(&self) -> &Handle {
        &self.threads.handle
    }

    /// Does work that waits for the node's own disk.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BucketError> {
        let done = self.threads().spawn_blocking(work).await;
        done.map_err(|_| StorageError::Closed.into())
    }

    /// All of an object of about so many bytes.
    pub(super) async fn get(&self, name: &str, bytes: u64) -> Result<Bytes, BucketError> {
        let get = |store: Arc<dyn ObjectStore>, path: Path| async move { store.get(&path).await?.bytes().await };
        let read = self.retried(|| self.request(READ, name, bytes, get)).await;
        read.inspect(count_read)
    }

    /// A piece of an object, with the right checksum.
    pub(super) async fn piece(&self, name: &str, piece: Piece) -> Result<Bytes, BucketError> {
        self.read(name, piece.range(), |bytes| piece.checked(name, bytes)).await
    }

    /// What `check` makes of some bytes of an object.
    pub(super) async fn read<T>(
        &self,
        name: &str,
        range: Range<u64>,
        check: impl FnOnce(Bytes) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        let bytes = range.end.saturating_sub(range.start);
        let get = |store: Arc<dyn ObjectStore>, path: Path| {
            let range = range.clone();
            async move { store.get_range(&path, range).await }
        };
        let read = self.retried(|| self.request(READ, name, bytes, get)).await;
        let checked = read.inspect(count_read).and_then(check);
        if checked.as_ref().is_err_and(BucketError::is_loss) {
            count_error(READ);
        }
        checked
    }

    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let length = bytes.len() as u64;
        let put = |store: Arc<dyn ObjectStore>, path: Path| {
            let payload = bytes.clone().into();
            async move { store.put(&path, payload).await }
        };
        self.retried(|| self.request(WRITE, name, length, put)).await?;
        counter!("vt_bucket_bytes_total", "kind" => WRITE).increment(length);
        Ok(())
    }

    /// The names of the objects in a folder.
    pub(super) async fn objects(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let list = |store: Arc<dyn ObjectStore>, path: Path| async move {
            let names = store.list(Some(&path)).map_ok(|object| object.location.to_string());
            names.try_collect::<Vec<String>>().await
        };
        self.retried(|| self.request(LIST, folder, 0, list)).await
    }

    /// The last parts of the names of the folders in a folder.
    pub(super) async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let list =
            |store: Arc<dyn ObjectStore>, path: Path| async move { store.list_with_delimiter(Some(&path)).await };
        let folders = self
            .retried(|| self.request(LIST, folder, 0, list))
            .await?
            .common_prefixes;
        Ok(folders.iter().filter_map(Path::filename).map(String::from).collect())
    }

    /// Deletes an object, if it is there.
    pub(super) async fn delete(&self, name: String) -> Result<(), BucketError> {
        let delete = |store: Arc<dyn ObjectStore>, path: Path| async move { store.delete(&path).await };
        match self.retried(|| self.request(DELETE, &name, 0, delete)).await {
            Err(BucketError::Missing(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Where a folder lies, if the bucket is one of a file system.
    pub(super) fn on_disk(&self, folder: &str) -> Option<PathBuf> {
        match &self.address {
            Address::Folder(root) => Some(root.join(folder)),
            Address::Cloud { .. } => None,
        }
    }

    /// One attempt, whatever the retry policy is.
    async fn request<T, F>(
        &self,
        verb: &'static str,
        name: &str,
        bytes: u64,
        make: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let failed = |cause: RequestFailure, why: String| {
            count_error(verb);
            let name = name.to_owned();
            BucketError::Request { verb, name, cause, why }
        };
        let path = Path::parse(name).map_err(|error| failed(RequestFailure::Other, error.to_string()))?;
        let times = u32::try_from(1 + bytes / BYTES_PER_TIMEOUT).unwrap_or(u32::MAX);
        let (limit, request) = (self.timeout.saturating_mul(times), make(self.store.clone(), path));
        self.count(verb);
        let begun = Instant::now();
        let running = self
            .threads()
            .spawn(async move { tokio::time::timeout(limit, request).await });
        let outcome = running
            .await
            .map_err(|error| failed(RequestFailure::Other, error.to_string()))?;
        histogram!("vt_bucket_request_duration_seconds", "kind" => verb).record(begun.elapsed());
        let outcome = match outcome {
            Ok(Ok(answer)) => Ok(answer),
            // Of a write or a listing it means that there is no such bucket.
            Ok(Err(object_store::Error::NotFound { .. })) if verb == READ || verb == DELETE => {
                Err(BucketError::Missing(name.to_owned()))
            }
            Ok(Err(error)) => {
                let message = with_sources(&error);
                Err(failed(RequestFailure::from_message(&message), message))
            }
            Err(_) => {
                let why = format!("no response within {limit:?} (--bucket.timeout)");
                Err(failed(RequestFailure::Timeout, why))
            }
        };
        self.health.record(&outcome);
        outcome
    }

    fn count(&self, verb: &'static str) {
        counter!("vt_bucket_requests_total", "kind" => verb).increment(1);
        match verb {
            READ => self.reads.made.fetch_add(1, Ordering::Relaxed),
            DELETE => return,
            _ => self.writes.made.fetch_add(1, Ordering::Relaxed),
        };
        let price = self.reads.millionths() + self.writes.millionths();
        counter!("vt_bucket_price_millionths_total").absolute(price as u64);
    }
}

/// The HTTP client says only "error sending request". A refused connection or an unknown certificate authority is in its sources.
pub(super) fn with_sources(error: &dyn Error) -> String {
    let mut message = error.to_string();
    for source in std::iter::successors(error.source(), |&source| source.source()) {
        let text = source.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
    }
    message
}

fn count_read(bytes: &Bytes) {
    counter!("vt_bucket_bytes_total", "kind" => READ).increment(bytes.len() as u64);
}

fn count_error(verb: &'static str) {
    counter!("vt_bucket_errors_total", "kind" => verb).increment(1);
}

fn describe_metrics() {
    describe_counter!(
        "vt_bucket_requests_total",
        "Requests to the bucket, without the immediate retries of the HTTP client"
    );
    describe_counter!(
        "vt_bucket_errors_total",
        "Requests to the bucket that failed, timed out or returned corrupt data"
    );
    describe_counter!("vt_bucket_bytes_total", "Bytes read from and written to the bucket");
    describe_counter!(
        "vt_bucket_price_millionths_total",
        "Cost of requests to the bucket, in millionths of the currency of the --bucket.pricePerMillion flags"
    );
    describe_histogram!(
        "vt_bucket_request_duration_seconds",
        "Duration of requests to the bucket"
    );
    // A rate begins with the first of them only if they were 0 before.
    counter!("vt_bucket_price_millionths_total").increment(0);
    for verb in [READ, WRITE, LIST, DELETE] {
        counter!("vt_bucket_requests_total", "kind" => verb).increment(0);
        counter!("vt_bucket_errors_total", "kind" => verb).increment(0);
    }
}
