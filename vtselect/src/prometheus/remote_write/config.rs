//! Command-line flags for remote write.

use crate::config::flag_defaults;
use clap::Args;
use common_base::config::{ByteSize, Period};
use std::path::PathBuf;

/// The destination and schedule for remote write of span metrics.
#[derive(Args, Clone, PartialEq, Debug)]
pub struct RemoteWriteConfig {
    /// Prometheus remote write URL to send span metrics to, such as http://prometheus:9090/api/v1/write. If several select nodes
    /// have this flag, only one of them writes at a time
    #[arg(long = "remoteWrite.url", value_name = "URL")]
    pub remote_write_url: Option<String>,

    /// TOML file that defines the series to write. Default: calls, errors and durations by service and span name, and the service
    /// graph
    #[arg(long = "remoteWrite.config", value_name = "FILE")]
    pub remote_write_config: Option<PathBuf>,

    /// Interval between two samples of a series
    #[arg(long = "remoteWrite.interval", default_value = "1m", value_parser = Period::parse_seconds)]
    pub remote_write_interval: Period,

    /// How long to wait after an interval ends before writing it. Counters add later spans to a later sample
    #[arg(long = "remoteWrite.delay", default_value = "1m", value_parser = Period::parse_seconds)]
    pub remote_write_delay: Period,

    /// Directory for the queue of samples that the remote write server has not accepted yet
    #[arg(
        long = "remoteWrite.queuePath",
        default_value = "vt-remote-write",
        value_name = "DIR"
    )]
    pub remote_write_queue_path: PathBuf,

    /// Maximum size of --remoteWrite.queuePath. When it is reached, the oldest samples are deleted
    #[arg(long = "remoteWrite.maxQueueBytes", default_value = "1GiB")]
    pub remote_write_max_queue_bytes: ByteSize,
}

impl Default for RemoteWriteConfig {
    fn default() -> Self {
        flag_defaults()
    }
}
