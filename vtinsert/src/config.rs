//! Command-line flags of the receivers.

use crate::admission::AdmissionLimits;
use common_base::config::{ByteSize, EffectiveFlags, Period};
use common_base::memory::{MemoryBudget, MemoryConsumer};
use common_model::time::TimeRange;
use common_model::today::CurrentTimeBounds;
use common_server::http::{ConnectionLimits, CorsPolicy, OriginPattern, RequestBodyLimits};
use std::time::Duration;

/// Receiver flags. They use the same names as VictoriaTraces where it has an equivalent.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Insert")]
pub struct InsertConfig {
    /// Maximum size of an OTLP request, both as received and after decompression. With little memory, a large request
    /// is stored in slices. The default is at most a quarter of the memory budget
    #[arg(long = "opentelemetry.traces.maxRequestSize", default_value_t = DEFAULT_MAX_REQUEST_SIZE, value_name = "SIZE")]
    pub insert_max_request_size: ByteSize,
    /// Maximum number of insert requests that are processed concurrently. Further requests are queued
    #[arg(long = "maxConcurrentInserts", default_value_t = DEFAULT_MAX_CONCURRENT, value_name = "N")]
    pub insert_max_concurrent: u32,
    /// How long an insert request may wait in the queue and for free memory, in total, before it is rejected with status
    /// 429. A gRPC request is rejected in time for its deadline. Unless this flag is set, an HTTP request from a
    /// Collector or without a User-Agent waits for 2 seconds
    #[arg(long = "insert.maxQueueDuration", default_value_t = DEFAULT_MAX_QUEUE_DURATION, value_name = "PERIOD")]
    pub insert_max_queue_duration: Period,
    /// Memory limit for all insert requests in progress: their bodies, compressed and decompressed, and their decoded
    /// spans. One request at a time may exceed it. The default is lower with little memory (--memory.allowedBytes)
    #[arg(long = "insert.maxInflightBytes", default_value_t = DEFAULT_MAX_INFLIGHT_BYTES, value_name = "SIZE")]
    pub insert_max_inflight_bytes: ByteSize,
    /// How long a client may take to send the body of an insert request. 0: no limit
    #[arg(long = "insert.readTimeout", default_value_t = DEFAULT_READ_TIMEOUT, value_name = "PERIOD")]
    pub insert_read_timeout: Period,
    /// Maximum number of attributes of a span, and of each of its events and links, its scope and its resource. Spans
    /// with more are rejected
    #[arg(long = "insert.maxAttributesPerSpan", default_value_t = DEFAULT_MAX_ATTRIBUTES, value_name = "N")]
    pub insert_max_attributes: u32,
    /// Maximum depth of nested arrays and maps in an attribute's value. Spans with deeper values are rejected
    #[arg(
        long = "insert.maxValueDepth",
        default_value_t = DEFAULT_MAX_VALUE_DEPTH,
        value_parser = clap::value_parser!(u8).range(0..=64),
        value_name = "N"
    )]
    pub insert_max_value_depth: u8,
    /// Maximum length of an attribute's key in bytes. Spans with longer keys are rejected
    #[arg(long = "insert.maxKeyLength", default_value_t = DEFAULT_MAX_KEY_LENGTH, value_name = "SIZE")]
    pub insert_max_key_length: ByteSize,
    /// Maximum number of new daily partitions that one tenant may write to per minute, through each process. Further
    /// requests are rejected with status 429, and a request that alone has more days with 413. Days within 31 days of
    /// today do not count. 0: no limit
    #[arg(long = "insert.maxNewPartitionsPerMinute", default_value_t = DEFAULT_MAX_NEW_PARTITIONS, value_name = "N")]
    pub insert_max_new_partitions_per_minute: u32,
    /// Origins (CORS) whose web pages may send spans from browsers, such as https://shop.example. * matches any part of
    /// a name; * alone allows all origins. In vtsingle without --auth.config, these origins may also read spans.
    /// Default: none
    #[arg(long = "http.corsOrigins", value_delimiter = ',', value_name = "SITES")]
    pub http_cors_origins: Vec<OriginPattern>,

    /// Not a flag: larger requests are stored in slices.
    #[arg(skip = DEFAULT_MAX_REQUEST_SIZE)]
    pub max_unsliced_size: ByteSize,
    /// Not a flag: true if HTTP senders that are likely to have a short timeout get a shorter queue duration.
    #[arg(skip)]
    pub guesses_sender_timeouts: bool,
}

const DEFAULT_MAX_REQUEST_SIZE: ByteSize = ByteSize::mib(64);
const DEFAULT_MAX_CONCURRENT: u32 = 64;
/// Senders that do not retry lose their spans if a stall lasts longer.
const DEFAULT_MAX_QUEUE_DURATION: Period = Period::from_secs(10);
const DEFAULT_MAX_INFLIGHT_BYTES: ByteSize = ByteSize::mib(256);
const DEFAULT_READ_TIMEOUT: Period = Period::from_secs(60);
const DEFAULT_MAX_ATTRIBUTES: u32 = 10_000;
const DEFAULT_MAX_VALUE_DEPTH: u8 = 32;
const DEFAULT_MAX_KEY_LENGTH: ByteSize = ByteSize::kib(4);
/// A year of history passes without delay.
const DEFAULT_MAX_NEW_PARTITIONS: u32 = 366;

impl Default for InsertConfig {
    /// Returns the default values of the flags.
    fn default() -> Self {
        Self {
            insert_max_request_size: DEFAULT_MAX_REQUEST_SIZE,
            insert_max_concurrent: DEFAULT_MAX_CONCURRENT,
            insert_max_queue_duration: DEFAULT_MAX_QUEUE_DURATION,
            insert_max_inflight_bytes: DEFAULT_MAX_INFLIGHT_BYTES,
            insert_read_timeout: DEFAULT_READ_TIMEOUT,
            insert_max_attributes: DEFAULT_MAX_ATTRIBUTES,
            insert_max_value_depth: DEFAULT_MAX_VALUE_DEPTH,
            insert_max_key_length: DEFAULT_MAX_KEY_LENGTH,
            insert_max_new_partitions_per_minute: DEFAULT_MAX_NEW_PARTITIONS,
            http_cors_origins: Vec::new(),
            max_unsliced_size: DEFAULT_MAX_REQUEST_SIZE,
            guesses_sender_timeouts: false,
        }
    }
}

impl InsertConfig {
    /// Lowers the limits that the operator has not set to their shares of the budget.
    pub fn apply_memory_budget(&mut self, budget: MemoryBudget, flags: &mut EffectiveFlags) {
        flags.limit_default(
            "insert.maxInflightBytes",
            &mut self.insert_max_inflight_bytes,
            budget.share(MemoryConsumer::Requests),
        );
        // The body and its protobuf form are whole, even if it is stored in slices.
        flags.limit_default(
            "opentelemetry.traces.maxRequestSize",
            &mut self.insert_max_request_size,
            ByteSize::new(budget.allowed().bytes() / 4),
        );
        self.max_unsliced_size = budget.largest_request();
    }

    /// Adapts the queue duration to each HTTP sender, unless the operator has chosen it.
    pub fn apply_explicit_flags(&mut self, flags: &EffectiveFlags) {
        self.guesses_sender_timeouts = !flags.is_explicitly_set("insert.maxQueueDuration");
    }

    /// Returns the CORS policy for the receivers' paths.
    pub fn cors_policy(&self) -> CorsPolicy {
        CorsPolicy::allow_senders(&self.http_cors_origins)
    }

    /// Raises the connection limits to allow the largest and slowest insert requests. Data that clients have sent but
    /// that is not yet read does not count against --insert.maxInflightBytes. It is limited to half of that, for each
    /// of two busy listeners.
    pub fn raise_connection_limits(&self, limits: &mut ConnectionLimits) {
        limits.body = limits.body.max(RequestBodyLimits {
            // The receivers reject slow clients and oversized requests themselves, with an error that names the flag.
            // The connection limits must therefore be higher than theirs.
            timeout: self
                .insert_read_timeout
                .as_limit()
                .saturating_add(Duration::from_secs(1)),
            max_bytes: self.insert_max_request_size.bytes().saturating_mul(2),
        });
        limits.unread_bytes = self.insert_max_inflight_bytes.bytes() / 2;
    }

    /// Returns how much a request may grow when it is split for the storage nodes. One request may exceed
    /// --insert.maxInflightBytes, so a low value of that flag must not reject ordinary requests.
    pub(crate) fn max_added_bytes(&self) -> usize {
        let inflight_bytes = self.insert_max_inflight_bytes.as_usize();
        inflight_bytes.max(self.insert_max_request_size.as_usize())
    }

    pub(crate) fn admission_limits(&self) -> AdmissionLimits {
        // A request may exist in its compressed, JSON and protobuf forms at the same time.
        let all_forms = self.insert_max_request_size.as_usize().saturating_mul(4);
        AdmissionLimits {
            requests: usize::try_from(self.insert_max_concurrent).unwrap_or(usize::MAX),
            bytes: self.insert_max_inflight_bytes.as_usize(),
            bytes_per_request: all_forms.saturating_add(1 << 20),
            max_wait: self.insert_max_queue_duration.as_duration(),
            guesses_timeouts: self.guesses_sender_timeouts,
        }
    }
}

/// How far in the past and in the future a span's start time may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionWindow {
    /// The retention period.
    pub past: Duration,
    /// The future retention period.
    pub future: Duration,
}

impl RetentionWindow {
    /// Returns the range of accepted start times at `now`.
    pub fn around(&self, now: CurrentTimeBounds) -> TimeRange {
        TimeRange::new(
            now.earliest.saturating_sub(self.past),
            now.latest.saturating_add(self.future),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};
    use common_model::time::UnixNanos;

    fn parse(args: &[&str]) -> Result<InsertConfig, clap::Error> {
        let command = InsertConfig::augment_args(clap::Command::new("test").no_binary_name(true));
        InsertConfig::from_arg_matches(&command.try_get_matches_from(args)?)
    }

    #[test]
    fn flag_defaults_match_default_impl() {
        assert_eq!(
            format!("{:?}", parse(&[]).unwrap()),
            format!("{:?}", InsertConfig::default())
        );
    }

    #[test]
    fn max_value_depth_cannot_exceed_the_decoder_limit() {
        assert_eq!(
            usize::from(parse(&["--insert.maxValueDepth=64"]).unwrap().insert_max_value_depth),
            64
        );
        assert_eq!(common_model::otlp::view::MAX_VALUE_DEPTH, 64);
        assert!(parse(&["--insert.maxValueDepth=65"]).is_err());
    }

    #[test]
    fn split_limit_follows_the_inflight_limit_down_to_the_request_size() {
        let limit = |flag: &str| parse(&[flag]).unwrap().max_added_bytes();
        assert_eq!(limit("--insert.maxInflightBytes=100MiB"), 100 << 20);
        assert_eq!(limit("--insert.maxInflightBytes=1MiB"), 64 << 20);
    }

    #[test]
    fn the_window_includes_both_ends() {
        let window = RetentionWindow {
            past: Duration::from_secs(7),
            future: Duration::from_secs(2),
        };
        let range = window.around(CurrentTimeBounds::new(UnixNanos::from_secs(100), None));
        assert_eq!(
            range,
            TimeRange::new(UnixNanos::from_secs(93), UnixNanos::from_secs(102))
        );
    }
}
