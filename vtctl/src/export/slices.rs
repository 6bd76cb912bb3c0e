//! Fetches the spans of a day in time slices that fit into memory on both the client and the server. A failed slice is
//! retried, so the export survives a node restart.

use super::ExportCommandError;
use crate::connection::{HttpReply, NodeHttpClient};
use crate::escaped_output::{escape_line, print_status};
use crate::requests::{self, NodeRequestError, percent_encode};
use common_model::date::Date;
use common_model::otlp::decode;
use common_model::span::Span;
use common_model::time::NANOS_PER_DAY;
use common_plan::query::scalar::format_rfc3339;
use hyper::Method;
use std::collections::BTreeSet;
use std::time::Duration;

/// Later days end after the largest representable timestamp.
pub(super) const LAST_DAY: Date = Date((i64::MAX.cast_unsigned() / NANOS_PER_DAY) as u32 - 1);

/// Maximum OTLP size of a slice. Decoded, it takes several times as much memory.
const MAX_SLICE_BYTES: usize = 32 << 20;
/// Usually longer than the server's query timeout, so that the server reports the error itself.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of consecutive retries after transient errors. The backoff grows by one second each time.
const MAX_RETRIES: u32 = 10;

pub(super) struct DaySliceReader<'a> {
    client: &'a NodeHttpClient,
    addrs: &'a [String],
    /// The filter as a URL parameter, or empty.
    filter: String,
    start: u64,
    end: u64,
    /// Length of the next slice in nanoseconds.
    length: u64,
    /// True once a node has responded, which shows that its address is correct.
    has_connected: bool,
    /// The caveats that were printed, also for earlier days.
    warnings: &'a mut BTreeSet<String>,
}

impl<'a> DaySliceReader<'a> {
    pub(super) fn new(
        client: &'a NodeHttpClient,
        addrs: &'a [String],
        day: Date,
        filter: Option<&str>,
        warnings: &'a mut BTreeSet<String>,
    ) -> Self {
        let start = day.start().0;
        Self {
            client,
            addrs,
            filter: filter
                .map(|text| format!("&q={}", percent_encode(text)))
                .unwrap_or_default(),
            start,
            end: start + NANOS_PER_DAY,
            length: NANOS_PER_DAY,
            has_connected: false,
            warnings,
        }
    }

    /// Returns the time up to which spans have been fetched.
    pub(super) fn position(&self) -> String {
        format_rfc3339(self.start.cast_signed())
    }

    /// Returns the spans of the next slice, or `None` at the end of the day.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Span>>, ExportCommandError> {
        let mut failures = 0;
        while self.start < self.end {
            self.length = self.length.min(self.end - self.start);
            match self.fetch().await {
                Ok(HttpReply {
                    body: message, warning, ..
                }) => {
                    if let Some(warning) = warning.filter(|warning| self.warnings.insert(warning.clone())) {
                        print_status(&format!("Warning: {}", escape_line(&warning)));
                    }
                    self.start += self.length;
                    if message.len() < MAX_SLICE_BYTES / 3 {
                        self.length *= 2;
                    }
                    return Ok(Some(decode::spans(&message)?));
                }
                Err(NodeRequestError::Rejected { status: 422, .. }) if self.length > 1 => {
                    self.length = self.length.div_ceil(4)
                }
                Err(error) if self.is_transient(&error) && failures < MAX_RETRIES => {
                    failures += 1;
                    // The query may have hit its time limit, so request a shorter slice.
                    self.length = self.length.div_ceil(2);
                    tokio::time::sleep(Duration::from_secs(failures.into())).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    fn is_transient(&self, error: &NodeRequestError) -> bool {
        match error {
            NodeRequestError::Rejected { status, .. } => matches!(status, 429 | 502..=504),
            _ => self.has_connected,
        }
    }

    /// Fetches the current slice from the first node that responds.
    async fn fetch(&mut self) -> Result<HttpReply, NodeRequestError> {
        let [start, end] =
            [self.start, self.start + self.length].map(|time| percent_encode(&format_rfc3339(time.cast_signed())));
        let path = format!(
            "/select/export?start={start}&end={end}&max_bytes={MAX_SLICE_BYTES}{}",
            self.filter
        );
        let mut result = Err(NodeRequestError::NoAddress);
        for addr in self.addrs {
            result = requests::send_for_reply(self.client, addr, Method::GET, &path, "", REQUEST_TIMEOUT).await;
            if matches!(result, Ok(_) | Err(NodeRequestError::Rejected { .. })) {
                self.has_connected = true;
                break;
            }
        }
        result
    }
}
