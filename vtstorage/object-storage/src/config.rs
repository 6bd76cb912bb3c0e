//! Object storage flags.

use super::error::BucketError;
use common_base::config::{ByteSize, EffectiveFlags, Period};
use common_base::memory::{MemoryBudget, MemoryConsumer};
use std::path::PathBuf;
use vtstorage_format::block::BlockOptions;

const DEFAULT_CACHE_SIZE: ByteSize = ByteSize::mib(512);
const DEFAULT_TIMEOUT: Period = Period::from_secs(20);
const DEFAULT_RETRY_PERIOD: Period = Period::from_secs(300);
const DEFAULT_MAX_REQUESTS_PER_QUERY: u64 = 20_000;
const DEFAULT_PRICE_PER_MILLION_READS: f64 = 0.4;
const DEFAULT_PRICE_PER_MILLION_WRITES: f64 = 5.0;

/// Flags for the location of cold partitions and for the limits on reading them.
#[derive(Clone, Debug, clap::Args)]
pub struct BucketConfig {
    /// Object storage bucket for older partitions (tiered storage): `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`,
    /// `az://CONTAINER/PREFIX`, or `file:///FOLDER` for a directory that all storage nodes share. The prefix is
    /// optional
    #[arg(long = "bucket.url", value_name = "URL")]
    pub bucket_url: Option<String>,

    /// Custom object storage endpoint to use instead of the cloud provider's, such as `https://minio.example.com:9000`
    #[arg(long = "bucket.endpoint", value_name = "URL")]
    pub bucket_endpoint: Option<String>,

    /// Region of an S3 bucket. Default: `AWS_REGION` if it is set, otherwise us-east-1
    #[arg(long = "bucket.region", value_name = "REGION")]
    pub bucket_region: Option<String>,

    /// Directory with the bucket credentials, laid out like a mounted Kubernetes Secret: one file per value, with a
    /// name such as `AWS_ACCESS_KEY_ID`. By default, credentials come from the environment, or from the identity of the
    /// pod or machine
    #[arg(long = "bucket.secretsDir", value_name = "PATH")]
    pub bucket_secrets_dir: Option<PathBuf>,

    /// Memory for caching and prefetching data from the bucket. The default is lower with little memory
    /// (--memory.allowedBytes)
    #[arg(long = "bucket.cacheSize", default_value_t = DEFAULT_CACHE_SIZE)]
    pub bucket_cache_size: ByteSize,

    /// Timeout for a request to the bucket. It is extended by the same amount for each 8 MiB that the request
    /// transfers. Queries retry a failed request within this time
    #[arg(long = "bucket.timeout", default_value_t = DEFAULT_TIMEOUT)]
    pub bucket_timeout: Period,

    /// How long moves, rewrites and deletions retry a request after a timeout, a status such as 503 or a connection
    /// error. After that, the whole operation restarts. 0: only three immediate retries
    #[arg(long = "bucket.retryPeriod", help_heading = "Tuning", default_value_t = DEFAULT_RETRY_PERIOD)]
    pub bucket_retry_period: Period,

    /// Maximum number of requests to the bucket that one node makes for one query. A query that needs more fails. A block of
    /// about 100,000 spans takes one to three. 0: no limit
    #[arg(long = "bucket.maxRequestsPerQuery", default_value_t = DEFAULT_MAX_REQUESTS_PER_QUERY, value_name = "REQUESTS")]
    pub bucket_max_requests_per_query: u64,

    /// Price of a million read requests to the bucket, in any currency. Used for query cost estimates and metrics
    #[arg(long = "bucket.pricePerMillionReads", default_value_t = DEFAULT_PRICE_PER_MILLION_READS, value_name = "PRICE")]
    pub bucket_price_per_million_reads: f64,

    /// Price of a million write or list requests to the bucket. Used for metrics
    #[arg(long = "bucket.pricePerMillionWrites", default_value_t = DEFAULT_PRICE_PER_MILLION_WRITES, value_name = "PRICE")]
    pub bucket_price_per_million_writes: f64,

    /// Not a flag: the budget of the whole process.
    #[arg(skip)]
    pub memory_budget: MemoryBudget,
}

impl Default for BucketConfig {
    fn default() -> Self {
        Self {
            bucket_url: None,
            bucket_endpoint: None,
            bucket_region: None,
            bucket_secrets_dir: None,
            bucket_cache_size: DEFAULT_CACHE_SIZE,
            bucket_timeout: DEFAULT_TIMEOUT,
            bucket_retry_period: DEFAULT_RETRY_PERIOD,
            bucket_max_requests_per_query: DEFAULT_MAX_REQUESTS_PER_QUERY,
            bucket_price_per_million_reads: DEFAULT_PRICE_PER_MILLION_READS,
            bucket_price_per_million_writes: DEFAULT_PRICE_PER_MILLION_WRITES,
            memory_budget: MemoryBudget::default(),
        }
    }
}

/// Size limits that have no flag. Tests use smaller values.
#[derive(Clone, Copy, Debug)]
pub(super) struct BucketSizeLimits {
    /// Maximum number of rows that are collected for one block.
    pub(super) block_rows: usize,
    /// Size at which an object is full. An object is held in memory, and is rewritten to erase even a single trace.
    pub(super) object_bytes: usize,
    /// Approximate size of the rows that are held in memory to merge them with imported records.
    pub(super) merge_step_bytes: usize,
    /// Reading this many unneeded bytes is cheaper than making another request.
    pub(super) max_gap: u64,
    /// Whole blocks are prefetched if all blocks that a query is expected to need total at most this many bytes.
    pub(super) max_whole_block_prefetch: u64,
}

impl Default for BucketSizeLimits {
    fn default() -> Self {
        Self {
            block_rows: BlockOptions::default().max_rows as usize,
            object_bytes: 64 << 20,
            merge_step_bytes: 32 << 20,
            max_gap: 512 << 10,
            max_whole_block_prefetch: 16 << 20,
        }
    }
}

impl BucketConfig {
    /// Sizes the query threads by the budget, and lowers the size of the cache to its share, unless the operator has
    /// set it.
    pub fn apply_memory_budget(&mut self, budget: MemoryBudget, flags: &mut EffectiveFlags) {
        self.memory_budget = budget;
        let share = budget.share(MemoryConsumer::BucketCache);
        flags.limit_default("bucket.cacheSize", &mut self.bucket_cache_size, share);
    }

    /// Returns the URL. An empty value, as templates often produce, counts as unset.
    pub(super) fn url(&self) -> Option<&str> {
        self.bucket_url.as_deref().filter(|url| !url.is_empty())
    }

    /// Rejects flags that contradict each other or would have no effect.
    pub(super) fn check(&self) -> Result<(), BucketError> {
        let fail = |message: String| Err(BucketError::Config(message));
        let is_cloud = self.url().is_some_and(|url| !url.starts_with("file:"));
        let cloud_only_flags = [
            ("endpoint", self.bucket_endpoint.is_some()),
            ("secretsDir", self.bucket_secrets_dir.is_some()),
        ];
        if let Some((flag, _)) = cloud_only_flags.iter().find(|(_, is_set)| *is_set && !is_cloud) {
            return fail(format!(
                "--bucket.{flag} requires a --bucket.url with s3://, gs:// or az://"
            ));
        }
        if self.bucket_region.is_some() && !self.url().is_some_and(|url| url.starts_with("s3:")) {
            return fail("--bucket.region requires a --bucket.url with s3://".into());
        }
        if self.bucket_timeout.is_zero() {
            return fail("--bucket.timeout must be more than 0".into());
        }
        let prices = [
            ("Reads", self.bucket_price_per_million_reads),
            ("Writes", self.bucket_price_per_million_writes),
        ];
        match prices.iter().find(|(_, price)| !price.is_finite() || *price < 0.0) {
            Some((kind, price)) => fail(format!("--bucket.pricePerMillion{kind} must be 0 or more, got {price}")),
            None => Ok(()),
        }
    }
}
