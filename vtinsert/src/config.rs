//! The flags of the receivers.

use common::config::{ByteSize, Period};
use common::http::{BodyLimits, ConnectionLimits, CrossOrigin, Site};
use common::time::TimeRange;
use common::today::Now;
use std::time::Duration;

/// Flags of the receivers, under VictoriaTraces' names where it has them.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Insert")]
pub struct InsertConfig {
    /// Maximum size of an OTLP request, both as received and after decompression
    #[arg(long = "opentelemetry.traces.maxRequestSize", default_value_t = MAX_REQUEST_SIZE, value_name = "SIZE")]
    pub insert_max_request_size: ByteSize,
    /// Maximum number of insert requests that are processed concurrently. Further requests are queued
    #[arg(long = "maxConcurrentInserts", default_value_t = MAX_CONCURRENT, value_name = "N")]
    pub insert_max_concurrent: u32,
    /// How long an insert request may wait in the queue or for free memory. After that, it is rejected with status 429
    #[arg(long = "insert.maxQueueDuration", default_value_t = MAX_QUEUE_DURATION, value_name = "PERIOD")]
    pub insert_max_queue_duration: Period,
    /// Memory limit for the bodies of all insert requests in progress, compressed and decompressed. One request of the
    /// maximum size always fits
    #[arg(long = "insert.maxInflightBytes", default_value_t = MAX_INFLIGHT_BYTES, value_name = "SIZE")]
    pub insert_max_inflight_bytes: ByteSize,
    /// How long a client may take to send the body of an insert request. 0: no limit
    #[arg(long = "insert.readTimeout", default_value_t = READ_TIMEOUT, value_name = "PERIOD")]
    pub insert_read_timeout: Period,
    /// Maximum number of attributes of a span, and of each of its events and links, its scope and its resource. Spans
    /// with more are rejected
    #[arg(long = "insert.maxAttributesPerSpan", default_value_t = MAX_ATTRIBUTES, value_name = "N")]
    pub insert_max_attributes: u32,
    /// Maximum depth of nested arrays and maps in an attribute's value. Spans with deeper values are rejected
    #[arg(
        long = "insert.maxValueDepth",
        default_value_t = MAX_VALUE_DEPTH,
        value_parser = clap::value_parser!(u8).range(0..=64),
        value_name = "N"
    )]
    pub insert_max_value_depth: u8,
    /// Maximum length of an attribute's key in bytes. Spans with longer keys are rejected
    #[arg(long = "insert.maxKeyLength", default_value_t = MAX_KEY_LENGTH, value_name = "SIZE")]
    pub insert_max_key_length: ByteSize,
    /// Origins (CORS) whose web pages may send spans from browsers, such as https://shop.example. * matches any part of
    /// a name; * alone allows all origins. In vtsingle without --auth.config, these origins may also read spans.
    /// Default: none
    #[arg(long = "http.corsOrigins", value_delimiter = ',', value_name = "SITES")]
    pub http_cors_origins: Vec<Site>,
}

/// What browsers may send to: OTLP, also from exporters whose URL has no path, and Zipkin's spans.
const SENT_TO: &[&str] = &["/v1", "/insert", "/", "/api/v1/spans", "/api/v2/spans"];

const MAX_REQUEST_SIZE: ByteSize = ByteSize::mib(64);
const MAX_CONCURRENT: u32 = 64;
const MAX_QUEUE_DURATION: Period = Period::from_secs(10);
const MAX_INFLIGHT_BYTES: ByteSize = ByteSize::mib(256);
const READ_TIMEOUT: Period = Period::from_secs(60);
const MAX_ATTRIBUTES: u32 = 10_000;
const MAX_VALUE_DEPTH: u8 = 32;
const MAX_KEY_LENGTH: ByteSize = ByteSize::kib(4);

impl Default for InsertConfig {
    /// What the flags are when none is given.
    fn default() -> Self {
        Self {
            insert_max_request_size: MAX_REQUEST_SIZE,
            insert_max_concurrent: MAX_CONCURRENT,
            insert_max_queue_duration: MAX_QUEUE_DURATION,
            insert_max_inflight_bytes: MAX_INFLIGHT_BYTES,
            insert_read_timeout: READ_TIMEOUT,
            insert_max_attributes: MAX_ATTRIBUTES,
            insert_max_value_depth: MAX_VALUE_DEPTH,
            insert_max_key_length: MAX_KEY_LENGTH,
            http_cors_origins: Vec::new(),
        }
    }
}

impl InsertConfig {
    /// What pages of other sites may do with the receivers' paths.
    pub fn cross_origin(&self) -> CrossOrigin {
        CrossOrigin::sites(SENT_TO, &self.http_cors_origins)
    }

    /// What connections need for the largest requests, and for the slowest. What clients send before it is read is no part of
    /// [`Self::memory`], and may be half of it for each of two busy listeners.
    pub fn widen(&self, limits: &mut ConnectionLimits) {
        limits.body = limits.body.or(BodyLimits {
            // Receivers answer slow clients and too large requests themselves, and name the flag: they have to see what goes
            // beyond their own limits.
            time: self
                .insert_read_timeout
                .as_limit()
                .saturating_add(Duration::from_secs(1)),
            bytes: self.insert_max_request_size.bytes().saturating_mul(2),
        });
        limits.unread_bytes = self.insert_max_inflight_bytes.bytes() / 2;
    }

    /// Memory for all requests: room for at least one of the largest, compressed, plain JSON and protobuf at once.
    pub fn memory(&self) -> usize {
        let one = self
            .insert_max_request_size
            .as_usize()
            .saturating_mul(4)
            .saturating_add(1 << 20);
        self.insert_max_inflight_bytes.as_usize().max(one)
    }
}

/// How far from now spans may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeWindow {
    /// The retention
    pub past: Duration,
    /// The future retention
    pub future: Duration,
}

impl TimeWindow {
    /// The window around now.
    pub fn around(&self, now: Now) -> TimeRange {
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
    use common::time::UnixNanos;

    fn parse(args: &[&str]) -> Result<InsertConfig, clap::Error> {
        let command = InsertConfig::augment_args(clap::Command::new("test").no_binary_name(true));
        InsertConfig::from_arg_matches(&command.try_get_matches_from(args)?)
    }

    #[test]
    fn defaults_of_the_flags_and_of_the_type_agree() {
        assert_eq!(
            format!("{:?}", parse(&[]).unwrap()),
            format!("{:?}", InsertConfig::default())
        );
    }

    #[test]
    fn values_deeper_than_can_be_read_cannot_be_allowed() {
        assert_eq!(
            usize::from(parse(&["--insert.maxValueDepth=64"]).unwrap().insert_max_value_depth),
            64
        );
        assert_eq!(common::otlp::view::MAX_VALUE_DEPTH, 64);
        assert!(parse(&["--insert.maxValueDepth=65"]).is_err());
    }

    #[test]
    fn the_window_includes_both_ends() {
        let window = TimeWindow {
            past: Duration::from_secs(7),
            future: Duration::from_secs(2),
        };
        let range = window.around(Now::of(UnixNanos::from_secs(100), None));
        assert_eq!(
            range,
            TimeRange::new(UnixNanos::from_secs(93), UnixNanos::from_secs(102))
        );
    }
}
