//! Flags of the bucket.

use super::error::BucketError;
use crate::engine::block::BlockOptions;
use common::config::{ByteSize, Period};
use std::path::PathBuf;

const CACHE_SIZE: ByteSize = ByteSize::mib(512);
const TIMEOUT: Period = Period::from_secs(20);
const RETRY_PERIOD: Period = Period::from_secs(300);
const MAX_REQUESTS: u64 = 20_000;
const PRICE_OF_READS: f64 = 0.4;
const PRICE_OF_WRITES: f64 = 5.0;

/// Where old days lie, and what reading them may take.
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

    /// Memory for caching and prefetching data from the bucket
    #[arg(long = "bucket.cacheSize", default_value_t = CACHE_SIZE)]
    pub bucket_cache_size: ByteSize,

    /// Timeout for a request to the bucket. It is extended by the same amount for each 8 MiB that the request
    /// transfers. Queries retry a failed request within this time
    #[arg(long = "bucket.timeout", default_value_t = TIMEOUT)]
    pub bucket_timeout: Period,

    /// How long moves, rewrites and deletions retry a request after a timeout, a status such as 503 or a connection
    /// error. After that, the whole operation restarts. 0: only three immediate retries
    #[arg(long = "bucket.retryPeriod", default_value_t = RETRY_PERIOD)]
    pub bucket_retry_period: Period,

    /// Maximum number of requests to the bucket that one node makes for one query. A query that needs more fails. A block of
    /// about 100,000 spans takes one to three. 0: no limit
    #[arg(long = "bucket.maxRequestsPerQuery", default_value_t = MAX_REQUESTS, value_name = "REQUESTS")]
    pub bucket_max_requests_per_query: u64,

    /// Price of a million read requests to the bucket, in any currency. Used for query cost estimates and metrics
    #[arg(long = "bucket.pricePerMillionReads", default_value_t = PRICE_OF_READS, value_name = "PRICE")]
    pub bucket_price_per_million_reads: f64,

    /// Price of a million write or list requests to the bucket. Used for metrics
    #[arg(long = "bucket.pricePerMillionWrites", default_value_t = PRICE_OF_WRITES, value_name = "PRICE")]
    pub bucket_price_per_million_writes: f64,
}

impl Default for BucketConfig {
    fn default() -> Self {
        Self {
            bucket_url: None,
            bucket_endpoint: None,
            bucket_region: None,
            bucket_secrets_dir: None,
            bucket_cache_size: CACHE_SIZE,
            bucket_timeout: TIMEOUT,
            bucket_retry_period: RETRY_PERIOD,
            bucket_max_requests_per_query: MAX_REQUESTS,
            bucket_price_per_million_reads: PRICE_OF_READS,
            bucket_price_per_million_writes: PRICE_OF_WRITES,
        }
    }
}

/// Sizes that have no flag, all but the first in bytes. Tests have smaller ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    /// Rows are collected for a block while they are no more
    pub(super) block_rows: usize,
    /// An object is full with so many: it is held in memory, and written anew for a single trace that is erased
    pub(super) object: usize,
    /// To read so many in vain is better than another request
    pub(super) gap: u64,
    /// Blocks are read ahead whole if all that a query expects have no more
    pub(super) whole_ahead: u64,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            block_rows: BlockOptions::default().max_rows as usize,
            object: 64 << 20,
            gap: 512 << 10,
            whole_ahead: 16 << 20,
        }
    }
}

impl BucketConfig {
    /// An empty one is none, as templates leave it.
    pub(super) fn url(&self) -> Option<&str> {
        self.bucket_url.as_deref().filter(|url| !url.is_empty())
    }

    /// Fails on flags that contradict each other, or would be of no effect.
    pub(super) fn check(&self) -> Result<(), BucketError> {
        let fail = |why: String| Err(BucketError::Config(why));
        let is_cloud = self.url().is_some_and(|url| !url.starts_with("file:"));
        let of_clouds = [
            ("endpoint", self.bucket_endpoint.is_some()),
            ("secretsDir", self.bucket_secrets_dir.is_some()),
        ];
        if let Some((flag, _)) = of_clouds.iter().find(|(_, is_set)| *is_set && !is_cloud) {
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
            Some((of, price)) => fail(format!("--bucket.pricePerMillion{of} must be 0 or more, got {price}")),
            None => Ok(()),
        }
    }
}
