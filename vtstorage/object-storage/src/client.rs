//! Requests to the bucket. Each request has a timeout and is counted in the metrics. Requests run on dedicated
//! low-priority threads, because TLS and checksums for a scan would otherwise delay the node's other connections.

mod conditional;
mod retry;

pub use conditional::VersionedObject;
pub(super) use retry::BucketRetryPolicy;

use super::address::BucketAddress;
use super::config::BucketConfig;
use super::error::{BucketError, BucketRequestFailure, names_missing_object};
use super::format::ObjectPiece;
use bytes::Bytes;
use futures::TryStreamExt as _;
use metrics::{counter, describe_counter, describe_histogram, histogram};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, ObjectStoreExt as _};
use retry::BucketHealth;
use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, Runtime};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::background;

/// The timeout of a request is extended by `--bucket.timeout` for each multiple of this size.
const BYTES_PER_TIMEOUT: u64 = 8 << 20;

/// A long listing gets the timeout of a transfer of this size.
const LONG_LISTING_BYTES: u64 = 30 * BYTES_PER_TIMEOUT;

/// Number of concurrent requests where many small ones are needed.
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 32;

// The kinds of request, as they appear in metrics and error messages.
const READ: &str = "read";
const WRITE: &str = "write";
const LIST: &str = "list";
const DELETE: &str = "delete";

/// Client for one bucket or directory. Clones share their connections and counters. Every public method fails if a
/// request fails for longer than the retry period.
#[derive(Clone)]
pub struct BucketClient {
    url: String,
    address: BucketAddress,
    /// Gives up on a failing request within a second. [`Self::retry`] adds the longer retries.
    store: Arc<dyn ObjectStore>,
    runtime: Arc<BucketIoRuntime>,
    timeout: Duration,
    retries: BucketRetryPolicy,
    retry_period: Duration,
    health: Arc<BucketHealth>,
    reads: Arc<PricedRequestCounter>,
    /// Also counts listings, which have the same price. Deletions are free.
    writes: Arc<PricedRequestCounter>,
    /// False if this is not the bucket of tiered storage, which the metrics and their alerts are about.
    has_metrics: bool,
    pub(super) is_read_only: bool,
}

/// Counts requests that have the same price.
struct PricedRequestCounter {
    price_per_million: f64,
    count: AtomicU64,
}

impl PricedRequestCounter {
    fn new(price_per_million: f64) -> Self {
        Self {
            price_per_million,
            count: AtomicU64::new(0),
        }
    }

    fn cost_in_millionths(&self) -> f64 {
        self.count.load(Ordering::Relaxed) as f64 * self.price_per_million
    }
}

/// A Tokio runtime that can be dropped from within any runtime.
struct BucketIoRuntime {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl BucketIoRuntime {
    fn start() -> std::io::Result<Self> {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads((cpus / 4).max(2))
            .max_blocking_threads(MAX_CONCURRENT_REQUESTS)
            .thread_name("vt-bucket-io")
            .on_thread_start(background::lower_thread_priority)
            .enable_all()
            .build()?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }
}

impl Drop for BucketIoRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl BucketClient {
    /// Opens the bucket that `config` names, if any. Sends no request.
    ///
    /// # Errors
    /// Fails if the flags or the credentials are invalid.
    pub fn open(config: &BucketConfig) -> Result<Option<Self>, BucketError> {
        config.check()?;
        let Some(url) = config.url() else { return Ok(None) };
        let address = BucketAddress::parse(url)?;
        Ok(Some(Self {
            url: url.to_owned(),
            store: address.open(config)?,
            address,
            runtime: BucketIoRuntime::start().map_err(background::thread_spawn_error)?.into(),
            timeout: config.bucket_timeout.as_duration(),
            retries: BucketRetryPolicy::Job,
            retry_period: config.bucket_retry_period.as_duration(),
            health: Arc::default(),
            reads: PricedRequestCounter::new(config.bucket_price_per_million_reads).into(),
            writes: PricedRequestCounter::new(config.bucket_price_per_million_writes).into(),
            has_metrics: false,
            is_read_only: false,
        }))
    }

    /// Makes this the client of tiered storage, whose requests are counted.
    pub(super) fn with_metrics(mut self) -> Self {
        describe_metrics();
        self.has_metrics = true;
        self
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the runtime on which requests run. Blocking threads use it to wait for them.
    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime.handle
    }

    /// Runs blocking work, such as local disk I/O.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BucketError> {
        let result = self.runtime().spawn_blocking(work).await;
        result.map_err(|_| StorageError::Closed.into())
    }

    /// Reads a whole object. `bytes` is its approximate size, which determines the timeout.
    pub async fn get(&self, name: &str, bytes: u64) -> Result<Bytes, BucketError> {
        self.download(name, None, bytes).await
    }

    /// Reads a whole object, and returns the result of `check` for it.
    pub(super) async fn get_checked<T>(
        &self,
        name: &str,
        bytes: u64,
        check: impl Fn(Bytes) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        self.download_checked(name, None, bytes, check).await
    }

    /// Reads a piece of an object and verifies its checksum.
    pub(super) async fn get_piece(&self, name: &str, piece: ObjectPiece) -> Result<Bytes, BucketError> {
        // Object stores reject an empty range.
        if piece.range().is_empty() {
            return piece.verify(name, Bytes::new());
        }
        self.read(name, piece.range(), |bytes| piece.verify(name, bytes)).await
    }

    /// Reads a byte range of an object, and returns the result of `check` for it.
    pub(super) async fn read<T>(
        &self,
        name: &str,
        range: Range<u64>,
        check: impl Fn(Bytes) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        let bytes = range.end.saturating_sub(range.start);
        let checked = self.download_checked(name, Some(range), bytes, check).await;
        if checked.as_ref().is_err_and(BucketError::is_loss) {
            self.count_error(READ);
        }
        checked
    }

    /// The bytes may have been damaged on their way, so an object counts as corrupt only if two downloads fail `check`.
    async fn download_checked<T>(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        bytes: u64,
        check: impl Fn(Bytes) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        match check(self.download(name, range.clone(), bytes).await?) {
            Err(BucketError::Corrupt { .. }) => {}
            checked => return checked,
        }
        check(self.download(name, range, bytes).await?)
    }

    async fn download(&self, name: &str, range: Option<Range<u64>>, bytes: u64) -> Result<Bytes, BucketError> {
        let get = |store: Arc<dyn ObjectStore>, path: Path| {
            let options = GetOptions::new().with_range(range.clone());
            async move { read_body(store.get_opts(&path, options).await?).await }
        };
        let read = self.retry(|| self.request(READ, name, bytes, get)).await;
        read.inspect(|bytes| self.count_bytes(READ, bytes.len() as u64))
    }

    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let length = bytes.len() as u64;
        let put = |store: Arc<dyn ObjectStore>, path: Path| {
            let payload = bytes.clone().into();
            async move { store.put(&path, payload).await }
        };
        if let Err(error) = self.retry(|| self.request(WRITE, name, length, put)).await {
            // A write-once bucket also refuses a repeated write, such as the retry after a lost response.
            let is_stored = error.is_denied() && self.get(name, length).await.is_ok_and(|stored| stored == bytes);
            return if is_stored { Ok(()) } else { Err(error) };
        }
        self.count_bytes(WRITE, length);
        Ok(())
    }

    /// Lists the names of the objects in a folder.
    pub async fn list_objects(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let list = |store: Arc<dyn ObjectStore>, path: Path| async move {
            let names = store.list(Some(&path)).map_ok(|object| object.location.to_string());
            names.try_collect::<Vec<String>>().await
        };
        self.retry(|| self.request(LIST, folder, 0, list)).await
    }

    /// Lists the objects in a folder and its subfolders, with their sizes. The timeout allows for thousands of pages.
    pub async fn list_sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, BucketError> {
        let list = |store: Arc<dyn ObjectStore>, path: Path| async move {
            let objects = store.list(Some(&path));
            let sizes = objects.map_ok(|object| (object.location.to_string(), object.size));
            sizes.try_collect::<BTreeMap<String, u64>>().await
        };
        self.retry(|| self.request(LIST, folder, LONG_LISTING_BYTES, list))
            .await
    }

    /// Lists the subfolders of a folder, by the last segment of their names.
    pub(super) async fn list_folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let list =
            |store: Arc<dyn ObjectStore>, path: Path| async move { store.list_with_delimiter(Some(&path)).await };
        let folders = self
            .retry(|| self.request(LIST, folder, 0, list))
            .await?
            .common_prefixes;
        Ok(folders.iter().filter_map(Path::filename).map(String::from).collect())
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub async fn delete(&self, name: String) -> Result<(), BucketError> {
        let delete = |store: Arc<dyn ObjectStore>, path: Path| async move { store.delete(&path).await };
        match self.retry(|| self.request(DELETE, &name, 0, delete)).await {
            Err(BucketError::Missing(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Returns the local path of a folder if the bucket is a directory in a file system.
    pub fn local_path(&self, folder: &str) -> Option<PathBuf> {
        match &self.address {
            BucketAddress::Directory(root) => Some(root.join(folder)),
            BucketAddress::Cloud { .. } => None,
        }
    }

    /// Makes a single attempt, regardless of the retry policy.
    async fn request<T, F>(
        &self,
        verb: &'static str,
        name: &str,
        bytes: u64,
        build_request: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        if self.is_read_only && [WRITE, DELETE].contains(&verb) {
            return Err(BucketError::ReadOnly);
        }
        let request_error = |cause: BucketRequestFailure, detail: String| {
            self.count_error(verb);
            let name = name.to_owned();
            BucketError::Request {
                verb,
                name,
                cause,
                detail,
            }
        };
        let path = Path::parse(name).map_err(|error| request_error(BucketRequestFailure::Other, error.to_string()))?;
        let timeout_factor = u32::try_from(1 + bytes / BYTES_PER_TIMEOUT).unwrap_or(u32::MAX);
        let limit = self.timeout.saturating_mul(timeout_factor);
        let request = build_request(self.store.clone(), path.clone());
        let store = self.store.clone();
        let is_directory = matches!(self.address, BucketAddress::Directory(_));
        // Returns `None` if the object does not exist. For a write or a listing, NotFound is about something else.
        let request = async move {
            match request.await {
                Err(error @ object_store::Error::NotFound { .. }) if verb == READ || verb == DELETE => {
                    let is_missing = is_directory
                        || names_missing_object(&format_with_sources(&error))
                        || is_unlisted(&*store, &path).await?;
                    if is_missing { Ok(None) } else { Err(error) }
                }
                response => response.map(Some),
            }
        };
        self.record_request(verb);
        let started = Instant::now();
        let running = self
            .runtime()
            .spawn(async move { tokio::time::timeout(limit, request).await });
        let outcome = running
            .await
            .map_err(|error| request_error(BucketRequestFailure::Other, error.to_string()))?;
        if self.has_metrics {
            histogram!("vt_bucket_request_duration_seconds", "kind" => verb).record(started.elapsed());
        }
        let outcome = match outcome {
            Ok(Ok(response)) => response.ok_or_else(|| BucketError::Missing(name.to_owned())),
            Ok(Err(error)) => {
                let message = format_with_sources(&error);
                Err(request_error(BucketRequestFailure::from_message(&message), message))
            }
            Err(_) => {
                let detail = format!("no response within {limit:?} (--bucket.timeout)");
                Err(request_error(BucketRequestFailure::Timeout, detail))
            }
        };
        self.health.record(&outcome);
        outcome
    }

    fn count_bytes(&self, verb: &'static str, bytes: u64) {
        if self.has_metrics {
            counter!("vt_bucket_bytes_total", "kind" => verb).increment(bytes);
        }
    }

    fn count_error(&self, verb: &'static str) {
        if self.has_metrics {
            counter!("vt_bucket_errors_total", "kind" => verb).increment(1);
        }
    }

    fn record_request(&self, verb: &'static str) {
        if !self.has_metrics {
            return;
        }
        counter!("vt_bucket_requests_total", "kind" => verb).increment(1);
        match verb {
            READ => self.reads.count.fetch_add(1, Ordering::Relaxed),
            DELETE => return,
            _ => self.writes.count.fetch_add(1, Ordering::Relaxed),
        };
        let price = self.reads.cost_in_millionths() + self.writes.cost_in_millionths();
        counter!("vt_bucket_price_millionths_total").absolute(price as u64);
    }
}

/// True if the listing of its folder lacks the object. Status 404 alone proves nothing, because it can also come from a
/// gateway, or be about the bucket.
async fn is_unlisted(store: &dyn ObjectStore, path: &Path) -> object_store::Result<bool> {
    let folder = path.as_ref().rsplit_once('/').map_or("", |(folder, _)| folder);
    let listing = store.list_with_delimiter(Some(&Path::parse(folder)?)).await?;
    Ok(listing.objects.iter().all(|object| object.location != *path))
}

/// Fails if the body is shorter than the server has announced. A truncated object is announced with its real length.
async fn read_body(response: GetResult) -> object_store::Result<Bytes> {
    let announced = response.range.end.saturating_sub(response.range.start);
    let body = response.bytes().await?;
    if (body.len() as u64) < announced {
        return Err(object_store::Error::Generic {
            store: "HTTP",
            source: format!("incomplete response: {} of {announced} bytes", body.len()).into(),
        });
    }
    Ok(body)
}

/// Formats an error with its sources. The HTTP client's own message is only "error sending request". The cause, such as
/// a refused connection or an unknown certificate authority, is in the sources.
pub(super) fn format_with_sources(error: &dyn Error) -> String {
    let mut message = error.to_string();
    for source in std::iter::successors(error.source(), |&source| source.source()) {
        let text = source.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
    }
    message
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
    // Initialize the counters to 0, so that `rate()` includes their first increment.
    counter!("vt_bucket_price_millionths_total").increment(0);
    for verb in [READ, WRITE, LIST, DELETE] {
        counter!("vt_bucket_requests_total", "kind" => verb).increment(0);
        counter!("vt_bucket_errors_total", "kind" => verb).increment(0);
    }
}
